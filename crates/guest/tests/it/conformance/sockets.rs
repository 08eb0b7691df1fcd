//! Streams, datagrams and their readiness.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::thread;
use std::time::Duration;

use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::net::{RecvFlags, Shutdown as Shut, recv, shutdown, sockopt};
use rustix::time::Timespec;
use samestep_test_support::HANG_TIMEOUT;

use super::{Report, conformance, settle};

conformance!(streams, disconnect, resets, edge_triggered_events, unix_streams);

pub(super) fn connection() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    (client, listener.accept().unwrap().0)
}

fn disconnect(report: &mut Report, _: &Path) {
    let (mut client, mut server) = connection();
    report.add("a connect to no address", rustix::net::connect_unspec(&server));
    report.add("the peer", client.read(&mut [0]));
    for _ in 0..2 {
        report.add("the socket itself", server.read(&mut [0]));
    }
}

fn resets(report: &mut Report, _: &Path) {
    let reset = |stream: TcpStream| sockopt::set_socket_linger(stream, Some(Duration::ZERO)).unwrap();
    let (mut client, mut server) = connection();
    server.write_all(b"hello").unwrap();
    client.peek(&mut [0]).unwrap();
    reset(server);
    report.add(
        "all bytes before a reset",
        recv(&client, &mut [0; 99], RecvFlags::WAITALL).map(|(count, _)| count),
    );
    report.add("the reset", client.read(&mut [0]));

    let (mut client, mut server) = connection();
    server.set_nonblocking(true).unwrap();
    let sent: usize = std::iter::from_fn(|| server.write(&[0; 4096]).ok()).sum();
    reset(server);
    let mut received = Vec::new();
    report.add("a reset with a full buffer", client.read_to_end(&mut received));
    report.fact("unsent bytes are lost", received.len() < sent);
}

fn streams(report: &mut Report, _: &Path) {
    let mut buffer = [0; 4];
    let (mut client, mut server) = connection();
    client.write_all(b"pears").unwrap();
    report.add("a part", server.read(&mut buffer));
    report.add("a look", server.peek(&mut buffer));
    report.add("the rest", server.read(&mut buffer));
    server.set_nonblocking(true).unwrap();
    report.add("nothing there", server.read(&mut buffer));
    client.shutdown(Shutdown::Write).unwrap();
    server.set_nonblocking(false).unwrap();
    report.add("the end", server.read(&mut buffer));
    server.set_nonblocking(true).unwrap();
    report.add("after the end", server.read(&mut buffer));
    report.add("the other way", server.write(b"figs"));
    report.add("half closed", client.read(&mut buffer));
    report.add("write after shutdown", client.write(b"x"));
    drop(server);
    report.add("closed", client.read(&mut buffer));

    let (mut client, server) = connection();
    client.write_all(b"pears").unwrap();
    server.peek(&mut buffer).unwrap();
    drop(server);
    report.add("closed with unread bytes", client.read(&mut buffer));
    report.add("after the reset", client.read(&mut buffer));
    report.add("write after the reset", client.write(b"x"));
    report.add("peer after the reset", client.peer_addr().map(drop));

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let accepting = listener.try_clone().unwrap();
    let waiter = thread::spawn(move || accepting.accept().map(drop));
    settle();
    report.add("shutdown of a listener", shutdown(&listener, Shut::Read));
    report.add("an accept meanwhile", waiter.join().unwrap());

    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    report.add("refused", TcpStream::connect(free));
    let [one, two] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    report.add("datagram", one.send_to(b"pears", two.local_addr().unwrap()));
    report.add("cut datagram", two.recv(&mut buffer));
    report.add("no target", one.send(b"pears"));

    let (mut one, two) = UnixStream::pair().unwrap();
    drop(two);
    report.add("closed pair", one.read(&mut buffer));
    report.add("write to a closed pair", one.write(b"x"));
    let (reader, mut writer) = io::pipe().unwrap();
    drop(reader);
    report.add("closed pipe", writer.write(b"x"));
}

fn edge_triggered_events(report: &mut Report, _: &Path) {
    let (mut client, mut server) = connection();
    let epoll = epoll::create(CreateFlags::CLOEXEC).unwrap();
    let conditions = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::ET;
    epoll::add(&epoll, &server, EventData::new_u64(7), conditions).unwrap();
    let wait = |report: &mut Report, what: &str, timeout: Duration| {
        settle();
        let (mut events, timeout) = (Vec::with_capacity(4), Timespec::try_from(timeout).unwrap());
        let count = epoll::wait(&epoll, rustix::buffer::spare_capacity(&mut events), Some(&timeout));
        let seen = |event: epoll::Event| {
            let (data, flags) = (event.data, event.flags);
            (data.u64(), flags.bits())
        };
        let seen: Vec<_> = events.into_iter().map(seen).collect();
        report.add(what, count.map(|count| (count, seen)));
    };
    wait(report, "at first", HANG_TIMEOUT);
    wait(report, "no news", Duration::ZERO);
    client.write_all(b"pears").unwrap();
    wait(report, "bytes", HANG_TIMEOUT);
    wait(report, "the same bytes", Duration::ZERO);
    client.write_all(b"plums").unwrap();
    wait(report, "more bytes", HANG_TIMEOUT);
    server.read_exact(&mut [0; 10]).unwrap();
    wait(report, "all read", Duration::ZERO);
    client.shutdown(Shutdown::Write).unwrap();
    wait(report, "half closed", HANG_TIMEOUT);
    drop(client);
    wait(report, "closed", Duration::ZERO);
    drop(server);
    wait(report, "forgotten", Duration::ZERO);
}

fn unix_streams(report: &mut Report, directory: &Path) {
    let path = directory.join("socket");
    let listener = UnixListener::bind(&path).unwrap();
    let clients: io::Result<Vec<_>> = (0..3).map(|_| UnixStream::connect(&path)).collect();
    report.add("connections before an accept", clients.map(|clients| clients.len()));
    report.add("shutdown of a listener", shutdown(&listener, Shut::Read));
    report.add("connection after it", UnixStream::connect(&path).map(drop));
    let kind = |found: fs::Metadata| (found.file_type().is_socket(), found.is_file());
    report.add("kind of a socket", fs::metadata(&path).map(kind));
    report.add("mode of a socket", fs::set_permissions(&path, PermissionsExt::from_mode(0o600)));
    drop(listener);
    report.add("the path of a closed socket", UnixListener::bind(&path).map(drop));
    report.add("connection to it", UnixStream::connect(&path).map(drop));
    report.add("removal", fs::remove_file(&path));
    report.add("second removal", fs::remove_file(&path));
    report.add("connection to nothing", UnixStream::connect(&path).map(drop));
    let listener = UnixListener::bind(&path).unwrap();
    let mut client = UnixStream::connect(&path).unwrap();
    let epoll = epoll::create(CreateFlags::CLOEXEC).unwrap();
    epoll::add(&epoll, &client, EventData::new_u64(7), EventFlags::empty()).unwrap();
    drop(listener);
    let mut events = Vec::with_capacity(1);
    epoll::wait(&epoll, rustix::buffer::spare_capacity(&mut events), Some(&Timespec::default())).unwrap();
    report.fact("unrequested events", events.first().map(|event| event.flags));
    report.add("never accepted", client.read(&mut [0]));
    report.add("after the reset", client.read(&mut [0]));
}
