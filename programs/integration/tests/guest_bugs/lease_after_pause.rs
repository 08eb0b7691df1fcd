//! A worker writes with a lease that expired while its machine was paused.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use samestep_sim::{Attrition, Chaos, Test};

use crate::requests::{ask, ask_until_answered, serve};
use crate::{is_found, is_sound};

const LEASE: Duration = Duration::from_secs(1);

/// Gives a lease to one worker at a time, and stores a number that its holder increments.
fn depot<const CHECKS_TOKENS: bool>() -> io::Result<()> {
    let mut until = Instant::now();
    let (mut token, mut writes, mut number) = (0, 0, 0);
    serve(|request| match request {
        ["lease"] => {
            let is_free = Instant::now() >= until;
            if is_free {
                token += 1;
                until = Instant::now() + LEASE;
            }
            Ok(if is_free { token.to_string() } else { "0".to_owned() })
        }
        ["write", with, value] => {
            let is_accepted = !CHECKS_TOKENS || **with == token.to_string();
            if is_accepted {
                writes += 1;
                number = value.parse().expect("a number");
            }
            Ok(is_accepted.to_string())
        }
        ["compare"] => Ok(format!("{writes} writes counted to {number}")),
        _ => Ok(number.to_string()),
    })
}

/// Increments the number while it has the lease. It checks the lease only before it begins.
fn worker() -> io::Result<()> {
    loop {
        let asked = Instant::now();
        let token = ask("depot:80", "lease").unwrap_or_default();
        while token != "0" && asked.elapsed() < LEASE / 2 {
            let Ok(number) = ask("depot:80", "read") else { break };
            thread::sleep(Duration::from_millis(400));
            let next = number.parse::<u32>().expect("a number") + 1;
            let _written = ask("depot:80", &format!("write {token} {next}"));
        }
        thread::sleep(Duration::from_millis(500));
    }
}

fn auditor() {
    thread::sleep(Duration::from_secs(6));
    let compared = ask_until_answered("depot:80", "compare");
    let numbers: Vec<&str> = compared.split(" writes counted to ").collect();
    assert_eq!(numbers[0], numbers[1], "{compared}: two workers wrote at a time");
}

fn define<const CHECKS_TOKENS: bool>(test: &mut Test) {
    let _depot =
        test.node("depot", 1, |context| samestep_guest::run(context.providers(), depot::<CHECKS_TOKENS>));
    let workers = test.node("worker", 2, |context| samestep_guest::run(context.providers(), worker));
    let _workers = workers.tag("kind", &["worker"]);
    test.client("auditor", |context| samestep_guest::run(context.providers(), auditor));
    let second = Duration::from_secs(1);
    let pauses = Attrition::default().crash(0).graceful(0).down_max(Some(1));
    let pauses = pauses.every(second..second * 2).pause_duration(second / 2..second * 2);
    let pauses = pauses.tag(Some(("kind".to_owned(), "worker".to_owned())));
    test.chaos(Chaos::none().for_secs(5).attrition(pauses));
}

#[test]
fn a_lease_trusted_after_a_pause_is_found() {
    is_found("two workers wrote at a time", define::<false>);
}

#[test]
fn a_depot_that_checks_tokens_is_sound() {
    is_sound(define::<true>);
}
