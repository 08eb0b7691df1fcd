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
use super::unless_interrupted;

/// hyper's executor for one connection.
///
/// hyper spawns a task right after it has called the service, and another right after a `CONNECT` has succeeded. It
/// does not say which one a task is, so the service leaves a [`Role`] in `next`.
#[derive(Clone)]
pub(super) struct Streams<T, K> {
    pub(super) time: T,
    pub(super) tokio: TokioContext<K>,
    pub(super) next: NextRole,
}

pub(super) type NextRole = Rc<Cell<Option<Role>>>;

pub(super) enum Role {
    /// The task serves a request, and is cancelled if its client stalls. h2 then resets the stream.
    Request { activity: Arc<Activity>, idle_timeout: Duration },
    /// The task lasts as long as a tunnel.
    Tunnel(Guard),
}

impl<T: TimeProvider, K: TaskProvider, F: Future + 'static> Executor<F> for Streams<T, K> {
    fn execute(&self, future: F) {
        const NAME: &str = "http stream";
        match self.next.take() {
            None => self.tokio.spawn(NAME, future),
            Some(Role::Request { activity, idle_timeout }) => {
                let time = self.time.clone();
                self.tokio.spawn(NAME, async move {
                    if unless_interrupted(future, idle_stream(&time, idle_timeout, &activity)).await.is_none()
                    {
                        debug!("an HTTP/2 stream has stalled for the idle timeout");
                    }
                });
            }
            Some(Role::Tunnel(tunnel)) => self.tokio.spawn(NAME, async move {
                future.await;
                drop(tunnel);
            }),
        }
    }
}
