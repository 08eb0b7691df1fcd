//! Child processes, and the calls that only executables have.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread;

use super::signals::bit;
use super::{Report, conformance};
use crate::raw::{self, call, fd, peek, poke};

conformance!(executables only: commands, scripts, forks, groups, locks, shared_memory, handlers, bad_pointers, sent_files, notifications);

/// Starts a child that exits with the result of `main`.
pub(super) fn fork(main: impl FnOnce() -> i64) -> i64 {
    match raw::fork() {
        0 => call!(SYS_exit_group, main()).unwrap(),
        child => child.into(),
    }
}

pub(super) fn status(child: i64) -> io::Result<i32> {
    let mut status = 0;
    call!(SYS_wait4, child, &mut status).map(|_| status)
}

fn commands(report: &mut Report, _: &Path) {
    let shell = |script: &str| {
        let output = Command::new("sh").args(["-c", script]).env("FRUIT", "fig").output().unwrap();
        (output.status.code(), output.status.signal(), String::from_utf8(output.stdout).unwrap())
    };
    report.fact(
        "pipeline",
        shell("printf 'b\\na\\n' | sort | tr a-z A-Z >sorted; cat sorted; echo $FRUIT; exit 3"),
    );
    report.fact("a pipe by its path", shell("echo late | { sleep 0.01; cat /dev/stdin; }"));
    report.fact("broken pipe", shell("yes | head -n 1"));
    report.fact("killed", shell("kill -TERM $$"));
    report.fact("trap", shell("trap 'echo caught' USR1; kill -USR1 $$; sleep 100000 & kill $!; wait $!"));
    report.add("missing", Command::new("/usr/bin/no such program").status());
    let mut cat = Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    cat.stdin.as_ref().unwrap().write_all(b"!").unwrap();
    report.add("echo", cat.stdout.as_mut().unwrap().read(&mut [0; 4]));
    report.add("runs", cat.try_wait());
    report.add("SIGKILL", cat.kill().and_then(|()| cat.wait()).map(|status| status.signal()));
}

fn scripts(report: &mut Report, _: &Path) {
    for (name, text, mode) in [
        ("./plain", "#! /bin/echo one argument \n", 0o755),
        ("./nested", "#!./plain\n", 0o755),
        ("./lost", "#!/no/shell\n", 0o755),
        ("./private", "#!/bin/sh\n", 0o644),
    ] {
        fs::write(name, text)
            .and_then(|()| fs::set_permissions(name, PermissionsExt::from_mode(mode)))
            .unwrap();
        report.add(
            name,
            Command::new(name).arg("last").output().map(|output| String::from_utf8(output.stdout)),
        );
    }
    fs::copy("/bin/echo", "copy").unwrap();
    report.add("from the disk", Command::new("./copy").arg("plums").output().map(|output| output.stdout));
    fs::write("copy", "no program").unwrap();
    report.add("neither", call!(SYS_execve, c"./copy", &[0_u64], &[0_u64]));
}

fn forks(report: &mut Report, _: &Path) {
    let (parent, mut info) = (call!(SYS_getpid).unwrap(), [0_i32; 32]);
    let (mut reader, mut writer) = io::pipe().unwrap();
    let child =
        fork(|| writer.write(b"+").map_or(0, |_| 7 + i64::from(call!(SYS_getppid).unwrap() != parent)));
    drop(writer);
    report.add("its descriptors close", io::read_to_string(&mut reader));
    let options = libc::WEXITED | libc::WNOWAIT;
    report.add("look", call!(SYS_waitid, libc::P_PID, child, &mut info, options).map(|_| (info[2], info[6])));
    report.add("a zombie exists", call!(SYS_kill, child, 0));
    report.add("wait", status(child));
    report.add("again", status(child));
    report.add("gone", call!(SYS_kill, child, 0));
    for number in [libc::SYS_fork, libc::SYS_vfork] {
        report.add("by its own call", status(raw::fork_and_exit(number)));
    }
    report.fact("clone3 without arguments", call!(SYS_clone3).is_err());
    report.add("crash", status(fork(|| peek(16).into())).map(|status| status & 0x7F));
    // The end of a process also ends a thread that waits in a call.
    let ends_with_a_thread = || {
        let (mut reader, _writer) = io::pipe().unwrap();
        thread::spawn(move || reader.read(&mut [0]));
        super::settle();
        5
    };
    report.add("with a thread", status(fork(ends_with_a_thread)));
    let replaces_with_a_thread = || {
        thread::spawn(thread::park);
        Command::new("false").exec().raw_os_error().map_or(0, i64::from)
    };
    report.add("execve with a thread", status(fork(replaces_with_a_thread)));
}

fn groups(report: &mut Report, _: &Path) {
    let [leader, member] = [(); 2].map(|()| fork(|| call!(SYS_pause).unwrap_or(1)));
    report.add("no such group", call!(SYS_setpgid, member, leader));
    report.add("new group", call!(SYS_setpgid, leader, 0).and_then(|_| call!(SYS_setpgid, member, leader)));
    report.add(
        "its id",
        call!(SYS_getpgid, member).map(|group| (group == leader, group == call!(SYS_getpgrp).unwrap())),
    );
    report.add("signal", call!(SYS_kill, -leader, libc::SIGTERM));
    report.fact("both end", [(); 3].map(|()| status(-leader).ok()));
    let leads_session = || call!(SYS_setsid).ok() == call!(SYS_getsid, 0).ok() && call!(SYS_setsid).is_err();
    report.add("session", status(fork(|| leads_session().into())));
}

fn locks(report: &mut Report, _: &Path) {
    let file = File::create("locked").unwrap();
    let lock = |command: i32| {
        let mut range = [i64::from(libc::F_WRLCK), 0, 0, 0];
        call!(SYS_fcntl, fd(&file), command, &mut range).map(|_| range[3])
    };
    lock(libc::F_SETLK).unwrap();
    let own = call!(SYS_getpid).unwrap();
    report.add("is refused", status(fork(|| lock(libc::F_SETLK).is_err().into())));
    report.add("has an owner", status(fork(|| (lock(libc::F_GETLK).unwrap() == own).into())));
    let waiter = fork(|| lock(libc::F_SETLKW).is_ok().into());
    super::settle();
    drop(File::open("locked"));
    report.add("waits", status(waiter));
    report.add("ends with its process", lock(libc::F_SETLK));
}

fn shared_memory(report: &mut Report, _: &Path) {
    let (mut fields, access) = ([0_u64; 14], libc::PROT_READ | libc::PROT_WRITE);
    let segment = call!(SYS_shmget, libc::IPC_PRIVATE, 100, 0o600).unwrap();
    let file = raw::file_with("mapped", &[0; 4096]);
    let [attached, anonymous, mapped, private] = [
        call!(SYS_shmat, segment),
        call!(SYS_mmap, 0, 4096, access, libc::MAP_SHARED | libc::MAP_ANONYMOUS, -1),
        call!(SYS_mmap, 0, 4096, access, libc::MAP_SHARED, fd(&file)),
        call!(SYS_mmap, 0, 4096, access, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS, -1),
    ]
    .map(Result::unwrap);
    call!(SYS_shmctl, segment, libc::IPC_RMID).unwrap();
    let child = fork(|| {
        super::settle();
        for address in [private, attached, mapped, anonymous] {
            poke(address, 1);
        }
        call!(SYS_futex, anonymous, libc::FUTEX_WAKE, 1).map_or(1, |_| 0)
    });
    while peek(anonymous) == 0 {
        let _may_have_changed = call!(SYS_futex, anonymous, libc::FUTEX_WAIT, 0);
    }
    report.add("child", status(child));
    report.fact("seen", [attached, anonymous, mapped, private].map(peek));
    report.add("in the file", fs::read("mapped").map(|bytes| bytes[0]));
    report.add(
        "size and users",
        call!(SYS_shmctl, segment, libc::IPC_STAT, &mut fields).map(|_| (fields[6], fields[11])),
    );
    report.add("detach", call!(SYS_shmdt, attached));
    report.add("gone", call!(SYS_shmat, segment));
}

fn handlers(report: &mut Report, _: &Path) {
    let in_child = |main: fn() -> bool| status(fork(|| main().into()));
    report.add("a handler changes registers", in_child(|| raw::read_with_recovery(16) == 16 + 1));
    report.add(
        "a signal ends a wait that allows it",
        in_child(|| {
            let (signal, mut mask) = (libc::SIGUSR2, 0_u64);
            signal_hook::flag::register(signal, Arc::new(AtomicBool::new(false))).unwrap();
            call!(SYS_rt_sigprocmask, libc::SIG_SETMASK, &bit(signal), 0, 8).unwrap();
            call!(SYS_kill, call!(SYS_getpid).unwrap(), signal).unwrap();
            let error = call!(SYS_rt_sigsuspend, &0_u64, 8).unwrap_err();
            call!(SYS_rt_sigprocmask, libc::SIG_BLOCK, 0, &mut mask, 8).unwrap();
            error.kind() == io::ErrorKind::Interrupted && mask == bit(signal)
        }),
    );
    let mut pointer = 0_u64;
    report.add("thread pointer", call!(SYS_arch_prctl, 0x1003, &mut pointer).map(|_| pointer != 0));
}

fn sent_files(report: &mut Report, _: &Path) {
    let (mut file, (near, far), mut offset) =
        (raw::file_with("page", b"pears and plums"), UnixStream::pair().unwrap(), 10_u64);
    report.add(
        "at an offset",
        call!(SYS_sendfile, fd(&near), fd(&file), &mut offset, 99).map(|count| (count, offset)),
    );
    report.add("at the position", call!(SYS_sendfile, fd(&near), fd(&file), 0, 6));
    drop(near);
    report.fact(
        "received, and left",
        (io::read_to_string(far).unwrap(), io::read_to_string(&mut file).unwrap()),
    );
}

fn notifications(report: &mut Report, _: &Path) {
    let in_child = || {
        let (mut near, far) = UnixStream::pair().unwrap();
        call!(SYS_ioctl, fd(&far), libc::FIOASYNC, &1).unwrap();
        call!(SYS_fcntl, fd(&far), libc::F_SETOWN, call!(SYS_getpid).unwrap()).unwrap();
        near.write(b"x").map_or(1, |_| 0)
    };
    report.add("SIGIO", status(fork(in_child)));
    let (mut reader, writer) = io::pipe().unwrap();
    let parent = fork(|| {
        let (mut is_set, set) = io::pipe().unwrap();
        fork(|| {
            call!(SYS_prctl, libc::PR_SET_PDEATHSIG, libc::SIGKILL)
                .and_then(|_| call!(SYS_close, fd(&set)))
                .unwrap();
            call!(SYS_pause).unwrap_or(1)
        });
        drop(set);
        is_set.read(&mut [0]).map_or(1, |_| 0)
    });
    drop(writer);
    report.add("an orphan ends with its parent", status(parent).and_then(|_| reader.read(&mut [0])));
}

fn bad_pointers(report: &mut Report, _: &Path) {
    let page = call!(
        SYS_mmap,
        0,
        8192,
        libc::PROT_READ | libc::PROT_WRITE,
        libc::MAP_PRIVATE | libc::MAP_ANONYMOUS,
        -1
    )
    .unwrap();
    (0..4096).for_each(|offset| poke(page + offset, b'a'));
    call!(SYS_mprotect, page + 4096, 4096, libc::PROT_NONE)
        .and_then(|_| call!(SYS_mprotect, page, 4096, libc::PROT_READ))
        .unwrap();
    let (zeros, (_reader, writer)) = (File::open("/dev/zero").unwrap(), io::pipe().unwrap());
    for address in [16, page + 4096, 0x7FFF_FFFF_F000, -4096] {
        report.add("write", call!(SYS_write, fd(&writer), address, 8));
        report.add("path", call!(SYS_open, address));
        report.add("vector", call!(SYS_readv, fd(&zeros), address, 1));
        report.add("action", call!(SYS_rt_sigaction, libc::SIGUSR2, address, 0, 8));
        report.add("arguments", call!(SYS_execve, c"/bin/true", address));
    }
    report.add("read-only", call!(SYS_read, fd(&zeros), page, 8));
    report.add("status", call!(SYS_fstat, fd(&zeros), page));
    report.add("a path without an end", call!(SYS_open, page + 4000));
}
