//! The values of the variables that a Compose file varies.
//!
//! Each is a decision on the tape of its run. Unlike other decisions, it also holds in a
//! shared start. So all runs with one start have the same values.

use crate::random::choice::{ChoiceFamily, ChoiceKey, Tape, is_branched};
use crate::random::setup_sites::SETTINGS;
use crate::random::stream::{Stream, scale};

/// The origin of the values. Two runs can share a start only if theirs is equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Settings {
    /// From this seed.
    Drawn(u64),
    Taped(Tape),
}

impl Settings {
    /// The settings of a run with these decisions. If the run draws its decisions and has none of these, `seed` decides.
    pub(crate) fn of(tape: Option<&Tape>, seed: u64) -> Self {
        let Some(tape) = tape.filter(|tape| !is_branched(tape) || tape.keys().any(is_setting)) else {
            return Self::Drawn(seed);
        };
        let changed = tape.iter().filter(|(key, value)| is_setting(key) && **value > 0);
        Self::Taped(changed.map(|(key, value)| (*key, *value)).collect())
    }

    /// Returns the entry for the variable at `index`, which has `count` values.
    pub(crate) fn pick(&self, index: u32, count: u64) -> (ChoiceKey, u64) {
        let key = ChoiceKey { family: ChoiceFamily::Setup, place: SETTINGS.start + index, number: 0 };
        assert!(is_setting(&key), "a test must have fewer variables than there are sites");
        let value = match self {
            Self::Drawn(seed) => {
                // The seeds of shared starts follow each other, so they meet all values in turn.
                let offset = scale(Stream::from_seed(seed / count).fork("settings").nth(index.into()), count);
                (seed % count + offset) % count
            }
            Self::Taped(tape) => tape.get(&key).map_or(0, |value| (*value).min(count - 1)),
        };
        (key, value)
    }
}

pub(crate) fn is_setting(key: &ChoiceKey) -> bool {
    key.family == ChoiceFamily::Setup && SETTINGS.contains(&key.place)
}
