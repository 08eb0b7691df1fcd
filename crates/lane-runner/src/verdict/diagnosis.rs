//! Narrows a mismatch between two iterations down to its cause.
//!
//! Each experiment repeats the base iteration, with some factors taken from the other one. If two experiments with
//! equal conditions disagree, no factor is blamed. A suspect is blamed only after [`CONFIRMATIONS`] runs with it and as
//! many without it. If the transcript is random and independent of the suspect, those pass with a probability below
//! 4^-8.

use std::collections::BTreeMap;

use samestep_replay_traits::Digest;
use serde::{Deserialize, Serialize};

use crate::plan::factor::Factor;

/// The cause of a mismatch between two iterations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Diagnosis {
    /// The iteration that the experiments repeat.
    pub(crate) base: u32,
    /// The iteration from which they take single factors.
    pub(crate) other: u32,
    /// Number of experiments.
    pub(crate) run_count: u32,
    #[serde(flatten)]
    pub(crate) cause: Cause,
}

/// The result of the experiments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "cause", rename_all = "snake_case")]
pub(crate) enum Cause {
    /// Each of these factors alone changes the transcript.
    Each { factors: Vec<Factor> },
    /// The transcript changes only if all of these factors change.
    Together { factors: Vec<Factor> },
    /// Two runs with equal conditions differ. Both had the factors `taken` from the other iteration.
    NothingVaried { taken: Vec<Factor> },
    /// The two iterations agreed in all experiments, so one of them has written two different transcripts.
    NotReproduced,
    /// An experiment wrote no transcript.
    Unknown { why: String },
}

impl Cause {
    /// The factors that are blamed.
    pub(crate) fn factors(&self) -> &[Factor] {
        match self {
            Self::Each { factors } | Self::Together { factors } => factors,
            _ => &[],
        }
    }
}

/// Runs experiments, one at a time.
pub(crate) trait Experiments {
    /// Runs the base iteration with `factors` from the other one. Fails with the reason if there is no transcript.
    fn run(&mut self, factors: &[Factor]) -> Result<Digest, String>;
    /// Waits until a clock in whole seconds has advanced since the first experiment.
    fn wait_for_clock(&mut self);
}

/// Finds the cause among `candidates`, the factors in which the two iterations differ. Also returns the number of
/// experiments.
pub(crate) fn diagnose(candidates: &[Factor], experiments: &mut dyn Experiments) -> (Cause, u32) {
    let mut search = Search { experiments, seen: BTreeMap::new(), run_count: 0 };
    let (Ok(cause) | Err(cause)) = search.find(candidates);
    (cause, search.run_count)
}

/// A search in progress. Its methods fail with the cause as soon as that is known.
struct Search<'a> {
    experiments: &'a mut dyn Experiments,
    /// The first result of each experiment.
    seen: BTreeMap<Vec<Factor>, Digest>,
    run_count: u32,
}

impl Search<'_> {
    fn find(&mut self, candidates: &[Factor]) -> Result<Cause, Cause> {
        let base = self.run(&[])?;
        // Most mismatches without a factor show here, before the longer search.
        self.alternate(candidates, 2)?;
        let cause = if self.run(candidates)? == base {
            self.alternate(candidates, CONFIRMATIONS)?;
            Cause::NotReproduced
        } else {
            self.narrow(candidates, base)?
        };
        self.experiments.wait_for_clock();
        self.alternate(candidates, 1)?;
        Ok(cause)
    }

    fn narrow(&mut self, candidates: &[Factor], base: Digest) -> Result<Cause, Cause> {
        let mut suspects = Vec::new();
        for factor in candidates {
            if self.run(&[*factor])? != base {
                suspects.push(*factor);
            }
        }
        if suspects.is_empty() {
            return self.minimize(candidates, base);
        }
        let is_direct = |factor: &Factor| !suspects.iter().any(|other| factor.disturbs(*other));
        let factors: Vec<Factor> = suspects.iter().copied().filter(is_direct).collect();
        for factor in &factors {
            self.alternate(&[*factor], CONFIRMATIONS)?;
        }
        Ok(Cause::Each { factors })
    }

    /// Removes factors from `candidates` for as long as the transcript still differs from `base`.
    fn minimize(&mut self, candidates: &[Factor], base: Digest) -> Result<Cause, Cause> {
        let without = |factors: &[Factor], removed: Factor| -> Vec<Factor> {
            factors.iter().copied().filter(|factor| *factor != removed).collect()
        };
        let mut factors = candidates.to_vec();
        // A removal can make an earlier factor unnecessary, so each one starts the search again.
        let mut index = 0;
        while let Some(factor) = factors.get(index) {
            let fewer = without(&factors, *factor);
            if self.run(&fewer)? == base {
                index += 1;
            } else {
                (factors, index) = (fewer, 0);
            }
        }
        self.alternate(&factors, CONFIRMATIONS)?;
        for factor in &factors {
            for _ in 0..CONFIRMATIONS / 2 {
                self.run(&without(&factors, *factor))?;
            }
        }
        Ok(Cause::Together { factors })
    }

    /// Makes `count` runs with `factors` and as many without. The order is the Thue-Morse sequence, which has no
    /// period. So state that survives a run, such as a counter in a file, cannot imitate a factor.
    fn alternate(&mut self, factors: &[Factor], count: u32) -> Result<(), Cause> {
        for index in 0..2 * count {
            self.run(if index.count_ones() % 2 == 0 { &[] } else { factors })?;
        }
        Ok(())
    }

    fn run(&mut self, factors: &[Factor]) -> Result<Digest, Cause> {
        self.run_count += 1;
        let digest = self.experiments.run(factors).map_err(|why| Cause::Unknown { why })?;
        if *self.seen.entry(factors.to_vec()).or_insert(digest) == digest {
            Ok(digest)
        } else {
            Err(Cause::NothingVaried { taken: factors.to_vec() })
        }
    }
}

const CONFIRMATIONS: u32 = 8;

#[cfg(test)]
mod tests {
    use samestep_replay_traits::Digest;

    use super::{Cause, Experiments, diagnose};
    use crate::plan::factor::Factor::{self, CurrentDirectory, FileSystem, TimeZone, Umask, User};
    use crate::plan::variation::Rng;

    /// A program whose output is a function of the changed factors and of the time in seconds.
    struct Model<F> {
        output: F,
        seconds: u8,
    }

    impl<F: FnMut(&[Factor], u8) -> u8> Experiments for Model<F> {
        fn run(&mut self, factors: &[Factor]) -> Result<Digest, String> {
            Ok(Digest::from_bytes([(self.output)(factors, self.seconds); 16]))
        }

        fn wait_for_clock(&mut self) {
            self.seconds += 1;
        }
    }

    fn cause_of(output: impl FnMut(&[Factor], u8) -> u8) -> Cause {
        diagnose(&Factor::native().collect::<Vec<_>>(), &mut Model { output, seconds: 0 }).0
    }

    fn blames_nothing(cause: &Cause) -> bool {
        matches!(cause, Cause::NothingVaried { .. } | Cause::NotReproduced)
    }

    #[test]
    fn each_factor_and_each_pair_is_found() {
        for first in Factor::native() {
            let cause = cause_of(|changed, _| changed.contains(&first).into());
            assert_eq!(cause, Cause::Each { factors: vec![first] });
            for second in Factor::native().filter(|second| *second > first) {
                let cause =
                    cause_of(|changed, _| (changed.contains(&first) && changed.contains(&second)).into());
                assert_eq!(cause, Cause::Together { factors: vec![first, second] });
            }
        }
    }

    #[test]
    fn independent_causes_are_all_named() {
        let cause = cause_of(|changed, _| (changed.contains(&TimeZone) || changed.contains(&Umask)).into());
        assert_eq!(cause, Cause::Each { factors: vec![TimeZone, Umask] });
    }

    /// Another file system changes all paths.
    #[test]
    fn file_system_is_not_blamed_for_a_path() {
        let has_moved =
            |changed: &[Factor]| changed.contains(&FileSystem) || changed.contains(&CurrentDirectory);
        assert_eq!(
            cause_of(|changed, _| has_moved(changed).into()),
            Cause::Each { factors: vec![CurrentDirectory] }
        );
        let cause = cause_of(|changed, _| (has_moved(changed) && changed.contains(&User)).into());
        assert_eq!(cause, Cause::Together { factors: vec![User, CurrentDirectory] });
    }

    #[test]
    fn clock_is_not_masked_by_the_time_zone() {
        let cause = cause_of(|changed, seconds| 2 * seconds + u8::from(changed.contains(&TimeZone)));
        assert_eq!(cause, Cause::NothingVaried { taken: Vec::new() });
    }

    #[test]
    fn randomness_blames_no_factor_at_any_rate() {
        for percent in [1, 5, 20, 50, 80, 99] {
            for seed in 0..2000 {
                let mut rng = Rng::new(seed, "noise");
                let cause = cause_of(|_, _| (rng.below(100) < percent).into());
                assert!(blames_nothing(&cause), "{percent} %, seed {seed}: {cause:?}");
            }
        }
    }

    #[test]
    fn counter_that_survives_runs_blames_no_factor() {
        for period in 2..40 {
            for (phase, length) in (0..period).flat_map(|phase| [(phase, 1), (phase, period / 2)]) {
                let mut counter = phase;
                let cause = cause_of(|_, _| {
                    counter += 1;
                    (counter % period < length).into()
                });
                assert!(blames_nothing(&cause), "{length} of {period}, from {phase}: {cause:?}");
            }
        }
    }
}
