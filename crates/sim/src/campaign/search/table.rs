//! All shares of a search. A release does not freeze them, because a replay line names its strategy.

use super::code_sites::{DelayAim, total_of_turn};
use super::outlines::Length::{self, Brief, Full, Middle};
use super::schedule::{Corpora, Draft, Facts};
use crate::scenario::faults::strategies::lasting::condition::Condition;
use crate::scenario::faults::strategies::rare_step::RareStep;
use crate::scenario::faults::strategy::Strategy;
use crate::scenario::kind::TestKind;

/// One kind of run.
pub(super) struct Row {
    /// `None` leaves the choice to the seed. The row applies only if the test admits its strategy.
    pub(super) strategy: Option<Strategy>,
    /// A further condition.
    pub(super) applies: fn(&Facts) -> bool,
    /// Its share of the runs, beside the other rows that apply: in the first 64 runs, and later.
    pub(super) aimed: [u32; 2],
    /// The same for a search that begins with plain seeds, because it knows nothing of the system yet.
    pub(super) seeds: [u32; 2],
    /// Multiplies those shares.
    pub(super) factor: fn(&Facts) -> usize,
    /// Its runs have these in turn, if the search has short runs.
    pub(super) lengths: &'static [Length],
    /// Completes its next run. Returns `None` if it has no more for now.
    pub(super) next: fn(&mut Corpora, &Facts, &mut Draft) -> Option<()>,
}

/// A search first takes one run of each row that applies, in this order.
pub(super) const ROWS: &[Row] = &[
    // Plain seeds. Most of them get stalls as soon as code sites are known.
    Row { applies: |facts| !facts.has_sites, seeds: [16, 12], ..ROW },
    Row { applies: |facts| facts.has_sites, seeds: [2, 2], ..ROW },
    // A fault of `faults.with` must act, so even the shortest search tries it.
    Row {
        strategy: Some(Strategy::NewAddress),
        aimed: [12, 6],
        seeds: [6, 3],
        lengths: &[Middle, Full],
        next: |_, facts, draft| draft.aim_at(facts.parts.movable.iter().copied()),
        ..ROW
    },
    Row {
        strategy: Some(Strategy::Lasting),
        applies: |facts| facts.seen.has_calls && facts.parts.troubles.contains(&Condition::SLOW_DNS.trouble),
        aimed: [6, 2],
        seeds: [6, 2],
        next: |_, facts, draft| {
            draft.target = facts.parts.servers().next()?;
            draft.variant = Condition::SLOW_DNS.variant();
            Some(())
        },
        ..ROW
    },
    Row {
        strategy: Some(Strategy::DiskFailure),
        aimed: [24, 24],
        lengths: &[Middle, Brief, Brief, Full],
        ..ROW
    },
    Row {
        applies: |facts| !facts.admits(Strategy::Bursts),
        aimed: [24, 24],
        lengths: &[Full, Brief, Middle, Brief],
        ..ROW
    },
    Row { strategy: Some(Strategy::Bursts), aimed: [10, 8], lengths: &[Full, Brief, Middle, Brief], ..ROW },
    Row {
        strategy: Some(Strategy::PowerCut),
        applies: |facts| facts.has_short_runs && facts.seen.has_disk_changes,
        aimed: [8, 3],
        lengths: &[Brief],
        ..ROW
    },
    // A full run can afford other bursts before its last power cut.
    Row { strategy: Some(Strategy::Bursts), applies: |facts| !facts.has_short_runs, aimed: [12, 6], ..ROW },
    Row {
        strategy: Some(Strategy::SendResets),
        applies: |facts| facts.seen.has_connections,
        aimed: [10, 12],
        seeds: [3, 2],
        lengths: &[Middle, Brief, Brief, Brief],
        ..ROW
    },
    Row {
        strategy: Some(Strategy::SendStalls),
        applies: |facts| facts.seen.has_connections,
        aimed: [6, 4],
        seeds: [2, 1],
        lengths: &[Middle, Full, Middle, Brief, Middle],
        ..ROW
    },
    Row {
        strategy: Some(Strategy::Victim),
        aimed: [8, 6],
        // A default search completes the first round of up to three clusters.
        factor: |facts| 1 + facts.parts.clusters.len().min(3),
        next: |_, facts, draft| {
            draft.walk(facts, facts.clusters(true), facts.clusters(false))?;
            draft.cuts_recovery = draft.turn % 4 == 3;
            Some(())
        },
        ..ROW
    },
    Row {
        strategy: Some(Strategy::Victim),
        seeds: [3, 2],
        next: |_, facts, draft| draft.walk(facts, facts.clusters(true), std::iter::empty()),
        ..ROW
    },
    // Without reported calls, nothing could show an outage.
    Row {
        strategy: Some(Strategy::Lasting),
        applies: |facts| facts.seen.has_calls,
        aimed: [13, 10],
        seeds: [14, 8],
        next: |_, facts, draft| {
            let mut troubles = facts.parts.troubles.clone();
            troubles.retain(|it| facts.seen.has_disk_changes || !it.needs_disk());
            let walk = Condition::walk(&troubles, &facts.parts.clusters);
            let (target, condition) = Condition::of_turn(&walk, draft.turn)?;
            (draft.target, draft.variant) = (target, condition.variant());
            Some(())
        },
        ..ROW
    },
    Row {
        strategy: Some(Strategy::OldDisk),
        seeds: [10, 6],
        next: |_, facts, draft| draft.aim_at(facts.parts.replicas()),
        ..ROW
    },
    Row {
        strategy: Some(Strategy::ChildKill),
        aimed: [6, 5],
        seeds: [3, 2],
        lengths: &[Middle, Brief, Brief, Full],
        next: |_, facts, draft| {
            draft.aim_at(facts.parts.servers().filter(|it| facts.seen.parents.contains(it)))
        },
        ..ROW
    },
    Row {
        strategy: Some(Strategy::Restart),
        aimed: [4, 3],
        lengths: &[Middle, Brief],
        next: |_, facts, draft| {
            draft.aim_at(facts.clusters(false).chain(facts.clusters(true)))?;
            draft.cuts_recovery = draft.turn % 2 == 1;
            Some(())
        },
        ..ROW
    },
    Row {
        strategy: Some(Strategy::SendKills),
        applies: |facts| facts.seen.has_connections,
        aimed: [3, 3],
        lengths: &[Middle, Brief],
        next: |_, facts, draft| draft.aim_at(facts.parts.servers()),
        ..ROW
    },
    Row {
        strategy: Some(Strategy::RareStep),
        aimed: [7, 6],
        next: |corpora, _, draft| {
            let round = draft.turn.checked_div(corpora.steps.len())? as u64;
            let step = &corpora.steps[draft.turn % corpora.steps.len()];
            draft.target = step.node;
            draft.variant = RareStep::variant(step.calls, round);
            draft.lengths = step.lengths;
            (round < RareStep::ROUNDS).then_some(())
        },
        ..ROW
    },
    Row {
        strategy: Some(Strategy::RestartChain),
        aimed: [4, 4],
        seeds: [0, 1],
        lengths: &[Middle, Middle, Full],
        ..ROW
    },
    Row { strategy: Some(Strategy::Chain), aimed: [4, 4], lengths: &[Middle, Full], ..ROW },
    // Few aimed chains meet all their moments, so a long search needs many.
    Row {
        strategy: Some(Strategy::AimedChain),
        applies: |facts| facts.has_leader,
        aimed: [6, 18],
        seeds: [1, 8],
        ..ROW
    },
    Row { strategy: Some(Strategy::Dense), aimed: [3, 3], lengths: &[Brief, Middle, Brief, Full], ..ROW },
    // Without a server, most runs have stalls: short ones for races, and long ones for sleeps and timeouts.
    Row {
        strategy: Some(Strategy::Orders),
        applies: |facts| facts.has_sites,
        aimed: [96, 96],
        seeds: [6, 5],
        lengths: &[Middle, Brief, Brief, Middle, Full],
        next: |corpora, facts, draft| {
            let limit = facts.parts.delay_limits().total;
            corpora.sites.choose_order(draft.turn, limit).map(|sites| draft.sites = sites)
        },
        ..ROW
    },
    Row {
        strategy: Some(Strategy::Delays),
        applies: |facts| facts.has_sites,
        aimed: [84, 84],
        seeds: [6, 5],
        lengths: &[Middle, Brief, Brief, Middle, Full],
        next: |corpora, facts, draft| {
            let total = total_of_turn(2 * draft.turn + 1, facts.parts.delay_limits().total);
            let aim = DelayAim { total, length: None, at_calls: true, near: None };
            corpora.sites.choose_delays(aim).map(|sites| draft.sites = sites)
        },
        ..ROW
    },
    Row {
        applies: |facts| facts.has_sites && !matches!(facts.parts.kind, TestKind::Lone { .. }),
        aimed: [10, 12],
        seeds: [12, 9],
        lengths: &[Middle, Brief, Brief, Middle, Full],
        next: |corpora, _, draft| corpora.sites.choose().map(|sites| draft.sites = sites),
        ..ROW
    },
    Row {
        strategy: Some(Strategy::StallCrashes),
        applies: |facts| facts.has_sites,
        aimed: [6, 32],
        seeds: [2, 1],
        lengths: &[Middle],
        next: |corpora, _, draft| {
            let (crashes, sites) = corpora.sites.choose_with_crashes()?;
            draft.variant = crashes as u64;
            draft.sites = sites;
            Some(())
        },
        ..ROW
    },
    // A branch has the strategy and the length of the run that it continues.
    Row {
        applies: |facts| !matches!(facts.parts.kind, TestKind::Lone { .. }),
        aimed: [4, 10],
        seeds: [16, 12],
        next: |corpora, _, draft| corpora.branches.pop_front().map(|branch| draft.branch = Some(branch)),
        ..ROW
    },
];

const ROW: Row = Row {
    strategy: None,
    applies: |_| true,
    aimed: [0; 2],
    seeds: [0; 2],
    factor: |_| 1,
    lengths: &[Full],
    next: |_, _, _| Some(()),
};
