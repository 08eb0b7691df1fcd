//! The facts about a node that any thread may read and wait for.

use std::sync::Mutex;

use futures_channel::oneshot;

use crate::error::{CallError, Error};
use crate::intake::lock;
use crate::metrics::Metrics;

pub(crate) struct Notices(Mutex<State>);

struct State {
    metrics: Metrics,
    error: Option<Error>,
    /// They are dropped when the leader or the error changes.
    waiters: Vec<oneshot::Sender<()>>,
}

impl Notices {
    pub(super) fn new(metrics: Metrics) -> Self {
        Self(Mutex::new(State { metrics, error: None, waiters: Vec::new() }))
    }

    pub(super) fn publish(&self, metrics: Metrics, error: Option<Error>) {
        let mut state = lock(&self.0);
        let has_changed = metrics.leader != state.metrics.leader || error.is_some();
        let waiters = has_changed.then(|| std::mem::take(&mut state.waiters));
        state.metrics = metrics;
        state.error = state.error.take().or(error);
        drop(state);
        drop(waiters);
    }

    pub(crate) fn metrics(&self) -> Metrics {
        lock(&self.0).metrics.clone()
    }

    pub(crate) fn error(&self) -> Option<Error> {
        lock(&self.0).error.clone()
    }

    pub(crate) async fn stopped(&self) -> Error {
        self.wait_for(|state| state.error.clone()).await
    }

    pub(crate) async fn leader_change(&self, known: Option<u64>) -> Result<Option<u64>, CallError> {
        self.wait_for(|state| match state.error {
            Some(_) => Some(Err(CallError::Stopped)),
            None => (state.metrics.leader != known).then_some(Ok(state.metrics.leader)),
        })
        .await
    }

    async fn wait_for<T>(&self, check: impl Fn(&State) -> Option<T>) -> T {
        loop {
            let changed = {
                let mut state = lock(&self.0);
                if let Some(found) = check(&state) {
                    return found;
                }
                if state.waiters.len() == state.waiters.capacity() {
                    state.waiters.retain(|waiter| !waiter.is_canceled());
                }
                let (waiter, changed) = oneshot::channel();
                state.waiters.push(waiter);
                changed
            };
            let _always_cancelled = changed.await;
        }
    }
}
