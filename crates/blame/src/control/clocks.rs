//! Records the clock readings of a real run, and replays them.
//!
//! A clock that stood still would break each loop that waits for a time. With replayed readings, such a loop has as many
//! iterations as in the recording.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use crate::control::{Draw, sys};
use crate::plan::{Mode, Plan, mix};

/// The readings of all clocks, in nanoseconds.
pub(super) struct Clocks {
    /// The readings of the recording, by site and thread.
    readings: BTreeMap<(u64, u64), Vec<i64>>,
    /// The monotonic clock at the start of the recording.
    recording_start: i64,
    /// The time from the start of the recording to the start of this process.
    age: i64,
    /// The sums of the delays so far: for the wall clock, and for all other clocks.
    wall_delay: i64,
    other_delay: i64,
}

impl Clocks {
    pub(super) fn recording() -> Self {
        let recording_start = sys::real_clock(libc::CLOCK_MONOTONIC).unwrap_or_default();
        Self { readings: BTreeMap::new(), recording_start, age: 0, wall_delay: 0, other_delay: 0 }
    }

    pub(super) fn replaying(directory: &Path) -> io::Result<Self> {
        let (recording_start, readings): (i64, Vec<_>) =
            serde_json::from_slice(&fs::read(directory.join(FILE))?)?;
        let own = Self::recording();
        let age = own.recording_start - recording_start;
        Ok(Self { readings: readings.into_iter().collect(), recording_start, age, ..own })
    }

    pub(super) fn save(&self, directory: &Path) -> io::Result<()> {
        let readings: Vec<_> = self.readings.iter().collect();
        fs::write(directory.join(FILE), serde_json::to_vec(&(self.recording_start, readings))?)
    }

    /// The reading that `draw` gets from `clock`, given the real one.
    pub(super) fn read(&mut self, plan: &Plan, draw: Draw, clock: i32, real: i64) -> i64 {
        let is_wall = matches!(clock, libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE | libc::CLOCK_TAI);
        // Programs measure timeouts with the other clocks, so only the wall clock may stand still.
        let draw = if plan.is_uniform && is_wall { Draw { thread: 0, number: 0, ..draw } } else { draw };
        let series = self.readings.entry((draw.site, draw.thread)).or_default();
        if plan.is_recording && series.len() == draw.number && draw.number < READINGS_MAX {
            series.push(real);
        }
        let is_cpu_time =
            matches!(clock, ..0 | libc::CLOCK_PROCESS_CPUTIME_ID | libc::CLOCK_THREAD_CPUTIME_ID);
        let live = if is_cpu_time { real } else { real - self.age };
        let fixed = series.get(draw.number).copied().unwrap_or(live);

        let step = step(plan.variant, draw, is_wall);
        if plan.is_uniform && is_wall {
            // A delay would depend on the order of the threads.
            return fixed + if matches!(draw.mode, Mode::Varied | Mode::DelayBefore) { step } else { 0 };
        }
        let delay = if is_wall { &mut self.wall_delay } else { &mut self.other_delay };
        let earlier_delay = *delay;
        if matches!(draw.mode, Mode::DelayBefore | Mode::DelayAfter) {
            *delay += if draw.number < FULL_DELAYS_MAX { step } else { step / 1000 };
        }
        match draw.mode {
            Mode::Fixed | Mode::DelayAfter => fixed + earlier_delay,
            Mode::DelayBefore => fixed + *delay,
            // The shift grows, so that two readings of one site get another distance too.
            Mode::Varied => fixed + step * (1 + i64::try_from(draw.number % 8).unwrap_or_default()),
        }
    }
}

/// The time by which a varied reading is late. It has the size of the differences between real runs: milliseconds in
/// elapsed time, and seconds in the time of day.
fn step(variant: u32, draw: Draw, is_wall: bool) -> i64 {
    let jitter = (mix(draw.site, variant.into()) % JITTER_NANOS_MAX).cast_signed() + 1000;
    jitter + if is_wall { i64::from(1 + variant % 3) * 1_000_000_000 } else { 0 }
}

const FILE: &str = "clocks.json";
const JITTER_NANOS_MAX: u64 = 2_000_000;
/// Later readings of a site on a thread are not fixed.
const READINGS_MAX: usize = 100_000;
/// Later delays of a site are shorter, so that their sum causes no timeout.
const FULL_DELAYS_MAX: usize = 1000;
