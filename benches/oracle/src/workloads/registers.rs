//! Registers with unique values.

use samestep_bench_harness::Rng;
use samestep_oracle::{RegisterOperation, RegisterOutcome, Registers};

use super::{Row, System, record, time_check};

pub fn rows() -> Vec<Row> {
    let mut rows = Vec::new();
    for (clients, keys) in [(5, 1), (50, 1), (50, 100)] {
        for (mix, has_cas) in [("read and write", false), ("with CAS", true)] {
            rows.push(row(clients, keys, has_cas, None, &format!("{mix}, valid")));
        }
        for percent in [5, 50, 95] {
            rows.push(row(
                clients,
                keys,
                true,
                Some(percent),
                &format!("with CAS, stale read at {percent} %"),
            ));
        }
    }
    rows
}

fn row(clients: u64, keys: usize, has_cas: bool, stale_percent: Option<usize>, variant: &str) -> Row {
    let measure = move |calls: usize| {
        let stale_from = stale_percent.map(|percent| calls * percent / 100);
        let mut store = Store { keys: vec![Key::default(); keys], has_cas, stale_from, calls: 0 };
        time_check(&Registers::new(), &record(&mut store, clients, calls), stale_percent.is_none())
    };
    Row { name: format!("registers: {clients} clients, {keys} keys, {variant}"), measure: Box::new(measure) }
}

struct Store {
    keys: Vec<Key>,
    has_cas: bool,
    /// After this many calls, one read finds a written key empty.
    stale_from: Option<usize>,
    calls: usize,
}

#[derive(Clone, Default)]
struct Key {
    value: Option<u64>,
    writes: usize,
}

impl System for Store {
    type Operation = (u64, RegisterOperation<u64>);
    type Outcome = RegisterOutcome<u64>;

    fn operation(&mut self, call: usize, rng: &mut Rng) -> Self::Operation {
        self.calls = call;
        let key = rng.below(self.keys.len() as u64);
        let new = Some(call as u64);
        let operation = match rng.below(if self.has_cas { 3 } else { 2 }) {
            0 => RegisterOperation::Read,
            1 => RegisterOperation::Write(new),
            _ => RegisterOperation::CompareAndSet { expected: self.keys[key as usize].value, new },
        };
        (key, operation)
    }

    fn apply(&mut self, (key, operation): &Self::Operation, is_answered: bool) -> Self::Outcome {
        let key = &mut self.keys[*key as usize];
        match operation {
            RegisterOperation::Read => {
                // After this many writes, one had returned before the read began.
                let is_visible = is_answered && key.writes > 30;
                let is_stale = self.stale_from.take_if(|from| is_visible && self.calls >= *from).is_some();
                RegisterOutcome::Value(key.value.filter(|_| !is_stale))
            }
            RegisterOperation::CompareAndSet { expected, .. } if *expected != key.value => {
                RegisterOutcome::Mismatch
            }
            RegisterOperation::Write(new) | RegisterOperation::CompareAndSet { new, .. } => {
                key.value = *new;
                key.writes += 1;
                RegisterOutcome::Done
            }
        }
    }
}
