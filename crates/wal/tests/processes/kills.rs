//! Kills a real process that writes a log to real files.
//!
//! The test runs its own binary as a child. The child appends, rotates and prunes, and prints each acknowledged record.
//! It is killed after some line, or exits between two disk operations, which may be within a recovery, a rotation or a
//! prune. After each death, the test opens a copy of the log. The copy must have every acknowledged entry with its
//! payload, and no other ones.
#![expect(clippy::disallowed_methods, reason = "the environment sets the task of a child process")]

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::ops::Range;
use std::path::Path;
use std::process::Stdio;

use samestep_test_support::{child, size};
use samestep_wal::{Disk, FileName, Index, Op, OpenError, Options, ReadError, StateRecord, StdDisk, Wal};

use crate::support::hooked::Hooked;

/// Everything that was acknowledged by all children.
#[derive(Debug, Default)]
struct Acked {
    entries: BTreeMap<u64, u32>,
    state: Option<u64>,
    /// Entries below this index may be pruned.
    pruned: u64,
    /// A write was skipped, and a later one was acknowledged.
    is_forgetful: bool,
}

/// Exits the process before the operation with number `steps_left`. Writes of records whose numbers are in `forgets`
/// are skipped, but reported as successful.
fn exiting(disk: StdDisk, mut steps_left: u64, forgets: Range<u64>) -> Hooked<StdDisk> {
    let mut writes = 0;
    Hooked::wrap(disk, move |disk, op| {
        if steps_left == 0 {
            std::process::exit(7);
        }
        steps_left -= 1;
        if let Op::WriteAt { file: FileName::Segment(_), offset: FIRST_RECORD.., buf } = op {
            writes += 1;
            if forgets.contains(&(writes - 1)) {
                println!("\nforgot");
                return Ok(buf.len() as u64);
            }
        }
        disk.perform(op)
    })
}

/// The payload of entry `index`. It depends on the index only, so that no other entry can replace it.
fn payload(index: u64) -> Vec<u8> {
    let len = usize::try_from(index * 37 % 301).unwrap();
    (0..len).map(|at| (index * 31 + at as u64 * 7).to_le_bytes()[0] | 1).collect()
}

fn options() -> Options {
    let mut options = crate::support::small();
    options.force_rotate_every = Some(9);
    // The process ends only between operations, so no write is torn.
    options
}

/// The program of the child.
fn write_until_killed() {
    let dir = std::env::var("SAMESTEP_WAL_DIR").unwrap();
    let number = |name: &str| std::env::var(name).unwrap().parse::<u64>().unwrap();
    let forgets = number("SAMESTEP_WAL_FORGETS_FROM")..number("SAMESTEP_WAL_FORGETS_TO");
    let disk = exiting(StdDisk::new(dir), number("SAMESTEP_WAL_STEPS"), forgets);
    let (wal, _) = Wal::open_on(disk, options()).unwrap();
    let mut out = io::stdout().lock();
    for round in 0..200_u64 {
        let next = wal.next_index().get();
        if round % 7 == 3 {
            let payloads = [payload(next), payload(next + 1), payload(next + 2)];
            wal.append_batch(&[(&payloads[0]).into(), (&payloads[1]).into(), (&payloads[2]).into()]).unwrap();
        } else {
            wal.append(&payload(next)).unwrap();
        }
        for index in next..wal.next_index().get() {
            writeln!(out, "\nack {index} {:08x}", crc32fast::hash(&payload(index))).unwrap();
        }
        if round % 5 == 2 {
            let record = StateRecord { index: Index::new(next), aux: 0, payload: payload(next) };
            wal.put_state(1, &record).unwrap();
            writeln!(out, "\nstate {next}").unwrap();
        }
        if round % 13 == 11 {
            let through = next.saturating_sub(20);
            writeln!(out, "\nprune {through}").unwrap();
            wal.prune_through(Index::new(through)).unwrap();
        }
        if round % 50 == 49 {
            wal.rotate().unwrap();
        }
        if round % 50 == 45 {
            let first = wal.next_index().get() + 5;
            writeln!(out, "\nprune {}", first - 1).unwrap();
            wal.restart_at(Index::new(first)).unwrap();
        }
    }
    wal.close().unwrap();
}

/// How a child ends.
#[derive(Clone, Debug)]
struct ExitPlan {
    /// The child exits before this operation.
    steps: u64,
    /// The child is killed after this many lines.
    lines: u64,
    forgets: Range<u64>,
}

/// A child that skips no write, and ends in one of the two ways.
fn without_skipped_writes(draw: &mut impl FnMut(u64) -> u64) -> ExitPlan {
    let is_killed = draw(2) == 0;
    let steps_max = if draw(2) == 0 { 40 } else { 260 };
    let steps = if is_killed { u64::MAX } else { draw(steps_max) };
    ExitPlan { steps, lines: if is_killed { draw(60) } else { u64::MAX }, forgets: 0..0 }
}

/// Runs a child to its end, and collects its output. Returns whether it died before its work was done.
fn run_until_killed(dir: &Path, plan: &ExitPlan, acked: &mut Acked) -> bool {
    let mut child = child::command()
        .env("SAMESTEP_WAL_DIR", dir)
        .env("SAMESTEP_WAL_STEPS", plan.steps.to_string())
        .env("SAMESTEP_WAL_FORGETS_FROM", plan.forgets.start.to_string())
        .env("SAMESTEP_WAL_FORGETS_TO", plan.forgets.end.to_string())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut lines_left = plan.lines;
    if lines_left == 0 {
        child.kill().unwrap();
    }
    let mut has_forgotten = false;
    for line in BufReader::new(child.stdout.take().unwrap()).lines() {
        let line = line.unwrap();
        let mut words = line.split(' ');
        match (words.next(), words.next(), words.next()) {
            (Some("ack"), Some(index), Some(crc)) if crc.len() == 8 => {
                acked.entries.insert(index.parse().unwrap(), u32::from_str_radix(crc, 16).unwrap());
                acked.is_forgetful |= has_forgotten;
            }
            (Some("state"), Some(index), None) => {
                acked.state = Some(index.parse().unwrap());
                acked.is_forgetful |= has_forgotten;
            }
            (Some("prune"), Some(through), None) => {
                acked.pruned = acked.pruned.max(through.parse::<u64>().unwrap() + 1);
            }
            (Some("forgot"), None, None) => has_forgotten = true,
            _ => continue,
        }
        lines_left = lines_left.saturating_sub(1);
        if lines_left == 0 {
            // The child continues until the signal arrives. Its output until then counts, too.
            child.kill().unwrap();
        }
    }
    !child.wait().unwrap().success()
}

/// Opens a copy of the log, so that the recovery of the original is left to the next child.
fn check(dir: &Path, acked: &Acked) -> Result<(), String> {
    let temp = tempfile::tempdir().unwrap();
    let copy = temp.path().join("copy");
    fs::create_dir(&copy).unwrap();
    if dir.exists() {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            fs::copy(&path, copy.join(path.file_name().unwrap())).unwrap();
        }
    }
    // The log of the dead process, without a recovery.
    let left = Wal::open_read_only(dir).map(|(wal, _)| (wal.first_index(), wal.next_index(), wal.state(1)));
    let (wal, _) = Wal::open(&copy, options()).map_err(|error| error.to_string())?;
    let first = wal.first_index().unwrap_or(wal.next_index()).get();
    match left {
        Ok(left) if left == (wal.first_index(), wal.next_index(), wal.state(1)) => {}
        // The process died before the log was created.
        Err(OpenError::NotFound) if wal.next_index().get() == 1 => {}
        left => return Err(format!("to be read only, it has {left:?}")),
    }
    if first > acked.pruned.max(1) {
        return Err(format!("entries below {first} are gone, and only those below {} pruned", acked.pruned));
    }
    for (&index, &crc) in acked.entries.range(first..) {
        match wal.read(Index::new(index)) {
            Ok(entry) if entry.payload_crc == crc && entry.payload == payload(index) => {}
            Ok(_) => return Err(format!("entry {index} is another")),
            Err(ReadError::NotWritten { next }) => {
                return Err(format!(
                    "entry {index} was acknowledged and is gone; the log ends before {next}"
                ));
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    for index in first..wal.next_index().get() {
        let entry = wal.read(Index::new(index)).map_err(|error| error.to_string())?;
        if entry.payload != payload(index) {
            return Err(format!("entry {index} was never appended"));
        }
    }
    let state = wal.state(1).map(|record| record.index.get());
    if state < acked.state {
        return Err(format!("the state is {state:?} and {:?} was acknowledged", acked.state));
    }
    Ok(())
}

/// Pseudo-random numbers that are the same in each run.
fn seeded_rng(mut seed: u64) -> impl FnMut(u64) -> u64 {
    move |below| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) % below
    }
}

/// Runs 24 deaths, 100 in the long mode, or the number in `SAMESTEP_WAL_DEATHS`.
#[test]
fn acknowledged_records_survive_every_kill() {
    child::enter(write_until_killed);
    let _alone = crate::alone();
    let deaths: u64 =
        std::env::var("SAMESTEP_WAL_DEATHS").map_or(size(24, 100), |deaths| deaths.parse().unwrap());
    let mut draw = seeded_rng(1);
    let (mut died, mut checked) = (0, 0);
    while died < deaths {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("log");
        let mut acked = Acked::default();
        for life in 0..12 {
            died += u64::from(run_until_killed(&dir, &without_skipped_writes(&mut draw), &mut acked));
            checked += 1;
            if let Err(error) = check(&dir, &acked) {
                panic!("life {life}, death {died}: {error}");
            }
        }
    }
    println!("{died} kills, {checked} opens");
}

/// The check itself works. It must detect a child that skips one write of records, or all from one on, and acknowledges
/// those records. The child performs all syncs. A process that dies does not need them.
#[test]
fn skipped_write_is_detected() {
    child::enter(write_until_killed);
    let _alone = crate::alone();
    let mut draw = seeded_rng(5);
    let mut noticed = 0;
    let numbers = (0..20).step_by(size(4, 1));
    for number in numbers.clone() {
        for forgets in [number..number + 1, number..u64::MAX] {
            let temp = tempfile::tempdir().unwrap();
            let dir = temp.path().join("log");
            let mut acked = Acked::default();
            let plan = ExitPlan { steps: 50 + 5 * number + draw(20), lines: u64::MAX, forgets };
            run_until_killed(&dir, &plan, &mut acked);
            let checked = check(&dir, &acked);
            assert_eq!(checked.is_err(), acked.is_forgetful, "{plan:?}: {checked:?}");
            noticed += usize::from(acked.is_forgetful);
        }
    }
    assert!(
        noticed >= 2 * numbers.count() * 9 / 10,
        "most of them acknowledge what they left out: {noticed}"
    );
}

/// The offset of the first record in a segment.
const FIRST_RECORD: u64 = 4096;
