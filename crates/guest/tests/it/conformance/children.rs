//! The supervision of child processes: stops, pidfds, credentials and CPU timers.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use libc::{SIGCONT, SIGKILL, SIGSTOP, SIGTERM, SIGTSTP, WCONTINUED, WEXITED, WNOHANG, WUNTRACED};

use super::mappings::{map_large, stored};
use super::options::get;
use super::processes::{fork, status};
use super::{Report, conformance, settle};
use crate::raw::{Register, call, fd, owned, poke};

conformance!(executables only: stops, stops_of_a_terminal, pidfds, peer_credentials, cpu_timers, exec_by_descriptor, mapped_stores, short_mapped_file, zombie);

fn change(child: i64, options: i32) -> io::Result<Option<i32>> {
    let mut status = 0;
    call!(SYS_wait4, child, &mut status, options).map(|id| (id == child).then_some(status))
}

fn signal(child: i64, signal: i32) {
    call!(SYS_kill, child, signal).unwrap();
}

/// The stores of a child reach a large file, whether the child ends, is killed or runs on.
fn mapped_stores(report: &mut Report, _: &Path) {
    let (file, start) = map_large();
    report.fact("at first", stored(&file, 0));
    let child = fork(|| {
        poke(start, 1);
        0
    });
    report.add("ended", status(child).map(|_| stored(&file, 0)));
    let child = fork(|| {
        for byte in 2..6 {
            stored(&file, 0);
            poke(start, byte);
            signal(call!(SYS_getpid).unwrap(), if byte < 5 { SIGSTOP } else { SIGKILL });
        }
        0
    });
    for _ in 2..5 {
        report.add("stopped", change(child, WUNTRACED).map(|_| stored(&file, 0)));
        signal(child, SIGCONT);
    }
    report.add("killed", status(child).map(|_| stored(&file, 0)));
    poke(start, 6);
    report.fact("the parent", stored(&file, 0));
}

fn stops(report: &mut Report, _: &Path) {
    let (mut near, mut far) = UnixStream::pair().unwrap();
    let child = fork(|| io::copy(&mut far.try_clone().unwrap(), &mut far).map_or(1, |_| 0));
    near.write_all(b"a").and_then(|()| near.read(&mut [0])).unwrap();
    signal(child, SIGSTOP);
    report.add("stopped", change(child, WUNTRACED));
    report.add("reported once", change(child, WUNTRACED | WNOHANG));
    let state = fs::read_to_string(format!("/proc/{child}/status")).unwrap();
    report.fact("state", state.lines().find(|line| line.starts_with("State:")));
    near.write_all(b"b").unwrap();
    settle();
    report.add("no echo", call!(SYS_recvfrom, fd(&near), &mut [0_u8], 1, libc::MSG_DONTWAIT));
    signal(child, SIGCONT);
    report.add("continued", change(child, WCONTINUED));
    report.add("echo", near.read(&mut [0]));
    for last in [SIGCONT, SIGKILL] {
        let child = fork(|| call!(SYS_kill, call!(SYS_getpid).unwrap(), SIGSTOP).unwrap());
        report.add("stopped by itself", change(child, WUNTRACED));
        signal(child, last);
        report.add("its end", status(child));
    }
    signal(child, SIGSTOP);
    change(child, WUNTRACED).unwrap();
    signal(child, SIGTERM);
    settle();
    report.add("SIGTERM waits", change(child, WNOHANG));
    signal(child, SIGCONT);
    report.add("until it continues", status(child));
}

fn stops_of_a_terminal(report: &mut Report, _: &Path) {
    for (what, leave) in [("a job", libc::SYS_setpgid), ("an orphaned group", libc::SYS_setsid)] {
        let child = fork(|| {
            call!(SYS_rt_sigaction, SIGTSTP, &[0_u64; 4], 0, 8).unwrap();
            crate::raw::syscall(leave, &[]).and_then(|_| call!(SYS_kill, 0, SIGTSTP)).unwrap()
        });
        report.add(what, change(child, WUNTRACED));
        let _may_be_gone = call!(SYS_kill, child, SIGKILL).and_then(|_| status(child));
    }
}

fn pidfds(report: &mut Report, _: &Path) {
    let child = fork(|| call!(SYS_pause).unwrap());
    let pidfd: File = owned(call!(SYS_pidfd_open, child, libc::O_NONBLOCK));
    let poll = |millis: i32| call!(SYS_poll, &mut [fd(&pidfd), libc::POLLIN.into()], 1, millis);
    let wait = || {
        let mut info = [0_i32; 32];
        call!(SYS_waitid, libc::P_PIDFD, fd(&pidfd), &mut info, WEXITED).map(|_| (info[2], info[6]))
    };
    report.add("closes on exec", call!(SYS_fcntl, fd(&pidfd), libc::F_GETFD));
    report.add("runs", poll(0));
    report.add("too early", wait());
    let directory = File::open(format!("/proc/{child}")).unwrap();
    report.add("by its directory", call!(SYS_pidfd_send_signal, fd(&directory), 0));
    report.add("signal", call!(SYS_pidfd_send_signal, fd(&pidfd), SIGTERM));
    report.add("has ended", poll(-1));
    report.add("wait", wait());
    report.add("gone", call!(SYS_pidfd_send_signal, fd(&pidfd), SIGTERM));
    report.add("no process", call!(SYS_pidfd_open, child));
    report.add("no pidfd", call!(SYS_pidfd_send_signal, fd(&io::pipe().unwrap().0), SIGTERM));

    let mut number = -1;
    match call!(SYS_clone, libc::CLONE_PIDFD | libc::SIGCHLD, 0, &mut number).unwrap() {
        0 => drop(call!(SYS_exit_group, 3)),
        _ => report.add("from clone", call!(SYS_waitid, libc::P_PIDFD, number, &mut [0_i32; 32], WEXITED)),
    }
}

fn peer_credentials(report: &mut Report, _: &Path) {
    let peer = |socket: &UnixStream| i64::from(get(socket, libc::SOL_SOCKET, libc::SO_PEERCRED).unwrap()[0]);
    let (own, listener) = (call!(SYS_getpid).unwrap(), UnixListener::bind("socket").unwrap());
    let child = fork(|| (peer(&UnixStream::connect("socket").unwrap()) == own).into());
    report.fact("the client", peer(&listener.accept().unwrap().0) == child);
    report.add("the server", status(child));
    let pair = UnixStream::pair().unwrap();
    report.add("the creator of a pair", status(fork(|| (peer(&pair.0) == own).into())));
}

fn cpu_timers(report: &mut Report, _: &Path) {
    for (which, signal) in [(libc::ITIMER_PROF, libc::SIGPROF), (libc::ITIMER_VIRTUAL, libc::SIGVTALRM)] {
        let (has_expired, mut timer) = (Arc::new(AtomicBool::new(false)), [0_i64; 4]);
        signal_hook::flag::register(signal, Arc::clone(&has_expired)).unwrap();
        report.add("set", call!(SYS_setitimer, which, &[7_i64, 0, 0, 50_000]));
        thread::sleep(Duration::from_millis(100));
        report.fact("a sleep does not count", has_expired.load(Ordering::Relaxed));
        while !has_expired.load(Ordering::Relaxed) {
            std::hint::black_box(Instant::now());
        }
        report.add("its interval", call!(SYS_getitimer, which, &mut timer).map(|_| (timer[0], timer[2] > 1)));
        report.add("clear", call!(SYS_setitimer, which, &[0_i64; 4]));
        report.add("cleared", call!(SYS_getitimer, which, &mut timer).map(|_| timer));
    }
}

fn exec_by_descriptor(report: &mut Report, _: &Path) {
    let arguments = [c"sh".value(), c"-c".value(), c"exit 5".value(), 0];
    for (path, name, flags) in
        [("/bin/sh", c"", libc::AT_EMPTY_PATH), ("/bin", c"sh", 0), ("/bin/sh", c"", 0)]
    {
        let file = File::open(path).unwrap();
        let errno = |error: io::Error| error.raw_os_error().unwrap().into();
        let child =
            fork(|| call!(SYS_execveat, fd(&file), name, &arguments, &[0_u64], flags).unwrap_or_else(errno));
        report.add(&format!("{path} {name:?} {flags}"), status(child));
    }
}

/// A read of the pages beyond the end of a mapped file raises SIGBUS, but no system call does.
fn short_mapped_file(report: &mut Report, _: &Path) {
    let file = crate::raw::file_with("short", &[b'a'; 4096]);
    let start =
        call!(SYS_mmap, 0, 1 << 30, libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED, fd(&file), 0)
            .unwrap();
    let (_reader, writer) = io::pipe().unwrap();
    report.add("within the file", call!(SYS_write, fd(&writer), start + 4090, 6));
    report.add("a buffer beyond it", call!(SYS_write, fd(&writer), start + 4096, 6));
    report.add("a result beyond it", call!(SYS_uname, start + 8192));
    report.add("a path without an end", call!(SYS_chdir, start + 4090));
}

fn zombie(report: &mut Report, _: &Path) {
    let child = fork(|| 0);
    call!(SYS_waitid, libc::P_PID, child, 0, WEXITED | libc::WNOWAIT, 0).unwrap();
    report.add("command line", fs::read(format!("/proc/{child}/cmdline")));
    report.add("status", status(child));
}
