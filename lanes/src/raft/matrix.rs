//! Every crash window with every fault.

use std::collections::BTreeMap;

use samestep_lanes_emission::Rng;
use samestep_lanes_scenario::{Random, Scenario, record_faults};
use samestep_replay_traits::{Event, LaneContext, LaneError, Seed, Transcript};

use super::SETUP;
use super::cluster::Cluster;
use super::drive::{Drive, Fault, Plan, Window};

/// Each of the eighteen combinations, three times.
pub(crate) const CRASH_MATRIX_FULL: Random = Random(Scenario {
    name: "emission/raft-crash-matrix-full",
    about: "six crash windows x restart, failover, partition: each is hit, and no event is lost or doubled",
    run: |context, transcript| crash_matrix(context, transcript, 0..3 * CELLS),
});

/// Each fault once, in three different windows.
pub(crate) const CRASH_MATRIX: Random = Random(Scenario {
    name: "emission/raft-crash-matrix",
    about: "a restart, a failover and a partition, in three of six crash windows: no event is lost or doubled",
    run: |context, transcript| crash_matrix(context, transcript, SAMPLE),
});

fn crash_matrix(
    context: &LaneContext,
    transcript: &mut Transcript,
    numbers: impl IntoIterator<Item = u64>,
) -> Result<(), LaneError> {
    let mut cells = BTreeMap::new();
    for number in numbers {
        run_seed(context.seed().fork("matrix"), number, &mut cells)?;
    }
    for (cell, totals) in &cells {
        transcript.event(&totals.event(*cell));
    }
    let hits =
        |family| cells.iter().filter(|((_, fault), _)| *fault == family).map(|(_, totals)| totals.hits).sum();
    let families =
        [("restart", Fault::Restart), ("failover", Fault::Failover), ("partition", Fault::Partition)];
    record_faults(transcript, families.map(|(name, family)| (name, hits(family))));
    Ok(())
}

type Cell = (Window, Fault);

/// The results of one combination.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    runs: u64,
    hits: u64,
    ticks: u64,
    deliveries: u64,
    duplicates: u64,
    fenced: u64,
}

impl Totals {
    fn event(&self, (window, fault): Cell) -> Event {
        let event = Event::new("cell").field("window", format_args!("{window:?}"));
        let event = event.field("fault", format_args!("{fault:?}")).field("runs", self.runs);
        let event = event.field("hits", self.hits).field("ticks", self.ticks);
        let event = event.field("deliveries", self.deliveries).field("duplicates", self.duplicates);
        event.field("fenced", self.fenced)
    }
}

/// Runs one seed. Its number selects the combination. A lost or doubled event is an error.
fn run_seed(seed: Seed, number: u64, cells: &mut BTreeMap<Cell, Totals>) -> Result<(), LaneError> {
    let windows = [
        Window::BeforePropose,
        Window::AfterCommit,
        Window::BeforeSend,
        Window::AfterSend,
        Window::AfterAck,
        Window::BeforePurge,
    ];
    let faults = [Fault::Restart, Fault::Failover, Fault::Partition];
    let cell = usize::try_from(number % CELLS)?;
    let (window, fault) = (windows[cell / faults.len()], faults[cell % faults.len()]);
    let seed = seed.fork(&number.to_string());
    let mut rng = Rng::new(seed.fork("plan"));
    let plan = Plan::Window { window, fault, passes: rng.below(EVENTS / 2) };
    let mut drive = Drive::new(Cluster::new(SETUP, seed)?, seed, EVENTS, plan)?;
    drive.run(|_, _| {}).map_err(|error| {
        LaneError::failed(format!("seed {seed}, number {number}, {window:?} x {fault:?}: {error}"))
    })?;
    let totals = cells.entry((window, fault)).or_default();
    totals.runs += 1;
    totals.hits += u64::from(drive.is_hit);
    totals.ticks += drive.cluster.tick;
    totals.deliveries += drive.client.deliveries;
    totals.duplicates += drive.client.duplicates;
    totals.fenced += drive.client.fenced;
    Ok(())
}

const EVENTS: u64 = 10;
const CELLS: u64 = 18;
/// The number of a combination is three times its window plus its fault.
const SAMPLE: [u64; 3] = [3, 10, 14];

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use samestep_replay_traits::Seed;

    use super::{CELLS, EVENTS, run_seed};

    /// Runs 54 seeds over all combinations, and 1,000 in the long mode. Each run checks that the client processed every
    /// event once and in order, and that all nodes agree. This test checks that the faults had an effect.
    #[test]
    fn every_fault_hits_every_window() {
        let seeds = samestep_test_support::size(3 * CELLS, 1000);
        let mut cells = BTreeMap::new();
        for number in 0..seeds {
            if let Err(error) = run_seed(Seed::new(1), number, &mut cells) {
                panic!("{error}");
            }
        }
        let (mut deliveries, mut duplicates) = (0, 0);
        for (cell, totals) in &cells {
            println!("{}", totals.event(*cell));
            assert!(totals.hits > 0, "{cell:?} was never hit in {} runs", totals.runs);
            deliveries += totals.deliveries;
            duplicates += totals.duplicates;
        }
        println!(
            "events {}, deliveries {deliveries}, duplicates {duplicates}, lost 0, doubled 0",
            seeds * EVENTS
        );
        assert_eq!(cells.len() as u64, CELLS);
        assert!(duplicates > 0, "no event was delivered twice, so the test tried nothing");
    }
}
