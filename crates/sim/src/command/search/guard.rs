//! Gives each run of a search its limit of real time, and collects the runs that are abandoned.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::campaign::replay_line::Replay;
use crate::campaign::stopwatch::Stopwatch;
use crate::failure::cause::key_of_text;
use crate::failure::limit::{Limit, is_stop_requested, real_time};
use crate::random::conditions::is_probe;
use crate::run::request::{Outcome, Request, Scenario};

/// The runs that were abandoned for one reason.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Abandoned {
    /// Names the service, the resource and the remedy.
    pub message: String,
    /// Their number.
    pub runs: usize,
    /// The replay line of the first.
    pub replay: String,
}

pub(super) struct Guard<'a> {
    inner: &'a dyn Scenario,
    /// The time of the search, and its limit.
    pub(super) stopwatch: Stopwatch,
    time_max: Option<Duration>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The time for which a run may outlast the search, beside [`GRACE_MIN`].
    grace: Duration,
    /// Set if the search was stopped, and now explains its failures.
    last_deadline: Option<Duration>,
    abandoned: BTreeMap<String, Abandoned>,
}

impl<'a> Guard<'a> {
    /// `usual` is the time that the run without faults would take beside the other jobs.
    pub(super) fn new(inner: &'a dyn Scenario, time_max: Option<Duration>, usual: Duration) -> Self {
        let state = Mutex::new(State { grace: usual * GRACE_FACTOR, ..State::default() });
        Self { inner, stopwatch: Stopwatch::default(), time_max, state }
    }

    /// Returns the abandoned runs. After a request to stop, further runs get the little time that is left.
    pub(super) fn end_search(&self) -> Vec<Abandoned> {
        let state = &mut *self.state();
        state.last_deadline = is_stop_requested().then(|| real_time() + TIME_AFTER_STOP);
        std::mem::take(&mut state.abandoned).into_values().collect()
    }

    fn limit(&self) -> Limit {
        let State { grace, last_deadline, .. } = *self.state();
        let left = self.time_max.map(|time| time.saturating_sub(self.stopwatch.elapsed()));
        let deadline = left.map(|left| left.saturating_add(real_time() + GRACE_MIN + grace));
        Limit { deadline: last_deadline.or(deadline), ends_at_stop: last_deadline.is_none() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Scenario for Guard<'_> {
    fn run(&self, request: &Request) -> Outcome {
        let began_at = real_time();
        let outcome = self.inner.run(&Request { limit: self.limit(), ..request.clone() });
        let state = &mut *self.state();
        if let Some(abandoned) = Abandoned::of(request, &outcome).filter(|_| !is_probe(request.tape.as_ref()))
        {
            state
                .abandoned
                .entry(key_of_text(&abandoned.message))
                .and_modify(|it| it.runs += 1)
                .or_insert(abandoned);
        } else if outcome.failure().is_some() {
            // Its report repeats it, even if it is slow.
            state.grace = state.grace.max(real_time().saturating_sub(began_at) * 2);
        }
        outcome
    }
}

impl Abandoned {
    /// `None` if the run is complete, or if the user has stopped it.
    pub(super) fn of(request: &Request, outcome: &Outcome) -> Option<Self> {
        let message = outcome.abandoned().filter(|_| !is_stop_requested())?.to_owned();
        let tape = request.outline.join(request.tape.clone());
        Some(Self {
            message,
            runs: 1,
            replay: Replay { seed: request.seed, config: Some(outcome.config), tape }.to_string(),
        })
    }
}

const GRACE_MIN: Duration = Duration::from_secs(10);
const GRACE_FACTOR: u32 = 10;
/// Docker kills a container 10 s after its request to stop.
const TIME_AFTER_STOP: Duration = Duration::from_secs(5);
