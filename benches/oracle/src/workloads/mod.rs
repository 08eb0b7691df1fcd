//! Generated histories: one file for each checker, with its system and its rows.

mod bank;
mod leases;
mod log;
mod queue;
mod registers;
mod sessions;
mod set;
mod transactions;

use std::time::Duration;

use samestep_bench_harness::{Rng, usage};
use samestep_oracle::{Answer, CallId, CheckError, Checker, Recording};

use crate::Result;

/// A row of the table.
pub struct Row {
    pub name: String,
    /// Generates this many calls, and returns the CPU time of their check.
    pub measure: Box<dyn Fn(usize) -> Result<Duration>>,
}

pub fn rows() -> Vec<Row> {
    [
        registers::rows(),
        set::rows(),
        log::rows(),
        transactions::rows(),
        bank::rows(),
        queue::rows(),
        sessions::rows(),
        leases::rows(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// A system under test, and the choices of its clients.
trait System {
    type Operation: Clone;
    type Outcome;

    /// Chooses the operation of call number `call`.
    fn operation(&mut self, call: usize, rng: &mut Rng) -> Self::Operation;

    /// Applies an operation atomically. If `is_answered` is false, the client gets a timeout.
    fn apply(&mut self, operation: &Self::Operation, is_answered: bool) -> Self::Outcome;
}

enum Client<S: System> {
    Idle,
    Sent(CallId, S::Operation),
    Answered(CallId, Answer<S::Outcome>),
}

/// Records `calls` calls of concurrent clients. Of these, 5 % time out, half of them without an effect.
fn record<S: System>(system: &mut S, clients: u64, calls: usize) -> Recording<S::Operation, S::Outcome> {
    let mut rng = Rng::new(1);
    let mut recording = Recording::new();
    let mut states: Vec<Client<S>> = (0..clients).map(|_| Client::Idle).collect();
    let mut answered = 0;
    while answered < calls {
        let client = rng.below(clients);
        let state = &mut states[client as usize];
        *state = match std::mem::replace(state, Client::Idle) {
            Client::Idle if recording.calls().len() == calls => Client::Idle,
            Client::Idle => {
                let operation = system.operation(recording.calls().len(), &mut rng);
                Client::Sent(recording.invoke(client, operation.clone()), operation)
            }
            Client::Sent(call, operation) => match rng.below(40) {
                0 => Client::Answered(call, Answer::Unknown),
                1 => {
                    system.apply(&operation, false);
                    Client::Answered(call, Answer::Unknown)
                }
                _ => Client::Answered(call, Answer::Done(system.apply(&operation, true))),
            },
            Client::Answered(call, answer) => {
                recording.answer(call, answer);
                answered += 1;
                Client::Idle
            }
        };
    }
    recording
}

/// A value that no other call has. The values do not ascend, so a checker's sort cannot profit from their order.
const fn scattered(call: usize) -> u64 {
    (call as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Records a confirmed call after all others.
fn record_last<S: System>(
    system: &mut S,
    recording: &mut Recording<S::Operation, S::Outcome>,
    operation: S::Operation,
) {
    let outcome = system.apply(&operation, true);
    let call = recording.invoke(0, operation);
    recording.answer(call, Answer::Done(outcome));
}

/// Returns the CPU time of a check, or an error if its verdict is not the expected one.
fn time_check<C: Checker>(
    checker: &C,
    recording: &Recording<C::Operation, C::Outcome>,
    is_valid: bool,
) -> Result<Duration> {
    let start = usage::process_cpu_time();
    let verdict = checker.check(recording);
    let cpu_time = usage::process_cpu_time() - start;
    match (verdict, is_valid) {
        (Ok(()), true) | (Err(CheckError::Violated(_)), false) => Ok(cpu_time),
        (Ok(()), false) => Err("the check missed the violation".into()),
        (Err(error), _) => Err(error.into()),
    }
}
