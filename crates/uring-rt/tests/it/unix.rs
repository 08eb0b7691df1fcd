//! Unix sockets, on io_uring and on threads.

use std::cell::Cell;
use std::io::ErrorKind;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{Providers, TaskProvider, TcpStream, TimeProvider};
use samestep_test_support::{kernel, require, size};

use crate::cancel::pause;
use crate::machine::{Machine, machines};

#[test]
fn bytes_arrive_in_order_and_eof_is_reported() {
    for machine in machines() {
        machine.world(|world| async move {
            let root = tempfile::tempdir().unwrap();
            let path = root.path().join("s");
            let listener = world.network().bind_unix(&path).await.unwrap();
            let near = world.network().connect_unix(&path).await.unwrap();
            let far = listener.accept().await.unwrap();
            let sent: Vec<u8> = (0..=250).cycle().take(300_000).collect();
            let writer = {
                let sent = sent.clone();
                world.task().spawn("writer", async move {
                    near.write_all(sent).await.0.unwrap();
                    near.shutdown().await.unwrap();
                    near
                })
            };
            let (outcome, received) = far.read_exact(vec![0; sent.len()]).await;
            outcome.unwrap();
            assert!(received == sent, "{machine:?}");
            assert_eq!(far.read(vec![0; 1]).await.0.unwrap(), 0);
            let near = writer.await.unwrap();
            far.write_all("and back").await.0.unwrap();
            assert_eq!(near.read_exact(vec![0; 8]).await.1, b"and back");
            assert_eq!(near.local_addr().unwrap_err().kind(), ErrorKind::Unsupported);
            far.close().await.unwrap();
            assert_eq!(near.read(vec![0; 1]).await.0.unwrap(), 0);
            listener.close().await.unwrap();
            let error = world.network().connect_unix(&path).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
            let error = world.network().bind_unix(&path).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::AddrInUse);
        });
    }
}

#[test]
fn invalid_socket_paths_are_refused() {
    Machine::Threads.world(|world| async move {
        let long = "x".repeat(108);
        for path in ["", &long, "a\0b"] {
            let error = world.network().connect_unix(Path::new(path)).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{path:?}");
            let error = world.network().bind_unix(Path::new(path)).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{path:?}");
        }
        let error = world.network().connect_unix(Path::new("/nothing/here")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotFound);
    });
}

/// The kernel does not support zero-copy sends on Unix sockets.
#[test]
fn zero_copy_setting_falls_back_to_copying() {
    require!(kernel::io_uring());
    let runtime = Machine::Ring.build(|builder| builder.zero_copy_sends(Some(1)));
    let root = tempfile::tempdir().unwrap();
    let world = runtime.providers(root.path(), 1).unwrap();
    runtime.block_on(async {
        let (one, other) = world.network().unix_pair().unwrap();
        one.write_all(vec![3; 100]).await.0.unwrap();
        assert_eq!(other.read_exact(vec![0; 100]).await.1, [3; 100]);
    });
}

/// Cancelled accepts and reads lose nothing while a client connects and writes.
#[test]
fn cancelled_accepts_and_reads_lose_nothing() {
    for machine in machines() {
        let given_up_min = machine.repetitions() / size(2, 5);
        machine.world(|world| async move {
            let root = tempfile::tempdir().unwrap();
            let path = root.path().join("s");
            let listener = world.network().bind_unix(&path).await.unwrap();
            let client = {
                let world = world.clone();
                world.clone().task().spawn("client", async move {
                    for made in 1_u64.. {
                        world.time().sleep(Duration::from_micros(made % 100)).await;
                        let stream = world.network().connect_unix(&path).await.unwrap();
                        stream.write_all(made.to_le_bytes().to_vec()).await.0.unwrap();
                        let (count, buf) = stream.read(vec![0; 1]).await;
                        assert_eq!(count.unwrap(), 1, "connection {made} was never served");
                        if buf == [1] {
                            return made;
                        }
                    }
                    unreachable!("the server ends it")
                })
            };
            let (mut served, mut given_up) = (0_u64, 0);
            let timeout = Duration::from_micros(20);
            loop {
                let Ok(accepted) = world.time().timeout(timeout, listener.accept()).await else {
                    given_up += 1;
                    continue;
                };
                let stream = accepted.unwrap();
                served += 1;
                let mut number = Vec::new();
                while number.len() < 8 {
                    match world.time().timeout(timeout, stream.read(vec![0; 3])).await {
                        Ok((count, bytes)) => number.extend_from_slice(&bytes[..count.unwrap()]),
                        Err(_) => given_up += 1,
                    }
                }
                assert_eq!(number[..8], served.to_le_bytes(), "connections come in order, and whole");
                let is_last = given_up >= given_up_min;
                stream.write_all(vec![u8::from(is_last)]).await.0.unwrap();
                if is_last {
                    break;
                }
            }
            assert_eq!(client.await.unwrap(), served, "connections served and made");
            let none = world.time().timeout(Duration::from_millis(5), listener.accept()).await;
            none.expect_err("a connection was served twice");
        });
    }
}

/// A datagram whose length depends on its number.
fn datagram(number: u32) -> Vec<u8> {
    number.to_le_bytes().repeat((1 + number % 100) as usize)
}

#[test]
fn datagrams_arrive_whole_and_in_order() {
    for machine in machines() {
        machine.world(|world| async move {
            let root = tempfile::tempdir().unwrap();
            let [one, other] = ["one", "other"].map(|name| root.path().join(name));
            let far = world.network().bind_unix_datagram(&one).unwrap();
            let near = world.network().bind_unix_datagram(&other).unwrap();
            assert_eq!(near.send(vec![1]).await.0.unwrap_err().kind(), ErrorKind::NotConnected);
            // More than the system buffers, so that the sender has to wait.
            let sends = world.task().spawn("sends", async move {
                for number in 0..1000 {
                    let bytes = datagram(number);
                    let len = bytes.len();
                    assert_eq!(near.send_to(bytes, &one).await.0.unwrap(), len);
                }
                near
            });
            for number in 0..1000 {
                let (received, bytes) = far.recv_from(Vec::with_capacity(1000)).await;
                assert_eq!(received.unwrap(), (bytes.len(), Some(other.clone())), "{machine:?}");
                assert_eq!(bytes, datagram(number));
            }
            let near = sends.await.unwrap();
            // Replies to the sender's path. An empty datagram is delivered, too.
            far.send_to(Vec::new(), &other).await.0.unwrap();
            assert_eq!(near.recv_from(vec![7; 4]).await.0.unwrap().0, 0);
            let bytes_max =
                near.with_fd(|fd| Ok(rustix::net::sockopt::socket_send_buffer_size(fd)?)).unwrap();
            let long = near.send_to(vec![0; bytes_max + 1], &root.path().join("one")).await.0;
            assert_eq!(long.unwrap_err().raw_os_error(), Some(libc::EMSGSIZE));
            far.close().await.unwrap();
            let refused = near.send_to(vec![1], &root.path().join("one")).await.0.unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
            assert_eq!(
                near.send_to(vec![1], Path::new("")).await.0.unwrap_err().kind(),
                ErrorKind::InvalidInput
            );
        });
    }
}

#[test]
fn datagrams_reach_their_destination() {
    for machine in machines() {
        machine.world(|world| async move {
            let root = tempfile::tempdir().unwrap();
            let path = root.path().join("s");
            let server = world.network().bind_unix_datagram(&path).unwrap();
            let taken = world.network().bind_unix_datagram(&path).unwrap_err();
            assert_eq!(taken.kind(), ErrorKind::AddrInUse);
            let client = world.network().unix_datagram().unwrap();
            let nobody = client.connect(&root.path().join("nobody")).unwrap_err();
            assert_eq!(nobody.kind(), ErrorKind::NotFound);
            client.connect(&path).unwrap();
            client.send("from nowhere").await.0.unwrap();
            let (received, bytes) = server.recv_from(vec![0; 12]).await;
            assert_eq!((received.unwrap(), &bytes[..]), ((12, None), &b"from nowhere"[..]));

            let (one, other) = world.network().unix_datagram_pair().unwrap();
            one.send("there").await.0.unwrap();
            other.send("and back").await.0.unwrap();
            // Bytes that do not fit are lost.
            assert_eq!(other.recv_from(vec![0; 3]).await.1, b"the");
            assert_eq!(one.recv_from(vec![0; 8]).await.1, b"and back");
            let peer = one.with_fd(|fd| Ok(rustix::net::sockopt::socket_peercred(fd)?)).unwrap();
            assert_eq!(peer.pid, rustix::process::getpid());
            drop(other);
            let gone = one.send(vec![1]).await.0.unwrap_err().kind();
            assert!([ErrorKind::ConnectionRefused, ErrorKind::ConnectionReset].contains(&gone), "{gone}");
        });
    }
}

/// A datagram that is longer than the system's default limit is reported as lost, and the next one is received.
#[test]
fn truncated_datagram_is_reported() {
    for machine in machines() {
        machine.world(|world| async move {
            let root = tempfile::tempdir().unwrap();
            let path = root.path().join("s");
            let far = world.network().bind_unix_datagram(&path).unwrap();
            let near = std::os::unix::net::UnixDatagram::unbound().unwrap();
            // The system doubles this size.
            rustix::net::sockopt::set_socket_send_buffer_size(&near, 200 * 1024).unwrap();
            let longest = 256 * 1024;
            near.send_to(&vec![1; longest], &path).unwrap();
            let (received, bytes) = far.recv_from(Vec::with_capacity(300_000)).await;
            assert_eq!((received.unwrap().0, bytes.len()), (longest, longest));
            near.send_to(&vec![1; longest + 1], &path).unwrap();
            let lost = far.recv_from(vec![0; 10]).await.0.unwrap_err();
            assert_eq!(lost.kind(), ErrorKind::InvalidData);
            near.send_to(b"next", &path).unwrap();
            assert_eq!(far.recv_from(vec![0; 4]).await.1, b"next");
        });
    }
}

/// Cancelled receives lose no datagram.
#[test]
fn cancelled_datagram_receives_lose_nothing() {
    for machine in machines() {
        let given_up_min = machine.repetitions() / size(2, 10);
        machine.world(|world| async move {
            let (one, other) = world.network().unix_datagram_pair().unwrap();
            let (time, given_up) = (world.time().clone(), Rc::new(Cell::new(0)));
            let sends = world.task().spawn("sends", {
                let given_up = Rc::clone(&given_up);
                async move {
                    let mut sent = 0_u64;
                    while given_up.get() < given_up_min {
                        pause(&time, sent, &given_up).await;
                        other.send(sent.to_le_bytes().to_vec()).await.0.unwrap();
                        sent += 1;
                    }
                    other.send(u64::MAX.to_le_bytes().to_vec()).await.0.unwrap();
                    sent
                }
            });
            let (mut received, timeout) = (0_u64, Duration::from_micros(20));
            loop {
                match world.time().timeout(timeout, one.recv_from(vec![0; 8])).await {
                    Ok((_, bytes)) if bytes == u64::MAX.to_le_bytes() => break,
                    Ok((_, bytes)) => {
                        assert_eq!(bytes, received.to_le_bytes());
                        received += 1;
                    }
                    Err(_) => given_up.set(given_up.get() + 1),
                }
            }
            assert_eq!(sends.await.unwrap(), received);
        });
    }
}

/// The kernel has no event for free space in the backlog of a listener, or in a receiver that is not connected.
#[test]
fn a_full_socket_at_a_path_is_awaited_without_spinning() {
    for machine in machines() {
        machine.with_runtime(async |world, runtime| {
            let root = tempfile::tempdir().unwrap();
            let (streams, datagrams) = (root.path().join("streams"), root.path().join("datagrams"));
            let listener = std::os::unix::net::UnixListener::bind(&streams).unwrap();
            rustix::net::listen(&listener, 0).unwrap();
            let _first = std::os::unix::net::UnixStream::connect(&streams).unwrap();
            let receiver = std::os::unix::net::UnixDatagram::bind(&datagrams).unwrap();
            let sender = world.network().unix_datagram().unwrap();
            while world
                .time()
                .timeout(Duration::from_millis(5), sender.send_to("x", &datagrams))
                .await
                .is_ok()
            {}

            let connect = world.task().spawn("connects", world.network().connect_unix(&streams));
            let send = world.task().spawn("sends", sender.send_to("x", &datagrams));
            let (before, start) = (runtime.stats().turns, world.time().now());
            world.time().sleep(Duration::from_millis(50)).await;
            // Each call retries ten times in its first 50 ms, and a timer takes up to three turns.
            let retries_max = 2 * (10 + (world.time().now() - start).as_millis() / 50);
            let turns = runtime.stats().turns - before;
            assert!(u128::from(turns) <= 3 * retries_max + 10, "{machine:?}: {turns} turns");
            listener.accept().unwrap();
            receiver.recv(&mut [0]).unwrap();
            connect.await.unwrap().unwrap();
            send.await.unwrap().0.unwrap();
        });
    }
}
