//! Tests of the simulation over many seeds, and with planted bugs.

use std::rc::Rc;
use std::sync::PoisonError;
use std::time::Duration;

use samestep_replicated_outbox::service::simulation::{
    FAULT_SECS, Mistake, Run, Runs, chaos, define, define_members,
};
use samestep_sim::{Check, FaultFamily};
use samestep_test_support::size;

/// Nothing is lost or doubled in 16 worlds, or 64 in the long mode. Every fault that the nodes must survive does occur:
/// each kind of fault, duplicates, new leaders, snapshots from leaders.
#[test]
fn no_event_is_lost_or_duplicated_in_simulation() {
    let seeds = size(16, 64);
    let runs = Runs::default();
    let check = Check::new().seeds(seeds).without_regressions().ignore_environment();
    let report = check.report(|test| define(test, Mistake::None, FAULT_SECS, &runs));
    assert!(report.is_ok(), "{}", report.text());
    for family in [
        FaultFamily::Crash,
        FaultFamily::TornWrite,
        FaultFamily::LostName,
        FaultFamily::GracefulReboot,
        FaultFamily::Pause,
        FaultFamily::Partition,
        FaultFamily::Clog,
        FaultFamily::RandomClose,
        FaultFamily::HalfOpen,
        FaultFamily::ConnectRefused,
        FaultFamily::PartialRead,
        FaultFamily::PartialWrite,
        FaultFamily::ShortIo,
        FaultFamily::DiskStall,
        FaultFamily::DiskThrottle,
        FaultFamily::BuggifiedDelay,
        FaultFamily::ReadError,
        FaultFamily::WriteError,
        FaultFamily::SyncFailure,
        FaultFamily::NoSpace,
    ] {
        assert!(report.acted(family) > 0, "{family:?} never acted");
    }
    let runs = runs.lock().unwrap_or_else(PoisonError::into_inner);
    // A branch has the seed of the run that it branches from.
    assert!(report.runs() == seeds && runs.len() >= seeds / 2, "{runs:?}");
    let seeds = runs.len() as u64;
    let total = |of: fn(&Run) -> u64| runs.values().map(of).sum::<u64>();
    assert!(total(|run| run.events) > seeds * 20, "{runs:?}");
    assert!(total(|run| run.duplicates) > seeds, "{runs:?}");
    assert!(total(|run| run.connections) > seeds * 2, "{runs:?}");
    assert!(total(|run| run.installed) > 0, "{runs:?}");
    assert!(total(|run| run.boots) > seeds * 4, "{runs:?}");
    assert!(total(|run| u64::from(run.nodes == 5)) > seeds / 4, "{runs:?}");
    assert!(total(|run| u64::from(run.nodes == 3)) > seeds / 4, "{runs:?}");
}

/// Faults may stop the service, so the test above asks for few events. This one asks each run for the full rate of
/// almost 10 events per second, soon after the faults. `SIM_TIME` turns it into a long search.
#[test]
fn the_service_regains_its_full_rate_after_faults() {
    const RECOVERY_SECS: u64 = 4;
    const MEASURED_SECS: u64 = 2;
    Check::new().seeds(size(4, 64)).without_regressions().run(|test| {
        let open_secs = FAULT_SECS + RECOVERY_SECS + MEASURED_SECS;
        let progress = define_members(test, Mistake::None, open_secs, &Runs::default());
        test.chaos(chaos(FAULT_SECS));
        test.client("meter", move |context| {
            let progress = Rc::clone(&progress);
            async move {
                context.sleep(Duration::from_secs(FAULT_SECS + RECOVERY_SECS)).await;
                let before = progress.borrow().processed;
                context.sleep(Duration::from_secs(MEASURED_SECS)).await;
                let events = progress.borrow().processed - before;
                assert!(
                    events >= 7 * MEASURED_SECS,
                    "only {events} events in {MEASURED_SECS} s without faults"
                );
                Ok(())
            }
        });
    });
}

/// A node that sends messages before the data that they refer to is durable.
#[test]
fn a_missing_sync_is_found() {
    is_found(Mistake::Unsynced);
}

/// A client that ignores the receiver's verdict on duplicates.
#[test]
fn a_missing_deduplication_is_found() {
    is_found(Mistake::Doubled);
}

/// Every campaign of at most 200 seeds must find the mistake. There are five campaigns in the long mode, otherwise
/// one.
fn is_found(mistake: Mistake) {
    let mut seeds = Vec::new();
    for master_seed in 0..size(1, 5) {
        let runs = Runs::default();
        let check = Check::new().seeds(200).master_seed(master_seed).shrink_runs_max(0);
        let check = check.stop_at_first_failure().without_regressions().ignore_environment();
        let report = check.report(|test| define(test, mistake, FAULT_SECS, &runs));
        assert!(!report.is_ok(), "{mistake:?} is not found in {} seeds of {master_seed}", report.runs());
        if master_seed == 0 {
            println!("{}", report.text());
        }
        seeds.push(report.runs());
    }
    println!("{mistake:?}: found after these many seeds: {seeds:?}");
}
