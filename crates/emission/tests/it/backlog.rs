//! The backlog against lists in memory, and its stored forms.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use samestep_emission::backlog::{Backlog, Event, Published, Refusal, Token};
use samestep_emission::{Index, Origin, ProducerId};

const TOPICS: [&str; 3] = ["a", "b", "c"];
const NAMES: [&str; 3] = ["x", "y", "z"];
const BYTES_MAX: u64 = 3000;

#[derive(Clone, Debug)]
enum Step {
    Publish(Vec<(usize, Vec<u8>)>, Option<u64>),
    Subscribe(usize, usize),
    /// Acknowledges this number of further events.
    Acknowledge(usize, usize, usize),
    Unsubscribe(usize, usize),
    Retire,
    Snapshot,
}

/// A backlog with its log, and the expected state.
#[derive(Clone, Default)]
struct World {
    backlog: Backlog,
    log: Vec<Vec<u8>>,
    snapshot: Option<Vec<u8>>,
    topics: [ModelTopic; 3],
    numbers: BTreeSet<u64>,
}

#[derive(Clone, Default)]
struct ModelTopic {
    events: Vec<(Token, Vec<u8>)>,
    /// Number of acknowledged events, per subscriber.
    cursors: BTreeMap<usize, usize>,
}

impl ModelTopic {
    fn floor(&self) -> usize {
        self.cursors.values().copied().min().unwrap_or(0)
    }
}

impl World {
    fn run(&mut self, step: &Step, nonce: u64) {
        let Self { backlog, log, topics, .. } = self;
        match *step {
            Step::Publish(ref events, number) => self.publish(events, number, nonce),
            Step::Subscribe(topic, name) => {
                backlog.subscribe(TOPICS[topic], NAMES[name], log).unwrap();
                let floor = topics[topic].floor();
                topics[topic].cursors.entry(name).or_insert(floor);
            }
            Step::Acknowledge(topic, name, count) => {
                let ModelTopic { events, cursors } = &mut topics[topic];
                let through = events.len().min(cursors.get(&name).unwrap_or(&0) + count);
                if let Some((token, _)) = events[..through].last() {
                    let outcome = backlog.acknowledge(TOPICS[topic], NAMES[name], *token, log);
                    assert_eq!(outcome.is_ok(), cursors.contains_key(&name));
                    cursors.entry(name).and_modify(|cursor| *cursor = through);
                }
            }
            Step::Unsubscribe(topic, name) => {
                backlog.unsubscribe(TOPICS[topic], NAMES[name], log).unwrap();
                if topics[topic].cursors.remove(&name).is_some() && topics[topic].cursors.is_empty() {
                    topics[topic].events.clear();
                }
            }
            Step::Retire => {
                backlog.retire_producer(ProducerId::new(1), log);
                self.numbers.clear();
            }
            Step::Snapshot => self.snapshot = Some(backlog.snapshot()),
        }
    }

    fn publish(&mut self, events: &[(usize, Vec<u8>)], number: Option<u64>, nonce: u64) {
        let (before, first) = (self.backlog.clone(), self.log.len());
        let origin = number.map(|number| Origin { producer: ProducerId::new(1), number });
        let pairs = events.iter().map(|(topic, payload)| (TOPICS[*topic], payload.as_slice()));
        let outcome = self.backlog.publish(pairs, origin, nonce, BYTES_MAX, &mut self.log);
        let is_known = number.is_some_and(|number| self.numbers.contains(&number));
        assert_eq!(outcome == Ok(Published::Duplicate), is_known);
        if outcome == Ok(Published::New) {
            assert!(self.backlog.bytes() <= BYTES_MAX);
            self.numbers.extend(number);
            for (index, (topic, payload)) in (first as u64 + 1..).zip(events) {
                let token = self.event(Index::new(index)).unwrap().token;
                self.topics[*topic].events.push((token, payload.clone()));
            }
        } else {
            assert!(is_known || matches!(outcome, Err(Refusal::Full { bytes, .. }) if bytes > BYTES_MAX));
            assert_eq!((&self.backlog, self.log.len()), (&before, first));
        }
    }

    fn entry(&self, index: Index) -> Option<&[u8]> {
        self.log.get(usize::try_from(index.get()).unwrap().checked_sub(1)?).map(Vec::as_slice)
    }

    fn event(&self, index: Index) -> Option<Event<'_>> {
        Event::decode(index, self.entry(index).unwrap()).unwrap()
    }

    fn check_token(&self, topic: usize, name: usize, token: Token) -> Result<(), Refusal> {
        self.backlog.check_token(TOPICS[topic], NAMES[name], token, self.entry(token.index()))
    }

    fn check(&self) {
        let Self { backlog, topics, .. } = self;
        let pending = topics.iter().filter_map(|topic| topic.events.get(topic.floor()));
        match pending.map(|(token, _)| token.index()).min() {
            Some(oldest) => assert!(backlog.needed_from() <= oldest),
            None => assert_eq!((backlog.needed_from(), backlog.bytes()), (backlog.next_index(), 0)),
        }
        assert_eq!(backlog.cursors().count(), topics.iter().map(|topic| topic.cursors.len()).sum::<usize>());
        for (topic, ModelTopic { events, cursors }) in topics.iter().enumerate() {
            for (&name, &acknowledged) in cursors {
                let cursor = backlog.cursor(TOPICS[topic], NAMES[name]).unwrap();
                assert_eq!(
                    (cursor.acknowledged, cursor.published),
                    (acknowledged as u64, events.len() as u64)
                );
                assert!(cursor.read_from >= backlog.needed_from());
                let rest = (cursor.read_from.get()..backlog.next_index().get())
                    .filter_map(|at| self.event(Index::new(at)));
                let read = rest.filter(|event| event.topic == TOPICS[topic]);
                let read: Vec<_> = read.map(|event| (event.token, event.payload.to_vec())).collect();
                assert_eq!(read, events[acknowledged..]);
                for (seq, (token, _)) in (1..).zip(events) {
                    assert_eq!(self.check_token(topic, name, *token).is_ok(), seq >= acknowledged);
                    assert!(self.check_token((topic + 1) % 3, name, *token).is_err());
                }
            }
        }
        let mut restored =
            self.snapshot.as_ref().map_or_else(Backlog::new, |it| Backlog::restore(it).unwrap());
        while let Some(entry) = self.entry(restored.next_index()) {
            restored.replay(entry).unwrap();
        }
        assert_eq!(&restored, backlog);
    }
}

fn step() -> impl Strategy<Value = Step> {
    let (three, events) =
        (|| 0..3_usize, prop::collection::vec((0..3_usize, prop::collection::vec(0..3_u8, 0..3)), 1..4));
    prop_oneof![
        6 => (events, prop::option::of(1..12_u64)).prop_map(|(events, number)| Step::Publish(events, number)),
        3 => (three(), three()).prop_map(|(topic, name)| Step::Subscribe(topic, name)),
        8 => (three(), three(), 0..6_usize).prop_map(|(topic, name, count)| Step::Acknowledge(topic, name, count)),
        1 => (three(), three()).prop_map(|(topic, name)| Step::Unsubscribe(topic, name)),
        1 => Just(Step::Retire),
        1 => Just(Step::Snapshot),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: samestep_test_support::size(64, 4096),
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn each_subscriber_finds_exactly_its_pending_events(steps in prop::collection::vec(step(), 0..80)) {
        let mut world = World::default();
        for step in &steps {
            world.run(step, 1);
            world.check();
        }
    }
}

fn one_event() -> Step {
    Step::Publish(vec![(0, b"ping".to_vec())], None)
}

#[test]
fn a_restored_log_refuses_the_tokens_of_lost_events_although_it_repeats_their_payloads() {
    let mut world = World::default();
    world.run(&Step::Subscribe(0, 0), 1);
    world.run(&one_event(), 1);
    let mut restored = world.clone();
    (0..3).for_each(|_| world.run(&one_event(), 1));
    for _ in 0..6 {
        let outcomes: Vec<_> =
            world.topics[0].events.iter().map(|(token, _)| restored.check_token(0, 0, *token)).collect();
        assert_eq!(
            outcomes,
            [Ok(()), Err(Refusal::UnknownToken), Err(Refusal::UnknownToken), Err(Refusal::UnknownToken)]
        );
        assert_ne!(restored.backlog.fingerprint(), world.backlog.fingerprint());
        restored.run(&one_event(), 2);
    }
}

#[test]
fn replay_refuses_a_missing_or_repeated_record() {
    let mut world = World::default();
    for step in [Step::Subscribe(0, 0), one_event(), one_event(), Step::Acknowledge(0, 0, 2)] {
        world.run(&step, 1);
    }
    for order in [[0, 2], [0, 0], [0, 3], [1, 2]] {
        let mut backlog = Backlog::new();
        assert!(order.iter().any(|&at| backlog.replay(&world.log[at]).is_err()), "{order:?}");
    }
}

#[test]
fn limits_and_names_are_refused_with_their_cause() {
    let (mut backlog, log) = (Backlog::new(), &mut Vec::new());
    for name in ["", "a b", "a\n", "\u{1b}[0m", "a/b", &"a".repeat(256)] {
        let message = backlog.subscribe("a", name, log).unwrap_err().to_string();
        assert!(message.contains("is invalid") && !message.contains(char::is_control), "{message}");
    }
    let mut publish = |backlog: &mut Backlog, producer, number| {
        let origin = Origin { producer: ProducerId::new(producer), number };
        backlog.publish([("a", [].as_slice())], Some(origin), 1, 4096 * 97, log)
    };
    assert!(matches!(publish(&mut backlog, 0, 0), Err(Refusal::Forgotten { .. })));
    (0..4096).for_each(|producer| assert_eq!(publish(&mut backlog, producer, 1), Ok(Published::New)));
    assert_eq!(publish(&mut backlog, 4096, 1), Err(Refusal::TooMany { what: "producers", count_max: 4096 }));
    assert!(publish(&mut backlog, 0, 2).unwrap_err().to_string().contains("a has no subscriber"));
    assert_eq!(publish(&mut backlog, 0, 1), Ok(Published::Duplicate));
}

#[test]
fn topics_and_subscriptions_beyond_their_limits_are_refused_until_one_is_removed() {
    let (mut backlog, log) = (Backlog::new(), &mut Vec::new());
    (0..65_536).for_each(|topic| backlog.subscribe(&topic.to_string(), "a", log).unwrap());
    for (topic, what) in [("new", "topics"), ("0", "subscriptions")] {
        assert_eq!(backlog.subscribe(topic, "b", log), Err(Refusal::TooMany { what, count_max: 65_536 }));
    }
    backlog.unsubscribe("0", "a", log).unwrap();
    backlog.subscribe("new", "b", log).unwrap();
}

#[test]
fn every_flipped_bit_of_a_snapshot_or_a_token_is_detected() {
    let mut world = World::default();
    world.run(&one_event(), 1);
    let (snapshot, token) = (world.backlog.snapshot(), world.topics[0].events[0].0);
    assert_eq!(token.to_string().parse(), Ok(token));
    let flips = |bytes: Vec<u8>| {
        (0..bytes.len() * 8).map(move |bit| {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            bytes
        })
    };
    assert!(flips(snapshot).all(|bytes| Backlog::restore(&bytes).is_err()));
    assert!(
        flips(token.to_string().into()).all(|text| String::from_utf8_lossy(&text).parse::<Token>().is_err())
    );
}

/// A call that visits all subscribers would make this test take 10 billion steps.
#[test]
fn the_most_subscribers_of_one_topic_acknowledge_and_leave_slowest_first() {
    let (mut backlog, log) = (Backlog::new(), &mut Vec::new());
    let names: Vec<_> = (0..65_536).map(|number| format!("{number:05}")).collect();
    for name in &names {
        backlog.subscribe("a", name, log).unwrap();
    }
    let first = backlog.next_index();
    backlog.publish(names.iter().map(|_| ("a", [].as_slice())), None, 1, u64::MAX, log).unwrap();
    let token = Event::decode(first, &log[names.len()]).unwrap().unwrap().token;
    for pair in names.chunks(2) {
        assert_eq!(backlog.needed_from(), first);
        backlog.acknowledge("a", &pair[0], token, log).unwrap();
        backlog.unsubscribe("a", &pair[1], log).unwrap();
    }
    assert_eq!(backlog.needed_from().get(), first.get() + 1);
}
