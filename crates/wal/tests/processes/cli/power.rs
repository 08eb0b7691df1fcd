//! Cuts the power under each subcommand that writes, kills it, and fails its calls.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use samestep_test_support::power::{self, Tracer, Writer};
use samestep_wal::Wal;

use super::{flip, segment};
use crate::model::{ByIndex, Call, Model, contents, run};
use crate::support::small;

/// The arguments of a subcommand, and the test of its promises. The log is `log`.
type Row = (&'static str, fn(&'static str));

const ROWS: [Row; 8] = [
    ("inspect log", only_reads),
    ("verify log", only_reads),
    ("dump log", only_reads),
    ("export log backups/copy", export),
    ("repair log --loss-budget 9999 --accept-damage --apply", |words| repair(words, 3, &[3, 4, 5])),
    // The first file that this removes has the only copy of the newest state.
    ("repair log --loss-budget 9999 --accept-damage --apply", |words| repair(words, 4, &[4, 5])),
    ("repair log --loss-budget 9999 --accept-damage --apply --keep newest", |words| {
        repair(words, 3, &[2, 3]);
    }),
    // Its files are temporary, so it promises nothing about them.
    ("bench", |_| {}),
];

#[test]
fn each_subcommand_has_a_row() {
    let _alone = crate::alone();
    let rows: BTreeSet<_> = ROWS.map(|(words, _)| words.split(' ').next().unwrap().to_owned()).into();
    assert_eq!(rows, power::subcommands(command("")));
}

#[test]
fn each_subcommand_survives_power_cuts_kills_and_errors() {
    let _alone = crate::alone();
    for (words, test) in ROWS {
        println!("{words}");
        test(words);
    }
}

#[test]
fn a_repair_without_the_meta_file_keeps_the_prune() {
    let _alone = crate::alone();
    let base = base();
    let log = base.path().join("log");
    flip(&segment(&log, 3), PAYLOAD_AT);
    fs::remove_file(log.join("wal.meta")).unwrap();
    let mut repair = command("repair log --loss-budget 9999 --accept-damage --apply");
    assert!(repair.current_dir(base.path()).output().unwrap().status.success());
    assert_eq!(read(&log).entries.into_keys().collect::<Vec<_>>(), [3, 4]);
}

fn only_reads(words: &str) {
    power::assert_only_reads(&Tracer::compile(), command(words), base().path());
}

fn export(words: &str) {
    let base = base();
    fs::create_dir(base.path().join("backups")).unwrap();
    let files = |root: &Path| files(&root.join("log"));
    let (source, expected) = (files(base.path()), read(&self::base().path().join("log")));
    let check_intact = |root: &Path| {
        assert!(files(root) == source, "the source has changed");
        let copy = root.join("backups/copy");
        assert!(!copy.exists() || read(&copy) == expected, "the copy is incomplete");
    };
    let result = |root: &Path| {
        let copy = root.join("backups/copy");
        copy.exists().then(|| (self::files(&copy), read(&copy)))
    };
    let refusals = &["exists already", "another export is writing"];
    Writer { command: &|| command(words), check_intact: &check_intact, result: &result, refusals }
        .sweep(base.path());
}

/// Repairs a corrupt entry in the segment `corrupt`. That changes or removes the segments `cut`.
fn repair(words: &str, corrupt: u64, cut: &[u64]) {
    let base = base();
    let log = base.path().join("log");
    flip(&segment(&log, corrupt), PAYLOAD_AT);
    fs::remove_file(segment(&log, corrupt).with_extension("wal.idx")).unwrap();
    let originals: Vec<_> = cut.iter().map(|&number| fs::read(segment(&log, number)).unwrap()).collect();
    let check_intact = |root: &Path| {
        let copies = fs::read_dir(root.join("log/quarantine")).into_iter().flatten();
        let dirs: Vec<_> = copies.map(|entry| entry.unwrap().path()).chain([root.join("log")]).collect();
        for (&number, original) in cut.iter().zip(&originals) {
            let has_it = |dir: &Path| fs::read(segment(dir, number)).is_ok_and(|bytes| bytes == *original);
            assert!(dirs.iter().any(|dir| has_it(dir)), "segment {number} is lost without a copy");
        }
    };
    let result = |root: &Path| {
        check_intact(root);
        read(&root.join("log"))
    };
    let refusals = &["the log is open in another process"];
    Writer { command: &|| command(words), check_intact: &check_intact, result: &result, refusals }
        .sweep(base.path());
}

/// A directory with a closed log of the segments 2 to 5. Each has two entries, and a new value of one state.
fn base() -> tempfile::TempDir {
    let base = power::scratch();
    let (mut wal, _) = Wal::open(base.path().join("log"), small()).unwrap();
    for seed in 1..=5 {
        let append = Call::Append { seed, len: 20 };
        let last = if seed < 5 { Call::Rotate } else { Call::Prune { front: 3 } };
        for call in [append, append, Call::State { slot: 1, seed }, last] {
            run(&mut wal, call).unwrap();
        }
    }
    wal.close().unwrap();
    base
}

fn command(words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_samestep-wal"));
    command.args(words.split_whitespace());
    command
}

fn read(dir: &Path) -> Model {
    contents(&mut Wal::open_read_only(dir).unwrap().0, ByIndex::Too).unwrap()
}

/// The names and checksums of the files in `dir`, without the caches.
fn files(dir: &Path) -> BTreeSet<(String, u32)> {
    let entries = fs::read_dir(dir).unwrap().map(Result::unwrap);
    let files = entries.map(|entry| {
        (entry.file_name().into_string().unwrap(), crc32fast::hash(&fs::read(entry.path()).unwrap()))
    });
    files.filter(|(name, _)| !name.ends_with(".wal.idx")).collect()
}

/// The offset of the first entry's payload in a segment, after the header and the copy of the state.
const PAYLOAD_AT: usize = 4096 + 56 + 40;
