//! Draws histories of transactions, with each kind of table, large values, removals, aborts and readers.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;

use heed::types::Bytes;
use heed::{
    CommitOrAbort, CompactionOption, Database, DatabaseFlags, Env, EnvFlags, MdbError, PutFlags, RwTxn,
    WithoutTls,
};
use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{DataFile, EpochWriter, Layout, WriteOptions, structure};
use samestep_test_support::lmdb::Lcg;
use samestep_test_support::size;

use super::{open, scratch};

#[test]
fn the_check_accepts_each_file_that_lmdb_writes() {
    for seed in 0..size(24, 5000) {
        let dir = scratch();
        let flags = if seed % 4 == 3 { EnvFlags::WRITE_MAP } else { EnvFlags::empty() };
        let env = open(dir.path(), flags).unwrap();
        let data = dir.path().join("data.mdb");
        write_history(&env, seed, 12, 300, |transaction| {
            compare(&env, &data, &format!("{seed}/{transaction}"));
        });
        // LMDB refuses to compact a file with leaked pages.
        let copy = dir.path().join("copy");
        if env.copy_to_path(&copy, CompactionOption::Enabled).is_ok() {
            compare(&env, &copy, &format!("the copy of {seed}"));
        }
        drop(env);
        let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
        let options = WriteOptions::default().map_bytes(1 << 27);
        let mut writer = EpochWriter::open(dir.path(), 0, Layout::default(), options, &guard).unwrap();
        writer.append(["one more"]).unwrap();
    }
}

/// After deletions with a cursor, and with newer versions of LMDB, a table with duplicates has other counts than its pages.
#[test]
fn only_a_table_with_duplicates_may_have_inexact_counts() {
    for flags in [DatabaseFlags::DUP_SORT, DatabaseFlags::empty()] {
        let dir = scratch();
        let env = open(dir.path(), EnvFlags::empty()).unwrap();
        super::write(&env, |tables, transaction| {
            let mut options = tables.database_options().types::<Bytes, Bytes>();
            let table = options.name("counts").flags(flags).create(transaction).unwrap();
            table.put(transaction, b"key", b"value").unwrap();
        });
        drop(env);
        let path = dir.path().join("data.mdb");
        let sound = std::fs::read(&path).unwrap();
        let record = sound.windows(6).rposition(|name| name == b"counts").unwrap() + 6;
        // The numbers of branch pages, leaf pages and entries.
        for offset in [8, 16, 32] {
            let mut bytes = sound.clone();
            bytes[record + offset] += 1;
            std::fs::write(&path, bytes).unwrap();
            let damages = structure::check(&DataFile::open(&path).unwrap()).unwrap().damages;
            assert_eq!(damages.is_empty(), flags == DatabaseFlags::DUP_SORT, "{offset}: {damages:?}");
        }
    }
}

/// Checks the file at `path`, and compares its tables of single values with those that LMDB reads from `env`.
fn compare(env: &Env<WithoutTls>, path: &Path, case: &str) {
    let file = DataFile::open(path).unwrap_or_else(|error| panic!("{case}: {error}"));
    let structure = structure::check(&file).unwrap();
    assert_eq!(structure.damages, [], "{case}");
    for (name, table) in structure.tables.into_iter().filter(|(name, _)| !name.starts_with(b"by-")) {
        let opened = env.open_databases_and_commit(env.read_txn().unwrap(), |tables, transaction| {
            tables
                .open_database::<Bytes, Bytes>(transaction, str::from_utf8(&name).ok())
                .map(CommitOrAbort::<_, ()>::Commit)
        });
        let (database, transaction) = (opened.unwrap().unwrap_commit(), env.read_txn().unwrap());
        let expected: Vec<_> = database.unwrap().iter(&transaction).unwrap().map(Result::unwrap).collect();
        let pairs = file.pairs(table).unwrap_or_else(|error| panic!("{case}: {error}"));
        assert!(pairs.iter().map(|(key, value)| (&key[..], &value[..])).eq(expected), "{case}");
    }
}

/// Writes `transactions` of up to `changes_max` changes each, and calls `after` with the number of each.
pub(super) fn write_history(
    env: &Env<WithoutTls>,
    seed: u64,
    transactions: usize,
    changes_max: usize,
    mut after: impl FnMut(usize),
) {
    let mut history =
        History { random: Lcg(seed), keys: [3, 40, 3000][usize::try_from(seed % 3).unwrap()], last: 0 };
    let created = super::write(env, |tables, transaction| {
        TABLES.map(|(name, flags)| {
            let mut options = tables.database_options().types::<Bytes, Bytes>();
            options.name(name).flags(DatabaseFlags::from_bits_retain(flags)).create(transaction).unwrap()
        })
    });
    let tables: BTreeMap<_, _> =
        TABLES.into_iter().zip(created).map(|((name, flags), table)| (name, (table, flags))).collect();
    let mut reader = None;
    for number in 0..transactions {
        // A reader keeps LMDB from reusing pages, so the lists of free pages pile up.
        if history.random.below(4) == 0 {
            reader = reader.is_none().then(|| env.read_txn().unwrap());
        }
        let mut transaction = env.write_txn().unwrap();
        for _ in 0..=history.random.below(4) {
            let name = TABLES[history.random.below(TABLES.len() + 2).saturating_sub(2)].0;
            let (table, flags) = tables[name];
            for _ in 0..=history.random.below(changes_max) {
                history.change(&mut transaction, table, flags).unwrap();
            }
        }
        if history.random.below(10) > 0 {
            transaction.commit().unwrap();
        }
        after(number);
    }
}

struct History {
    random: Lcg,
    /// The number of different keys.
    keys: usize,
    /// The last key that was appended.
    last: usize,
}

impl History {
    fn change(
        &mut self,
        transaction: &mut RwTxn<'_>,
        table: Database<Bytes, Bytes>,
        flags: u32,
    ) -> heed::Result<()> {
        let number = self.random.below(self.keys + self.last);
        let (key, value) = (key(number, flags), self.value(flags));
        match self.random.below(400) {
            0 => table.clear(transaction),
            1..4 => {
                let range = (Bound::Included(&key[..]), Bound::Unbounded);
                table.delete_range(transaction, &range).map(drop)
            }
            20..80 if flags & DUPLICATES != 0 => {
                table.delete_one_duplicate(transaction, &key, &value).map(drop)
            }
            4..80 => table.delete(transaction, &key).map(drop),
            80..200 if flags & DUPLICATES == 0 => {
                self.last += 1;
                let key = self::key(self.keys + self.last, flags);
                match table.put_with_flags(transaction, PutFlags::APPEND, &key, &value) {
                    Err(heed::Error::Mdb(MdbError::KeyExist)) => Ok(()),
                    outcome => outcome,
                }
            }
            _ if flags & DUPLICATES != 0 => {
                table.put(transaction, &self::key(number % self.keys, flags), &value)
            }
            _ => table.put(transaction, &key, &value),
        }
    }

    fn value(&mut self, flags: u32) -> Vec<u8> {
        let number = self.random.below(2000);
        if flags & FIXED_DUPLICATES != 0 {
            return number.to_le_bytes()[..if flags & INTEGER_DUPLICATES == 0 { 3 } else { 8 }].to_vec();
        }
        if flags & DUPLICATES != 0 {
            return key(number % 300, 0);
        }
        let len_max = if self.random.below(12) == 0 { [2100, 20_000][number % 2] } else { 60 };
        vec![self.random.byte(); self.random.below(len_max)]
    }
}

/// Strings ascend with their number. Every seventh is long, so that trees become deep.
fn key(number: usize, flags: u32) -> Vec<u8> {
    if flags & INTEGER_KEYS != 0 {
        return (number as u64 + 1).to_ne_bytes().to_vec();
    }
    let padding = if number.is_multiple_of(7) { number % 500 } else { number % 4 };
    format!("k{number:06}{}", "x".repeat(padding)).into_bytes()
}

const DUPLICATES: u32 = 0x04;
const INTEGER_KEYS: u32 = 0x08;
const FIXED_DUPLICATES: u32 = 0x10;
const INTEGER_DUPLICATES: u32 = 0x20;
/// The names of the tables with several values per key begin with `by-`.
pub(super) const TABLES: [(&str, u32); 7] = [
    ("events", INTEGER_KEYS),
    ("pairs", 0),
    ("reversed", 0x02),
    ("by-name", DUPLICATES),
    ("by-name-reversed", DUPLICATES | 0x40),
    ("by-fixed", DUPLICATES | FIXED_DUPLICATES),
    ("by-integer", INTEGER_KEYS | DUPLICATES | FIXED_DUPLICATES | INTEGER_DUPLICATES),
];
