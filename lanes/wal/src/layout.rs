//! The log's layout on disk must not affect the replay.

use samestep_lanes_scenario::Scenario;
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};
use samestep_wal::{FileName, Index, Wal};

use super::image::Image;
use super::{append, put_hard_state, record_contents, rotating_every};

/// Prunes, closes, opens and appends, several times.
pub(crate) const PRUNE_REOPEN_APPEND: Scenario = Scenario {
    name: "wal/prune-reopen-append",
    about: "prunes, closes, opens and appends five times: indices continue, and the hard state outlives its segment",
    run: prune_reopen_append,
};

/// The same records in 1, 11 and 101 segments.
pub(crate) const SEGMENT_COUNTS: Scenario = Scenario {
    name: "wal/segment-counts",
    about: "the same 200 records in 1, 11 and 101 segments have the same replay",
    run: segment_counts,
};

/// Deleted, truncated, outdated and corrupt sidecar files.
pub(crate) const SIDECAR_CORRUPTION_FULL: Scenario = Scenario {
    name: "wal/sidecar-damage-full",
    about: "wal/sidecar-damage with each sidecar instead of the first",
    run: |context, transcript| sidecar_corruption(context, transcript, usize::MAX),
};

/// The same for the first sidecar only.
pub(crate) const SIDECAR_CORRUPTION: Scenario = Scenario {
    name: "wal/sidecar-damage",
    about: "deleted, truncated, emptied, swapped, outdated and corrupt sidecars do not change the content of the log",
    run: |context, transcript| sidecar_corruption(context, transcript, 1),
};

fn prune_reopen_append(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let dir = context.scratch().join("log");
    for round in 0..5_u64 {
        let (mut wal, _) = Wal::open(&dir, rotating_every(3))?;
        let next = wal.next_index().get();
        if round == 0 {
            put_hard_state(&mut wal, 0, 1, b"the only vote")?;
        }
        for index in next..next + 7 {
            append(&mut wal, index, round + 1, format!("round {round} entry {index}").as_bytes())?;
        }
        wal.prune_through(Index::new(next + 2))?;
        transcript.event(&Event::new("round").field("number", round).field("first-after-prune", next + 3));
        record_contents(&mut wal, transcript)?;
        let first = wal.first_index().map(Index::get);
        if first != Some(next + 3) {
            return Err(LaneError::failed(format!("the first index is {first:?}, not {}", next + 3)));
        }
        wal.close()?;
    }
    Ok(())
}

// This log is in memory, so the lane does not wait for syncs. Other lanes use a real directory.
fn segment_counts(_: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let mut recorded: Option<Transcript> = None;
    // 200 entries and one hard state, which counts as an append.
    for (appends, segments) in [(1000, 1), (20, 11), (2, 101)] {
        let image = Image::default();
        let (mut wal, _) = Wal::open_on(image.handle(), rotating_every(appends))?;
        put_hard_state(&mut wal, 1, 1, b"vote")?;
        for index in 1..=200 {
            append(&mut wal, index, 1 + index / 50, format!("entry {index}").as_bytes())?;
        }
        if wal.segment_count() != segments {
            let found = wal.segment_count();
            return Err(LaneError::failed(format!("{found} segments instead of {segments}")));
        }
        wal.close()?;
        let (mut wal, _) = Wal::open_on(image.handle(), rotating_every(appends))?;
        let mut this = Transcript::new();
        record_contents(&mut wal, &mut this)?;
        match &recorded {
            Some(recorded) if recorded.text() != this.text() => {
                return Err(LaneError::failed(format!(
                    "{segments} segments have another replay than 1 segment"
                )));
            }
            _ => recorded = Some(this),
        }
    }
    recorded.iter().flat_map(Transcript::lines).for_each(|line| transcript.line(line));
    Ok(())
}

fn sidecar_corruption(
    _: &LaneContext,
    transcript: &mut Transcript,
    files_max: usize,
) -> Result<(), LaneError> {
    let image = Image::default();
    let (mut wal, _) = Wal::open_on(image.handle(), rotating_every(4))?;
    for index in 1..=30 {
        append(&mut wal, index, 1, format!("entry {index}").as_bytes())?;
    }
    wal.close()?;
    let is_sidecar = |file: &FileName| matches!(file, FileName::Sidecar(_));
    let sidecars: Vec<_> = image.names().into_iter().filter(is_sidecar).collect();
    if sidecars.len() < 7 {
        return Err(LaneError::failed(format!("{} sidecars: there is nothing to corrupt", sidecars.len())));
    }
    let originals: Vec<_> = sidecars.iter().map(|file| image.bytes(*file)).collect();
    read_all(&image, "whole", transcript)?;
    for (&file, bytes) in sidecars.iter().zip(&originals).take(files_max) {
        image.remove(file);
        read_all(&image, "deleted", transcript)?;
        for cut in [0, 1, bytes.len() / 2, bytes.len() - 1] {
            image.put(file, &bytes[..cut]);
            read_all(&image, "cut", transcript)?;
        }
        for at in (0..bytes.len()).step_by(5) {
            image.put(file, bytes);
            image.flip(file, at, 0x10);
            read_all(&image, "flipped", transcript)?;
        }
        image.put(file, bytes);
    }
    // Each segment gets the sidecar of the one before it, which is valid in itself.
    for (&file, bytes) in sidecars.iter().skip(1).zip(&originals) {
        image.put(file, bytes);
    }
    read_all(&image, "of another segment", transcript)
}

/// Opens the log, reads every entry by its index and by replay, and writes the digest of both.
fn read_all(image: &Image, sidecars: &str, transcript: &mut Transcript) -> Result<(), LaneError> {
    let (mut wal, _) = Wal::open_on(image.handle(), rotating_every(4))?;
    let mut seen = Transcript::new();
    record_contents(&mut wal, &mut seen)?;
    for index in 1..=30 {
        let entry = wal.read(Index::new(index))?;
        seen.event(&Event::new("read").field("index", entry.index).bytes("payload", &entry.payload));
    }
    wal.close()?;
    transcript.event(&Event::new("sidecars").field("are", sidecars).field("digest", seen.digest()));
    Ok(())
}
