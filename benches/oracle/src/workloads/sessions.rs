//! Registers on a primary, or on a replica that misses every hundredth write.

use samestep_bench_harness::Rng;
use samestep_oracle::{RegisterOperation, RegisterOutcome, Sessions};

use super::{Row, System, record, scattered, time_check};

pub fn rows() -> Vec<Row> {
    vec![row("one key, valid", 1, false), row("1,000 keys, valid", 1000, false), row("stale reads", 1, true)]
}

fn row(variant: &str, keys: usize, misses_writes: bool) -> Row {
    let measure = move |calls: usize| {
        let recording = record(&mut Store { values: vec![None; keys], misses_writes }, 10, calls);
        time_check(&Sessions::new(), &recording, !misses_writes)
    };
    Row { name: format!("sessions: {variant}"), measure: Box::new(measure) }
}

struct Store {
    values: Vec<Option<u64>>,
    misses_writes: bool,
}

impl System for Store {
    type Operation = (u64, RegisterOperation<u64>);
    type Outcome = RegisterOutcome<u64>;

    fn operation(&mut self, call: usize, rng: &mut Rng) -> Self::Operation {
        let key = rng.below(self.values.len() as u64);
        let write = RegisterOperation::Write(Some(scattered(call)));
        (key, if rng.below(2) == 0 { write } else { RegisterOperation::Read })
    }

    fn apply(&mut self, (key, operation): &Self::Operation, _: bool) -> Self::Outcome {
        let value = &mut self.values[*key as usize];
        match operation {
            RegisterOperation::Write(Some(new)) if self.misses_writes && new % 100 == 0 => {}
            RegisterOperation::Write(new) => *value = *new,
            _ => return RegisterOutcome::Value(*value),
        }
        RegisterOutcome::Done
    }
}
