//! Buffer ownership while operations are in flight, on rings that complete them late and in odd ways.

use std::cell::Cell;
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Waker};
use std::time::Duration;

use proptest::prelude::*;
use samestep_provider_traits::{
    File, GuardedBuf, IoBuf, NetworkProvider, OpenOptions, Providers, StorageProvider, TaskProvider,
    TcpListener, TcpStream, TimeProvider, UdpSocket,
};
use samestep_test_support::{HANG_TIMEOUT, size};

use super::{runtime, world};
use crate::sys::{Faults, Seen};
use crate::{DmaBuffer, ShutdownError, UringProviders};

const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// An operation, and whether its future is dropped before it ends.
#[derive(Clone, Copy, Debug)]
struct Step {
    action: Action,
    is_dropped: bool,
    /// Turns of the event loop before the drop.
    turns: u8,
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Read,
    Write,
    WriteAndSync,
    SyncData,
    SyncAll,
    Allocate,
    SetLen,
    Metadata,
    Open,
    Rename,
    List,
    Send,
    SendZeroCopy,
    Receive,
    Accept,
    Connect,
    SendTo,
    ReceiveFrom,
    Sleep,
    ReadArena,
    WriteArena,
    Deallocate,
    HardLink,
    Dir,
    AcceptUnix,
    ConnectUnix,
    SendUnix,
    ReceiveUnix,
    SendUnixDatagram,
    ReceiveUnixDatagram,
    ReadShared,
}

const ALL: [Action; 31] = [
    Action::Read,
    Action::Write,
    Action::WriteAndSync,
    Action::SyncData,
    Action::SyncAll,
    Action::Allocate,
    Action::SetLen,
    Action::Metadata,
    Action::Open,
    Action::Rename,
    Action::List,
    Action::Send,
    Action::SendZeroCopy,
    Action::Receive,
    Action::Accept,
    Action::Connect,
    Action::SendTo,
    Action::ReceiveFrom,
    Action::Sleep,
    Action::ReadArena,
    Action::WriteArena,
    Action::Deallocate,
    Action::HardLink,
    Action::Dir,
    Action::AcceptUnix,
    Action::ConnectUnix,
    Action::SendUnix,
    Action::ReceiveUnix,
    Action::SendUnixDatagram,
    Action::ReceiveUnixDatagram,
    Action::ReadShared,
];

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = (prop::sample::select(&ALL[..]), any::<bool>(), 0..6_u8);
    let step = step.prop_map(|(action, is_dropped, turns)| Step { action, is_dropped, turns });
    prop::collection::vec(step, 1..40)
}

/// Polls `future` to its end, or drops it after some turns of the event loop. A future that waits for a peer is dropped
/// after a timeout.
async fn perform<F: Future>(world: &UringProviders, step: Step, future: F) {
    let mut future = Box::pin(future);
    if !step.is_dropped {
        let _ = world.time().timeout(Duration::from_millis(8), future.as_mut()).await;
        return;
    }
    let mut cx = Context::from_waker(Waker::noop());
    let _ = future.as_mut().poll(&mut cx);
    for _ in 0..step.turns {
        world.task().yield_now().await;
    }
}

/// The files and sockets that the steps use.
struct Resources {
    file: crate::UringFile,
    listener: crate::UringListener,
    near: crate::UringStream,
    far: crate::UringStream,
    socket: crate::UringSocket,
    unix_path: std::path::PathBuf,
    unix_listener: crate::UringUnixListener,
    unix: (crate::UringUnixStream, crate::UringUnixStream),
    datagrams: (crate::UringUnixDatagram, crate::UringUnixDatagram),
}

async fn do_step(
    world: &UringProviders,
    resources: &Resources,
    freed: &Rc<Cell<usize>>,
    number: usize,
    step: Step,
) {
    let filling = u8::try_from(number % 200).unwrap() + 1;
    let guarded = |len| GuardedBuf::new(len, filling, freed);
    let (storage, file) = (world.storage(), &resources.file);
    let address = resources.listener.local_addr().unwrap();
    match step.action {
        Action::Read => perform(world, step, file.read_at(guarded(700), 100)).await,
        Action::Write => perform(world, step, file.write_all_at(guarded(300), 300 * number as u64)).await,
        Action::WriteAndSync => {
            perform(world, step, file.write_all_and_sync(guarded(300), 300 * number as u64)).await;
        }
        Action::SyncData => perform(world, step, file.sync_data()).await,
        Action::SyncAll => perform(world, step, file.sync_all()).await,
        Action::Allocate => perform(world, step, file.allocate(10_000)).await,
        Action::SetLen => perform(world, step, file.set_len(15_000)).await,
        Action::Metadata => perform(world, step, file.metadata()).await,
        Action::Open => {
            perform(world, step, storage.open(Path::new("g"), OpenOptions::read_write().create())).await;
        }
        Action::Rename => perform(world, step, storage.rename(Path::new("g"), Path::new("h"))).await,
        Action::List => perform(world, step, storage.list(Path::new(""))).await,
        Action::Send => perform(world, step, resources.near.write(guarded(900))).await,
        Action::SendZeroCopy => perform(world, step, resources.near.write(guarded(2500))).await,
        Action::Receive => perform(world, step, resources.far.read(guarded(80))).await,
        Action::Accept => perform(world, step, resources.listener.accept()).await,
        Action::Connect => perform(world, step, world.network().connect(address)).await,
        Action::SendTo => {
            let to = resources.socket.local_addr().unwrap();
            perform(world, step, resources.socket.send_to(guarded(50), to)).await;
        }
        Action::ReceiveFrom => perform(world, step, resources.socket.recv_from(guarded(50))).await,
        Action::Sleep => perform(world, step, world.time().sleep(Duration::from_micros(500))).await,
        Action::ReadArena => perform(world, step, file.read_at(storage.alloc_dma(700), 100)).await,
        Action::WriteArena => {
            let mut buf = storage.alloc_dma(300);
            buf.fill(filling);
            perform(world, step, file.write_all_at(buf, 300 * number as u64)).await;
        }
        Action::AcceptUnix => perform(world, step, resources.unix_listener.accept()).await,
        Action::ConnectUnix => {
            perform(world, step, world.network().connect_unix(&resources.unix_path)).await;
        }
        Action::SendUnix => perform(world, step, resources.unix.0.write(guarded(2500))).await,
        Action::ReceiveUnix => perform(world, step, resources.unix.1.read(guarded(80))).await,
        Action::SendUnixDatagram => perform(world, step, resources.datagrams.0.send(guarded(90))).await,
        Action::ReceiveUnixDatagram => {
            perform(world, step, resources.datagrams.1.recv_from(guarded(80))).await;
        }
        Action::ReadShared => perform(world, step, file.read_shared(50..1700)).await,
        Action::Deallocate => perform(world, step, file.deallocate(1000..9000)).await,
        Action::HardLink => perform(world, step, storage.hard_link(Path::new("f"), Path::new("l"))).await,
        Action::Dir => {
            perform(world, step, storage.create_dir_all(Path::new("d"))).await;
            perform(world, step, storage.remove_dir(Path::new("d"))).await;
        }
    }
    check_arena(storage);
}

/// The number of tracked buffers that these steps pass to operations.
fn buffers(steps: &[Step]) -> usize {
    let has_one = |step: &&Step| {
        let action = step.action;
        matches!(
            action,
            Action::Read | Action::Write | Action::WriteAndSync | Action::Send | Action::SendZeroCopy
        ) || matches!(action, Action::SendUnix | Action::ReceiveUnix)
            || matches!(action, Action::SendUnixDatagram | Action::ReceiveUnixDatagram)
            || matches!(action, Action::Receive | Action::SendTo | Action::ReceiveFrom)
    };
    steps.iter().filter(has_one).count()
}

/// Overwrites all free memory of the arena. If an operation's buffer was returned too early, this would end up in the
/// file, or a read would overwrite it.
fn check_arena(storage: &crate::UringStorage) {
    let free: Vec<_> = std::iter::repeat_with(|| storage.alloc_dma(1))
        .take_while(DmaBuffer::is_in_arena)
        .map(|mut buffer| {
            buffer.fill(GuardedBuf::POISON);
            buffer
        })
        .collect();
    assert!(free.iter().all(|buffer| buffer[..] == [GuardedBuf::POISON]));
}

/// The file has only bytes that a write's buffer held while the write was in flight.
fn check_file(root: &Path) {
    let stored = std::fs::read(root.join("f")).unwrap();
    assert!(!stored.contains(&GuardedBuf::POISON), "a buffer was freed while a write read it");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(size(24, 120)))]

    /// Every operation is finished or dropped at any time, in any order. Each buffer is freed once the runtime is gone,
    /// and never before the kernel has finished with it.
    #[test]
    fn every_operation_releases_its_buffers(steps in steps(), seed in any::<u64>()) {
        let root = tempfile::tempdir().unwrap();
        let freed = Rc::new(Cell::new(0));
        let (runtime, _) = runtime(Faults::new(seed), HANG_TIMEOUT);
        let world = runtime.providers(root.path(), seed).unwrap();
        runtime.block_on(async {
            let file = world.storage().open(Path::new("f"), OpenOptions::read_write().create()).await.unwrap();
            let listener = world.network().bind(ANY_PORT).await.unwrap();
            let near = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
            let (far, _) = listener.accept().await.unwrap();
            let socket = world.network().bind_udp(ANY_PORT).await.unwrap();
            let unix_path = root.path().join("s");
            let unix_listener = world.network().bind_unix(&unix_path).await.unwrap();
            let unix = world.network().unix_pair().unwrap();
            let datagrams = world.network().unix_datagram_pair().unwrap();
            let resources =
                Resources { file, listener, near, far, socket, unix_path, unix_listener, unix, datagrams };
            for (number, step) in steps.iter().enumerate() {
                do_step(&world, &resources, &freed, number, *step).await;
            }
        });
        prop_assert_eq!(runtime.stats().completions_unknown, 0);
        drop(world);
        let core = Rc::downgrade(runtime.core());
        prop_assert_eq!(runtime.shutdown(), Ok(()));
        prop_assert!(core.upgrade().is_none(), "something still holds the runtime");
        prop_assert_eq!(freed.get(), buffers(&steps));
        check_file(root.path());
    }
}

/// If accepts are cancelled while connections arrive, each connection is still served once.
#[test]
fn no_connection_is_lost_on_a_hostile_ring() {
    for seed in 0..8 {
        let served = world(Faults::new(seed), |world| async move {
            let listener = world.network().bind(ANY_PORT).await.unwrap();
            let address = listener.local_addr().unwrap();
            let client = {
                let world = world.clone();
                world.clone().task().spawn("client", async move {
                    for number in 0..30_u8 {
                        let stream = world.network().connect(address).await.unwrap();
                        stream.write_all(vec![number]).await.0.unwrap();
                        let (count, _) = stream.read(vec![0; 1]).await;
                        assert_eq!(count.unwrap(), 1, "connection {number} was not served");
                    }
                })
            };
            for number in 0..30_u8 {
                let (stream, _) = loop {
                    let accept = world.time().timeout(Duration::from_micros(50), listener.accept());
                    if let Ok(accepted) = accept.await {
                        break accepted.unwrap();
                    }
                };
                let buf = loop {
                    let read = world.time().timeout(Duration::from_micros(50), stream.read(vec![0; 1]));
                    if let Ok((count, buf)) = read.await {
                        assert_eq!(count.unwrap(), 1);
                        break buf;
                    }
                };
                assert_eq!(buf, [number]);
                stream.write_all(buf).await.0.unwrap();
            }
            client.await.unwrap();
        });
        served.unwrap();
    }
}

/// Bytes arrive completely and in order, although receives are short, end early and find no buffer.
#[test]
fn no_byte_is_lost_on_a_hostile_ring() {
    for seed in 0..6 {
        let kept = world(Faults::new(seed), |world| async move {
            let listener = world.network().bind(ANY_PORT).await.unwrap();
            let near = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
            let (far, _) = listener.accept().await.unwrap();
            let sent: Vec<u8> = (0..=250).cycle().take(20_000).collect();
            let writer = {
                let sent = sent.clone();
                world.task().spawn("writer", async move {
                    near.write_all(sent).await.0.unwrap();
                    near.shutdown().await.unwrap();
                })
            };
            let mut received = Vec::new();
            loop {
                let read = world.time().timeout(Duration::from_micros(30), far.read(Vec::with_capacity(37)));
                match read.await {
                    Ok((Ok(0), _)) => break,
                    Ok((count, buf)) => {
                        assert_eq!(count.unwrap(), buf.len());
                        received.extend(buf);
                    }
                    Err(_) => {}
                }
            }
            assert!(received == sent, "other bytes arrived than were sent");
            writer.await.unwrap();
        });
        kept.unwrap();
    }
}

/// A kernel that misses cancellations delays the close of a socket, but does not prevent it.
#[test]
fn sockets_are_closed_though_cancellations_are_missed() {
    for seed in 0..5 {
        let closed = world(Faults { missed_cancel_rate: 200, ..Faults::new(seed) }, |world| async move {
            let (network, time) = (world.network(), world.time());
            let listener = network.bind(ANY_PORT).await.unwrap();
            let socket = network.bind_udp(ANY_PORT).await.unwrap();
            let pause = Duration::from_millis(1);
            time.timeout(pause, listener.accept()).await.map(|_| ()).unwrap_err();
            time.timeout(pause, socket.recv_from(vec![0; 8])).await.map(|_| ()).unwrap_err();
            let closed = async {
                listener.close().await.unwrap();
                socket.close().await.unwrap();
            };
            time.timeout(HANG_TIMEOUT, closed).await.unwrap();
        });
        closed.unwrap();
    }
}

/// If the cancellation of a dropped stream's receive is missed, it is repeated when bytes arrive.
#[test]
fn a_dropped_stream_is_closed_though_a_cancellation_is_missed() {
    let is_repeated = |seed| {
        let uncancellable = Faults { missed_cancel_rate: 200, multishot_end_rate: 0, ..Faults::new(seed) };
        let (root, (runtime, [main, _])) =
            (tempfile::tempdir().unwrap(), runtime(uncancellable, HANG_TIMEOUT));
        let world = runtime.providers(root.path(), seed).unwrap();
        let cancels = || main.borrow().iter().filter(|seen| **seen == Seen::Pushed("cancel")).count();
        let has_repeated = runtime.block_on(async {
            let (near, far) = world.network().unix_pair().unwrap();
            world.time().timeout(Duration::ZERO, near.read(vec![0; 1])).await.unwrap_err();
            drop(near);
            // This fails if the first cancellation was not missed.
            let _ = far.write(vec![1]).await;
            // The mock ring makes progress only when it is entered.
            let enters = runtime.stats().enters;
            while runtime.stats().enters < enters + 50 {
                world.time().sleep(Duration::from_micros(200)).await;
            }
            cancels() > 1
        });
        runtime.shutdown().unwrap();
        has_repeated
    };
    assert!((0..20).any(is_repeated), "a missed cancellation is never repeated");
}

/// If no operation completes, the shutdown gives up in time. It reports the number in flight, and frees none of their
/// buffers.
#[test]
fn undrained_operations_are_leaked_and_reported() {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("f"), [1; 4096]).unwrap();
    let freed = Rc::new(Cell::new(0));
    let stuck = Faults { is_stuck: true, ..Faults::new(1) };
    let (runtime, _) = runtime(stuck, Duration::from_millis(120));
    let world = runtime.providers(root.path(), 1).unwrap();
    runtime.block_on(async {
        let socket = world.network().bind_udp(ANY_PORT).await.unwrap();
        let to = socket.local_addr().unwrap();
        for _ in 0..3 {
            let mut send = pin!(socket.send_to(GuardedBuf::new(10, 1, &freed), to));
            assert!(send.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        world.task().yield_now().await;
    });
    drop(world);
    let error = runtime.shutdown().unwrap_err();
    assert_eq!(error, ShutdownError::StillInFlight { operations: 3, waited: Duration::from_millis(120) });
    assert_eq!(freed.get(), 0, "a buffer was freed that the kernel may write to");
}

/// A zero-copy send keeps its buffer until the kernel's notification. The earlier completion has only the number of
/// sent bytes.
#[test]
fn a_zero_copy_send_keeps_its_buffer_until_the_notification() {
    for seed in 0..10 {
        let kept = world(Faults { short_socket_rate: 0, ..Faults::new(seed) }, |world| async move {
            let listener = world.network().bind(ANY_PORT).await.unwrap();
            let near = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
            let (far, _) = listener.accept().await.unwrap();
            let (count, buf) = near.write(vec![7; 5000]).await;
            assert_eq!((count.unwrap(), buf.len()), (5000, 5000));
            let (outcome, buf) = far.read_exact(vec![0; 5000]).await;
            outcome.unwrap();
            assert!(buf.as_bytes().iter().all(|byte| *byte == 7));
        });
        kept.unwrap();
    }
}
