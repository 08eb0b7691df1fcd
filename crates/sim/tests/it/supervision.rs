//! Verdicts on servers: restarts, kills of a process, crash loops and the shutdown at the end of a run.

use std::error::Error;
use std::future::pending;
use std::time::Duration;

use samestep_provider_traits::{
    File, OpenOptions, StorageProvider, TaskProvider, TcpListener, TcpStream, TimeProvider,
};
use samestep_sim::{
    Attrition, Chaos, Check, CheckReport, Down, FaultContext, FaultFamily, SimContext, Test, assert_always,
};

type Outcome = Result<(), Box<dyn Error>>;

const SECOND: Duration = Duration::from_secs(1);

fn search() -> Check {
    let check = Check::new().seeds(16).shrink_runs_max(0).check_every(0);
    check.without_regressions().ignore_environment()
}

/// Runs a test with one more client, which ends after `seconds`.
fn run_for(seconds: u32, define: impl Fn(&mut Test) + Send + Sync) -> CheckReport {
    search().report(|test| {
        define(test);
        add_sleeper(test, seconds);
    })
}

fn add_sleeper(test: &mut Test, seconds: u32) {
    test.client("user", move |node| async move {
        node.sleep(SECOND * seconds).await;
        Ok(())
    });
}

/// Adds a plan that calls `act` after one second.
fn after_a_second(test: &mut Test, act: fn(&FaultContext)) {
    test.chaos(Chaos::none().for_secs(3));
    test.inject("plan", move |faults| async move {
        faults.sleep(SECOND).await;
        act(&faults);
        Ok(())
    });
}

#[track_caller]
fn assert_report(report: &CheckReport, is_ok: bool, parts: &[&str]) {
    let text = report.text();
    assert!(report.is_ok() == is_ok && parts.iter().all(|part| text.contains(part)), "{text}");
}

#[track_caller]
fn assert_quiet(report: &CheckReport) {
    assert!(report.is_ok() && !report.text().contains("warning"), "{}", report.text());
}

/// Writes a file without a sync in the first boot, and expects it in later ones.
async fn write_or_expect(node: &SimContext) -> Outcome {
    let file = node.storage().open("state".as_ref(), OpenOptions::read_write().create()).await?;
    if node.boot() == 0 {
        file.write_all_at(vec![1; 9], 0).await.0?;
    } else {
        assert_eq!(node.last_down(), Some(Down::Crash));
        assert_eq!(file.metadata().await?.len, 9, "the file is lost");
    }
    Ok(())
}

fn fails_once(test: &mut Test) {
    let server = test.node("server", 1, |node| async move {
        write_or_expect(&node).await?;
        if node.boot() == 0 { Err("once".into()) } else { pending().await }
    });
    let _server = server.restarts(SECOND);
    add_sleeper(test, 5);
}

#[test]
fn a_restart_keeps_unsynced_data_and_is_no_fault() {
    let report = search().report(fails_once);
    assert_quiet(&report);
    assert_eq!(report.acted(FaultFamily::Crash), 0);
}

#[test]
fn a_killed_process_keeps_unsynced_data_and_stays_down_until_healing() {
    let kills: [fn(&FaultContext); 2] =
        [|faults| faults.kill_process("server"), |faults| faults.signal("server", 9)];
    for kill in kills {
        let report = run_for(5, |test| {
            let server = test.node("server", 1, |node| async move {
                assert!(node.boot() == 0 || node.time().simulation_time() >= 3 * SECOND);
                write_or_expect(&node).await?;
                node.state().publish("boot", node.boot());
                pending().await
            });
            let _server = server.restarts(SECOND);
            after_a_second(test, kill);
            let state = test.state();
            test.at_end("booted again", move |_| state.get("boot") == Some(1_u32));
        });
        assert_quiet(&report);
        assert_eq!(report.acted(FaultFamily::Crash), 16);
    }
}

#[test]
fn the_report_tells_a_signal_and_a_killed_process_from_a_power_cut() {
    let report = run_for(5, |test| {
        let _server = test.node("server", 1, |_| pending());
        after_a_second(test, |faults| faults.signal("server", 9));
        test.at_end("never", |_| false);
    });
    assert_report(
        &report,
        false,
        &["the test sends signal 9 to server", "only the process of server is killed"],
    );
}

#[test]
fn a_server_that_recovers_from_a_kill_or_seldom_fails_is_in_no_crash_loop() {
    assert_quiet(&run_for(20, |test| {
        let server = test.node("server", 1, |node| async move {
            if (1..=4).contains(&node.boot()) { Err("the lock is stale".into()) } else { pending().await }
        });
        let _server = server.restarts(SECOND / 10);
        after_a_second(test, |faults| {
            faults.kill_process("server");
            faults.boot("server");
        });
    }));
    assert_quiet(&run_for(4 * 3_600, |test| {
        test.liveness_limit(5 * 3_600 * SECOND);
        let server = test.node("server", 1, |node| async move {
            node.sleep(3_500 * SECOND).await;
            Err("the hourly restart".into())
        });
        let _server = server.restarts(SECOND);
        test.known("the hourly restart");
    }));
}

/// A server that fails once after `seconds`. Before that, it may answer a client or try the port of the database.
fn fails_after(test: &mut Test, seconds: u32, port: Option<u16>) {
    let _database = test.node("database", 1, |node| async move {
        node.sleep(25 * SECOND).await;
        let _listener = node.listen(5432).await?;
        pending().await
    });
    let server = test.node("server", 1, move |node| async move {
        if node.boot() > 0 {
            return pending().await;
        }
        node.sleep(SECOND * seconds).await;
        match port {
            Some(80) => node.listen(80).await?.accept().await?.0.write_all("hello").await.0?,
            Some(port) => drop(node.connect(&format!("database:{port}")).await),
            None => {}
        }
        Err(format!("the ledger is corrupt at {seconds}").into())
    });
    let _server = server.restarts(SECOND);
    if port == Some(80) {
        test.client("reader", move |node| async move {
            node.sleep(SECOND * (seconds + 1)).await;
            Ok(node.connect("server:80").await?.read(vec![0]).await.0.map(drop)?)
        });
    }
}

#[test]
fn a_restart_excuses_an_error_only_in_the_start_after_a_fault_or_for_a_port_that_opens() {
    const ENTRY: &str = "= server: the ledger is corrupt at ..";
    for (seconds, port, has_fault, reason) in [
        (20, None, false, Some("no fault has acted, so")),
        (2, Some(80), false, Some("no fault has acted, so")),
        (20, Some(5433), false, Some("database:5433 has never accepted")),
        (20, Some(5432), false, None),
        (2, None, false, None),
        (20, None, true, None),
    ] {
        let report = |known: Option<&'static str>| {
            run_for(30, |test| {
                fails_after(test, seconds, port);
                known.inspect(|entry| test.known(entry));
                if has_fault {
                    after_a_second(test, |faults| faults.kill_process("database"));
                }
            })
        };
        let Some(reason) = reason else {
            assert_quiet(&report(None));
            continue;
        };
        assert_report(&report(None), false, &[reason, &format!("`test.known({ENTRY:?})`")]);
        assert_report(&report(Some("another cause")), false, &[reason]);
        assert_report(&report(Some(ENTRY)), true, &["known: 16 x server: the ledger is corrupt"]);
    }
}

#[test]
fn a_known_failure_that_ends_every_run_is_no_pass() {
    let report = run_for(5, |test| {
        let _server = test.node("server", 1, |_| async { panic!("no pears") });
        test.known("no pears");
    });
    assert_report(&report, false, &["known: 16 x", "inconclusive: known failures ended"]);
}

#[test]
fn sigstop_and_sigcont_pause_a_plain_task() {
    assert_quiet(&run_for(9, |test| {
        let _server = test.node("server", 1, |node| async move {
            node.sleep(2 * SECOND).await;
            assert_eq!(node.time().now().as_secs(), 4);
            Ok(())
        });
        test.inject("plan", |faults| async move {
            faults.sleep(SECOND).await;
            faults.signal("server", 19);
            faults.sleep(3 * SECOND).await;
            faults.signal("server", 18);
            Ok(())
        });
    }));
}

#[test]
fn a_bad_or_undeliverable_signal_panics() {
    let report = |act| {
        run_for(5, move |test| {
            let _server = test.node("server", 1, |_| pending());
            after_a_second(test, act);
        })
    };
    assert_report(&report(|faults| faults.signal("server", 0)), false, &["from 1 to 64"]);
    assert_report(&report(|faults| faults.signal("server", 65)), false, &["from 1 to 64"]);
    assert_report(&report(|faults| faults.signal("server", 15)), false, &["has started no program"]);
}

#[test]
fn a_server_that_fails_at_every_boot_fails_the_test() {
    // Seconds of the test, of each boot, and until a restart.
    for (seconds, lifetime, delay) in [(30, 0, 1), (1, 0, 1), (1, 0, 20), (1, 0, 3_600), (30, 4, 1)] {
        let report = run_for(seconds, |test| {
            let server = test.node("server", 1, move |node| async move {
                node.sleep(SECOND * lifetime).await;
                panic!("bad setting")
            });
            let _server = server.restarts_on_panic(SECOND * delay);
        });
        assert_report(&report, false, &["server is in a crash loop", "boots failed", "bad setting"]);
    }
}

#[test]
fn a_server_may_fail_until_the_system_has_started() {
    // Seconds until the server works, of the setup, and of the test.
    for (start, setup, seconds) in [(5, 0, 1), (5, 0, 30), (14, 0, 30), (40, 41, 1)] {
        assert_quiet(&run_for(seconds, |test| {
            let server = test.node("server", 1, move |node| async move {
                if node.time().simulation_time() < SECOND * start {
                    Err("no database".into())
                } else {
                    pending().await
                }
            });
            let _server = server.restarts(SECOND / 10);
            test.setup("setup", move |node| async move {
                node.sleep(SECOND * setup).await;
                Ok(())
            });
        }));
    }
}

#[test]
fn a_search_without_any_fault_fails_unless_the_test_allows_that() {
    let requests: [fn(&mut Test); 4] = [
        |test| test.chaos(Chaos::datacenter()),
        |test| test.chaos(Chaos::none().attrition(Attrition::default())),
        |test| after_a_second(test, |faults| faults.kill_process("server")),
        |test| test.inject("idle", |_| async { Ok(()) }),
    ];
    for request in requests {
        let define = |test: &mut Test| {
            let _server = test.node("server", 1, |_| pending());
            add_sleeper(test, 0);
            request(test);
        };
        assert_report(&search().report(define), false, &["none took effect", "`Check::allow_inconclusive`"]);
        assert!(std::panic::catch_unwind(|| search().run(define)).is_err());
        assert_report(&search().allow_inconclusive().report(define), true, &["no fault took effect"]);
    }
}

#[test]
fn clients_that_end_at_once_are_no_pass_although_an_early_fault_acts() {
    let report = search().seeds(64).report(|test| {
        let _server = test.node("server", 1, |_| pending());
        test.client("user", |_| async { Ok(()) });
        test.chaos(Chaos::datacenter());
    });
    assert_report(&report, false, &["ended at once"]);
}

#[test]
fn a_search_without_any_answer_fails_unless_no_client_waits_for_one() {
    for (port, waits, is_ok) in [(80, false, true), (80, true, false), (81, false, false)] {
        let report = search().report(|test| {
            let _server = test.node("server", 1, move |node| async move {
                let listener = node.listen(port).await?;
                let _stream = listener.accept().await?;
                pending().await
            });
            test.client("user", move |node| async move {
                node.sleep(SECOND).await;
                if let Ok(stream) = node.connect("server:80").await {
                    stream.write_all("order").await.0?;
                    assert!(!waits || node.time().timeout(SECOND, stream.read(vec![0])).await.is_err());
                }
                Ok(())
            });
        });
        assert_report(&report, is_ok, if is_ok { &[] } else { &["no server answered"] });
    }
}

/// A server that fails from its crash after one second until the time `recovers_at`. Faults are healed after 3 s.
fn broken_by_a_crash(recovers_at: Duration) -> CheckReport {
    run_for(4, |test| {
        let server = test.node("server", 1, move |node| async move {
            if node.boot() > 0 && node.time().simulation_time() < recovers_at {
                Err("bad log".into())
            } else {
                pending().await
            }
        });
        let _server = server.restarts(SECOND / 10);
        after_a_second(test, |faults| faults.kill_process("server"));
    })
}

#[test]
fn only_a_server_that_does_not_recover_after_healing_fails() {
    assert_quiet(&broken_by_a_crash(8 * SECOND));
    assert_report(&broken_by_a_crash(Duration::MAX), false, &["server is in a crash loop", "bad log"]);
}

#[test]
fn the_outage_of_a_peer_explains_failures() {
    assert_quiet(&run_for(5, |test| {
        let _database = test.node("database", 1, |_| pending());
        let server = test.node("server", 1, |node| async move {
            node.sleep(SECOND / 10).await;
            if (1..3).contains(&node.time().simulation_time().as_secs()) || node.boot() == 0 {
                node.sleep(if node.boot() == 0 { SECOND } else { Duration::ZERO }).await;
                return Err("no database".into());
            }
            pending().await
        });
        let _server = server.restarts(SECOND / 10);
        after_a_second(test, |faults| faults.kill_process("database"));
    }));
}

/// A server that calls `end` when it has worked for `work` after the request to shut down.
fn shutdown(work: Duration, is_strict: bool, end: fn(&SimContext) -> Outcome) -> CheckReport {
    run_for(2, |test| {
        let server = test.node("server", 1, move |node| async move {
            node.shutdown().requested().await;
            if !work.is_zero() {
                node.sleep(work).await;
                node.state().publish("closed", true);
            }
            end(&node)
        });
        if !is_strict {
            let _server = server.allow_shutdown_errors();
        }
        let state = test.state();
        test.always("open", move |_| state.get::<bool>("closed").is_none());
    })
}

#[test]
fn a_failed_shutdown_is_a_failure_or_on_request_a_warning() {
    let failed = "server failed in its shutdown";
    for is_strict in [false, true] {
        assert_quiet(&shutdown(4 * SECOND, is_strict, |_| Ok(())));
        assert_report(
            &shutdown(SECOND, is_strict, |_| Err("no flush".into())),
            !is_strict,
            &[failed, "no flush"],
        );
        assert_report(
            &shutdown(SECOND, is_strict, |_| panic!("no flush")),
            !is_strict,
            &[failed, "no flush"],
        );
        assert_report(&shutdown(6 * SECOND, is_strict, |_| Ok(())), !is_strict, &[failed, "still ran 5s"]);
        let report = shutdown(SECOND, is_strict, |node| {
            node.task().spawn("flush", async { panic!("no flush") });
            Ok(())
        });
        assert_report(&report, !is_strict, &[failed, "no flush"]);
    }
}

#[test]
fn a_false_check_or_an_immediate_error_in_a_shutdown_fails() {
    assert_report(&shutdown(Duration::ZERO, false, |_| Err("no flush".into())), false, &["no flush"]);
    let report = shutdown(SECOND, false, |_| {
        assert_always!(false, "flushed at the shutdown");
        Ok(())
    });
    assert_report(&report, false, &["flushed at the shutdown"]);
}

#[test]
fn a_server_that_ignores_its_shutdown_signal_is_not_awaited() {
    assert_quiet(&run_for(2, |test| {
        let _server = test.node("server", 1, |node| async move {
            node.sleep(3 * SECOND).await;
            panic!("the run went on")
        });
    }));
}

#[test]
fn a_server_that_has_returned_is_named_only_in_a_failure() {
    let report = |seconds| {
        run_for(seconds, |test| {
            let _server = test.node("server", 1, |_| async { Ok(()) });
        })
    };
    assert_quiet(&report(1));
    assert_report(&report(1_000), false, &["liveness", "server returned at 0.0"]);
}
