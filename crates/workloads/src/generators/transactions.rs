//! Transactions that append to lists and read them.

use samestep_oracle::{ListOperation, Transactions};
use samestep_provider_traits::RandomProvider;
use samestep_sim::{SimRandomProvider, Test};

use super::keys::Keys;
use super::{Generator, Kind, Model, Reads, Sealed, Values};

impl Model for Transactions {}

impl Sealed for Transactions {
    const NAME: &str = "transactions";

    fn with_final_reads(self) -> Self {
        self.require_durability()
    }

    fn is_write(steps: &Vec<ListOperation>, _: &Vec<Vec<u64>>) -> bool {
        steps.iter().any(|step| matches!(step, ListOperation::Append(..)))
    }

    fn kind(steps: &Vec<ListOperation>) -> Kind {
        let appends = steps.iter().filter(|step| matches!(step, ListOperation::Append(..))).count();
        Kind::required(match (steps.len() - appends, appends) {
            (_, 0) => "transaction of reads",
            (0, 1) => "single append",
            (0, _) => "transaction of several appends",
            _ => "transaction of reads and appends",
        })
    }

    fn new_value(steps: &mut Vec<ListOperation>) -> Option<&mut u64> {
        steps
            .iter_mut()
            .find_map(|step| if let ListOperation::Append(_, value) = step { Some(value) } else { None })
    }

    fn keys(steps: &Vec<ListOperation>) -> Vec<u64> {
        steps.iter().map(|(ListOperation::Append(key, _) | ListOperation::Read(key))| *key).collect()
    }

    fn generator(&self, test: &mut Test) -> Box<dyn Generator<Self>> {
        let reads = Reads::draw(test, [0.5, 0.3, 0.8]);
        Box::new(Lists { reads, keys: Keys::draw(test), values: Values::default(), last_written: 0 })
    }
}

struct Lists {
    reads: Reads,
    keys: Keys,
    values: Values,
    last_written: u64,
}

impl Generator<Transactions> for Lists {
    fn first(&self) -> Vec<ListOperation> {
        vec![ListOperation::Read(0)]
    }

    fn next(&mut self, random: &SimRandomProvider) -> Vec<ListOperation> {
        let step = |_| match self.keys.any(random) {
            key if self.reads.is_next(random) => ListOperation::Read(key),
            key => ListOperation::Append(key, self.values.next()),
        };
        (0..=random.random_range(0..STEPS_MAX)).map(step).collect()
    }

    fn handle_done(&mut self, steps: &Vec<ListOperation>, _: &Vec<Vec<u64>>) {
        for step in steps {
            if let ListOperation::Append(key, _) = step {
                self.keys.count_write(*key);
                self.last_written = *key;
            }
        }
    }

    fn last_write(&mut self, random: &SimRandomProvider) -> Vec<ListOperation> {
        vec![ListOperation::Append(self.keys.any(random), self.values.next())]
    }

    fn recent_read(&self) -> Vec<ListOperation> {
        vec![ListOperation::Read(self.last_written)]
    }

    fn final_reads(&self) -> Vec<Vec<ListOperation>> {
        let reads: Vec<ListOperation> = self.keys.all().map(ListOperation::Read).collect();
        reads.chunks(STEPS_MAX).map(<[_]>::to_vec).collect()
    }
}

const STEPS_MAX: usize = 4;
