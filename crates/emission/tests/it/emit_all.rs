//! Several events of one log entry.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use samestep_emission::{
    Change, Fingerprint, Index, Limits, NodeId, Outbox, OverflowPolicy, Seq, SubscriptionId, Target, Term,
    Token,
};

/// Subscriptions 1 and 2 have topic 0, and 3 has topic 1.
fn outbox(policies: [OverflowPolicy; 3]) -> Outbox {
    let mut outbox = Outbox::new();
    outbox.apply_entry(Index::new(1), &Outbox::upgrade_record()).unwrap().unwrap();
    apply(&mut outbox, &Change::StartEpoch { term: Term::new(1), node: NodeId::new(1) });
    let limits = Limits::default().subscription_entries_max(4).entries_max(9).payload_bytes_max(6);
    apply(&mut outbox, &Change::Configure(limits.subscription_bytes_max(12).bytes_max(20)));
    for ((client, topic), stall) in [(b"a", 0), (b"b", 0), (b"c", 1)].into_iter().zip(policies) {
        let (fingerprint, token) = (Fingerprint::new(topic), Token::new([0; 16]));
        apply(&mut outbox, &Change::Subscribe { client, fingerprint, token, stall });
    }
    outbox
}

fn apply(outbox: &mut Outbox, change: &Change<'_>) -> bool {
    outbox.apply(Index::new(outbox.applied().get() + 1), change).unwrap().is_ok()
}

/// The state without the indices of the log.
fn contents(outbox: &Outbox) -> impl PartialEq + std::fmt::Debug + use<> {
    let subscriptions = outbox.subscriptions().map(|(_, found)| {
        let events = (0..=found.emitted().get())
            .map(|seq| found.event(Seq::new(seq)).map(|event| event.payload.clone()));
        (found.snapshot().cloned(), events.collect::<Vec<_>>())
    });
    (subscriptions.collect::<Vec<_>>(), outbox.pending_bytes())
}

fn policy() -> impl Strategy<Value = OverflowPolicy> {
    prop::sample::select(&[OverflowPolicy::Suspend, OverflowPolicy::Coalesce, OverflowPolicy::Evict])
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    /// The judge is an outbox that gets each event as an entry of its own.
    #[test]
    fn the_events_of_an_entry_apply_like_single_ones_or_not_at_all(
        policies in [policy(), policy(), policy()],
        entries in prop::collection::vec((prop::collection::vec((0..3_u64, 0..8_usize), 0..4), 0..6_u64), 1..12),
    ) {
        let (mut together, mut single) = (outbox(policies), outbox(policies));
        for (events, acknowledging) in entries {
            let events: Vec<_> = events.iter().map(|(topic, len)| (Target::Topic(Fingerprint::new(*topic)), &b"payloads"[..*len])).collect();
            let mut after = single.clone();
            let all_fit = events.iter().all(|&(target, payload)| apply(&mut after, &Change::Emit { target, origin: None, payload }));
            if together.emit_all(Index::new(together.applied().get() + 1), &events).unwrap().is_ok() {
                prop_assert!(all_fit);
                single = after;
            } else {
                prop_assert!(!all_fit || policies != [OverflowPolicy::Suspend; 3]);
            }
            let subscription = SubscriptionId::new(acknowledging);
            if let Some(through) = single.subscription(subscription).map(|found| Seq::new(found.floor().get() + 1)) {
                apply(&mut together, &Change::Acknowledge { subscription, through });
                apply(&mut single, &Change::Acknowledge { subscription, through });
            }
            together = Outbox::restore(&together.snapshot()).unwrap();
            prop_assert_eq!(contents(&together), contents(&single));
        }
    }
}

#[test]
fn a_snapshot_of_version_4_is_read_and_written() {
    let mut outbox = outbox([OverflowPolicy::Suspend; 3]);
    let events = [0, 1, 0].map(|topic| (Target::Topic(Fingerprint::new(topic)), &b"ab"[..]));
    outbox.emit_all(Index::new(9), &events).unwrap().unwrap();
    let golden = include_bytes!("../golden/snapshot-v4.bin");
    assert_eq!((&outbox.snapshot()[..], golden[15]), (&golden[..], 4));
    assert_eq!(contents(&Outbox::restore(golden).unwrap()), contents(&outbox));
}
