//! Short replies that go to the kernel in one batch.

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net;
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use samestep_provider_traits::{Providers, TaskProvider, TcpStream, TimeProvider};
use samestep_test_support::{HANG_TIMEOUT, kernel, require, wait_until};
use samestep_uring_rt::{DriverChoice, Runtime, UringProviders, UringStream};

use crate::machine::connection;

type Pair = (UringStream, net::TcpStream);

fn on(driver: DriverChoice, test: impl AsyncFnOnce(&UringProviders, &Runtime)) {
    if driver == DriverChoice::Ring {
        require!(kernel::io_uring());
    }
    let runtime = Runtime::builder().driver(driver).build().unwrap();
    runtime.block_on(test(&runtime.providers(".", 1).unwrap(), &runtime));
}

/// Connections whose requests have arrived in one turn. Another task is ready.
async fn batch(world: &UringProviders, count: usize, has_replied: bool) -> Vec<Pair> {
    let mut pairs = Vec::new();
    for _ in 0..count {
        let (stream, peer) = connection(world).await;
        peer.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
        assert!(!has_replied || !queue(&stream, b"first"));
        world.time().timeout(Duration::ZERO, stream.read(vec![0; 1])).await.unwrap_err();
        pairs.push((stream, peer));
    }
    for (_, peer) in &mut pairs {
        peer.write_all(b"x").unwrap();
    }
    for (stream, _) in &pairs {
        assert_eq!(stream.read(vec![0; 1]).await.0.unwrap(), 1);
    }
    drop(world.task().spawn("other", async {}));
    pairs
}

fn queue(stream: &UringStream, bytes: &[u8]) -> bool {
    let (head, tail) = bytes.split_at(1);
    stream.queue_send(&[IoSlice::new(head), IoSlice::new(tail)])
}

async fn flush(stream: &UringStream) -> io::Result<usize> {
    poll_fn(|cx| stream.poll_send(cx, &[]).unwrap()).await
}

/// Fills the socket, and shrinks its buffer, so that late acknowledgements free no room. Returns the number of bytes.
fn fill(stream: &UringStream) -> usize {
    let write = |fd: std::os::fd::BorrowedFd<'_>| {
        let send = || rustix::net::send(fd, &[0; 1 << 14], rustix::net::SendFlags::DONTWAIT).ok();
        let count = std::iter::from_fn(send).sum();
        rustix::net::sockopt::set_socket_send_buffer_size(fd, 1)?;
        Ok(count)
    };
    stream.with_fd(write).unwrap()
}

#[test]
fn only_a_later_short_reply_in_a_batch_is_queued() {
    use DriverChoice::{Ring, Threads};
    let cases = [
        (Ring, 8, true, 2048, true),
        (Ring, 8, true, 2049, false),
        (Ring, 8, false, 5, false),
        (Ring, 1, true, 5, false),
        (Threads, 8, true, 5, false),
    ];
    for (driver, count, has_replied, len, is_queued) in cases {
        on(driver, async |world, _| {
            let pairs = batch(world, count, has_replied).await;
            assert_eq!(
                queue(&pairs[0].0, &vec![7; len]),
                is_queued,
                "{driver:?} {count} {has_replied} {len}"
            );
        });
    }
}

#[test]
fn a_batch_takes_one_system_call_and_later_bytes_follow_it() {
    on(DriverChoice::Ring, async |world, runtime| {
        let pairs = batch(world, 8, true).await;
        let before = runtime.stats().enters;
        assert!(pairs.iter().all(|(stream, _)| queue(stream, b"reply")));
        for (stream, _) in &pairs {
            flush(stream).await.unwrap();
        }
        assert_eq!(runtime.stats().enters - before, 1);

        let (stream, mut peer) = batch(world, 8, true).await.remove(0);
        assert!(queue(&stream, b"reply"));
        stream.write_all(", more").await.0.unwrap();
        stream.shutdown().await.unwrap();
        assert_eq!(io::read_to_string(&mut peer).unwrap(), "reply, more");
    });
}

#[test]
fn a_flush_waits_for_room_in_the_socket() {
    on(DriverChoice::Ring, async |world, _| {
        let (stream, mut peer) = batch(world, 8, true).await.remove(0);
        let filled = fill(&stream);
        assert!(queue(&stream, &[7; 2048]));
        world.time().timeout(Duration::from_millis(5), flush(&stream)).await.unwrap_err();
        peer.read_exact(&mut vec![1; filled]).unwrap();
        flush(&stream).await.unwrap();
        let mut reply = [0; 2048];
        peer.read_exact(&mut reply).unwrap();
        assert_eq!(reply, [7; 2048]);
    });
}

#[test]
fn a_flush_returns_the_error_of_the_send() {
    on(DriverChoice::Ring, async |world, _| {
        let (stream, peer) = batch(world, 8, true).await.remove(0);
        assert!(queue(&stream, b"reply"));
        rustix::net::sockopt::set_socket_linger(&peer, Some(Duration::ZERO)).unwrap();
        drop(peer);
        wait_until("the reset arrives", || stream.peer_addr().is_err());
        flush(&stream).await.unwrap_err();
        flush(&stream).await.unwrap_err();
    });
}

#[test]
fn an_end_without_a_flush_delivers_the_reply_or_resets_the_connection() {
    for (is_full, is_closed) in [(false, false), (false, true), (true, false), (true, true)] {
        on(DriverChoice::Ring, async |world, _| {
            let (stream, mut peer) = batch(world, 8, true).await.remove(0);
            if is_full {
                fill(&stream);
            }
            assert!(queue(&stream, &[7; 2048]));
            if is_closed {
                assert_eq!(stream.close().await.is_err(), is_full);
            } else {
                drop(stream);
            }
            let read = peer.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
            assert_eq!(read, if is_full { Err(ErrorKind::ConnectionReset) } else { Ok(2048) });
        });
    }
}

#[test]
fn a_reset_follows_the_reply() {
    on(DriverChoice::Ring, async |world, _| {
        let (stream, mut peer) = batch(world, 8, true).await.remove(0);
        assert!(queue(&stream, b"reply"));
        stream.reset().await.unwrap();
        peer.read_exact(&mut [0; 5]).unwrap();
        assert_eq!(peer.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
    });
}

#[test]
fn a_lost_reply_resets_the_connection_and_fails_each_later_call() {
    for call in ["write", "long write", "write_all", "flush", "shutdown", "detach", "close"] {
        on(DriverChoice::Ring, async |world, _| {
            let (stream, mut peer) = batch(world, 8, true).await.remove(0);
            fill(&stream);
            assert!(queue(&stream, &[7; 2048]));
            assert!(pin!(stream.clone().close()).poll(&mut Context::from_waker(Waker::noop())).is_pending());
            let fails = async || match call {
                "write" => stream.write("!").await.0.is_err(),
                "long write" => stream.write(vec![1; 1 << 20]).await.0.is_err(),
                "write_all" => stream.write_all("!").await.0.is_err(),
                "flush" => flush(&stream).await.is_err(),
                "shutdown" => stream.shutdown().await.is_err(),
                "detach" => stream.detach().await.is_none(),
                _ => stream.clone().close().await.is_err(),
            };
            // The first call begins before the loss, and the second one after it.
            for _ in 0..2 {
                assert_eq!(world.time().timeout(HANG_TIMEOUT, fails()).await, Ok(true), "{call}");
            }
            let end = peer.read_to_end(&mut Vec::new()).unwrap_err();
            assert_eq!(end.kind(), ErrorKind::ConnectionReset, "{call}");
        });
    }
}
