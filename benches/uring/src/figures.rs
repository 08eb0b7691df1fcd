//! The figures of a measurement, the same for all runtimes.

use std::fmt;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, Timespec, clock_gettime};

use crate::Result;

/// The figures of one measurement.
#[derive(Clone, Debug, Default)]
pub(crate) struct Figures {
    /// Number of operations.
    pub(crate) operations: u64,
    /// Further figures that only some rows have, by name.
    pub(crate) more: Vec<(String, f64)>,
    pub(crate) wall: Duration,
    /// CPU time of all threads of the process, in user space and in the kernel.
    pub(crate) processor: Duration,
}

/// Measures wall-clock time and CPU time.
#[derive(Debug)]
pub(crate) struct Clock {
    start: Instant,
    used: Duration,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self { used: processor_time(), start: Instant::now() }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    pub(crate) fn stop(self, operations: u64) -> Figures {
        let (wall, processor) = (self.start.elapsed(), processor_time() - self.used);
        Figures { operations, more: Vec::new(), wall, processor }
    }
}

impl Figures {
    /// Adds the operations and times of another part of the same measurement.
    pub(crate) fn add(&mut self, part: &Self) {
        self.operations += part.operations;
        self.wall += part.wall;
        self.processor += part.processor;
    }

    pub(crate) fn with(mut self, name: &str, value: f64) -> Self {
        self.more.push((name.to_owned(), value));
        self
    }

    /// Adds the number of `io_uring_enter` calls per operation, from the counts before and after. Adds nothing if a
    /// count is missing.
    pub(crate) fn with_enters(self, before: Option<u64>, after: Option<u64>) -> Self {
        let (Some(before), Some(after)) = (before, after) else { return self };
        let enters = (after - before) as f64 / self.operations as f64;
        self.with(ENTERS, enters)
    }

    /// Parses the output of [`fmt::Display`].
    pub(crate) fn read(line: &str) -> Result<Self> {
        let mut words = line.split_whitespace();
        let mut next = || -> Result<u64> { Ok(words.next().ok_or("no figures")?.parse()?) };
        let (operations, wall, processor) = (next()?, next()?, next()?);
        let more = words.map(|word| {
            let (name, value) = word.split_once('=').ok_or("a figure without a name")?;
            Ok((name.to_owned(), value.parse()?))
        });
        Ok(Self {
            operations,
            more: more.collect::<Result<_>>()?,
            wall: Duration::from_nanos(wall),
            processor: Duration::from_nanos(processor),
        })
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.operations, self.wall.as_nanos(), self.processor.as_nanos())?;
        self.more.iter().try_for_each(|(name, value)| write!(f, " {name}={value}"))
    }
}

/// CPU time of this process so far.
pub(crate) fn processor_time() -> Duration {
    let Timespec { tv_sec, tv_nsec } = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(tv_sec.unsigned_abs(), u32::try_from(tv_nsec).unwrap_or_default())
}

/// Name of the figure for `io_uring_enter` calls per operation, as counted by the runtime.
pub(crate) const ENTERS: &str = "enters";
