//! Cancels calls many times, and checks that nothing is lost or leaked.

use std::cell::Cell;
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{
    NetworkProvider, Providers, TaskProvider, TcpListener, TcpStream, TimeProvider,
};
use samestep_test_support::{HANG_TIMEOUT, kernel, require};

use crate::machine::{Machine, machines, until};

const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Cancels accepts while a client connects.
fn cancel_accepts(machine: Machine, given_up_min: usize) {
    machine.world(|world| async move {
        let listener = world.network().bind(ANY_PORT).await.unwrap();
        let address = listener.local_addr().unwrap();
        let time = world.time().clone();
        let client = {
            let world = world.clone();
            world.clone().task().spawn("client", async move {
                let mut made = 0_u64;
                // The server notifies the client after enough cancellations.
                loop {
                    world.time().sleep(Duration::from_micros(made % 100)).await;
                    let stream = world.network().connect(address).await.unwrap();
                    made += 1;
                    let (count, buf) = stream.read(vec![0; 1]).await;
                    assert_eq!(count.unwrap(), 1, "connection {made} was never served");
                    if buf == [1] {
                        return made;
                    }
                }
            })
        };
        let (mut served, mut given_up) = (0_u64, 0);
        loop {
            match time.timeout(Duration::from_micros(20), listener.accept()).await {
                Ok(accepted) => {
                    served += 1;
                    let is_last = given_up >= given_up_min;
                    accepted.unwrap().0.write_all(vec![u8::from(is_last)]).await.0.unwrap();
                    if is_last {
                        break;
                    }
                }
                Err(_) => given_up += 1,
            }
        }
        assert_eq!(client.await.unwrap(), served, "connections served and made");
        assert!(given_up >= given_up_min);
        let none = time.timeout(Duration::from_millis(5), listener.accept()).await;
        none.expect_err("a connection was served twice");
    });
}

/// The number of open sockets of this process.
fn sockets() -> usize {
    let targets = std::fs::read_dir("/proc/self/fd").unwrap().flat_map(|fd| std::fs::read_link(fd?.path()));
    targets.filter(|target| target.to_string_lossy().starts_with("socket:")).count()
}

/// Other tests open sockets too, so this one runs again in a process of its own.
#[test]
fn cancelled_accepts_lose_no_connection_and_no_descriptor() {
    const TEST: &str = "cancel::cancelled_accepts_lose_no_connection_and_no_descriptor";
    const IS_ALONE: &str = "SAMESTEP_TEST_IS_ALONE";
    #[expect(clippy::disallowed_methods, reason = "the test marks its own child process")]
    let is_alone = std::env::var_os(IS_ALONE).is_some();
    if is_alone {
        for machine in machines() {
            let before = sockets();
            cancel_accepts(machine, machine.repetitions());
            assert_eq!(sockets(), before, "{machine:?}");
        }
    } else {
        let mut command = Command::new(std::env::current_exe().unwrap());
        let output = command.args(["--exact", TEST]).env(IS_ALONE, "1").stderr(Stdio::inherit()).output();
        let stdout = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(stdout.contains("test result: ok. 1 passed"), "{stdout}");
    }
}

#[test]
fn cancelled_receives_lose_no_byte_and_no_buffer() {
    for machine in machines() {
        let runtime = machine.runtime();
        let root = tempfile::tempdir().unwrap();
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(cancel_receives(world, machine.repetitions()));
        assert_eq!(runtime.stats().receive_buffers_out, 0, "buffers of the ring were lost");
        assert_eq!(runtime.stats().completions_unknown, 0);
        runtime.shutdown().unwrap();
    }
}

async fn cancel_receives(world: impl Providers, given_up_min: usize) {
    let listener = world.network().bind(ANY_PORT).await.unwrap();
    let near = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
    let (far, _) = listener.accept().await.unwrap();
    let given_up = Rc::new(Cell::new(0));
    let writer = {
        let (world, given_up) = (world.clone(), Rc::clone(&given_up));
        world.clone().task().spawn("writer", async move {
            let mut sent = 0_u64;
            while given_up.get() < given_up_min {
                near.write_all(sent.to_le_bytes().to_vec()).await.0.unwrap();
                sent += 1;
                pause(world.time(), sent, &given_up).await;
            }
            near.shutdown().await.unwrap();
            sent
        })
    };
    let mut received = Vec::new();
    loop {
        match world.time().timeout(Duration::from_micros(20), far.read(Vec::with_capacity(5))).await {
            Ok((count, bytes)) => {
                count.unwrap();
                if bytes.is_empty() {
                    break;
                }
                received.extend(bytes);
            }
            Err(_) => given_up.set(given_up.get() + 1),
        }
    }
    let sent = writer.await.unwrap();
    let expected: Vec<u8> = (0..sent).flat_map(u64::to_le_bytes).collect();
    assert!(received == expected, "other bytes came than were sent");
}

/// Pauses a sender for a time that varies with the number of messages. After every fourth, the pause lasts until a
/// receive has timed out: on a slow machine, each receive would otherwise find a message.
pub(crate) async fn pause(time: &impl TimeProvider, sent: u64, given_up: &Cell<usize>) {
    let before = given_up.get();
    time.sleep(Duration::from_micros(sent % 150)).await;
    while sent.is_multiple_of(4) && given_up.get() == before {
        time.sleep(Duration::from_micros(20)).await;
    }
}

/// If a listener is dropped after a cancelled accept, connections that were not accepted are reset.
#[test]
fn unaccepted_connections_are_reset() {
    for machine in machines() {
        machine.with_runtime(async |world, runtime| {
            let listener = world.network().bind(ANY_PORT).await.unwrap();
            world.time().timeout(Duration::ZERO, listener.accept()).await.unwrap_err();
            let completions = runtime.stats().completions;
            let near = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let near = world.network().stream_from(near).unwrap();
            until(&world, "the accept completes", || runtime.stats().completions > completions).await;
            drop(listener);
            let read = world.time().timeout(HANG_TIMEOUT, near.read(vec![0; 1])).await;
            let (outcome, _) = read.expect("the connection hangs");
            let is_gone = matches!(outcome, Ok(0)) || outcome.is_err();
            assert!(is_gone, "{outcome:?}");
        });
    }
}

/// A shutdown does not wait for peers or timers.
#[test]
fn shutdown_does_not_wait_for_peers_or_timers() {
    for machine in machines() {
        let runtime = machine.runtime();
        let root = tempfile::tempdir().unwrap();
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let listener = world.network().bind(ANY_PORT).await.unwrap();
            let near = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
            let (far, _) = listener.accept().await.unwrap();
            for stream in [near, far] {
                drop(world.task().spawn("reader", async move { drop(stream.read(vec![0; 10]).await) }));
            }
            drop(world.task().spawn("acceptor", async move { drop(listener.accept().await) }));
            let time = world.time().clone();
            drop(world.task().spawn("sleeper", async move { time.sleep(Duration::from_secs(3600)).await }));
            let waiting = || runtime.tasks().iter().filter(|task| !task.is_ready).count();
            until(&world, "all tasks wait", || waiting() == 4).await;
        });
        runtime.shutdown().unwrap();
    }
}

/// A read at the end of a stream sets the buffer's length to zero.
#[test]
fn read_at_eof_empties_its_buffer() {
    for machine in machines() {
        machine.world(|world| async move {
            let listener = world.network().bind(ANY_PORT).await.unwrap();
            let near = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
            let (far, _) = listener.accept().await.unwrap();
            far.write_all(vec![1, 2]).await.0.unwrap();
            far.shutdown().await.unwrap();
            let (outcome, bytes) = near.read(vec![7; 5]).await;
            assert_eq!((outcome.unwrap(), &bytes[..]), (2, &[1, 2][..]));
            for _ in 0..2 {
                let (outcome, bytes) = near.read(vec![7; 5]).await;
                assert_eq!((outcome.unwrap(), &bytes[..]), (0, &[][..]), "{machine:?}");
            }
        });
    }
}

/// More completions arrive than the queue holds while a task computes. The kernel keeps the others, and the event loop
/// fetches them even if it never sleeps.
#[test]
fn completion_queue_overflow_loses_nothing() {
    require!(kernel::io_uring());
    let runtime = Machine::OneRing.build(|builder| builder.ring_entries(1));
    let root = tempfile::tempdir().unwrap();
    let world = runtime.providers(root.path(), 1).unwrap();
    runtime.block_on(async {
        let pairs: Vec<_> = (0..60).map(|_| world.network().unix_pair().unwrap()).collect();
        for (near, _) in &pairs {
            // From here on, the kernel receives.
            world.time().timeout(Duration::ZERO, near.read(vec![0; 1])).await.unwrap_err();
        }
        for (_, far) in &pairs {
            far.write_all("x").await.0.unwrap();
        }
        let received = async {
            for (near, _) in &pairs {
                near.read_exact(vec![0; 1]).await.0.unwrap();
            }
        };
        let mut received = std::pin::pin!(received);
        // The task is always ready, so the loop checks its rings and never sleeps.
        let give_up = world.time().now() + HANG_TIMEOUT;
        loop {
            let polled =
                std::future::poll_fn(|cx| std::task::Poll::Ready(received.as_mut().poll(cx).is_ready()));
            if polled.await {
                break;
            }
            assert!(world.time().now() < give_up, "completions wait in the kernel and are never fetched");
            world.task().yield_now().await;
        }
    });
    let stats = runtime.stats();
    assert!(stats.overflows > 0, "the queue never was full: {stats:?}");
    assert_eq!(stats.completions_unknown, 0);
    runtime.shutdown().unwrap();
}
