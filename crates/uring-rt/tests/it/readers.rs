//! The futures of a stream: several at a time, their size, and the handle that they hold.

use std::io::{Read, Write};
use std::pin::pin;
use std::time::Duration;

use samestep_provider_traits::{JoinHandle, Providers, TaskProvider, TcpStream, TimeProvider};

use crate::machine::{connection, machines};

#[test]
fn each_waiting_read_is_woken_after_another_one_was_dropped() {
    for machine in machines() {
        for dropped in 0..3 {
            machine.world(|world| async move {
                let (stream, mut peer) = connection(&world).await;
                let mut reads: Vec<_> =
                    (0..3).map(|_| world.task().spawn("read", stream.read(vec![0]))).collect();
                world.task().yield_now().await;
                reads.remove(dropped).abort();
                world.task().yield_now().await;
                peer.write_all(b"ab").unwrap();
                let mut bytes = Vec::new();
                for read in reads {
                    bytes.extend(read.await.unwrap().1);
                }
                bytes.sort_unstable();
                assert_eq!(bytes, b"ab", "{machine:?}");
            });
        }
    }
}

#[test]
fn completed_futures_do_not_keep_the_connection_open() {
    for machine in machines() {
        machine.world(|world| async move {
            let (stream, mut peer) = connection(&world).await;
            let (mut read, mut write) = (pin!(stream.read(vec![0])), pin!(stream.write_all("bye")));
            world.time().timeout(Duration::ZERO, read.as_mut()).await.unwrap_err();
            peer.write_all(b"x").unwrap();
            assert_eq!(read.as_mut().await.1, b"x");
            write.as_mut().await.0.unwrap();
            drop(stream);
            let received = world.task().run_blocking(move || {
                let mut bytes = Vec::new();
                peer.read_to_end(&mut bytes).map(|_| bytes)
            });
            assert_eq!(received.await.unwrap().unwrap(), b"bye");
        });
    }
}

/// The task of each idle connection has space for these.
#[test]
fn futures_add_two_words_at_most_to_their_buffer() {
    for machine in machines() {
        machine.world(|world| async move {
            let (stream, _peer) = connection(&world).await;
            let bytes_max = size_of::<Vec<u8>>() + 2 * size_of::<usize>();
            assert!(size_of_val(&stream.read(Vec::new())) <= bytes_max);
            assert!(size_of_val(&stream.write_all(Vec::new())) <= bytes_max);
        });
    }
}
