//! Causes of failures, warnings, and the other reports of code on a node.

use std::io::Write as _;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use samestep_provider_traits::Providers;
use samestep_sim::{Chaos, Check, Test};
use samestep_test_support::child;

fn search(seeds: usize) -> Check {
    Check::new().seeds(seeds).ignore_environment().without_regressions().without_process()
}

/// Runs `main` in a child process whose test harness captures printed text. Returns the child's standard error.
fn errors_of_child(main: impl FnOnce()) -> String {
    child::enter(main);
    let uncaptured = child::command();
    let mut command = Command::new(uncaptured.get_program());
    command.args(uncaptured.get_args().filter(|argument| *argument != "--nocapture"));
    command.envs(uncaptured.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let output = command.env_remove("RUST_TEST_NOCAPTURE").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// Shrinking lowers the load, which would lead from the rare failure to the common one.
#[test]
fn a_rare_failure_is_reported_and_shrunk_beside_a_common_one() {
    for way in ["panic", "error", "named cause"] {
        let report = search(128).report(|test| {
            let load = test.pick(20);
            test.client("shop", move |node| async move {
                match (way, load) {
                    ("panic", 19) => panic!("money is lost"),
                    ("panic", ..12) => panic!("label {load} is wrong"),
                    ("error", 19) => Err("money is lost")?,
                    ("error", ..12) => Err(format!("label {load} is wrong"))?,
                    (_, 19) => node.providers().fail("money", "money is lost"),
                    (_, ..12) => node.providers().fail("label", &"wrong ".repeat(load.try_into()?)),
                    _ => {}
                }
                Ok(())
            });
        });
        let text = report.text();
        assert!(text.contains("cause 2 of 2") && text.contains("money is lost"), "{text}");
        assert!(text.contains("adds to its minimum: 19 in call 1"), "{text}");
    }
}

#[test]
fn a_passing_test_shows_each_warning_once_with_its_location() {
    let errors = errors_of_child(|| {
        search(8).run(|test| {
            test.client("shop", |node| async move {
                let location = if node.providers().wants_places() { "shop.rs:7" } else { "" };
                node.providers().warn("hang", &format!("a read\u{1b} hangs at {location}"));
                Ok(())
            });
        });
    });
    assert_eq!(errors.matches("warning: a read\\u{1b} hangs at shop.rs:7\n").count(), 1, "{errors}");
}

#[test]
fn a_liveness_failure_names_the_last_error_of_a_client() {
    let report = search(1).report(|test| {
        test.client("user", |node| async move {
            node.providers().note_error("an earlier error");
            loop {
                node.providers().note_error("connection refused");
                node.sleep(Duration::from_secs(60)).await;
            }
        });
    });
    let failure = report.failures().next().unwrap().to_string();
    assert!(failure.contains("last error: connection refused") && !failure.contains("earlier"), "{failure}");
}

#[test]
fn a_saved_line_names_the_files_that_have_changed() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("saved.txt");
    let report = |seeds, files: &'static [(&str, u64)], is_fixed: bool| {
        search(seeds).regressions(&path).report(|test| {
            test.client("user", move |_| async move {
                for (name, digest) in files {
                    crate::simulator().note_input(name, *digest);
                }
                if is_fixed { Ok(()) } else { Err("broken".into()) }
            });
        })
    };
    let (line, _) =
        report(1, &[("shop", 1), ("libssl.so.3", 2), ("shop", 1)], false).replays().next().unwrap();
    assert_eq!(line.split_once('~').unwrap().1.len(), 12, "{line}");
    assert!(std::fs::read_to_string(&path).unwrap().contains(&line));
    let same = report(0, &[("shop", 1), ("libnew.so", 3)], true);
    assert!(same.runs() == 1 && !same.text().contains("has changed"), "{}", same.text());
    let changed = report(0, &[("shop", 1), ("libssl.so.3", 4)], true);
    assert!(changed.is_ok() && changed.text().contains("libssl.so.3 has changed"), "{}", changed.text());
    assert_eq!(changed.text().matches("has changed").count(), 1);
    assert!(
        !same.text().contains("older release") && !same.text().contains("another path"),
        "{}",
        same.text()
    );
    std::fs::write(&path, line.replace('~', "node.7.0=1~")).unwrap();
    let other = report(0, &[("shop", 1)], true);
    assert!(other.text().contains("another path"), "{}", other.text());
}

#[test]
fn a_divergence_lists_uncontrolled_inputs() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    let report = search(1).check_every(1).report(|test| {
        test.client("user", |node| async move {
            crate::simulator().note_uncontrolled("libm.so\u{1b} has the instruction rdrand");
            node.note("run", RUNS.fetch_add(1, Ordering::Relaxed));
            Ok(())
        });
    });
    assert!(
        report.text().contains("suspect: libm.so\\u{1b} has the instruction rdrand"),
        "{}",
        report.text()
    );
}

#[test]
fn a_node_knows_whether_the_test_has_chaos() {
    for has_chaos in [false, true] {
        search(1).run(|test| {
            test.client("user", move |_| async move {
                assert_eq!(crate::simulator().start_program().has_chaos, has_chaos);
                Ok(())
            });
            if has_chaos {
                test.chaos(Chaos::none());
            }
        });
    }
}

#[test]
fn checks_of_another_process_count_in_the_run() {
    let checks = errors_of_child(|| {
        let world = samestep_sim::SimWorld::new();
        let node = world.add_node("program", [10, 0, 0, 1].into());
        // The first providers install the handle.
        let _providers = world.providers(node);
        let mut start = world.spawn(Some(node), "start", async { crate::simulator().start_program() });
        let forward_checks = world.block_on(&mut start).unwrap().unwrap().forward_checks.unwrap();
        drop(world);
        forward_checks(|check| std::io::stderr().write_all(&[check, b"\n"].concat()).unwrap());
        samestep_sim::assert_sometimes_each!("sent each", [3, 4]);
        samestep_sim::assert_sometimes_all!("sent all", [true, false]);
        samestep_sim::assert_always_less_than!(1, 5, "sent numbers");
        samestep_sim::assert_always!(false, "sent stock", "{} left", -1);
    });
    let report = search(1).report(|test| {
        let checks = checks.clone();
        test.client("user", move |_| {
            checks.lines().for_each(|check| crate::simulator().apply_check(check.as_bytes()));
            async { Ok(()) }
        });
    });
    assert_eq!(report.failures().map(ToString::to_string).collect::<Vec<_>>(), ["sent stock: -1 left"]);
    let stats = report.assertions();
    assert_eq!(stats["sent each"].buckets[&vec![3, 4]], 1);
    assert_eq!((stats["sent all"].frontier, stats["sent numbers"].margins), (1, Some((-4, -4))));
}

#[test]
fn a_saved_run_is_never_skipped_silently() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("saved.txt");
    let idle = |test: &mut Test| test.client("idle", |_| async { Ok(()) });
    let report = |text: &str| {
        std::fs::write(&path, text).unwrap();
        std::panic::catch_unwind(|| search(1).regressions(&path).report(idle).text().to_owned())
    };
    let error = report("11\n=======\n13\n").unwrap_err().downcast::<String>().unwrap();
    assert!(error.contains("saved.txt: line 2 "), "{error}");
    assert!(
        report("11@2025010100a000ab\n")
            .unwrap()
            .contains("seed 11 was saved with another test configuration")
    );
}
