//! Each way in which a run can end, with the failure that it must report.

use std::cell::Cell;
use std::future::pending;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, StorageProvider, TaskProvider, TimeProvider, UdpSocket,
};

use super::{Main, RunPlan, RunReport, run_one};
use crate::failure::Failure;
use crate::kernel::Down;
use crate::world::{SimWorld, WorldConfig};
use crate::{
    Chaos, Check, CheckReport, CrashConfiguration, FaultFamily, MessageAction, SimTaskProvider,
    SimTimeProvider, StorageConfiguration, Test,
};

fn plan() -> RunPlan {
    RunPlan::new(WorldConfig::new(1).keep_trace().polls_per_instant_max(1000))
}

fn run(setup: impl FnOnce(&SimWorld) -> Main) -> RunReport {
    run_one(&plan(), setup, &mut |_| {})
}

fn only_failure(report: &RunReport) -> &Failure {
    assert_eq!(report.failures.len(), 1, "{:?}", report.failures);
    &report.failures[0]
}

#[test]
fn a_test_without_errors_passes() {
    let report = run(|world| {
        let time = SimTimeProvider::new(world);
        world.spawn(None, "main", async move {
            time.sleep(Duration::from_secs(1)).await;
            Ok(())
        })
    });
    assert_eq!(report.failures, []);
    assert_eq!(report.ended_at.since_start(), Duration::from_secs(1));
    assert!(report.events > 0 && report.polls == 2, "{report:?}");
}

#[test]
fn an_error_is_a_failure() {
    let report = run(|world| world.spawn(None, "main", async { Err("no luck".to_owned()) }));
    assert_eq!(*only_failure(&report), Failure::Error { message: "no luck".to_owned() });
}

#[test]
fn a_panic_of_the_setup_is_a_failure() {
    let report = run(|_| panic!("too early"));
    let Failure::SetupPanic { message } = only_failure(&report) else { panic!("{report:?}") };
    assert!(message.starts_with("too early, at ") && message.contains("tests.rs"), "{message}");
}

/// The panic can happen in the main task, in a task that is joined, in a task that is not joined, or in a drop at the
/// end of the world.
#[test]
fn a_panic_anywhere_is_a_failure() {
    let in_main = run(|world| world.spawn(None, "main", async { panic!("here") }));
    let in_another = run(|world| {
        let tasks = SimTaskProvider::new(world);
        world.spawn(None, "main", async move {
            drop(tasks.spawn("other", async { panic!("here") }).await);
            Ok(())
        })
    });
    let on_a_node = run(|world| {
        let node = world.add_node("node", IpAddr::V4(Ipv4Addr::LOCALHOST));
        drop(world.spawn(Some(node), "other", async { panic!("here") }));
        world.spawn(None, "main", pending())
    });
    let at_the_end = run(|world| {
        let bomb = Bomb;
        drop(world.spawn(None, "other", async move {
            pending::<()>().await;
            drop(bomb);
        }));
        let tasks = SimTaskProvider::new(world);
        world.spawn(None, "main", async move {
            tasks.yield_now().await;
            Ok(())
        })
    });
    for report in [in_main, in_another, on_a_node, at_the_end] {
        let Failure::Panic(panic) = only_failure(&report) else { panic!("{report:?}") };
        assert_eq!(panic.message, "here");
        assert!(panic.location.as_ref().is_some_and(|location| location.contains("tests.rs")), "{panic:?}");
    }
}

/// The task is not awaited, so its output is dropped when the task ends.
#[test]
fn a_panic_of_a_dropped_output_is_a_failure() {
    let report = run(|world| {
        drop(world.spawn(None, "other", async { Bomb }));
        waits_forever(world)
    });
    let Failure::Panic(panic) = only_failure(&report) else { panic!("{report:?}") };
    assert_eq!((&*panic.name, &*panic.message), ("other", "here"));
}

/// The rule for messages is code of the test that runs outside of its tasks. The second message finds a world that has
/// advanced through several instants in one call.
#[test]
fn a_panic_of_a_rule_is_a_failure() {
    for (is_watched, count) in [(true, 1), (false, 1), (false, 2)] {
        let plan = RunPlan { is_watched, ..plan() };
        let setup = |world: &SimWorld| -> Main {
            let node = world.add_node("node", IpAddr::V4(Ipv4Addr::LOCALHOST));
            let seen = Cell::new(0);
            world.network().set_rule(move |_| {
                seen.set(seen.get() + 1);
                assert!(seen.get() < count, "not this message");
                MessageAction::Pass
            });
            let providers = world.providers(node);
            world.spawn(Some(node), "main", async move {
                let any_port = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
                let socket = providers.network().bind_udp(any_port).await.unwrap();
                let target = socket.local_addr().unwrap();
                loop {
                    socket.send_to(vec![1], target).await.0.unwrap();
                    providers.time().sleep(Duration::from_millis(1)).await;
                }
            })
        };
        let report = run_one(&plan, setup, &mut |_| {});
        let Failure::Check { name, message } = only_failure(&report) else { panic!("{report:?}") };
        assert_eq!(name, "rule for messages");
        assert!(message.starts_with("not this message, at ") && message.contains("tests.rs"), "{message}");
    }
}

/// A rule may hold the world that holds the rule.
#[test]
fn a_rule_ends_with_its_run() {
    let held = Rc::new(());
    let inside = Rc::clone(&held);
    run(move |world| {
        let network = world.network();
        world.network().set_rule(move |_| {
            let _ = (&inside, network.messages());
            MessageAction::Pass
        });
        world.spawn(None, "main", async { Ok(()) })
    });
    assert_eq!(Rc::strong_count(&held), 1);
}

/// A rule can count messages, and compare the count when it is dropped.
#[test]
fn a_panic_of_a_dropped_rule_is_a_failure() {
    let report = run(|world| {
        let bomb = Bomb;
        world.network().set_rule(move |_| {
            let _ = &bomb;
            MessageAction::Pass
        });
        world.spawn(None, "main", async { Ok(()) })
    });
    let Failure::Check { name, message } = only_failure(&report) else { panic!("{report:?}") };
    assert_eq!(name, "rule for messages");
    assert!(message.starts_with("here, at ") && message.contains("tests.rs"), "{message}");
}

struct Bomb;

impl Drop for Bomb {
    fn drop(&mut self) {
        panic!("here");
    }
}

#[test]
fn a_deadlock_lists_each_task_and_its_wait() {
    let report = run(|world| {
        let node = world.add_node("server", IpAddr::V4(Ipv4Addr::LOCALHOST));
        drop(world.spawn(Some(node), "lost", pending::<()>()));
        let tasks = SimTaskProvider::new(world);
        world.spawn(None, "main", async move {
            tasks.spawn("joined", pending::<()>()).await.map_err(|error| error.to_string())
        })
    });
    let failure = only_failure(&report);
    assert!(matches!(failure, Failure::Deadlock { tasks, .. } if tasks.len() == 3), "{failure}");
    let text = failure.to_string();
    assert!(text.contains(r#"task 0 "lost" of server, started at "#), "{text}");
    assert!(text.contains("waits for something in the program, such as a channel"), "{text}");
    assert!(text.contains("waits for the end of task 2"), "{text}");
}

/// Background events, such as the next random fault, do not count: a world in which only they are pending is
/// deadlocked.
#[test]
fn background_events_do_not_hide_a_deadlock() {
    let report = run(|world| {
        let event = crate::world::due_event::Due::Put(Box::new(crate::Event::Shutdown));
        world.shared.core.borrow_mut().kernel.schedule_background(1_000_000_000, event);
        waits_forever(world)
    });
    assert!(matches!(only_failure(&report), Failure::Deadlock { .. }), "{report:?}");
}

#[test]
fn endless_timers_reach_the_deadline() {
    let report = run(|world| {
        let time = SimTimeProvider::new(world);
        world.spawn(None, "main", async move {
            loop {
                time.sleep(Duration::from_secs(7)).await;
            }
        })
    });
    let failure = only_failure(&report);
    assert!(matches!(failure, Failure::Deadline { .. }), "{failure}");
    assert!(failure.to_string().contains("a timer until 602.000000000s"), "{failure}");
}

#[test]
fn too_many_events_are_a_failure() {
    let plan = RunPlan { events_max: 500, ..plan() };
    let report = run_one(&plan, sleeps_forever, &mut |_| {});
    assert!(matches!(only_failure(&report), Failure::TooManyEvents { .. }), "{report:?}");
    assert!((500..510).contains(&report.events), "{}", report.events);
}

#[test]
fn tasks_that_spin_are_a_failure() {
    let report = run(|world| {
        let tasks = SimTaskProvider::new(world);
        world.spawn(None, "main", async move {
            loop {
                tasks.yield_now().await;
            }
        })
    });
    assert!(matches!(only_failure(&report), Failure::Spinning { .. }), "{report:?}");
}

#[test]
fn a_run_stops_at_the_event_that_was_asked_for() {
    let plan = RunPlan { stop_at_event: Some(100), ..plan() };
    let report = run_one(&plan, sleeps_forever, &mut |_| {});
    assert_eq!(report.failures, []);
    assert!((100..110).contains(&report.events), "{}", report.events);
}

#[test]
fn a_check_after_an_instant_ends_the_run_there() {
    let calls = Cell::new(0);
    let report = run_one(&plan(), sleeps_forever, &mut |world| {
        calls.set(calls.get() + 1);
        if calls.get() == 5 {
            world.fail(Failure::Check { name: "five".to_owned(), message: "reached".to_owned() });
        }
    });
    assert!(matches!(only_failure(&report), Failure::Check { .. }), "{report:?}");
    assert_eq!(calls.get(), 5);
    let report = run_one(&plan(), sleeps_forever, &mut |_| panic!("an oracle's own"));
    assert!(matches!(only_failure(&report), Failure::Check { .. }), "{report:?}");
}

#[test]
fn a_main_task_that_is_killed_is_a_failure() {
    let report = run(|world| {
        let node = world.add_node("node", IpAddr::V4(Ipv4Addr::LOCALHOST));
        let main = world.spawn(Some(node), "main", pending());
        world.kill(node, Down::Crash);
        main
    });
    assert!(matches!(only_failure(&report), Failure::Error { .. }), "{report:?}");
}

#[test]
fn a_failed_run_drops_all_its_state() {
    let held = Rc::new(());
    let inside = Rc::clone(&held);
    let first = run(move |world| {
        world.spawn(None, "main", async move {
            pending::<()>().await;
            drop(inside);
            Ok(())
        })
    });
    assert_eq!(Rc::strong_count(&held), 1);
    let again = |report: &RunReport| (report.hash, report.failures.clone());
    let second = run(waits_forever);
    assert_eq!(first.trace, second.trace);
    assert_eq!(again(&first).0, again(&second).0);
}

fn checked(define: impl Fn(&mut Test) + Send + Sync) -> CheckReport {
    let check = Check::new().seeds(1).check_every(0).shrink_runs_max(0).without_regressions();
    check.ignore_environment().report(define)
}

#[test]
fn a_panic_in_the_definition_reports_its_source_location() {
    let report = checked(|_| panic!("cannot be defined"));
    let failure = report.failures().next().unwrap().to_string();
    assert!(failure.contains("cannot be defined, at ") && failure.contains("tests.rs"), "{failure}");
    assert!(!failure.contains("phases.rs"), "{failure}");
}

#[test]
fn a_test_may_have_the_longest_limits() {
    let report = checked(|test| {
        test.client("client", |context| async move {
            context.sleep(Duration::from_secs(1)).await;
            Ok(())
        });
        test.liveness_limit(Duration::MAX);
        test.chaos(Chaos::none().for_duration(Duration::MAX));
    });
    assert!(report.is_ok(), "{}", report.text());
}

#[test]
fn a_run_without_clients_fails_with_a_hint() {
    let report = checked(|test| {
        let _server = test.node("server", 1, |context| async move {
            context.shutdown().requested().await;
            Ok(())
        });
    });
    assert!(report.text().contains("the run has no client that could end it"), "{}", report.text());
}

#[test]
fn each_member_is_named_with_the_line_that_adds_it() {
    let client = checked(|test| test.client("client", |_| pending()));
    let clients = checked(|test| test.clients("client", 1..=1, |_| pending()));
    for report in [client, clients] {
        let failure = report.failures().next().unwrap().to_string();
        let line = failure.lines().find(|line| line.contains("\"client")).unwrap();
        assert!(line.contains("tests.rs:"), "{line}");
    }
}

/// The first run keeps events only for invariants. A repeated run keeps all of them.
#[test]
fn checks_see_the_same_events_in_a_rerun() {
    for has_invariant in [false, true] {
        let define = |test: &mut Test| {
            test.client("client", |context| async move {
                context.state().publish("is done", true);
                Ok(())
            });
            test.always("new events", move |view| view.new_events().is_empty() != has_invariant);
            if has_invariant {
                test.invariant(crate::invariant_fn("reads events", |_| Ok(())));
            }
            test.at_end("events", move |view| view.new_events().is_empty() != has_invariant);
        };
        let report = checked(define);
        assert!(report.is_ok(), "{}", report.text());
        crate::replay("7", define);
    }
}

/// The server ends with an error after faults are healed. Its restart is no crash, and keeps unsynced data.
#[test]
fn a_restart_after_faults_are_healed_corrupts_no_sector() {
    let crash = CrashConfiguration::default().clean_probability(0.0).lose_all_probability(0.0);
    let storage = StorageConfiguration::default()
        .crash(crash.latent_error_probability(0.5))
        .crash_fault_probability(0.5);
    let report = checked(|test| {
        let server = test.node("server", 1, |context| async move {
            if context.boot() > 0 {
                return Ok(());
            }
            let options = OpenOptions::read_write().create();
            let file = context.storage().open("log".as_ref(), options).await?;
            context.storage().sync_dir("".as_ref()).await?;
            context.sleep(Duration::from_secs(2)).await;
            file.write_all_at(vec![1; 65_536], 0).await.0?;
            file.sync_data().await?;
            file.write_all_at(vec![2; 65_536], 0).await.0?;
            Err("the server restarts".into())
        });
        let _server = server.restarts(Duration::from_secs(1));
        test.client("client", |context| async move {
            context.sleep(Duration::from_secs(5)).await;
            Ok(())
        });
        test.chaos(Chaos::none().storage(storage.clone()).for_secs(1));
    });
    assert!(report.is_ok(), "{}", report.text());
    assert_eq!(report.acted(FaultFamily::Crash), 0);
    assert_eq!(report.acted(FaultFamily::CrashGarbage), 0);
}

fn waits_forever(world: &SimWorld) -> Main {
    world.spawn(None, "main", pending())
}

fn sleeps_forever(world: &SimWorld) -> Main {
    let time = SimTimeProvider::new(world);
    world.spawn(None, "main", async move {
        loop {
            time.sleep(Duration::from_millis(1)).await;
        }
    })
}
