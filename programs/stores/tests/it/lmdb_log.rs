//! Each record is an event of a log in LMDB. A replay reads them.

use std::array::TryFromSliceError;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use programs_common::sync_directory;
use programs_support::check_store;
use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{
    EpochLog, EpochWriter, Layout, Replay, ReplayOptions, StateMachine, WriteError, WriteOptions,
};
use samestep_workloads::oracle::{Answer, Log, LogOperation, LogOutcome};
use samestep_workloads::{Client, Fallible};

#[derive(Default)]
struct Records(Vec<(u64, u64)>);

impl StateMachine for Records {
    type Error = TryFromSliceError;

    fn apply(&mut self, number: u64, payload: &[u8]) -> Result<(), Self::Error> {
        self.0.push((number, u64::from_be_bytes(payload.try_into()?)));
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Vec<u8>, Self::Error> {
        Ok(self.0.iter().flat_map(|(_, record)| record.to_be_bytes()).collect())
    }

    fn restore(&mut self, _: u64, state: &[u8]) -> Result<(), Self::Error> {
        self.0.clear();
        (1..).zip(state.chunks(8)).try_for_each(|(number, payload)| self.apply(number, payload))
    }
}

#[derive(Clone)]
struct Events {
    directory: PathBuf,
    writer: Arc<Mutex<EpochWriter<'static>>>,
}

impl Client<Log> for Events {
    fn open(path: &str) -> Fallible<Self> {
        let (directory, layout) = (PathBuf::from(path), Layout::default());
        let epoch = directory.join(layout.epoch_name(0));
        fs::create_dir_all(&epoch)?;
        sync_directory(path)?;
        sync_directory(".")?;
        // The lock lasts as long as the process.
        let guard = Box::leak(Box::new(lock::write(&directory.join("lock"), ProcessIds::Honour)?));
        let options = WriteOptions::default().map_bytes(1 << 24);
        let writer = match EpochWriter::create(&epoch, 0, layout, options, guard) {
            Err(WriteError::Exists { .. }) => EpochWriter::open(&epoch, 0, layout, options, guard)?,
            created => created?,
        };
        Ok(Self { directory, writer: Arc::new(Mutex::new(writer)) })
    }

    fn call(&mut self, operation: LogOperation) -> Fallible<Answer<LogOutcome>> {
        let mut writer = self.writer.lock().map_err(|_| "another thread has panicked")?;
        Ok(Answer::Done(match operation {
            LogOperation::Append(record) => {
                writer.append([record.to_be_bytes()]).map(|()| LogOutcome::Appended(None))?
            }
            LogOperation::Read { from } => {
                let mut replay = Replay::new(Records::default());
                let log = EpochLog::open(&self.directory, Layout::default())?;
                replay.run(&mut log.reader(1.into())?, &ReplayOptions::default())?;
                LogOutcome::Records(
                    replay.machine().0.iter().copied().filter(|(number, _)| *number >= from).collect(),
                )
            }
        }))
    }
}

#[test]
fn keeps_each_record_across_crashes() {
    check_store::<_, Events>(Log::new());
}
