//! Simulated runs vary the answers of the kernel, and name the one that changes the output.

use std::path::Path;
use std::thread;

use samestep_test_support::{Capability, Missing, require, size};

use crate::command::Workspace;
use crate::project::Project;

fn support() -> Result<(), Missing> {
    samestep_guest::check_support().map_err(|unsupported| Capability::Guest.missing(unsupported))
}

/// Checks the cause, and that each printed command gives the transcript that the check has compared.
#[track_caller]
fn check_cause(script: &str, cause: &str) {
    let project = Project::after("touch a b c");
    let ran = project.check(&format!("--keep ../kept --name a/b -- sh -c '{script}'"));
    ran.check(1, &["  simulated iteration 0\n", &format!("  cause: differs with {cause}\n")]);
    let commands = ran.stdout.lines().filter(|line| line.starts_with("    samestep-check "));
    let shown: String = commands.map(|line| project.shell(line).stdout).collect();
    assert_eq!(shown, project.shell("cat ../kept/a/b/*").stdout, "{ran}");
}

#[test]
fn each_variation_is_named_alone() {
    require!(support());
    let cases = [
        ("date -u +%Y", "the date"),
        // Only the base run fails.
        ("test $(uname -r)$(uname -n) != 6.1.0laptop", "the host name, and also with the kernel release"),
        ("od -An -N8 /dev/urandom | cat", "random bytes"),
        ("uname -n", "the host name"),
        ("uname -r", "the kernel release"),
        ("bash -c :; case $LC_ALL in et_EE*) echo z t;; esac", "the locale"),
        ("whoami", "the user name"),
        ("getconf _NPROCESSORS_CONF", "the number of CPUs"),
        // Native runs cannot vary this directory.
        ("ls -U /usr", "the order of directory entries"),
        ("ls -i", "inode numbers"),
        ("grep -m 1 stack /proc/self/maps", "memory addresses"),
        ("for n in 1 2 3 4 5 6 7 8; do (/bin/echo $n; cat a) & done; wait", "thread order"),
        ("uname -n; echo $TZ", "the host name, and also with the time zone"),
        ("uname -n; echo $$", "the host name, and native runs differ with nothing varied"),
        ("test $(uname -n) = laptop -o $(id -u) != 1001", "the host name and the user name together"),
        // These read a variation indirectly.
        ("touch new; date -u -r new +%Y", "the date"),
        ("test $(date +%Y) -lt 2033 || echo expired", "the date"),
        ("getent hosts $(uname -n) | grep -c laptop; true", "the host name"),
        ("stat -c %u a", "the user name"),
    ];
    thread::scope(|scope| {
        for &(script, cause) in &cases[..size(3, cases.len())] {
            scope.spawn(move || check_cause(script, cause));
        }
    });
}

#[test]
fn a_simulated_run_has_the_input_and_the_outputs_of_a_native_one() {
    require!(support());
    let project =
        Project::after(r"printf 'in\0put' >../input; echo old >kept; ln -s kept link; touch -d @9 kept");
    let script = r#"cat; printf '\377\r' >&2; echo "it's $0"; pwd; umask; stat -L -c '%a %Y' link; cat $OUTSIDE/input
        mkdir -p out/d; cp link out/file; chmod +x out/file; ln out/file out/hard; ln -s $PWD/out/d deep; : >deep/new
        rm deep; mkfifo out/pipe; mv kept out/moved; touch -d @7 out/file; stat -c '%h %Y' out/hard; exit 3"#;
    std::fs::write(project.outside("project/script"), script).unwrap();
    let show = |option| project.show(&format!("{option} --mask-paths --stdin ../input -- sh script"));
    let (native, simulated) = (show(""), show("--simulated"));
    native.check(1, &["exited with 3", r"stdout| in\0put2 7", "./out/d/new: file"]);
    assert_eq!(native.stdout, simulated.stdout, "{simulated}");
}

#[test]
fn a_simulated_run_changes_no_file_of_the_machine() {
    require!(support());
    let project = Project::after("echo old >../cache; echo old >source; ln -s $OUTSIDE ../out");
    let script = "cd $OUTSIDE; rm cache; true >cache; mv cache other; chmod 0 cache; touch cache new out/new
        ln cache $TMPDIR/hard; ln -s $PWD/cache $TMPDIR/soft; echo new | tee $TMPDIR/hard $TMPDIR/soft project/source
        echo private >/tmp/samestep-on-node; cat /tmp/samestep-on-node";
    let state = || project.shell("stat -c '%n %a %y' ../cache source; cat ../cache source; ls ..").stdout;
    let before = state();
    project.show(&format!("--simulated -- sh -c '{script}'")).check(0, &["stdout| private\n"]);
    assert_eq!(state(), before);
    assert!(!Path::new("/tmp/samestep-on-node").exists());
}

#[test]
fn a_pass_says_how_far_the_simulated_runs_went() {
    require!(support());
    let project = Project::new();
    let unvaried = "not varied: the date, the host name";
    let ran = project.shell("samestep-check --iterations 14 -- echo text");
    ran.check(0, &["simulated: 3 runs agree"]);
    assert!(!ran.stdout.contains(unvaried) && !ran.stdout.contains("perhaps"), "{ran}");
    project.check("--native -- uname -n").check(0, &[unvaried, "but `--native` turns them off\n"]);
    // No node has the name of this host.
    let refuses = "-- sh -c 'test $(uname -n) = $(cat $OUTSIDE/host)";
    project.shell("uname -n >../host");
    project
        .check(&format!("{refuses}'"))
        .check(1, &[unvaried, "a run on a node failed: exited with ", "`--native` accepts"]);
    project.check(&format!("--native {refuses}'")).check(0, &[unvaried]);
    project.check(&format!("{refuses} && echo native; true'")).check(
        0,
        &["perhaps a part of the command: its simulated runs differ from the native ones in line 2"],
    );
}

#[test]
fn a_simulated_run_changes_private_copies_of_outside_files_as_a_native_run_changes_the_files() {
    require!(support());
    let project = Project::after(
        "mkdir -p ../cache/a/b ../cache/empty; cd ../cache; seq 3 | tee a/b/c a/d >e; ln -s e link",
    );
    let script = "set -e; cd $OUTSIDE/cache; echo 4 >>link; mv a moved; echo 5 >>moved/b/c; rm moved/d; rmdir empty
        rmdir moved 2>/dev/null || echo full; mkdir -p new/deep; ln e new/hard; chmod 600 e; echo 6 >new/next; mv new/next moved/b/f
        mv e $TMPDIR/e; cat $TMPDIR/e; sync; find . -printf '%p %y %m\\n' | LC_ALL=C sort; cat new/hard moved/b/*; rm -r moved; ls";
    std::fs::write(project.outside("project/script"), script).unwrap();
    let state = || project.shell("find ../cache -printf '%p %m %s %T@\\n' | sort").stdout;
    let before = state();
    let simulated = project.show("--simulated -- sh script");
    assert_eq!(state(), before);
    simulated.check(0, &["stdout| full\n", "./moved/b/f f"]);
    assert_eq!(simulated.stdout, project.show("-- sh script").stdout);
    project.check("-- sh -ec 'echo 1 >$OUTSIDE/stamp; date -u +%Y'").check(1, &["differs with the date"]);
}

#[test]
fn a_cause_that_nodes_do_not_vary_is_narrowed_down() {
    require!(support());
    Project::new()
        .check("-- sh -c 'echo $$'")
        .check(1, &["nothing varied", "agreed: look for elapsed time, process ids"]);
}

#[test]
fn a_simulated_difference_fails_blessing_and_merged_shards() {
    require!(support());
    let project = Project::new();
    project.check("--bless -- uname -n").check(1, &["was NOT written"]);
    // Only iteration 1 has this host name.
    for shard in [1, 2] {
        let options = format!("--iterations 4 --shard {shard}/2 --report ../{shard}.json");
        let ran =
            project.shell(&format!("samestep-check {options} -- sh -c 'uname -n | grep -c ^build-07; true'"));
        ran.check(2 - shard, &[]);
    }
    let cause = "cause: differs with the host name\n";
    project.shell("samestep-check merge ../2.json ../1.json --report ../r.html").check(1, &[cause]);
    project.shell("cat ../r.html").check(0, &["differs with the host name", "Iteration 1 (simulated)"]);
}

#[test]
fn lanes_get_the_diagnosis_from_the_program_in_path() {
    require!(support());
    let workspace = Workspace::new();
    let path = path_with_simulator();
    let run = |line: &str| workspace.run_with(line, &[("PATH", &path)]);
    for (lane, cause) in [("hash-order", "the seed of a hash map"), ("wall-clock", "a clock")] {
        let ran = run(&format!("--lane planted/{lane} --iterations 2"));
        ran.check(
            1,
            &[&format!("cause: differs with {cause}\n"), "these commands reproduce both outputs exactly"],
        );
        for line in ran.stdout.lines().filter_map(|line| line.strip_prefix("    lanes ")) {
            let shown = run(line).stdout;
            ran.check(1, &[&format!("    >     2 | {}\n", shown.lines().nth(1).unwrap())]);
        }
    }
    let passed = run("--lane control/holds --iterations 2 --bless");
    assert!(passed.code == Some(0) && !passed.stderr.contains("simulated"), "{passed}");
}

#[test]
fn a_lane_that_differs_from_the_lock_file_gets_simulated_runs() {
    require!(support());
    let (workspace, path) = (Workspace::new(), path_with_simulator());
    let run = |line| workspace.run_with(line, &[("PATH", &path), ("SAMESTEP_FIXTURE", "year")]);
    run("--iterations 2 --bless").check(0, &["not varied: the date, the host name"]);
    let lock = workspace.path().join("determinism.lock");
    let text = std::fs::read_to_string(&lock).unwrap();
    let digest = text.split_whitespace().find(|word| word.len() == 32).unwrap();
    std::fs::write(&lock, text.replace(digest, &"0".repeat(32))).unwrap();
    run("--iterations 2").check(1, &["cause: differs with the date\n"]);
}

fn path_with_simulator() -> String {
    let programs = Path::new(env!("CARGO_BIN_EXE_samestep-check")).parent().unwrap();
    format!("{}:/usr/bin:/bin", programs.display())
}
