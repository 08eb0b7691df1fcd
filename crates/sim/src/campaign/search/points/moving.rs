//! Moves a failure to a branch point. There it has no decisions about the start-up, and its runs have a snapshot.

use crate::campaign::replay_line::Replay;
use crate::campaign::search::Campaign;
use crate::failure::limit::is_stop_requested;
use crate::random::choice::is_branched;
use crate::random::conditions::has_tick;
use crate::random::setup_sites::{NEW_ENTROPY, WITHOUT_FAULTS, key};
use crate::random::stream::Stream;
use crate::run::outline::Outline;
use crate::run::request::Outcome;

impl Campaign<'_> {
    /// If `failed` has no point, tries runs like it from each point. Returns the first that fails with `cause`.
    pub(in crate::campaign::search) fn move_to_point(
        &self,
        failed: &Replay,
        cause: &str,
    ) -> Option<(Replay, Outcome)> {
        let (outline, mut tape) = Outline::split(failed.tape.clone());
        let can_move =
            outline.point.is_none() && !has_tick(tape.as_ref()) && tape.as_ref().is_none_or(is_branched);
        (can_move && self.plan.shrink_runs_max > 0).then_some(())?;
        if let Some(tape) = &mut tape {
            tape.remove(&key(WITHOUT_FAULTS));
            tape.insert(key(NEW_ENTROPY), 1);
        }
        let mut seeds = Stream::from_seed(failed.seed).fork("points");
        let attempts = self.schedule.points().iter().rev().flat_map(|point| [*point; ATTEMPTS]);
        attempts.take_while(|_| !is_stop_requested()).find_map(|point| {
            // The start keeps the hash seeds.
            let start = Some(outline.start.unwrap_or(failed.seed));
            let tape = Outline { start, point: Some(point), ..outline }.join(tape.clone());
            let replay = Replay { seed: seeds.next_u64(), config: failed.config, tape };
            let outcome = self.scenario.run(&replay.request());
            let has_moved = outcome.report.has_branched && outcome.cause().is_some_and(|it| it == cause);
            has_moved.then_some((replay, outcome))
        })
    }
}

/// For each point.
const ATTEMPTS: usize = 12;
