//! Each file that a command writes is compared, or the report names it.

use crate::project::Project;

#[test]
fn written_and_removed_files_are_compared_without_output() {
    let project = Project::after("echo UTC >old");
    for (script, line) in [
        ("mkdir sub; echo $TZ >sub/new", "./sub/new| UTC"),
        ("echo $TZ >old", "./old| Asia/Kathmandu"),
        ("[ $TZ = UTC ] || rm old", "./old: removed"),
        ("ln -s $TZ link", "./link: link to UTC"),
    ] {
        project
            .shell(&format!("samestep-check --native --variation 0 --variation 1 -- sh -c '{script}'"))
            .check(1, &[line]);
    }
}

#[test]
fn file_with_its_old_content_is_no_difference() {
    Project::after("echo 1 >old").check("-- sh -c '[ $TZ = UTC ] || echo 1 >old'").check(0, &[]);
}

#[test]
fn pass_names_the_things_that_it_left_out() {
    let project = Project::repository("echo data >.gitignore; touch data");
    let script = "sh -c 'mkdir __pycache__; echo $TZ | tee __pycache__/a >log; echo 1 >page'";
    project.check(&format!("--exclude log -- {script}")).check(
        0,
        &[
            "\ncompared: exit code, standard output, standard error; page\n",
            "\nnot compared: __pycache__, log, which",
            "\nnot varied: PATH, the installed programs",
            "\nnot varied: data, untracked",
        ],
    );
    for shard in [1, 2] {
        let options = format!("--iterations 4 --shard {shard}/2 --report ../{shard}.json --output page");
        project.shell(&format!("samestep-check {options} -- {script}")).check(0, &[]);
    }
    project
        .shell("samestep-check merge ../1.json ../2.json --report ../r.html; grep -q 'not compared: __py' ../r.html")
        .check(0, &["\nnot compared: __pycache__, log, which"]);
}

#[test]
fn names_of_written_files_are_escaped() {
    Project::new().check(r#"-- touch "$(printf 'a\033\nb')""#).check(0, &[r"; a\u{1b}\nb"]);
}

#[test]
fn lock_file_covers_only_declared_outputs() {
    let project = Project::new();
    project.check("--name site/build --bless -- true").check(0, &[]);
    project
        .check("--name site/build --lock determinism.lock -- touch page")
        .check(0, &["not compared: page with the lock file"]);
}

#[test]
fn option_restricts_the_comparison() {
    let project = Project::new();
    project
        .check("--compare files -- sh -c 'echo $TZ; echo $TZ >&2; touch a'")
        .check(0, &["compared: exit code; a\n", "not compared: standard output, standard error"]);
    project.check("--compare files -- sh -c 'echo $TZ >a'").check(1, &["--show 0 --compare files -- "]);
    project.check("--compare files -- echo").check(1, &["wrote no file to compare"]);
    project.check("--compare exit-code -- sh -c 'echo $TZ | tee a'").check(0, &["not compared: a, which"]);
    project.check("--compare exit-code -- sh -c '[ $TZ = UTC ]'").check(1, &["command: exited with 1"]);
    project.check("--compare files --bless -- touch a").check_refused("would cover only the exit code");
    project.check("--compare exit-code --output a -- touch a").check_refused("compares no `--output`");
}

#[test]
fn quiet_command_whose_files_are_all_left_out_is_no_pass() {
    let project = Project::new();
    let build = "mkdir __pycache__; echo $TZ >__pycache__/a";
    for (options, script) in [("", build), ("--bless", build), ("--exclude log", "echo $TZ >log")] {
        project.check(&format!("{options} -- sh -c '{script}'")).check(2, &["NOT OK", "name its product"]);
    }
    project.shell("test ! -e determinism.lock").check(0, &[]);
    for shard in [1, 2] {
        let options = format!("--native --iterations 4 --shard {shard}/2 --report ../{shard}.json");
        project.shell(&format!("samestep-check {options} -- sh -c '{build}'")).check(2, &[]);
    }
    project.shell("samestep-check merge ../1.json ../2.json").check(2, &["name its product"]);
    for (options, rest) in
        [("--compare exit-code", ":"), ("", "echo 1"), ("", "echo 1 >&2"), ("", "touch page")]
    {
        project.check(&format!("{options} -- sh -c '{build}; {rest}'")).check(0, &[]);
    }
}

#[test]
fn output_of_a_command_is_in_private_directories() {
    let project = Project::new();
    let script = r#"sh -c 'echo $TZ; ls -ld "${HOME%%/lane_run.*}/$(echo "$HOME" | grep -o "lane_run[^/]*")" | cut -c -10'"#;
    project.shell(&format!("samestep-check --native --show 0 -- {script}")).check(0, &["drwx------"]);
    project
        .shell("umask 022; samestep-check --native --iterations 2 --keep a/b -- printenv TZ || ls -ld a a/b | cut -c -10")
        .check(0, &["drwxr-xr-x\ndrwx------\n"]);
}

/// Release 0.1.4 has written this name into lock files.
#[test]
fn name_of_a_command_does_not_depend_on_its_printed_form() {
    Project::new().check(r#"-- echo a:b "it's" '' "$(printf 'a\tb')""#).check(0, &["command/echo-1bec26a7"]);
}
