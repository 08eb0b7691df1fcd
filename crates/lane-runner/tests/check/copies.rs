//! Each run works in a copy of the project, and the user's files stay as they are.

use crate::project::{COMMIT, Project};

#[test]
fn command_that_changes_its_inputs_starts_from_the_originals() {
    let project =
        Project::after("mkdir sub; echo 1 >data; echo kept >'odd\nname'; chmod 444 odd*; chmod 555 sub");
    let ran = project.check("--output data -- sh -c 'echo 2 >>data; ls -ld sub | cut -c 1-4; rm -f odd*'");
    ran.check(0, &["passed   command/sh-"]);
    project.shell("cat data odd*; ls | wc -l").check(0, &["1\nkept\n", "4\n"]);
    project.show("-- sh -c 'ls -ld sub odd* | cut -c 1-10'").check(0, &["| -r--r--r--", "| dr-xr-xr-x"]);
}

#[test]
fn writes_through_links_stay_in_the_copy() {
    let project = Project::after(
        "mkdir sub; echo 0 >data; echo 0 >../shared; ln -s data near; ln -s $PWD/data sub/absolute
         ln -s ../project/data around; ln -s ../shared out; ln -s loop loop; ln -s nowhere dangling; mkfifo pipe",
    );
    let ran = project
        .show("-- sh -c 'for f in near sub/absolute around out; do printf + >>$f; done; cat data out'");
    ran.check(0, &["stdout| 0\nstdout| +++0\nstdout| +\n"]);
    assert_eq!(project.shell("cat data ../shared").stdout, "0\n0\n");
}

#[test]
fn build_directories_are_omitted_unless_needed() {
    let project = Project::after(
        "mkdir -p target/debug cache build venv; touch Cargo.toml cache/CACHEDIR.TAG venv/CACHEDIR.TAG venv/pyvenv.cfg
         echo input >target/input; ln -s $(command -v ls) target/debug/ls",
    );
    let all = "stdout| Cargo.toml\nstdout| build\nstdout| venv\n";
    project.show("-- target/debug/ls").check(0, &[all]);
    project.show("-- cat target/input").check(0, &["stdout| input\n"]);
    project.show("--include cache --exclude build -- ls").check(0, &["toml\nstdout| cache\nstdout| venv\n"]);
}

#[test]
fn subdirectory_sees_its_repository() {
    let project = Project::after("mkdir .git sub; echo up >data");
    project.shell("cd sub; samestep-check --show 0 -- cat ../data").check(0, &["stdout| up\n"]);
    project.shell("cd sub; samestep-check --show 0 --project . -- cat ../data").check(1, &["exited with 1"]);
}

#[test]
fn temporary_files_in_the_project_are_not_copied() {
    let project = Project::after("touch data");
    project.shell("TMPDIR=. samestep-check --show 0 -- ls -A").check(0, &["0\nstdout| data\n"]);
    assert_eq!(project.shell("ls -A").stdout, "data\n");
}

#[test]
fn git_changes_only_the_copy() {
    let commit =
        "git -c user.name=a -c user.email=a@example.org -c commit.gpgsign=false commit -q --allow-empty -m";
    let project = Project::after(&format!(
        "git init -q .; touch a; git add a; {commit} first; git worktree add -q ../linked"
    ));
    for directory in [".", "../linked"] {
        let script = format!("git status --short; {commit} second; git log --format=%s");
        let ran = project.shell(&format!("cd {directory}; samestep-check --show 1 -- sh -c '{script}'"));
        ran.check(0, &["exited with 0\nstdout| second\nstdout| first\n"]);
        assert_eq!(project.shell("git log --all --format=%s").stdout, "first\n");
    }
}

#[test]
fn absolute_paths_do_not_reach_the_project_unnoticed() {
    let project = Project::after("echo 1 >data; printf '#!/bin/sh\\ntouch $0.made' >tool; chmod +x tool");
    project.check("-- touch $PWD/new").check_refused("an absolute path into the project");
    project.check("-- sort --output=$PWD/data").check_refused("an absolute path into the project");
    project.check("--output ../data -- true").check_refused("outside the project");
    project.show("-- $PWD/tool").check(0, &[]);
    project.shell("DATA=$PWD/data samestep-check --show 0 -- sh -c 'echo 2 >$DATA'").check(0, &[]);
    assert_eq!(project.shell("ls; cat data").stdout, "data\ntool\n1\n");
}

#[test]
fn old_outputs_are_no_result() {
    let project = Project::after("mkdir -p dist/sub; echo old >dist/sub/a; echo old >file");
    for name in ["dist", "file", "missing"] {
        project.show(&format!("--output {name} -- true")).check(1, &[&format!("./{name}: not written")]);
    }
    let ran = project.check("--output dist -- sh -c 'test -e dist/sub/a || echo $USER >dist/sub/a'");
    ran.check(1, &["./dist/sub/a| ann", "cause: differs with the user name\n"]);
}

#[test]
fn modes_follow_another_umask_except_for_private_files() {
    let list = "--vary file-modes=2 -- sh -c 'ls -ld * | cut -c 1-10'";
    Project::after("umask 022; touch a b key; chmod 755 b; chmod 600 key; mkdir sub")
        .show(list)
        .check(0, &["| -rw-rw-r--\nstdout| -rwxrwxr-x\nstdout| -rw-------\nstdout| drwxrwxr-x\n"]);
    Project::after("umask 077; touch a").show(list).check(0, &["| -rw-rw-r--\n"]);
}

#[test]
fn copy_is_as_clean_as_the_work_tree() {
    let project = Project::repository(&format!(
        "mkdir big inner; touch a big/b determinism.lock inner/c; (cd inner; git init -q .; {COMMIT})"
    ));
    let is_clean = "git diff-index --quiet HEAD; git -C inner diff-index --quiet HEAD";
    // A node has other inode numbers than the index, and `diff-index` does not refresh that.
    project
        .check(&format!("--native --exclude big -- sh -ec '{is_clean}; test ! -e determinism.lock'"))
        .check(0, &["passed   "]);
    project.show("-- sh -c 'echo 1 >a; git status --short'").check(0, &["stdout|  M a\n"]);
    project.shell("rm a").check(0, &[]);
    project.show("-- git status --short").check(0, &["stdout|  D a\n"]);
}

#[test]
fn inherited_hash_seeds_are_removed() {
    let ran = Project::new().shell("PYTHONHASHSEED=0 samestep-check --show 0 -- printenv PYTHONHASHSEED");
    ran.check(1, &["exited with 1"]);
}
