//! Each blocking call against each event of signal(7). A cell of the table says whether the call still waits after the event.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::IntoRawFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::thread;

use libc::{SIGCONT, SIGKILL, SIGSTOP, SIGUSR1};

use super::processes::{fork, status};
use super::signals::bit;
use super::{Report, conformance, is_simulated, settle};
use crate::raw::{self, Register, call, fd, set_handler};

conformance!(executables only: each_call_and_event);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Handler,
    RestartingHandler,
    Ignored,
    Blocked,
    /// The signal is blocked and pending before the call. Its handler has `SA_RESTART`.
    Pending,
    StopAndContinue,
}

const EVENTS: [Event; 6] = [
    Event::Handler,
    Event::RestartingHandler,
    Event::Ignored,
    Event::Blocked,
    Event::Pending,
    Event::StopAndContinue,
];

/// The number of a system call, and its arguments.
type Call = (i64, Vec<i64>);

struct Row {
    name: String,
    /// The child makes this call first.
    setup: Option<Call>,
    call: Call,
}

macro_rules! describe {
    ($number:ident $(, $argument:expr)*) => {
        (libc::$number, vec![$(Register::value($argument)),*])
    };
}

macro_rules! row {
    ($name:expr, $number:ident $(, $argument:expr)*) => {
        Row {
            name: format!("{} {}", stringify!($number), $name),
            setup: None,
            call: describe!($number $(, $argument)*),
        }
    };
}

fn each_call_and_event(report: &mut Report, _: &Path) {
    // The rows leak their descriptors, so a child owns them.
    let (mut reader, mut writer) = io::pipe().unwrap();
    let table = fork(|| {
        for row in [files(), sockets(false), sockets(true), locks(), polls(), waits()].iter().flatten() {
            for event in EVENTS {
                writeln!(writer, "{}, {event:?}: {}", row.name, outcome(row, event)).unwrap();
            }
        }
        0
    });
    drop(writer);
    io::read_to_string(&mut reader).unwrap().lines().for_each(|line| report.fact("cell", line));
    assert_eq!(status(table).unwrap(), 0);
}

fn outcome(row: &Row, event: Event) -> String {
    let (mut near, mut far) = UnixStream::pair().unwrap();
    let child = fork(|| {
        call!(SYS_setpgid).unwrap();
        prepare(event);
        if let Some((number, arguments)) = &row.setup
            && raw::syscall(*number, arguments).unwrap() == 0
            && *number == libc::SYS_fork
        {
            return call!(SYS_nanosleep, long_time()).unwrap();
        }
        far.write_all(b"!").unwrap();
        let result = raw::syscall(row.call.0, &row.call.1).map(drop).map_err(|error| error.raw_os_error());
        far.write_all(format!("{result:?}").as_bytes()).unwrap();
        0
    });
    near.read_exact(&mut [0]).unwrap();
    await_sleep(child);
    let send = |signal: i32| call!(SYS_kill, child, signal).unwrap();
    match event {
        Event::Pending => {}
        Event::StopAndContinue => {
            send(SIGSTOP);
            call!(SYS_wait4, child, 0, libc::WUNTRACED).unwrap();
            send(SIGCONT);
        }
        _ => _ = send(SIGUSR1),
    }
    await_sleep(child);
    let mut text = [0; 32];
    let count = call!(SYS_recvfrom, fd(&near), &mut text, 32, libc::MSG_DONTWAIT);
    call!(SYS_kill, -child, SIGKILL).and_then(|_| status(child)).unwrap();
    count.map_or("waits".into(), |count| String::from_utf8_lossy(&text[..count.try_into().unwrap()]).into())
}

fn prepare(event: Event) {
    set_handler(SIGUSR1, if event == Event::Handler { 0 } else { libc::SA_RESTART });
    if event == Event::Ignored {
        call!(SYS_rt_sigaction, SIGUSR1, &[libc::SIG_IGN, 0, 0, 0], 0, 8).unwrap();
    }
    if matches!(event, Event::Blocked | Event::Pending) {
        call!(SYS_rt_sigprocmask, libc::SIG_BLOCK, &bit(SIGUSR1), 0, 8).unwrap();
    }
    if event == Event::Pending {
        call!(SYS_kill, call!(SYS_getpid).unwrap(), SIGUSR1).unwrap();
    }
}

/// Waits until a thread is blocked in a call, or has ended. A signal makes it runnable before its sender continues.
pub(super) fn await_sleep(id: i64) {
    let is_busy = |stat: String| !stat.rsplit_once(") ").unwrap().1.starts_with(['S', 'Z']);
    settle();
    while !is_simulated() && fs::read_to_string(format!("/proc/{id}/stat")).is_ok_and(is_busy) {
        thread::yield_now();
    }
}

/// The address of a value that lives as long as the process.
fn leak<T: 'static>(value: T) -> i64 {
    Box::leak(Box::new(value)).value()
}

/// A `struct timespec` or `struct timeval` that no test outlasts.
fn long_time() -> i64 {
    leak([1_000_000_i64, 0])
}

fn buffer() -> i64 {
    Box::leak(vec![0_u8; BUFFER_BYTES].into_boxed_slice()).value()
}

/// Writes to a pipe or a socket until it is full.
fn fill(file: i32) {
    let bytes = buffer();
    call!(SYS_fcntl, file, libc::F_SETFL, libc::O_NONBLOCK).unwrap();
    while call!(SYS_write, file, bytes, 4096).is_ok() {}
    call!(SYS_fcntl, file, libc::F_SETFL, 0).unwrap();
}

fn files() -> Vec<Row> {
    let pipe = || io::pipe().map(|(reader, writer)| (reader.into_raw_fd(), writer.into_raw_fd())).unwrap();
    let ((empty, _), (drain, full), bytes) = (pipe(), pipe(), buffer());
    fill(full);
    let vector = leak([bytes, 8]);
    call!(SYS_mknod, c"fifo", libc::S_IFIFO | 0o600).unwrap();
    let read = |name: &str, file: io::Result<i64>| row!(name, SYS_read, file.unwrap(), bytes, 4096);
    vec![
        row!("of a pipe", SYS_read, empty, bytes, 8),
        row!("of a pipe", SYS_readv, empty, vector, 1),
        row!("to a pipe", SYS_write, full, bytes, 8),
        row!("to a pipe", SYS_writev, full, vector, 1),
        Row {
            setup: Some(describe!(SYS_read, drain, bytes, 8192)),
            ..row!("of which a part fits", SYS_write, full, bytes, BUFFER_BYTES)
        },
        read("of an eventfd", call!(SYS_eventfd2)),
        read("of a timerfd", call!(SYS_timerfd_create, libc::CLOCK_MONOTONIC)),
        read("of a signalfd", call!(SYS_signalfd4, -1, &bit(libc::SIGUSR2), 8)),
        read("of inotify", call!(SYS_inotify_init1)),
        row!("of a FIFO to read", SYS_open, c"fifo", libc::O_RDONLY),
        row!("of a FIFO to write", SYS_open, c"fifo", libc::O_WRONLY),
    ]
}

fn sockets(has_timeout: bool) -> Vec<Row> {
    let name = if has_timeout { "with a timeout" } else { "without a timeout" };
    let configure = |socket: i32| {
        for option in [libc::SO_RCVTIMEO, libc::SO_SNDTIMEO].into_iter().filter(|_| has_timeout) {
            call!(SYS_setsockopt, socket, libc::SOL_SOCKET, option, long_time(), 16).unwrap();
        }
        socket
    };
    let open =
        |family: i32, kind: i32| configure(call!(SYS_socket, family, kind).unwrap().try_into().unwrap());
    let pair = || UnixStream::pair().map(|ends| <[_; 2]>::from(ends).map(|it| configure(it.into_raw_fd())));
    let ([empty, _], [full, _], [partial, peer]) = (pair().unwrap(), pair().unwrap(), pair().unwrap());
    fill(full);
    let (datagrams, listener) =
        (open(libc::AF_INET, libc::SOCK_DGRAM), open(libc::AF_INET, libc::SOCK_STREAM));
    for socket in [datagrams, listener] {
        call!(SYS_bind, socket, &[2_u8, 0, 0, 0, 127, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0], 16).unwrap();
    }
    call!(SYS_listen, listener, 1).unwrap();
    let (busy, address) =
        (open(libc::AF_UNIX, libc::SOCK_STREAM), leak([1, 0, b'a' + u8::from(has_timeout), 0]));
    call!(SYS_bind, busy, address, 4).and_then(|_| call!(SYS_listen, busy, 1)).unwrap();
    while call!(SYS_connect, open(libc::AF_UNIX, libc::SOCK_STREAM | libc::SOCK_NONBLOCK), address, 4).is_ok()
    {
    }
    let bytes = buffer();
    let message = leak([0, 0, leak([bytes, 8]), 1, 0, 0, 0, 0]);
    vec![
        row!(name, SYS_read, empty, bytes, 8),
        row!(name, SYS_recvfrom, empty, bytes, 8),
        row!(format!("of UDP {name}"), SYS_recvfrom, datagrams, bytes, 8),
        Row {
            setup: Some(describe!(SYS_write, peer, bytes, 1)),
            ..row!(
                format!("of which a part has arrived, {name}"),
                SYS_recvfrom,
                partial,
                bytes,
                8,
                libc::MSG_WAITALL
            )
        },
        row!(name, SYS_recvmsg, empty, message),
        row!(name, SYS_recvmmsg, empty, message, 1),
        row!(name, SYS_write, full, bytes, 8),
        row!(name, SYS_sendto, full, bytes, 8),
        row!(name, SYS_sendmsg, full, message),
        row!(name, SYS_sendmmsg, full, message, 1),
        row!(name, SYS_accept, listener),
        row!(name, SYS_accept4, listener),
        row!(name, SYS_connect, open(libc::AF_UNIX, libc::SOCK_STREAM), address, 4),
    ]
}

fn locks() -> Vec<Row> {
    let [holder, waiter] = [(); 2].map(|()| File::create("lock").unwrap().into_raw_fd());
    let whole_file = leak([i64::from(libc::F_WRLCK), 0, 0, 0]);
    call!(SYS_flock, holder, libc::LOCK_EX).unwrap();
    call!(SYS_fcntl, holder, libc::F_SETLK, whole_file).unwrap();
    let word = leak(0_u32);
    let mut rows = vec![
        row!("", SYS_flock, waiter, libc::LOCK_EX),
        row!("F_SETLKW", SYS_fcntl, waiter, libc::F_SETLKW, whole_file),
        row!("F_OFD_SETLKW", SYS_fcntl, waiter, libc::F_OFD_SETLKW, whole_file),
    ];
    for (name, timeout) in [("without a timeout", 0), ("with a timeout", leak([1_i64 << 32, 0]))] {
        rows.push(row!(name, SYS_futex, word, libc::FUTEX_WAIT, 0, timeout));
        rows.push(row!(
            format!("of bits {name}"),
            SYS_futex,
            word,
            libc::FUTEX_WAIT_BITSET,
            0,
            timeout,
            0,
            -1
        ));
    }
    rows
}

fn masks() -> [(&'static str, i64); 2] {
    [("with an empty mask", leak(0_u64)), ("with a mask that blocks", leak(bit(SIGUSR1)))]
}

fn polls() -> Vec<Row> {
    let (epoll, events) = (call!(SYS_epoll_create1).unwrap(), buffer());
    let mut rows = Vec::new();
    for (name, millis, time) in [("without a timeout", -1, 0), ("with a timeout", i32::MAX, long_time())] {
        rows.extend([
            row!(name, SYS_poll, 0, 0, millis),
            row!(name, SYS_select, 0, 0, 0, 0, time),
            row!(name, SYS_epoll_wait, epoll, events, 1, millis),
        ]);
        for (mask_name, mask) in masks() {
            let name = format!("{name}, {mask_name}");
            rows.extend([
                row!(name, SYS_ppoll, 0, 0, time, mask, 8),
                row!(name, SYS_pselect6, 0, 0, 0, 0, time, leak([mask, 8])),
                row!(name, SYS_epoll_pwait, epoll, events, 1, millis, mask, 8),
                row!(name, SYS_epoll_pwait2, epoll, events, 1, time, mask, 8),
            ]);
        }
    }
    rows
}

fn waits() -> Vec<Row> {
    let other_signal = leak(bit(libc::SIGUSR2));
    let mut rows = vec![
        row!("", SYS_pause),
        row!("", SYS_nanosleep, long_time()),
        row!("relative", SYS_clock_nanosleep, libc::CLOCK_MONOTONIC, 0, long_time()),
        row!(
            "absolute",
            SYS_clock_nanosleep,
            libc::CLOCK_MONOTONIC,
            libc::TIMER_ABSTIME,
            leak([1_i64 << 32, 0])
        ),
        row!("without a timeout", SYS_rt_sigtimedwait, other_signal, 0, 0, 8),
        row!("with a timeout", SYS_rt_sigtimedwait, other_signal, 0, long_time(), 8),
        Row { setup: Some(describe!(SYS_fork)), ..row!("", SYS_wait4, -1) },
        Row { setup: Some(describe!(SYS_fork)), ..row!("", SYS_waitid, libc::P_ALL, 0, 0, libc::WEXITED) },
    ];
    rows.extend(masks().map(|(name, mask)| row!(name, SYS_rt_sigsuspend, mask, 8)));
    rows
}

const BUFFER_BYTES: usize = 1 << 16;
