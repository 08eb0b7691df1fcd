//! Root directories, with the node's disk as the layer over them. Their programs are shared from the machine.

use std::fmt::Write;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use samestep_guest::Program;
use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{RandomProvider, SeededRandom};
use samestep_test_support::{child, require, size};
use tempfile::TempDir;

use crate::executables::{failure, output, shell};
use crate::installed::warnings;
use crate::node::{run_in, support};

/// Runs `script` on the machine, in `directory`, and returns its lines.
fn natively(directory: &Path, script: &str) -> Vec<String> {
    let mut sh = Command::new("/bin/sh");
    let output =
        sh.args(["-c", &format!("umask 022; {script}")]).env("LC_ALL", "C").current_dir(directory).output();
    String::from_utf8(output.unwrap().stdout).unwrap().lines().map(str::to_owned).collect()
}

/// A root directory that `script` has filled.
fn root_with(script: &str) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    assert_eq!(natively(root.path(), &format!("set -e; {script}; echo done")), ["done"]);
    root
}

fn inside(root: &TempDir, script: &str) -> Program {
    let system = ["/bin", "/lib", "/lib64", "/usr", "/etc/alternatives"]
        .into_iter()
        .filter(|it| Path::new(it).exists());
    system.fold(shell(script).root(root.path()), Program::share)
}

fn as_root(world: &MemoryWorld, root: &TempDir, script: &str) -> Vec<String> {
    let (result, lines) = run_in(world, inside(root, script).user("root", 0));
    result.unwrap_or_else(|error| panic!("{script}: {error}"));
    lines
}

/// Prints each entry below the working directory.
const LIST: &str = "find . -printf '%p %y %m %l\\n' | sort; find . -type f | sort | xargs -r grep -H ''";

/// Linux changes a copy of the tree. The node boots again after each batch of changes.
#[test]
fn random_changes_give_the_same_tree_as_on_linux() {
    const TREE: &str = "mkdir -p t/a/a t/a/b t/b; cd t; for f in a/a/a a/a/c a/c b/b c; do echo $f >$f; done; \
                        ln -s ../a b/a; ln -s ../c b/c";
    const COMMANDS: [&str; 13] = [
        "echo more >>@",
        "echo new >@",
        "cat @",
        "mkdir @",
        "rmdir @",
        "rm @",
        "rm -r @",
        "mv -T @ @",
        "mv -T @ @",
        "ln -T @ @",
        "ln -sT a @",
        "chmod 750 @",
        "ls -a @",
    ];
    require!(support());
    let root = root_with(TREE);
    let before = natively(root.path(), LIST);
    for seed in 0..size(6, 400) {
        let (random, mut world, copy) = (SeededRandom::new(seed), MemoryWorld::new(seed), root_with(TREE));
        let pick = |count: usize| random.random_range(0..count);
        let path = || (0..=pick(3)).map(|_| ["a", "a", "b", "c"][pick(4)]).collect::<Vec<_>>().join("/");
        let mut history = String::new();
        for _ in 0..2 {
            let mut script = "cd t; ".to_owned();
            for _ in 0..8 {
                let command = COMMANDS[pick(COMMANDS.len())].replacen('@', &path(), 1).replace('@', &path());
                write!(script, "({command}) 2>/dev/null; echo $?; ").unwrap();
            }
            script += LIST;
            history += &script;
            assert_eq!(
                as_root(&world, &root, &format!("{script}; sync")),
                natively(copy.path(), &script),
                "{history}"
            );
            world = world.power_cut();
        }
    }
    assert_eq!(natively(root.path(), LIST), before);
}

#[test]
fn a_power_cut_brings_back_the_entries_of_the_root() {
    const CHANGE: &str = "cd d; rm gone link; echo more >>grown; mv moved other; mv -T sub sub2; touch new";
    require!(support());
    let root = root_with(
        "mkdir -p d/sub; cd d; for f in gone grown moved sub/f; do echo $f >$f; done; ln -s gone link",
    );
    let world = MemoryWorld::new(1);
    as_root(&world, &root, CHANGE);
    let list = format!("cd d; {LIST}");
    assert_eq!(as_root(&world.power_cut(), &root, &list), natively(root.path(), &list));
}

#[test]
fn links_stay_inside_the_root() {
    require!(support());
    let outside = root_with("echo outside >secret");
    let root = root_with(
        "mkdir data; echo inside >data/file; ln -s /data absolute; ln -s ../../../../data relative",
    );
    symlink(outside.path(), root.path().join("out")).unwrap();
    let script = "cat absolute/file relative/file; cat out/secret out/../secret || echo x >out/secret || mkdir out/d \
                  || ls out/ || cat /etc/passwd || echo none";
    let lines = as_root(&MemoryWorld::new(1), &root, &format!("({script}) 2>/dev/null"));
    assert_eq!(lines, ["inside", "inside", "none"]);
    assert_eq!(natively(outside.path(), "ls; cat secret"), ["secret", "outside"]);
}

#[test]
fn a_copied_up_file_stays_the_same_file() {
    const SCRIPT: &str =
        "exec 3<d/log; read first <&3; flock 3; before=$(stat -c '%i %Y' d/log; stat -c %i d)
        chmod 600 d/log; test \"$before\" = \"$(stat -c '%i %Y' d/log; stat -c %i d)\" && echo same
        echo third >>d/log; cat <&3; flock -n d/log true || echo locked";
    require!(support());
    let root = root_with("mkdir d; printf 'first\\nsecond\\n' >d/log");
    assert_eq!(as_root(&MemoryWorld::new(1), &root, SCRIPT), ["same", "second", "third", "locked"]);
}

#[test]
fn the_node_has_its_own_network_files_and_mounts() {
    require!(support());
    let root = root_with("mkdir etc dev; touch dev/old; ln -s /nowhere etc/resolv.conf; echo old >etc/hosts");
    let script = "echo '10.9.9.9 db' >>/etc/hosts; grep -c 'localhost\\|db' /etc/hosts; grep -c nameserver /etc/resolv.conf
        test -e /dev/old || echo hidden; ls / | grep -x 'dev\\|etc\\|proc\\|usr'; touch /tmp/file";
    let lines = as_root(&MemoryWorld::new(1), &root, script);
    assert_eq!(lines, ["3", "1", "hidden", "dev", "etc", "proc", "usr"]);
}

#[test]
fn an_ordinary_user_has_the_permissions_and_groups_of_the_root() {
    const FILES: &str = "mkdir -m 700 private; mkdir -m 1777 public; mkdir etc; touch private/f public/f
        echo 'app:x:70:71::/home/app:/bin/sh' >etc/passwd; printf 'app:x:71:\\nlogs:x:80:other,app\\n' >etc/group";
    const SCRIPT: &str = "id -G; echo $HOME; stat -c %u /etc/passwd . /
        for try in 'ls /private' 'touch /private/f' 'touch /etc/new' 'rm -f /public/f' 'chmod 666 /etc/passwd'; do
            $try 2>/dev/null && echo $try
        done; touch /public/own own";
    require!(support());
    let lines = output(1, inside(&root_with(FILES), SCRIPT).user("app", 70).current_dir("/srv"));
    assert_eq!(lines, ["71 80", "/home/app", "0", "70", "70"]);
    let error = failure(inside(&root_with(FILES), "true").user("app", 72));
    assert!(error.contains("gives app the id 70, not 72"), "{error}");
}

#[test]
fn a_closed_directory_on_the_disk_hides_the_root_below_it() {
    require!(support());
    let root = root_with("mkdir -p a/b; echo text >a/b/f");
    let read = "setpriv --reuid 70 --regid 70 --clear-groups cat a/b/f 2>/dev/null || echo refused";
    let lines = as_root(&MemoryWorld::new(1), &root, &format!("{read}; chmod 700 a; {read}"));
    assert_eq!(lines, ["text", "refused"]);
}

#[test]
fn a_set_user_id_file_runs_as_its_owner() {
    require!(support());
    let root = root_with("cp /usr/bin/id id");
    fs::set_permissions(root.path().join("id"), Permissions::from_mode(0o4755)).unwrap();
    assert_eq!(
        output(1, inside(&root, "/id -u; /id -ru; setpriv --no-new-privs /id -u")),
        ["0", "1000", "1000"]
    );
}

#[test]
fn copies_replace_files_of_the_root_and_follow_its_links() {
    require!(support());
    let files = root_with("mkdir conf; echo new >conf/replaced");
    let root =
        root_with("mkdir -p opt/app; echo old | tee opt/app/kept >opt/app/replaced; ln -s /opt/app app");
    let program = |script| {
        inside(&root, script).user("root", 0).copy(files.path().join("conf"), "/app").current_dir("/app")
    };
    let world = MemoryWorld::new(1);
    assert_eq!(run_in(&world, program("pwd -P; cat *; rm replaced; sync")).1, ["/opt/app", "old", "new"]);
    assert_eq!(run_in(&world.power_cut(), program("cat *")).1, ["old"]);
}

#[test]
fn the_executable_is_found_on_the_node() {
    require!(support());
    let root = root_with("mkdir app; printf '#!/bin/sh\\necho $0\\n' >app/tool; chmod +x app/tool");
    let program = |name: &str| {
        ["/bin", "/lib", "/lib64"]
            .into_iter()
            .fold(Program::executable(name).root(root.path()), Program::share)
    };
    assert_eq!(output(1, program("tool").share("/usr").env("PATH", "/nowhere:/app")), ["/app/tool"]);
    assert!(failure(program("tool")).contains("no directory of the node's PATH has it"));
    assert!(failure(shell("true").root(root.path().join("app/tool"))).contains("app/tool"));
}

#[test]
fn a_copy_or_a_working_directory_that_cannot_be_there_is_refused() {
    require!(support());
    let root = root_with("mkdir directory; touch file");
    let program = || inside(&root, "true");
    let copy = |to: &str| program().copy(root.path().join("file"), to);
    for program in
        [copy("/directory"), copy("/file/below"), copy("/dev/shm/file"), program().current_dir("/file")]
    {
        assert!(failure(program).contains("could not be set up"));
    }
}

#[test]
fn a_disk_from_another_root_gives_a_warning() {
    child::enter(|| {
        let world = MemoryWorld::new(1);
        let [first, copy, second] = ["echo 1 >file", "echo 1 >file", "echo 22 >file"].map(root_with);
        as_root(&world, &first, "rm /file");
        as_root(&world, &copy, "true");
        eprintln!("warning: none so far");
        as_root(&world, &second, "true");
    });
    require!(support());
    let all = warnings();
    assert!(matches!(&all[..], [_, last] if last.contains("another root directory")), "{all:?}");
}
