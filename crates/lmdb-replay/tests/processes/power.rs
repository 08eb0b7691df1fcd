//! Cuts the power under each subcommand that writes, kills it, and fails its calls.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use samestep_lmdb_replay::lock::{self, ProcessIds};
use samestep_lmdb_replay::rock;
use samestep_lmdb_replay::snapshot::{LogTag, SnapshotStore};
use samestep_lmdb_replay::vere::maintain::{EpochFormat, PierSpec, create_pier};
use samestep_lmdb_replay::vere::{Access, Depth, DiskVersion, Pier, Severity, verify};
use samestep_test_support::child;
use samestep_test_support::power::{self, Kind, Tracer, Verdict, Writer, scratch};

use crate::kernel;
use crate::model::{IDENTITY, WRITE, append, epochs, events, make_pier, put_snapshot, run, text, tree};

/// Defines a test for each row, and the list of their arguments. The pier is `pier`.
macro_rules! rows {
    ($($name:ident: $words:literal => $test:expr,)*) => {
        const ROWS: &[&str] = &[$($words),*];
        $(#[test]
        fn $name() {
            let test: fn(&str) = $test;
            test($words);
        })*
    };
}

rows! {
    info: "info pier" => only_reads,
    list_epochs: "epochs pier" => only_reads,
    check: "verify pier" => only_reads,
    show: "show pier 3" => only_reads,
    dump: "dump pier" => only_reads,
    stats: "stats pier" => only_reads,
    lock: "lock pier" => only_reads,
    list_rocks: "rock list pier" => only_reads,
    roll: "roll pier" => |words| changes(words, DiskVersion::Epochs, &[], &[0, 6]),
    migrate: "migrate pier" => |words| changes(words, DiskVersion::Flat, &[], &[0, 6]),
    chop: "chop pier --keep 1" => |words| changes(words, DiskVersion::Epochs, &[7, 8], &[7]),
    export: "export pier new" => |words| copies(words, "new"),
    import: "import pier new/pier" => |words| copies(words, "new/pier"),
    salvage: "salvage pier new/pier" => salvages,
    save_rock: "rock save pier -n 4" => |words| saves_rock(words, "pier/.urb/roc/4.jam"),
    save_rock_elsewhere: "rock save pier -n 4 --to rock" => |words| saves_rock(words, "rock"),
    play: "play pier -n 9 --state new/state --snap-at 4" => saves_states,
}

#[test]
fn each_subcommand_has_a_row() {
    for parent in ["", "rock "] {
        let names = ROWS.iter().filter_map(|words| words.strip_prefix(parent)?.split(' ').next());
        assert_eq!(names.map(str::to_owned).collect::<BTreeSet<_>>(), power::subcommands(command(parent)));
    }
}

#[test]
fn a_created_pier_is_durable() {
    let (format, runtime) = (EpochFormat::Image, "4.0".to_owned());
    let spec = PierSpec { identity: IDENTITY, disk: DiskVersion::Epochs, format, runtime, write: WRITE };
    child::enter(|| power::exit_on_error(create_pier("new/pier".as_ref(), &spec)));
    let check_intact = |root: &Path| {
        if root.join("new/pier/.urb/log").exists() {
            assert_eq!(epochs(&root.join("new/pier")), [0]);
            assert!(events(&root.join("new/pier")).is_empty());
        }
    };
    let result = &|root: &Path| (check_intact(root), files(root));
    Writer { command: &child::command, check_intact: &check_intact, result, refusals: &["Exists", "InUse"] }
        .sweep(scratch().path());
}

/// Only removals may go ahead under the lock of the directory alone, because Vere ignores that lock.
#[test]
fn a_roll_without_room_for_the_lock_file_begins_no_step() {
    let ended = Tracer::compile().run(command("roll pier"), base(DiskVersion::Epochs, &[]).path(), |call| {
        let is_change = call.kind == Kind::Change;
        assert!(!is_change || call.path.ends_with(".vere.lock"), "{call}");
        if is_change { Verdict::Fail(ENOSPC) } else { Verdict::Run }
    });
    assert_eq!(ended.status.code(), Some(5), "{ended:?}");
}

#[test]
fn a_chop_without_room_for_the_lock_file_notices_a_later_user_of_lmdb() {
    let (base, mut user) = (base(DiskVersion::Epochs, &[7, 8]), None);
    let environment = base.path().join("pier/.urb/log/0i0/lock.mdb");
    fs::write(&environment, "").unwrap();
    let ended = Tracer::compile().run(command("chop pier --keep 1"), base.path(), |call| {
        if call.kind != Kind::Change || !call.path.ends_with(".vere.lock") {
            return Verdict::Run;
        }
        // This takes the same record lock as LMDB.
        user.get_or_insert_with(|| lock::write(&environment, ProcessIds::Honour).unwrap());
        Verdict::Fail(ENOSPC)
    });
    assert_eq!(ended.status.code(), Some(3), "{ended:?}");
}

fn only_reads(words: &str) {
    power::assert_only_reads(&Tracer::compile(), command(words), base(DiskVersion::Epochs, &[]).path());
}

/// The command changes the epochs of the pier to `after`. It may remove only the events before these.
fn changes(words: &str, disk: DiskVersion, rolls: &[u64], after: &[u64]) {
    let base = base(disk, rolls);
    let all = events(&base.path().join("pier"));
    let check_intact = |root: &Path| {
        let left = sound_events(&root.join("pier"));
        let first = left.keys().next().map_or(u64::MAX, |first| *first).min(after[0] + 1);
        assert!(all.range(first..).eq(&left), "events are lost: {:?}", left.keys());
    };
    let result = |root: &Path| {
        check_intact(root);
        assert_eq!(epochs(&root.join("pier")), after);
        files(root)
    };
    sweep(words, base.path(), &check_intact, &result);
}

/// The command makes a pier at `target`. It has no log, or the whole one.
fn copies(words: &str, target: &str) {
    let base = base(DiskVersion::Epochs, &[]);
    rock::write(&base.path().join("pier"), 6, b"a rock").unwrap();
    let (source, all) = (tree(&base.path().join("pier")), events(&base.path().join("pier")));
    let check_intact = |root: &Path| {
        assert_eq!(tree(&root.join("pier")), source, "the source has changed");
        assert!(!root.join(target).join(".urb").exists() || sound_events(&root.join(target)) == all);
    };
    sweep(words, base.path(), &check_intact, &|root| (check_intact(root), files(root)));
}

/// The source is outside the directory of the test, so its reads never fail. A salvage reports such errors as losses.
fn salvages(words: &str) {
    let source = base(DiskVersion::Epochs, &[]);
    let pier = source.path().join("pier");
    rock::write(&pier, 6, b"a rock").unwrap();
    let (before, all) = (tree(&pier), events(&pier));
    let check_intact = |root: &Path| {
        assert!(!root.join("new/pier/.urb").exists() || sound_events(&root.join("new/pier")) == all);
    };
    let words = words.replacen("pier", text(&pier), 1);
    sweep(&words, scratch().path(), &check_intact, &|root| (check_intact(root), files(root)));
    assert_eq!(tree(&pier), before, "the source has changed");
}

fn saves_rock(words: &str, rock: &str) {
    let base = playable();
    let read = |root: &Path| fs::read(root.join(rock)).ok();
    let whole = playable();
    assert!(command(words).current_dir(whole.path()).output().unwrap().status.success());
    let whole = read(whole.path());
    let check_intact = |root: &Path| assert!(read(root).is_none() || read(root) == whole, "the rock is cut");
    let result = &|root: &Path| assert!(read(root).is_some() && read(root) == whole, "the rock is lost");
    let writer =
        Writer { command: &|| command(words), check_intact: &check_intact, result, refusals: REFUSALS };
    // A file outside the pier has no lock.
    if rock.starts_with("pier") { writer.sweep(base.path()) } else { writer.sweep_alone(base.path()) }
}

fn saves_states(words: &str) {
    let saved = |root: &Path| {
        let mut tag = [0; 16];
        tag[1] = 1;
        let loaded = SnapshotStore::new(root.join("new/state"), LogTag(tag)).load(u64::MAX).unwrap();
        assert!(loaded.damaged.is_empty(), "{:?}", loaded.damaged);
        loaded.snapshot.map(|snapshot| snapshot.number)
    };
    let check_intact = &|root: &Path| assert!([None, Some(4), Some(8), Some(9)].contains(&saved(root)));
    let result = &|root: &Path| assert_eq!(saved(root), Some(9));
    // The directory of the states has no lock.
    Writer { command: &|| command(words), check_intact, result, refusals: &[] }
        .sweep_alone(playable().path());
}

fn sweep<R: PartialEq + std::fmt::Debug>(
    words: &str,
    base: &Path,
    check_intact: &dyn Fn(&Path),
    result: &dyn Fn(&Path) -> R,
) {
    Writer { command: &|| command(words), check_intact, result, refusals: REFUSALS }.sweep(base);
}

/// A directory with a pier of six events. For each of `rolls`, a further epoch ends with that event.
fn base(disk: DiskVersion, rolls: &[u64]) -> tempfile::TempDir {
    let base = scratch();
    let pier = base.path().join("pier");
    make_pier(&pier, disk, 6);
    for &last in rolls {
        assert!(run(&["roll", text(&pier)]).status.success());
        append(&pier, last);
        put_snapshot(&pier.join(".urb/chk"), last);
    }
    base
}

fn playable() -> tempfile::TempDir {
    let base = scratch();
    drop(kernel::write(&base.path().join("pier"), &kernel::events()[..10], &[]));
    base
}

fn command(words: &str) -> Command {
    crate::model::command(&words.split_whitespace().collect::<Vec<_>>())
}

/// The events of a pier, after a check that no page and no event is corrupt.
fn sound_events(root: &Path) -> BTreeMap<u64, Vec<u8>> {
    let pier = Pier::open(root, Access::Read, ProcessIds::Honour).unwrap();
    let mut findings = verify(&pier, Depth::Events, |_, _| {}).unwrap().findings;
    findings.retain(|finding| finding.severity() == Severity::Damage);
    assert!(findings.is_empty(), "{findings:?}");
    events(root)
}

/// All files with their checksums, except the locks. The bytes of a data file depend on the number of its transactions.
fn files(root: &Path) -> BTreeMap<String, String> {
    let mut files = tree(root);
    // If the empty directory of a finished import cannot be removed, that is no error.
    files.retain(|name, _| !["lock", "lock.mdb", ".samestep-import"].iter().any(|end| name.ends_with(end)));
    files.iter_mut().filter(|(name, _)| name.ends_with("data.mdb")).for_each(|(_, content)| content.clear());
    files
}

const ENOSPC: u8 = 28;
const REFUSALS: &[&str] = &["already exists", "is locked"];
