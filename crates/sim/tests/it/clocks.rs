//! The monotonic clocks of servers, and the timestamps of files.

use std::collections::BTreeSet;
use std::future::pending;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use samestep_provider_traits::{OpenOptions, StorageProvider, TimeProvider};
use samestep_sim::{Chaos, Check, CheckReport, Down, FaultFamily, Test};

const SECOND: Duration = Duration::from_secs(1);

fn search() -> Check {
    Check::new().check_every(0).without_regressions().without_process().ignore_environment()
}

fn wait(test: &mut Test, seconds: u32) {
    test.client("user", move |node| async move {
        node.sleep(seconds * SECOND).await;
        assert_eq!(node.time().now(), node.time().simulation_time(), "a client has the simulation's time");
        Ok(())
    });
}

/// A server takes its ids from the monotonic clock.
fn ids(test: &mut Test) {
    let _server = test.node("ids", 1, |node| async move {
        loop {
            node.sleep(SECOND / 5).await;
            let (id, last) = (node.time().now(), node.state().get("last").unwrap_or(Duration::ZERO));
            assert!(id > last, "an id goes back");
            node.state().publish("last", id);
        }
    });
    wait(test, 30);
}

/// Two servers each wait for the end of a lease. The first one gives it up `margin` earlier.
fn lease(margin: Duration, chaos: &Chaos) -> CheckReport {
    search().stop_at_first_failure().report(|test| {
        let _servers = test.node("server", 2, move |node| async move {
            let is_holder = node.number() == 0;
            node.sleep(if is_holder { 20 * SECOND - margin } else { 20 * SECOND }).await;
            assert!(!(is_holder && node.state().contains("revoked")), "the holder outlives its lease");
            node.state().publish(if is_holder { "released" } else { "revoked" }, true);
            pending().await
        });
        wait(test, 30);
        test.chaos(chaos.clone());
    })
}

fn only(family: FaultFamily) -> Chaos {
    FaultFamily::ALL.into_iter().filter(|other| *other != family).fold(Chaos::swarm(), Chaos::without)
}

#[test]
fn a_stored_reading_fails_after_a_reboot_and_the_report_names_only_the_reset() {
    let report = search().stop_at_first_failure().report(|test| {
        ids(test);
        test.chaos(Chaos::datacenter());
    });
    let text = report.text();
    assert!(text.contains("an id goes back") && text.contains("the monotonic clock restarts"), "{text}");
    assert!(!text.contains("ppm"), "{text}");
    let report = search().seeds(16).report(|test| {
        ids(test);
        test.chaos(Chaos::datacenter().without(FaultFamily::ClockReset));
    });
    assert!(report.is_ok(), "{}", report.text());
}

#[test]
fn the_reboot_of_a_plan_resets_the_clock_and_a_pause_does_not_stop_it() {
    let report = search().seeds(2).report(|test| {
        let _server = test.node("server", 1, |node| async move {
            let start = node.time().simulation_time();
            assert_eq!(node.time().now(), Duration::ZERO);
            node.sleep(2 * SECOND).await;
            assert_eq!(node.time().now(), node.time().simulation_time() - start);
            node.state().publish("slept", node.time().now());
            pending().await
        });
        wait(test, 10);
        test.inject("faults", |faults| async move {
            faults.sleep(SECOND).await;
            faults.reboot("server", Down::Graceful, SECOND).await;
            faults.sleep(SECOND).await;
            faults.pause("server");
            faults.sleep(4 * SECOND).await;
            faults.resume("server");
            Ok(())
        });
        test.at_end("the pause counts", |view| view.state().get("slept") == Some(5 * SECOND));
    });
    assert!(report.is_ok(), "{}", report.text());
}

#[test]
fn a_lease_needs_a_margin_and_500_ppm_are_enough() {
    let chaos = only(FaultFamily::ClockDrift);
    let report = lease(Duration::from_micros(100), &chaos);
    let text = report.text();
    assert!(text.contains("outlives its lease") && text.contains("the monotonic clock runs"), "{text}");
    assert!(!text.contains("before the simulation"), "{text}");
    let report = lease(20 * SECOND / 1_999, &chaos);
    assert!(report.is_ok(), "{}", report.text());
}

#[test]
fn readings_of_two_servers_differ_from_the_start() {
    let report = search().stop_at_first_failure().report(|test| {
        let _servers = test.node("server", 2, |node| async move {
            let now = node.time().now();
            assert!(node.state().get("other").is_none_or(|other: Duration| now.abs_diff(other) < SECOND));
            node.state().publish("other", now);
            pending().await
        });
        wait(test, 30);
        test.chaos(only(FaultFamily::ClockDrift));
    });
    assert!(report.text().contains("before the simulation"), "{}", report.text());
}

/// Creates a file every 0.3 ms, and passes the steps between their timestamps to `judge`.
fn stamp_files(test: &mut Test, judge: impl Fn(Vec<Duration>) + Clone + 'static) {
    test.client("writer", move |node| {
        let judge = judge.clone();
        async move {
            let mut stamps = Vec::new();
            for name in 0..100 {
                let name = name.to_string();
                node.storage().open(Path::new(&name), OpenOptions::read_write().create()).await?;
                let stamp =
                    node.storage().metadata(Path::new(&name)).await?.modified.expect("a file has a time");
                let age = node.time().wall_clock().duration_since(stamp)?;
                assert!(age < Duration::from_millis(11), "{age:?}");
                stamps.push(stamp);
                node.sleep(Duration::from_micros(300)).await;
            }
            judge(stamps.windows(2).map(|pair| pair[1].duration_since(pair[0])).collect::<Result<_, _>>()?);
            Ok(())
        }
    });
    test.chaos(only(FaultFamily::Crash));
}

#[test]
fn file_timestamps_are_exact_or_have_a_jiffy_of_linux() {
    let jiffies = Arc::new(Mutex::new(BTreeSet::new()));
    search().seeds(32).report(|test| {
        let jiffies = Arc::clone(&jiffies);
        stamp_files(test, move |steps| {
            let jiffy = steps.iter().max().filter(|_| steps.contains(&Duration::ZERO));
            jiffies.lock().unwrap().insert(jiffy.map(Duration::as_micros));
        });
    });
    assert_eq!(*jiffies.lock().unwrap(), [None, Some(1_000), Some(4_000), Some(10_000)].into());
}

#[test]
fn the_report_names_a_jiffy_that_the_failure_needs() {
    let report = search().stop_at_first_failure().report(|test| {
        stamp_files(test, |steps| assert!(!steps.contains(&Duration::ZERO)));
    });
    assert!(report.text().contains("file timestamps advance only every"), "{}", report.text());
}
