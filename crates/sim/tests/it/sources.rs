//! If two runs of a seed differ, the report names the line that causes the difference.
#![expect(clippy::disallowed_types, reason = "the tests have planted sources")]

use std::collections::HashSet;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use samestep_sim::{Check, Test};

fn search(define: fn(&mut Test)) -> String {
    Check::new().seeds(1).ignore_environment().without_regressions().report(define).text().to_owned()
}

const LINE_OF_PAUSES: u32 = line!() + 4;
fn hash_order(test: &mut Test) {
    test.client("user", |node| async move {
        let seen: HashSet<u64> = (0..4).collect();
        let pauses: HashSet<u64> = (0..16).collect();
        for pause in pauses.into_iter().filter(|pause| !seen.contains(pause)) {
            node.sleep(Duration::from_millis(pause)).await;
        }
        Ok(())
    });
}

#[track_caller]
fn assert_names_the_pauses(text: &str) {
    let expected = format!("source: the seed of a hash map, at {}:{LINE_OF_PAUSES} in ", file!());
    assert!(text.contains(&expected), "{text}");
    assert_eq!(text.matches("source: ").count(), text.matches(&expected).count(), "{text}");
}

#[test]
fn a_search_names_the_hash_set_whose_order_matters() {
    assert_names_the_pauses(&search(hash_order));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the variable makes a child process replay the run")]
fn a_replay_names_it_too() {
    if std::env::var_os("SIM_REPLAY").is_some() {
        Check::new().without_regressions().run(hash_order);
        unreachable!("the replay must find a divergence");
    }
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", std::thread::current().name().unwrap(), "--nocapture"]).env("SIM_REPLAY", "1");
    assert_names_the_pauses(&String::from_utf8_lossy(&command.output().unwrap().stderr));
}

#[test]
fn a_static_is_suspected_if_fresh_processes_agree() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    let text = search(|test| {
        test.client("user", |node| async move {
            node.sleep(Duration::from_millis(RUNS.fetch_add(1, Ordering::Relaxed))).await;
            Ok(())
        });
    });
    assert!(text.contains("look for a static of an earlier run") && !text.contains("source: "), "{text}");
}
