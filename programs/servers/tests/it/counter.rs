//! The workload of most servers: clients increment a counter, which must never go back.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use samestep_sim::{SimContext, Test};

use crate::client::post;

/// A part of the failure that a lost increment causes.
pub(crate) const LOSS: &str = "a confirmed increment is lost";

/// Adds two clients. `increment` returns the counter's new value, or `None` if the request failed.
pub(crate) fn add_clients(
    test: &mut Test,
    increment: impl AsyncFn(&SimContext) -> Option<u64> + Copy + 'static,
) {
    let confirmed = Rc::new(RefCell::new(BTreeSet::new()));
    test.clients("client", 2, move |node| {
        let confirmed = Rc::clone(&confirmed);
        async move {
            let mut left = INCREMENTS;
            while left > 0 {
                let before = confirmed.borrow().last().copied().unwrap_or(0);
                if let Some(count) = increment(&node).await {
                    let is_new = confirmed.borrow_mut().insert(count);
                    assert!(is_new && count > before, "{LOSS}: the counter was {before}, and is now {count}");
                    left -= 1;
                }
                node.sleep(PAUSE).await;
            }
            Ok(())
        }
    });
}

/// Increments the counter of the HTTP server on the node `server`.
pub(crate) async fn increment_by_http(node: &SimContext) -> Option<u64> {
    Some(post(node, "server:80", "/", "").await?.parse().expect("the body must be a number"))
}

/// Confirmed increments per client. With [`PAUSE`], the clients outlast the scenario's own crash.
const INCREMENTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(500);
