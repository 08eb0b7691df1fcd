//! The rows: each names its work, its engines and its baseline.

use crate::engines::Engine::{self, *};

/// One measurement, made for several engines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    /// Description of the work of the first engine, the baseline.
    pub(crate) baseline: &'static str,
    /// The engines to compare. The first one is the baseline.
    pub(crate) engines: &'static [Engine],
    pub(crate) work: Work,
    pub(crate) writers: usize,
    /// Number of appends that one writer keeps in flight.
    pub(crate) in_flight: usize,
    pub(crate) payload_bytes: usize,
    /// Number of records of all writers together.
    pub(crate) records: u64,
    /// Capacity of one segment or file of the log.
    pub(crate) segment_bytes: u64,
    /// Maximum number of rounds. Low for rows in which each round writes gigabytes again.
    pub(crate) rounds_max: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Append records, each of them durable or none of them synced.
    Append(Durability),
    /// Append durable records through several segments, while another thread prunes the log.
    Prune,
    /// Open a log that is in the page cache, then read and verify every record.
    Replay,
    /// Open a log that its last user left in this state.
    Open(Shutdown),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Durability {
    /// Each append returns when its record is durable.
    Synced,
    /// Appends are not synced. The last buffered records are written to the operating system at the end.
    Unsynced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
    Closed,
    /// The process exited without closing the log. The last [`TAIL_RECORDS`] records were written but not synced.
    Killed,
}

impl Row {
    /// Finds a row by its name, in full size or quick.
    pub(crate) fn find(name: &str, quick: bool) -> Option<Self> {
        ROWS.iter().find(|row| row.name == name).map(|row| if quick { row.quick() } else { *row })
    }

    /// The same row with sizes that take almost no time.
    pub(crate) fn quick(self) -> Self {
        let records = match self.work {
            Work::Append(Durability::Synced) => 4 * (self.writers * self.in_flight) as u64,
            Work::Prune => 64,
            Work::Append(Durability::Unsynced) | Work::Replay => 30_000,
            Work::Open(_) => self.records / 256,
        };
        Self { records, segment_bytes: 4 << 20, rounds_max: 1, ..self }
    }

    /// Number of records between two prunes, which is also the number that a prune keeps.
    pub(crate) fn records_per_prune(&self) -> u64 {
        (self.records / 16).max(1)
    }

    /// Number of records that are pruned at the end.
    pub(crate) fn pruned_records(&self) -> u64 {
        let step = self.records_per_prune();
        if self.work == Work::Prune { (self.records / step).saturating_sub(1) * step } else { 0 }
    }

    /// Total payload of the log, in bytes.
    pub(crate) fn payload_total(&self) -> u64 {
        self.records * self.payload_bytes as u64
    }

    /// Whether the appends need several segments, so that rotations are part of the measured time.
    pub(crate) fn rolls(&self) -> bool {
        // No engine here adds more than 64 bytes per record, except walrus, whose files have a fixed size anyway.
        self.records * (self.payload_bytes as u64 + 64) > self.segment_bytes
    }
}

/// Prints all rows, for the command `rows`.
pub(crate) fn print() {
    for row in ROWS {
        println!("{:<20} {}", row.name, row.title);
        println!("{:<20}   baseline: {}", "", row.baseline);
        let engines: Vec<String> = row.engines[1..].iter().map(ToString::to_string).collect();
        println!("{:<20}   beside it: {}", "", engines.join(", "));
    }
}

/// Number of records after the last sync of a log whose process is killed.
pub(crate) const TAIL_RECORDS: u64 = 1000;

const SYNCED: Work = Work::Append(Durability::Synced);
const UNSYNCED: Work = Work::Append(Durability::Unsynced);
const SEGMENT: u64 = 64 << 20;

/// All rows, in the order in which they run.
pub(crate) const ROWS: &[Row] = &[
    Row {
        name: "synced-256",
        title: "1 writer, 256 B, each append durable",
        baseline: "write + fdatasync inside a zero-filled file",
        engines: &[Baseline, BaselineGrowing, Ours, RaftEngine, Okaywal, Walrus],
        work: SYNCED,
        writers: 1,
        in_flight: 1,
        payload_bytes: 256,
        records: 3000,
        segment_bytes: SEGMENT,
        rounds_max: 100,
    },
    Row {
        name: "synced-4k",
        title: "1 writer, 4 KiB, each append durable",
        baseline: "write + fdatasync inside a zero-filled file",
        engines: &[Baseline, BaselineGrowing, Ours, RaftEngine, Okaywal, Walrus],
        work: SYNCED,
        writers: 1,
        in_flight: 1,
        payload_bytes: 4096,
        records: 3000,
        segment_bytes: SEGMENT,
        rounds_max: 100,
    },
    Row {
        name: "pruning-256",
        title: "1 writer, 256 B, each append durable, through segments of 64 MiB that another thread prunes",
        baseline: "write + fdatasync inside one zero-filled file, without rotation or pruning",
        engines: &[Baseline, Ours, RaftEngine],
        work: Work::Prune,
        writers: 1,
        in_flight: 1,
        payload_bytes: 256,
        records: 560_000,
        segment_bytes: SEGMENT,
        rounds_max: 3,
    },
    Row {
        name: "pruning-4k",
        title: "1 writer, 4 KiB, each append durable, through segments of 64 MiB that another thread prunes",
        baseline: "write + fdatasync inside one zero-filled file, without rotation or pruning",
        engines: &[Baseline, Ours, RaftEngine],
        work: Work::Prune,
        writers: 1,
        in_flight: 1,
        payload_bytes: 4096,
        records: 80_000,
        segment_bytes: SEGMENT,
        rounds_max: 100,
    },
    Row {
        name: "synced-256-x8",
        title: "8 writers in closed loops, 256 B, each append durable",
        baseline: "one thread: 8 records in one write + fdatasync, zero-filled file",
        engines: &[Baseline, BaselineThreads, Ours, OursGroup, RaftEngine, Okaywal, Walrus],
        work: SYNCED,
        writers: 8,
        in_flight: 1,
        payload_bytes: 256,
        records: 24_000,
        segment_bytes: SEGMENT,
        rounds_max: 100,
    },
    Row {
        name: "synced-256-x64",
        title: "64 writers in closed loops, 256 B, each append durable",
        baseline: "one thread: 64 records in one write + fdatasync, zero-filled file",
        engines: &[Baseline, BaselineThreads, Ours, OursGroup, RaftEngine, Okaywal, Walrus],
        work: SYNCED,
        writers: 64,
        in_flight: 1,
        payload_bytes: 256,
        records: 32_000,
        segment_bytes: SEGMENT,
        rounds_max: 100,
    },
    Row {
        name: "synced-256-flight64",
        title: "1 writer with 64 appends of 256 B in flight, each durable",
        baseline: "64 records in one write + fdatasync inside a zero-filled file",
        engines: &[Baseline, Ours, OursTasks, RaftEngine, Okaywal, Walrus],
        work: SYNCED,
        writers: 1,
        in_flight: 64,
        payload_bytes: 256,
        records: 64_000,
        segment_bytes: SEGMENT,
        rounds_max: 100,
    },
    Row {
        name: "unsynced-256",
        title: "1 writer, 256 B, no sync, all in one segment that is there before the clock starts",
        baseline: "crc32 + memcpy into a buffer, 64 KiB writes inside a zero-filled file",
        engines: &[Baseline, BaselineGrowing, Ours, RaftEngine, Okaywal, Walrus],
        work: UNSYNCED,
        writers: 1,
        in_flight: 1,
        payload_bytes: 256,
        records: 1_000_000,
        segment_bytes: 512 << 20,
        rounds_max: 100,
    },
    Row {
        name: "unsynced-256-rolling",
        title: "1 writer, 256 B, no sync, through segments of 64 MiB: rotations are inside the time",
        baseline: "crc32 + memcpy, 64 KiB writes to growing files of 64 MiB, fdatasync at the end of each",
        engines: &[Baseline, Ours, RaftEngine, Walrus],
        work: UNSYNCED,
        writers: 1,
        in_flight: 1,
        payload_bytes: 256,
        records: 1_000_000,
        segment_bytes: SEGMENT,
        rounds_max: 100,
    },
    Row {
        name: "replay-256",
        title: "open and read 1 M records of 256 B, verified, page cache warm, 64 MiB segments",
        baseline: "1 MiB reads + crc32 of each payload, 8 bytes of header a record",
        engines: &[Baseline, BaselineFrames, Ours, OursParallel, RaftEngine, Okaywal, Walrus],
        work: Work::Replay,
        writers: 1,
        in_flight: 1,
        payload_bytes: 256,
        records: 1_000_000,
        segment_bytes: SEGMENT,
        rounds_max: 100,
    },
    Row {
        name: "open-256m",
        title: "open a closed log with 256 MiB of payload (256 B records), 64 MiB segments",
        baseline: "open + 4 KiB read + close of each segment",
        engines: &[Baseline, Ours, RaftEngine, Okaywal, Walrus],
        work: Work::Open(Shutdown::Closed),
        writers: 1,
        in_flight: 1,
        payload_bytes: 256,
        records: 1 << 20,
        segment_bytes: SEGMENT,
        rounds_max: 100,
    },
    Row {
        name: "open-2g",
        title: "open a closed log with 2 GiB of payload (256 B records), 64 MiB segments",
        baseline: "open + 4 KiB read + close of each segment",
        engines: &[Baseline, Ours, RaftEngine, Okaywal, Walrus],
        work: Work::Open(Shutdown::Closed),
        writers: 1,
        in_flight: 1,
        payload_bytes: 256,
        records: 8 << 20,
        segment_bytes: SEGMENT,
        rounds_max: 100,
    },
    Row {
        name: "open-2g-killed",
        title: "the same log after its process was killed, 1000 records after the last sync",
        baseline: "open + 4 KiB read + close of each segment",
        engines: &[Baseline, Ours, RaftEngine, Okaywal, Walrus],
        work: Work::Open(Shutdown::Killed),
        writers: 1,
        in_flight: 1,
        payload_bytes: 256,
        records: 8 << 20,
        segment_bytes: SEGMENT,
        rounds_max: 2,
    },
];
