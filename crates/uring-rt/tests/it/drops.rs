//! A dropped handle is closed when the drop returns, even if an operation was in flight. No test here lets the event
//! loop turn after the drop.

use std::io::ErrorKind;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, Providers, StorageProvider, TcpListener, TcpStream, TimeProvider,
    UdpSocket,
};
use samestep_test_support::{fork, wait_until};
use samestep_uring_rt::UringProviders;

use crate::machine::{ANY_PORT, connection, is_readable, machines};

/// The name under which `/proc` lists the target of a descriptor.
fn target(fd: BorrowedFd<'_>) -> std::io::Result<PathBuf> {
    std::fs::read_link(format!("/proc/self/fd/{}", fd.as_raw_fd()))
}

fn is_open(target: &PathBuf) -> bool {
    let mut targets =
        std::fs::read_dir("/proc/self/fd").unwrap().flat_map(|fd| std::fs::read_link(fd?.path()));
    targets.any(|open| open == *target)
}

/// Starts a call, lets the ring take its operation, and drops the call.
async fn abandon<T>(world: &UringProviders, call: impl Future<Output = T>) {
    assert!(world.time().timeout(Duration::ZERO, call).await.is_err());
}

#[test]
fn dropped_sockets_are_closed() {
    for machine in machines() {
        machine.world(|world| async move {
            let (stream, peer) = connection(&world).await;
            abandon(&world, stream.read(vec![0; 1])).await;
            drop(stream);
            wait_until("the peer sees the end", || is_readable(&peer));

            let listener = world.network().bind(ANY_PORT).await.unwrap();
            let name = listener.with_fd(target).unwrap();
            abandon(&world, listener.accept()).await;
            drop(listener);
            assert!(!is_open(&name), "{machine:?}");

            let socket = world.network().bind_udp(ANY_PORT).await.unwrap();
            let name = socket.with_fd(target).unwrap();
            abandon(&world, socket.recv_from(vec![0; 1])).await;
            drop(socket);
            assert!(!is_open(&name), "{machine:?}");
        });
    }
}

#[test]
fn a_stream_that_is_dropped_after_block_on_is_closed() {
    for machine in machines() {
        let runtime = machine.runtime();
        let world = runtime.providers(".", 1).unwrap();
        let (stream, peer) = runtime.block_on(connection(&world));
        runtime.block_on(abandon(&world, stream.read(vec![0; 1])));
        drop(stream);
        wait_until("the peer sees the end", || is_readable(&peer));
    }
}

#[test]
fn a_dropped_pipe_is_closed() {
    for machine in machines() {
        machine.world(|world| async move {
            let mut command = Command::new("cat");
            let mut child =
                world.process().spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped())).unwrap();
            let name = std::fs::read_link(format!("/proc/{}/fd/1", child.id())).unwrap();
            let stdout = child.stdout.take().unwrap();
            abandon(&world, stdout.read(vec![0; 1])).await;
            drop(stdout);
            assert!(!is_open(&name), "{machine:?}");
            child.wait().await.unwrap();
        });
    }
}

/// Linux refuses to execute a file that is open for writing.
#[test]
fn a_dropped_file_is_closed() {
    for machine in machines() {
        let (runtime, root) = (machine.runtime(), tempfile::tempdir().unwrap());
        let world = runtime.providers(root.path(), 1).unwrap();
        let path = root.path().canonicalize().unwrap().join("job");
        runtime.block_on(async {
            let file =
                world.storage().open("job".as_ref(), OpenOptions::read_write().create_new()).await.unwrap();
            file.write_all_and_sync("#!/bin/sh\n", 0).await.0.unwrap();
            assert!(is_open(&path));
            drop(file);
            assert!(!is_open(&path), "{machine:?}");
        });
    }
}

#[test]
fn a_forked_child_does_not_release_a_lock() {
    fork::isolated(|| {
        for machine in machines() {
            machine.world(|world| async move {
                let lock = || world.storage().lock("LOCK".as_ref());
                let _held = fork::drop_in_child(lock().await.unwrap());
                assert_eq!(lock().await.unwrap_err().kind(), ErrorKind::WouldBlock);
            });
        }
    });
}
