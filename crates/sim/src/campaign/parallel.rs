//! Makes runs on several threads, and returns their results in order.

use std::collections::BTreeMap;
use std::mem;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, PoisonError, mpsc};
use std::thread;

/// Calls `run` for each number below `count`, on `jobs` threads. Passes the results to `merge` on this thread, in the
/// order of the numbers, until `merge` returns `Break`. So the merged results do not depend on the number of threads.
/// Some runs beyond the last merged one may be wasted.
///
/// If a run or `merge` takes long, the threads make at most [`AHEAD_MAX`] further runs before they wait for it.
///
/// # Panics
///
/// If `run` or `merge` panics.
pub(crate) fn run_in_order<T: Send>(
    count: usize,
    jobs: usize,
    run: impl Fn(usize) -> T + Sync,
    merge: impl FnMut(usize, T) -> ControlFlow<()>,
) {
    run_with_tail(count, &[], jobs, run, merge);
}

/// Like [`run_in_order`]. `tail` has the last few numbers, in the order in which their runs should begin.
pub(crate) fn run_with_tail<T: Send>(
    count: usize,
    tail: &[usize],
    jobs: usize,
    run: impl Fn(usize) -> T + Sync,
    mut merge: impl FnMut(usize, T) -> ControlFlow<()>,
) {
    assert!(tail.len() <= count.min(AHEAD_MAX), "the runs of the tail must not wait for each other");
    if jobs < 2 {
        for number in 0..count {
            if merge(number, run(number)).is_break() {
                return;
            }
        }
        return;
    }
    let (next, merged) = (AtomicUsize::new(0), Merged::default());
    let (sender, results) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..jobs.min(count) {
            let sender = sender.clone();
            let (next, merged, run) = (&next, &merged, &run);
            scope.spawn(move || {
                // If `run` panics, no thread may wait for its result.
                let stops = StopsAll(merged);
                loop {
                    let turn = next.fetch_add(1, Ordering::Relaxed);
                    let number = turn
                        .checked_sub(count - tail.len())
                        .and_then(|index| tail.get(index))
                        .map_or(turn, |it| *it);
                    if number >= count
                        || !merged.wait_until_near(number)
                        || sender.send((number, run(number))).is_err()
                    {
                        break;
                    }
                }
                mem::forget(stops);
            });
        }
        drop(sender);
        let _stops = StopsAll(&merged);
        let mut early = BTreeMap::new();
        let mut wanted = 0;
        for (number, result) in results {
            early.insert(number, result);
            while let Some(result) = early.remove(&wanted) {
                if merge(wanted, result).is_break() {
                    return;
                }
                wanted += 1;
                merged.change(|progress| progress.count = wanted);
            }
        }
    });
}

/// Number of threads that this machine can run at once.
#[expect(clippy::disallowed_methods, reason = "the results do not depend on the number of threads")]
pub(crate) fn jobs_of_machine() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

/// The progress of `merge`, for threads that are too far ahead of it.
#[derive(Default)]
struct Merged {
    progress: Mutex<Progress>,
    has_changed: Condvar,
}

#[derive(Default)]
struct Progress {
    /// Number of merged results.
    count: usize,
    is_over: bool,
}

impl Merged {
    /// Waits until run `number` is fewer than [`AHEAD_MAX`] runs ahead. Returns `false` if no more runs are needed.
    fn wait_until_near(&self, number: usize) -> bool {
        let progress = self.progress.lock().unwrap_or_else(PoisonError::into_inner);
        let is_far = |progress: &mut Progress| !progress.is_over && number - progress.count >= AHEAD_MAX;
        let progress = self.has_changed.wait_while(progress, is_far).unwrap_or_else(PoisonError::into_inner);
        !progress.is_over
    }

    fn change(&self, change: impl FnOnce(&mut Progress)) {
        change(&mut self.progress.lock().unwrap_or_else(PoisonError::into_inner));
        self.has_changed.notify_all();
    }
}

/// Stops the threads when dropped, even if `merge` or a run panics.
struct StopsAll<'a>(&'a Merged);

impl Drop for StopsAll<'_> {
    fn drop(&mut self) {
        self.0.change(|progress| progress.is_over = true);
    }
}

/// Maximum number of runs that were begun and not merged. Each result takes some kilobytes.
const AHEAD_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::thread;
    use std::time::Duration;

    use super::{AHEAD_MAX, run_in_order};

    /// The runs differ in length, so that they end out of order.
    fn work(number: usize) -> usize {
        (0..(number * 7919 % 13) * 1000).fold(number, |sum, step| sum.wrapping_mul(31).wrapping_add(step))
    }

    #[test]
    fn results_are_ordered_and_equal_on_any_number_of_threads() {
        let merged = |jobs, stop| {
            let mut merged = Vec::new();
            run_in_order(200, jobs, work, |number, result| {
                merged.push((number, result));
                if number == stop { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            merged
        };
        let all: Vec<_> = (0..200).map(|number| (number, work(number))).collect();
        for jobs in [1, 2, 7] {
            assert_eq!(merged(jobs, 1000), all);
            assert_eq!(merged(jobs, 50), all[..=50]);
        }
        let mut reordered = Vec::new();
        super::run_with_tail(200, &[199, 197, 198], 3, work, |number, result| {
            reordered.push((number, result));
            ControlFlow::Continue(())
        });
        assert_eq!(reordered, all);
        run_in_order(0, 4, work, |_, _| panic!("there is nothing to merge"));
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "waits until the other threads make no more runs")]
    fn threads_wait_for_a_merge_that_takes_long() {
        let (begun, mut merged) = (AtomicUsize::new(0), 0);
        let run = |_: usize| begun.fetch_add(1, Ordering::Relaxed);
        run_in_order(3 * AHEAD_MAX, 4, run, |number, _| {
            let mut before = 0;
            while number == 0 && begun.load(Ordering::Relaxed) > before {
                before = begun.load(Ordering::Relaxed);
                thread::sleep(Duration::from_millis(50));
            }
            if number == 0 {
                assert!(before <= AHEAD_MAX, "{before} runs were made before the first was merged");
            }
            merged += 1;
            ControlFlow::Continue(())
        });
        assert_eq!(merged, 3 * AHEAD_MAX);
    }

    /// The result that `merge` waits for never comes.
    #[test]
    #[should_panic(expected = "a scoped thread panicked")]
    fn a_run_that_panics_stops_the_other_threads() {
        let run = |number: usize| assert!(number > 0, "the first run panics");
        run_in_order(usize::MAX, 4, run, |_, ()| ControlFlow::Continue(()));
    }
}
