//! `Backlog`, whose subscribers read their events from the log.

use std::collections::BTreeMap;

use samestep_emission::backlog::{Backlog, Event as Logged, Published};
use samestep_emission::{Index, Origin, ProducerId};
use samestep_lanes_scenario::{Random, Scenario};
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};

use super::expect;
use super::rng::Rng;

/// A producer retries its calls, subscribers acknowledge at their own pace, and the process restarts from snapshots.
pub(crate) const BACKLOG: Random = Random(Scenario {
    name: "emission/backlog",
    about: "three subscribers read two topics from a log that is pruned and replayed: each gets each event once and in order",
    run: backlog,
});

const SUBSCRIPTIONS: [(&str, &str); 3] = [("orders", "billing"), ("orders", "audit"), ("stock", "audit")];

fn backlog(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let mut rng = Rng::new(context.seed().fork("backlog"));
    // The entries before `first` are pruned, and the snapshot covers those before `covered`.
    let (mut backlog, mut log, mut first) = (Backlog::new(), Vec::new(), 0);
    let (mut snapshot, mut covered) = (backlog.snapshot(), 0);
    let (mut published, mut processed) = (BTreeMap::<_, Vec<_>>::new(), [const { Vec::new() }; 3]);
    for (topic, name) in SUBSCRIPTIONS {
        backlog.subscribe(topic, name, &mut log)?;
    }
    for number in 1..=CALLS {
        let events: Vec<_> = (0..=rng.below(3))
            .map(|_| (if rng.one_in(3) { "stock" } else { "orders" }, rng.bytes(40)))
            .collect();
        let origin = Some(Origin { producer: ProducerId::new(1), number });
        for outcome in [Published::New, Published::Duplicate].into_iter().take(1 + usize::from(rng.one_in(4)))
        {
            let call = events.iter().map(|(topic, payload)| (*topic, &payload[..]));
            expect(
                "the outcome",
                &backlog.publish(call, origin, number / 16, u64::MAX, &mut log)?,
                &outcome,
            )?;
        }
        for (topic, payload) in events {
            published.entry(topic).or_default().push(payload);
        }
        for ((topic, name), processed) in SUBSCRIPTIONS.into_iter().zip(&mut processed) {
            let cursor =
                backlog.cursor(topic, name).ok_or_else(|| LaneError::failed("a subscription is missing"))?;
            let (from, mut last) = (usize::try_from(cursor.read_from.get() - 1)?, None);
            expect("the log has the cursor's entry", &(from >= first), &true)?;
            let mut wanted = if number == CALLS { u64::MAX } else { rng.below(3) };
            for (index, entry) in (cursor.read_from.get()..).zip(&log[from..]) {
                let event = Logged::decode(Index::new(index), entry)?;
                if let Some(event) = event.filter(|event| {
                    wanted > 0 && event.topic == topic && event.token.seq() > cursor.acknowledged
                }) {
                    processed.push(event.payload.to_vec());
                    last = Some(event.token);
                    wanted -= 1;
                }
            }
            if let Some(token) = last {
                backlog.acknowledge(topic, name, token, &mut log)?;
            }
        }
        if rng.one_in(8) {
            snapshot = backlog.snapshot();
            covered = log.len();
            first = usize::try_from(backlog.needed_from().get() - 1)?;
        } else if rng.one_in(6) {
            let mut restarted = Backlog::restore(&snapshot)?;
            log[covered..].iter().try_for_each(|entry| restarted.replay(entry))?;
            expect("the state after a restart", &restarted, &backlog)?;
            backlog = restarted;
            let event = Event::new("restart").field("first", first).field("entries", log.len());
            transcript.event(&event.field("fingerprint", format_args!("{:016x}", backlog.fingerprint())));
        }
    }
    for ((topic, name), processed) in SUBSCRIPTIONS.into_iter().zip(processed) {
        expect(name, &processed, &published.get(topic).cloned().unwrap_or_default())?;
        transcript.event(
            &Event::new("processed").field("topic", topic).field("by", name).field("events", processed.len()),
        );
    }
    expect("the whole log can be pruned", &backlog.needed_from(), &backlog.next_index())
}

const CALLS: u64 = 80;
