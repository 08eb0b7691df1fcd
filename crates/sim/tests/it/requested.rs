//! A wrong clock and slow DNS, which a test must request.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use samestep_provider_traits::{NetworkProvider, TaskProvider, TcpListener, TcpStream, TimeProvider};
use samestep_sim::{Attrition, Chaos, Check, CheckReport, FaultFamily, Test, mark_progress};

const TICK: Duration = Duration::from_millis(100);

fn search(chaos: &Chaos, define: impl Fn(&mut Test) + Sync) -> CheckReport {
    let check = Check::new().check_every(0).shrink_runs_max(20).stop_at_first_failure();
    check.without_regressions().without_process().ignore_environment().report(|test| {
        test.client("user", |node| async move {
            node.sleep(node.chaos_time().unwrap_or_default()).await;
            Ok(())
        });
        define(test);
        test.chaos(chaos.clone().for_secs(16));
    })
}

#[test]
fn one_clock_is_ahead_or_behind_by_hours_or_years_for_a_moment_or_for_good() {
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let report = search(&Chaos::none().with_wrong_clock(), |test| {
        let seen = Arc::clone(&seen);
        let _servers = test.node("server", 3, move |node| {
            let seen = Arc::clone(&seen);
            async move {
                let (start, mut was_wrong) = (node.time().wall_clock(), false);
                loop {
                    node.sleep(TICK).await;
                    assert_eq!(node.time().now(), node.time().simulation_time());
                    let (sign, error) =
                        match node.time().wall_clock().duration_since(start + node.time().now()) {
                            Ok(error) => ("ahead", error),
                            Err(error) => ("behind", error.duration()),
                        };
                    let mut seen = seen.lock().unwrap();
                    if error.is_zero() {
                        seen.extend(was_wrong.then_some("a moment"));
                        continue;
                    }
                    was_wrong = true;
                    assert!(error >= Duration::from_hours(1));
                    assert!(node.state().get("victim").is_none_or(|victim: usize| victim == node.number()));
                    node.state().publish("victim", node.number());
                    seen.extend([sign, if error < Duration::from_hours(8_760) { "hours" } else { "years" }]);
                    seen.extend((node.time().now() > 150 * TICK).then_some("for good"));
                }
            }
        });
    });
    assert!(report.is_ok(), "{}", report.text());
    assert_eq!(*seen.lock().unwrap(), ["ahead", "behind", "hours", "years", "a moment", "for good"].into());
}

#[test]
fn lookups_take_seconds_or_fail_until_faults_end() {
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let report = search(&Chaos::none().with_slow_dns(), |test| {
        let _server = test.node("server", 1, |_| pending());
        let seen = Arc::clone(&seen);
        test.client("resolver", move |node| {
            let seen = Arc::clone(&seen);
            async move {
                while node.time().now() < 160 * TICK {
                    let start = node.time().now();
                    node.network().lookup("localhost", 80).await?;
                    assert!(node.time().now() < start + TICK, "this name needs no server");
                    let is_found = node.network().lookup("server", 80).await.is_ok();
                    seen.lock().unwrap().insert((is_found, node.time().now() >= start + 10 * TICK));
                    node.sleep(5 * TICK).await;
                }
                node.time().timeout(TICK, node.network().lookup("server", 80)).await??;
                Ok(())
            }
        });
    });
    assert!(report.is_ok(), "{}", report.text());
    assert_eq!(seen.lock().unwrap().len(), 4);
}

/// Each server keeps a connection to the other one. `limit` is its time for a lookup and a handshake together.
fn dial_with(limit: Duration, chaos: &Chaos) -> CheckReport {
    search(chaos, |test| {
        let servers = test.node("server", 2, move |node| async move {
            let (listener, tasks) = (node.listen(80).await?, *node.task());
            drop(node.task().spawn("accept", async move {
                while let Ok((stream, _)) = listener.accept().await {
                    drop(tasks.spawn("read", async move {
                        while let Ok(1..) = stream.read(vec![0; 8]).await.0 {}
                    }));
                }
            }));
            let peer = format!("server-{}:80", 1 - node.number());
            loop {
                node.sleep(TICK).await;
                let Ok(Ok(stream)) = node.time().timeout(limit, node.connect(&peer)).await else { continue };
                while stream.write_all(vec![0]).await.0.is_ok() {
                    mark_progress("replicate");
                    node.sleep(2 * TICK).await;
                }
            }
        });
        let _servers = servers.tag("role", &["front", "back"]);
    })
}

#[test]
fn a_timeout_that_cancels_each_slow_lookup_is_an_outage() {
    let report = dial_with(15 * TICK, &Chaos::none().with_slow_dns());
    assert!(report.text().contains("\"replicate\" starves with slow DNS"), "{}", report.text());
    let report = dial_with(100 * TICK, &Chaos::none().with_slow_dns());
    assert!(report.is_ok(), "{}", report.text());
}

#[test]
fn slow_lookups_are_judged_although_one_of_two_servers_is_spared() {
    let front = Attrition { tag: Some(("role".into(), "front".into())), ..Attrition::default() };
    let chaos = Chaos::none().attrition(front.crash(0).graceful(0).pause(0)).with_slow_dns();
    let report = dial_with(15 * TICK, &chaos);
    assert!(report.text().contains("\"replicate\" starves with slow DNS"), "{}", report.text());
}

#[test]
fn no_preset_has_these_faults() {
    let report = dial_with(15 * TICK, &Chaos::datacenter());
    assert_eq!([FaultFamily::WrongClock, FaultFamily::SlowDns].map(|it| report.acted(it)), [0, 0]);
}
