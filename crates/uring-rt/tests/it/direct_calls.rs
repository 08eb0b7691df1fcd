//! Operations that complete without the ring because they need not wait. They have the same results, and other tasks
//! still get their turn.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::io::IoSliceMut;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use rustix::io::{ReadWriteFlags, preadv2};
use rustix::net::sockopt::set_socket_send_buffer_size;
use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, Providers, StorageProvider, TaskProvider, TcpListener, TcpStream,
    TimeProvider,
};
use samestep_test_support::size;
use samestep_uring_rt::Streaming;

use crate::machine::{is_full, machines, until};

/// Reads of cached bytes return the content of the file, also at its end and beyond it.
#[test]
fn cached_reads_return_the_content_of_the_file() {
    for machine in machines() {
        let runtime = machine.runtime();
        let root = tempfile::tempdir().unwrap();
        let bytes: Vec<u8> = (0..100).collect();
        std::fs::write(root.path().join("f"), &bytes).unwrap();
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let file = world.storage().open(Path::new("f"), OpenOptions::read_only()).await.unwrap();
            for _ in 0..200 {
                for (at, len) in [(0, 50), (80, 20), (80, 50), (100, 1), (1000, 9), (3, 0)] {
                    let (count, read) = file.read_at(Vec::with_capacity(len), at as u64).await;
                    let expected = &bytes[at.min(100)..(at + len).min(100).max(at.min(100))];
                    assert_eq!((count.unwrap(), &read[..]), (expected.len(), expected), "{machine:?}");
                }
            }
        });
        let at_once = runtime.stats().operations_at_once;
        // Some file systems refuse `RWF_NOWAIT`.
        let file = std::fs::File::open(root.path().join("f")).unwrap();
        let has_nowait = preadv2(file, &mut [IoSliceMut::new(&mut [0])], 0, ReadWriteFlags::NOWAIT).is_ok();
        assert_eq!(at_once > 100, has_nowait, "{machine:?}: {at_once}");
    }
}

/// The kernel has cached the new file's name, so no step of reading it needs a worker.
#[test]
fn a_cached_file_is_opened_and_closed_without_the_ring() {
    for machine in machines() {
        let (runtime, root) = (machine.runtime(), tempfile::tempdir().unwrap());
        let path = root.path().join("f");
        std::fs::write(&path, "abc").unwrap();
        let world = runtime.providers(root.path(), 1).unwrap();
        let read = async || {
            let on_ring = || runtime.stats().operations - runtime.stats().operations_at_once;
            let (storage, before) = (world.storage(), on_ring());
            assert_eq!(storage.metadata(Path::new("f")).await.unwrap().len, 3);
            let file = storage.open(Path::new("f"), OpenOptions::read_only()).await.unwrap();
            let modified = file.metadata().await.unwrap().modified;
            assert_eq!(modified, std::fs::metadata(&path).unwrap().modified().ok());
            file.close().await.unwrap();
            on_ring() - before
        };
        // ext4 and tmpfs. A lookup without locks fails now and then, such as during a rename or a mount anywhere.
        let is_local = [0xef53, 0x0102_1994].contains(&rustix::fs::statfs(&path).unwrap().f_type);
        let is_cached = openat2(CWD, &path, OFlags::PATH, Mode::empty(), ResolveFlags::CACHED).is_ok();
        let fewest = (0..20).map(|_| runtime.block_on(read())).min();
        assert!(fewest == Some(0) || !is_local || !is_cached, "{machine:?}: {fewest:?}");
    }
}

/// A task that reads cached bytes in a loop does not keep timers from firing.
#[test]
fn cached_reads_do_not_starve_timers() {
    for machine in machines() {
        machine.world(|world| async move {
            let options = OpenOptions::read_write().create_new();
            let file = world.storage().open(Path::new("f"), options).await.unwrap();
            file.write_all_at(vec![1; 8], 0).await.0.unwrap();
            let is_over = Rc::new(Cell::new(false));
            let reading = world.task().spawn("reads", {
                let is_over = Rc::clone(&is_over);
                async move {
                    while !is_over.get() {
                        file.read_at(vec![0; 8], 0).await.0.unwrap();
                    }
                }
            });
            world.time().sleep(Duration::from_millis(2)).await;
            is_over.set(true);
            reading.await.unwrap();
        });
    }
}

/// Sends complete at once while the socket is writable, and wait when it is full. The bytes keep their order.
#[test]
fn sends_to_a_peer_that_is_slow_keep_their_order() {
    const CHUNK_BYTES: usize = 50_000;
    let byte_of = |chunk: usize| chunk.to_le_bytes()[0];
    for machine in machines() {
        machine.world(|world| async move {
            let any_port = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
            let listener = world.network().bind(any_port).await.unwrap();
            let near = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
            let (far, _) = listener.accept().await.unwrap();
            // A small buffer is full sooner.
            near.with_fd(|fd| Ok(set_socket_send_buffer_size(fd, 2 * CHUNK_BYTES)?)).unwrap();
            let (writer, is_reading) = (near.clone(), Rc::new(Cell::new(false)));
            let sending = world.task().spawn("sends", {
                let is_reading = Rc::clone(&is_reading);
                async move {
                    // Fills the socket, whatever its size, and then sends some more.
                    let (mut chunks, mut left) = (0, size(10, 200));
                    while left > 0 {
                        writer.write_all(vec![byte_of(chunks); CHUNK_BYTES]).await.0.unwrap();
                        chunks += 1;
                        left -= u32::from(is_reading.get());
                    }
                    writer.shutdown().await.unwrap();
                    chunks
                }
            });
            until(&world, "the socket is full", || near.with_fd(|fd| Ok(is_full(fd))).unwrap()).await;
            is_reading.set(true);
            let mut total = 0;
            loop {
                let (count, bytes) = far.read(Vec::with_capacity(9999)).await;
                if count.unwrap() == 0 {
                    break;
                }
                for byte in bytes {
                    assert_eq!(byte, byte_of(total / CHUNK_BYTES), "{machine:?}: byte {total}");
                    total += 1;
                }
            }
            assert_eq!(total, sending.await.unwrap() * CHUNK_BYTES);
        });
    }
}

/// Bytes that are put into a stream's buffer are written like copied ones.
#[test]
fn a_stream_is_filled_in_place() {
    for machine in machines() {
        machine.world(|world| async move {
            let options = OpenOptions::read_write().create_new();
            let file = world.storage().open(Path::new("f"), options).await.unwrap();
            let mut writer = file.stream_writer(Streaming { chunk_bytes: 1000, chunks_max: 2 });
            writer.write(&[7; 300]).await.unwrap();
            for (len, number) in [(700, 1), (1000, 2), (1000, 3)] {
                assert_eq!(writer.room().len(), len);
                writer.room().fill(number);
                writer.advance(len).await.unwrap();
            }
            writer.room()[..2].fill(4);
            writer.advance(2).await.unwrap();
            writer.finish().await.unwrap();
            let (count, bytes) = file.read_at(Vec::with_capacity(5000), 0).await;
            assert_eq!(count.unwrap(), 3002);
            let expected = [(300, 7), (700, 1), (1000, 2), (1000, 3), (2, 4)];
            assert_eq!(bytes, expected.map(|(len, number)| vec![number; len]).concat());
        });
    }
}

/// If a call is dropped while it waits for an earlier write, the full buffer is written by the next call.
#[test]
fn a_dropped_call_of_a_stream_loses_no_byte() {
    for machine in machines() {
        machine.world(|world| async move {
            let options = OpenOptions::read_write().create_new();
            let file = world.storage().open(Path::new("f"), options).await.unwrap();
            let mut writer = file.stream_writer(Streaming { chunk_bytes: 1000, chunks_max: 1 });
            writer.write(&[1; 1000]).await.unwrap();
            writer.room().fill(2);
            let is_over = {
                let mut advance = pin!(writer.advance(1000));
                poll_fn(|cx| Poll::Ready(advance.as_mut().poll(cx).is_ready())).await
            };
            assert_eq!((is_over, writer.room().len()), (false, 0), "{machine:?}");
            writer.advance(0).await.unwrap();
            assert_eq!(writer.room().len(), 1000);
            writer.write(&[3]).await.unwrap();
            writer.finish().await.unwrap();
            let (count, bytes) = file.read_at(Vec::with_capacity(5000), 0).await;
            assert_eq!(count.unwrap(), 2001);
            assert_eq!(bytes, [(1000, 1), (1000, 2), (1, 3)].map(|(len, number)| vec![number; len]).concat());
        });
    }
}

/// An update of the access time waits for the journal. The first open may create the file, so it goes through the ring.
#[test]
fn no_read_updates_the_access_time() {
    for machine in machines() {
        let (runtime, root) = (machine.runtime(), tempfile::tempdir().unwrap());
        let (path, world) = (root.path().join("f"), runtime.providers(root.path(), 1).unwrap());
        std::fs::write(&path, "abc").unwrap();
        let adopted = std::fs::File::open(&path).unwrap();
        adopted.set_times(std::fs::FileTimes::new().set_accessed(std::time::UNIX_EPOCH)).unwrap();
        runtime.block_on(async {
            let open = |options| world.storage().open(Path::new("f"), options);
            let by_worker = open(OpenOptions::read_write().create()).await;
            for file in
                [by_worker, open(OpenOptions::read_only()).await, world.storage().file_from(adopted).await]
            {
                assert_eq!(file.unwrap().read_at(vec![0; 3], 0).await.1, b"abc");
            }
        });
        assert_eq!(
            std::fs::metadata(&path).unwrap().accessed().unwrap(),
            std::time::UNIX_EPOCH,
            "{machine:?}"
        );
    }
}
