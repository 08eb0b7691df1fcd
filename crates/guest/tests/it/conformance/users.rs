//! Users, owners and permissions. On Linux, these calls change only the calling thread, so one thread makes them all.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::SystemTime;

use samestep_test_support::Capability;

use super::{Part, Report, compare, conformance};
use crate::node::itself;
use crate::raw::{call, fd};

conformance!(unchanged_ids);

fn unchanged_ids(report: &mut Report, _: &Path) {
    report.fact("user of files", call!(SYS_setfsuid, -1).unwrap() == call!(SYS_geteuid).unwrap());
    report.fact("group of files", call!(SYS_setfsgid, -1).unwrap() == call!(SYS_getegid).unwrap());
    report.fact("too many groups", call!(SYS_setgroups, 70_000).is_err());
    report.add("old version of capabilities", call!(SYS_capset, &mut [0_u32; 2]));
}

/// Compares a part that starts as root.
pub(super) fn assert_same_for_root(part: Part) {
    compare(part, [itself().user("root", 0)].into_iter(), || {
        chown(tempfile::tempdir().unwrap(), Some(70), Some(70))
            .map_err(|error| Capability::Root.missing(error))
    });
}

/// Calls `f` with these effective ids and groups, and then becomes root again.
pub(super) fn acting_as<R>(user: u32, group: u32, groups: &[u32], f: impl FnOnce() -> R) -> R {
    call!(SYS_setgroups, groups.len(), groups).unwrap();
    call!(SYS_setresgid, -1, group, -1).and_then(|_| call!(SYS_setresuid, -1, user, -1)).unwrap();
    let result = f();
    call!(SYS_setresuid, -1, 0, -1).and_then(|_| call!(SYS_setresgid, -1, 0, -1)).unwrap();
    result
}

pub(super) fn give(path: &str, user: u32, group: u32, mode: u32) {
    chown(path, Some(user), Some(group))
        .and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode)))
        .unwrap();
}

fn describe(path: &str) -> io::Result<String> {
    fs::symlink_metadata(path).map(|it| format!("{}:{} {:o}", it.uid(), it.gid(), it.mode()))
}

#[test]
fn permissions_follow_the_owner_the_group_and_the_sticky_bit() {
    assert_same_for_root(|report, _| try_permissions(report));
}

#[test]
fn permissions_apply_in_memory_too() {
    assert_same_for_root(|report, _| super::tmpfs::in_memory(|| try_permissions(report)));
}

fn try_permissions(report: &mut Report) {
    type Operation = fn() -> io::Result<()>;
    const OPERATIONS: [(&str, Operation); 17] = [
        ("stat", || fs::metadata("d/f").map(drop)),
        ("read", || File::open("d/f").map(drop)),
        ("write", || File::options().write(true).open("d/f").map(drop)),
        ("truncate", || call!(SYS_truncate, c"d/f", 0).map(drop)),
        ("access", || call!(SYS_faccessat2, libc::AT_FDCWD, c"d/f", libc::X_OK, libc::AT_EACCESS).map(drop)),
        ("list", || fs::read_dir("d").map(drop)),
        ("create", || File::create("d/new").map(drop)),
        ("mkdir", || fs::create_dir("d/new")),
        ("symlink", || symlink("f", "d/new")),
        ("rename", || fs::rename("d/f", "d/new")),
        ("unlink", || fs::remove_file("d/f")),
        ("chmod", || fs::set_permissions("d/f", Permissions::from_mode(0o600))),
        ("chown", || chown("d/f", Some(72), None)),
        ("chgrp", || chown("d/f", None, Some(81))),
        ("touch", || call!(SYS_utimensat, libc::AT_FDCWD, c"d/f").map(drop)),
        ("set a time", || File::open("d/f")?.set_modified(SystemTime::UNIX_EPOCH)),
        ("bind", || UnixListener::bind("d/new").map(drop)),
    ];
    call!(SYS_umask, 0o022).unwrap();
    give(".", 0, 0, 0o755);
    for (directory, file) in [(0o750, 0o640), (0o711, 0o066), (0o1777, 0o604), (0o2777, 0o4771), (0, 0)] {
        for (user, groups) in [(0, &[][..]), (70, &[81]), (71, &[80, 81]), (71, &[])] {
            for (name, operation) in OPERATIONS {
                fs::create_dir("d").and_then(|()| fs::write("d/f", "")).unwrap();
                give("d/f", 70, 80, file);
                give("d", 70, 80, directory);
                let case = format!("{name} by {user} in {groups:?} with {directory:o} and {file:o}");
                report.add(&case, acting_as(user, user, groups, operation));
                report.fact(&case, ["d/f", "d/new"].map(|path| describe(path).ok()));
                fs::remove_dir_all("d").unwrap();
            }
        }
    }
}

#[test]
fn ids_and_capabilities_change_as_on_linux() {
    /// The ids of the thread, and its capabilities `CAP_CHOWN` and `CAP_SETUID`.
    fn state() -> ([u32; 3], i64, [u32; 2]) {
        let ([mut real, mut effective, mut saved], mut sets) = ([0_u32; 3], [0_u32; 6]);
        call!(SYS_getresuid, &mut real, &mut effective, &mut saved).unwrap();
        call!(SYS_capget, &[0x2008_0522_u32, 0], &mut sets).unwrap();
        ([real, effective, saved], call!(SYS_setfsuid, -1).unwrap(), [sets[0] & 0x81, sets[1] & 0x81])
    }
    assert_same_for_root(|report, _| {
        let mut groups = [0_u32; 2];
        call!(SYS_setgroups, 2, &[9_u32, 8]).unwrap();
        report.add("too few groups", call!(SYS_getgroups, 1, &mut groups));
        report.add("groups", call!(SYS_getgroups, 2, &mut groups).map(|count| (count, groups)));
        let steps: [(&str, &dyn Fn() -> io::Result<i64>); 14] = [
            ("setfsuid", &|| call!(SYS_setfsuid, 5)),
            ("seteuid", &|| call!(SYS_setresuid, -1, 70, -1)),
            ("setgroups", &|| call!(SYS_setgroups, 0)),
            ("setgid", &|| call!(SYS_setgid, 70)),
            ("setuid to another", &|| call!(SYS_setuid, 71)),
            ("swap", &|| call!(SYS_setreuid, 70, 0)),
            ("keep capabilities", &|| call!(SYS_prctl, libc::PR_SET_KEEPCAPS, 1)),
            ("setuid", &|| call!(SYS_setuid, 71)),
            ("back without them", &|| call!(SYS_setuid, 0)),
            ("capset", &|| call!(SYS_capset, &[0x2008_0522_u32, 0], &[0x80_u32, 0x80, 0, 0, 0, 0])),
            ("capset for more", &|| call!(SYS_capset, &[0x2008_0522_u32, 0], &[0x81_u32, 0x81, 0, 0, 0, 0])),
            ("setreuid", &|| call!(SYS_setreuid, 72, 73)),
            ("the invalid id", &|| call!(SYS_setuid, -1)),
            ("back with them", &|| call!(SYS_setuid, 0)),
        ];
        for (name, step) in steps {
            report.add(name, step());
            report.fact(name, state());
        }
    });
}

#[test]
fn signals_sockets_and_execve_check_the_user() {
    assert_same_for_root(|report, _| {
        give(".", 0, 0, 0o755);
        let mut child = Command::new("cat").stdin(Stdio::piped()).uid(70).gid(70).spawn().unwrap();
        for user in [70, 71] {
            report.add(
                &format!("kill by {user}"),
                acting_as(user, user, &[], || call!(SYS_kill, child.id(), 0)),
            );
        }
        drop(child.stdin.take());
        child.wait().unwrap();

        let listener = UnixListener::bind("socket").unwrap();
        give("socket", 0, 80, 0o660);
        report.add("connect", acting_as(70, 70, &[], || UnixStream::connect("socket").map(drop)));
        let _client = acting_as(70, 80, &[], || UnixStream::connect("socket").unwrap());
        let (server, mut peer) = (listener.accept().unwrap().0, [0_u32; 3]);
        call!(SYS_getsockopt, fd(&server), libc::SOL_SOCKET, libc::SO_PEERCRED, &mut peer, &mut 12_u32)
            .unwrap();
        report.fact("peer", &peer[1..]);

        fs::copy("/usr/bin/id", "id").unwrap();
        give("id", 70, 80, 0o710);
        for group in [80, 81] {
            report.add(
                "execute",
                Command::new("./id").arg("-g").uid(71).gid(group).output().map(|it| it.stdout),
            );
        }
    });
}
