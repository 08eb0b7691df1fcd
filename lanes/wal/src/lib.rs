//! `wal/*`: the write-ahead log, with torn writes, corruption and failing disks.

#![forbid(unsafe_code)]

mod apis;
mod bits;
mod dir;
mod faults;
mod faulty;
mod history;
mod image;
mod layout;
mod multilog;
mod raft;
mod recycling;
mod sevendb;
mod snapshot;
mod torn;
mod writers;

pub use apis::{expect_alike, through_async_api, through_blocking_api};
pub use dir::digest_of;

use std::path::Path;

use samestep_replay_traits::{Event, Lane, LaneError, Transcript};
use samestep_wal::{Disk, EntryRef, Index, LogId, NewRecord, Options, StateRecord, Wal};

/// The lanes of every check.
pub const LANES: &[&dyn Lane] = &[
    &apis::APIS,
    &bits::BIT_FLIPS_SAMPLED,
    &dir::DIR_BYTES,
    &faults::FSYNC_ERRORS,
    &faults::FSYNC_ERROR_FILE,
    &faults::FULL_DISK,
    &faults::PROCESS_DEATH,
    &layout::PRUNE_REOPEN_APPEND,
    &layout::SEGMENT_COUNTS,
    &layout::SIDECAR_CORRUPTION,
    &multilog::POWER_CUTS,
    &multilog::THREADS,
    &raft::CONFLICT_TRUNCATION,
    &raft::HARD_STATE_ACROSS_PRUNE,
    &recycling::RECYCLING,
    &sevendb::NO_APP_CRC,
    &sevendb::PRUNE,
    &sevendb::REOPEN_CONTINUE,
    &sevendb::ROLLOVER,
    &snapshot::SNAPSHOT_MARKS,
    &torn::TORN_TAIL_FILE,
    &torn::TORN_TAIL_IMAGES_SAMPLED,
    &writers::WRITERS_64,
];

/// The lanes that the long mode adds.
pub const LONG_LANES: &[&dyn Lane] = &[
    &bits::BIT_FLIPS,
    &faults::PROCESS_DEATH_FULL,
    &layout::SIDECAR_CORRUPTION_FULL,
    &torn::TORN_TAIL_IMAGES,
    &writers::WRITERS_64_FULL,
];

/// Id of every log here. It is fixed, so that two runs write the same bytes.
const LOG_ID: LogId = LogId::new(*b"samestep lanes 1");
/// The slot of Raft's HardState.
const HARD_STATE: u16 = 1;

/// Options of a small log that starts a new segment after `appends` records.
fn rotating_every(appends: u32) -> Options {
    let mut options = Options::create(LOG_ID);
    options.segment_bytes = 16 << 10;
    options.force_rotate_every = Some(appends);
    options
}

fn append<D: Disk>(wal: &mut Wal<D>, index: u64, term: u64, app: &[u8]) -> Result<(), LaneError> {
    wal.append(NewRecord::new(app).with_index(Index::new(index)).with_aux(term))?;
    Ok(())
}

fn put_hard_state<D: Disk>(wal: &mut Wal<D>, commit: u64, term: u64, bytes: &[u8]) -> Result<(), LaneError> {
    let record = StateRecord { index: Index::new(commit), aux: term, payload: bytes.to_vec() };
    wal.put_state(HARD_STATE, &record)?;
    Ok(())
}

/// Calls `visit` with every live entry, oldest first.
fn replay<D: Disk>(wal: &mut Wal<D>, mut visit: impl FnMut(EntryRef<'_>)) -> Result<(), LaneError> {
    let mut reader = wal.reader(Index::new(0))?;
    while let Some(entry) = reader.next_entry()? {
        visit(entry);
    }
    Ok(())
}

/// SevenDB's short line: the index and the checksum of the payload.
fn short_line(entry: EntryRef<'_>) -> String {
    format!("{}:{:08x}", entry.index, entry.payload_crc)
}

/// SevenDB's full line: index, term, kind (0 is an entry), length and checksum.
fn full_line(entry: EntryRef<'_>) -> String {
    format!("{}:{}:0:{}:{:08x}", entry.index, entry.aux, entry.payload.len(), entry.payload_crc)
}

/// The short lines of all live entries.
fn short_lines<D: Disk>(wal: &mut Wal<D>) -> Result<Vec<String>, LaneError> {
    let mut lines = Vec::new();
    replay(wal, |entry| lines.push(short_line(entry)))?;
    Ok(lines)
}

/// The full lines of all live entries.
fn full_lines<D: Disk>(wal: &mut Wal<D>) -> Result<Vec<String>, LaneError> {
    let mut lines = Vec::new();
    replay(wal, |entry| lines.push(full_line(entry)))?;
    Ok(lines)
}

/// Writes the content of the log: entries, states and the next index.
fn record_contents<D: Disk>(wal: &mut Wal<D>, transcript: &mut Transcript) -> Result<(), LaneError> {
    replay(wal, |entry| transcript.event(&entry_event(entry)))?;
    for (slot, record) in wal.states() {
        transcript.event(&state_event(slot, &record));
    }
    transcript.event(&end_event(wal.next_index()));
    Ok(())
}

fn entry_event(entry: EntryRef<'_>) -> Event {
    Event::new("entry")
        .field("index", entry.index)
        .field("aux", entry.aux)
        .field("slot", entry.slot)
        .field("crc", format_args!("{:08x}", entry.payload_crc))
        .bytes("payload", entry.payload)
}

fn state_event(slot: u16, record: &StateRecord) -> Event {
    let event = Event::new("state").field("slot", slot).field("index", record.index);
    event.field("aux", record.aux).bytes("payload", &record.payload)
}

fn end_event(next: Index) -> Event {
    Event::new("end").field("next", next)
}

/// Fails the lane unless `found` equals `expected`. The error has the first different line.
fn expect_lines(what: &str, found: &[String], expected: &[String]) -> Result<(), LaneError> {
    if found == expected {
        return Ok(());
    }
    let at = found.iter().zip(expected).take_while(|(found, expected)| found == expected).count();
    let (found, expected) = (found.get(at), expected.get(at));
    Err(LaneError::failed(format!("{what}: line {} is {found:?}, expected {expected:?}", at + 1)))
}

/// The names of the files in `dir`, sorted.
fn names(dir: &Path) -> Result<Vec<String>, LaneError> {
    let name =
        |entry: std::io::Result<std::fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    let mut names = std::fs::read_dir(dir)?.map(name).collect::<std::io::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}
