//! A set with adds and removes, and ten reads of all elements.

use std::collections::BTreeSet;

use samestep_bench_harness::Rng;
use samestep_oracle::{Set, SetOperation, SetOutcome};

use super::{Row, System, record, record_last, time_check};

pub fn rows() -> Vec<Row> {
    vec![row("valid", false), row("lost elements", true)]
}

fn row(variant: &str, loses_elements: bool) -> Row {
    let measure = move |calls: usize| {
        let mut store = Store { elements: BTreeSet::new(), calls_per_read: (calls / 10).max(1) };
        let mut recording = record(&mut store, 10, calls);
        if loses_elements {
            store.elements.retain(|element| element % 100 != 0);
        }
        record_last(&mut store, &mut recording, SetOperation::Read);
        time_check(&Set::new(), &recording, !loses_elements)
    };
    Row { name: format!("set: {variant}"), measure: Box::new(measure) }
}

struct Store {
    elements: BTreeSet<u64>,
    calls_per_read: usize,
}

impl System for Store {
    type Operation = SetOperation;
    type Outcome = SetOutcome;

    fn operation(&mut self, call: usize, rng: &mut Rng) -> SetOperation {
        if call.is_multiple_of(self.calls_per_read) {
            SetOperation::Read
        } else if rng.below(4) == 0 {
            SetOperation::Remove(rng.below(call as u64))
        } else {
            SetOperation::Add(call as u64)
        }
    }

    fn apply(&mut self, operation: &SetOperation, _: bool) -> SetOutcome {
        match operation {
            SetOperation::Add(element) => self.elements.insert(*element),
            SetOperation::Remove(element) => self.elements.remove(element),
            SetOperation::Read => return SetOutcome::Elements(self.elements.iter().copied().collect()),
        };
        SetOutcome::Changed
    }
}
