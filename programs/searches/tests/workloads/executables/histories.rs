//! Histories in `$SAMESTEP_HISTORY`.

use std::time::Duration;

use samestep_guest::Program;
use samestep_sim::{Down, Test};
use samestep_test_support::require;
use samestep_workloads::Checker;

use super::{add_client, shell};
use crate::{assert_finds, assert_passes, guest_support};

/// All writers call themselves process 0, and their clocks run backwards.
fn recording(script: &str) -> Program {
    const FUNCTIONS: &str = r#"
        time=99
        event() {
            printf '{"process":0,"time":%s,"type":"%s","f":"%s","value":%s}\n' $((time -= 1)) "$@" >>$SAMESTEP_HISTORY
        }
        add() { event invoke add $1; sleep 1; event ok add $1; }
        see() { event invoke read null; event ok read $1; }
    "#;
    shell(&format!("{FUNCTIONS}{script}"))
}

fn judged(script: &'static str) -> impl Fn(&mut Test) + Send + Sync {
    move |test| {
        add_client(test, "client", move || recording(script));
        "set".parse::<Checker>().unwrap().judge(test);
    }
}

#[test]
fn nodes_and_processes_share_one_history() {
    require!(guest_support());
    let define = |script| {
        move |test: &mut Test| {
            add_client(test, "one", || recording("add 1 & add 2; wait"));
            add_client(test, "other", || recording("(event invoke add 3); (event ok add 3)"));
            judged(script)(test);
        }
    };
    assert_passes(2, define("sleep 3; see [1,2,3]"));
    assert_finds(1, "consistency of the history", define("sleep 3; see [1,3]"));
}

#[test]
fn the_call_of_a_crashed_node_is_unknown() {
    require!(guest_support());
    for script in ["sleep 5; see [2]", "sleep 5; see [1,2]"] {
        assert_passes(1, |test| {
            test.node("writer", 1, |node| async move {
                let script = if node.last_down().is_none() { "add 1" } else { "add 2" };
                Ok(recording(script).run(node.providers()).await?)
            });
            test.inject("crash", |faults| async move {
                faults.sleep(Duration::from_millis(500)).await;
                faults.reboot("writer", Down::Crash, Duration::from_secs(1)).await;
                Ok(())
            });
            judged(script)(test);
        });
    }
}

#[test]
fn a_history_without_a_verdict_is_no_pass() {
    require!(guest_support());
    assert_finds(1, "the history is empty", judged(":"));
    assert_finds(1, "the check is incomplete", judged("add 1"));
    assert_finds(1, "has no open call", judged("event ok add 1"));
    assert_finds(1, "has an open call", judged("event invoke add 1; add 2"));
    assert_finds(1, r#"The line is "text""#, judged("add 1; see [1]; echo text >>$SAMESTEP_HISTORY"));
    assert_finds(1, "no checker judges it", |test| {
        add_client(test, "client", || recording("add 1; see [1]"));
    });
}

#[test]
fn an_unknown_checker_gets_the_list_of_names() {
    assert!("bank=100".parse::<Checker>().is_ok());
    let error = "bank".parse::<Checker>().unwrap_err().to_string();
    assert!(error.contains("register, registers, set, log") && error.contains("bank=TOTAL"), "{error}");
}
