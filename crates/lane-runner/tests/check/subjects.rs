//! The commands and tests that `samestep-check` accepts, and its verdicts on them.

use crate::project::Project;

#[test]
fn arguments_arrive_as_given() {
    let ran = Project::new().show(r#"-- printf '[%s]\n' '' '$HOME *' --help "$(printf '\377\033')""#);
    ran.check(0, &["| []\nstdout| [$HOME *]\nstdout| [--help]\nstdout| [\\xff\\u{1b}]\n"]);
}

#[test]
fn failure_in_every_run_is_no_success() {
    let project = Project::new();
    let ran = project.check("-- sh -c 'echo broken $$ >&2; exit 3'");
    ran.check(1, &["exited with 3, and no run of the command succeeded", "| broken"]);
    project.check("-- no-such-program").check_refused("no-such-program is not an executable program");
    project.check("--mask '(' -- true").check_refused("not a valid regular expression");
}

#[test]
#[cfg(target_os = "linux")]
fn archive_is_caught_unless_it_is_reproducible() {
    let project = Project::after("mkdir src; echo 1 >src/a; echo 2 >src/b");
    project.check("--output a.tar -- tar cf a.tar src").check(1, &["the modification times of files"]);
    let tar = "tar --sort=name --mtime=@0 --mode=go=rX --owner=0 --group=0 -cf - src";
    project
        .shell(&format!("samestep-check --iterations 6 -- {tar}"))
        .check(0, &["canary/hash-order  2 runs", "  6 runs"]);
}

#[test]
fn masks_hide_only_their_matches() {
    let project = Project::new();
    let script = "sh -c 'echo took $$ ms in $PWD $HOME $TMPDIR | tee out'";
    project
        .check(&format!(r"--mask 'took \d+' --mask-paths --output out -- {script}"))
        .check(0, &["passed   "]);
    let ran = project.show(&format!(r"--mask 'took \d+' --mask-paths -- {script}"));
    ran.check(0, &["stdout| <masked> ms in <masked> <masked> <masked>\n"]);
}

#[test]
fn each_run_gets_the_input() {
    let project = Project::after("echo text >../input");
    project.check("-- grep text <../input").check(0, &["passed   "]);
    project.show("--stdin ../input -- cat").check(0, &["stdout| text\n"]);
    project.shell("cat ../input | samestep-check --show 0 --stdin - -- cat").check(0, &["stdout| text\n"]);
    // The producer waits until the run has begun, and the run until the producer has written.
    let wait = |name| format!("until [ -e $OUTSIDE/{name} ]; do sleep 0.01; done");
    let (producer, command) = (wait("begun") + "; echo late; touch ../written", wait("written"));
    let line = format!("({producer}) | samestep-check --show 0 -- sh -c 'touch $OUTSIDE/begun; {command}'");
    project.shell(&line).check_refused("standard input arrived late");
}

#[test]
fn lock_file_is_optional_and_binding() {
    let project = Project::after("echo 1 >data");
    let command = "-- sh -c 'ls; cat data'";
    project
        .check(&format!("--lock determinism.lock {command}"))
        .check(1, &["the lock file has no line for it"]);
    project.check(&format!("--bless {command}")).check(0, &["wrote "]);
    project.check(command).check(0, &["passed   "]);
    project.shell("echo 2 >data").check(0, &[]);
    project
        .check(command)
        .check(1, &["not the one in the lock file", &format!("samestep-check --bless {command}\n")]);
}

#[test]
fn tests_of_a_workspace_are_checked() {
    let project = Project::after(
        r#"mkdir -p src member/src .cargo; touch src/lib.rs; echo fixture >member/data
        printf '[package]\nname = "top"\nedition = "2021"\n[workspace]\nmembers = ["member"]' >Cargo.toml
        printf '[package]\nname = "member"\nedition = "2021"' >member/Cargo.toml
        printf '[env]\nGREETING = "hello"' >.cargo/config.toml
        cat >member/src/lib.rs <<END
use std::{env::var, fs};
#[test] fn stable() {
    assert_eq!(fs::read_to_string("data").unwrap(), "fixture\n");
    fs::write(var("CARGO_MANIFEST_DIR").unwrap() + "/data", var("GREETING").unwrap()).unwrap();
    std::thread::sleep(std::time::Duration::from_millis(20 * var("RAYON_NUM_THREADS").unwrap().parse::<u64>().unwrap()));
}
#[test] fn stable_in_utc() { assert_eq!(var("TZ").unwrap(), "UTC") }
#[test] #[ignore] fn skipped() {}
END"#,
    );
    project.check("--test stable").check(0, &["passed   test/stable-"]);
    assert_eq!(project.shell("cat member/data").stdout, "fixture\n");
    project
        .shell("RUST_BACKTRACE=0 samestep-check --iterations 2 --test in_utc")
        .check(1, &["cause: differs with the time zone\n"]);
    project.check("--test stable -- -p top").check_refused("none of the 0 tests matches");
    project.check("--test skipped").check_refused("the test skipped is ignored");
}
