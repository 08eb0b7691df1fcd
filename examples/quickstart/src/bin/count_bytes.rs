//! The first program of lmdb-replay's README, word for word, below these lines. `tests/readme.rs` compares the two.
#![forbid(unsafe_code)]

use std::path::Path;

use samestep_lmdb_replay::{
    EpochLog, EpochWriter, Layout, Machine, Replay, ReplayOptions, WriteOptions, lock,
};

/// Counts bytes.
struct Sum(u64);

impl Machine for Sum {
    type Error = std::array::TryFromSliceError;
    fn poke(&mut self, _: u64, payload: &[u8]) -> Result<(), Self::Error> {
        self.0 += payload.len() as u64;
        Ok(())
    }
    fn mug(&mut self) -> u32 {
        (self.0 % 0x7fff_ffff) as u32
    }
    fn snapshot(&mut self) -> Result<Vec<u8>, Self::Error> {
        Ok(self.0.to_le_bytes().to_vec())
    }
    fn restore(&mut self, _: u64, state: &[u8]) -> Result<(), Self::Error> {
        self.0 = u64::from_le_bytes(state.try_into()?);
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = Path::new("log");
    let epoch = dir.join("0i0"); // the epoch of events 1, 2 and so on
    if !epoch.join("data.mdb").exists() {
        std::fs::create_dir_all(&epoch)?;
        let guard = lock::write(&dir.join(".lock"), lock::ProcessIds::Honour)?;
        let options = WriteOptions { map_bytes: 1 << 30 };
        EpochWriter::create(&epoch, 0, Layout::VERE, options, &guard)?.append(["set a 1", "set b 22"])?;
    }

    let log = EpochLog::open(dir, Layout::VERE)?; // directories 0i0, 0i2 and so on, each with a data.mdb
    let mut reader = log.reader(1.into())?;
    let mut replay = Replay::new(Sum(0));
    let report = replay.run(&mut reader, &ReplayOptions::default(), None, &mut ())?;
    println!("after event {} the sum is {}", report.number, replay.machine().0);
    Ok(())
}
