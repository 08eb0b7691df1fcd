//! Test suites that every implementation of the traits must pass.
//!
//! An implementation provides a [`Harness`] and calls [`check`] with the cases of each suite:
//!
//! ```
//! use samestep_memory_providers::{MemoryProviders, MemoryWorld};
//! use samestep_provider_traits::contract::{self, Harness};
//!
//! struct InMemory;
//!
//! impl Harness for InMemory {
//!     type Providers = MemoryProviders;
//!
//!     fn run<Fut: Future<Output = ()> + 'static>(&self, test: impl FnOnce(MemoryProviders) -> Fut) {
//!         MemoryWorld::new(1).block_on(test);
//!     }
//! }
//!
//! contract::check(&InMemory, &contract::time::cases());
//! ```
//!
//! A case is an async function over [`Providers`], and each runs in a fresh environment. If a case needs a feature
//! that the harness lacks, such as a power cut, it is skipped. The skipped cases are printed and counted.

pub mod loops;
pub mod network;
pub mod random;
pub mod storage;
pub mod task;
pub mod time;

use std::fmt;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use crate::{JoinError, Providers, TaskProvider, TimeProvider};

/// Runs the test cases on one implementation of the provider traits.
pub trait Harness {
    /// The implementation under test.
    type Providers: Providers;

    /// Runs `test` to its end in a fresh, empty environment. Panics if `test` panics.
    fn run<Fut: Future<Output = ()> + 'static>(&self, test: impl FnOnce(Self::Providers) -> Fut);

    /// Runs `before` in a fresh environment, cuts the power, and runs `after` on the remaining storage. The harness
    /// should drop everything that was not synced, as far as it can. By default the case is skipped.
    fn run_across_power_cut<Before, After>(
        &self,
        before: impl FnOnce(Self::Providers) -> Before,
        after: impl FnOnce(Self::Providers) -> After,
    ) -> Outcome
    where
        Before: Future<Output = ()> + 'static,
        After: Future<Output = ()> + 'static,
    {
        let _ = (before, after);
        Outcome::Skipped("the harness cannot cut the power")
    }
}

/// A test case: one fact that must hold for every implementation.
pub struct Case<H> {
    /// The name of the function that checks the fact.
    pub name: &'static str,
    run: fn(&H) -> Outcome,
}

impl<H> fmt::Debug for Case<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Case").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The result of a case that did not fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The case passed.
    Held,
    /// The case did not run. The text says why, for example because the harness cannot cut the power.
    Skipped(&'static str),
}

/// A case that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The name of the case, see [`Case::name`].
    pub case: &'static str,
    /// The message of the panic.
    pub message: String,
}

/// Runs `cases`.
///
/// # Panics
///
/// If any case fails. All cases run first, and the message lists each failure.
#[track_caller]
pub fn check<H: Harness>(harness: &H, cases: &[Case<H>]) {
    let failures = failures(harness, cases);
    let list: Vec<String> = failures.iter().map(|f| format!("{}: {}", f.case, f.message)).collect();
    assert!(failures.is_empty(), "{} of {} cases failed:\n{}", list.len(), cases.len(), list.join("\n"));
}

/// Runs `cases` and returns those that failed. Prints each skipped case with the reason.
///
/// To test an implementation, use [`check`], which panics if a case fails. This function is for tests of the suites
/// themselves.
pub fn failures<H: Harness>(harness: &H, cases: &[Case<H>]) -> Vec<Failure> {
    let mut failures = Vec::new();
    let mut skipped = 0;
    for case in cases {
        match catch_unwind(AssertUnwindSafe(|| (case.run)(harness))) {
            Ok(Outcome::Held) => {}
            Ok(Outcome::Skipped(reason)) => {
                skipped += 1;
                println!("skipped {}: {reason}", case.name);
            }
            Err(payload) => {
                let message = match JoinError::from_panic(&*payload) {
                    JoinError::Panicked { message } => message,
                    JoinError::Cancelled => {
                        unreachable!("`JoinError::from_panic` must not return `Cancelled`")
                    }
                };
                failures.push(Failure { case: case.name, message });
            }
        }
    }
    println!("{} cases, {skipped} skipped, {} failed", cases.len(), failures.len());
    failures
}

/// Polls `future` once and returns the result.
async fn poll_once<F: Future>(mut future: Pin<&mut F>) -> Poll<F::Output> {
    poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx))).await
}

/// Gives operations in flight time to end. A correct implementation must pass a case even if they need longer.
async fn settle<P: Providers>(world: &P) {
    for _ in 0..8 {
        world.task().yield_now().await;
    }
    world.time().sleep(SETTLE).await;
}

/// Usually enough for a byte over loopback or a write to a file. A suite waits this long several dozen
/// times.
const SETTLE: Duration = Duration::from_millis(3);

/// Longer than any operation of the suites takes, even on an overloaded machine. A call that hangs fails its own case
/// instead of the whole run.
const HANG_TIMEOUT: Duration = Duration::from_secs(300);

/// Awaits `future` for at most [`HANG_TIMEOUT`].
async fn bounded<P: Providers, F: Future>(world: &P, what: &str, future: F) -> F::Output {
    match world.time().timeout(HANG_TIMEOUT, future).await {
        Ok(output) => output,
        Err(elapsed) => panic!("{what}: {elapsed}"),
    }
}

/// A case that runs the function of the same name in a fresh environment.
macro_rules! case {
    ($function:ident) => {
        Case {
            name: stringify!($function),
            run: |harness: &H| {
                harness.run($function::<H::Providers>);
                Outcome::Held
            },
        }
    };
}
use case;
