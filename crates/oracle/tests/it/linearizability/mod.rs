//! Linearizability.

mod brute_force;
mod histories;
mod registers;

use std::cell::Cell;
use std::rc::Rc;

use samestep_oracle::{Register, RegisterOperation as Op, RegisterOutcome as Out, Specification};

/// A register as a user would specify it, so that only the general search applies. It counts the steps.
#[derive(Default)]
struct Opaque {
    steps: Rc<Cell<u64>>,
}

impl Specification for Opaque {
    type State = Option<u32>;
    type Operation = Op<u32>;
    type Outcome = Out<u32>;

    fn initial(&self) -> Self::State {
        None
    }

    fn step(
        &self,
        state: &Self::State,
        operation: &Op<u32>,
        outcome: Option<&Out<u32>>,
    ) -> Option<Self::State> {
        self.steps.set(self.steps.get() + 1);
        Register::new().step(state, operation, outcome)
    }

    fn is_read(&self, operation: &Op<u32>, outcome: Option<&Out<u32>>) -> bool {
        Register::new().is_read(operation, outcome)
    }
}
