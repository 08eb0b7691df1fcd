//! LMDB writes tables with their own comparators beside a log, in each form of keys and values.

use std::cmp::Ordering;
use std::fs;
use std::path::Path;

use heed::types::Bytes;
use heed::{DatabaseFlags, EnvFlags};
use samestep_lmdb_log::lock::{self, ProcessIds, WriteGuard};
use samestep_lmdb_log::{DataFile, EpochWriter, Layout, PageProblem, WriteError, WriteOptions, structure};

const OPTIONS: WriteOptions = WriteOptions { map_bytes: 1 << 27 };

enum Descending {}

impl heed::Comparator for Descending {
    fn compare(a: &[u8], b: &[u8]) -> Ordering {
        b.cmp(a)
    }
}

type Key = fn(u64) -> Vec<u8>;

const WORD: Key = |number| format!("name-{number:05}").into_bytes();
const NUMBER: Key = |number| number.to_be_bytes().to_vec();

/// Writes one event, and the table `other` with `count` entries. With duplicates, they are the values of one key.
fn write(dir: &Path, flags: DatabaseFlags, key: Key, count: u64) -> WriteGuard {
    let guard = lock::write(&dir.join("lock"), ProcessIds::Honour).unwrap();
    EpochWriter::create(dir, 0, Layout::default(), OPTIONS, &guard).unwrap().append(["first"]).unwrap();
    let env = crate::judge::open(dir, EnvFlags::empty()).unwrap();
    crate::judge::write(&env, |tables, transaction| {
        let options = tables.database_options().types::<Bytes, Bytes>();
        let mut options = options.key_comparator::<Descending>().dup_sort_comparator::<Descending>();
        let table = options.name("other").flags(flags).create(transaction).unwrap();
        for number in 0..count {
            let has_duplicates = flags.contains(DatabaseFlags::DUP_SORT);
            table.put(transaction, &key(if has_duplicates { 0 } else { number }), &key(number)).unwrap();
        }
    });
    env.prepare_for_closing().wait();
    guard
}

#[test]
fn a_table_with_its_own_order_is_not_called_corrupt() {
    let duplicates = DatabaseFlags::DUP_SORT;
    for (flags, key, is_like_a_log) in [
        (DatabaseFlags::empty(), WORD, false),
        (DatabaseFlags::empty(), NUMBER, true),
        (DatabaseFlags::REVERSE_KEY, WORD, false),
        (duplicates, WORD, false),
        (duplicates | DatabaseFlags::DUP_FIXED, NUMBER, false),
    ] {
        for count in [3, 1000] {
            let dir = tempfile::tempdir().unwrap();
            let guard = write(dir.path(), flags, key, count);
            let mut writer = EpochWriter::open(dir.path(), 0, Layout::default(), OPTIONS, &guard).unwrap();
            writer.append(["second"]).unwrap();
            writer.put_pairs("pairs", &[("key", b"value")]).unwrap();
            let refused = writer.put_pairs("other", &[("key", b"value")]).unwrap_err();
            assert!(matches!(refused, WriteError::Unsupported { .. }), "{refused}");
            writer.close();

            let file = DataFile::open(dir.path().join("data.mdb")).unwrap();
            let found = structure::check(&file).unwrap();
            if is_like_a_log {
                assert!(matches!(found.damages[0].problem, PageProblem::Order { .. }), "{found:?}");
            } else {
                assert_eq!((found.damages, found.unordered_tables), (vec![], vec![b"other".to_vec()]));
            }
            let error = file.pairs(file.table(b"other").unwrap().unwrap()).unwrap_err();
            assert!(!error.to_string().contains("is corrupt"), "{error}");
        }
    }
}

#[test]
fn corruption_below_a_branch_with_its_own_order_is_found() {
    for key in [WORD, NUMBER] {
        let dir = tempfile::tempdir().unwrap();
        let guard = write(dir.path(), DatabaseFlags::empty(), key, 1000);
        let path = dir.path().join("data.mdb");
        let page_bytes = DataFile::open(&path).unwrap().page_bytes();
        let mut bytes = fs::read(&path).unwrap();
        let entry = [key(500), key(500)].concat();
        let has_entry = |page: &&mut [u8]| page.windows(entry.len()).any(|bytes| bytes == entry);
        bytes.chunks_exact_mut(page_bytes).filter(has_entry).for_each(|page| page.fill(0));
        fs::write(&path, bytes).unwrap();
        let error = EpochWriter::open(dir.path(), 0, Layout::default(), OPTIONS, &guard).unwrap_err();
        assert!(error.to_string().contains("is corrupt"), "{error}");
    }
}
