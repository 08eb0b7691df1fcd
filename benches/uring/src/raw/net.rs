//! Servers on epoll, or with blocking calls.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsFd;

use rustix::buffer::spare_capacity;
use rustix::event::epoll;
use samestep_bench_harness::{Sample, Stopwatch};

use crate::net::{BURST, Client, burst};
use crate::peers::ECHO_BYTES;

pub(super) fn echoes(connections: u64, requests: u64) -> io::Result<Sample> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut client = Client::start("echo", listener.local_addr()?.port(), connections, requests);
    let events = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let mut open = Vec::new();
    for number in 0..connections {
        let (stream, _) = listener.accept()?;
        stream.set_nonblocking(true)?;
        epoll::add(&events, stream.as_fd(), epoll::EventData::new_u64(number), epoll::EventFlags::IN)?;
        open.push(Some(stream));
    }
    client.signal_start();
    let clock = Stopwatch::start();
    let (mut bytes, mut left) = (0, connections);
    let mut ready = Vec::with_capacity(1024);
    while left > 0 {
        ready.clear();
        epoll::wait(&events, spare_capacity(&mut ready), None)?;
        for event in &ready {
            let index = usize::try_from(event.data.u64()).expect("it is an index");
            let Some(stream) = &mut open[index] else { continue };
            match echo(stream)? {
                0 => {
                    open[index] = None;
                    left -= 1;
                }
                count => bytes += count,
            }
        }
    }
    let figures = clock.stop(requests);
    assert_eq!(bytes, requests * ECHO_BYTES as u64, "all was sent back");
    Ok(client.end(figures))
}

pub(super) fn accepts(count: u64) -> io::Result<Sample> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut client = Client::start("connect", listener.local_addr()?.port(), 16, count);
    client.signal_start();
    let clock = Stopwatch::start();
    for _ in 0..count {
        drop(listener.accept()?);
    }
    // The client makes one more connection after all others have ended.
    drop(listener.accept()?);
    Ok(client.end(clock.stop(count)))
}

pub(super) fn accept_bursts(count: u64) -> io::Result<Sample> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut figures = Sample::default();
    while figures.operations < count {
        let _clients = burst(listener.local_addr()?.port())?;
        let clock = Stopwatch::start();
        for _ in 0..BURST {
            drop(listener.accept()?);
        }
        figures.add(&clock.stop(BURST));
    }
    Ok(figures)
}

/// Sends back the available bytes, and returns their number.
fn echo(stream: &mut TcpStream) -> io::Result<u64> {
    let mut buf = [0; ECHO_BYTES];
    let count = stream.read(&mut buf)?;
    // The socket's buffer always has space for these few bytes.
    stream.write_all(&buf[..count])?;
    Ok(count as u64)
}
