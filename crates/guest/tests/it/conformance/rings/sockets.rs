//! Operations on sockets.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::unix::net::UnixStream;
use std::path::Path;

use super::ring::{
    ASYNC, HARDLINK, LINK, MILLISECOND, REGISTER_PBUF_RING, Ring, SELECT, entry, load, new_page, store, text,
};
use crate::conformance::Report;
use crate::conformance::signals::bit;
use crate::raw::{Register, call, fd, input, owned};

pub(super) fn connections(report: &mut Report, _: &Path) {
    let (mut ring, listener) = (Ring::new(0), TcpListener::bind("127.0.0.1:0").unwrap());
    let address = loopback(listener.local_addr().unwrap().port());
    let socket = ring.run(&[entry!(SOCKET, fd = libc::AF_INET, off = libc::SOCK_STREAM)])[0];
    let near: TcpStream = owned(Ok(socket.into()));
    let accept = ring.submit(&[
        entry!(ACCEPT, fd = fd(&listener), ioprio = 1),
        entry!(CONNECT, fd = socket, addr = &address, off = 16),
    ]);
    let both = ring.completions(2);
    report.fact("a multishot accept, and a connect", (both[0][2], both[1]));
    let mut far: TcpStream = owned(Ok(both[0][1].into()));
    ring.submit(&[entry!(CANCEL, addr = accept)]);
    report.fact("its end", ring.completions(2));
    let vector = [input(b"cd"), input(b"e")];
    ring.submit(&[
        entry!(SEND, flags = LINK, fd = socket, addr = b"a", len = 1),
        entry!(SEND_ZC, flags = LINK, fd = socket, addr = b"b", len = 1),
        entry!(SENDMSG_ZC, flags = LINK, fd = socket, addr = &header([0; 2], &vector)),
        entry!(SHUTDOWN, flags = LINK, fd = socket, len = libc::SHUT_WR),
        entry!(SEND, fd = fd(&near), addr = b"f", len = 1),
    ]);
    let mut received = String::new();
    report.add("the bytes", far.read_to_string(&mut received).map(|_| received));
    report.fact("sends", ring.completions(7));
}

pub(super) fn messages(report: &mut Report, _: &Path) {
    let (mut ring, page) = (Ring::new(0), new_page());
    let [near, far] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    let address = loopback(far.local_addr().unwrap().port());
    let mut vector = [[page, 2], [page + 3, 2]];
    let mut received = header([page + 64, 32], &vector);
    ring.submit(&[entry!(RECVMSG, fd = fd(&far), addr = &mut received)]);
    vector.fill([0; 2]);
    ring.submit(&[entry!(SENDMSG, fd = fd(&near), addr = &header(input(&address), &[input(b"salmon")]))]);
    report.fact(
        "a cut datagram",
        (ring.results(2), text(page, 6), received[1], received[6], text(page + 68, 4)),
    );

    let (mut near, far) = UnixStream::pair().unwrap();
    far.set_nonblocking(true).unwrap();
    let receive =
        |options: i32| entry!(RECV, flags = LINK, fd = fd(&far), addr = page, len = 4, options = options);
    report.fact("without waiting", ring.run(&[receive(libc::MSG_DONTWAIT)]));
    let vector = [[page + 4, 1], [page + 5, 3]];
    let mut message = header([0; 2], &vector);
    ring.submit(&[
        entry!(RECVMSG, flags = LINK, fd = fd(&far), addr = &mut message, options = libc::MSG_WAITALL),
        receive(libc::MSG_WAITALL),
        entry!(NOP),
    ]);
    for part in [&b"12"[..], b"345", b"6"] {
        near.write_all(part).unwrap();
        report.fact("completions so far", ring.ready());
    }
    drop(near);
    report.fact("all bytes, or the end", (ring.results(3), text(page, 8)));
}

pub(super) fn passed_descriptors(report: &mut Report, _: &Path) {
    let (mut ring, page, (mut near, far)) = (Ring::new(0), new_page(), UnixStream::pair().unwrap());
    let rights = [20, 0, libc::SOL_SOCKET, libc::SCM_RIGHTS, 1, 0];
    let vectors = [[input(b"ab")], [[page, 4]]];
    let [mut sent, mut received] = vectors.each_ref().map(|vector| header([0; 2], vector));
    sent[4..6].copy_from_slice(&[(&rights).value(), 24]);
    received[4..6].copy_from_slice(&[page + 64, 64]);
    call!(SYS_sendmsg, fd(&near), &sent).unwrap();
    ring.submit(&[
        entry!(RECVMSG, flags = LINK, fd = fd(&far), addr = &mut received, options = libc::MSG_WAITALL),
        entry!(NOP),
    ]);
    near.write_all(b"cd").unwrap();
    report.fact("a control message ends the wait for all bytes", (ring.results(2), received[5]));
    report.add("its descriptor", call!(SYS_close, load(page + 80)));
}

pub(super) fn broken_pipes(report: &mut Report, _: &Path) {
    let (mut ring, (broken, _)) = (Ring::new(0), UnixStream::pair().unwrap());
    let (mut near, far) = UnixStream::pair().unwrap();
    let set = [bit(libc::SIGPIPE)];
    let take_signal = || call!(SYS_rt_sigtimedwait, &set, 0, &[0_i64; 2], 8).ok();
    call!(SYS_rt_sigprocmask, libc::SIG_BLOCK, &set, 0, 8).unwrap();
    for flags in [0, ASYNC] {
        let write = entry!(WRITE, flags = flags, fd = fd(&broken), addr = b"x", len = 1);
        report.fact("only a worker keeps its signal", (ring.run(&[write]), take_signal()));
    }
    ring.submit(&[
        entry!(TIMEOUT, flags = HARDLINK, addr = MILLISECOND, len = 1),
        entry!(WRITE, flags = HARDLINK, fd = fd(&broken), addr = b"x", len = 1),
        entry!(SEND, fd = fd(&far), addr = b"x", len = 1),
    ]);
    near.read_exact(&mut [0]).unwrap();
    report.fact("while the submitter waits for another file", (ring.results(3), take_signal()));
    call!(SYS_rt_sigprocmask, libc::SIG_UNBLOCK, &set, 0, 8).unwrap();
}

pub(super) fn provided_buffers(report: &mut Report, _: &Path) {
    const MULTISHOT: i64 = 2;
    let (mut ring, page, (mut near, far)) = (Ring::new(0), new_page(), UnixStream::pair().unwrap());
    let provide = |count: i32, len: i32| {
        entry!(PROVIDE_BUFFERS, fd = count, addr = page, len = len, off = 5, buffer = 1)
    };
    report.fact(
        "a group",
        ring.run(&[
            provide(3, 2),
            entry!(REMOVE_BUFFERS, fd = 1, buffer = 1),
            entry!(REMOVE_BUFFERS, fd = 1),
        ]),
    );
    ring.submit(&[entry!(RECV, flags = SELECT, fd = fd(&far), buffer = 1, ioprio = MULTISHOT)]);
    near.write_all(b"abcde").unwrap();
    report.fact("until it is empty", (ring.completions(3), text(page, 6)));

    let shared = new_page();
    for _ in 0..2 {
        report
            .add("a ring of buffers", ring.register(REGISTER_PBUF_RING, &[shared, 2 | 2 << 32, 0, 0, 0], 1));
    }
    store(shared, page, 8);
    // The length, the id, and the tail.
    store(shared + 8, 8 | 9 << 32 | 1 << 48, 8);
    ring.submit(&[entry!(READ, flags = SELECT, fd = fd(&far), buffer = 2, off = -1); 2]);
    report.fact("its only buffer", (ring.completions(2), text(page, 1)));

    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let mut message = header([0, 16], &[]);
    ring.submit(&[
        provide(1, 36),
        entry!(
            RECVMSG,
            flags = SELECT,
            fd = fd(&socket),
            addr = &mut message,
            buffer = 1,
            ioprio = MULTISHOT
        ),
    ]);
    socket.send_to(b"salmon", socket.local_addr().unwrap()).unwrap();
    report.fact(
        "a framed message",
        (ring.completions(2), [0, 4, 8, 12, 20].map(|offset| load(page + offset)), text(page + 32, 4)),
    );
}

/// `struct msghdr`.
fn header(name: [i64; 2], vector: &[[i64; 2]]) -> [i64; 7] {
    [name[0], name[1], vector.value(), vector.len().value(), 0, 0, 0]
}

/// `struct sockaddr_in`.
fn loopback(port: u16) -> [u8; 16] {
    let [high, low] = port.to_be_bytes();
    [2, 0, high, low, 127, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0]
}
