//! Holds a handler until the test releases it.

use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use samestep_test_support::wait_until;
use tokio::sync::Semaphore;

#[derive(Clone)]
pub(crate) struct Gate {
    arrivals: Arc<Semaphore>,
    releases: Arc<Semaphore>,
}

impl Gate {
    pub(crate) fn new() -> Self {
        Self { arrivals: Arc::new(Semaphore::new(0)), releases: Arc::new(Semaphore::new(0)) }
    }

    /// The route `/gate`.
    pub(crate) fn router(&self) -> Router {
        let gate = self.clone();
        Router::new().route("/gate", get(async move || gate.pass().await))
    }

    pub(crate) async fn pass(&self) -> &'static str {
        self.arrivals.add_permits(1);
        self.releases.acquire().await.unwrap().forget();
        "done"
    }

    pub(crate) fn wait_for_handler(&self) {
        wait_until("a handler is at the gate", || self.arrivals.forget_permits(1) == 1);
    }

    pub(crate) fn release(&self) {
        self.releases.add_permits(1);
    }
}
