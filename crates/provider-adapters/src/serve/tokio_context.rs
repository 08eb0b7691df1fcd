//! A tokio runtime for handlers that expect one.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::rc::Rc;

use hyper::rt::Executor;
use samestep_provider_traits::TaskProvider;
use tokio::runtime::{Builder, Handle, Runtime};

/// Spawns tasks on a provider, and polls them within the context of a tokio runtime.
#[derive(Clone)]
pub(super) struct TokioContext<K> {
    tasks: K,
    tokio: Rc<Tokio>,
}

struct Tokio {
    handle: Handle,
    /// `None` if the caller's runtime is used.
    own: Option<Runtime>,
}

impl<K: TaskProvider> TokioContext<K> {
    pub(super) fn new(tasks: K) -> io::Result<Self> {
        let tokio = if let Ok(handle) = Handle::try_current() {
            Tokio { handle, own: None }
        } else {
            let own = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
            Tokio { handle: own.handle().clone(), own: Some(own) }
        };
        Ok(Self { tasks, tokio: Rc::new(tokio) })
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
                let _entered = tokio.handle.enter();
                future.as_mut().poll(cx)
            })
            .await
        }
    }
}

impl<K: TaskProvider, F: Future + 'static> Executor<F> for TokioContext<K> {
    fn execute(&self, future: F) {
        self.spawn("http stream", future);
    }
}

impl Drop for Tokio {
    /// A plain drop would block this thread until tokio's blocking jobs have ended.
    fn drop(&mut self) {
        self.own.take().into_iter().for_each(Runtime::shutdown_background);
    }
}
