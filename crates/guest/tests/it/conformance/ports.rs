//! Shared ports, both families, backlogs, options and control messages.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::Duration;

use libc::{IPPROTO_IP, IPPROTO_TCP, SOL_SOCKET};
use rustix::net::{self, AddressFamily, SocketType, sockopt};

use super::sockets::connection;
use super::{Report, conformance};
use crate::raw::{Register, call, fd, input, output, owned};

conformance!(
    shared_ports,
    overlapping_addresses,
    occupied_ports,
    tables,
    backlog,
    linger,
    options,
    datagrams,
    control_messages,
    unix_datagrams
);

fn tcp() -> OwnedFd {
    net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap()
}

fn loopback(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

fn address(socket: impl AsFd) -> SocketAddr {
    net::getsockname(socket).unwrap().try_into().unwrap()
}

fn option(socket: &OwnedFd, level: i32, name: i32) -> io::Result<i32> {
    let mut value = 0;
    call!(SYS_getsockopt, fd(socket), level, name, &mut value, &mut 4_u32).map(|_| value)
}

fn overlapping_addresses(report: &mut Report, _: &Path) {
    let listen = |ip: [u8; 4], port, shares| -> io::Result<TcpListener> {
        let socket = tcp();
        sockopt::set_socket_reuseport(&socket, shares)?;
        net::bind(&socket, &SocketAddr::from((ip, port)))?;
        net::listen(&socket, 8)?;
        Ok(socket.into())
    };
    let first = listen([127, 0, 0, 1], 0, true).unwrap();
    let port = address(&first).port();
    report.add("without the option", listen([0; 4], port, false).map(drop));
    let [all, second] = [[0; 4], [127, 0, 0, 2]].map(|ip| listen(ip, port, true).unwrap());
    let connect = |last| TcpStream::connect(SocketAddr::from(([127, 0, 0, last], port)));
    for (last, listener) in [(1, &first), (2, &second), (3, &all)] {
        let _client = connect(last).unwrap();
        report.fact("reached", (address(listener).ip(), address(listener.accept().unwrap().0).ip()));
    }
    drop(all);
    report.add("a closed address", connect(3).map(drop));
    report.add("an open address", connect(1).map(drop));
}

fn shared_ports(report: &mut Report, _: &Path) {
    let [one, two, plain] = [true, true, false].map(|shares| {
        let socket = tcp();
        sockopt::set_socket_reuseport(&socket, shares).map(|()| socket).unwrap()
    });
    net::bind(&one, &loopback(0)).unwrap();
    let port = address(&one);
    report.add("before listen", TcpStream::connect(port).map(drop));
    report.add("with the option", net::bind(&two, &port));
    report.add("without it", net::bind(&plain, &port));
    report.add("twice", net::bind(&one, &port));
    let listeners =
        [one, two].map(|socket| net::listen(&socket, 64).map(|()| TcpListener::from(socket)).unwrap());
    let _clients: Vec<_> = (0..60).map(|_| TcpStream::connect(port).unwrap()).collect();
    let is_used = |listener: &TcpListener| listener.accept().is_ok();
    report.fact("both get connections", listeners.each_ref().map(is_used));
    report.add("listen without bind", net::listen(&plain, 1).map(|()| address(&plain).port() != 0));
}

fn occupied_ports(report: &mut Report, _: &Path) {
    let bind = |address: SocketAddr, reuses: bool| {
        let socket = tcp();
        sockopt::set_socket_reuseaddr(&socket, reuses)
            .and_then(|()| net::bind(&socket, &address))
            .map(|()| socket)
    };
    for reused in [false, true] {
        for end in ["open", "server first", "client first", "reset"] {
            let listener = bind(loopback(0), reused).unwrap();
            net::listen(&listener, 1).unwrap();
            let port = address(&listener);
            let mut client = TcpStream::connect(port).unwrap();
            let mut server = TcpListener::from(listener).accept().unwrap().0;
            let _open = match end {
                "open" => Some((client, server)),
                "client first" => {
                    drop(client);
                    assert_eq!(server.read(&mut [0]).unwrap(), 0);
                    drop(server);
                    None
                }
                _ => {
                    sockopt::set_socket_linger(&server, (end == "reset").then_some(Duration::ZERO)).unwrap();
                    drop(server);
                    let _end = client.read(&mut [0]);
                    None
                }
            };
            for reuses in [false, true] {
                // On a busy machine, the last acknowledgement can be late.
                let attempts = if matches!(end, "client first" | "reset") { 500 } else { 1 };
                let is_free = (0..attempts).any(|_| {
                    std::thread::sleep(Duration::from_millis(10));
                    bind(port, reuses).is_ok()
                });
                report.fact(&format!("{end}, SO_REUSEADDR {reused} and {reuses}"), is_free);
            }
        }
    }
}

fn tables(report: &mut Report, directory: &Path) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = address(&listener);
    let (client, datagrams) = (TcpStream::connect(port).unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
    let _server = listener.accept().unwrap();
    let name = |address: SocketAddr| format!("0100007F:{:04X}", address.port());
    let inode = rustix::fs::fstat(&listener).unwrap().st_ino.to_string();
    for (table, local, peer) in [
        ("tcp", port, "00000000:0000".to_owned()),
        ("tcp", port, name(address(&client))),
        ("tcp", address(&client), name(port)),
        ("udp", address(&datagrams), "00000000:0000".to_owned()),
    ] {
        let text = std::fs::read_to_string(format!("/proc/net/{table}")).unwrap();
        let mut rows = text.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
        let row = rows.find(|row| row[1] == name(local) && row[2] == peer);
        report.fact(table, row.map(|row| (row[3].to_owned(), row[9] == inode)));
    }
    let path = directory.join("socket");
    let _listener = std::os::unix::net::UnixListener::bind(&path).unwrap();
    let text = String::from_utf8_lossy(&std::fs::read("/proc/net/unix").unwrap()).into_owned();
    let row = text.lines().find(|line| line.ends_with(path.to_str().unwrap()));
    report.fact("unix", row.map(|row| row.split_whitespace().skip(3).take(3).collect::<Vec<_>>()));
}

fn backlog(report: &mut Report, _: &Path) {
    let listener = tcp();
    net::bind(&listener, &loopback(0)).and_then(|()| net::listen(&listener, 1)).unwrap();
    let port = address(&listener);
    let queued = [(); 2].map(|()| TcpStream::connect(port).unwrap());
    report.add("beyond it", TcpStream::connect_timeout(&port, Duration::from_millis(50)).map(drop));
    let first: TcpStream = owned(call!(SYS_accept, fd(&listener)));
    report.fact("oldest first", first.peer_addr().unwrap() == queued[0].local_addr().unwrap());
    drop(listener);
    report.add("never accepted", (&queued[1]).read(&mut [0]));
    let (client, source) = (tcp(), tcp());
    let server = TcpListener::bind(loopback(0)).unwrap();
    net::bind(&source, &loopback(0)).and_then(|()| net::connect(&source, &address(&server))).unwrap();
    report.add("bound source", server.accept().map(|(_, peer)| peer == address(&source)));
    rustix::io::ioctl_fionbio(&client, true).unwrap();
    report.add("without waiting", net::connect(&client, &address(&server)));
}

fn linger(report: &mut Report, _: &Path) {
    for seconds in [0, 5] {
        let (mut client, mut server) = connection();
        sockopt::set_socket_linger(&client, Some(Duration::from_secs(seconds))).unwrap();
        report.add("the option", sockopt::socket_linger(&client));
        client.write_all(b"pears").unwrap();
        let mut all = [0_u8; 5];
        report.add("all bytes", call!(SYS_recvfrom, fd(&server), &mut all, 5, libc::MSG_WAITALL));
        drop(client);
        report.add("the end", server.read(&mut all));
    }
}

fn options(report: &mut Report, _: &Path) {
    let socket = tcp();
    for (level, name, value) in [
        (SOL_SOCKET, libc::SO_KEEPALIVE, 7),
        (SOL_SOCKET, libc::SO_REUSEADDR, 1),
        (SOL_SOCKET, libc::SO_RCVBUF, 8192),
        (SOL_SOCKET, libc::SO_SNDBUF, 1),
        (IPPROTO_TCP, libc::TCP_NODELAY, 1),
        (IPPROTO_TCP, libc::TCP_KEEPIDLE, 30),
        (IPPROTO_TCP, libc::TCP_KEEPINTVL, 5),
        (IPPROTO_TCP, libc::TCP_KEEPCNT, 3),
        (IPPROTO_TCP, libc::TCP_KEEPCNT, 0),
        (IPPROTO_TCP, libc::TCP_USER_TIMEOUT, 900),
        (IPPROTO_IP, libc::IP_TTL, 9),
        (IPPROTO_IP, libc::IP_TTL, 256),
        (IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_PROBE),
    ] {
        let set = call!(SYS_setsockopt, fd(&socket), level, name, &value, 4);
        report
            .add(&format!("option {name} of level {level}"), set.and_then(|_| option(&socket, level, name)));
    }
    for name in [libc::SO_TYPE, libc::SO_DOMAIN, libc::SO_PROTOCOL, libc::SO_ACCEPTCONN, libc::SO_ERROR] {
        report.add("fixed option", option(&socket, SOL_SOCKET, name));
    }
    report.add("option of IPv6", sockopt::set_ipv6_v6only(&socket, true));
    report.add("no peer", net::getpeername(&socket).map(drop));
    report.add("no socket", call!(SYS_listen, fd(&io::pipe().unwrap().0), 1));
}

fn datagrams(report: &mut Report, _: &Path) {
    let [one, two, closed] = [(); 3].map(|()| UdpSocket::bind(loopback(0)).unwrap());
    report.add("taken port", UdpSocket::bind(("0.0.0.0", address(&one).port())).map(drop));
    report.add("too long", one.send_to(&vec![0; 65_508], address(&two)));
    one.send_to(b"pears", address(&two)).and_then(|_| one.send_to(b"", address(&two))).unwrap();
    report.add("whole length", call!(SYS_recvfrom, fd(&two), &mut [0_u8; 2], 2, libc::MSG_TRUNC));
    report.add("empty", two.recv_from(&mut [0]).map(|(count, source)| (count, source == address(&one))));
    one.connect(address(&closed)).unwrap();
    drop(closed);
    report.add("to a closed port", one.send(b"x"));
    report.add("its refusal", one.recv(&mut [0]));
    report.add("disconnect", net::connect_unspec(&two));
    let unbound = UdpSocket::from(net::socket(AddressFamily::INET, SocketType::DGRAM, None).unwrap());
    report.add("bound by connect", unbound.connect(loopback(9)).map(|()| address(&unbound).ip()));
}

/// A `struct mmsghdr` without an address.
fn message(buffer: &[i64; 2], control: &mut [i32]) -> [i64; 8] {
    [0, 0, buffer.value(), 1, (&mut *control).value(), size_of_val(control).value(), 0, 0]
}

fn control_messages(report: &mut Report, _: &Path) {
    let [sender, receiver] = [(); 2].map(|()| UdpSocket::bind(loopback(0)).unwrap());
    sender.connect(address(&receiver)).unwrap();
    for name in [libc::IP_PKTINFO, libc::IP_RECVTOS] {
        call!(SYS_setsockopt, fd(&receiver), IPPROTO_IP, name, &1, 4).unwrap();
    }
    let mut class_and_segments =
        [20, 0, IPPROTO_IP, libc::IP_TOS, 2, 0, 18, 0, libc::SOL_UDP, libc::UDP_SEGMENT, 3, 0];
    let (long, short) = (input(b"pears"), input(b"figs"));
    report.add("in segments", call!(SYS_sendmsg, fd(&sender), &message(&long, &mut class_and_segments)));
    let mut messages = [message(&short, &mut []), message(&short, &mut [])];
    report.add("two messages", call!(SYS_sendmmsg, fd(&sender), &mut messages, 2).map(|_| messages[1][7]));
    let (mut bytes, mut control) = ([0; 3], [0; 16]);
    let buffer = output(&mut bytes);
    for capacity in [16, 8, 16] {
        let mut header = message(&buffer, &mut control[..capacity]);
        report.add(
            "received",
            call!(SYS_recvmsg, fd(&receiver), &mut header).map(|count| (count, header[5], header[6])),
        );
        report.fact("its bytes and header", (bytes, &control[..12], control[12].to_le_bytes()[0]));
    }
    let mut messages = [message(&buffer, &mut []), message(&buffer, &mut [])];
    report.add("the last one", call!(SYS_recvmmsg, fd(&receiver), &mut messages, 2, libc::MSG_WAITFORONE));
    report.fact("its flags and length", &messages[0][6..]);
}

fn unix_datagrams(report: &mut Report, _: &Path) {
    let (log, named, unnamed) = (
        UnixDatagram::bind("log").unwrap(),
        UnixDatagram::bind("client").unwrap(),
        UnixDatagram::unbound().unwrap(),
    );
    for sender in [&named, &unnamed] {
        report.add("sent", sender.send_to(b"pears", "log"));
        let received = log.recv_from(&mut [0; 3]);
        report.add("received", received.map(|(count, from)| (count, from.as_pathname().map(Path::to_owned))));
    }
    report.add("no peer", unnamed.send(b"x"));
    report.add("missing", unnamed.send_to(b"x", "missing"));
    report.add("as a stream", std::os::unix::net::UnixStream::connect("log").map(drop));
    std::fs::rename("log", "moved").unwrap();
    report.add("moved", unnamed.connect("moved").and_then(|()| unnamed.send(b"x")));
    log.connect("client").unwrap();
    report.add("to a socket with another peer", unnamed.send(b"x"));
    let (one, other) = UnixDatagram::pair().unwrap();
    report
        .add("credentials", sockopt::socket_peercred(&one).map(|peer| peer.pid == rustix::process::getpid()));
    one.set_nonblocking(true).unwrap();
    report.add("full", (0..10_000).try_for_each(|_| one.send(&[0; 100]).map(drop)));
    drop(other);
    report.add("closed peer", one.send(b"x"));
    report.add("and then", one.send(b"x"));
}
