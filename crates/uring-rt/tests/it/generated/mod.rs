//! Programs that are drawn from a seed, and judged by plain models. They drop their futures at any poll.

mod calls;
mod decoy;
mod files;
mod peers;
mod programs;

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use proptest::strategy::Strategy;
use proptest::test_runner::{Config, RngSeed, TestRunner};

/// Runs `test` on `cases` values of `strategy`. If one panics, this panics with the smallest such value that it finds.
fn for_each<S: Strategy>(seed: u64, cases: u32, strategy: &S, test: impl Fn(&S::Value)) {
    let rng_seed = RngSeed::Fixed(seed);
    let config =
        Config { cases, rng_seed, failure_persistence: None, max_shrink_iters: 300, ..Config::default() };
    let outcome = TestRunner::new(config).run(strategy, |value| {
        test(&value);
        Ok(())
    });
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
}

/// Polls `future` with the waker of the running task, which does not yield.
async fn poll_once<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
    poll_fn(|cx| Poll::Ready(Pin::new(&mut *future).poll(cx))).await
}
