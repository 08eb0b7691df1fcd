//! Checks that a run is deterministic: repeats it under different conditions, and compares all recorded data.
//!
//! The repetition uses another thread and another heap layout, and sometimes a fresh process. On another thread, hash
//! keys, addresses and the real time differ. In a fresh process, the statics of earlier runs are missing, and code has
//! other addresses. If the program depends on one of these, the runs differ as soon as any recorded event changes: a
//! message, a timer, a random draw, a task, a disk operation, a note, a check, or their order.
mod recording;

use std::convert::Infallible;
use std::thread;

use samestep_blame::Holes;

use crate::failure::Divergence;
use crate::kernel::trace::Keep;
use crate::run::fresh_thread::mark_thread_fresh;
pub(crate) use recording::RunRecording;

/// Executes the run, and keeps the requested data.
pub(crate) type Run<'a> = dyn Fn(Keep) -> RunRecording + Sync + 'a;

/// Repeats a run on another thread with another heap layout, and compares it with `first`.
///
/// # Errors
///
/// [`Divergence`] if the runs differ.
pub(crate) fn compare(first: &RunRecording, run: &Run<'_>) -> Result<(), Box<Divergence>> {
    let there = |attempt, keep| Ok::<_, Infallible>(on_perturbed_thread(first.seed, attempt, || run(keep)));
    let Ok(divergence) =
        Comparison { environment: "on another thread and heap", run, there: &there }.of(first);
    divergence.map_or(Ok(()), Err)
}

/// Like [`compare`], but `process` executes the repetition in a fresh process.
///
/// # Errors
///
/// The error of `process`.
pub(crate) fn compare_with_process<E>(
    first: &RunRecording,
    run: &Run<'_>,
    process: &dyn Fn(Keep) -> Result<RunRecording, E>,
) -> Result<Option<Box<Divergence>>, E> {
    let there = |_, keep| process(keep);
    Comparison { environment: "in a process of its own", run, there: &there }.of(first)
}

/// Compares runs that are executed here with runs that are executed in another environment.
struct Comparison<'a, E> {
    /// Describes the other environment.
    environment: &'static str,
    run: &'a Run<'a>,
    /// Executes the run in the other environment. The first argument is the number of the attempt, from 0.
    there: &'a dyn Fn(u64, Keep) -> Result<RunRecording, E>,
}

impl<E> Comparison<'_, E> {
    fn of(&self, first: &RunRecording) -> Result<Option<Box<Divergence>>, E> {
        let second = (self.there)(0, Keep::Hash)?;
        if first.is_same(&second) {
            return Ok(None);
        }
        let is_long = first.events.max(second.events) > EVENTS_KEPT_MAX;
        // A difference that occurs by chance will occur again, but perhaps at another event.
        for attempt in 1..=ATTEMPTS {
            let pair = if is_long { self.bisect(attempt)? } else { self.whole(attempt)? };
            if let Some(pair) = pair {
                let (left, right) = self.record_payloads(attempt, pair)?;
                return Ok(Some(Box::new(left.divergence_from(&right, self.environment))));
            }
        }
        Ok(Some(Box::new(first.divergence_from(&second, self.environment))))
    }

    /// Two runs that differ, with all their events.
    fn whole(&self, attempt: u64) -> Result<Option<(RunRecording, RunRecording)>, E> {
        let (left, right) = ((self.run)(Keep::All), (self.there)(attempt, Keep::All)?);
        Ok((!left.is_same(&right)).then_some((left, right)))
    }

    /// Two runs that differ, with the events around the first difference. First finds the two checkpoints around the
    /// difference, then repeats the runs to keep the events between them. Returns `None` if the runs do not differ
    /// there again.
    fn bisect(&self, attempt: u64) -> Result<Option<(RunRecording, RunRecording)>, E> {
        let (left, right) = ((self.run)(Keep::Checkpoints), (self.there)(2 * attempt, Keep::Checkpoints)?);
        let difference = |left: &RunRecording, right: &RunRecording| {
            Some(left.checkpoints.as_ref()?.first_difference(right.checkpoints.as_ref()?))
        };
        let Some(found) = difference(&left, &right).filter(|_| !left.is_same(&right)) else {
            return Ok(None);
        };
        let window = found.start.saturating_sub(EVENTS_BEFORE)..found.end;
        let (left, right) =
            ((self.run)(Keep::Window(window.clone())), (self.there)(2 * attempt + 1, Keep::Window(window))?);
        let is_there = difference(&left, &right).is_some_and(|again| again.start == found.start);
        Ok((is_there && !left.is_same(&right)).then_some((left, right)))
    }

    /// Repeats both runs to record the bytes that the first differing event moved. Returns the given pair if the runs
    /// do not differ there again.
    fn record_payloads(
        &self,
        attempt: u64,
        pair: (RunRecording, RunRecording),
    ) -> Result<(RunRecording, RunRecording), E> {
        let Some(number) = pair.0.differing_move(&pair.1) else { return Ok(pair) };
        let window = number.saturating_sub(EVENTS_BEFORE)..number + 1;
        let again = ((self.run)(Keep::Window(window.clone())), (self.there)(!attempt, Keep::Window(window))?);
        let is_there = again.0.differing_move(&again.1) == Some(number);
        Ok(if is_there { again } else { pair })
    }
}

/// Calls `run` on a new thread, with a heap that is full of holes.
fn on_perturbed_thread(seed: u64, attempt: u64, run: impl FnOnce() -> RunRecording + Send) -> RunRecording {
    thread::scope(|scope| {
        let run = scope.spawn(move || {
            let _holes = Holes::few(seed ^ attempt);
            mark_thread_fresh();
            run()
        });
        run.join().expect("a run must catch the panics of its test")
    })
}

/// Maximum number of repetitions to locate a difference.
const ATTEMPTS: u64 = 5;
/// Shorter runs keep all events to find the difference. Longer ones keep only the events around it.
const EVENTS_KEPT_MAX: u64 = 50_000;
const EVENTS_BEFORE: u64 = 8;

#[cfg(test)]
mod tests;
