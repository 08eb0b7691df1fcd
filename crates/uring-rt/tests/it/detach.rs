//! The operating system's socket under a stream: taking it out, and its timeouts.

use std::io::{self, ErrorKind, Write};
use std::net::TcpStream as Peer;
use std::time::Duration;

use rustix::net::sockopt;
use samestep_provider_traits::{NetworkProvider, Providers, TcpListener, TcpStream};
use samestep_uring_rt::{UringProviders, UringStream};

use crate::machine::machines;

async fn connection(world: &UringProviders) -> (UringStream, Peer) {
    let listener = world.network().bind_to("127.0.0.1:0").await.unwrap();
    let peer = Peer::connect(listener.local_addr().unwrap()).unwrap();
    (listener.accept().await.unwrap().0, peer)
}

/// The first round detaches after a single receive. The second one has a multishot receive in flight.
#[test]
fn a_detached_socket_continues_after_the_bytes_that_were_received_in_advance() {
    for machine in machines() {
        machine.world(|world| async move {
            for earlier_messages in [0, 2] {
                let (stream, mut peer) = connection(&world).await;
                for _ in 0..earlier_messages {
                    peer.write_all(b"x").unwrap();
                    stream.read_exact(vec![0; 1]).await.0.unwrap();
                }
                peer.write_all(b"one ").unwrap();
                assert_eq!(stream.read_exact(vec![0; 1]).await.1, b"o");
                peer.write_all(b"two ").unwrap();

                let (mut socket, unread) = stream.detach().await.unwrap();
                assert_eq!(stream.write("late").await.0.unwrap_err().kind(), ErrorKind::NotConnected);
                drop(stream);
                peer.write_all(b"three").unwrap();
                peer.shutdown(std::net::Shutdown::Write).unwrap();
                let rest = String::from_utf8(unread).unwrap() + &io::read_to_string(&socket).unwrap();
                assert_eq!(rest, "ne two three", "{machine:?}");

                socket.write_all(b"back").unwrap();
                drop(socket);
                assert_eq!(io::read_to_string(peer).unwrap(), "back");
            }
        });
    }
}

#[test]
fn a_closed_stream_cannot_be_detached() {
    for machine in machines() {
        machine.world(|world| async move {
            let (stream, _peer) = connection(&world).await;
            stream.clone().close().await.unwrap();
            assert!(stream.detach().await.is_none());
        });
    }
}

#[test]
fn keep_alive_gives_up_after_its_timeout() {
    for machine in machines() {
        machine.world(|world| async move {
            let (stream, _peer) = connection(&world).await;
            let seconds_after = |timeout| {
                stream.set_keep_alive(timeout);
                let kernel_timeout = stream.with_fd(|fd| {
                    let probes = sockopt::tcp_keepintvl(fd)? * sockopt::tcp_keepcnt(fd)?;
                    Ok(sockopt::socket_keepalive(fd)?.then_some(sockopt::tcp_keepidle(fd)? + probes))
                });
                kernel_timeout.unwrap().map(|timeout| timeout.as_secs())
            };
            assert_eq!(seconds_after(Some(Duration::from_secs(60))), Some(60));
            assert_eq!(seconds_after(Some(Duration::ZERO)), Some(4));
            assert_eq!(seconds_after(Some(Duration::MAX)), Some(4 * 32_767));
            assert_eq!(seconds_after(None), None);
        });
    }
}

#[test]
fn the_user_timeout_stays_in_the_range_of_the_kernel() {
    for machine in machines() {
        machine.world(|world| async move {
            let (stream, _peer) = connection(&world).await;
            stream.set_user_timeout(Duration::ZERO);
            assert_eq!(stream.with_fd(|fd| Ok(sockopt::tcp_user_timeout(fd)?)).unwrap(), 1);
            stream.set_user_timeout(Duration::MAX);
            assert_eq!(stream.with_fd(|fd| Ok(sockopt::tcp_user_timeout(fd)?)).unwrap(), u32::MAX / 2);
        });
    }
}
