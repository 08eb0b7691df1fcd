//! Adds, removes and reads of a set.

use samestep_oracle::{Set, SetOperation, SetOutcome};
use samestep_provider_traits::RandomProvider;
use samestep_sim::{SimRandomProvider, Test};

use super::{Generator, Kind, Model, Reads, Sealed, Values, Written, one_of};

impl Model for Set {}

impl Sealed for Set {
    const NAME: &str = "set";
    const WRITTEN: Option<Written<SetOperation>> =
        Some(|operation| if let SetOperation::Add(element) = operation { Some(*element) } else { None });

    fn is_write(operation: &SetOperation, _: &SetOutcome) -> bool {
        *operation != SetOperation::Read
    }

    fn kind(operation: &SetOperation) -> Kind {
        match operation {
            SetOperation::Add(_) => Kind::required("add"),
            SetOperation::Remove(_) => Kind::optional("remove"),
            SetOperation::Read => Kind::required("read"),
        }
    }

    fn new_value(operation: &mut SetOperation) -> Option<&mut u64> {
        if let SetOperation::Add(element) = operation { Some(element) } else { None }
    }

    fn generator(&self, test: &mut Test) -> Box<dyn Generator<Self>> {
        Box::new(Elements {
            // A read returns the whole set, so it costs far more than an add.
            reads: Reads::draw(test, [0.05, 0.01, 0.3]),
            has_removes: one_of(test, [false, true]),
            values: Values::default(),
            removable: Vec::new(),
        })
    }
}

struct Elements {
    reads: Reads,
    has_removes: bool,
    values: Values,
    /// The confirmed elements that no call removes.
    removable: Vec<u64>,
}

impl Generator<Set> for Elements {
    fn first(&self) -> SetOperation {
        SetOperation::Read
    }

    fn next(&mut self, random: &SimRandomProvider) -> SetOperation {
        if self.reads.is_next(random) {
            SetOperation::Read
        } else if self.has_removes && !self.removable.is_empty() && random.random_bool(REMOVES_SHARE) {
            SetOperation::Remove(self.removable.swap_remove(random.random_range(0..self.removable.len())))
        } else {
            SetOperation::Add(self.values.next())
        }
    }

    fn handle_done(&mut self, operation: &SetOperation, _: &SetOutcome) {
        if let SetOperation::Add(element) = operation {
            self.removable.push(*element);
        }
    }

    fn last_write(&mut self, _: &SimRandomProvider) -> SetOperation {
        SetOperation::Add(self.values.next())
    }

    fn final_reads(&self) -> Vec<SetOperation> {
        vec![SetOperation::Read]
    }
}

const REMOVES_SHARE: f64 = 0.2;
