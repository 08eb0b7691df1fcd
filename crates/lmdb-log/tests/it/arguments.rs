//! No argument of the writer makes heed or LMDB crash, panic or corrupt a file. The call succeeds, or changes nothing.

use std::path::Path;

use heed::types::Bytes;
use heed::{DatabaseFlags, EnvFlags};
use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{DataFile, EpochWriter, Layout, WriteError, WriteOptions, structure};

use crate::judge;

const OPTIONS: WriteOptions = WriteOptions { map_bytes: 1 << 27 };

fn with_guard(test: impl FnOnce(&Path, &lock::WriteGuard)) {
    let dir = tempfile::tempdir().unwrap();
    test(dir.path(), &lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap());
}

fn sound_file(dir: &Path) -> DataFile {
    let file = DataFile::open(dir.join("data.mdb")).unwrap();
    assert_eq!(structure::check(&file).unwrap().damages, []);
    file
}

/// Creates the table `name` with these flags, as another program would. `None` sets the flags of the unnamed table.
fn create_table(dir: &Path, name: Option<&str>, flags: u32) {
    let env = judge::open(dir, EnvFlags::empty()).unwrap();
    judge::write(&env, |tables, transaction| {
        let mut options = tables.database_options().types::<Bytes, Bytes>();
        options.flags(DatabaseFlags::from_bits_retain(flags));
        if let Some(name) = name {
            options.name(name);
        }
        options.create(transaction).unwrap();
    });
}

/// Each combination of LMDB's flags of a table.
fn all_flags() -> impl Iterator<Item = u32> {
    (0..0x80).step_by(2)
}

/// Integer keys, several values per key, and values of one length.
const NO_STRINGS: u32 = 0x1c;

#[test]
fn put_pairs_takes_only_valid_names_and_keys() {
    with_guard(|dir, guard| {
        let mut writer = EpochWriter::create(dir, 0, Layout::default(), OPTIONS, guard).unwrap();
        let texts = [0, 1, 8, 100, 511, 512, 70_000].map(|len| "k".repeat(len));
        let texts = || texts.iter().map(String::as_str).chain(["events", "a\0b", "\0"]);
        for has_events in [false, true] {
            for (name, key) in texts().flat_map(|name| texts().map(move |key| (name, key))) {
                let is_valid = |text: &str| (1..=511).contains(&text.len());
                let expected = is_valid(name) && name != "events" && !name.contains('\0') && is_valid(key);
                let before = sound_file(dir).meta().transaction;
                let outcome = writer.put_pairs(name, &[("first", b""), (key, b"value")]);
                assert_eq!(outcome.is_ok(), expected, "{name:.9?}, {key:.9?}, {has_events}: {outcome:?}");
                assert_eq!(sound_file(dir).meta().transaction - before, u64::from(expected));
            }
            writer.append(["event"]).unwrap();
        }
    });
}

#[test]
fn put_pairs_takes_only_tables_of_strings() {
    for flags in all_flags() {
        with_guard(|dir, guard| {
            create_table(dir, Some("other"), flags);
            let mut writer = EpochWriter::open(dir, 0, Layout::default(), OPTIONS, guard).unwrap();
            match writer.put_pairs("other", &[("a", b"1"), (&"k".repeat(100), b"2"), ("abc", b"3")]) {
                Ok(()) => assert_eq!(flags & NO_STRINGS, 0),
                Err(WriteError::Unsupported { .. }) => assert_ne!(flags & NO_STRINGS, 0),
                Err(error) => panic!("{flags:#x}: {error}"),
            }
            sound_file(dir);
        });
    }
}

#[test]
fn the_writer_opens_only_tables_to_which_it_can_append() {
    for (name, required) in [(Some("events"), 0x08), (None, 0)] {
        for flags in all_flags() {
            with_guard(|dir, guard| {
                create_table(dir, name, flags);
                let writer = EpochWriter::open(dir, 0, Layout::default(), OPTIONS, guard);
                assert_eq!(
                    writer.is_ok(),
                    flags & NO_STRINGS == required,
                    "{name:?}, {flags:#x}: {writer:?}"
                );
                if let Ok(mut writer) = writer {
                    writer.append(vec!["event"; 300]).unwrap();
                    writer.put_pairs("pairs", &[("key", b"value")]).unwrap();
                    sound_file(dir);
                }
            });
        }
    }
}

#[test]
fn an_invalid_name_of_the_table_of_events_is_an_error() {
    for name in ["", "a\0b", "k".repeat(512).leak()] {
        with_guard(|dir, guard| {
            let writer = EpochWriter::create(dir, 0, Layout::new("epoch-", "data.mdb", name), OPTIONS, guard);
            assert!(writer.and_then(|mut writer| writer.append(["event"])).is_err(), "{name:.9?}");
        });
    }
}

#[test]
fn any_size_of_the_map_works_or_is_an_error() {
    for map_bytes in [0, 1, 65_537, usize::MAX / 2, usize::MAX - 70_000, usize::MAX] {
        with_guard(|dir, guard| {
            let options = WriteOptions { map_bytes };
            match EpochWriter::create(dir, 0, Layout::default(), options, guard) {
                Ok(mut writer) => {
                    writer.append(["event"]).unwrap();
                    let outcome = writer.append([vec![0; 200_000]]);
                    assert!(matches!(outcome, Ok(()) | Err(WriteError::MapFull { .. })), "{outcome:?}");
                    sound_file(dir);
                }
                Err(error) => assert!(map_bytes >= usize::MAX / 2, "{map_bytes}: {error}"),
            }
        });
    }
}

#[test]
fn the_last_number_is_the_largest_integer() {
    with_guard(|dir, guard| {
        let mut writer = EpochWriter::create(dir, u64::MAX - 2, Layout::default(), OPTIONS, guard).unwrap();
        assert!(matches!(writer.append(["a", "b", "c"]), Err(WriteError::Order { .. })));
        writer.append(["a", "b"]).unwrap();
        writer.append([""; 0]).unwrap();
        assert!(matches!(writer.append(["c"]), Err(WriteError::Order { .. })));
        assert_eq!(writer.last(), u64::MAX);
    });
}

/// LMDB keeps the pages of the longer value.
#[test]
fn a_key_can_get_a_long_and_then_a_shorter_value_in_one_call() {
    with_guard(|dir, guard| {
        let mut writer = EpochWriter::create(dir, 0, Layout::default(), OPTIONS, guard).unwrap();
        writer.put_pairs("pairs", &[("key", &vec![1; 70_000]), ("key", b"short")]).unwrap();
        let file = sound_file(dir);
        let pairs = file.pairs(file.table(b"pairs").unwrap().unwrap()).unwrap();
        assert_eq!(pairs, [(b"key".to_vec(), b"short".to_vec())]);
    });
}

#[test]
fn each_setter_of_a_replay_changes_its_field() {
    use samestep_lmdb_log::{OnDivergence, Reclaim, ReplayOptions};
    let options = ReplayOptions::default().target(5).boot_events(6).attempts_max(7).snapshot_every(8);
    let options = options.on_divergence(OnDivergence::Continue).reclaim(Reclaim::Thorough);
    assert_eq!(options.reclaim, Reclaim::Thorough);
    assert_eq!((options.target, options.boot_events, options.attempts_max), (Some(5), 6, 7));
    assert_eq!((options.snapshot_every, options.on_divergence), (Some(8), OnDivergence::Continue));
}
