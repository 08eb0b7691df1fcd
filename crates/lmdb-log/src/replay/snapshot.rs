//! Saves the states of a state machine in a directory, with checksums, and loads them. The newest two are kept.
//!
//! The files are `a.snapshot` and `b.snapshot`. A save never changes the file with the newest sound snapshot. It writes
//! a temporary file, syncs it, renames it to the other name and syncs the directory. So a crash or a power failure
//! during a save leaves the newest earlier snapshot intact.
//!
//! # File format
//!
//! All numbers are little-endian: `magic "SAMESNAP" | version u32 | hash u32 | event u64 | log [u8; 16] | state length
//! u64 | XXH3-128 of the state [u8; 16] | XXH3-64 of all before it u64 | state`. The checksums detect accidental
//! corruption, not forgery.
//!
//! In version 1, the state hash is in the header and has 32 bits. In version 2, these bits are 0, and the state begins
//! with `0 u8` for no hash, or with `1 u8 | hash u64`. A hash that fits into 32 bits is written as version 1.
//!
//! Every version begins with the magic and the version. A file of a newer version is never skipped or replaced.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use crate::durable;

/// An id of a log, chosen by the caller. A [`SnapshotStore`] rejects snapshots that were saved with another
/// id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogTag(pub [u8; 16]);

/// A directory with the newest two snapshots of a machine.
#[derive(Clone, Debug)]
pub struct SnapshotStore {
    dir: PathBuf,
    tag: LogTag,
}

/// The state of a machine after an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The last event that the state includes.
    pub number: u64,
    /// The hash of the state, if the machine computes one.
    pub state_hash: Option<u64>,
    /// The state, as [`StateMachine::snapshot`](crate::StateMachine::snapshot) returned it.
    pub state: Vec<u8>,
}

/// The result of loading a snapshot from a store.
#[derive(Debug, Default)]
pub struct Loaded {
    /// The newest valid snapshot whose last event is at most the requested one, or `None` if there is none.
    pub snapshot: Option<Snapshot>,
    /// One error per corrupt snapshot, which was skipped.
    pub damaged: Vec<SnapshotError>,
}

impl SnapshotStore {
    /// Creates a store in the directory `dir`, for the log with the id `tag`. The first save creates the directory.
    pub fn new(dir: impl Into<PathBuf>, tag: LogTag) -> Self {
        Self { dir: dir.into(), tag }
    }

    /// The directory of the store.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Loads the newest valid snapshot whose last event is at most `number_max`. The snapshot is durable on
    /// return.
    ///
    /// A corrupt snapshot is skipped and reported in the result.
    ///
    /// # Errors
    ///
    /// [`SnapshotError::Io`] if a file exists but cannot be read. [`SnapshotError::OtherLog`] if a snapshot belongs to
    /// another log, which means that the directory is the wrong one. [`SnapshotError::NewerVersion`] if a newer release
    /// wrote a snapshot.
    pub fn load(&self, number_max: u64) -> Result<Loaded, SnapshotError> {
        let mut loaded = Loaded::default();
        for slot in SLOTS {
            match self.read(slot) {
                Ok(Some(snapshot)) => {
                    let newest = loaded.snapshot.as_ref().map(|newest| newest.number);
                    if snapshot.number <= number_max && Some(snapshot.number) > newest {
                        loaded.snapshot = Some(snapshot);
                    }
                }
                Ok(None) => {}
                Err(error @ SnapshotError::Damaged { .. }) => loaded.damaged.push(error),
                Err(error) => return Err(error),
            }
        }
        if loaded.snapshot.is_some() {
            // The process that saved it may have been killed before its last fsync.
            let synced = durable::sync_dir_if_possible(&self.dir);
            synced.map_err(|source| SnapshotError::Io { path: self.dir.clone(), source })?;
        }
        Ok(loaded)
    }

    /// Saves a state, and returns the path of its file. The file is durable on return. Of the earlier
    /// snapshots, only the newest valid one is kept.
    ///
    /// # Errors
    ///
    /// [`SnapshotError::Io`], or [`SnapshotError::OtherLog`] if the directory holds snapshots of another log.
    /// [`SnapshotError::NewerVersion`] if it holds one of a newer release. After an error, the newest earlier snapshot
    /// is intact.
    pub fn save(&self, snapshot: &Snapshot) -> Result<PathBuf, SnapshotError> {
        let slot = self.slot_for_save()?;
        let path = self.dir.join(slot);
        let temporary = self.dir.join(TEMPORARY);
        let bytes = self.encode(snapshot);
        let new_dirs = durable::missing_dirs(&self.dir);
        let save = || {
            // Any snapshot proves that an earlier save has made the directory durable.
            if !SLOTS.iter().any(|slot| self.dir.join(slot).exists()) {
                durable::create_private(&self.dir)?;
                durable::sync_ancestors(&self.dir)?;
            }
            let mut file = File::create(&temporary)?;
            file.write_all(&bytes)?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            durable::sync_dir(&self.dir)
        };
        save().map_err(|source| {
            // An unfinished file would fill the disk further.
            let _removed = fs::remove_file(&temporary);
            for dir in new_dirs {
                let _removed = fs::remove_dir(dir);
            }
            SnapshotError::Io { path: path.clone(), source }
        })?;
        Ok(path)
    }

    /// The slot that does not hold the newest sound snapshot.
    fn slot_for_save(&self) -> Result<&'static str, SnapshotError> {
        let mut newest: Option<(u64, usize)> = None;
        for (at, slot) in SLOTS.into_iter().enumerate() {
            match self.read(slot) {
                Ok(Some(snapshot)) => newest = newest.max(Some((snapshot.number, at))),
                Ok(None) | Err(SnapshotError::Damaged { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(SLOTS[newest.map_or(0, |(_, at)| 1 - at)])
    }

    fn read(&self, slot: &str) -> Result<Option<Snapshot>, SnapshotError> {
        let path = self.dir.join(slot);
        let mut bytes = Vec::new();
        let read = File::open(&path).and_then(|mut file| file.read_to_end(&mut bytes));
        match read.map_err(|error| crate::links::explain(&path, error)) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(SnapshotError::Io { path, source }),
        }
        self.decode(&path, bytes).map(Some)
    }

    fn encode(&self, snapshot: &Snapshot) -> Vec<u8> {
        let short_hash = snapshot.state_hash.and_then(|hash| u32::try_from(hash).ok());
        let (version, long_hash) = match (short_hash, snapshot.state_hash) {
            (Some(_), _) => (1, Vec::new()),
            (None, Some(hash)) => (2, [&[1], &hash.to_le_bytes()[..]].concat()),
            (None, None) => (2, vec![0]),
        };
        let state = [&long_hash[..], &snapshot.state].concat();
        let fields: [&[u8]; 7] = [
            &MAGIC,
            &u32::to_le_bytes(version),
            &short_hash.unwrap_or(0).to_le_bytes(),
            &snapshot.number.to_le_bytes(),
            &self.tag.0,
            &(state.len() as u64).to_le_bytes(),
            &xxh3_128(&state).to_le_bytes(),
        ];
        let header = fields.concat();
        let checksum = xxh3_64(&header);
        [&header[..], &checksum.to_le_bytes(), &state].concat()
    }

    fn decode(&self, path: &Path, mut bytes: Vec<u8>) -> Result<Snapshot, SnapshotError> {
        if let Some(found) = newer_version(&bytes) {
            return Err(SnapshotError::NewerVersion { path: path.to_owned(), found });
        }
        let corrupt = |problem| SnapshotError::Damaged { path: path.to_owned(), problem };
        let header: [u8; HEADER_BYTES] =
            *bytes.first_chunk().ok_or(corrupt(SnapshotProblem::Length { bytes: bytes.len() as u64 }))?;
        let version = half_word(&header, 8);
        if header[..8] != MAGIC || !is_header_of(version, &header) {
            return Err(corrupt(SnapshotProblem::Header));
        }
        if !VERSIONS.contains(&version) {
            return Err(corrupt(SnapshotProblem::Version { found: version }));
        }
        if header[24..40] != self.tag.0 {
            return Err(SnapshotError::OtherLog { path: path.to_owned() });
        }
        let mut state = bytes.split_off(HEADER_BYTES);
        if word(&header, 40) != state.len() as u64 {
            return Err(corrupt(SnapshotProblem::Length { bytes: bytes.len() as u64 + state.len() as u64 }));
        }
        if xxh3_128(&state).to_le_bytes() != header[48..64] {
            return Err(corrupt(SnapshotProblem::State));
        }
        let state_hash = if version == 1 {
            Some(half_word(&header, 12).into())
        } else {
            take_hash(&mut state).map_err(corrupt)?
        };
        Ok(Snapshot { number: word(&header, 16), state_hash, state })
    }
}

/// The version of a file, if it is newer than this release supports.
///
/// A newer header may have another layout, so its checksum need not match. Without a match, a version is taken for
/// corrupt if it exceeds 255, or if the checksum matches a known version.
fn newer_version(file: &[u8]) -> Option<u32> {
    let found = u32::from_le_bytes(*file.strip_prefix(&MAGIC)?.first_chunk()?);
    let is_of = |version| file.first_chunk().is_some_and(|header| is_header_of(version, header));
    let is_intact = is_of(found) || (found <= u8::MAX.into() && !VERSIONS.into_iter().any(is_of));
    (is_intact && VERSIONS.iter().all(|known| found > *known)).then_some(found)
}

/// Whether the checksum of `header` matches, with `version` in place of its own version.
fn is_header_of(version: u32, header: &[u8; HEADER_BYTES]) -> bool {
    let sum = HEADER_BYTES - 8;
    xxh3_64(&[&header[..8], &version.to_le_bytes(), &header[12..sum]].concat()) == word(header, sum)
}

/// Removes the hash from the start of a state of version 2, and returns it.
fn take_hash(state: &mut Vec<u8>) -> Result<Option<u64>, SnapshotProblem> {
    let (hash, hash_bytes) = match state[..] {
        [0, ..] => (None, 1),
        [1, ref rest @ ..] => {
            let hash = rest.first_chunk().ok_or(SnapshotProblem::State)?;
            (Some(u64::from_le_bytes(*hash)), 1 + hash.len())
        }
        _ => return Err(SnapshotProblem::State),
    };
    state.drain(..hash_bytes);
    Ok(hash)
}

/// Why a snapshot could not be saved or loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// A file cannot be read or written.
    #[error("{} cannot be read or written", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A file is corrupt. The other snapshot may be valid.
    #[error("{}: {problem}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The problem with the file.
        problem: SnapshotProblem,
    },
    /// A file belongs to another log, so the directory is the wrong one.
    #[error("{} is a snapshot of another log: choose another directory", path.display())]
    OtherLog {
        /// The file.
        path: PathBuf,
    },
    /// A newer release wrote a file. The file may hold the newest state, so the store loads and saves nothing.
    #[error(
        "{}: snapshot version {found} is newer than this release supports: \
         use a newer release, or choose another directory",
        path.display()
    )]
    NewerVersion {
        /// The file.
        path: PathBuf,
        /// The format version of the file.
        found: u32,
    },
}

/// The problem with a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotProblem {
    /// The length of the file does not match its header.
    #[error("the file has {bytes} bytes, which does not match the length in the header")]
    Length {
        /// The length of the file, in bytes.
        bytes: u64,
    },
    /// The checksum of the header is wrong.
    #[error("the header is corrupt, or the file is not a snapshot")]
    Header,
    /// The version field is invalid: no release writes this version. A file of a newer release causes
    /// [`SnapshotError::NewerVersion`].
    #[error("the snapshot has the invalid version {found}")]
    Version {
        /// The format version of the file.
        found: u32,
    },
    /// The checksum of the state is wrong.
    #[error("the saved state is corrupt")]
    State,
}

fn word(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(*bytes[at..].first_chunk().expect("a header must have `HEADER_BYTES` bytes"))
}

fn half_word(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(*bytes[at..].first_chunk().expect("a header must have `HEADER_BYTES` bytes"))
}

const MAGIC: [u8; 8] = *b"SAMESNAP";
const VERSIONS: [u32; 2] = [1, 2];
const HEADER_BYTES: usize = 72;
const SLOTS: [&str; 2] = ["a.snapshot", "b.snapshot"];
const TEMPORARY: &str = "new.tmp";

#[cfg(test)]
mod tests;
