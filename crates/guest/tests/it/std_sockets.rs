//! Sockets of the standard library, within a program and between two.

use std::io::{ErrorKind, IoSlice, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::Duration;

use samestep_guest::Program;
use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, TaskProvider};
use samestep_test_support::{require, size};

use crate::node::{lines, support};

fn echo(listener: &TcpListener) {
    let (mut stream, peer) = listener.accept().unwrap();
    assert_eq!(peer, stream.peer_addr().unwrap());
    let mut received = Vec::new();
    stream.read_to_end(&mut received).unwrap();
    stream.write_all(&received).unwrap();
}

fn talk_to_itself() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let server = thread::spawn(move || echo(&listener));
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_nodelay(true).unwrap();
    let sent: Vec<u8> = (0..1_000_000_u32).map(|number| number.to_le_bytes()[0]).collect();
    stream.write_all(&sent).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut received = Vec::new();
    stream.read_to_end(&mut received).unwrap();
    assert!(received == sent, "{} bytes came back", received.len());
    server.join().unwrap();
    println!("{} bytes", received.len());
}

#[test]
fn a_server_and_a_client_in_one_program() {
    require!(support());
    let lines = lines(1, talk_to_itself);
    assert_eq!(lines, ["1000000 bytes"]);
}

fn serve() {
    let listener = TcpListener::bind("127.0.0.1:80").unwrap();
    echo(&listener);
}

fn buy() {
    thread::sleep(Duration::from_secs(1));
    let mut stream = TcpStream::connect("localhost:80").unwrap();
    stream.write_all(b"three pears").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert_eq!(answer, "three pears");
}

#[test]
fn two_programs_talk_over_the_network_of_the_node() {
    require!(support());
    MemoryWorld::new(1).block_on(|providers| async move {
        let server = providers.task().spawn("server", Program::new(serve).run(providers.clone()));
        Program::new(buy).run(providers).await.unwrap();
        server.await.unwrap().unwrap();
    });
}

fn provoke_errors() {
    let refused = TcpStream::connect("127.0.0.1:9").unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    let listener = TcpListener::bind("127.0.0.1:80").unwrap();
    assert_eq!(TcpListener::bind("127.0.0.1:80").unwrap_err().kind(), ErrorKind::AddrInUse);
    listener.set_nonblocking(true).unwrap();
    assert_eq!(listener.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    let mut stream = TcpStream::connect("127.0.0.1:80").unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    let start = std::time::Instant::now();
    assert_eq!(stream.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    assert_eq!(start.elapsed(), Duration::from_secs(5));
    assert!(TcpStream::connect("nowhere:80").is_err());
    println!("all errors");
}

#[test]
fn errors_are_those_of_linux() {
    require!(support());
    let lines = lines(1, provoke_errors);
    assert_eq!(lines, ["all errors"]);
}

/// Writes three parts at a time. The second is often cut, while the reader frees space.
fn write_in_parts() {
    let (mut near, mut far) = UnixStream::pair().unwrap();
    near.set_nonblocking(true).unwrap();
    let reader = thread::spawn(move || {
        let mut received = Vec::new();
        far.read_to_end(&mut received).unwrap();
        received
    });
    let sent = (0..=250).collect::<Vec<u8>>().repeat(8000);
    let mut rest = &sent[..];
    while !rest.is_empty() {
        let (first, later) = rest.split_at(rest.len().min(40_000));
        let (second, last) = later.split_at(later.len().min(30_000));
        let parts = [first, second, &last[..last.len().min(100)]].map(IoSlice::new);
        match near.write_vectored(&parts) {
            Ok(count) => rest = &rest[count..],
            Err(error) if error.kind() == ErrorKind::WouldBlock => thread::yield_now(),
            Err(error) => panic!("{error}"),
        }
    }
    drop(near);
    assert!(reader.join().unwrap() == sent, "bytes are at wrong offsets");
}

#[test]
fn vectored_writes_leave_no_gap() {
    require!(support());
    for seed in 0..size(3, 8) {
        lines(seed, write_in_parts);
    }
}

fn send_datagrams() {
    let [one, two] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    one.connect(two.local_addr().unwrap()).unwrap();
    for number in 0..3 {
        one.send(&[number; 5]).unwrap();
    }
    let mut buffer = [9; 4];
    for number in 0..3 {
        assert_eq!(two.recv_from(&mut buffer).unwrap(), (4, one.local_addr().unwrap()));
        assert_eq!(buffer, [number; 4], "a datagram that is too long is cut");
    }
    println!("all datagrams");
}

#[test]
fn datagrams_keep_their_boundaries() {
    require!(support());
    let lines = lines(1, send_datagrams);
    assert_eq!(lines, ["all datagrams"]);
}

/// Each target is on the same node, but no socket has its address. One socket sends to its own port, and two swap
/// theirs.
fn send_and_close() {
    for pairs in [&[(81, 81)][..], &[(82, 83), (83, 82)]] {
        let bind = || pairs.iter().map(|(port, _)| UdpSocket::bind(("127.0.0.1", *port)).unwrap());
        for (socket, (_, target)) in bind().collect::<Vec<_>>().into_iter().zip(pairs) {
            socket.connect(("127.0.0.2", *target)).and_then(|()| socket.send(b"pears")).unwrap();
        }
        thread::sleep(Duration::from_secs(1));
        println!("{} free", bind().count());
    }
}

#[test]
fn a_socket_that_sends_and_closes_frees_its_port() {
    require!(support());
    assert_eq!(lines(1, send_and_close), ["1 free", "2 free"]);
}

fn close_and_bind_again() {
    for _ in 0..3 {
        let sockets = ["127.0.0.1:81", "127.0.0.2:81"].map(|address| UdpSocket::bind(address).unwrap());
        let _listener = TcpListener::bind("127.0.0.1:81").unwrap();
        for _ in 0..20 {
            sockets[0].send_to(b"pears", "127.0.0.1:82").unwrap();
        }
    }
}

#[test]
fn a_bind_waits_for_all_closed_sockets_of_its_port() {
    require!(support());
    for seed in 0..size(3, 8) {
        lines(seed, close_and_bind_again);
    }
}
