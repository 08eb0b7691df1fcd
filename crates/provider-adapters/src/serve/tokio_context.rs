//! A tokio runtime for handlers that expect one.

use std::cell::OnceCell;
use std::future::{Future, poll_fn};
use std::io;
use std::mem::ManuallyDrop;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Mutex;

use samestep_provider_traits::{Providers, TaskProvider, simulator};
use tokio::runtime::{Builder, Handle};
use tokio::sync::Notify;

use super::budget::Budget;
use super::{lock, simulated_runtime};

/// Spawns tasks on a provider, and polls them within the context of a tokio runtime.
#[derive(Clone)]
pub(super) struct TokioContext<K> {
    tasks: K,
    tokio: Rc<Tokio>,
}

struct Tokio {
    handle: Handle,
    /// Stays empty while the caller's runtime serves all needs.
    own: OnceCell<Handle>,
    budget: Budget,
    /// In a simulation, this gives the runtime a turn.
    activity: Option<Rc<Notify>>,
}

/// The runtimes of servers that have ended, each with the process that has its thread.
///
/// They never stop, because their tasks and sockets may still be in use, as in a pool that all shards share. Later
/// servers reuse them.
static SPARE_RUNTIMES: Mutex<Vec<(u32, Handle)>> = Mutex::new(Vec::new());

impl<K: TaskProvider> TokioContext<K> {
    pub(super) fn new(world: &impl Providers<Task = K>) -> io::Result<Self> {
        let (own, activity) = (OnceCell::new(), simulator::current().map(|_| Rc::default()));
        let handle = match (Handle::try_current(), &activity) {
            (Ok(callers), _) => callers,
            (_, Some(activity)) => simulated_runtime::start(world, Rc::clone(activity))?,
            (_, None) => own_runtime(&own)?.clone(),
        };
        let tokio = Rc::new(Tokio { handle, own, budget: Budget::new(), activity });
        Ok(Self { tasks: world.task().clone(), tokio })
    }

    /// Registers `socket` with the server's own runtime. The caller's may lack an I/O driver, and tokio would panic.
    pub(super) fn register(&self, socket: std::net::TcpStream) -> io::Result<tokio::net::TcpStream> {
        let _entered = own_runtime(&self.tokio.own)?.enter();
        socket.set_nonblocking(true)?;
        tokio::net::TcpStream::from_std(socket)
    }

    pub(super) fn spawn(&self, name: &str, future: impl Future + 'static) {
        // The box keeps a large future from being stored twice, before and after it is pinned.
        let future = self.enter(Box::pin(future));
        drop(self.tasks.spawn(name, async { drop(future.await) }));
    }

    pub(super) fn enter<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<K, F> {
        let tokio = Rc::clone(&self.tokio);
        async move {
            let mut future = pin!(future);
            poll_fn(|cx| {
                tokio.activity.iter().for_each(|activity| activity.notify_one());
                let _entered = tokio.handle.enter();
                tokio.budget.poll(cx, |cx| future.as_mut().poll(cx))
            })
            .await
        }
    }
}

impl Drop for Tokio {
    fn drop(&mut self) {
        lock(&SPARE_RUNTIMES).extend(self.own.take().map(|own| (process_id(), own)));
    }
}

/// Returns the runtime in `own`. If there is none, takes a spare one or starts one.
fn own_runtime(own: &OnceCell<Handle>) -> io::Result<&Handle> {
    if let Some(handle) = own.get() {
        return Ok(handle);
    }
    if let Some((_, spare)) = lock(&SPARE_RUNTIMES).pop_if(|(process, _)| *process == process_id()) {
        return Ok(own.get_or_init(|| spare));
    }
    let runtime = ManuallyDrop::new(Builder::new_multi_thread().worker_threads(1).enable_all().build()?);
    Ok(own.get_or_init(|| runtime.handle().clone()))
}

#[expect(
    clippy::disallowed_methods,
    reason = "the child of a fork lacks the threads of its parent's runtimes"
)]
fn process_id() -> u32 {
    std::process::id()
}
