//! Corrupts the structure of files that LMDB wrote. If the writer accepts one, LMDB must write to it without harm.
//!
//! A child process makes the attempts, because LMDB may kill it. It names each attempt first.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use heed::EnvFlags;
use samestep_lmdb_log::lock::{self, ProcessIds, WriteGuard};
use samestep_lmdb_log::{
    DataFile, EpochWriter, Layout, MetaChoice, PageProblem, Pair, WriteOptions, structure,
};
use samestep_test_support::lmdb::Lcg;
use samestep_test_support::{child, size};

use super::histories::write_history;
use super::{open, scratch};

#[test]
fn lmdb_can_write_to_each_corrupt_file_that_the_writer_accepts() {
    child::enter(|| (0..size(6, 900)).for_each(corrupt_and_write));
    let output = child::command().output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    let last_attempt = text.rfind("attempt: ").unwrap_or(0);
    assert!(output.status.success(), "{}, {}", output.status, &text[last_attempt..]);
}

fn corrupt_and_write(seed: u64) {
    let dir = scratch();
    write_history(&open(dir.path(), EnvFlags::empty()).unwrap(), seed, 6, 40, drop);
    let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
    let path = dir.path().join("data.mdb");
    let sound = fs::read(&path).unwrap();
    let (fields, mut random) = (fields(&sound), Lcg(seed));
    let mut accepted = 0;
    for _ in 0..ATTEMPTS {
        let mut bytes = sound.clone();
        let changes: Vec<_> =
            (0..=random.below(5) / 4).map(|_| corrupt(&mut bytes, &fields, &mut random)).collect();
        eprintln!("attempt: seed {seed}, with these bytes at these offsets: {changes:?}");
        fs::write(&path, &bytes).unwrap();
        accepted += usize::from(write_if_accepted(dir.path(), bytes, &guard));
    }
    assert!((1..ATTEMPTS).contains(&accepted), "the writer accepted {accepted} files");
}

/// The offsets of the bytes that LMDB interprets, by the kind of their field. A kind with few bytes is hit as often as
/// the others. Stale pages are among them, and a corruption of those is harmless.
fn fields(file: &[u8]) -> [Vec<usize>; 6] {
    let [mut metas, mut headers, mut slots, mut nodes, mut keys, mut lists] = [const { Vec::new() }; 6];
    let u16_at = |at: usize| usize::from(u16::from_le_bytes([file[at], file[at + 1]]));
    let page_bytes = u16_at(40);
    for page in (0..file.len()).step_by(page_bytes) {
        match u16_at(page + 10) {
            META => metas.extend(page + 8..page + 152),
            flags @ (BRANCH | LEAF) => {
                headers.extend(page + 8..page + 16);
                for slot in (page + 16..page + u16_at(page + 12)).step_by(2) {
                    let node = page + u16_at(slot);
                    let (key, value) = (node + 8, node + 8 + u16_at(node + 6));
                    slots.extend(slot..slot + 2);
                    nodes.extend(node..key);
                    keys.extend(key..value.min(key + 8));
                    // A value that refers to pages, or that may be a list of free pages.
                    let is_list =
                        value - key == 8 && u16_at(node) == 8 * u16_at(value.min(file.len() - 2)) + 8;
                    if flags == LEAF && (u16_at(node + 4) != 0 || is_list) {
                        let len = if u16_at(node + 4) == BIG_DATA { 8 } else { u16_at(node).min(48) };
                        lists.extend(if is_list { node..value + len } else { value..value + len });
                    }
                }
            }
            _ => headers.extend(page + 8..page + 16),
        }
    }
    [metas, headers, slots, nodes, keys, lists]
}

/// Flips a bit, or changes a byte by a little. Returns the offset and the new byte.
fn corrupt(bytes: &mut [u8], fields: &[Vec<usize>], random: &mut Lcg) -> (usize, u8) {
    let offsets = &fields[random.below(fields.len())];
    let at = offsets[random.below(offsets.len())];
    bytes[at] = match random.below(8) {
        0 => bytes[at].wrapping_add(1 + random.byte() % 3),
        1 => bytes[at].wrapping_sub(1 + random.byte() % 3),
        _ => bytes[at] ^ 1 << random.below(8),
    };
    (at, bytes[at])
}

/// Returns whether the writer accepts the data file in `dir`, which has these `bytes`.
fn write_if_accepted(dir: &Path, bytes: Vec<u8>, guard: &WriteGuard) -> bool {
    let options = WriteOptions::default().map_bytes(1 << 27);
    let open = || EpochWriter::open(dir, 0, Layout::default(), options, guard);
    let Ok(mut writer) = open() else { return false };
    let before = DataFile::with_reader(Arc::new(bytes), MetaChoice::Newest).unwrap();
    let mut expected =
        before.table(b"events").unwrap().map_or(Vec::new(), |table| before.pairs(table).unwrap());
    // Later transactions reuse the pages that earlier ones have freed. Long values need consecutive pages.
    for lens in [&[30; 150][..], &[9000, 20], &[1500, 1500, 1500], &[5000]] {
        let values = lens.iter().map(|len| vec![7; *len]);
        let numbers = writer.last().saturating_add(1)..=u64::MAX;
        if writer.append(values.clone()).is_ok() {
            expected.extend(numbers.map(|number| number.to_ne_bytes().to_vec()).zip(values));
        }
        // The flags of the table may have changed, so an error is no failure.
        let _ = writer
            .put_pairs("pairs", &[("k000001x", &[8; 700]), ("k000002xx", &[]), (&"z".repeat(400), &[9])]);
    }
    drop(writer);
    let after = DataFile::open(dir.join("data.mdb")).unwrap();
    // The writer accepts keys out of order in a table that it does not change.
    let [old, new] = [structure::check(&before).unwrap(), structure::check(&after).unwrap()];
    assert_eq!((&new.damages, new.unordered_tables), (&old.damages, old.unordered_tables));
    assert!(new.damages.iter().all(|damage| matches!(damage.problem, PageProblem::Order { .. })));
    let events: Vec<Pair> = after.pairs(after.table(b"events").unwrap().unwrap()).unwrap();
    assert!(events == expected, "the events differ");
    drop(open().unwrap());
    true
}

const ATTEMPTS: usize = 250;
const BRANCH: usize = 1;
const LEAF: usize = 2;
const META: usize = 8;
const BIG_DATA: usize = 1;
