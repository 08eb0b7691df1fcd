//! Errors of opening and reading a data file.

use std::fmt;
use std::io;

/// Why a data file could not be opened. The file is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The file does not exist or cannot be read.
    #[error("the file cannot be read")]
    Io(#[from] io::Error),
    /// The file is empty. This is an error, because LMDB would create a new database in the file and hide the
    /// loss.
    #[error("the file has 0 bytes, but a data file has at least two pages: restore it from a copy")]
    Empty,
    /// A meta page is corrupt. If the other one is valid,
    /// [`MetaChoice::Surviving`](crate::MetaChoice::Surviving) opens the file for salvaging.
    #[error("meta page {page} is corrupt: {problem}; restore the file from a copy, or salvage what is left")]
    Meta {
        /// The meta page, 0 or 1.
        page: u8,
        /// The problem with the meta page.
        problem: MetaProblem,
    },
    /// A newer LMDB wrote the file, in an unknown format. This is not corruption.
    #[error(
        "a newer LMDB wrote the file, in data version {found}, but this program reads only version 1; the file is not \
         damaged: {CONVERSION}"
    )]
    NewerVersion {
        /// The format version in the file.
        found: u32,
    },
    /// LMDB wrote the file on a host with another word size or byte order. This is not corruption.
    #[error(
        "LMDB wrote the file on a {platform} host, but this program reads only files of 64-bit little-endian hosts; \
         the file is not damaged: {CONVERSION}"
    )]
    OtherPlatform {
        /// The word size and the byte order, such as `32-bit little-endian`.
        platform: &'static str,
    },
    /// The file ends before the last page in use. With LMDB, reading a missing page would kill the process (SIGBUS).
    #[error(
        "the file has {found_bytes} bytes, but pages up to byte {needed_bytes} are in use: \
         restore it from a copy, or salvage what is left"
    )]
    Truncated {
        /// The length of the file, in bytes.
        found_bytes: u64,
        /// The length that the file needs for the last page in use, in bytes.
        needed_bytes: u64,
    },
}

/// `mdb_load` 0.9.35 drops the flags of the first table in its input, so an empty table goes first.
const CONVERSION: &str = "copy its named tables to an empty directory with \
    `(mdb_dump OLD | grep -v '^ '; mdb_dump -a OLD) | mdb_load NEW`, where `mdb_dump` is of the LMDB that wrote the \
    file, and `mdb_load` of LMDB 0.9 on this host";

/// The problem with a meta page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MetaProblem {
    /// The file ends before the end of the meta page. If meta page 0 is corrupt, this can also mean that meta page 1
    /// was not found, because its offset depends on the page size in page 0.
    #[error("the page is missing or incomplete")]
    Missing,
    /// The file is not an LMDB file, or a host with another byte order wrote it.
    #[error("the magic number is {found:#010x}, but must be 0xbeefc0de")]
    Magic {
        /// The number in the file, instead of the magic number.
        found: u32,
    },
    /// An unknown version of LMDB wrote the file.
    #[error("the data version is {found}, but must be 1")]
    Version {
        /// The format version in the meta page.
        found: u32,
    },
    /// The page header contains a wrong page number, or lacks the flags of a meta page.
    #[error(
        "its header has page number {number} and flags {flags:#06x}, but must have its own number and flags 0x0008"
    )]
    Header {
        /// The page number in the header.
        number: u64,
        /// The flags in the header. The flags of a meta page are 0x0008.
        flags: u16,
    },
    /// The page size is not a power of two from 256 to 65536, or differs between the meta pages.
    #[error("the page size is {found}, but must be a power of two up to 65536, and equal in both meta pages")]
    PageBytes {
        /// The page size in the meta page, in bytes.
        found: u32,
    },
    /// The number of the last page is 0, or too large for LMDB.
    #[error("the number of the last page is {found}, but must be from 1 to 281474976710655")]
    LastPage {
        /// The number of the last page, according to the meta page.
        found: u64,
    },
    /// The meta page describes a tree that cannot exist, for example one with entries and no root page.
    #[error("{problem}")]
    Tree {
        /// The problem with the description.
        problem: PageProblem,
    },
}

/// The problem with a page or with an entry in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PageProblem {
    /// The [`TreeRecord`](crate::TreeRecord) of a table is invalid, for example because it counts entries but
    /// lacks a root page.
    #[error("the record of a table is invalid: its root page, depth and counts do not match")]
    Record,
    /// An entry refers to a meta page, or to a page that does not exist in the file.
    #[error("an entry refers to a meta page, or to a page that the file does not have")]
    Outside,
    /// The page is of the wrong kind, for example a leaf instead of a branch. The flags of a zeroed page are 0.
    #[error("the page has flags {flags:#06x}, but its position in the tree requires another kind of page")]
    Kind {
        /// The flags of the page.
        flags: u16,
    },
    /// The page header contains the number of another page.
    #[error("its header has the number of another page, {found}")]
    Number {
        /// The number in the header.
        found: u64,
    },
    /// The page header contains invalid bounds for the free space on the page, or the entries do not fill the
    /// rest of it.
    #[error("its header has invalid bounds for the free space on the page")]
    Bounds,
    /// An entry extends past the end of the page, or the length of its key is invalid for the table.
    #[error("entry {at} extends past the end of the page, or its key has an invalid length")]
    Node {
        /// The index of the entry on its page, from 0.
        at: usize,
    },
    /// A key is not greater than the previous key, or not less than the next one. The previous and the next key can be
    /// on other pages.
    ///
    /// The page is not necessarily corrupt: a program can set a custom comparator for a table, and LMDB does
    /// not record that in the file.
    #[error(
        "the key of entry {at} is out of order: keys must ascend, unless the table has its own comparator"
    )]
    Order {
        /// The index of the entry on its page, from 0.
        at: usize,
    },
    /// The number of pages of an overflow value is too small for the length of the value.
    #[error("a value of {value_bytes} bytes has a wrong number of pages, {pages}")]
    Overflow {
        /// The length of the value, in bytes.
        value_bytes: u32,
        /// The number of pages, according to the header of the first one.
        pages: u32,
    },
    /// The page is referenced by two trees, or twice within one tree.
    #[error("the page is used in two places")]
    Shared,
    /// The page is listed as free, but is in use or listed twice. A writer could overwrite data on the page.
    #[error("the page is listed as free, but is in use or listed twice")]
    Free,
    /// The table's [`TreeRecord`](crate::TreeRecord) records a wrong number of branch, leaf or overflow
    /// pages.
    #[error("the table's record states a wrong number of branch, leaf or overflow pages")]
    Counts,
    /// The table's [`TreeRecord`](crate::TreeRecord) records a wrong number of entries.
    #[error("the table has {found} entries, but its record counts {expected}")]
    Entries {
        /// Number of entries on the pages of the table.
        found: u64,
        /// Number of entries according to the record.
        expected: u64,
    },
    /// An entry carries flags that LMDB never sets in such a table.
    #[error("entry {at} has flags {flags:#06x}, which LMDB never sets in this table")]
    EntryFlags {
        /// The index of the entry on its page, from 0.
        at: usize,
        /// The flags of the entry.
        flags: u16,
    },
    /// A meta page gives the unnamed table, or the tree of free pages, flags that LMDB never sets there.
    #[error("the meta page has the table flags {flags:#06x}, which LMDB never sets there")]
    TableFlags {
        /// The flags of the table.
        flags: u16,
    },
    /// A free list contains an invalid transaction id or count, or its page numbers are not in descending
    /// order.
    #[error("a list of free pages has an invalid transaction, count or order")]
    FreeList,
    /// The transaction id of a meta page is inconsistent. Transaction n must be in meta page n modulo 2, and
    /// the ids in the two meta pages must be consecutive.
    #[error("the meta page has transaction {found}, which does not fit its number or the other meta page")]
    Transaction {
        /// The transaction id in the meta page.
        found: u64,
    },
}

impl PageProblem {
    /// The words between a page and this problem in a message.
    pub(crate) fn verdict(self) -> &'static str {
        if matches!(self, Self::Order { .. }) { "may be corrupt" } else { "is corrupt" }
    }
}

/// Why a page or an entry could not be read. After an error, a reader does not advance: the next call tries
/// the same entry again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The device reported an error, or the file was truncated after it was opened.
    #[error("page {page} cannot be read: check the disk, and whether the file was truncated")]
    Io {
        /// The page that cannot be read, or the first of several pages.
        page: u64,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A page is corrupt, so the entries on the page and on the pages below it cannot be read.
    /// [`Events::skip_damage`](crate::Events::skip_damage) continues after them.
    #[error("page {page} {}: {problem}; lost: {lost}", problem.verdict())]
    Damaged {
        /// The corrupt page.
        page: u64,
        /// The problem with the page.
        problem: PageProblem,
        /// The entries that cannot be read.
        lost: Lost,
    },
    /// A value is longer than [`Limits::value_bytes_max`](crate::Limits::value_bytes_max).
    #[error(
        "a value has {value_bytes} bytes, more than `value_bytes_max` ({limit_bytes}): raise that limit to read the value"
    )]
    TooLong {
        /// The length of the value, in bytes.
        value_bytes: u64,
        /// The limit, in bytes.
        limit_bytes: u64,
    },
    /// The table cannot be an event log: it allows duplicate keys, or the keys are not numbers.
    #[error(
        "the table has flags {flags:#06x}, so it is not an event log: choose a table with integer keys and no duplicates"
    )]
    Flags {
        /// LMDB's flags of the table.
        flags: u16,
    },
    /// A writer committed two or more transactions since the file was opened, so it may have reused the pages
    /// of that state. This is not corruption. Open the file again.
    #[error("the file has changed while it was read: try again, or stop its writer first")]
    Changed,
    /// The table of events of a pier lacks LMDB's flag for integer keys, so LMDB sorts the events by their
    /// least significant byte first. `mdb_load` 0.9.35 drops that flag. [`page_scan`](crate::page_scan) still
    /// finds the events.
    #[error(
        "the table of events lacks the flag for integer keys, as after `mdb_load`: `salvage` restores the flag"
    )]
    NoIntegerKeys,
}

/// The entries that cannot be read because a page is corrupt.
///
/// The range comes from the keys on the pages around the corrupt one. So it can include numbers that no event had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lost {
    /// The first event that may be lost. `None` if all events from the start of the table may be lost.
    pub first: Option<u64>,
    /// The last event that may be lost. `None` if all events up to the end of the table may be lost.
    pub last: Option<u64>,
    /// Whether the table holds events. If not, or if that is unknown, `first` and `last` are `None`.
    pub is_events: bool,
}

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.is_events, self.first, self.last) {
            (false, ..) => f.write_str("a table, or entries without a known event number"),
            (true, Some(first), Some(last)) if first == last => write!(f, "event {first}"),
            (true, Some(first), Some(last)) => write!(f, "events {first} to {last}"),
            (true, Some(first), None) => write!(f, "event {first} and all later events"),
            (true, None, Some(last)) => write!(f, "all events up to {last}"),
            (true, None, None) => f.write_str("all events of the table"),
        }
    }
}
