//! No run changes the original project, even through its absolute path.
#![cfg(target_os = "linux")]

use samestep_test_support::{Capability, Missing, require};

use crate::command::Ran;
use crate::project::Project;

/// Runs a command without privileges, so that it needs a user namespace to mount.
const UNPRIVILEGED: &str = "unshare --map-user=1000 --map-group=1000";
/// Runs a command that can create no namespace. The limits apply only inside the outer namespace.
const NO_NAMESPACES: &str = "unshare -Ur sh -ec 'for kind in user mnt; do \
                             echo 0 >/proc/sys/user/max_${kind}_namespaces; done; exec \"$@\"' -";

fn can_mount(project: &Project) -> Result<(), Missing> {
    let ran = project.shell(&format!("{UNPRIVILEGED} unshare -Urm mount --bind . .; {NO_NAMESPACES} true"));
    if ran.code == Some(0) { Ok(()) } else { Err(Capability::Mount.missing(ran.stderr)) }
}

/// Checks `script`, which finds the path of the original in `$P`.
fn check(project: &Project, prefix: &str, options: &str, script: &str) -> Ran {
    project.shell(&format!(
        "{prefix} samestep-check --iterations 2 {options} -- sh -ec 'P=$OUTSIDE/project; {script}'"
    ))
}

#[test]
fn absolute_paths_lead_to_the_copy() {
    let project = Project::after("echo 1 >data; touch gone");
    require!(can_mount(&project));
    for prefix in ["", UNPRIVILEGED] {
        let script = "echo 2 >$P/data; rm $P/gone; chmod 700 $P/data; grep 2 data; test ! -e gone";
        check(&project, prefix, "", script).check(0, &[]);
    }
    assert_eq!(project.shell("ls; cat data; test ! -x data").stdout, "data\ngone\n1\n");
}

#[test]
fn uncopied_entries_stay_readable_and_unchanged() {
    let project = Project::after("mkdir target big; touch Cargo.toml; echo 1 | tee target/a big/a single");
    require!(can_mount(&project));
    let script = "cat $P/target/a $P/big/a $P/single; test \"$(ls)\" = Cargo.toml
                  for f in target/a big/a single; do (echo 2 >$P/$f) || true; done 2>/dev/null";
    for prefix in ["", UNPRIVILEGED, "TMPDIR=. ", "TMPDIR=target "] {
        check(&project, prefix, "--exclude big --exclude single", script).check(0, &[]);
    }
    assert_eq!(project.shell("cat target/* big/a single").stdout, "1\n1\n1\n");
}

#[test]
fn installed_dependencies_are_mounted_unless_the_command_needs_a_copy() {
    let project = Project::repository(
        "mkdir -p node_modules/.bin target; touch Cargo.toml; echo 1 >node_modules/a; touch -t 202001010000 node_modules
         printf '#!/bin/sh\\nexec sh -ec \"$1\"' >node_modules/.bin/run; chmod +x node_modules/.bin/run",
    );
    require!(can_mount(&project));
    let how = r#"grep -q " $PWD/node_modules " /proc/self/mountinfo && echo mounted || echo copied"#;
    let write = "echo 2 >>node_modules/a; cmp node_modules/a $OUTSIDE/project/node_modules/a";
    for (prefix, options, script, expected) in [
        ("", "", write, "mounted"),
        (UNPRIVILEGED, "", write, "mounted"),
        ("TMPDIR=. ", "", write, "mounted"),
        ("", "", "git diff-index --quiet HEAD; [ Cargo.toml -nt node_modules ]", "mounted"),
        (NO_NAMESPACES, "", "true", "copied"),
        ("", "--include node_modules", "true", "copied"),
        ("", "--exclude node_modules/a", "test ! -e node_modules/a", "copied"),
        ("", "", "mv node_modules old", "copied"),
        ("", "", "rm -rf node_modules || true", "copied"),
    ] {
        let line =
            format!("{prefix} samestep-check --show 0 {options} -- node_modules/.bin/run '{how}; {script}'");
        project.shell(&line).check(0, &[&format!("stdout| {expected}\n")]);
    }
    check(&project, "", "", "cat node_modules/a; date +%N >node_modules/cache").check(0, &["node_modules"]);
    assert_eq!(project.shell("cat node_modules/a; ls node_modules").stdout, "1\na\n");
    // In the original, this link leads to a file of the user.
    project.shell("echo 1 >../data; ln -s ../../data node_modules/link").check(0, &[]);
    project.show(&format!("-- sh -ec '{how}; echo 2 >node_modules/link'")).check(0, &["stdout| copied\n"]);
}

/// The write is denied if the kernel allows no overlay.
#[test]
fn discarded_write_is_named() {
    let project = Project::after("mkdir target; touch Cargo.toml");
    require!(can_mount(&project));
    let ran = check(&project, "", "", "touch $P/target/new && echo done");
    if ran.code == Some(0) {
        ran.check(0, &["not compared: target, which"]);
    } else {
        ran.check(1, &["Read-only file system"]);
    }
    project.shell("test ! -e target/new").check(0, &[]);
}

#[test]
fn output_at_an_absolute_path_is_compared() {
    // With a build directory, the path of the original leads to a second copy.
    for setup in ["true", "mkdir target; touch Cargo.toml"] {
        let project = Project::after(setup);
        require!(can_mount(&project));
        let script = "mkdir $P/new; echo $TZ >$P/new/out";
        project
            .show(&format!("--output new -- sh -c 'P=$OUTSIDE/project; {script}'"))
            .check(0, &["./new/out| UTC\n"]);
        project.shell("test ! -e new").check(0, &[]);
    }
}

#[test]
fn git_reads_its_history_at_both_paths() {
    let project = Project::repository("touch a");
    require!(can_mount(&project));
    check(&project, "", "", "git log --format=%s; git -C $P log --format=%s; git -C $P tag new")
        .check(0, &[]);
    assert_eq!(project.shell("git tag").stdout, "");
}

#[test]
fn attached_option_value_leads_to_the_copy() {
    let project = Project::after("echo 1 >data; echo 2 >other");
    require!(can_mount(&project));
    for prefix in ["", NO_NAMESPACES] {
        for name in ["data", "new"] {
            let line =
                format!("{prefix} samestep-check --show 0 --output {name} -- sort -o$PWD/{name} other");
            project.shell(&line).check(0, &[&format!("./{name}| 2\n")]);
        }
    }
    assert_eq!(project.shell("ls; cat data").stdout, "data\nother\n1\n");
}

/// Landlock denies the write. If the kernel lacks it, the check detects the write.
#[test]
fn change_without_a_namespace_fails_the_check() {
    let project = Project::after("echo 1 >data; ln -s project ../link");
    require!(can_mount(&project));
    check(&project, NO_NAMESPACES, "", "cat $P/data; mkdir sub; ln data sub/a; rm -r sub").check(0, &[]);
    check(&project, &format!("TMPDIR=. {NO_NAMESPACES}"), "", "touch new").check(0, &["; new\n"]);
    let ran = check(&project, NO_NAMESPACES, "", "echo 22 >$P/data");
    ran.check(1, &[]);
    let has_landlock = !ran.stderr.contains("no Landlock");
    assert_eq!(ran.stderr.contains("allow user namespaces"), has_landlock, "{}", ran.stderr);
    assert_eq!(project.shell("cat data").stdout, if has_landlock { "1\n" } else { "22\n" });
    check(&project, NO_NAMESPACES, "--bless", "chmod +x $P/data")
        .check(1, &["changed the original ", "project/data", "was NOT written"]);
}

#[test]
fn test_finds_the_copy_at_its_manifest_directory() {
    let project = Project::after(
        r#"mkdir src tests; echo reviewed >golden; echo 'fn main() {}' >src/main.rs
        printf '[workspace]\n[package]\nname = "tool"\nedition = "2021"' >Cargo.toml
        cat >tests/it.rs <<END
use std::{env::var, fs, process::Command};
#[test] fn regenerate() {
    assert!(Command::new(env!("CARGO_BIN_EXE_tool")).status().unwrap().success());
    fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"), var("TZ").unwrap()).unwrap();
    assert_eq!(fs::read_to_string("golden").unwrap(), var("TZ").unwrap());
}
#[test] fn scratch() { fs::write(concat!(env!("CARGO_TARGET_TMPDIR"), "/file"), "").unwrap() }
END"#,
    );
    require!(can_mount(&project));
    project.show("--output golden --test regenerate").check(0, &["./golden| UTC\n"]);
    assert_eq!(project.shell("cat golden").stdout, "reviewed\n");
    for prefix in ["", NO_NAMESPACES] {
        project.shell(&format!("{prefix} samestep-check --show 0 --test scratch")).check(0, &[]);
    }
}
