//! Lanes: scenarios that must produce the same transcript in every run.

use std::error::Error;
use std::fmt;
use std::path::{Path, PathBuf};

use crate::seed::Seed;
use crate::transcript::Transcript;

/// A named scenario that turns a seed into a transcript.
///
/// A runner calls [`Self::run`] many times with the same seed, each time in a fresh process. The processes
/// differ in things that must not matter, such as hash seeds, memory addresses, environment variables and the
/// time zone. All transcripts must be equal. A lane cannot detect which of the runs it is executing.
///
/// ```
/// use samestep_replay_traits::{Event, Lane, LaneContext, LaneError, Transcript};
///
/// struct Counting;
///
/// impl Lane for Counting {
///     fn name(&self) -> &str {
///         "demo/counting"
///     }
///
///     fn about(&self) -> &str {
///         "counts to three"
///     }
///
///     fn run(&self, _: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
///         (1..=3).for_each(|n| transcript.event(&Event::new("count").field("n", n)));
///         Ok(())
///     }
/// }
/// ```
pub trait Lane: Sync {
    /// The lane's name: `crate/scenario`, in lower case with hyphens. Unique among the lanes that run together.
    fn name(&self) -> &str;

    /// A description of the scenario in one line.
    fn about(&self) -> &str;

    /// Runs the scenario once and writes its events to `transcript`.
    ///
    /// # Errors
    ///
    /// [`LaneError::Skipped`] if this machine cannot run the scenario, and [`LaneError::Failed`] if the scenario found
    /// a fault. On an error, the transcript is ignored.
    fn run(&self, context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError>;

    /// The expected result of comparing the runs of this lane. Default: [`Expectation::Same`].
    fn expectation(&self) -> Expectation {
        Expectation::Same
    }

    /// Whether different seeds give this lane different work. Default: [`Seeding::Fixed`]. The runner's
    /// `soak` command runs lanes with [`Seeding::Random`] repeatedly, each time with a new seed.
    ///
    /// `soak` also counts the injected faults by family, and shows the counts. To have a fault counted, write an event
    /// called `fault` with `family` as the first field: `fault|family=torn-write|..`. If the second field is `times`,
    /// the event counts that many times: `fault|family=torn-write|times=12`.
    fn seeding(&self) -> Seeding {
        Seeding::Fixed
    }
}

/// Whether different seeds give a lane different work. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Seeding {
    /// The lane does the same work with every seed, so more seeds test nothing new.
    Fixed,
    /// Different seeds give different workloads or faults. The lane checks its own results, and fails if they are
    /// wrong.
    Random,
}

/// The expected result of comparing the runs of a lane. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Expectation {
    /// All transcripts are equal.
    Same,
    /// Some transcripts differ. Use this for a canary: a lane that is nondeterministic on purpose. If the runs of a
    /// canary agree, the comparison is broken and a passed check proves nothing.
    Differ,
}

/// The inputs of one run of a lane.
#[derive(Clone, Debug)]
pub struct LaneContext {
    seed: Seed,
    scratch: PathBuf,
}

impl LaneContext {
    /// Creates the context of a run with this seed. `scratch` must be an empty directory.
    pub fn new(seed: Seed, scratch: PathBuf) -> Self {
        Self { seed, scratch }
    }

    /// The source of all randomness in the run.
    pub fn seed(&self) -> Seed {
        self.seed
    }

    /// An empty directory for this run, which the runner removes afterwards. Its path differs from run to run.
    pub fn scratch(&self) -> &Path {
        &self.scratch
    }
}

/// The reason why a run produced no transcript to compare. This enum is exhaustive.
///
/// Every error type converts to [`Self::Failed`], so `?` works in a lane.
#[derive(Debug)]
pub enum LaneError {
    /// This machine cannot run the scenario. Runners count skipped lanes and print them.
    Skipped {
        /// The missing requirement. Write it for a user who may be able to provide it.
        reason: String,
    },
    /// The scenario found a fault.
    Failed(Box<dyn Error + Send + Sync>),
}

impl LaneError {
    /// Creates a [`Self::Skipped`]: the lane cannot run on this machine because of `reason`.
    pub fn skipped(reason: impl Into<String>) -> Self {
        Self::Skipped { reason: reason.into() }
    }

    /// Creates a [`Self::Failed`]: the scenario found the fault `what`.
    pub fn failed(what: impl Into<String>) -> Self {
        Self::Failed(what.into().into())
    }
}

// `LaneError` does not implement `Error`, because this conversion would then conflict with `From<T> for T`.
impl<E: Error + Send + Sync + 'static> From<E> for LaneError {
    fn from(error: E) -> Self {
        Self::Failed(Box::new(error))
    }
}

impl fmt::Display for LaneError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Skipped { reason } => write!(f, "skipped: {reason}"),
            Self::Failed(error) => {
                write!(f, "{error}")?;
                let mut source = error.source();
                while let Some(cause) = source {
                    write!(f, ": {cause}")?;
                    source = cause.source();
                }
                Ok(())
            }
        }
    }
}
