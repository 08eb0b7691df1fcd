//! A writer sets keys to 0, 1, 2 and so on, through any node. A subscriber checks the changes of one prefix.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::TimeProvider;
use samestep_sim::{SimContext, Test, assert_always, assert_sometimes};
use samestep_workloads::Fallible;

use super::connection::{Connection, try_call};
use super::is_working;

#[derive(Default)]
struct Writes {
    /// The number of writes that have begun.
    count: u64,
    /// These have only writes with the prefix.
    confirmed: BTreeSet<u64>,
    refused: BTreeSet<u64>,
    seen: BTreeSet<u64>,
}

pub(super) fn add(test: &mut Test) {
    let writes = Rc::<RefCell<Writes>>::default();
    let (of_writer, of_subscriber) = (Rc::clone(&writes), Rc::clone(&writes));
    test.client("writer", move |node| writer(node, Rc::clone(&of_writer)));
    test.client("subscriber", move |node| subscriber(node, Rc::clone(&of_subscriber)));
    test.at_end("no refused write applies", move |_| {
        writes.borrow().refused.is_disjoint(&writes.borrow().seen)
    });
}

fn key(number: u64) -> &'static str {
    ["count:a", "count:b", "counter"][(number % 3) as usize]
}

async fn writer(node: SimContext, writes: Rc<RefCell<Writes>>) -> Fallible {
    for number in (0..).take_while(|_| is_working(&node)) {
        writes.borrow_mut().count += 1;
        match try_call(&node, &["SET", key(number), &number.to_string()]).await {
            Some(reply) if reply == "+OK" && key(number).starts_with("count:") => {
                writes.borrow_mut().confirmed.insert(number);
            }
            Some(reply) if reply.starts_with("-TRYAGAIN") => _ = writes.borrow_mut().refused.insert(number),
            _ => {}
        }
        node.sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

async fn subscriber(node: SimContext, writes: Rc<RefCell<Writes>>) -> Fallible {
    while is_working(&node) {
        let _may_fail = node.time().timeout(Duration::from_secs(8), subscribe(&node, &writes)).await;
        node.sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

/// Returns when the subscription ends.
async fn subscribe(node: &SimContext, writes: &RefCell<Writes>) -> Fallible {
    let mut connection = Connection::to_any(node).await?;
    if connection.exchange(&["PSUBSCRIBE", "count:*"]).await? != ":1" {
        return Ok(());
    }
    let (first, mut seen) = (writes.borrow().count, BTreeSet::new());
    while let [_, _, name, value] = &connection.elements().await?[..] {
        let (number, writes) = (value.parse().unwrap(), &mut *writes.borrow_mut());
        assert_always!(
            name == key(number) && name.starts_with("count:"),
            "a subscriber gets only its prefix"
        );
        assert_always!(seen.insert(number), "a subscriber gets no write twice");
        // The writer has waited for each of these before it began `number`.
        let mut earlier = writes.confirmed.range(first.min(number)..number);
        assert_always!(earlier.all(|number| seen.contains(number)), "a subscriber misses no write");
        assert_sometimes!(seen.len() > 5, "a subscriber gets several writes");
        writes.seen.insert(number);
    }
    Ok(())
}
