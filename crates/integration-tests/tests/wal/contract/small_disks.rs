//! A log with default options can continue on a small disk, which is a real tmpfs.

use std::collections::VecDeque;
use std::ffi::CString;
use std::fs;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use samestep_provider_traits::{RandomProvider, SeededRandom};
use samestep_test_support::{Capability, Missing, require, size};
use samestep_wal::{CommitPolicy, Options};

use super::files::Event;
use super::handles::{Handle, Kind};
use super::{ALL, Bench, check};
use crate::support::small;

const MIB: u64 = 1 << 20;

/// A tmpfs. The command `mount` would be a child process, whose copies of descriptors keep the locks of other tests.
struct Tmpfs<'a>(&'a Path);

impl Drop for Tmpfs<'_> {
    /// The unmount is lazy, because the thread of a closed `SendWal` may still have the directory open.
    fn drop(&mut self) {
        unmount(self.0, UnmountFlags::DETACH).unwrap();
    }
}

impl Bench {
    fn mount(&self, bytes: u64) -> Result<Tmpfs<'_>, Missing> {
        let options = CString::new(format!("size={bytes}")).unwrap();
        mount("none", &self.root, "tmpfs", MountFlags::empty(), &*options)
            .map_err(|error| Capability::Mount.missing(format!("tmpfs: {error}")))?;
        Ok(Tmpfs(&self.root))
    }

    /// Lets another file take all but `bytes_left` of the free space.
    fn fill_disk(&self, bytes_left: u64) {
        let mut other = fs::File::options().create(true).append(true).open(self.root.join("other")).unwrap();
        while other.write_all(&vec![1; 1 << 16]).is_ok() {}
        other.set_len(other.metadata().unwrap().len() - bytes_left).unwrap();
    }

    /// Ends the log without a close: each write of the drop fails.
    async fn kill(&self, wal: Handle) {
        self.control.fail(Some((Event::Write, ErrorKind::Other)));
        let _may_fail = wal.close().await;
        self.control.fail(None);
    }
}

fn defaults() -> Options {
    small().segment_bytes(Options::default().segment_bytes)
}

/// Appends three times the disk's size, with random prunes and restarts. The test counts the live frames itself.
async fn run(bench: &Bench, disk_bytes: u64, seed: u64) {
    let _disk = require!(bench.mount(disk_bytes));
    let random = SeededRandom::new(seed);
    let below = |limit: u64| random.next_u64() % limit;
    let options =
        defaults().commit([CommitPolicy::StrictSync, CommitPolicy::NoSync][usize::from(seed % 3 == 2)]);
    let mut wal = bench.open_with(options.clone()).await.0;
    let (mut live, mut appended) = (VecDeque::<u64>::new(), 0);
    while appended < 3 * disk_bytes {
        let bytes = 1 + below(
            [200, disk_bytes / 64, disk_bytes / 64, disk_bytes / 5][usize::try_from(below(31) / 10).unwrap()],
        );
        let frame_bytes = (40 + bytes).next_multiple_of(8);
        // Most prunes remove as little as possible, so that the entries stay near the limit.
        let live_max = if below(30) == 0 { 0 } else { disk_bytes / 4 - frame_bytes };
        if live.iter().sum::<u64>() > live_max {
            while live.iter().sum::<u64>() > live_max {
                live.pop_front();
            }
            wal.prune(wal.next_index() - 1 - live.len() as u64).await.unwrap();
        }
        let outcome = wal.append(vec![7; usize::try_from(bytes).unwrap()]).await;
        outcome
            .unwrap_or_else(|error| panic!("seed {seed}, {disk_bytes} bytes, after {appended}: {error:?}"));
        live.push_back(frame_bytes);
        appended += bytes;
        match below(60) {
            0 => {
                wal.restart(wal.next_index() + 5).await.unwrap();
                live.clear();
            }
            ending @ 1..4 => {
                let next = wal.next_index();
                // This prune only syncs.
                wal.prune(0).await.unwrap();
                if ending == 1 {
                    wal.close().await.unwrap();
                } else {
                    bench.kill(wal).await;
                }
                wal = bench.open_with(options.clone()).await.0;
                let entries = wal.entries(next - live.len() as u64..next).await.unwrap();
                let frames =
                    entries.iter().map(|entry| (40 + entry.payload.len() as u64).next_multiple_of(8));
                assert!(frames.eq(live.iter().copied()), "seed {seed}");
            }
            _ => {}
        }
    }
    wal.close().await.unwrap();
}

#[test]
fn a_log_that_fills_a_quarter_of_its_disk_accepts_each_append() {
    let sizes = size(&[8, 9, 21][..], &[8, 9, 13, 21, 32, 64, 70, 128, 200]);
    for (number, mebibytes) in (0..).zip(sizes.iter().cycle().take(size(3, 27))) {
        check(&ALL, async |bench| {
            run(bench, mebibytes * MIB, number / 9 + number + 30 * bench.kind as u64).await;
        });
    }
}

#[test]
fn a_segment_that_does_not_fit_is_replaced_by_a_smaller_one() {
    check(&ALL, async |bench| {
        let _disk = require!(bench.mount(16 * MIB));
        let wal = bench.open_with(defaults()).await.0;
        bench.fill_disk(900 << 10);
        let mut count = 0;
        let error = loop {
            match wal.append(vec![7; 20_000]).await {
                Ok(_) => count += 1,
                Err(error) => break error,
            }
        };
        assert!(error.is_no_space(), "{error:?}");
        // The first segment takes 52 records.
        assert!(count > 80, "{count}");
        wal.prune(count).await.unwrap();
        wal.append(vec![7; 20_000]).await.unwrap();
        wal.close().await.unwrap();
    });
}

/// No prune can remove the newest segment, and no free block is left for the next one.
#[test]
fn an_empty_log_continues_on_a_disk_that_others_have_filled() {
    check(&ALL, async |bench| {
        let _disk = require!(bench.mount(8 * MIB));
        let wal = bench.open_with(defaults()).await.0;
        bench.fill_disk(0);
        for _ in 0..size(40, 400) {
            let index = wal.append(vec![7; 100_000]).await.unwrap();
            wal.prune(index.get()).await.unwrap();
        }
        wal.close().await.unwrap();
    });
}

#[test]
fn a_large_segment_without_a_live_entry_gives_way() {
    check(&ALL, async |bench| {
        let _disk = require!(bench.mount(8 * MIB));
        let wal = bench.open_with(defaults()).await.0;
        wal.append(vec![7; 6 << 20]).await.unwrap();
        wal.prune(1).await.unwrap();
        for _ in 0..20 {
            wal.append(vec![7; 100_000]).await.unwrap();
        }
        wal.close().await.unwrap();
    });
}

#[test]
fn the_reserve_occupies_its_space_where_an_allocation_does_not() {
    check(&[Kind::Local, Kind::Async], async |bench| {
        bench.control.allocate_holes();
        bench.open_with(defaults()).await.0.close().await.unwrap();
        let reserve = fs::metadata(bench.root.join("log/wal.reserve")).unwrap();
        assert!(reserve.blocks() * 512 >= reserve.len() && reserve.len() > 0);
    });
}
