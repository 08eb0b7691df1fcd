//! Streams whose peer or reader pauses.

use std::future::poll_fn;
use std::io::{IoSlice, Read, Write};
use std::time::Duration;

use samestep_provider_traits::{Providers, TcpStream, TimeProvider};

use crate::machine::{connection, machines};

/// The upload begins before the first read, or while a receive is in flight.
#[test]
fn a_paused_upload_holds_few_receive_buffers() {
    for machine in machines() {
        for is_receiving in [false, true] {
            machine.with_runtime(async |world, runtime| {
                let (stream, mut peer) = connection(&world).await;
                if is_receiving {
                    world.time().timeout(Duration::ZERO, stream.read(vec![0; 100])).await.unwrap_err();
                }
                peer.set_nonblocking(true).unwrap();
                let sent: usize = std::iter::from_fn(|| peer.write(&vec![7; 1 << 16]).ok()).sum();
                let mut received = stream.read(vec![0; 100]).await.0.unwrap();
                world.time().sleep(Duration::from_millis(5)).await;
                let held = runtime.stats().receive_buffers_out;
                assert!(held <= 8, "{machine:?}: {held} buffers");
                drop(peer);
                while let count @ 1.. = stream.read(Vec::with_capacity(1 << 16)).await.0.unwrap() {
                    received += count;
                }
                assert_eq!(received, sent);
            });
        }
    }
}

/// A peer may shut down its sending side and then read slowly. The writer must sleep, and lose nothing on a drop.
#[test]
fn a_full_socket_is_awaited_without_spinning() {
    for machine in machines() {
        for is_half_closed in [false, true] {
            machine.with_runtime(async |world, runtime| {
                let (stream, mut peer) = connection(&world).await;
                if is_half_closed {
                    peer.shutdown(std::net::Shutdown::Write).unwrap();
                }
                let bytes = vec![7; 1 << 16];
                let write = || poll_fn(|cx| stream.poll_send(cx, &[IoSlice::new(&bytes)]).unwrap());
                let (mut sent, mut turns) = (0, 0);
                while let Ok(count) = world.time().timeout(Duration::from_millis(30), write()).await {
                    (sent, turns) = (sent + count.unwrap(), runtime.stats().turns);
                }
                let turns = runtime.stats().turns - turns;
                assert!(turns < 20, "{machine:?}: {turns} turns");
                peer.read_exact(&mut vec![0; sent]).unwrap();
                let last = write().await.unwrap();
                drop(stream);
                assert_eq!(peer.read_to_end(&mut Vec::new()).unwrap(), last);
            });
        }
    }
}

/// One stream holds the only receive buffer. Readers of any size still get the bytes of another one.
#[test]
fn bytes_arrive_while_no_receive_buffer_is_free() {
    for machine in machines() {
        let runtime = machine.build(|builder| builder.receive_buffers(1, 64));
        let world = runtime.providers(".", 1).unwrap();
        runtime.block_on(async {
            let ((holder, mut first), (stream, mut second)) =
                (connection(&world).await, connection(&world).await);
            first.write_all(b"unread").unwrap();
            holder.read_exact(vec![0; 1]).await.0.unwrap();
            assert_eq!(runtime.stats().receive_buffers_out, 1);
            for capacity in [1, 1 << 16, 1, 1] {
                world
                    .time()
                    .timeout(Duration::from_millis(1), stream.read(vec![0; capacity]))
                    .await
                    .unwrap_err();
                second.write_all(b"x").unwrap();
                assert_eq!(stream.read(vec![0; capacity]).await.0.unwrap(), 1, "{machine:?}");
            }
        });
    }
}

/// A receive that the ring does not have yet costs no submission when its stream is dropped.
#[test]
fn a_read_that_is_dropped_within_its_poll_is_never_submitted() {
    for machine in machines() {
        machine.with_runtime(async |world, runtime| {
            let (stream, mut peer) = connection(&world).await;
            let before = runtime.stats().rings;
            let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
            assert!(stream.poll_recv(&mut cx, &mut vec![0; 1]).unwrap().is_pending());
            drop(stream);
            assert_eq!(runtime.stats().rings, before, "{machine:?}");
            assert_eq!(peer.read(&mut [0]).unwrap(), 0);
        });
    }
}
