//! The first program of lmdb-log's README, word for word, below these lines. `tests/readme.rs` compares the two.
#![forbid(unsafe_code)]

use std::path::Path;

use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{
    EpochLog, EpochWriter, Layout, Replay, ReplayOptions, StateMachine, WriteError, WriteOptions,
};

/// Adds numbers.
#[derive(Default)]
struct Sum(i64);

impl StateMachine for Sum {
    type Error = std::array::TryFromSliceError;
    fn apply(&mut self, _number: u64, payload: &[u8]) -> Result<(), Self::Error> {
        self.0 += i64::from_le_bytes(payload.try_into()?);
        Ok(())
    }
    fn snapshot(&mut self) -> Result<Vec<u8>, Self::Error> {
        Ok(self.0.to_le_bytes().to_vec())
    }
    fn restore(&mut self, _number: u64, state: &[u8]) -> Result<(), Self::Error> {
        self.0 = i64::from_le_bytes(state.try_into()?);
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (dir, layout) = (Path::new("sums"), Layout::default());
    let epoch = dir.join(layout.epoch_name(0)); // the epoch of events 1, 2 and so on
    std::fs::create_dir_all(&epoch)?;

    let guard = lock::write(&dir.join("lock"), ProcessIds::Honour)?;
    let options = WriteOptions::default().map_bytes(1 << 30);
    let mut writer = match EpochWriter::create(&epoch, 0, layout, options, &guard) {
        Err(WriteError::Exists { .. }) => EpochWriter::open(&epoch, 0, layout, options, &guard)?,
        created => created?,
    };
    writer.append([20_i64.to_le_bytes(), 22_i64.to_le_bytes()])?; // durable on return
    writer.close();

    let mut replay = Replay::new(Sum::default());
    let report =
        replay.run(&mut EpochLog::open(dir, layout)?.reader(1.into())?, &ReplayOptions::default())?;
    println!("the sum after event {} is {}", report.number, replay.machine().0);
    Ok(())
}
