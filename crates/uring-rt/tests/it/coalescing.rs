//! Short writes of one poll share their packets, and none is left behind.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream as StdStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::net::sockopt::{set_tcp_cork, set_tcp_nodelay, tcp_cork, tcp_nodelay};
use samestep_provider_traits::{
    NetworkProvider, Providers, TaskProvider, TcpListener, TcpStream, TimeProvider,
};
use samestep_test_support::{HANG_TIMEOUT, wait_until};
use samestep_uring_rt::{UringProviders, UringStream};

use crate::machine::{ANY_PORT, Machine, drivers};

/// The kernel sends held bytes itself after 200 ms, so a slow machine repeats the attempt.
#[test]
fn a_reply_leaves_at_the_end_of_its_poll_and_keeps_the_options() {
    for machine in drivers() {
        for has_nodelay in [true, false] {
            machine.world(|world| async move {
                until_seen(&world, async || {
                    let (server, client) = pipelined(&world).await;
                    server.with_fd(|fd| Ok(set_tcp_nodelay(fd, has_nodelay)?)).unwrap();
                    server.write_all("1").await.0.unwrap();
                    let before = arrived(&client);
                    world.task().yield_now().await;
                    let options = server.with_fd(|fd| Ok((tcp_nodelay(fd)?, tcp_cork(fd)?))).unwrap();
                    assert_eq!(options, (has_nodelay, false), "{machine:?}");
                    [before, arrived(&client)] == [0, 1]
                })
                .await;
            });
        }
    }
}

#[test]
fn a_lone_reply_does_not_wait_and_a_head_waits_for_its_body() {
    for machine in drivers() {
        machine.world(|world| async move {
            until_seen(&world, async || {
                let (server, client) = first_request(&world).await;
                server.read(vec![0; 1]).await.0.unwrap();
                let mut counts = Vec::new();
                for writes in [1, 1, 2, 2] {
                    for _ in 0..writes {
                        server.write_all("x").await.0.unwrap();
                        counts.push(arrived(&client));
                    }
                    world.task().yield_now().await;
                }
                counts == [1, 2, 3, 4, 4, 6]
            })
            .await;
        });
    }
}

#[test]
fn a_first_reply_does_not_wait_for_unread_bytes() {
    for machine in drivers() {
        machine.world(|world| async move {
            until_seen(&world, async || {
                let (server, client) = first_request(&world).await;
                server.write_all("1").await.0.unwrap();
                arrived(&client) == 1
            })
            .await;
        });
    }
}

/// The kernel would send the reply after 200 ms.
#[test]
fn a_held_reply_leaves_while_its_task_computes() {
    for machine in drivers() {
        machine.world(|world| async move {
            until_seen(&world, async || {
                let (server, mut client) = pipelined(&world).await;
                let began = world.time().now();
                server.write_all("1").await.0.unwrap();
                client.read_exact(&mut [0]).unwrap();
                world.time().now() - began < Duration::from_millis(150)
            })
            .await;
        });
    }
}

/// The server has unread bytes in its socket, so its exit resets the connection.
#[test]
#[expect(clippy::disallowed_methods, reason = "the test passes an address to its own child process")]
fn a_held_reply_precedes_an_exit() {
    const TEST: &str = "coalescing::a_held_reply_precedes_an_exit";
    const PEER: &str = "SAMESTEP_TEST_PEER";
    if let Ok(peer) = std::env::var(PEER) {
        Machine::Threads.world(|world| async move {
            let stream = world.network().connect(peer.parse().unwrap()).await.unwrap();
            let unread = || stream.with_fd(|fd| Ok(rustix::io::ioctl_fionread(fd)?)).unwrap();
            wait_until("the peer has sent a byte", || unread() > 0);
            for reply in ["1", "2"] {
                stream.write_all(reply).await.0.unwrap();
            }
            world.task().yield_now().await;
            stream.write_all("3").await.0.unwrap();
            std::process::exit(7);
        });
    }
    let listener = std::net::TcpListener::bind(ANY_PORT).unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", TEST]).env(PEER, listener.local_addr().unwrap().to_string());
    let mut child = child.stdout(Stdio::null()).spawn().unwrap();
    let (mut peer, _) = listener.accept().unwrap();
    peer.write_all(b"x").unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(7));
    let mut replies = Vec::new();
    assert_eq!(peer.read_to_end(&mut replies).unwrap_err().kind(), ErrorKind::ConnectionReset);
    assert_eq!(replies, b"123");
}

#[test]
fn a_held_reply_precedes_a_reset() {
    for machine in drivers() {
        for is_dropped in [true, false] {
            machine.world(|world| async move {
                let (server, mut client) = pipelined(&world).await;
                server.write_all("no").await.0.unwrap();
                if is_dropped {
                    drop(server);
                } else {
                    server.reset().await.unwrap();
                }
                let mut reply = Vec::new();
                assert_eq!(client.read_to_end(&mut reply).unwrap_err().kind(), ErrorKind::ConnectionReset);
                assert_eq!(reply, b"no", "{machine:?}");
            });
        }
    }
}

#[test]
fn the_cork_of_the_user_stays() {
    for machine in drivers() {
        machine.world(|world| async move {
            let (server, _client) = pipelined(&world).await;
            server.with_fd(|fd| Ok(set_tcp_cork(fd, true)?)).unwrap();
            server.write_all("1").await.0.unwrap();
            world.task().yield_now().await;
            assert!(server.with_fd(|fd| Ok(tcp_cork(fd)?)).unwrap(), "{machine:?}");
        });
    }
}

async fn until_seen(world: &UringProviders, attempt: impl AsyncFn() -> bool) {
    while !attempt().await {
        assert!(world.time().now() < HANG_TIMEOUT, "no attempt has shown the expected packets");
        world.time().sleep(Duration::from_millis(10)).await;
    }
}

/// Like [`first_request`], but the server has made two writes in its last poll. So it holds its next write back.
async fn pipelined(world: &UringProviders) -> (UringStream, StdStream) {
    let (server, mut client) = first_request(world).await;
    for _ in 0..2 {
        server.write_all("-").await.0.unwrap();
    }
    world.task().yield_now().await;
    client.read_exact(&mut [0; 2]).unwrap();
    (server, client)
}

/// Returns a server that has received two requests of one byte, and has read the first.
async fn first_request(world: &UringProviders) -> (UringStream, StdStream) {
    let listener = world.network().bind(ANY_PORT).await.unwrap();
    let mut client = StdStream::connect(listener.local_addr().unwrap()).unwrap();
    client.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
    client.write_all(b"ab").unwrap();
    let (server, _) = listener.accept().await.unwrap();
    server.read(vec![0; 1]).await.0.unwrap();
    (server, client)
}

/// Returns the number of bytes that have reached the client. Loopback delivers a packet within the call that sends it,
/// unless the processor is busy.
fn arrived(client: &StdStream) -> u64 {
    rustix::io::ioctl_fionread(client).unwrap()
}
