//! The environment of the tests.

use std::future::Future;

use samestep_provider_traits::{Providers, TimeProvider};
use samestep_test_support::HANG_TIMEOUT;
use samestep_tokio_providers::{TokioProviders, TokioRuntime};

/// Runs `test` in a new root directory, and fails if it hangs.
pub(crate) fn run<Fut: Future<Output = ()>>(test: impl FnOnce(TokioProviders) -> Fut) {
    let root = tempfile::tempdir().unwrap();
    let world = TokioProviders::new(root.path(), 7);
    let time = world.time().clone();
    TokioRuntime::new().unwrap().block_on(time.timeout(HANG_TIMEOUT, test(world))).expect("the test hangs");
}
