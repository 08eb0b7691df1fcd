//! The schedule is a function of the facts, so these tests need no run.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use super::super::outlines::Length;
use super::{Assignment, Lengths, NodeId, PlannedOutage, PlannedStep, Replay, Schedule, Starts, Strategy};
use crate::campaign::policy::Shares;
use crate::kernel::triggers::DiskCalls;
use crate::scenario::faults::strategies::lasting::condition::{Condition, Trouble};
use crate::scenario::faults::strategies::walk::{Scope, Way};
use crate::world::nodes::code_sites::SitesSeen;

/// The clusters of a store, of a replicated store, and of an application whose other services call the last one.
const SYSTEMS: [&[&[u32]]; 3] = [&[&[0]], &[&[0, 1, 2]], &[&[0], &[1], &[2]]];

/// The schedule that the command uses, for a system with rare steps.
fn schedule(clusters: &[&[u32]], master_seed: u64) -> Schedule {
    let lengths = Lengths::only(Some(Duration::from_secs(10)));
    let mut schedule =
        Schedule::new(master_seed, Shares::Aimed, Some(Starts::new(master_seed, &[])), lengths);
    let is_admitted = |strategy: &Strategy| match strategy {
        Strategy::Chain | Strategy::AimedChain | Strategy::RestartChain => clusters[0].len() > 2,
        other => !matches!(other, Strategy::DiskFailure | Strategy::Delays | Strategy::Orders),
    };
    let facts = &mut schedule.facts;
    facts.admitted = Strategy::ALL.iter().map(|(strategy, _)| *strategy).filter(is_admitted).collect();
    facts.parts.clusters = clusters.iter().map(|it| it.iter().copied().map(NodeId).collect()).collect();
    facts.parts.ways = Way::ALL.to_vec();
    facts.seen.has_connections = true;
    facts.seen.has_disk_changes = true;
    if clusters.len() > 1 {
        facts.seen.dependencies.insert(NodeId(2));
        facts.seen.parents.insert(NodeId(0));
    }
    let step = |calls| PlannedStep { node: NodeId(0), calls: DiskCalls(calls), lengths: &[Length::Full] };
    schedule.corpora.steps = (1..=4).map(step).collect();
    schedule
}

/// The first 128 runs, for a system that also has shared data, but no branches.
fn search(clusters: &[&[u32]], master_seed: u64) -> Vec<Replay> {
    complete(schedule(clusters, master_seed))
}

fn complete(mut schedule: Schedule) -> Vec<Replay> {
    let mut runs = schedule.generation(0, 0..32, 0);

    // The findings of the first generation.
    schedule.facts.has_leader = true;
    schedule.corpora.sites.has_syncs = true;
    let sites = SitesSeen {
        hits: [(7, 1)].into(),
        on_servers: [(7, true)].into(),
        servers: [(7, 1)].into(),
        ..SitesSeen::default()
    };
    schedule.corpora.sites.add_counts(&sites);
    runs.extend(schedule.generation(32, 32..128, 0));
    runs
}

fn assignment(run: &Replay) -> Assignment {
    Assignment::on_tape(run.tape.as_ref().unwrap()).unwrap_or(Assignment::new(Strategy::Stalls))
}

fn counts(runs: &[Replay]) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for run in runs {
        *counts.entry(assignment(run).strategy.name()).or_default() += 1;
    }
    counts
}

#[test]
fn the_runs_of_each_strategy_match_the_golden_table() {
    let searches = SYSTEMS.map(|clusters| search(clusters, 0));
    let mut table = "| Strategy | Store | Cluster | Application |\n|---|---:|---:|---:|\n".to_owned();
    for name in counts(&searches.concat()).keys() {
        let cell = |runs: &Vec<Replay>| {
            [16, 64, 128].map(|end| counts(&runs[..end]).get(name).unwrap_or(&0).to_string()).join(" / ")
        };
        writeln!(table, "| `{name}` | {} |", searches.each_ref().map(cell).join(" | ")).unwrap();
    }
    assert!(include_str!("golden.md").ends_with(&table), "the table of golden.md is now:\n{table}");
}

#[test]
fn each_strategy_that_applies_has_an_early_run_and_a_second_one() {
    for runs in SYSTEMS.map(|clusters| search(clusters, 0)) {
        assert!(counts(&runs[..16]).keys().eq(counts(&runs[..32]).keys()));
        let default = counts(&runs[..64]);
        assert!(counts(&runs).keys().all(|name| default[name] >= 2), "{default:?}");
    }
}

#[test]
fn a_default_search_with_calls_tries_each_kind_of_lasting_fault() {
    let mut schedule = schedule(SYSTEMS[1], 0);
    schedule.facts.seen.has_calls = true;
    schedule.facts.parts.troubles = Trouble::ALL
        .into_iter()
        .filter(|it| !matches!(it, Trouble::NarrowLinks | Trouble::SlowDns))
        .collect();
    let runs = complete(schedule);
    let lasting = runs[..64].iter().map(assignment).filter(|it| it.strategy == Strategy::Lasting);
    let tried: Vec<_> = lasting.map(|it| Condition::of_variant(it.variant).unwrap().trouble).collect();
    let is_tried = |trouble: &Trouble| trouble.is_slow() || tried.contains(trouble);
    assert!(tried.contains(&Trouble::SlowLinks) && Trouble::ALL.iter().all(is_tried), "{tried:?}");
    assert!(tried.len() <= 64 / 6, "{tried:?}");
}

#[test]
fn the_weights_of_a_long_search_apply_from_run_65() {
    let later = counts(&search(SYSTEMS[1], 0)[64..96]);
    assert!(later["aimed-chain"] >= 4 && later["stall-crashes"] >= 7, "{later:?}");
}

#[test]
fn a_default_search_gives_each_leader_each_outage_at_full_length() {
    for (clusters, master_seed) in SYSTEMS.into_iter().flat_map(|it| (0..4).map(move |seed| (it, seed))) {
        let mut runs = search(clusters, master_seed);
        runs.truncate(64);
        runs.retain(|run| assignment(run).strategy == Strategy::Victim && run.outline().length.is_none());
        assert_eq!(assignment(&runs[0]).target.0, clusters[clusters.len() - 1][0], "a dependency is first");
        for cluster in clusters {
            let own = runs.iter().map(assignment).filter(|it| it.target.0 == cluster[0]);
            let outages: Vec<_> =
                own.filter_map(|it| PlannedOutage::of_variant(it.variant)).take(6).collect();
            let long = |way| PlannedOutage { way: Some(way), scope: Scope::Leader, is_long: true };
            assert_eq!(outages, Way::ALL.map(long));
        }
    }
}
