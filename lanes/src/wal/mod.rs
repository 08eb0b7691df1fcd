//! Lanes of the write-ahead log.

mod apis;
mod bits;
mod dir;
mod faults;
mod faulty;
mod history;
mod image;
mod layout;
mod raft;
mod sevendb;
mod snapshot;
mod torn;
mod writers;

pub(crate) use apis::APIS;
#[cfg(target_os = "linux")]
pub(crate) use apis::{expect_alike, through_async_api, through_blocking_api};
pub(crate) use bits::{BIT_FLIPS, BIT_FLIPS_SAMPLED};
pub(crate) use dir::DIR_BYTES;
#[cfg(target_os = "linux")]
pub(crate) use dir::digest_of;
pub(crate) use faults::{FSYNC_ERROR_FILE, FSYNC_ERRORS, FULL_DISK, PROCESS_DEATH, PROCESS_DEATH_FULL};
pub(crate) use layout::{PRUNE_REOPEN_APPEND, SEGMENT_COUNTS, SIDECAR_CORRUPTION, SIDECAR_CORRUPTION_FULL};
pub(crate) use raft::{CONFLICT_TRUNCATION, HARD_STATE_ACROSS_PRUNE};
pub(crate) use sevendb::{NO_APP_CRC, PRUNE, REOPEN_CONTINUE, ROLLOVER};
pub(crate) use snapshot::SNAPSHOT_MARKS;
pub(crate) use torn::{TORN_TAIL_FILE, TORN_TAIL_IMAGES, TORN_TAIL_IMAGES_SAMPLED};
pub(crate) use writers::{WRITERS_64, WRITERS_64_FULL};

use std::path::Path;

use samestep_replay_traits::{Event, LaneError, Transcript};
use samestep_wal::{Disk, EntryRef, Index, LogId, NewRecord, Options, StateRecord, Wal};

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
