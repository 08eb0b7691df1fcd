//! The service that both simulators run: a counter of orders on axum.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::{get, post};

/// `POST /orders` adds an order, `GET /orders` counts them.
pub(crate) fn router() -> Router {
    let orders = Arc::new(AtomicU64::new(0));
    Router::new()
        .route("/orders", post(add))
        .route("/orders", get(async |State(orders): State<Arc<AtomicU64>>| count(&orders)))
        .with_state(orders)
}

async fn add(State(orders): State<Arc<AtomicU64>>) -> String {
    orders.fetch_add(1, Ordering::Relaxed);
    count(&orders)
}

fn count(orders: &AtomicU64) -> String {
    orders.load(Ordering::Relaxed).to_string()
}

/// Number of orders of a customer that retries a request after a timeout, although it may have been performed. This is
/// the planted bug.
pub(crate) const ORDERS: u64 = 10;
/// Pause between two orders.
pub(crate) const PAUSE: Duration = Duration::from_millis(500);
/// Time limit for an answer.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
