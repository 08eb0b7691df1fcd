//! The addresses and locks that a killed process leaves in use.

use std::future::pending;
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, Providers, StorageProvider, TaskProvider, TcpListener, TcpStream,
    TimeProvider, UdpSocket,
};
use samestep_test_support::{HANG_TIMEOUT, kernel, require, size};
use samestep_uring_rt::Runtime;

use crate::machine::Machine;

const ANY_PORT: &str = "127.0.0.1:0";
/// Set in the process that will be killed. It runs the same test, and holds the addresses.
const HOLDS: &str = "SAMESTEP_TEST_HOLDS";

/// The kernel releases the sockets of a ring slightly after the process has ended. A restarted process can still bind
/// them.
#[test]
fn restarted_process_can_bind_its_addresses() {
    const TEST: &str = "killed::restarted_process_can_bind_its_addresses";
    require!(kernel::io_uring());
    if is_to_be_killed() {
        Machine::Ring.world(hold_addresses);
        unreachable!("the parent kills this process");
    }
    for _ in 0..size(3, 10) {
        let mut holds = Command::new(std::env::current_exe().unwrap());
        holds.args(["--exact", TEST, "--nocapture"]).env(HOLDS, "yes").stdout(Stdio::piped());
        let mut process = Killed(holds.spawn().unwrap());
        let lines = BufReader::new(process.0.stdout.take().unwrap()).lines().map(Result::unwrap);
        let mut held = lines.filter_map(|line| line.strip_prefix("holds ")?.parse::<SocketAddr>().ok());
        let [listens, receives] = [held.next().unwrap(), held.next().unwrap()];
        drop(process);
        Machine::Ring.world(|world| async move {
            let network = world.network();
            assert_eq!(bind_when_free(&world, || network.bind(listens)).await.local_addr().unwrap(), listens);
            let socket = bind_when_free(&world, || network.bind_udp(receives)).await;
            assert_eq!(socket.local_addr().unwrap(), receives);
        });
    }
}

/// An address that is really in use causes an error, after retries of one second.
#[test]
fn bind_retries_an_address_in_use_for_a_second() {
    require!(kernel::io_uring());
    Machine::Ring.world(|world| async move {
        let listener = world.network().bind(ANY_PORT.parse().unwrap()).await.unwrap();
        let address = listener.local_addr().unwrap();
        let begun = world.time().now();
        assert_eq!(world.network().bind(address).await.unwrap_err().kind(), ErrorKind::AddrInUse);
        assert!(world.time().now() - begun >= Duration::from_secs(1));

        let again = world.task().spawn("again", {
            let world = world.clone();
            async move { bind_when_free(&world, || world.network().bind(address)).await }
        });
        world.task().yield_now().await;
        listener.close().await.unwrap();
        assert_eq!(again.await.unwrap().local_addr().unwrap(), address);
    });
}

/// The ring of a killed process keeps the lock's fence for some milliseconds.
#[test]
#[expect(clippy::disallowed_methods, reason = "the test passes a directory to its own child process")]
fn restarted_process_gets_its_lock_at_the_first_try() {
    const TEST: &str = "killed::restarted_process_gets_its_lock_at_the_first_try";
    require!(kernel::io_uring());
    let runtime = Machine::Ring.runtime();
    let lock = |root: &std::path::Path| {
        runtime.block_on(runtime.providers(root, 7).unwrap().storage().lock("LOCK".as_ref()))
    };
    if let Some(root) = std::env::var_os(HOLDS) {
        let _held = lock(root.as_ref()).unwrap();
        println!("\nholds");
        runtime.block_on(pending::<()>());
    }
    let root = tempfile::tempdir().unwrap();
    let mut holds = Command::new(std::env::current_exe().unwrap());
    holds.args(["--exact", TEST, "--nocapture"]).env(HOLDS, root.path()).stdout(Stdio::piped());
    let mut process = Killed(holds.spawn().unwrap());
    assert!(BufReader::new(process.0.stdout.take().unwrap()).lines().any(|line| line.unwrap() == "holds"));
    assert_eq!(lock(root.path()).unwrap_err().kind(), ErrorKind::WouldBlock);
    drop(process);
    lock(root.path()).unwrap();
}

/// A write to a full pipe stays in flight until the test reads.
#[test]
fn the_next_holder_of_a_lock_waits_for_a_write_in_flight() {
    require!(kernel::io_uring());
    Machine::Ring.world(|world| async move {
        let lock = || world.storage().lock("LOCK".as_ref());
        let (mut reader, writer) = io::pipe().unwrap();
        let (held, pipe) = (lock().await.unwrap(), world.storage().file_from(writer).await.unwrap());
        let capacity = pipe.write_at(vec![0; 4 << 20], 0).await.0.unwrap();
        let write = world.task().spawn("write", pipe.write_at(vec![0; 1], 0));
        world.task().yield_now().await;
        drop(held);
        let mut successor = Box::pin(lock());
        assert!(world.time().timeout(Duration::from_millis(30), &mut successor).await.is_err());
        io::Read::read_exact(&mut reader, &mut vec![0; capacity]).unwrap();
        successor.await.unwrap();
        write.await.unwrap().0.unwrap();
    });
}

#[test]
fn a_dropped_lock_waits_for_the_writes_of_other_shards_and_an_unlocked_one_does_not() {
    require!(kernel::io_uring());
    let (root, runtimes) = (tempfile::tempdir().unwrap(), [(); 2].map(|()| Machine::Ring.runtime()));
    let [locker, writer] = runtimes.each_ref().map(|runtime| runtime.providers(root.path(), 7).unwrap());
    let lock = |name: &str| locker.storage().lock(name.as_ref());
    let [unlocked, dropped] = ["unlocked", "dropped"].map(|name| runtimes[0].block_on(lock(name)).unwrap());
    let (mut reader, pipe) = io::pipe().unwrap();
    let (capacity, write) = runtimes[1].block_on(async {
        let pipe = writer.storage().file_from(pipe).await.unwrap();
        let capacity = pipe.write_at(vec![0; 4 << 20], 0).await.0.unwrap();
        let write = writer.task().spawn("write", pipe.write_at(vec![0; 1], 0));
        writer.task().yield_now().await;
        (capacity, write)
    });
    locker.storage().unlock(unlocked);
    runtimes[0].block_on(lock("unlocked")).unwrap();
    drop(dropped);
    let mut successor = Box::pin(lock("dropped"));
    assert!(runtimes[0].block_on(locker.time().timeout(Duration::from_millis(30), &mut successor)).is_err());
    io::Read::read_exact(&mut reader, &mut vec![0; capacity]).unwrap();
    runtimes[1].block_on(write).unwrap().0.unwrap();
    runtimes[0].block_on(successor).unwrap();
}

/// The kernel lists the files in the table of each ring.
#[test]
fn each_ring_that_writes_keeps_the_fence_of_a_lock_until_its_release() {
    require!(kernel::io_uring());
    samestep_test_support::fork::isolated(|| {
        let rings_with_fence = || {
            let infos = std::fs::read_dir("/proc/self/fdinfo").unwrap();
            let infos = infos.filter_map(|entry| std::fs::read_to_string(entry.unwrap().path()).ok());
            infos.filter(|info| info.contains("THE-LOCK")).count()
        };
        let root = tempfile::tempdir().unwrap();
        let write = |runtime: &Runtime| {
            let world = runtime.providers(root.path(), 7).unwrap();
            let file =
                runtime.block_on(world.storage().open("f".as_ref(), OpenOptions::read_write().create()));
            runtime.block_on(file.unwrap().write_at("x", 0)).0.unwrap();
        };
        let [earlier, locker] = [(); 2].map(|()| Machine::Ring.runtime());
        let world = locker.providers(root.path(), 7).unwrap();
        let lock = locker.block_on(world.storage().lock("THE-LOCK".as_ref())).unwrap();
        let later = Machine::Ring.runtime();
        [&earlier, &later].into_iter().for_each(write);
        assert_eq!(rings_with_fence(), 3);
        drop(lock);
        [&earlier, &later].into_iter().for_each(write);
        assert_eq!(rings_with_fence(), 0);
    });
}

/// The peer never reads, so the last send of the killed process lasts until TCP gives up.
#[test]
#[expect(clippy::disallowed_methods, reason = "the test passes a directory to its own child process")]
fn a_zero_copy_send_keeps_no_lock_of_a_killed_process() {
    const TEST: &str = "killed::a_zero_copy_send_keeps_no_lock_of_a_killed_process";
    require!(kernel::io_uring());
    let runtime = Machine::Ring.build(|builder| builder.zero_copy_sends(Some(1)));
    if let Some(root) = std::env::var_os(HOLDS) {
        let world = runtime.providers(root, 7).unwrap();
        runtime.block_on(async {
            let _held = world.storage().lock("LOCK".as_ref()).await.unwrap();
            let listener = world.network().bind(ANY_PORT.parse().unwrap()).await.unwrap();
            println!("\nholds {}", listener.local_addr().unwrap());
            let (stream, _) = listener.accept().await.unwrap();
            loop {
                stream.write_all(vec![1; 256 << 10]).await.0.unwrap();
            }
        });
    }
    let root = tempfile::tempdir().unwrap();
    let mut holds = Command::new(std::env::current_exe().unwrap());
    holds.args(["--exact", TEST, "--nocapture"]).env(HOLDS, root.path()).stdout(Stdio::piped());
    let mut process = Killed(holds.spawn().unwrap());
    let mut lines = BufReader::new(process.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let address: SocketAddr = lines.find_map(|line| line.strip_prefix("holds ")?.parse().ok()).unwrap();
    let peer = std::net::TcpStream::connect(address).unwrap();
    peer.peek(&mut [0]).unwrap();
    drop(process);
    runtime.block_on(runtime.providers(root.path(), 7).unwrap().storage().lock("LOCK".as_ref())).unwrap();
}

/// Calls `bind` until it succeeds. On a slow machine a call may fail, but only after retries of one second.
async fn bind_when_free<T, Fut: Future<Output = io::Result<T>>>(
    world: &impl Providers,
    bind: impl Fn() -> Fut,
) -> T {
    let give_up = world.time().now() + HANG_TIMEOUT;
    loop {
        let begun = world.time().now();
        match bind().await {
            Ok(socket) => return socket,
            Err(error) => assert!(error.kind() == ErrorKind::AddrInUse && begun < give_up, "{error}"),
        }
        assert!(world.time().now() - begun >= Duration::from_secs(1), "the bind was not retried");
    }
}

#[expect(clippy::disallowed_methods, reason = "the test marks its own child process")]
fn is_to_be_killed() -> bool {
    std::env::var_os(HOLDS).is_some()
}

async fn hold_addresses(world: impl Providers) {
    let listener = world.network().bind(ANY_PORT.parse().unwrap()).await.unwrap();
    let socket = world.network().bind_udp(ANY_PORT.parse().unwrap()).await.unwrap();
    let addresses = [listener.local_addr().unwrap(), socket.local_addr().unwrap()];
    let receives = world.task().spawn("receive", async move { drop(socket.recv_from(vec![0; 8]).await) });
    let accepts = world.task().spawn("accept", async move { drop(listener.accept().await) });
    world.task().yield_now().await;
    for address in addresses {
        println!("\nholds {address}");
    }
    let () = pending().await;
    drop((receives, accepts));
}

/// A child process that is killed and reaped when this is dropped.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}
