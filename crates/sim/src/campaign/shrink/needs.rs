//! Finds the conditions on which a failure without delays depends. It varies one at a time, and repeats the run.

use std::collections::BTreeSet;

use crate::campaign::replay_line::Replay;
use crate::clock::jiffy::Jiffy;
use crate::failure::limit::is_stop_requested;
use crate::providers::is_speed;
use crate::random::choice::{ChoiceFamily, ChoiceKey, Tape};
use crate::random::conditions::{GOLDEN_STEP, Need, USUAL_LATENESS, has_tick, later};
use crate::random::setup_sites::{LATE_TIMERS, ORDER_SALT, RANDOM_SALT, key};
use crate::run::request::{Request, Scenario};

impl Need {
    /// The run with `tape`, and with another value of this condition for each `turn`. `None` if there is no such value.
    fn vary(self, tape: &Tape, turn: usize) -> Option<Tape> {
        let with = |site, value| tape.clone().into_iter().chain([(key(site), value)]).collect();
        let without = |is_dropped: fn(&ChoiceKey) -> bool| {
            let rest: Tape = tape.clone().into_iter().filter(|(key, _)| !is_dropped(key)).collect();
            (turn == 0 && rest.len() < tape.len()).then_some(rest)
        };
        let number = turn as u64 + 1;
        match self {
            Self::Order => without(is_order).or_else(|| Some(with(ORDER_SALT, number))),
            Self::Speed => without(is_speed),
            Self::Fraction => Some(later(tape, number * GOLDEN_STEP)),
            Self::Tick => None,
            Self::FileTimes => without(|key| *key == Jiffy::KEY),
            Self::Random => Some(with(RANDOM_SALT, number)),
            Self::ExactTimers => USUAL_LATENESS.get(turn).map(|micros| with(LATE_TIMERS, *micros)),
        }
    }
}

/// The needs of a shrunk run that fails with `cause`. Empty if each variation fails too.
///
/// The search ends with the first turn that finds a need, because each variation costs a whole run.
pub(crate) fn find(scenario: &dyn Scenario, replay: &Replay, cause: &str) -> BTreeSet<Need> {
    // Shrinking removes a tick that the failure does not need. Any other change would only make the run miss it.
    if has_tick(replay.tape.as_ref()) {
        return [Need::Tick].into();
    }
    let request = replay.request();
    let tape = request.tape.clone().unwrap_or_default();
    let is_needed = |need: &Need, turn| {
        need.vary(&tape, turn).filter(|_| !is_stop_requested()).is_some_and(|tape| {
            let outcome = scenario.run(&Request { tape: Some(tape), ..request.clone() });
            outcome.abandoned().is_none() && outcome.cause().as_deref() != Some(cause)
        })
    };
    // Any other change can move a write into the next jiffy.
    if is_needed(&Need::FileTimes, 0) {
        return [Need::FileTimes].into();
    }
    let of_turn = |turn| {
        let mut found: BTreeSet<Need> =
            is_needed(&Need::Order, turn).then_some(Need::Order).into_iter().collect();
        // Any other change can move the call at which a saved preemption happens, so its pass would prove nothing.
        if found.is_empty() || turn > 0 || !tape.keys().any(is_order) {
            found.extend(
                [Need::Speed, Need::Fraction, Need::Random].into_iter().filter(|need| is_needed(need, turn)),
            );
        }
        // Late timers also reorder threads, so they count only if nothing else does.
        if found.is_empty() && is_needed(&Need::ExactTimers, turn) {
            [Need::ExactTimers].into()
        } else {
            found
        }
    };
    (0..TURNS_MAX).map(of_turn).find(|found| !found.is_empty()).unwrap_or_default()
}

fn is_order(key: &ChoiceKey) -> bool {
    key.family == ChoiceFamily::Schedule && !is_speed(key)
}

const TURNS_MAX: usize = 8;
