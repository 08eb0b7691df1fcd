//! Threads append to one write-ahead log, and read it.

use programs_support::check_store;
use samestep_wal::{Index, LogId, Options, Wal};
use samestep_workloads::oracle::{Answer, Log, LogOperation, LogOutcome};
use samestep_workloads::{Client, Fallible};

#[derive(Clone)]
struct Records(Wal);

impl Client<Log> for Records {
    fn open(path: &str) -> Fallible<Self> {
        // A simulated disk is slow to fill the default of 64 MiB with zeros.
        Ok(Self(Wal::open(path, Options::default().segment_bytes(8192).new_log_id(LogId::random()?))?.0))
    }

    fn call(&mut self, operation: LogOperation) -> Fallible<Answer<LogOutcome>> {
        Ok(Answer::Done(match operation {
            LogOperation::Append(record) => {
                LogOutcome::Appended(Some(self.0.append(&record.to_be_bytes())?.get()))
            }
            LogOperation::Read { from } => {
                let from = Index::new(from).min(self.0.next_index());
                let (mut records, mut reader) = (Vec::new(), self.0.reader(from)?);
                while let Some(entry) = reader.next_entry()? {
                    records.push((entry.index.get(), u64::from_be_bytes(entry.payload[..].try_into()?)));
                }
                LogOutcome::Records(records)
            }
        }))
    }
}

#[test]
fn keeps_each_record_across_crashes() {
    check_store::<_, Records>(Log::new());
}
