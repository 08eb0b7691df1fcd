//! A last write that a crash has torn.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;

use samestep_lanes_scenario::{Random, Scenario};
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};
use samestep_wal::{CommitPolicy, Disk, FileName, OpenError, Options, StdDisk, TailModel, Wal};

use super::faulty::{Counted, Fault, Faulty};
use super::image::Image;
use super::{LOG_ID, append, names, record_contents};

/// Cuts the last segment at every byte, and corrupts every synced byte.
pub(crate) const TORN_TAIL_IMAGES: Scenario = Scenario {
    name: "wal/torn-tail-images",
    about: "the last segment is cut, and corrupted, at every byte: the log keeps all synced records, or returns a typed error",
    run: |_, transcript| torn_tail_images(transcript, 1),
};

/// Cuts and corrupts each 29th byte. Frames are aligned to 8 bytes, so every offset in a frame is hit.
pub(crate) const TORN_TAIL_IMAGES_SAMPLED: Scenario = Scenario {
    name: "wal/torn-tail-images-sampled",
    about: "the last segment is cut, and corrupted, at each 29th byte: the log keeps all synced records, or returns a typed error",
    run: |_, transcript| torn_tail_images(transcript, 29),
};

/// Cuts a real file at random bytes.
pub(crate) const TORN_TAIL_FILE: Random = Random(Scenario {
    name: "wal/torn-tail-file",
    about: "a real file is cut at five random bytes of its unsynced tail: the log keeps the records before the cut and continues",
    run: torn_tail_file,
});

/// Number of entries that are synced before the crash, and of later ones that are only written.
const SYNCED: u64 = 6;
const WRITTEN: u64 = 6;

/// A log that syncs only on request. A crash may leave any content in bytes that are being written.
fn options() -> Options {
    let mut options = Options::create(LOG_ID);
    options.segment_bytes = 8 << 10;
    options.commit = CommitPolicy::NoSync;
    options.tail = TailModel::Evidence;
    options
}

/// Appends entries and syncs them, calls `synced`, appends more without a sync, and crashes.
fn write_and_crash(disk: impl Disk + Send + 'static, synced: impl FnOnce()) -> Result<(), LaneError> {
    let disk = Faulty::new(disk, Counted::Changes, u64::MAX, Fault::Dies);
    let crash = disk.trigger();
    let (mut wal, _) = Wal::open_on(disk, options())?;
    for index in 1..=SYNCED {
        append(&mut wal, index, 1, format!("entry {index} of the torn log").as_bytes())?;
    }
    wal.sync()?;
    synced();
    for index in SYNCED + 1..=SYNCED + WRITTEN {
        append(&mut wal, index, 1, format!("entry {index} of the torn log").as_bytes())?;
    }
    wal.flush()?;
    crash();
    Ok(())
}

fn torn_tail_images(transcript: &mut Transcript, step: usize) -> Result<(), LaneError> {
    let image = Image::default();
    let mut synced_end = 0;
    write_and_crash(image.handle(), || {
        synced_end = image.newest_segment().map_or(0, |newest| end_of(&image.bytes(newest)));
    })?;
    let newest = image.newest_segment().ok_or_else(|| LaneError::failed("there is no segment"))?;
    for cut in (0..=end_of(&image.bytes(newest))).step_by(step) {
        let torn = image.snapshot();
        torn.zero_from(newest, cut);
        let next = open_and_record(&torn, Event::new("cut").field("at", cut), transcript)?;
        // A lower cut removes acknowledged bytes with every trace of them. No crash does that, and no log can detect
        // it.
        let is_lost = cut >= synced_end && next.is_none_or(|next| next <= SYNCED);
        if is_lost {
            return Err(LaneError::failed(format!("a cut at {cut} lost what was synced up to {synced_end}")));
        }
    }
    for at in (0..synced_end).step_by(step) {
        let rotten = image.snapshot();
        rotten.flip(newest, at, 0x04);
        let next = open_and_record(&rotten, Event::new("rot").field("at", at), transcript)?;
        // Later frames prove that these bytes were durable. Corruption outside of a frame may stay unnoticed, because
        // it has no effect.
        if next.is_some_and(|next| next != SYNCED + WRITTEN + 1) {
            return Err(LaneError::failed(format!(
                "corruption at {at}, in synced bytes, was taken for a torn tail"
            )));
        }
    }
    Ok(())
}

/// Opens the log and writes the result. Returns the next index, or `None` if the log reported corruption.
fn open_and_record(
    image: &Image,
    event: Event,
    transcript: &mut Transcript,
) -> Result<Option<u64>, LaneError> {
    match Wal::open_on(image.handle(), options()) {
        Ok((mut wal, report)) => {
            let next = wal.next_index().get();
            let event = event.field("next", next).field("dropped", report.dropped_bytes);
            transcript.event(&event.field("tail", format_args!("{:?}", report.tail)));
            append_and_replay(&mut wal)?;
            Ok(Some(next))
        }
        Err(OpenError::Corrupt(corruption)) => {
            transcript.event(&event.field("damage", corruption));
            Ok(None)
        }
        Err(other) => Err(other.into()),
    }
}

/// Appends an entry to the remaining log, and checks that a replay returns the written entries.
fn append_and_replay<D: Disk>(wal: &mut Wal<D>) -> Result<(), LaneError> {
    let last = wal.next_index().get();
    append(wal, last, 2, b"after the crash")?;
    let (mut next, mut is_right) = (1, true);
    super::replay(wal, |entry| {
        let written = format!("entry {next} of the torn log");
        let expected = if next == last { "after the crash" } else { &written };
        is_right &= entry.index.get() == next && entry.payload == expected.as_bytes();
        next += 1;
    })?;
    if is_right && next == last + 1 {
        return Ok(());
    }
    Err(LaneError::failed(format!("the replay has wrong entries up to {last}, or ended at {next}")))
}

/// Length of the written part of a zero-filled segment.
fn end_of(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

fn torn_tail_file(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    for number in 0..5 {
        let dir = context.scratch().join(format!("log-{number}"));
        write_and_crash(StdDisk::new(&dir), || {})?;
        let newest = names(&dir)?.iter().filter_map(|name| FileName::parse(name)).filter(is_segment).max();
        let path = dir.join(newest.ok_or_else(|| LaneError::failed("there is no segment"))?.to_string());
        let bytes = fs::read(&path)?;
        let written = end_of(&bytes);
        // A random byte in the second half of the unsynced tail.
        let tail = 64 * WRITTEN / 2;
        let cut = written as u64 - context.seed().fork(&number.to_string()).get() % tail;
        let file = OpenOptions::new().write(true).open(&path)?;
        file.write_all_at(&vec![0; bytes.len() - usize::try_from(cut)?], cut)?;
        file.sync_all()?;
        drop(file);

        let (mut wal, report) = Wal::open(&dir, options())?;
        let event = Event::new("fault").field("family", "torn-write").field("at", cut);
        let event = event.field("dropped", report.dropped_bytes);
        transcript.event(&event.field("tail", format_args!("{:?}", report.tail)));
        if wal.next_index().get() <= SYNCED {
            return Err(LaneError::failed(format!("synced entries are lost by a cut at {cut}")));
        }
        append_and_replay(&mut wal)?;
        record_contents(&mut wal, transcript)?;
        wal.close()?;
    }
    Ok(())
}

fn is_segment(file: &FileName) -> bool {
    matches!(file, FileName::Segment(_))
}
