//! Signals that are blocked, waited for, read from a file, or sent by a timer. Also the other means between processes.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use super::interruptions::await_sleep;
use super::{Report, conformance};
use crate::raw::{Register, call, fd, input, output, owned, peek, poke, set_handler};

conformance!(pending_signals, alarms, interrupted_threads, passed_files, packets, files_in_memory);

pub(super) fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

fn pending_signals(report: &mut Report, _: &Path) {
    let (both, mut pending, mut info) = (bit(libc::SIGUSR2) | bit(libc::SIGURG), 0_u64, [0_i32; 32]);
    let send = |signal: i32| call!(SYS_tkill, call!(SYS_gettid).unwrap(), signal).unwrap();
    call!(SYS_rt_sigprocmask, libc::SIG_BLOCK, &both, 0, 8).unwrap();
    // A blocked signal stays pending although its action ignores it.
    call!(SYS_rt_sigaction, libc::SIGURG, &[1_u64, 0, 0, 0], 0, 8).unwrap();
    let mut file: File = owned(call!(SYS_signalfd4, -1, &bit(libc::SIGURG), 8, libc::O_NONBLOCK));
    let is_ready = |file: &File| call!(SYS_poll, &mut [fd(file), libc::POLLIN.into()], 1, 0);
    send(libc::SIGUSR2);
    report.add("another signal", is_ready(&file));
    send(libc::SIGURG);
    report.add("pending", call!(SYS_rt_sigpending, &mut pending, 8).map(|_| pending));
    report.add("its signal", is_ready(&file));
    let mut record = [0; 256];
    report.add("short buffer", file.read(&mut record[..8]));
    report.add("read", file.read(&mut record).map(|count| (count, record[0])));
    report.add("again", file.read(&mut record));
    for _ in 0..2 {
        report.add(
            "wait",
            call!(SYS_rt_sigtimedwait, &both, &mut info, &[0_i64, 1000], 8).map(|signal| (signal, info[0])),
        );
    }
    call!(SYS_rt_sigprocmask, libc::SIG_UNBLOCK, &both, 0, 8).unwrap();
}

fn alarms(report: &mut Report, _: &Path) {
    let mut timer = [0_i64; 4];
    report.add("first", call!(SYS_alarm, 100_000));
    report.add("rest", call!(SYS_alarm, 0).map(|seconds| seconds > 90_000));
    call!(SYS_setitimer, libc::ITIMER_REAL, &[7_i64, 0, 100_000, 0]).unwrap();
    report.add("interval", call!(SYS_getitimer, libc::ITIMER_REAL, &mut timer).map(|_| timer[0]));
    report.add("no timer", call!(SYS_getitimer, 9, &mut timer));
    let (mut reader, writer) = io::pipe().unwrap();
    let handler = signal_hook::low_level::pipe::register(libc::SIGALRM, writer).unwrap();
    call!(SYS_setitimer, libc::ITIMER_REAL, &[0_i64, 0, 0, 1000]).unwrap();
    report.add("a read is restarted", reader.read(&mut [0; 4]));
    signal_hook::low_level::unregister(handler);
}

/// The handlers of a function run within its call, so it takes another path than the table in `interruptions`.
fn interrupted_threads(report: &mut Report, _: &Path) {
    for (flags, has_timeout) in [(0, false), (0, true), (libc::SA_RESTART, false), (libc::SA_RESTART, true)] {
        set_handler(libc::SIGUSR1, flags);
        let (word, time) = (AtomicU32::new(0), [1_000_000_i64, 0]);
        let timeout = if has_timeout { (&time).value() } else { 0 };
        let result = interrupt(
            || call!(SYS_futex, &word, libc::FUTEX_WAIT, 0, timeout),
            || {
                word.store(1, Ordering::Relaxed);
                call!(SYS_futex, &word, libc::FUTEX_WAKE, 1).unwrap();
            },
        );
        report.add(&format!("futex, {flags:#x}, {has_timeout}"), result);
        let (near, far) = UnixStream::pair().unwrap();
        near.set_read_timeout(has_timeout.then_some(Duration::from_secs(1_000_000))).unwrap();
        let result =
            interrupt(|| call!(SYS_read, fd(&near), &mut [0_u8], 1), || (&far).write_all(b"a").unwrap());
        report.add(&format!("read, {flags:#x}, {has_timeout}"), result);
    }
}

/// Sends SIGUSR1 to a thread that is blocked in `wait`, and then ends that wait by `release`.
fn interrupt(wait: impl FnOnce() -> io::Result<i64> + Send, release: impl FnOnce()) -> io::Result<i64> {
    thread::scope(|scope| {
        let (sender, receiver) = mpsc::channel();
        let waiter = scope.spawn(move || {
            sender.send(call!(SYS_gettid).unwrap()).unwrap();
            wait()
        });
        let id = receiver.recv().unwrap();
        await_sleep(id);
        call!(SYS_tkill, id, libc::SIGUSR1).unwrap();
        await_sleep(id);
        release();
        waiter.join().unwrap()
    })
}

fn passed_files(report: &mut Report, _: &Path) {
    let ((mut near, far), (mut reader, writer)) = (UnixStream::pair().unwrap(), io::pipe().unwrap());
    let rights = [20, 0, libc::SOL_SOCKET, libc::SCM_RIGHTS, fd(&writer), 0];
    for text in [b"one", b"two"] {
        let vector = input(text);
        report.add(
            "send",
            call!(SYS_sendmsg, fd(&near), &[0, 0, (&vector).value(), 1, (&rights).value(), 24, 0]),
        );
    }
    near.write_all(b"rest").unwrap();
    drop(writer);
    for capacity in [24, 0] {
        let (mut bytes, mut control) = ([0; 16], [0_i32; 6]);
        let vector = output(&mut bytes);
        let mut message = [0, 0, (&vector).value(), 1, (&mut control).value(), capacity, 0];
        let count = call!(SYS_recvmsg, fd(&far), &mut message);
        report.add("receive", count.map(|count| (count, message[5], message[6], control[..4].to_vec())));
        if capacity > 0 {
            owned::<File>(Ok(control[4].into())).write_all(b"through it").unwrap();
        }
    }
    report.add("all writers are closed", io::read_to_string(&mut reader));
}

fn packets(report: &mut Report, _: &Path) {
    let mut ends = [0; 2];
    call!(SYS_socketpair, libc::AF_UNIX, libc::SOCK_SEQPACKET, 0, &mut ends).unwrap();
    let [mut near, mut far] = ends.map(|end: i32| owned::<File>(Ok(end.into())));
    for text in ["first", "second", "third"] {
        near.write_all(text.as_bytes()).unwrap();
    }
    drop(near);
    for capacity in [16, 3, 16, 16] {
        let mut bytes = vec![0; capacity];
        report.add("packet", far.read(&mut bytes).map(|count| bytes[..count].to_vec()));
    }
}

fn files_in_memory(report: &mut Report, _: &Path) {
    let path = format!("/dev/shm/samestep-{}", std::process::id());
    let named = File::options().read(true).write(true).create_new(true).open(&path).unwrap();
    report.add("again", File::create_new(&path).map(drop));
    for mut file in [named, owned(call!(SYS_memfd_create, c"scratch"))] {
        file.write_all(b"pears").and_then(|()| file.set_len(4096)).unwrap();
        let address =
            call!(SYS_mmap, 0, 4096, libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED, fd(&file))
                .unwrap();
        poke(address + 5, b'!');
        let mut next = [0; 2];
        report.add("both ways", file.read(&mut next).map(|_| (next, peek(address))));
        report.add("length", file.metadata().map(|metadata| metadata.len()));
    }
    report.add("by its name", fs::read(&path).map(|bytes| bytes[..6].to_vec()));
    report.add("remove", fs::remove_file(&path));
    report.add("gone", fs::read(&path));
}
