//! Single flipped bits.

use samestep_lanes_scenario::{Random, Scenario, record_faults};
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};
use samestep_wal::{FileName, Wal};

use super::history::{Contents, HISTORY, chain, options, perform};
use super::image::Image;

/// Flips every bit of every file.
pub(crate) const BIT_FLIPS: Random = Random(Scenario {
    name: "wal/bit-flips",
    about: "each bit of each file of a closed log is flipped in turn (one per byte of padding): detected, or without effect",
    run: |context, transcript| flip(context, transcript, Choice::Every),
});

/// Flips one bit of each 13th byte.
pub(crate) const BIT_FLIPS_SAMPLED: Scenario = Scenario {
    name: "wal/bit-flips-sampled",
    about: "a random bit of each 13th byte of a closed log is flipped in turn (of each 416th byte of padding): detected, or without effect",
    run: |context, transcript| flip(context, transcript, Choice::Drawn),
};

/// The bits to flip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Choice {
    Every,
    Drawn,
}

fn flip(context: &LaneContext, transcript: &mut Transcript, choice: Choice) -> Result<(), LaneError> {
    let image = Image::default();
    let (wal, _) = Wal::open_on(image.handle(), options())?;
    for step in HISTORY {
        perform(&wal, step).map_err(LaneError::failed)?;
    }
    wal.close()?;
    let whole = open(&image)?;
    let mut flips = 0;
    for file in image.names() {
        // Neighbouring bytes with the same outcome become one line.
        let mut run: Option<(usize, usize, String)> = None;
        for (offset, byte) in image.bytes(file).into_iter().enumerate() {
            let is_padding = byte == 0 && offset % 4096 >= 128;
            if choice == Choice::Drawn && offset % if is_padding { 13 * 32 } else { 13 } != 0 {
                continue;
            }
            let drawn = context.seed().fork(&format!("{file} {offset}")).get() % 8;
            let bits = if is_padding || choice == Choice::Drawn { drawn..drawn + 1 } else { 0..8 };
            let mut outcomes: Vec<String> = Vec::new();
            for bit in bits {
                let outcome = outcome_of(&image, file, offset, 1 << bit, &whole)?;
                flips += 1;
                if !outcomes.contains(&outcome) {
                    outcomes.push(outcome);
                }
            }
            let outcome = outcomes.join("; ");
            match &mut run {
                Some((_, last, of_run)) if *of_run == outcome => *last = offset,
                _ => {
                    record_run(transcript, file, run.replace((offset, offset, outcome)));
                }
            }
        }
        record_run(transcript, file, run);
    }
    record_faults(transcript, [("bit-rot", flips)]);
    Ok(())
}

/// Opens the log with `bits` of one byte flipped. Returns `same`, or the error.
fn outcome_of(
    image: &Image,
    file: FileName,
    offset: usize,
    bits: u8,
    whole: &Contents,
) -> Result<String, LaneError> {
    let flipped = image.snapshot();
    flipped.flip(file, offset, bits);
    match open(&flipped) {
        Ok(found) if found == *whole => Ok("same".to_owned()),
        Ok(found) => {
            let text = format!("{file} byte {offset} ^ {bits:#04x} reads as {found:?}");
            Err(LaneError::failed(text))
        }
        Err(error) => Ok(error.to_string()),
    }
}

/// Opens the log and reads all of it. The log returns an error if it detects corruption.
fn open(image: &Image) -> Result<Contents, LaneError> {
    let (mut wal, _) = Wal::open_on(image.handle(), options()).map_err(chain).map_err(LaneError::failed)?;
    Contents::of(&mut wal)
}

fn record_run(transcript: &mut Transcript, file: FileName, run: Option<(usize, usize, String)>) {
    if let Some((first, last, outcome)) = run {
        let event = Event::new("flip").field("file", file).field("first", first).field("last", last);
        transcript.event(&event.field("outcome", outcome));
    }
}
