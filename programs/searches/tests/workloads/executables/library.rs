//! Messages and random choices through `libvoidstar.so`.

use std::fs;
use std::path::{Path, PathBuf};

use samestep_guest::Program;
use samestep_sim::Test;
use samestep_test_support::{c, require};

use super::{FAILED, add_client, assertion};
use crate::{assert_finds, guest_support, search};

fn compile(directory: &Path) -> PathBuf {
    c::compile(directory, "client", include_str!("library.c"), &["-ldl"])
}

fn program(path: &Path, mode: &str) -> Program {
    Program::executable(path).arg(mode).arg(assertion("always", true, Some(false)))
}

fn running(path: &Path, mode: &'static str) -> impl Fn(&mut Test) + Send + Sync {
    move |test| {
        let path = path.to_owned();
        add_client(test, "client", move || program(&path, mode));
    }
}

#[test]
fn rejection_sampling_ends_after_all_choices_are_shrunk() {
    require!(guest_support());
    let directory = tempfile::tempdir().unwrap();
    let report = search(1).shrink_runs_max(50).report(running(&compile(directory.path()), "sample"));
    let text = report.text();
    assert!(
        text.contains(FAILED) && text.contains("checked at shop.c:7") && !text.contains("shrunk from 0"),
        "{text}"
    );
    assert_eq!(report.replays().next().unwrap().1, Some(0), "{text}");
}

#[test]
fn a_message_above_the_limit_fails() {
    require!(guest_support());
    let directory = tempfile::tempdir().unwrap();
    assert_finds(1, "exceeds the limit", running(&compile(directory.path()), "large"));
}

#[test]
fn guidance_leads_to_a_rare_failure() {
    require!(guest_support());
    let directory = tempfile::tempdir().unwrap();
    let path = compile(directory.path());
    let guided = search(1_000).stop_at_first_failure().report(running(&path, "guided"));
    assert!(guided.text().contains(FAILED), "{}", guided.text());
    assert!(search(guided.runs()).report(running(&path, "blind")).is_ok());
}

#[test]
fn the_library_replaces_each_stub_of_a_root() {
    require!(guest_support());
    let root = tempfile::tempdir().unwrap();
    compile(root.path());
    let add = |path: &str, bytes: &[u8]| {
        let path = root.path().join(&path[1..]);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    };
    let libraries =
        std::process::Command::new("ldd").arg(root.path().join("client")).output().unwrap().stdout;
    for path in String::from_utf8(libraries).unwrap().split_whitespace().filter(|it| it.starts_with('/')) {
        add(path, b"");
        fs::copy(path, root.path().join(&path[1..])).unwrap();
    }
    let load = |name: &'static str| {
        assert_finds(1, FAILED, |test| {
            let root = root.path().to_owned();
            add_client(test, "client", move || {
                program("/client".as_ref(), "sample").arg(name).root(&root).env("LD_LIBRARY_PATH", "/opt")
            });
        })
    };
    load("/usr/lib/libvoidstar.so");
    add("/usr/lib/libvoidstar.so", b"stub");
    load("/usr/lib/libvoidstar.so");
    add("/opt/libvoidstar.so", b"stub");
    load("libvoidstar.so");
}
