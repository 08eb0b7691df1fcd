//! Masks the transcripts of a tally. Their digests stay those of the true texts, so the verdicts do not change.

use samestep_replay_traits::{Digest, Seed};
use samestep_secrets::mask;
use serde::{Deserialize, Serialize};

use super::simulation::Simulation;
use super::{Tally, Written};
use crate::files::lock::Entry;

/// The facts that a verdict needs about a masked transcript.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Unmasked {
    /// The digest of the masked text, which shows whether a file is corrupt.
    #[serde(with = "crate::as_text")]
    pub(super) digest: Digest,
    /// The entry of the true text for the lock file, with the seed 0.
    entry: Entry,
}

impl Tally {
    /// Call this before a verdict is shown, because its excerpts can cut a secret.
    pub(crate) fn mask(&mut self) {
        for written in &mut self.texts {
            let text = mask(&written.text);
            if text != written.text {
                let digest = Entry::of(Seed::new(0), &text).digest;
                written.masked = Some(Unmasked { digest, entry: written.entry(Seed::new(0)) });
                written.text = text;
            }
        }
        if let Some(Simulation::Differed { transcripts, .. }) = &mut self.simulation {
            *transcripts = transcripts.each_ref().map(|text| mask(text));
            tell_apart(transcripts.each_mut());
        }
    }
}

impl Written {
    /// The entry of the true text for the lock file.
    pub(super) fn entry(&self, seed: Seed) -> Entry {
        self.masked.map_or_else(|| Entry::to_lock(seed, &self.text), |it| Entry { seed, ..it.entry })
    }
}

/// Adds a line to two transcripts that differ only in their secrets.
pub(super) fn tell_apart([first, second]: [&mut String; 2]) {
    if first == second {
        first.push_str("(a masked value differs: this run has one value)\n");
        second.push_str("(a masked value differs: this run has another value)\n");
    }
}
