//! Maps the API of the next version of the search onto the current one. Delete this file when that version exists.

use samestep_sim::{Chaos, SimContext, Test};

use crate::Fallible;

pub(crate) trait ChaosShim {
    fn datacenter() -> Chaos {
        Chaos::swarm()
    }

    fn without_first_start_crashes(self) -> Self;
}

impl ChaosShim for Chaos {
    fn without_first_start_crashes(self) -> Self {
        self
    }
}

pub(crate) trait TestShim {
    fn setup<R: Future<Output = Fallible> + 'static>(
        &mut self,
        name: &str,
        run: impl Fn(SimContext) -> R + 'static,
    );
}

impl TestShim for Test {
    fn setup<R: Future<Output = Fallible> + 'static>(
        &mut self,
        name: &str,
        run: impl Fn(SimContext) -> R + 'static,
    ) {
        self.client(name, run);
    }
}

pub(crate) fn mark_progress(_name: &str) {}
