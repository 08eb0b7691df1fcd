//! More waiting operations than a ring has entries or the driver has threads, and peers that do not respond.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use rustix::fs::{CWD, FileType, Mode, mknodat};
use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, Providers, StorageProvider, TaskProvider, TcpListener, TcpStream,
    TimeProvider, UdpSocket,
};
use samestep_test_support::HANG_TIMEOUT;

use crate::machine::{is_full, machines, spend_budget, until};

/// Idle connections block neither other connections nor files, even on small rings.
#[test]
fn idle_connections_do_not_stop_the_shard() {
    const CONNECTIONS: usize = 200;
    for machine in machines() {
        let runtime = machine.build(|builder| builder.ring_entries(4));
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("file"), "text").unwrap();
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let pairs: Vec<_> = (0..CONNECTIONS).map(|_| world.network().unix_pair().unwrap()).collect();
            let mut reads: Vec<_> =
                pairs.iter().map(|(near, _)| world.task().spawn("idle", near.read(vec![0; 8]))).collect();
            let served = async {
                let file = world.storage().open("file".as_ref(), OpenOptions::read_only()).await.unwrap();
                assert_eq!(file.read_at(vec![0; 8], 0).await.0.unwrap(), 4);
                // All at once, so that there are more completions than the completion queue holds.
                for (number, (_, far)) in pairs.iter().enumerate() {
                    far.write_all(number.to_ne_bytes().to_vec()).await.0.unwrap();
                }
                for (number, read) in reads.drain(..).enumerate() {
                    let (count, bytes) = read.await.unwrap();
                    assert_eq!((count.unwrap(), bytes), (8, number.to_ne_bytes().to_vec()));
                }
            };
            let served = world.time().timeout(HANG_TIMEOUT, served).await;
            assert!(served.is_ok(), "{machine:?}: the shard is blocked");
        });
        runtime.shutdown().unwrap();
    }
}

/// Opening a pipe that has no other end never completes, and does not block other files.
#[test]
fn files_that_never_open_do_not_stop_others() {
    const PIPES: usize = 12;
    for machine in machines() {
        let runtime = machine.runtime();
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("file"), "text").unwrap();
        let pipes: Vec<_> = (0..PIPES).map(|number| root.path().join(format!("pipe{number}"))).collect();
        for pipe in &pipes {
            mknodat(CWD, pipe, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
        }
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let (storage, time) = (world.storage(), world.time());
            for pipe in &pipes {
                let name = Path::new(pipe.file_name().unwrap());
                let open = storage.open(name, OpenOptions::read_only());
                // io_uring opens it at once. On the threads driver, a thread waits for the other end.
                let _ = time.timeout(Duration::from_millis(1), open).await;
            }
            let read = async {
                let file = storage.open(Path::new("file"), OpenOptions::read_only()).await.unwrap();
                assert_eq!(file.read_at(Vec::with_capacity(8), 0).await.1, b"text");
            };
            assert!(time.timeout(HANG_TIMEOUT, read).await.is_ok(), "{machine:?}: no file opens");
        });
        // Opening a pipe for both directions never blocks, and releases those that wait for the other end.
        let other_ends: Vec<_> = pipes
            .iter()
            .map(|pipe| std::fs::OpenOptions::new().read(true).write(true).open(pipe).unwrap())
            .collect();
        runtime.shutdown().unwrap();
        drop(other_ends);
    }
}

/// If a peer does not read, the connection can still be closed, and a blocked write ends.
#[test]
fn a_connection_is_closed_though_the_peer_does_not_read() {
    for machine in machines() {
        machine.world(|world| async move {
            let (near, _far) = world.network().unix_pair().unwrap();
            let writer = near.clone();
            let write = async move { writer.write_all(vec![1; 32 << 20]).await.0 };
            let writing = world.task().spawn("writing", write);
            until(&world, "the socket is full", || near.with_fd(|fd| Ok(is_full(fd))).unwrap()).await;
            let closed = async {
                near.close().await.unwrap();
                writing.await.unwrap().unwrap_err();
            };
            assert!(world.time().timeout(HANG_TIMEOUT, closed).await.is_ok(), "{machine:?}");
        });
    }
}

/// A zero-copy send keeps its buffer until the peer has received the bytes. A close does not wait for that.
#[test]
fn a_connection_is_closed_though_the_peer_does_not_take_a_zero_copy_send() {
    for machine in machines() {
        let root = tempfile::tempdir().unwrap();
        let runtime = machine.build(|builder| builder.zero_copy_sends(Some(1)));
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let listener = world.network().bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
            let near = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
            let (far, _) = listener.accept().await.unwrap();
            // Otherwise the kernel chooses the size, and could take the whole write.
            near.with_fd(|fd| Ok(rustix::net::sockopt::set_socket_send_buffer_size(fd, 64 << 10)?)).unwrap();
            let writer = near.clone();
            let write = async move { writer.write_all(vec![1; 32 << 20]).await.0 };
            let writing = world.task().spawn("writing", write);
            until(&world, "the socket is full", || near.with_fd(|fd| Ok(is_full(fd))).unwrap()).await;
            let closed = world.time().timeout(HANG_TIMEOUT, near.close()).await;
            assert!(closed.is_ok(), "{machine:?}");
            // This resets the connection, which releases the buffer.
            drop(far);
            writing.await.unwrap().unwrap_err();
        });
        runtime.shutdown().unwrap();
    }
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A write that another handle starts during a close fails. It does not reach the socket that is opened next.
#[test]
fn write_during_a_close_fails() {
    for machine in machines() {
        machine.world(|world| async move {
            let (near, _far) = world.network().unix_pair().unwrap();
            let read = world.time().timeout(Duration::ZERO, near.read(vec![0; 1])).await;
            read.unwrap_err();
            let woken = Arc::new(Woken::default());
            let waker = Waker::from(Arc::clone(&woken));
            let mut cx = Context::from_waker(&waker);
            let mut close = Box::pin(near.clone().close());
            assert!(close.as_mut().poll(&mut cx).is_pending());
            // The receive of the read ends, and the close could go on.
            until(&world, "the close is woken", || woken.0.load(Ordering::Relaxed)).await;
            // Too long for a plain system call, so the ring gets it when this task waits.
            let mut write = Box::pin(near.write(vec![1; 100_000]));
            assert!(write.as_mut().poll(&mut cx).is_pending());
            let is_closed = close.as_mut().poll(&mut cx).is_ready();
            let _next = world.network().unix_pair().unwrap();
            let error = write.await.0.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::BrokenPipe, "{machine:?}");
            assert!(!is_closed, "{machine:?}");
            close.await.unwrap();
        });
    }
}

/// A task that waits for a datagram does not keep its socket open. Its call fails.
#[test]
fn a_datagram_socket_is_closed_though_a_task_receives() {
    for machine in machines() {
        machine.with_runtime(async |world, runtime| {
            for is_dropped in [false, true] {
                let socket = world.network().bind_udp("127.0.0.1:0".parse().unwrap()).await.unwrap();
                let address = socket.local_addr().unwrap();
                let receiving = world.task().spawn("receives", socket.recv_from(vec![0; 8]));
                until(&world, "the task waits", || runtime.tasks().iter().all(|task| !task.is_ready)).await;
                let closed = async {
                    if is_dropped {
                        drop(socket);
                    } else {
                        socket.close().await.unwrap();
                    }
                    let error = receiving.await.unwrap().0.unwrap_err();
                    assert_eq!(error.kind(), ErrorKind::NotConnected);
                    world.network().bind_udp(address).await.unwrap();
                };
                let closed = world.time().timeout(HANG_TIMEOUT, closed).await;
                assert!(closed.is_ok(), "{machine:?}, dropped: {is_dropped}");
            }
        });
    }
}

/// A datagram whose send has just begun is sent, though its socket is closed at once.
#[test]
fn a_last_datagram_is_sent_before_the_close() {
    for machine in machines() {
        machine.world(|world| async move {
            let any_port = "127.0.0.1:0".parse().unwrap();
            let far = world.network().bind_udp(any_port).await.unwrap();
            for is_dropped in [false, true] {
                let socket = world.network().bind_udp(any_port).await.unwrap();
                let mut send = Box::pin(socket.send_to("last", far.local_addr().unwrap()));
                // Without a budget, the send goes through the ring.
                spend_budget(&world);
                assert!(send.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
                if is_dropped {
                    // It may or may not be sent. The close ends in both cases.
                    drop(send);
                    socket.close().await.unwrap();
                } else {
                    socket.close().await.unwrap();
                    assert_eq!(send.await.0.unwrap(), 4, "{machine:?}");
                    assert_eq!(far.recv_from(vec![0; 4]).await.1, b"last");
                }
            }
        });
    }
}

/// If the peer closes without reading its answer, shutting down the connection is not an error.
#[test]
fn a_connection_that_was_reset_is_shut_down_without_error() {
    for machine in machines() {
        machine.world(|world| async move {
            let listener = world.network().bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
            let peer = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (stream, _) = listener.accept().await.unwrap();
            stream.write_all("an unread answer").await.0.unwrap();
            // Ensures that the answer has arrived. Closing then resets the connection.
            peer.peek(&mut [0; 1]).unwrap();
            drop(peer);
            // This read returns the reset.
            stream.read(vec![0; 1]).await.0.unwrap_err();
            stream.shutdown().await.unwrap();
            stream.close().await.unwrap();
        });
    }
}

/// A read that is polled once finds bytes that have arrived, and a loop of such reads lets other tasks run.
#[test]
fn read_polled_once_finds_arrived_bytes() {
    for machine in machines() {
        machine.world(|world| async move {
            let (near, far) = world.network().unix_pair().unwrap();
            let try_read = || world.time().timeout(Duration::ZERO, near.read(Vec::with_capacity(8)));
            try_read().await.unwrap_err();
            far.write_all("here").await.0.unwrap();
            assert_eq!(try_read().await.unwrap().1, b"here", "{machine:?}");
            let later = world.task().spawn("later", async move { far.write_all("later").await.0 });
            let mut attempts = 0;
            while try_read().await.is_err() {
                attempts += 1;
                assert!(attempts < 10_000, "{machine:?}: the writer never runs");
            }
            later.await.unwrap().unwrap();
        });
    }
}

/// Bytes arrive even if a task is always ready, so that the shard never sleeps.
#[test]
fn a_busy_shard_still_receives() {
    for machine in machines() {
        machine.world(|world| async move {
            let (near, mut peer) = std::os::unix::net::UnixStream::pair().unwrap();
            let near = world.network().unix_stream_from(near).unwrap();
            // A timeout of zero polls the read and runs one turn of the loop.
            let read = || world.time().timeout(Duration::ZERO, near.read(vec![0; 1]));
            read().await.unwrap_err();
            std::io::Write::write_all(&mut peer, &[1]).unwrap();
            let give_up = world.time().now() + HANG_TIMEOUT;
            while read().await.is_err() {
                assert!(world.time().now() < give_up, "{machine:?} never checks its sockets");
            }
        });
    }
}

/// A sleep that a timer ends is a wait that succeeded, and no call to repeat.
#[test]
fn timer_wake_ups_are_not_counted_as_retries() {
    for machine in machines() {
        let runtime = machine.runtime();
        let world = runtime.providers("/", 1).unwrap();
        runtime.block_on(async {
            while runtime.stats().parks < 20 {
                world.time().sleep(Duration::from_millis(2)).await;
            }
        });
        let stats = runtime.stats();
        assert!(stats.enters_retried < stats.parks / 2, "{machine:?}: {stats:?}");
    }
}
