//! Findings of a check of a pier: the problem, the location, the loss and the remedy.

use std::fmt;
use std::path::PathBuf;

use crate::vere::event::EventError;
use crate::vere::meta::{DISK_VERSION_MAX, MetaIssue};
use crate::vere::survey::EPOCH_VERSION_MAX;
use crate::vere::versions::{newer_epoch_version, version_text};
use samestep_lmdb_log::structure::DamagedPage;

/// A problem that the verification of a pier found, and its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The file or directory with the problem.
    pub path: PathBuf,
    /// The problem.
    pub problem: Problem,
}

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// For information. The log is sound.
    Note,
    /// Needs attention before the ship starts again, or a command changes the pier.
    Warning,
    /// Events or state are lost, or it is unknown whether they are.
    Damage,
}

/// The problem of a finding.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// A data file cannot be opened.
    #[error("{why}")]
    Unopenable {
        /// The text of the error with its causes.
        why: String,
        /// Whether the file is shorter than the pages in use.
        is_truncated: bool,
    },
    /// An epoch's directory contains no data file.
    #[error("there is no data file")]
    NoDataFile {
        /// The first event that the epoch should contain.
        first: u64,
        /// The last event that the epoch should contain, if there is a later epoch.
        last: Option<u64>,
    },
    /// The device reported an error while reading.
    #[error("{why}")]
    Unreadable {
        /// The text of the error with its causes.
        why: String,
    },
    /// A page is corrupt.
    #[error("page {} is corrupt: {}", .0.page, .0.problem)]
    Page(DamagedPage),
    /// Further pages are corrupt, which are not listed separately.
    #[error("{count} more pages are corrupt")]
    MorePages {
        /// Number of further corrupt pages.
        count: u64,
    },
    /// The file ends before its last page, but the missing pages are free.
    #[error("the file is {missing_pages} pages too short, but the missing pages are free")]
    ShortButFree {
        /// Number of missing pages.
        missing_pages: u64,
    },
    /// The transaction ids in LMDB's two meta pages are not consecutive, as they are after every commit.
    #[error("the meta pages have transactions {first} and {second}, but must have consecutive ones")]
    MetaTransactions {
        /// The transaction of meta page 0.
        first: u64,
        /// The transaction of meta page 1.
        second: u64,
    },
    /// A key of the table META is missing or cannot be decoded.
    #[error(transparent)]
    Meta(MetaIssue),
    /// The table META of this file differs from META in most other files of the log.
    #[error("META {key} is {found} in this file, but {expected} in {other}")]
    MetaDiffers {
        /// The name of the key.
        key: &'static str,
        /// The value in this file.
        found: String,
        /// The value in most other files.
        expected: String,
        /// The path of one of the other files.
        other: String,
    },
    /// `epoc.txt`, the file with the version of the epoch's format, is missing. Vere 3.0 deletes such an epoch.
    #[error("epoc.txt is missing: Vere 3.0 deletes such an epoch with all its events")]
    EpocMissing,
    /// `epoc.txt`, the file with the version of the epoch's format, is empty. Vere 3.0 leaves an empty file if the disk
    /// is full.
    #[error("epoc.txt is empty")]
    EpocEmpty,
    /// `epoc.txt` contains an unknown version of the epoch's format.
    #[error("{}", unknown_epoc(text))]
    EpocUnknown {
        /// The text in `epoc.txt`, or a description if the content is not text.
        text: String,
    },
    /// `vere.txt` is missing. It only names the version of Vere that created the epoch.
    #[error("vere.txt is missing")]
    VereMissing,
    /// An epoch lacks a complete snapshot to start from. A replay from an earlier state can still reach the
    /// epoch.
    #[error("there is no complete snapshot to start this epoch from")]
    SnapshotMissing,
    /// An epoch starts with a wrong event. The number of an epoch is that of the last event before it, so epoch 700
    /// must start with event 701.
    #[error("the first event is {found}, but should be {expected}")]
    FirstEvent {
        /// The epoch's number plus one.
        expected: u64,
        /// The first event of the epoch.
        found: u64,
    },
    /// Events are missing.
    #[error("{}", missing(*first, *last))]
    Gap {
        /// The first missing event.
        first: u64,
        /// The last missing event.
        last: u64,
    },
    /// The number of events in the table does not match its first and last event, so events are missing. Only a check
    /// with `Depth::Pages` reports this problem. With `Depth::Events`, each gap is a separate finding.
    #[error(
        "events are missing: the table has {entries} events, but its first is {first} and its last is {last}"
    )]
    Count {
        /// The number of events, according to the table's own count.
        entries: u64,
        /// The first event in the table.
        first: u64,
        /// The last event in the table.
        last: u64,
    },
    /// An epoch does not continue directly after the last event of the previous epoch.
    #[error("this epoch starts after event {found}, but the previous epoch ends with event {expected}")]
    EpochStart {
        /// The last event of the previous epoch.
        expected: u64,
        /// The number of this epoch: it should be `expected`.
        found: u64,
    },
    /// An epoch is empty, although a later epoch exists. Only the newest epoch may be empty.
    #[error("this epoch has no events, but only the newest epoch may be empty")]
    EmptyEpoch,
    /// The log contains no epoch.
    #[error("the log has no epoch")]
    NoEpoch,
    /// The log's first data file contains fewer events than the ship needs to boot.
    #[error("the ship needs {life} events to boot, but the log's first data file ends with event {last}")]
    Life {
        /// Number of events that boot the ship.
        life: u32,
        /// The last event in the file, or 0 if the file contains no event.
        last: u64,
    },
    /// The value of an event cannot be decoded.
    #[error("event {number} is corrupt: {problem}")]
    Event {
        /// The number of the event.
        number: u64,
        /// The problem with the value.
        problem: EventError,
    },
    /// Whole pages of an event's value are zero. Probably these pages never reached the disk.
    #[error("event {number} has {} of zeros: the data of these pages was probably never written to the disk", count_of(*pages))]
    ZeroPages {
        /// The number of the event.
        number: u64,
        /// Number of pages that are zero.
        pages: usize,
    },
    /// An event records no mug (31-bit hash of the state after the event), although an earlier event records
    /// one.
    #[error("event {number} has no mug, although the earlier event {before} has one")]
    MugZero {
        /// The number of the event.
        number: u64,
        /// The number of the earlier event.
        before: u64,
    },
    /// The content of an event cannot be decoded, or does not have the form `[now wire card]`.
    #[error("event {number}: {why}")]
    Job {
        /// The number of the event.
        number: u64,
        /// The text of the problem.
        why: String,
    },
    /// The date of an event is earlier than the date of the previous event.
    #[error("event {number} is dated before event {before}")]
    Date {
        /// The number of the event.
        number: u64,
        /// The number of the event before it.
        before: u64,
    },
    /// Two directories have the same epoch number.
    #[error("this directory and {other} are both epoch {number}")]
    SameEpoch {
        /// The epoch's number.
        number: u64,
        /// The other directory.
        other: String,
    },
    /// A regular file is named like an epoch's directory.
    #[error("this is a file, but has the name of an epoch's directory")]
    EpochIsFile,
    /// Both the data file directly in `.urb/log` and the epochs contain events. Vere reads only one of them.
    #[error("both the flat log and the epochs have events, but Vere reads only one of them")]
    FlatAndEpochs,
    /// The migration to epochs is not finished.
    #[error("the migration to epochs is not finished")]
    Migrating,
    /// A file or directory is left over from an interrupted command or from an old release of Vere.
    #[error("this is left over from {what}")]
    Leftover {
        /// The origin of the file or directory, such as an interrupted command.
        what: &'static str,
    },
    /// Vere was interrupted while it saved the live snapshot.
    #[error("Vere ended while it saved the live snapshot")]
    SnapshotPatch,
    /// The snapshot of an epoch does not end with the last event before the epoch.
    #[error("the snapshot includes events up to {found}, but the epoch starts after event {expected}")]
    SnapshotElsewhere {
        /// The last event that the snapshot includes.
        found: u64,
        /// The epoch's number.
        expected: u64,
    },
    /// The live snapshot includes events that the log lacks: an epoch was removed, or the log was replaced by
    /// an older one.
    #[error("the live snapshot includes events up to {event}, but the log ends with event {last}")]
    SnapshotAhead {
        /// The last event that the snapshot includes.
        event: u64,
        /// The log's last event.
        last: u64,
    },
    /// The live snapshot is older than the newest epoch. Vere rejects such a pier.
    #[error(
        "the live snapshot includes events only up to {event}, but the newest epoch starts after event {epoch}"
    )]
    SnapshotBehind {
        /// The last event that the snapshot includes.
        event: u64,
        /// The number of the newest epoch.
        epoch: u64,
    },
    /// There is a lock file, but no process is using the pier.
    #[error("the lock file is stale and is ignored: {why}")]
    StaleLock {
        /// The reason why the lock file is ignored.
        why: String,
    },
    /// The log was created by `salvage`, which did not find all events and files of the original.
    #[error("this log was salvaged; {lost} of the original were not found")]
    SalvageLoss {
        /// The missing events and files.
        lost: String,
    },
    /// The log was created by `salvage`, and the original may have had later events.
    #[error("this log was salvaged; it is not known whether the original had events after {last}")]
    SalvageEnd {
        /// The greatest event number that `salvage` found any trace of in the original. The event itself may be lost.
        last: u64,
    },
    /// Pages are neither in use nor free.
    #[error("{pages} pages are neither in use nor free")]
    Leaked {
        /// Number of pages.
        pages: u64,
    },
    /// A page is corrupt, but all events on the page could be read.
    #[error("page {} is corrupt, but all its events can be read: {}", .0.page, .0.problem)]
    PageSpared(DamagedPage),
    /// An event was not checked, because decoding it needs more memory than a check may use.
    #[error("event {number} was not checked, because decoding it needs too much memory")]
    TooLarge {
        /// The number of the event.
        number: u64,
    },
    /// The number of an epoch's directory does not match its first event.
    #[error("the epoch's first event is {first}, so the directory's name should be 0i{}", first.saturating_sub(1))]
    EpochName {
        /// The first event of the epoch.
        first: u64,
    },
    /// An epoch lacks a complete snapshot, and no replay from an earlier state can reach the epoch.
    #[error(
        "there is no complete snapshot to start this epoch from, and no replay from an earlier state can reach it"
    )]
    StartMissing,
    /// There is no state from which the log can be replayed.
    #[error(
        "this log cannot be replayed: it begins with event {first}, and there is no snapshot or rock to start from"
    )]
    NoStart {
        /// The first event of the log.
        first: u64,
    },
    /// A replay failed, or the mugs (31-bit hashes) of its states differ from those in the log.
    #[error("{why}")]
    Replay {
        /// The text of the error with its causes.
        why: String,
    },
    /// A newer release of Vere wrote the data file. The files in its directory were not checked.
    #[error("disk version {} is newer than {DISK_VERSION_MAX}, the newest that this release supports", version_text(*found))]
    NewerDiskVersion {
        /// The version in the table META.
        found: u64,
    },
    /// More than three findings of one kind, merged into one. They usually have one cause.
    #[error("{first}; {more} more findings of this kind{}", in_events(first, events))]
    Repeated {
        /// The first finding.
        first: Box<Self>,
        /// Number of further findings.
        more: u64,
        /// The events of all these findings, as ranges. Empty if the findings are not about events.
        events: String,
    },
    /// A newer LMDB wrote the data file. The files in its directory were not checked.
    #[error("LMDB data version {found} is newer than 1, the newest that this release supports")]
    NewerLmdbVersion {
        /// The format version in the meta pages.
        found: u32,
    },
    /// All files of a snapshot exist, but they cannot be loaded, or their state is not the one that the log
    /// recorded.
    #[error("the snapshot is unusable: {why}")]
    SnapshotUnusable {
        /// The text of the defect.
        why: String,
    },
    /// LMDB wrote the data file on a host with another word size or byte order. The files in its directory were not
    /// checked.
    #[error(
        "LMDB wrote the file on a {platform} host, but this release supports only 64-bit little-endian hosts"
    )]
    OtherPlatform {
        /// The word size and the byte order, such as `32-bit little-endian`.
        platform: &'static str,
    },
    /// The table EVENTS lacks LMDB's flag for integer keys, so LMDB does not keep the events in order. The events were
    /// not checked.
    #[error("the table EVENTS lacks the flag for integer keys, as after `mdb_load`")]
    NoIntegerKeys,
}

fn unknown_epoc(text: &str) -> String {
    match newer_epoch_version(text) {
        Some(found) => format!(
            "epoch version {} is newer than {EPOCH_VERSION_MAX}, the newest that this release supports",
            version_text(found)
        ),
        None => format!("epoc.txt contains {text:?}, but must contain 1 or 2"),
    }
}

fn in_events(first: &Problem, events: &str) -> String {
    // If events are lost, the loss already lists them.
    let is_said = events.is_empty() || first.loss() != NOTHING;
    if is_said { String::new() } else { format!(", in events {events}") }
}

fn count_of(pages: usize) -> String {
    if pages == 1 { "a page".to_owned() } else { format!("{pages} pages") }
}

fn missing(first: u64, last: u64) -> String {
    format!("{} {} missing", range(first, last), if first == last { "is" } else { "are" })
}

fn range(first: u64, last: u64) -> String {
    if first == last { format!("event {first}") } else { format!("events {first} to {last}") }
}

impl Problem {
    /// The number of the broken invariant in `docs/vere-log.md`.
    pub fn invariant(&self) -> u8 {
        match self {
            Self::Repeated { first, .. } => first.invariant(),
            Self::Unopenable { .. }
            | Self::NoDataFile { .. }
            | Self::Unreadable { .. }
            | Self::Page(_)
            | Self::MorePages { .. }
            | Self::ShortButFree { .. }
            | Self::MetaTransactions { .. }
            | Self::PageSpared(_)
            | Self::NewerLmdbVersion { .. }
            | Self::OtherPlatform { .. }
            | Self::Leaked { .. } => 1,
            Self::Meta(_)
            | Self::MetaDiffers { .. }
            | Self::NewerDiskVersion { .. }
            | Self::FlatAndEpochs
            | Self::Migrating => 2,
            Self::EpocMissing | Self::EpocEmpty | Self::EpocUnknown { .. } | Self::VereMissing => 3,
            Self::FirstEvent { .. }
            | Self::NoIntegerKeys
            | Self::Gap { .. }
            | Self::Count { .. }
            | Self::SalvageLoss { .. }
            | Self::SalvageEnd { .. } => 4,
            Self::EpochStart { .. } | Self::EpochName { .. } | Self::EmptyEpoch | Self::NoEpoch => 5,
            Self::Life { .. } => 6,
            Self::Event { .. } | Self::ZeroPages { .. } | Self::MugZero { .. } | Self::Replay { .. } => 7,
            Self::Job { .. } | Self::Date { .. } | Self::TooLarge { .. } => 8,
            Self::SnapshotMissing
            | Self::StartMissing
            | Self::NoStart { .. }
            | Self::SnapshotPatch
            | Self::SnapshotElsewhere { .. }
            | Self::SnapshotUnusable { .. }
            | Self::SnapshotAhead { .. }
            | Self::SnapshotBehind { .. } => 9,
            Self::StaleLock { .. } => 10,
            Self::SameEpoch { .. } | Self::EpochIsFile | Self::Leftover { .. } => 11,
        }
    }

    /// How serious the problem is.
    pub fn severity(&self) -> Severity {
        match self {
            Self::Repeated { first, .. } => first.severity(),
            Self::TooLarge { .. }
            | Self::VereMissing
            | Self::StaleLock { .. }
            | Self::Leaked { .. }
            | Self::Leftover { .. }
            | Self::Date { .. }
            | Self::SnapshotPatch => Severity::Note,
            Self::ShortButFree { .. }
            | Self::MetaTransactions { .. }
            | Self::Meta(_)
            | Self::EpocMissing
            | Self::EpocEmpty
            | Self::EpocUnknown { .. }
            | Self::NewerDiskVersion { .. }
            | Self::NewerLmdbVersion { .. }
            | Self::OtherPlatform { .. }
            | Self::EpochName { .. }
            | Self::PageSpared(_)
            | Self::StartMissing
            | Self::SnapshotMissing
            | Self::SnapshotUnusable { .. }
            | Self::SnapshotElsewhere { .. }
            | Self::SnapshotBehind { .. }
            | Self::ZeroPages { .. }
            | Self::MugZero { .. }
            | Self::SalvageEnd { .. }
            | Self::SameEpoch { .. }
            | Self::EpochIsFile
            | Self::Migrating => Severity::Warning,
            _ => Severity::Damage,
        }
    }

    /// Describes the data that is lost because of the problem.
    pub fn loss(&self) -> String {
        match self {
            Self::Unopenable { .. } | Self::Unreadable { .. } => {
                "the content of the file, until it can be read".into()
            }
            Self::Page(corruption) => corruption.lost.to_string(),
            Self::Gap { first, last } | Self::NoDataFile { first, last: Some(last) } => range(*first, *last),
            Self::NoDataFile { first, last: None } => {
                format!("events from {first} on, if there were any")
            }
            Self::FirstEvent { expected, found } if expected < found => {
                format!("{}: a replay cannot start before them", range(*expected, found - 1))
            }
            Self::EpochStart { expected, found } if expected < found => range(expected + 1, *found),
            Self::Event { number, .. } | Self::Job { number, .. } => format!("event {number}"),
            Self::ZeroPages { number, .. } => format!("event {number}, unless the zeros belong to it"),
            Self::MorePages { .. } => "more events than are listed here".into(),
            Self::SalvageLoss { lost } => lost.clone(),
            Self::SalvageEnd { last } => format!("events after {last}, if there were any"),
            Self::SnapshotAhead { event, last } => {
                format!("{} of the log", range(last.saturating_add(1), *event))
            }
            Self::SnapshotUnusable { .. } => "the state in the snapshot; no event is lost".into(),
            Self::NoEpoch => "all events".into(),
            Self::Life { .. } => "the end of the boot sequence".into(),
            Self::SnapshotMissing => {
                "the start of a replay at this epoch; a replay from an earlier state still works".into()
            }
            Self::StartMissing | Self::NoStart { .. } => {
                "the state before the events; no event is lost".into()
            }
            Self::Repeated { first, events, .. } => match first.loss() {
                loss if loss == NOTHING || events.is_empty() => loss,
                _ => format!("events {events}"),
            },
            Self::Replay { why } if !why.contains(Self::ONLY_THE_MUG) => {
                "the states from that event on may be impossible to reproduce".into()
            }
            _ => NOTHING.into(),
        }
    }

    /// Part of a [`Self::Replay`] in which no state is lost.
    pub(crate) const ONLY_THE_MUG: &str =
        "the mugs of all other events match, so only this recorded one is wrong";

    /// The first and the last event that the problem is about.
    pub(crate) fn events(&self) -> Option<(u64, u64)> {
        match self {
            Self::Gap { first, last } | Self::NoDataFile { first, last: Some(last) } => Some((*first, *last)),
            Self::Page(corruption) => {
                corruption.lost.first.zip(corruption.lost.last.or(corruption.lost.first))
            }
            Self::Event { number, .. }
            | Self::ZeroPages { number, .. }
            | Self::Job { number, .. }
            | Self::MugZero { number, .. }
            | Self::Date { number, .. }
            | Self::TooLarge { number } => Some((*number, *number)),
            _ => None,
        }
    }

    /// The key of META that the problem is about, or an empty string.
    pub(crate) fn key(&self) -> &'static str {
        match self {
            Self::Meta(issue) => issue.key,
            Self::MetaDiffers { key, .. } => key,
            _ => "",
        }
    }

    /// Describes the recommended next step.
    pub fn advice(&self) -> &'static str {
        match self {
            Self::Repeated { first, .. } => first.advice(),
            Self::PageSpared(_) => "`salvage` the pier into a new one before anything writes to it",
            Self::TooLarge { .. } => "nothing: a replay with enough memory decodes it",
            Self::EpochName { .. } => "stop the ship, then rename the directory",
            Self::StartMissing => {
                "look for the epoch's own snapshot in backups; a later snapshot can only start after these events"
            }
            Self::NoStart { .. } => {
                "look for older epochs, snapshots and rocks in backups, and delete none of them; \
                 `salvage` also reads the events in .urb/log/chop"
            }
            Self::Replay { .. } => {
                "compare the event with a backup; `play` shows details, and `play --soft-mugs` continues after it"
            }
            Self::NoDataFile { .. } => {
                "check that the disk of this directory is mounted; if it is, restore the file from a backup, \
                 or `salvage` the readable events into a new pier"
            }
            // `mdb_load` 0.9.35 drops the flags of the first table in its input, so an empty table goes first.
            Self::NewerLmdbVersion { .. } | Self::OtherPlatform { .. } => {
                "use the runtime that wrote the file, or convert it into an empty directory with \
                 `(mdb_dump OLD | grep -v '^ '; mdb_dump -a OLD) | mdb_load NEW`, where `mdb_dump` is of the LMDB that \
                 wrote it and `mdb_load` of LMDB 0.9; then `verify` a copy of the pier with the new file"
            }
            Self::NoIntegerKeys => {
                "do not start the ship; `salvage` copies its events into a new pier with the flag"
            }
            Self::Unopenable { .. } | Self::Page(_) | Self::MorePages { .. } => {
                "restore the file from a backup, or `salvage` the readable events into a new pier"
            }
            Self::Unreadable { .. } => "check the disk and its cables first, then copy the pier",
            Self::ShortButFree { .. } => {
                "if the file was copied while a ship was running, copy it again; otherwise nothing"
            }
            Self::MetaTransactions { .. } => "compare with a backup; `export` the pier and keep the original",
            Self::Meta(_) | Self::MetaDiffers { .. } => {
                "compare with the other epochs; `salvage` writes a META that agrees with most of them"
            }
            Self::EpocMissing | Self::EpocEmpty => {
                "write \"1\" (north.bin) or \"2\" (image.bin) to epoc.txt before any Vere starts; delete nothing"
            }
            Self::EpocUnknown { .. } | Self::NewerDiskVersion { .. } => {
                "a newer runtime wrote this: use that runtime, or a newer release of this program"
            }
            Self::VereMissing | Self::StaleLock { .. } | Self::Leaked { .. } => "nothing",
            Self::SnapshotAhead { .. } => {
                "restore the newest epoch or the newer log; if that is impossible, move the snapshot away and replay"
            }
            Self::SnapshotBehind { .. } => {
                "copy the snapshot files of the newest epoch to .urb/chk, then run `play` of the runtime"
            }
            Self::SnapshotUnusable { .. } => {
                "do not chop; restore the snapshot from a backup, or replay from an earlier state"
            }
            Self::SnapshotMissing => "replay from an earlier epoch or from a rock",
            Self::SnapshotElsewhere { .. } => "look for the epoch's own snapshot in backups",
            Self::EpochStart { expected, found } if found < expected => {
                "compare both epochs, which have events in common; `salvage` merges them into one log"
            }
            Self::FirstEvent { expected, found } if found < expected => {
                "the epoch begins too early: check the directory's name, and compare its first events with the \
                 previous epoch; `salvage` puts each event into its epoch"
            }
            // Only a flat log, which becomes epoch 0, can be chopped within a data file.
            Self::FirstEvent { expected: 2.., .. } => {
                "check the directory's name, and look for the epoch's first events in backups"
            }
            Self::FirstEvent { .. } => {
                "start from a snapshot or rock of an event in the log, or look for the older part, which was chopped"
            }
            Self::Gap { .. } | Self::Count { .. } | Self::EpochStart { .. } | Self::EmptyEpoch => {
                "look for the missing events in backups and in .urb/log/chop, or start after them from a snapshot"
            }
            Self::SalvageLoss { .. } | Self::SalvageEnd { .. } => {
                "look for the loss in backups of the original; if you accept it, remove .urb/log/salvage.txt"
            }
            Self::NoEpoch => "look for the epochs in backups: directories 0i<number> in .urb/log",
            Self::Life { .. } => "restore the first epoch from a backup",
            Self::Event { .. } | Self::Job { .. } => {
                "restore the event from a backup; a replay stops before it, unless it starts from a later snapshot"
            }
            Self::ZeroPages { .. } => {
                "restore the event from a backup; `verify --replay` shows whether the zeros belong to it"
            }
            Self::MugZero { .. } | Self::Date { .. } => "nothing, if a replay gives the recorded mugs",
            Self::SameEpoch { .. } => {
                "keep both; `salvage` merges all their events into one log; then move one of them out of .urb/log"
            }
            Self::EpochIsFile => "move it out of .urb/log",
            Self::Leftover { what } if *what == OLD_CHOP || *what == OWN_CHOP => {
                "keep it, or a backup of it: only it has these events; `salvage` merges all events into one log"
            }
            Self::FlatAndEpochs => "compare both, and back up both before any Vere starts",
            Self::Migrating => "run `migrate` to finish it",
            Self::Leftover { .. } => "nothing; you can remove it after the pier has run again",
            Self::SnapshotPatch => {
                "keep control.bin and memory.bin with the snapshot: the runtime will finish the save"
            }
        }
    }
}

/// A directory of an old runtime with chopped events.
pub(crate) const OLD_CHOP: &str = "a chop by Vere 2.x, with older events";
/// A directory of our own interrupted chop.
pub(crate) const OWN_CHOP: &str = "an interrupted chop, with older events";
const NOTHING: &str = "nothing";

impl Finding {
    /// How serious the finding is.
    pub fn severity(&self) -> Severity {
        self.problem.severity()
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.problem)
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Damage => "damage",
        })
    }
}
