//! The facts about sockets and interfaces that servers read.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::Path;

use libc::{IPPROTO_IP, IPPROTO_TCP, SOL_SOCKET};

use super::sockets::connection;
use super::{Report, conformance};
use crate::raw::{call, fd, output};

conformance!(tcp_info, defaults, interface_requests, time_to_live, pipe_capacity);

/// The first words of an option's value.
pub(super) fn get(socket: &impl AsRawFd, level: i32, name: i32) -> io::Result<[i32; 8]> {
    let mut value = [0; 8];
    call!(SYS_getsockopt, fd(socket), level, name, &mut value, &mut 32_u32).map(|_| value)
}

fn tcp_info(report: &mut Report, _: &Path) {
    let state = |socket: &TcpStream| get(socket, IPPROTO_TCP, libc::TCP_INFO).map(|info| info[0] & 0xFF);
    let (mut client, mut server) = connection();
    report.add("established", state(&server));
    client.shutdown(Shutdown::Write).and_then(|()| server.read(&mut [0])).unwrap();
    report.add("the peer has closed", state(&server));
    server.shutdown(Shutdown::Write).and_then(|()| client.read(&mut [0])).unwrap();
    report.add("both have closed", state(&client));

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    call!(SYS_listen, fd(&listener), 7).unwrap();
    let _client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    call!(SYS_poll, &mut [fd(&listener), libc::POLLIN.into()], 1, -1).unwrap();
    let queue = get(&listener, IPPROTO_TCP, libc::TCP_INFO).map(|info| (info[0] & 0xFF, info[6], info[7]));
    report.add("a listener and its queue", queue);
    report.add("Unix", get(&UnixStream::pair().unwrap().0, IPPROTO_TCP, libc::TCP_INFO));
}

fn defaults(report: &mut Report, _: &Path) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    for (level, name) in [
        (SOL_SOCKET, libc::SO_RCVLOWAT),
        (SOL_SOCKET, libc::SO_OOBINLINE),
        (SOL_SOCKET, libc::SO_DONTROUTE),
        (SOL_SOCKET, libc::SO_TIMESTAMP),
        (IPPROTO_IP, libc::IP_RECVTTL),
        (IPPROTO_IP, libc::IP_BIND_ADDRESS_NO_PORT),
        (IPPROTO_TCP, libc::TCP_MAXSEG),
    ] {
        let value = get(&listener, level, name).unwrap()[0];
        report.fact(&format!("option {name} of level {level}"), value);
        report.add("set again", call!(SYS_setsockopt, fd(&listener), level, name, &value, 4));
    }
    report.add("no peer", get(&listener, SOL_SOCKET, libc::SO_PEERCRED));
    let mut unsent = 9;
    report.add(
        "unsent bytes",
        call!(SYS_ioctl, fd(&connection().0), libc::TIOCOUTQ, &mut unsent).map(|_| unsent),
    );
}

fn interface_requests(report: &mut Report, _: &Path) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let ask = |request: u64, name: &str, index: u8| {
        let mut record = [0_u8; 40];
        record[..name.len()].copy_from_slice(name.as_bytes());
        record[16] = index;
        call!(SYS_ioctl, fd(&socket), request, &mut record).map(|_| record[..24].to_vec())
    };
    for request in [
        libc::SIOCGIFINDEX,
        libc::SIOCGIFFLAGS,
        libc::SIOCGIFADDR,
        libc::SIOCGIFNETMASK,
        libc::SIOCGIFBRDADDR,
        libc::SIOCGIFHWADDR,
        libc::SIOCGIFMETRIC,
    ] {
        report.add(&format!("{request:#x}"), ask(request, "lo", 0));
    }
    report.add("by index", ask(libc::SIOCGIFNAME, "", 1));
    report.add("no such name", ask(libc::SIOCGIFMTU, "absent", 0));
    let mut records = [0_u8; 60];
    let [address, _] = output(&mut records);
    let mut list = [60, address];
    report.add("list", call!(SYS_ioctl, fd(&socket), libc::SIOCGIFCONF, &mut list).map(|_| list[0]));
    report.fact("its first record", &records[..24]);
    report.add("no socket", call!(SYS_ioctl, fd(&io::pipe().unwrap().0), libc::SIOCGIFCONF, &mut list));
}

fn time_to_live(report: &mut Report, _: &Path) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.connect(socket.local_addr().unwrap()).and_then(|()| socket.set_ttl(9)).unwrap();
    call!(SYS_setsockopt, fd(&socket), IPPROTO_IP, libc::IP_RECVTTL, &1, 4).unwrap();
    for capacity in [24, 20, 18, 15] {
        socket.send(b"x").unwrap();
        let mut control = [0_u8; 24];
        let mut message = [0, 0, 0, 0, output(&mut control)[0], capacity, 0];
        call!(SYS_recvmsg, fd(&socket), &mut message).unwrap();
        report.fact(&format!("in {capacity} bytes"), (control, &message[5..]));
    }
}

fn pipe_capacity(report: &mut Report, _: &Path) {
    let (_reader, mut writer) = io::pipe().unwrap();
    for bytes in [1, 9_000] {
        report.add("set", call!(SYS_fcntl, fd(&writer), libc::F_SETPIPE_SZ, bytes));
    }
    call!(SYS_fcntl, fd(&writer), libc::F_SETFL, libc::O_NONBLOCK).unwrap();
    report.add("write", writer.write(&vec![0; 1 << 20]));
    report.add("below the contents", call!(SYS_fcntl, fd(&writer), libc::F_SETPIPE_SZ, 1));
}
