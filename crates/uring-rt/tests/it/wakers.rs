//! The destructor of another executor's waker can run any code, so no call may drop one while the shard is borrowed.

use std::cell::RefCell;
use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, Providers, StorageProvider, TaskProvider, TcpListener, TcpStream,
    TimeProvider, UdpSocket,
};
use samestep_uring_rt::{Shard, UringProviders};

use crate::machine::{ANY_PORT, builders, connection, run_on_one};

type Call = Pin<Box<dyn Future<Output = ()>>>;

thread_local! {
    /// The calls that the waker drops. A waker must be `Send`, so it cannot hold them.
    static OWNED: RefCell<Vec<Call>> = const { RefCell::new(Vec::new()) };
}

struct Owner;

impl Wake for Owner {
    fn wake(self: Arc<Self>) {
        drop(self);
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        drop(OWNED.try_with(RefCell::take));
    }
}

fn call(future: impl Future + 'static) -> Call {
    Box::pin(async { drop(future.await) })
}

/// Returns whether the call is still pending.
fn poll(call: &mut Call, waker: &Waker) -> bool {
    call.as_mut().poll(&mut Context::from_waker(waker)).is_pending()
}

/// One call for each place that keeps a waker.
async fn calls(shard: &Shard, world: &UringProviders) -> Vec<Call> {
    let file = world.storage().open("file".as_ref(), OpenOptions::read_write().create()).await.unwrap();
    let (stream, peer) = connection(world).await;
    let (listener, socket) = (world.network().bind(ANY_PORT).await, world.network().bind_udp(ANY_PORT).await);
    let (listener, socket, caller) = (listener.unwrap(), socket.unwrap(), shard.caller());
    let group = caller.service_group("group", 1);
    vec![
        call(file.write_at(vec![1; 10], 0)),
        call(file.sync_data()),
        call(file.metadata()),
        call(file.read_shared(1 << 20..2 << 20)),
        call(world.storage().list(".".as_ref())),
        call(world.network().connect(listener.local_addr().unwrap())),
        call(async move { (stream.read(vec![0; 1]).await, peer) }),
        call(async move { listener.accept().await }),
        call(async move { socket.recv_from(vec![0; 1]).await }),
        call(world.time().sleep(Duration::from_secs(3600))),
        call(world.task().spawn("idle", pending::<()>())),
        call(shard.submit_to(0, pending::<()>)),
        call(caller.submit_in(&group, 0, pending::<()>)),
        call(caller.submit_in(&group, 0, pending::<()>)),
    ]
}

#[test]
fn a_waker_may_own_calls_in_flight() {
    let program = async |shard: Shard| {
        let root = tempfile::tempdir().unwrap();
        let world = shard.providers(root.path(), 1).unwrap();
        for is_replaced in [false, true] {
            for mut tested in calls(&shard, &world).await {
                let mut owned = calls(&shard, &world).await;
                owned.retain_mut(|call| poll(call, Waker::noop()));
                OWNED.set(owned);
                if poll(&mut tested, &Waker::from(Arc::new(Owner))) && is_replaced {
                    poll(&mut tested, Waker::noop());
                }
                drop(tested);
                drop(OWNED.take());
            }
        }
    };
    for builder in builders() {
        run_on_one(0, 1, &builder, program).unwrap();
    }
}
