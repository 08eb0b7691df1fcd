//! The readers of each server, and the check of a watch.

use std::time::Duration;

use samestep_provider_traits::TimeProvider;
use samestep_sim::{SimContext, Test};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{AsyncClient, Fallible, Watcher, Workload};

use crate::memory::{self, Memory};
use crate::{assert_finds, assert_passes};

/// A set whose second server refuses all writes. From 5 s to 6 s, it reads an empty set if the test says so.
struct Elements(Memory);

impl AsyncClient<Set> for Elements {
    async fn open(node: &SimContext, name: &str) -> Fallible<Self> {
        Memory::open(node, name).map(Self)
    }

    async fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let Memory { node, server, lists } = &self.0;
        let is_stale = server == "db-1" && node.state().get("stale") == Some(node.time().now().as_secs());
        let mut lists = lists.borrow_mut();
        let elements = lists.entry(0).or_default();
        Ok(match operation {
            SetOperation::Read => {
                Answer::Done(SetOutcome::Elements(if is_stale { Vec::new() } else { elements.clone() }))
            }
            SetOperation::Add(element) if server == "db-0" => {
                elements.push(element);
                Answer::Done(SetOutcome::Changed)
            }
            SetOperation::Add(element) => {
                lists.entry(1).or_default().push(element);
                Answer::Refused
            }
            SetOperation::Remove(_) => Answer::Refused,
        })
    }
}

/// Gets the added and the refused elements, and returns the watch's event at a position.
type Quirk = fn(&[u64], &[u64], usize) -> Option<u64>;

struct Stream(Memory, usize);

impl Watcher for Stream {
    async fn open(node: &SimContext, servers: &[&str]) -> Fallible<Self> {
        Ok(Self(Memory::open(node, servers[0])?, 0))
    }

    async fn next(&mut self) -> Fallible<u64> {
        let quirk: Quirk = self.0.node.state().get("quirk").expect("the test must have a quirk");
        loop {
            self.0.node.sleep(Duration::from_millis(5)).await;
            let lists = self.0.lists.borrow();
            let [added, refused] = [0, 1].map(|key| lists.get(&key).map_or(&[][..], Vec::as_slice));
            if let Some(element) = quirk(added, refused, self.1) {
                self.1 += 1;
                return Ok(element);
            }
        }
    }
}

#[test]
fn a_watch_must_have_each_confirmed_write_once_and_in_order() {
    let define = |test: &mut Test, quirk: Quirk| {
        test.state().publish("quirk", quirk);
        memory::define::<Set, Elements>(test, Workload::new(Set::new()).watchers::<Stream>(2));
    };
    assert_passes(4, |test| define(test, |added, _, at| added.get(at).copied()));
    let cases: [(Quirk, &str); 6] = [
        (|added, _, at| added.get(at + usize::from(at >= 20)).copied(), "lacks a confirmed write"),
        (|added, _, at| added.get(at).copied().filter(|_| at < 20), "lacks a confirmed write"),
        (|added, _, at| added.get(at - usize::from(at >= 20)).copied(), "has a write twice"),
        (|added, _, at| added.get(if (16..32).contains(&at) { at ^ 8 } else { at }).copied(), "out of order"),
        (
            |added, refused, at| if at == 20 { refused.last() } else { added.get(at) }.copied(),
            "took no effect",
        ),
        (
            |added, _, at| if at == 20 { Some(u64::MAX) } else { added.get(at).copied() },
            "no call has written",
        ),
    ];
    for (quirk, failure) in cases {
        assert_finds(2, failure, |test| define(test, quirk));
    }
}

/// The only client stays with the first server, which confirms its writes.
#[test]
fn a_reader_finds_the_stale_read_of_a_server_that_the_clients_have_left() {
    let define = |test: &mut Test, workload: Workload<Set>| {
        test.state().publish("stale", 5_u64);
        memory::define::<Set, Elements>(test, workload.clients(1));
    };
    assert_finds(1, " to db-1", |test| define(test, Workload::new(Set::new())));
    assert_passes(1, |test| define(test, Workload::new(Set::new()).without_readers()));
}
