//! Corruption never yields a wrong entry, and a corrupt entry affects no other one.

use std::fs;
use std::path::{Path, PathBuf};

use samestep_multilog::{Error, Index, MultiLog};
use samestep_test_support::size;
use samestep_wal::Wal;
use tempfile::TempDir;

use crate::copy_files;
use crate::model::{Item, Model, Op, batch, small};
use crate::scratch;

/// The files after `steps` of the workload, as a close or a kill leaves them.
fn files_after(steps: u64, is_closed: bool) -> (TempDir, Model) {
    let (dir, copy, mut model) = (scratch(), scratch(), Model::default());
    let (logs, _) = MultiLog::open(dir.path(), small()).unwrap();
    for _ in 0..steps {
        logs.write(model.step()).unwrap();
        logs.reclaim().unwrap();
    }
    // The last groups before a crash could be torn writes, so these follow the entries.
    for _ in 0..2 {
        logs.write(batch(&[(9, Op::Create(1)), (9, Op::Remove)])).unwrap();
    }
    logs.reclaim().unwrap();
    if is_closed {
        logs.clone().close().unwrap();
    }
    copy_files(dir.path(), copy.path());
    (copy, model)
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    let mut segments: Vec<_> = files.filter(|path| path.extension().is_some_and(|it| it == "wal")).collect();
    segments.sort();
    segments
}

fn copy_with_flip(dir: &Path, segment: &Path, offset: usize) -> TempDir {
    copy_with_mask(dir, segment, offset, 0x11)
}

fn copy_with_mask(dir: &Path, segment: &Path, offset: usize, mask: u8) -> TempDir {
    let (copy, mut bytes) = (scratch(), fs::read(segment).unwrap());
    copy_files(dir, copy.path());
    bytes[offset] ^= mask;
    fs::write(copy.path().join(segment.file_name().unwrap()), bytes).unwrap();
    copy
}

/// The entries that fail as corrupt. All others must match `model`.
fn corrupt_entries(logs: &MultiLog, model: &Model) -> Vec<(u64, u64)> {
    assert!(logs.ids().iter().eq(model.0.keys()));
    let mut corrupt = Vec::new();
    for (&id, log) in &model.0 {
        assert_eq!(logs.indices(id).unwrap(), Index::new(log.first)..Index::new(log.next()));
        for (index, item) in (log.first..).zip(&log.entries) {
            match logs.read(id, Index::new(index)) {
                Ok(entry) => assert_eq!(Item::of(&entry), *item),
                Err(Error::Corrupt { log, index }) => corrupt.push((log, index.get())),
                Err(error) => panic!("{error:?}"),
            }
        }
    }
    corrupt
}

#[test]
fn a_corrupt_entry_fails_alone_before_and_after_its_rewrite() {
    for is_closed in [true, false] {
        let (dir, model) = files_after(9, is_closed);
        let all = segments(dir.path());
        let mut late_flips = 0;
        for (index, item) in (1..).zip(&model.0[&1].entries) {
            let find = |segment: &PathBuf| {
                fs::read(segment).unwrap().windows(item.len).position(|it| it == item.payload())
            };
            let (segment, payload) = all.iter().rev().find_map(|it| Some((it, find(it)?))).unwrap();
            let is_newest = Some(segment) == all.last();
            late_flips += u32::from(is_newest);
            for offset in [payload + 5].into_iter().chain((!is_newest).then_some(payload - 20)) {
                let (copy, mut model) = (copy_with_flip(dir.path(), segment, offset), model.clone());
                let (logs, _) = MultiLog::open(copy.path(), small()).unwrap();
                assert_eq!(corrupt_entries(&logs, &model), [(1, index)]);
                let whole = logs.entries(1, logs.indices(1).unwrap(), u64::MAX);
                assert!(
                    matches!(whole, Err(Error::Corrupt { log: 1, index: found }) if found.get() == index)
                );
                (0..60).for_each(|_| logs.write(model.step()).unwrap());
                logs.reclaim().unwrap();
                logs.close().unwrap();
                assert!(!copy.path().join(segment.file_name().unwrap()).exists());

                let (logs, _) = MultiLog::open(copy.path(), small()).unwrap();
                assert_eq!(corrupt_entries(&logs, &model), [(1, index)]);
                let repair = [(1, Op::Truncate(index)), (1, Op::Append(*item, Some(index)))];
                logs.write(batch(&repair)).unwrap();
                model.apply(&repair).unwrap();
                assert_eq!(Model::read(&logs).unwrap(), model);
            }
        }
        assert_eq!(late_flips > 0, !is_closed);
    }
}

/// Nothing after the last write proves that it was durable, so recovery copies its records.
#[test]
fn a_flipped_bit_in_the_last_write_before_a_kill_affects_only_its_entry() {
    let mut found_corrupt = 0;
    for steps in [1, 9, 30, 45] {
        let (dir, killed, mut model) = (scratch(), scratch(), Model::default());
        let (logs, _) = MultiLog::open(dir.path(), small()).unwrap();
        for _ in 0..steps {
            logs.write(model.step()).unwrap();
            logs.reclaim().unwrap();
        }
        let last = [(7, 30), (8, 700), (9, 1500)].map(|(id, len)| (id, Item { tag: 1000 + id, len }));
        let ops = last.map(|(id, item)| [(id, Op::Create(1)), (id, Op::Append(item, None))]).concat();
        logs.write(batch(&ops)).unwrap();
        model.apply(&ops).unwrap();
        logs.reclaim().unwrap();
        copy_files(dir.path(), killed.path());
        let segment = segments(killed.path()).pop().unwrap();
        let bytes = fs::read(&segment).unwrap();
        for (id, item) in last {
            let payload = bytes.windows(item.len).position(|it| it == item.payload()).unwrap();
            for offset in [0, item.len / 2, item.len - 1] {
                let (copy, again) = (copy_with_mask(killed.path(), &segment, payload + offset, 4), scratch());
                let (logs, _) = MultiLog::open(copy.path(), small()).unwrap();
                // In a recycled segment, the write-ahead log may correct the bit.
                let corrupt = corrupt_entries(&logs, &model);
                assert!(corrupt.is_empty() || corrupt == [(id, 1)], "{corrupt:?}");
                found_corrupt += corrupt.len();
                logs.reclaim().unwrap();
                copy_files(copy.path(), again.path());
                let (logs, _) = MultiLog::open(again.path(), small()).unwrap();
                assert_eq!(corrupt_entries(&logs, &model), corrupt);
            }
        }
    }
    assert!(found_corrupt >= 9);
}

#[test]
fn after_a_close_only_the_last_manifest_keeps_the_logs_from_opening() {
    let (dir, model) = files_after(14, true);
    let all = segments(dir.path());
    let mut refused = Vec::new();
    for segment in &all[..all.len() - 1] {
        let len = usize::try_from(segment.metadata().unwrap().len()).unwrap();
        for offset in (4096..len).rev().step_by(size(41, 1)) {
            let copy = copy_with_flip(dir.path(), segment, offset);
            match MultiLog::open(copy.path(), small()) {
                Ok((logs, _)) => assert!(corrupt_entries(&logs, &model).len() <= 1),
                Err(Error::Wal(_)) => refused.push((segment, len - offset)),
                Err(error) => panic!("{error:?}"),
            }
        }
    }
    assert!(
        refused.iter().all(|(segment, from_end)| **segment == all[all.len() - 2] && *from_end <= 48),
        "{refused:?}"
    );
    assert!(!refused.is_empty());
}

#[test]
fn a_missing_prefix_or_suffix_of_a_group_is_refused() {
    let (dir, model) = files_after(14, true);
    let (wal, _) = Wal::open_read_only(dir.path()).unwrap();
    let mut refused = 0;
    for position in wal.first_index().unwrap().get()..wal.next_index().get() {
        let copy = scratch();
        copy_files(dir.path(), copy.path());
        Wal::open(copy.path(), small()).unwrap().0.prune_through(Index::new(position)).unwrap();
        match MultiLog::open(copy.path(), small()) {
            Ok((logs, _)) => assert_eq!(Model::read(&logs).unwrap(), model),
            Err(error) => refused += u32::from(matches!(error, Error::Manifest { .. })),
        }
    }
    assert!(refused > 10);
    Wal::open(dir.path(), small()).unwrap().0.append("foreign").unwrap();
    assert!(matches!(MultiLog::open(dir.path(), small()), Err(Error::Manifest { .. })));
}
