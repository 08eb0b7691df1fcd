//! A log whose readers follow its end.

use samestep_bench_harness::Rng;
use samestep_oracle::{Log, LogOperation, LogOutcome};

use super::{Row, System, record, record_last, time_check};

pub fn rows() -> Vec<Row> {
    vec![row("valid", false), row("lost tail", true)]
}

fn row(variant: &str, loses_tail: bool) -> Row {
    let measure = move |calls: usize| {
        let mut store = Store { records: Vec::new() };
        let mut recording = record(&mut store, 10, calls);
        if loses_tail {
            store.records.truncate(store.records.len() / 2);
        }
        record_last(&mut store, &mut recording, LogOperation::Read { from: 0 });
        time_check(&Log::new(), &recording, !loses_tail)
    };
    Row { name: format!("log: {variant}"), measure: Box::new(measure) }
}

struct Store {
    records: Vec<u64>,
}

impl System for Store {
    type Operation = LogOperation;
    type Outcome = LogOutcome;

    fn operation(&mut self, call: usize, rng: &mut Rng) -> LogOperation {
        match rng.below(4) {
            0 => LogOperation::Read { from: self.records.len().saturating_sub(10) as u64 },
            _ => LogOperation::Append(call as u64),
        }
    }

    fn apply(&mut self, operation: &LogOperation, _: bool) -> LogOutcome {
        match *operation {
            LogOperation::Append(record) => {
                self.records.push(record);
                LogOutcome::Appended(Some(self.records.len() as u64 - 1))
            }
            LogOperation::Read { from } => {
                LogOutcome::Records((from..).zip(self.records[from as usize..].iter().copied()).collect())
            }
        }
    }
}
