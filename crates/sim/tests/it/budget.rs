//! The default limit on wipes and corruption.

use std::future::pending;
use std::path::Path;
use std::time::Duration;

use samestep_provider_traits::{File, OpenOptions, StorageProvider};
use samestep_sim::{
    Attrition, Chaos, Check, CheckReport, Down, FaultFamily, SimContext, StorageConfiguration, Test,
};

const SECOND: Duration = Duration::from_secs(1);

fn search(define: impl Fn(&mut Test) + Sync) -> CheckReport {
    let check = Check::new().seeds(12).check_every(0).shrink_runs_max(0);
    check.without_regressions().without_process().ignore_environment().report(|test| {
        test.client("user", |node| async move {
            node.sleep(30 * SECOND).await;
            Ok(())
        });
        define(test);
    })
}

fn wipes() -> Chaos {
    Chaos::none().attrition(Attrition::default().crash(0).graceful(0).pause(0).crash_and_wipe(1))
}

/// Publishes the state of this server's copy, and the highest numbers of servers that had lost theirs: at once, and ever.
fn publish(node: &SimContext, is_lost: bool) {
    let state = node.state();
    state.publish(node.name(), is_lost);
    let states = || node.servers().filter_map(|server| state.get::<bool>(&server.name));
    let count = states().filter(|is_lost| *is_lost).count();
    state.publish("at once", count.max(state.get("at once").unwrap_or(0)));
    state.publish("ever", states().count());
}

/// Returns the highest numbers of [`publish`] in any run, and the report. A repair takes 5 s.
fn lose_disks(count: usize, survives: usize, reports_repair: bool) -> ([usize; 2], CheckReport) {
    let highest = std::sync::Arc::new(std::sync::Mutex::new([0; 2]));
    let report = search(|test| {
        let servers = test.node("replica", count, move |node| async move {
            if node.last_down() == Some(Down::CrashAndWipe) || node.state().get(node.name()) == Some(true) {
                publish(&node, true);
                node.sleep(5 * SECOND).await;
                publish(&node, false);
                if reports_repair {
                    node.mark_repaired();
                }
            }
            pending().await
        });
        let _servers = servers.survives(survives);
        let highest = std::sync::Arc::clone(&highest);
        test.at_end("counts", move |view| {
            let mut highest = highest.lock().unwrap();
            *highest =
                [0, 1].map(|it| highest[it].max(view.state().get(["at once", "ever"][it]).unwrap_or(0)));
            true
        });
        test.chaos(wipes());
    });
    assert!(report.is_ok(), "{}", report.text());
    let highest = *highest.lock().unwrap();
    (highest, report)
}

#[test]
fn wipes_leave_a_majority_of_three_or_more_servers() {
    for (count, survives, lost_max) in
        [(1, 0, 1), (2, 0, 2), (3, 0, 1), (4, 0, 1), (5, 0, 2), (5, 1, 2), (3, 2, 2)]
    {
        let ([at_once, ever], report) = lose_disks(count, survives, false);
        assert_eq!([at_once, ever], [lost_max; 2], "{count} servers, of which {survives} may die");
        assert_eq!(
            report.text().contains("wipes that the fault budget refused"),
            count > 2,
            "{}",
            report.text()
        );
    }
}

#[test]
fn a_repaired_server_returns_its_share() {
    assert_eq!(lose_disks(3, 0, true).0, [1, 3]);
}

#[test]
fn corruption_hits_only_a_minority() {
    let report = search(|test| {
        let _servers = test.node("replica", 3, |node| async move {
            let file = node.storage().open(Path::new("copy"), OpenOptions::read_write().create()).await?;
            file.write_all_and_sync(vec![7; 512], 0).await.0?;
            loop {
                node.sleep(SECOND).await;
                publish(&node, file.read_exact_at(vec![0; 512], 0).await.1 != [7; 512]);
            }
        });
        test.at_end("one copy is corrupt", |view| view.state().get("at once") == Some(1_usize));
        test.chaos(Chaos::none().storage(StorageConfiguration::default().read_fault_probability(0.5)));
    });
    assert!(
        report.is_ok() && report.text().contains("corruptions that the fault budget"),
        "{}",
        report.text()
    );
}

#[test]
fn a_plan_can_wipe_all_servers() {
    let report = search(|test| {
        let _servers = test.node("replica", 3, |_| pending());
        test.inject("wipes", |faults| async move {
            for number in 0..3 {
                faults.reboot(&format!("replica-{number}"), Down::CrashAndWipe, SECOND).await;
            }
            Ok(())
        });
    });
    assert_eq!(report.acted(FaultFamily::Crash), 0);
    assert!(report.acted(FaultFamily::CrashAndWipe) >= 3 * 12);
}
