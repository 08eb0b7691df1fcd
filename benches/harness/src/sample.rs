//! The result of one measurement, and the line of text that carries it to the parent process.

use std::str::FromStr;
use std::time::{Duration, Instant};
use std::{fmt, io};

use crate::usage;

/// The figures of one measurement. [`FromStr`] parses the line that [`fmt::Display`] writes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sample {
    /// Number of operations.
    pub operations: u64,
    /// Wall-clock time.
    pub wall: Duration,
    /// CPU time of all threads of the process, in user space and in the kernel.
    pub cpu: Duration,
    /// Figures that only some rows have, by name.
    pub extras: Vec<(String, f64)>,
}

impl Sample {
    /// Times `work`, which returns its number of operations.
    pub fn measure(work: impl FnOnce() -> u64) -> Self {
        let stopwatch = Stopwatch::start();
        stopwatch.stop(work())
    }

    /// Adds the operations and times of another part of the same measurement.
    pub fn add(&mut self, part: &Self) {
        self.operations += part.operations;
        self.wall += part.wall;
        self.cpu += part.cpu;
    }

    /// Adds an extra figure. Its name must contain no whitespace and no `=`.
    #[must_use]
    pub fn with(mut self, name: &str, value: f64) -> Self {
        self.extras.push((name.to_owned(), value));
        self
    }

    /// The extra figure with this name.
    pub fn extra(&self, name: &str) -> Option<f64> {
        self.extras.iter().find(|(other, _)| other == name).map(|(_, value)| *value)
    }

    /// Operations per second of wall-clock time.
    pub fn rate(&self) -> f64 {
        self.operations as f64 / self.wall.as_secs_f64()
    }

    /// Nanoseconds of CPU time per operation.
    pub fn cpu_nanos(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e9 / self.operations as f64
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        let mut number = || words.next()?.parse::<u64>().ok();
        let (operations, wall, cpu) = (number()?, number()?, number()?);
        let extras = words.map(|word| {
            let (name, value) = word.split_once('=')?;
            Some((name.to_owned(), value.parse().ok()?))
        });
        let extras = extras.collect::<Option<_>>()?;
        Some(Self { operations, wall: Duration::from_nanos(wall), cpu: Duration::from_nanos(cpu), extras })
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.operations, self.wall.as_nanos(), self.cpu.as_nanos())?;
        self.extras.iter().try_for_each(|(name, value)| write!(f, " {name}={value}"))
    }
}

impl FromStr for Sample {
    type Err = io::Error;

    fn from_str(line: &str) -> io::Result<Self> {
        Self::parse(line).ok_or_else(|| io::Error::other(format!("{line:?} is not a sample")))
    }
}

/// Measures wall-clock time and the CPU time of this process.
#[derive(Debug)]
pub struct Stopwatch {
    wall: Instant,
    cpu: Duration,
}

impl Stopwatch {
    /// Starts both clocks.
    pub fn start() -> Self {
        Self { cpu: usage::process_cpu_time(), wall: Instant::now() }
    }

    /// Wall-clock time since the start.
    pub fn elapsed(&self) -> Duration {
        self.wall.elapsed()
    }

    /// Stops both clocks after `operations` operations.
    pub fn stop(self, operations: u64) -> Sample {
        let (wall, cpu) = (self.wall.elapsed(), usage::process_cpu_time() - self.cpu);
        Sample { operations, wall, cpu, extras: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::Sample;

    #[test]
    fn sample_round_trips_through_text() {
        let sample = Sample::measure(|| 7).with("p99", 0.25);
        assert_eq!(sample.to_string().parse::<Sample>().unwrap(), sample);
        assert!("7 100".parse::<Sample>().is_err());
    }
}
