//! Reads, writes and compare-and-sets of keys.

use std::collections::{BTreeMap, BTreeSet};

use samestep_oracle::{RegisterOperation, RegisterOutcome, Registers};
use samestep_provider_traits::RandomProvider;
use samestep_sim::{SimRandomProvider, Test};

use super::keys::Keys;
use super::{Generator, Kind, Model, Reads, Sealed, Values, Written, one_of};

impl Model for Registers {}

impl Sealed for Registers {
    const NAME: &str = "registers";
    const WRITTEN: Option<Written<Operation>> = Some(|(_, operation)| match operation {
        RegisterOperation::Read => None,
        RegisterOperation::Write(new) | RegisterOperation::CompareAndSet { new, .. } => *new,
    });

    fn is_write(_: &Operation, outcome: &RegisterOutcome<u64>) -> bool {
        *outcome == RegisterOutcome::Done
    }

    fn kind((_, operation): &Operation) -> Kind {
        match operation {
            RegisterOperation::Read => Kind::required("read"),
            RegisterOperation::Write(_) => Kind::required("write"),
            RegisterOperation::CompareAndSet { .. } => Kind::optional("compare-and-set"),
        }
    }

    fn keys((key, _): &Operation) -> Vec<u64> {
        vec![*key]
    }

    fn new_value((_, operation): &mut Operation) -> Option<&mut u64> {
        if let RegisterOperation::Write(new) = operation { new.as_mut() } else { None }
    }

    fn generator(&self, test: &mut Test) -> Box<dyn Generator<Self>> {
        Box::new(Store {
            reads: Reads::draw(test, [0.5, 0.2, 0.8]),
            has_compare_and_sets: one_of(test, [false, true]),
            keys: Keys::draw(test),
            values: Values::default(),
            known: BTreeMap::new(),
            verified: BTreeSet::new(),
            last_written: 0,
        })
    }
}

struct Store {
    reads: Reads,
    has_compare_and_sets: bool,
    keys: Keys,
    values: Values,
    /// The value of each key that a call has written or read last.
    known: BTreeMap<u64, u64>,
    /// The keys that were read since the last outage. A write to another key could hide the loss of its value.
    verified: BTreeSet<u64>,
    last_written: u64,
}

type Operation = (u64, RegisterOperation<u64>);

impl Generator<Registers> for Store {
    fn first(&self) -> Operation {
        (0, RegisterOperation::Read)
    }

    fn next(&mut self, random: &SimRandomProvider) -> Operation {
        let key = self.keys.any(random);
        if !self.verified.contains(&key) || self.reads.is_next(random) {
            return (key, RegisterOperation::Read);
        }
        let new = Some(self.values.next());
        match self.known.get(&key) {
            Some(known) if self.has_compare_and_sets && random.random_bool(0.5) => {
                (key, RegisterOperation::CompareAndSet { expected: Some(*known), new })
            }
            _ => (key, RegisterOperation::Write(new)),
        }
    }

    fn handle_done(&mut self, (key, operation): &Operation, outcome: &RegisterOutcome<u64>) {
        match (operation, outcome) {
            (RegisterOperation::Read, RegisterOutcome::Value(value)) => {
                self.known.extend(value.map(|value| (*key, value)));
                self.verified.insert(*key);
            }
            (
                RegisterOperation::Write(new) | RegisterOperation::CompareAndSet { new, .. },
                RegisterOutcome::Done,
            ) => {
                self.known.extend(new.map(|value| (*key, value)));
                self.keys.count_write(*key);
                self.last_written = *key;
            }
            _ => {}
        }
    }

    fn handle_outage(&mut self) {
        self.verified.clear();
    }

    fn last_write(&mut self, _: &SimRandomProvider) -> Operation {
        (self.keys.unused(), RegisterOperation::Write(Some(self.values.next())))
    }

    fn recent_read(&self) -> Operation {
        (self.last_written, RegisterOperation::Read)
    }

    fn final_reads(&self) -> Vec<Operation> {
        self.keys.all().map(|key| (key, RegisterOperation::Read)).collect()
    }
}
