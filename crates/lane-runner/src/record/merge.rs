//! Merges the records of all shards into one.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use crate::plan::shard::Shard;
use crate::record::{FORMAT, LaneRecord, Record};
use crate::suite::is_lane_name;

/// Reads the JSON report of a shard.
pub(crate) fn read(path: &Path) -> Result<Record, MergeError> {
    let failed = |source| MergeError::Read { path: path.to_owned(), source };
    let mut text = String::new();
    let file = File::open(path).map_err(failed)?;
    file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text).map_err(failed)?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(MergeError::TooLong { path: path.to_owned() });
    }
    let malformed = |source| MergeError::Malformed { path: path.to_owned(), source };
    let record: Record = serde_json::from_str(&text).map_err(malformed)?;
    match record.lanes.iter().find(|lane| !lane.tally.is_sound()) {
        _ if record.format != FORMAT => {
            Err(MergeError::OtherFormat { path: path.to_owned(), format: record.format })
        }
        _ if record.shard.is_none() => Err(MergeError::Whole { path: path.to_owned() }),
        Some(lane) => Err(MergeError::Unsound { path: path.to_owned(), lane: lane.name.clone() }),
        // The names become paths of kept files. A missing lane has no files, and any name that a lock file allows.
        None => match record.lanes.iter().find(|lane| lane.missing.is_none() && !is_lane_name(&lane.name)) {
            Some(lane) => Err(MergeError::BadName { path: path.to_owned(), lane: lane.name.clone() }),
            None => Ok(record),
        },
    }
}

/// Merges the records of all shards of a check, in any order.
pub(crate) fn merge(mut records: Vec<Record>) -> Result<Record, MergeError> {
    records.sort_by_key(|record| record.shard.map(Shard::number));
    let shards: Vec<_> = records.iter().filter_map(|record| record.shard).collect();
    let count = shards.first().ok_or(MergeError::Nothing)?.count();
    if shards.iter().any(|shard| shard.count() != count) {
        return Err(MergeError::Differ { what: "the number of shards" });
    }
    if let Some(twin) = shards.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(MergeError::Twice { number: twin[0].number() });
    }
    if let Some(number) = (1..=count).find(|number| !shards.iter().any(|shard| shard.number() == *number)) {
        return Err(MergeError::Missing { number, count });
    }
    let mut records = records.into_iter();
    let mut merged = records.next().expect("a merge must have at least one report");
    merged.shard = None;
    for record in records {
        absorb(&mut merged, record)?;
    }
    let complete = (0..merged.iterations).collect::<Vec<_>>();
    if merged.variations() != complete {
        return Err(MergeError::Differ { what: "the iterations of each shard" });
    }
    Ok(merged)
}

fn absorb(merged: &mut Record, record: Record) -> Result<(), MergeError> {
    let pairs = [
        (merged.iterations == record.iterations, "the number of iterations"),
        (merged.skips == record.skips, "whether a lane may be skipped"),
        (merged.repeated == record.repeated, "whether single iterations are repeated"),
        (
            merged.lanes.iter().map(header).eq(record.lanes.iter().map(header)),
            "the lanes, their seeds or the lock file",
        ),
    ];
    if let Some((_, what)) = pairs.into_iter().find(|(is_equal, _)| !is_equal) {
        return Err(MergeError::Differ { what });
    }
    merged.parts.extend(record.parts);
    for (lane, other) in merged.lanes.iter_mut().zip(record.lanes) {
        lane.tally.absorb(other.tally);
    }
    Ok(())
}

/// The values that must be equal in all shards.
fn header(lane: &LaneRecord) -> impl PartialEq + '_ {
    (&lane.name, lane.seed, lane.locked, lane.missing, lane.tally.expectation())
}

/// The reports cannot be merged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MergeError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The file is too long to be the report of a shard.
    #[error("{} has more than {FILE_BYTES_MAX} bytes: it is not the report of a shard", path.display())]
    TooLong { path: PathBuf },
    #[error("{} is not a JSON report: pass files of `--report FILE.json`", path.display())]
    Malformed { path: PathBuf, source: serde_json::Error },
    /// Another version of the program wrote the report. Merge with that version.
    #[error(
        "{} has the format {format:?}, but this program reads {FORMAT:?}: merge with the version that wrote the report",
        path.display()
    )]
    OtherFormat { path: PathBuf, format: String },
    /// The report is that of a whole check, which needs no merge.
    #[error(
        "{} is the report of a whole check, which needs no merge: pass reports of `--shard i/n --report FILE.json`",
        path.display()
    )]
    Whole { path: PathBuf },
    /// The report was changed or corrupt. Copy it again, or run that shard again.
    #[error(
        "{} is corrupt: the transcripts of {lane} do not match their digests; copy the file again, or repeat the shard",
        path.display()
    )]
    Unsound { path: PathBuf, lane: String },
    /// The report was changed or corrupt. Copy it again, or run that shard again.
    #[error(
        "{} is corrupt: {lane:?} is not the name of a lane; copy the file again, or repeat the shard",
        path.display()
    )]
    BadName { path: PathBuf, lane: String },
    #[error("there is no report to merge: pass the JSON reports of all shards")]
    Nothing,
    /// The report of a shard is missing. Run this shard or copy its report: an incomplete check proves nothing.
    #[error("the report of shard {number}/{count} is missing: pass the reports of all shards")]
    Missing { number: u32, count: u32 },
    #[error("two of the reports are of shard {number}: pass only one of them")]
    Twice { number: u32 },
    /// The reports are from different checks. Run all shards with the same program, lock file and arguments.
    #[error("the reports disagree on {what}: run all shards with the same program, lock file and arguments")]
    Differ { what: &'static str },
}

/// Ten times the size for a hundred lanes of ten thousand lines each.
const FILE_BYTES_MAX: u64 = 1 << 30;
