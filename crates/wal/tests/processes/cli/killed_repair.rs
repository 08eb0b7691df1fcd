//! Kills `repair` before each call that changes a file, on logs that are drawn from a seed. The repeated repair must give
//! the result of one that was not interrupted. No pruned or truncated entry may return, and no state may be lost.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Output};

use proptest::prelude::*;
use proptest::sample::{self, select};
use proptest::test_runner::RngSeed;
use samestep_test_support::{c, size};
use samestep_wal::{Index, Options, SnapshotMark, StateRecord, Wal};

use super::flip;

#[derive(Clone, Copy, Debug)]
enum Call {
    Append,
    PutState(u16),
    Truncate(u64),
    Prune(u64),
    Mark,
    Rotate,
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    /// A flipped bit in the payload of an entry. All other records stay readable.
    Payload,
    /// A flipped bit in the first frames of a segment, which begin with the copies of the states.
    Head(usize),
    Header,
    MissingSegment,
}

#[derive(Debug, PartialEq, Eq)]
struct Contents {
    next: Index,
    entries: BTreeMap<Index, Vec<u8>>,
    states: [Option<StateRecord>; 2],
    mark: Option<SnapshotMark>,
}

fn calls() -> impl Strategy<Value = Vec<Call>> {
    let call = prop_oneof![
        12 => Just(Call::Append),
        3 => (0..2_u16).prop_map(Call::PutState),
        3 => (1..6_u64).prop_map(Call::Truncate),
        1 => (0..4_u64).prop_map(Call::Prune),
        1 => Just(Call::Mark),
        3 => Just(Call::Rotate),
    ];
    prop::collection::vec(call, 10..30)
}

fn damages() -> impl Strategy<Value = Damage> {
    prop_oneof![
        3 => Just(Damage::Payload),
        2 => (0..120_usize).prop_map(Damage::Head),
        1 => Just(Damage::Header),
        1 => Just(Damage::MissingSegment),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: size(12, 300),
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 40,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_killed_repair_can_be_repeated(
        calls in calls(),
        damage in damages(),
        place: sample::Index,
        keep in select(&["oldest", "oldest", "oldest", "newest"][..]),
    ) {
        let _alone = crate::alone();
        // The test needs no durability, and makes many syncs.
        let temp = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let (base, work) = (temp.path().join("base"), temp.path().join("work"));
        let before = write_log(&base, &calls);
        corrupt(&base, damage, place);
        let repair = |die_at: Option<usize>| -> Output {
            let mut command = Command::new(env!("CARGO_BIN_EXE_samestep-wal"));
            command.arg("repair").arg(&work).args(["--keep", keep, "--loss-budget", "99999", "--accept-damage", "--apply"]);
            if let Some(call) = die_at {
                command.env("LD_PRELOAD", library()).env("DIE_AT", call.to_string());
            }
            command.output().unwrap()
        };
        copy_log(&base, &work);
        let whole = repair(None);
        // There is no sound segment on the side that is to be kept.
        prop_assume!(whole.status.code() != Some(1));
        assert!(whole.status.success(), "{whole:?}");
        for file in ["wal.meta"].map(|name| work.join(name)).into_iter().chain(segments(&work)) {
            assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o640, "{file:?}");
        }
        let expected = contents(&work);
        if matches!(damage, Damage::Payload) {
            assert!(expected.entries.iter().all(|(index, bytes)| before.entries.get(index) == Some(bytes)));
            assert_eq!(expected.states, before.states);
        }
        for call in 0.. {
            copy_log(&base, &work);
            let killed = repair(Some(call));
            if killed.status.success() {
                break;
            }
            assert_eq!(killed.status.signal(), Some(9), "call {call}: {killed:?}");
            let again = repair(None);
            assert!(again.status.success(), "call {call}: {again:?}");
            assert_eq!(contents(&work), expected, "call {call}");
        }
    }
}

fn library() -> &'static Path {
    static LIBRARY: std::sync::LazyLock<std::path::PathBuf> =
        std::sync::LazyLock::new(|| c::compile_die_at(Path::new(env!("CARGO_TARGET_TMPDIR"))));
    &LIBRARY
}

fn write_log(dir: &Path, calls: &[Call]) -> Contents {
    let (wal, _) = Wal::open(dir, crate::support::small()).unwrap();
    for (number, call) in (0..).zip(calls.iter().chain([&Call::Append])) {
        let next = wal.next_index().get();
        let first = wal.first_index().map_or(next, Index::get);
        match *call {
            Call::Append => _ = wal.append(format!("{PAYLOAD}{number}").as_bytes()).unwrap(),
            Call::PutState(slot) => {
                wal.put_state(slot, &StateRecord { index: Index::new(0), aux: number, payload: vec![] })
                    .unwrap();
            }
            Call::Truncate(count) => {
                wal.truncate_suffix(Index::new(next.saturating_sub(count).max(first))).unwrap();
            }
            Call::Prune(_) | Call::Mark if first == next => {}
            Call::Prune(count) => wal.prune_through(Index::new((first + count).min(next - 1))).unwrap(),
            Call::Mark => wal.mark_snapshot(Index::new(first), number, b"mark").unwrap(),
            Call::Rotate => wal.rotate().unwrap(),
        }
    }
    wal.close().unwrap();
    contents(dir)
}

fn corrupt(dir: &Path, damage: Damage, place: sample::Index) {
    let segments = segments(dir);
    match damage {
        Damage::Header => flip(&segments[place.index(segments.len())], 50),
        Damage::Head(at) => {
            let path = &segments[place.index(segments.len())];
            flip(path, (4096 + at).min(usize::try_from(fs::metadata(path).unwrap().len()).unwrap() - 1));
        }
        Damage::MissingSegment => fs::remove_file(place.get(&segments)).unwrap(),
        Damage::Payload => {
            let mut payloads = Vec::new();
            for path in &segments {
                let bytes = fs::read(path).unwrap();
                let offsets = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(PAYLOAD.as_bytes()));
                payloads.extend(offsets.map(|at| (path, at)));
            }
            let (path, at) = place.get(&payloads);
            flip(path, *at);
        }
    }
}

fn segments(dir: &Path) -> Vec<std::path::PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut segments: Vec<_> = paths.filter(|path| path.extension() == Some("wal".as_ref())).collect();
    segments.sort();
    segments
}

fn copy_log(from: &Path, to: &Path) {
    let _missing = fs::remove_dir_all(to);
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        fs::set_permissions(to.join(entry.file_name()), Permissions::from_mode(0o640)).unwrap();
    }
}

fn contents(dir: &Path) -> Contents {
    let (wal, _) = Wal::open(dir, Options::default()).unwrap();
    let next = wal.next_index();
    let indices = (wal.first_index().unwrap_or(next).get()..next.get()).map(Index::new);
    let entries = indices.map(|index| (index, wal.read(index).unwrap().payload.to_vec())).collect();
    let contents =
        Contents { next, entries, states: [0, 1].map(|slot| wal.state(slot)), mark: wal.snapshot() };
    wal.close().unwrap();
    contents
}

const PAYLOAD: &str = "entry ";
