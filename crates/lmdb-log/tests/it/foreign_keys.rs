//! A file with the events of another program is neither read as an empty log nor continued at event 1.

use std::fs;
use std::path::Path;

use heed::types::Str;
use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{EpochLog, EpochWriter, Index, Layout, LogError, WriteError, WriteOptions};

const OPTIONS: WriteOptions = WriteOptions { map_bytes: 1 << 24 };

/// A data file whose only table, `other`, has string keys.
fn file_with(keys: &[String]) -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    let env = crate::judge::open(dir.path(), heed::EnvFlags::empty()).unwrap();
    crate::judge::write(&env, |tables, transaction| {
        let table = tables.create_database::<Str, Str>(transaction, Some("other")).unwrap();
        keys.iter().try_for_each(|key| table.put(transaction, key, "event")).unwrap();
    });
    fs::read(dir.path().join("data.mdb")).unwrap()
}

fn has_events(log: &Path) -> Result<bool, LogError> {
    Ok(EpochLog::open(log, Layout::default())?.reader(Index::new(1))?.next_event()?.is_some())
}

#[test]
fn numbered_keys_in_another_table_are_refused() {
    let forms: [fn(u8) -> String; 6] = [
        |number| format!("{:\0>8}", char::from(number)),
        |number| format!("{:\0>16}", char::from(number)),
        |number| number.to_string(),
        |number| format!("{number:08}"),
        |number| format!("order:{number:06}"),
        |number| format!("order-{number}"),
    ];
    let named = forms.map(|form| ("other", file_with(&(1..=20).map(form).collect::<Vec<_>>())));
    // LMDB wrote both files. The second has the keys "00000001" and so on.
    let unnamed =
        [&include_bytes!("../golden/unnamed.mdb")[..], include_bytes!("../golden/unnamed-decimal.mdb")];
    for (name, before) in named.into_iter().chain(unnamed.map(|bytes| ("", bytes.to_vec()))) {
        let log = tempfile::tempdir().unwrap();
        let epoch = log.path().join("epoch-0");
        fs::create_dir(&epoch).unwrap();
        fs::write(epoch.join("data.mdb"), &before).unwrap();
        assert!(matches!(has_events(log.path()), Err(LogError::NoTable { found, .. }) if found == name));
        let guard = lock::write(&log.path().join("lock"), ProcessIds::Honour).unwrap();
        let opened = EpochWriter::open(&epoch, 0, Layout::default(), OPTIONS, &guard);
        assert!(matches!(opened, Err(WriteError::NoTable { found, .. }) if found == name));
        assert_eq!(fs::read(epoch.join("data.mdb")).unwrap(), before);
    }
}

#[test]
fn pairs_before_the_first_event_are_not_a_log() {
    for is_own in [false, true] {
        let log = tempfile::tempdir().unwrap();
        let epoch = log.path().join("epoch-0");
        let guard = lock::write(&log.path().join("lock"), ProcessIds::Honour).unwrap();
        fs::create_dir(&epoch).unwrap();
        if is_own {
            let mut writer = EpochWriter::create(&epoch, 0, Layout::default(), OPTIONS, &guard).unwrap();
            writer.put_pairs("years", &[("2030", b""), ("2031", b"")]).unwrap();
        } else {
            fs::write(epoch.join("data.mdb"), file_with(&["v1", "v2"].map(String::from))).unwrap();
        }
        assert!(!has_events(log.path()).unwrap());
        EpochWriter::open(&epoch, 0, Layout::default(), OPTIONS, &guard).unwrap().append(["first"]).unwrap();
        assert!(has_events(log.path()).unwrap());
    }
}

#[test]
fn a_failed_creation_leaves_no_file() {
    let log = tempfile::tempdir().unwrap();
    let epoch = log.path().join("epoch-0");
    fs::create_dir(&epoch).unwrap();
    let guard = lock::write(&log.path().join("lock"), ProcessIds::Honour).unwrap();
    // No address space has this size.
    assert!(EpochWriter::create(&epoch, 0, Layout::default(), OPTIONS.map_bytes(1 << 62), &guard).is_err());
    assert_eq!(fs::read_dir(&epoch).unwrap().count(), 0);
}
