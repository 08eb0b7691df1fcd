//! The baseline for many writers, without a log: threads that wait for one shared sync and are woken.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::io::Errno;
use rustix::thread::futex;

use crate::Result;
use crate::engines::baseline::fill_with_zeros;
use crate::engines::{Opened, Setup, Subject, Writer};

pub(super) fn open(dir: &Path, setup: &Setup) -> Result<Opened> {
    fs::create_dir_all(dir)?;
    let file = OpenOptions::new().read(true).write(true).create_new(true).open(dir.join("000001"))?;
    fill_with_zeros(&file, setup.segment_bytes)?;
    let group = Group { payloads: Vec::new(), records: 0, offset: 0 };
    let barrier =
        Barrier { file, writers: setup.writers, group: Mutex::new(group), round: AtomicU32::new(0) };
    Ok(Opened { subject: Box::new(barrier), records: None })
}

/// All writers of a round share one write and one sync.
struct Barrier {
    file: File,
    writers: usize,
    group: Mutex<Group>,
    /// Number of finished syncs. All writers of a round but the last one sleep on it.
    round: AtomicU32,
}

struct Group {
    payloads: Vec<u8>,
    records: usize,
    offset: u64,
}

impl Subject for Barrier {
    fn writers(&mut self, count: usize) -> Vec<Box<dyn Writer + Send + '_>> {
        let barrier = &*self;
        (0..count).map(|_| Box::new(barrier) as Box<dyn Writer + Send>).collect()
    }

    fn close(self: Box<Self>) -> Result<()> {
        Ok(())
    }
}

impl Writer for &Barrier {
    fn append(&mut self, payload: &[u8]) -> Result<()> {
        let mut group = self.group.lock().map_err(|_| "a writer panicked")?;
        let round = self.round.load(Ordering::Acquire);
        group.payloads.extend_from_slice(payload);
        group.records += 1;
        if group.records < self.writers {
            drop(group);
            while self.round.load(Ordering::Acquire) == round {
                match futex::wait(&self.round, futex::Flags::PRIVATE, round, None) {
                    Ok(()) | Err(Errno::AGAIN | Errno::INTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            return Ok(());
        }
        // All other writers of this round sleep, so holding the lock during the sync delays no thread.
        self.file.write_all_at(&group.payloads, group.offset)?;
        self.file.sync_data()?;
        group.offset += group.payloads.len() as u64;
        group.payloads.clear();
        group.records = 0;
        drop(group);
        self.round.store(round.wrapping_add(1), Ordering::Release);
        futex::wake(&self.round, futex::Flags::PRIVATE, i32::MAX.unsigned_abs())?;
        Ok(())
    }
}
