//! multilog in the simulator. After each crash, the logs must equal the workload after some number of steps, and that
//! number must include each acknowledged step.

#[path = "../../../crates/multilog/tests/it/model.rs"]
mod model;

use std::error::Error;
use std::time::Duration;

use samestep_multilog::LocalMultiLog;
use samestep_sim::runner::Attrition;
use samestep_sim::storage::{DiskFaultRates, StorageConfiguration};
use samestep_sim::{Chaos, Check, SimContext, Test, assert_sometimes};
use samestep_test_support::size;

use self::model::{Model, small};

/// Enough for a rewrite, for the prune after it, and for a recycled segment.
const STEPS: u64 = 17;

async fn serve(node: &SimContext, steps: u64) -> Result<(), Box<dyn Error>> {
    let (logs, _) = LocalMultiLog::open(*node.storage(), node.task(), "logs", small()).await?;
    let mut model = Model::read_local(&logs).await?;
    assert_eq!(model, Model::after_steps(model.steps()), "the logs must equal the workload after some step");
    assert!(
        model.steps() >= node.state().get::<u64>("acknowledged").unwrap_or(0),
        "an acknowledged step is lost"
    );
    while model.steps() < steps {
        node.state().publish("acknowledged", model.steps());
        logs.write(model.step()).await?;
        node.state().publish("acknowledged", model.steps());
    }
    logs.reclaim().await?;
    assert_sometimes!(logs.usage().rewritten_bytes > 0, "entries are rewritten");
    assert_eq!(Model::read_local(&logs).await?, model);
    logs.close().await?;
    node.state().publish("done", true);
    Ok(())
}

fn define(test: &mut Test, steps: u64, has_bad_disk: bool) {
    let _server = test.node("server", 1, move |node| async move {
        while let Err(error) = serve(&node, steps).await {
            let message = format!("{error:?}");
            assert!(has_bad_disk && message.starts_with("Wal(") && !message.contains("Corrupt"), "{message}");
            node.sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    });
    test.client("user", |node| async move {
        while !node.state().contains("done") {
            node.sleep(Duration::from_millis(500)).await;
        }
        Ok(())
    });
}

fn search(seeds: usize) -> Check {
    Check::new().seeds(seeds).ignore_environment().without_regressions().without_process()
}

#[test]
fn a_power_cut_at_any_disk_call_loses_no_step_and_brings_nothing_back() {
    let report = search(1).crash_points(size(1, 8)).report(|test| define(test, STEPS, false));
    println!("{}", report.text());
    assert!(report.is_ok() && report.crash_points() > 100);
    assert!(report.assertions()["entries are rewritten"].successes > 0);
}

#[test]
fn repeated_crashes_and_a_failing_disk_lose_no_step() {
    let report = search(size(16, 1000)).report(|test| {
        let millis = |start, end| Duration::from_millis(start)..Duration::from_millis(end);
        let rates = DiskFaultRates::default().write_errors_per_second(0.5).full_disks_per_second(1.0);
        let disk = StorageConfiguration::default()
            .sync_latency(millis(2, 20))
            .sync_failure_probability(0.005)
            .rates(rates);
        let crashes =
            Attrition::default().every(millis(100, 900)).recovery(millis(1, 10)).graceful(0).pause(0);
        define(test, 60, true);
        test.chaos(Chaos::none().storage(disk).attrition(crashes).for_secs(5));
    });
    println!("{}", report.text());
    assert!(report.is_ok());
}
