//! Sample logs in LMDB files.

use std::fs;
use std::path::Path;

use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{EpochWriter, Layout, WriteOptions};

/// The payload of event `number`. Most are short. Every seventeenth is an overflow value with pages of its own.
pub fn value(number: u64) -> Vec<u8> {
    let len = if number.is_multiple_of(17) { 3000 + 700 * (number % 5) } else { 20 + number % 50 };
    (0..len).map(|at| (number.wrapping_mul(31).wrapping_add(at * 7) % 251) as u8).collect()
}

/// Writes an epoch with events up to `last` into `dir`, with `batch` events per transaction.
pub fn write_epoch(root: &Path, number: u64, last: u64, batch: usize) {
    let dir = root.join(Layout::VERE.epoch_name(number));
    fs::create_dir_all(&dir).unwrap();
    let guard = lock::write(&root.join(".lock"), ProcessIds::Honour).unwrap();
    let options = WriteOptions { map_bytes: 1 << 30 };
    let mut writer = EpochWriter::create(&dir, number, Layout::VERE, options, &guard).unwrap();
    writer.put_pairs("META", &[("life", &[2]), ("who", b"")]).unwrap();
    let numbers: Vec<u64> = (number + 1..=last).collect();
    for batch in numbers.chunks(batch) {
        writer.append(batch.iter().map(|number| value(*number))).unwrap();
    }
    assert_eq!(writer.last(), last.max(number));
}

/// A linear congruential generator, the same in each run. Only the high bits are used.
#[derive(Debug)]
pub struct Lcg(pub u64);

impl Lcg {
    /// The next number, from 0 to `end - 1`.
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from((self.0 >> 33) % end as u64).unwrap()
    }

    /// The next byte.
    pub fn byte(&mut self) -> u8 {
        self.below(256).try_into().unwrap()
    }
}
