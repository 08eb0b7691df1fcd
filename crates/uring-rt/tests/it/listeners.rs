//! Several listeners at one address, and sockets from existing descriptors.

use std::io::{ErrorKind, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream as Peer};
use std::os::linux::net::SocketAddrExt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Barrier, Mutex};
use std::time::Duration;

use samestep_provider_traits::{
    File, NetworkProvider, Providers, TaskProvider, TcpListener, TcpStream, TimeProvider, UdpSocket,
};
use samestep_uring_rt::{ListenOptions, run_shards};

use crate::machine::{builders, machines};

const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Each shard listens at the same address, and the kernel distributes the connections.
#[test]
fn shards_serve_one_port_together() {
    const CONNECTIONS: usize = 64;
    for builder in builders() {
        let shared = Arc::new(Mutex::new(ANY_PORT));
        let (all_listen, total) = (Arc::new(Barrier::new(2)), Arc::new(AtomicUsize::new(0)));
        let served = run_shards(2, &builder, move |shard| {
            let shared = Arc::clone(&shared);
            let (all_listen, total) = (Arc::clone(&all_listen), Arc::clone(&total));
            async move {
                let world = shard.providers(".", 1).unwrap();
                let options = ListenOptions::new().reuse_port(true);
                // Shard 0 gets a free port, and shard 1 joins it there.
                if shard.number() == 1 {
                    all_listen.wait();
                }
                let address = *shared.lock().unwrap();
                let listener = world.network().listen(address, options).await.unwrap();
                let address = listener.local_addr().unwrap();
                *shared.lock().unwrap() = address;
                if shard.number() == 0 {
                    all_listen.wait();
                }
                all_listen.wait();
                let network = world.network().clone();
                let client = world.task().spawn("client", async move {
                    for _ in 0..CONNECTIONS / 2 {
                        let stream = network.connect(address).await.unwrap();
                        assert_eq!(stream.read(Vec::with_capacity(8)).await.1, b"served");
                    }
                });
                let mut served = 0;
                while total.load(Ordering::Relaxed) < CONNECTIONS {
                    let accepted = world.time().timeout(Duration::from_millis(5), listener.accept()).await;
                    let Ok(accepted) = accepted else { continue };
                    accepted.unwrap().0.write_all("served").await.0.unwrap();
                    served += 1;
                    total.fetch_add(1, Ordering::Relaxed);
                }
                client.await.unwrap();
                served
            }
        });
        let served = served.unwrap();
        assert_eq!(served.iter().sum::<usize>(), CONNECTIONS, "{served:?}");
        assert!(!served.contains(&0), "one shard served all: {served:?}");
    }
}

/// Two shards are woken for each connection of a shared socket. The one that loses the race must not block.
#[test]
fn shards_share_one_listening_socket() {
    for builder in builders() {
        let socket = Arc::new(std::net::TcpListener::bind(ANY_PORT).unwrap());
        let address = socket.local_addr().unwrap();
        let total = Arc::new(AtomicUsize::new(0));
        let served = run_shards(2, &builder, move |shard| {
            let (socket, total) = (socket.try_clone().unwrap(), Arc::clone(&total));
            async move {
                let world = shard.providers(".", 1).unwrap();
                let listener = world.network().listener_from(socket, ListenOptions::new()).unwrap();
                let flags = listener.with_fd(|fd| Ok(rustix::fs::fcntl_getfl(fd)?)).unwrap();
                assert!(flags.contains(rustix::fs::OFlags::NONBLOCK));
                let network = world.network().clone();
                let client = world.task().spawn("client", async move {
                    for _ in 0..100 {
                        let stream = network.connect(address).await.unwrap();
                        assert_eq!(stream.read(Vec::with_capacity(8)).await.1, b"served");
                    }
                });
                while total.load(Ordering::Relaxed) < 200 {
                    if let Ok(accepted) =
                        world.time().timeout(Duration::from_millis(5), listener.accept()).await
                    {
                        accepted.unwrap().0.write_all("served").await.0.unwrap();
                        total.fetch_add(1, Ordering::Relaxed);
                    }
                }
                client.await.unwrap();
            }
        });
        served.unwrap();
    }
}

/// An idle shard lets the ring check for the next connection. It still notices a backlog, and then needs no ring.
#[test]
fn an_idle_shard_accepts_a_backlog_by_direct_calls() {
    for machine in machines() {
        machine.with_runtime(async |world, runtime| {
            let listener = world.network().bind(ANY_PORT).await.unwrap();
            world.time().timeout(Duration::from_millis(1), listener.accept()).await.unwrap_err();
            (0..100).for_each(|_| drop(Peer::connect(listener.local_addr().unwrap()).unwrap()));
            let turns = runtime.stats().turns;
            for _ in 0..100 {
                listener.accept().await.unwrap();
            }
            let turns = runtime.stats().turns - turns;
            assert!(turns <= 10, "{machine:?}: {turns} turns");
        });
    }
}

/// Without `reuse_port`, an address belongs to one listener.
#[test]
fn address_is_shared_only_with_reuse_port() {
    for machine in machines() {
        machine.world(|world| async move {
            let first = world.network().bind(ANY_PORT).await.unwrap();
            let address = first.local_addr().unwrap();
            let error =
                world.network().listen(address, ListenOptions::new().reuse_port(true)).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::AddrInUse);
        });
    }
}

#[test]
fn adopted_sockets_and_files_work() {
    for machine in machines() {
        machine.world(|world| async move {
            let network = world.network();
            // Non-blocking, like the sockets that some service managers pass on.
            let inherited = std::net::TcpListener::bind(ANY_PORT).unwrap();
            inherited.set_nonblocking(true).unwrap();
            let address = inherited.local_addr().unwrap();
            let listener = network.listener_from(inherited, ListenOptions::new()).unwrap();
            let near = network.stream_from(Peer::connect(address).unwrap()).unwrap();
            let (far, _) = listener.accept().await.unwrap();
            far.write_all("tcp").await.0.unwrap();
            assert_eq!(near.read(Vec::with_capacity(8)).await.1, b"tcp");

            let udp = network.udp_from(std::net::UdpSocket::bind(ANY_PORT).unwrap()).unwrap();
            udp.send_to("udp", udp.local_addr().unwrap()).await.0.unwrap();
            assert_eq!(udp.recv_from(Vec::with_capacity(8)).await.1, b"udp");

            // An abstract name, which has no path.
            let name = format!("samestep-{machine:?}-{}", address.port());
            let name = std::os::unix::net::SocketAddr::from_abstract_name(name).unwrap();
            let bound = std::os::unix::net::UnixListener::bind_addr(&name).unwrap();
            let listener = network.unix_listener_from(bound, ListenOptions::new()).unwrap();
            let connected = std::os::unix::net::UnixStream::connect_addr(&name).unwrap();
            let near = network.unix_stream_from(connected).unwrap();
            let far = listener.accept().await.unwrap();
            far.write_all("unix").await.0.unwrap();
            assert_eq!(near.read(Vec::with_capacity(8)).await.1, b"unix");

            let mut open = tempfile::tempfile().unwrap();
            open.write_all(b"file").unwrap();
            let file = world.storage().file_from(open).await.unwrap();
            assert_eq!(file.read_at(Vec::with_capacity(8), 0).await.1, b"file");
        });
    }
}

#[test]
fn descriptors_of_another_kind_are_refused() {
    for machine in machines() {
        machine.world(|world| async move {
            let file = || tempfile::tempfile().unwrap();
            let udp = || std::net::UdpSocket::bind(ANY_PORT).unwrap();
            let network = world.network();
            let errors = [
                network.listener_from(file(), ListenOptions::new()).unwrap_err(),
                network.listener_from(udp(), ListenOptions::new()).unwrap_err(),
                network.stream_from(udp()).unwrap_err(),
                network.udp_from(std::net::TcpListener::bind(ANY_PORT).unwrap()).unwrap_err(),
                network.unix_stream_from(udp()).unwrap_err(),
                network.unix_datagram_from(file()).unwrap_err(),
            ];
            for error in errors {
                assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
            }
            let log = tempfile::NamedTempFile::new().unwrap();
            let log = std::fs::OpenOptions::new().append(true).open(log.path()).unwrap();
            let error = world.storage().file_from(log).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
        });
    }
}
