//! Modes, owners, times and the space of the file system.

use std::fs::{self, File, FileTimes};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::path::Path;
use std::time::{Duration, SystemTime};

use libc::{AT_FDCWD, O_CREAT, O_NONBLOCK, O_RDONLY, O_RDWR, O_TRUNC, O_WRONLY};

use super::{Report, conformance};
use crate::raw::{call, fd, file_with, owned};

conformance!(modes, permissions, times, change_times, space);

fn modes(report: &mut Report, _: &Path) {
    let mode = |name: &str| fs::metadata(name).map(|found| format!("{:o}", found.mode()));
    call!(SYS_umask, 0o027).unwrap();
    let key: File = owned(call!(SYS_open, c"key", O_CREAT | O_WRONLY, 0o666));
    report.add("masked", mode("key"));
    report.add("directory", call!(SYS_mkdir, c"keys", 0o707).and_then(|_| mode("keys")));
    report.add("the mask", call!(SYS_umask, 0o022));
    report.add("chmod", call!(SYS_chmod, c"key", 0o700).and_then(|_| mode("key")));
    report.add("may run", call!(SYS_access, c"key", libc::X_OK | libc::W_OK));
    report.add("fchmod", call!(SYS_fchmod, fd(&key), 0o604).and_then(|_| mode("key")));
    report.add("may not run", call!(SYS_faccessat, AT_FDCWD, c"key", libc::X_OK));
    report.add("exists", call!(SYS_faccessat2, AT_FDCWD, c"key", libc::F_OK));
    std::os::unix::fs::symlink("key", "link").unwrap();
    report.add("through a link", call!(SYS_fchmodat, AT_FDCWD, c"link", 0o600).and_then(|_| mode("key")));
    let changed = call!(SYS_fchmodat2, AT_FDCWD, c"key", 0o640, libc::AT_SYMLINK_NOFOLLOW);
    report.fact("fchmodat2", super::works(changed, |_| mode("key").unwrap() == "100640"));
    call!(SYS_chmod, c"key", 0o600).unwrap();
    // A node has no extended attributes, and many file systems have none of these.
    report.fact("setxattr", call!(SYS_setxattr, c"key", c"none.such", c"", 0).is_err());
    report.fact("lsetxattr", call!(SYS_lsetxattr, c"key", c"none.such", c"", 0).is_err());
    report.fact("fsetxattr", call!(SYS_fsetxattr, fd(&key), c"none.such", c"", 0).is_err());
    report.add("missing", call!(SYS_chmod, c"missing", 0o600));
    // The mode is the seventh `int` of `struct stat`.
    let mut status = [0_u32; 36];
    report.add("stat", call!(SYS_stat, c"link", &mut status).map(|_| status[6]));
    report.add("lstat", call!(SYS_lstat, c"link", &mut status).map(|_| status[6]));
    report.add("fstat", call!(SYS_fstat, fd(&key), &mut status).map(|_| status[6]));
    report.add(
        "newfstatat",
        call!(SYS_newfstatat, AT_FDCWD, c"", &mut status, libc::AT_EMPTY_PATH).map(|_| status[6] >> 12),
    );
    let user = call!(SYS_geteuid).unwrap();
    report.add("the owner", key.metadata().map(|found| i64::from(found.uid()) == user));
    report.add("chown", call!(SYS_chown, c"key", user, -1));
    report.add("lchown", call!(SYS_lchown, c"link", user, -1));
    report.add("fchown", call!(SYS_fchown, fd(&key), -1, -1));
    report.add("owner of nothing", call!(SYS_fchownat, AT_FDCWD, c"missing", -1, -1));
}

fn permissions(report: &mut Report, _: &Path) {
    // Without capabilities, root has only the owner's permissions. This is version 3 of capset(2).
    if call!(SYS_geteuid).unwrap() == 0 {
        call!(SYS_capset, &mut [0x2008_0522_u32, 0], &[0_u32; 6]).unwrap();
    }
    let _sockets = (UnixListener::bind("stream").unwrap(), UnixDatagram::bind("datagrams").unwrap());
    call!(SYS_mknod, c"fifo", libc::S_IFIFO).and_then(|_| call!(SYS_mkdir, c"shelf")).unwrap();
    let (mut file, start) = (file_with("file", b""), File::open(".").unwrap());
    for mode in [0o000, 0o200, 0o400, 0o600, 0o700] {
        for name in [c"file", c"fifo", c"stream", c"datagrams", c"shelf"] {
            call!(SYS_chmod, name, mode).unwrap();
            for flags in
                [O_RDONLY, O_WRONLY, O_RDWR, O_RDWR | O_CREAT, O_RDWR | O_CREAT | O_TRUNC, libc::O_PATH]
            {
                file.write_all(b"+").unwrap();
                let opened =
                    call!(SYS_open, name, flags | O_NONBLOCK, 0o644).and_then(|it| call!(SYS_close, it));
                report.add(&format!("{name:?} with mode {mode:o} and flags {flags:o}"), opened);
                report.add("truncated", file.metadata().map(|found| found.len() == 0));
            }
        }
        report.add("connect", UnixStream::connect("stream").map(drop));
        report.add("send", UnixDatagram::unbound().unwrap().send_to(b"+", "datagrams"));
        report.add("chdir", call!(SYS_chdir, c"shelf").and_then(|_| call!(SYS_fchdir, fd(&start))));
    }
    for what in ["new without permissions", "no longer new"] {
        report.add(what, call!(SYS_open, c"new", O_RDWR | O_CREAT, 0).and_then(|it| call!(SYS_close, it)));
    }
    call!(SYS_umask, 0o777).unwrap();
    report.add("bind without permissions", UnixListener::bind("closed").map(drop));
    call!(SYS_umask, 0o022).unwrap();
}

fn times(report: &mut Report, _: &Path) {
    let past = SystemTime::UNIX_EPOCH + Duration::new(86_400, 7);
    let is_young =
        |name: &str| fs::metadata(name)?.modified().map(|time| time > past + Duration::from_secs(86_400));
    let mut file = file_with("segment", b"fresh");
    report.add("new", is_young("segment"));
    file.set_times(FileTimes::new().set_modified(past).set_accessed(past + Duration::from_secs(1))).unwrap();
    report.add("set", file.metadata().map(|found| (found.mtime(), found.mtime_nsec(), found.atime())));
    report.add("one of both", call!(SYS_utimensat, AT_FDCWD, c"segment", &[5, 0, 0, libc::UTIME_OMIT]));
    report.add("the other stays", file.metadata().map(|found| (found.mtime(), found.atime())));
    let times = || file.metadata().map(|found| (found.atime(), found.mtime(), found.mtime_nsec()));
    report.add("utime", call!(SYS_utime, c"segment", &[1_i64, 2]).and_then(|_| times()));
    report.add("utimes", call!(SYS_utimes, c"segment", &[3_i64, 0, 4, 5]).and_then(|_| times()));
    report.add("futimesat", call!(SYS_futimesat, fd(&file), 0, &[6_i64, 0, 7, 8]).and_then(|_| times()));
    report.add("after a rename", fs::rename("segment", "old").and_then(|()| is_young("old")));
    report.add("after a write", file.write_all(b"x").and_then(|()| is_young("old")));
    report.add("no time", call!(SYS_utimensat, AT_FDCWD, c"old", &[0_i64, -5, 0, 0]));
    File::open(".").unwrap().set_modified(past).unwrap();
    report.add("directory", is_young("."));
    report.add("after a removal", fs::remove_file("old").and_then(|()| is_young(".")));
}

fn space(report: &mut Report, _: &Path) {
    let is_sound = |status: [u64; 15]| status[1] >= 512 && status[4] > 0 && status[4] <= status[2];
    let mut status = [0_u64; 15];
    report.add("statfs", call!(SYS_statfs, c".", &mut status).map(|_| (is_sound(status), status[8])));
    report.add(
        "fstatfs",
        call!(SYS_fstatfs, fd(&File::open(".").unwrap()), &mut status).map(|_| is_sound(status)),
    );
    report.add("missing", call!(SYS_statfs, c"missing", &mut status));
}

fn change_times(report: &mut Report, _: &Path) {
    type Change = fn(&File) -> std::io::Result<()>;
    const CHANGES: [(&str, Change); 6] = [
        ("nothing", |_| fs::read("beat").map(drop)),
        ("fchmod", |file| call!(SYS_fchmod, fd(file), 0o600).map(drop)),
        ("write", |file| call!(SYS_write, fd(file), c"x", 1).map(drop)),
        ("an old time", |file| file.set_modified(std::time::UNIX_EPOCH)),
        ("link", |_| fs::hard_link("beat", "link")),
        ("unlink", |_| fs::remove_file("link")),
    ];
    let mut try_changes = |changes: &[(&str, Change)]| {
        let file = file_with("beat", b"");
        let times = || {
            file.metadata().map(|it| [(it.ctime(), it.ctime_nsec()), (it.mtime(), it.mtime_nsec())]).unwrap()
        };
        for (name, change) in changes {
            let before = times();
            // Longer than a tick of the kernel's clock.
            std::thread::sleep(Duration::from_millis(25));
            change(&file).unwrap();
            report.fact(name, [0, 1].map(|index| times()[index].cmp(&before[index])));
        }
    };
    try_changes(&CHANGES);
    super::tmpfs::in_memory(|| try_changes(&CHANGES[..4]));
}
