//! The first difference between two runs of one seed.

use std::fmt;

use crate::kernel::trace::TraceEvent;

/// The first difference between two runs of the same seed. It means that the test depends on more than the seed, for
/// example on a real clock or on another thread.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub struct Divergence {
    /// The seed of both runs.
    pub seed: u64,
    /// The last events that both runs have in common: at most eight, oldest first.
    pub common: Vec<TraceEvent>,
    /// The first event after [`Self::common`] in the first run. `None` if that run had ended.
    pub first: Option<TraceEvent>,
    /// The first event after [`Self::common`] in the second run. `None` if that run had ended.
    pub second: Option<TraceEvent>,
    /// The bytes that [`Self::first`] and [`Self::second`] sent, read or wrote, or the paths that they used. `None` if
    /// the events have neither, or if the runs differed at another event when they were repeated to record the bytes.
    pub payloads: Option<(Vec<u8>, Vec<u8>)>,
    /// A readable note: how both runs ended, and whether the second one ran in this process or in a fresh one.
    pub note: String,
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "two runs of seed {} differ: something is not decided by the seed, such as the order of a",
            self.seed
        )?;
        writeln!(f, "HashMap, an address, a clock of the machine, a thread, or a static of an earlier run")?;
        writeln!(
            f,
            "the seed decides a library's random numbers and clocks only with the feature `intercept`"
        )?;
        writeln!(
            f,
            "`tokio::select!` and `tokio::sync::watch` also choose at random, without the seed: write"
        )?;
        writeln!(f, "`select! {{ biased; .. }}`, and use the channels of samestep-local-sync")?;
        for event in &self.common {
            writeln!(f, "  both    {}", Line(event))?;
        }
        if self.first.is_some() || self.second.is_some() {
            for (name, event) in [("first ", &self.first), ("second", &self.second)] {
                match event {
                    Some(event) => writeln!(f, "  {name}  {}", Line(event))?,
                    None => writeln!(f, "  {name}  nothing more")?,
                }
            }
        }
        if let Some((first, second)) = &self.payloads {
            let same = first.iter().zip(second).take_while(|(one, another)| one == another).count();
            let start = same.saturating_sub(BYTES_BEFORE);
            for (name, payload) in [("first ", first), ("second", second)] {
                let end = payload.len().min(same + BYTES_AFTER);
                let excerpt = payload.get(start..end).unwrap_or_default().escape_ascii();
                writeln!(f, "  {name}  bytes {start}..{end} of {}: \"{excerpt}\"", payload.len())?;
            }
        }
        write!(f, "{}", self.note)
    }
}

struct Line<'a>(&'a TraceEvent);

impl fmt::Display for Line<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TraceEvent { number, time, node, task, what } = self.0;
        write!(f, "event {number} at {time}")?;
        if let Some(node) = node {
            write!(f, ", {node}")?;
        }
        if let Some(task) = task {
            write!(f, ", {task}")?;
        }
        write!(f, ": {what:?}")
    }
}

/// Bytes that are shown before and after the first difference.
const BYTES_BEFORE: usize = 48;
const BYTES_AFTER: usize = 48;
