//! The tasks of one HTTP/2 connection.

use std::cell::Cell;
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyper::rt::Executor;
use samestep_provider_traits::{TaskProvider, TimeProvider};
use tracing::debug;

use super::activity::{Activity, Guard};
use super::timeouts::idle_stream;
use super::tokio_context::TokioContext;
use super::tunnel::Handover;
use super::unless_interrupted;

/// hyper's executor for one connection.
///
/// hyper spawns a task right after it has called the service, and another right after a `CONNECT` has succeeded. It
/// does not say which one a task is, so the service leaves a [`Role`] in `next`.
#[derive(Clone)]
pub(super) struct Streams<T, K> {
    pub(super) time: T,
    pub(super) tokio: TokioContext<K>,
    pub(super) idle_timeout: Option<Duration>,
    pub(super) next: NextRole,
}

pub(super) type NextRole = Rc<Cell<Option<Role>>>;

/// The stream that a task serves. If its client stalls, the task is cancelled, and h2 resets the stream.
pub(super) struct Role {
    pub(super) activity: Arc<Activity>,
    /// A tunnel can stall only after its handler has dropped it.
    pub(super) tunnel: Option<(Guard, Handover)>,
}

impl<T: TimeProvider, K: TaskProvider, F: Future + 'static> Executor<F> for Streams<T, K> {
    fn execute(&self, future: F) {
        const NAME: &str = "http stream";
        let Some(Role { activity, tunnel }) = self.next.take() else { return self.tokio.spawn(NAME, future) };
        let (time, idle_timeout) = (self.time.clone(), self.idle_timeout);
        let stalled = async move {
            if let Some((_open, handover)) = tunnel {
                handover.await;
            }
            idle_stream(&time, idle_timeout, &activity).await;
            debug!("an HTTP/2 stream has stalled for the idle timeout");
        };
        self.tokio.spawn(NAME, unless_interrupted(future, stalled));
    }
}
