//! Two brokers on one log take the lead from each other. Producers publish out of order, and subscribers with each
//! overflow policy crash and reconnect. Messages are datagrams, so they are lost, duplicated and reordered.

mod broker;
mod clients;
mod shared;

use std::rc::Rc;
use std::time::Duration;

use samestep_emission::{Limits, OverflowPolicy};
use samestep_sim::{Attrition, Chaos, Test};

use shared::Shared;

#[test]
fn each_event_is_processed_once_and_in_order() {
    crate::search(32, define);
}

fn define(test: &mut Test) {
    let limits = Limits::default().subscription_entries_max(test.within(2..20));
    let shared = Rc::new(Shared::new(limits));
    let window = test.within(1..8);
    let of_brokers = Rc::clone(&shared);
    let _brokers = test.node("broker", 2, move |node| broker::serve(node, Rc::clone(&of_brokers), window));
    let of_subscribers = Rc::clone(&shared);
    let _subscribers = test
        .node("subscriber", POLICIES.len(), move |node| clients::subscribe(node, Rc::clone(&of_subscribers)));
    let of_producers = Rc::clone(&shared);
    test.clients("producer", 2, move |node| clients::produce(node, Rc::clone(&of_producers)));
    test.finally("each subscriber has the last event, and none is pending", move |node| async move {
        for _ in 0..CATCH_UP_SECS {
            if shared.is_drained() {
                return Ok(());
            }
            node.sleep(Duration::from_secs(1)).await;
        }
        Err(format!("the deliveries have stopped: {:?}", shared.tokens.borrow()).into())
    });
    test.chaos(Chaos::swarm().attrition(Attrition::default().down_max(Some(3))).for_duration(FAULTS));
}

/// The policy of each subscriber.
const POLICIES: [OverflowPolicy; 3] =
    [OverflowPolicy::Suspend, OverflowPolicy::Coalesce, OverflowPolicy::Evict];
const FAULTS: Duration = Duration::from_secs(10);
const CATCH_UP_SECS: u64 = 30;
