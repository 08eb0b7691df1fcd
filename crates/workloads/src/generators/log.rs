//! Appends and reads of a log.

use samestep_oracle::{Log, LogOperation, LogOutcome};
use samestep_provider_traits::RandomProvider;
use samestep_sim::{SimRandomProvider, Test};

use super::{Generator, Kind, Model, Reads, Sealed, Values, Written};

impl Model for Log {}

impl Sealed for Log {
    const NAME: &str = "log";
    const WRITTEN: Option<Written<LogOperation>> =
        Some(|operation| if let LogOperation::Append(record) = operation { Some(*record) } else { None });

    fn is_write(operation: &LogOperation, _: &LogOutcome) -> bool {
        matches!(operation, LogOperation::Append(_))
    }

    fn kind(operation: &LogOperation) -> Kind {
        match operation {
            LogOperation::Append(_) => Kind::required("append"),
            LogOperation::Read { from: 0 } => Kind::required("read"),
            LogOperation::Read { .. } => Kind::optional("read from an offset"),
        }
    }

    fn new_value(operation: &mut LogOperation) -> Option<&mut u64> {
        if let LogOperation::Append(record) = operation { Some(record) } else { None }
    }

    fn generator(&self, test: &mut Test) -> Box<dyn Generator<Self>> {
        Box::new(Records { reads: Reads::draw(test, [0.2, 0.05, 0.5]), values: Values::default(), from: 0 })
    }
}

struct Records {
    reads: Reads,
    values: Values,
    /// An offset near the end of the last read. The next read overlaps that one, so that readers can disagree.
    from: u64,
}

impl Generator<Log> for Records {
    fn first(&self) -> LogOperation {
        READ_ALL
    }

    fn next(&mut self, random: &SimRandomProvider) -> LogOperation {
        if !self.reads.is_next(random) {
            LogOperation::Append(self.values.next())
        } else if random.random_bool(WHOLE_READS_SHARE) {
            READ_ALL
        } else {
            LogOperation::Read { from: self.from }
        }
    }

    fn handle_done(&mut self, _: &LogOperation, outcome: &LogOutcome) {
        if let LogOutcome::Records(records) = outcome
            && let Some((offset, _)) = records.iter().nth_back(OVERLAP_RECORDS - 1)
        {
            self.from = *offset;
        }
    }

    fn last_write(&mut self, _: &SimRandomProvider) -> LogOperation {
        LogOperation::Append(self.values.next())
    }

    fn recent_read(&self) -> LogOperation {
        LogOperation::Read { from: self.from }
    }

    fn final_reads(&self) -> Vec<LogOperation> {
        vec![READ_ALL]
    }
}

const READ_ALL: LogOperation = LogOperation::Read { from: 0 };
const WHOLE_READS_SHARE: f64 = 0.05;
const OVERLAP_RECORDS: usize = 8;
