//! Lanes that consist of a name and a function.

#![forbid(unsafe_code)]

use std::fmt::Display;

use samestep_replay_traits::{Event, Lane, LaneContext, LaneError, Seeding, Transcript};

/// A lane from a function.
pub struct Scenario {
    /// See [`Lane::name`].
    pub name: &'static str,
    /// See [`Lane::about`].
    pub about: &'static str,
    /// See [`Lane::run`].
    pub run: fn(&LaneContext, &mut Transcript) -> Result<(), LaneError>,
}

impl Lane for Scenario {
    fn name(&self) -> &str {
        self.name
    }

    fn about(&self) -> &str {
        self.about
    }

    fn run(&self, context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
        (self.run)(context, transcript)
    }
}

/// A lane whose behaviour depends on the seed.
pub struct Random(pub Scenario);

impl Lane for Random {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn about(&self) -> &str {
        self.0.about()
    }

    fn run(&self, context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
        self.0.run(context, transcript)
    }

    fn seeding(&self) -> Seeding {
        Seeding::Random
    }
}

/// Writes how often faults of each family had an effect. `soak` adds these numbers up.
pub fn record_faults<F: Display>(transcript: &mut Transcript, acted: impl IntoIterator<Item = (F, u64)>) {
    for (family, times) in acted {
        transcript.event(&Event::new("fault").field("family", family).field("times", times));
    }
}
