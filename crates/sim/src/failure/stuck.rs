//! Reports a task that computes for long without an await. Such a task blocks its whole world and cannot be stopped,
//! but a message on standard error names it.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use crate::kernel::NodeId;
use crate::kernel::trace::TaskId;

/// The task that a world polls now, readable from another thread.
#[derive(Debug)]
pub(crate) struct Activity {
    /// Distinguishes worlds. A new world can have the address of an old one.
    number: u64,
    seed: u64,
    polls: AtomicU64,
    /// [`NOTHING`] between polls.
    task: AtomicU64,
    node: AtomicU32,
    nodes: Mutex<Vec<String>>,
    /// Whether its nodes are the services of a Compose file.
    pub(crate) has_services: AtomicBool,
}

impl Activity {
    /// The activity of a world with this seed.
    pub(crate) fn new(seed: u64) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let (polls, task, node) = (AtomicU64::new(0), AtomicU64::new(NOTHING), AtomicU32::new(NO_NODE));
        Self {
            number,
            seed,
            polls,
            task,
            node,
            nodes: Mutex::default(),
            has_services: AtomicBool::new(false),
        }
    }

    /// Adds the name of the next node.
    pub(crate) fn add_node(&self, name: &str) {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner).push(name.to_owned());
    }

    /// Records the start of a poll. `polls` is its number in the world.
    #[inline]
    pub(crate) fn begin(&self, polls: u64, task: Option<TaskId>, node: Option<NodeId>) {
        self.polls.store(polls, Ordering::Relaxed);
        self.node.store(node.map_or(NO_NODE, |node| node.0), Ordering::Relaxed);
        self.task.store(task.map_or(NOTHING, |task| task.0), Ordering::Relaxed);
    }

    /// Records the end of a poll.
    #[inline]
    pub(crate) fn end(&self) {
        self.task.store(NOTHING, Ordering::Relaxed);
    }

    fn text(&self, seconds: u32) -> String {
        let (task, node) = (self.task.load(Ordering::Relaxed), self.node.load(Ordering::Relaxed));
        let nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let who = match (task, nodes.get(node as usize)) {
            (NOTHING, _) => "the test, between two tasks,".to_owned(),
            (_, Some(node)) if self.has_services.load(Ordering::Relaxed) => {
                return format!(
                    "  {node} has not waited for {seconds} s of real time: your machine is loaded, or it is in a busy loop"
                );
            }
            (task, Some(node)) => format!("{node} (task {task})"),
            (task, None) => format!("task {task} of the test"),
        };
        let seed = self.seed;
        format!(
            "seed {seed}: {who} has computed for {seconds} s without an await that waits; no other task can run, \
             so yield there, or end the loop if each of its awaits is ready at once. In a program of samestep-guest, \
             call `std::hint::spin_loop` in a loop that waits for another thread"
        )
    }
}

/// Watches a world until this is dropped.
#[derive(Debug)]
pub(crate) struct Watched(Arc<Activity>);

impl Watched {
    pub(crate) fn new(activity: &Arc<Activity>) -> Self {
        running().push(Arc::clone(activity));
        Self(Arc::clone(activity))
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        running().retain(|other| !Arc::ptr_eq(other, &self.0));
    }
}

/// Runs `work`. Meanwhile reports each watched world that makes no progress on standard error.
pub(crate) fn with_watch<T>(work: impl FnOnce() -> T) -> T {
    thread::scope(|scope| {
        // Dropped when `work` returns or panics, which ends the watcher.
        let (_at_work, is_over) = mpsc::channel::<()>();
        scope.spawn(move || {
            let mut seen = BTreeMap::new();
            while is_over.recv_timeout(LOOK_EVERY) == Err(mpsc::RecvTimeoutError::Timeout) {
                for text in look(&mut seen, &running()) {
                    let _closed = writeln!(io::stderr(), "{text}");
                }
            }
        });
        work()
    })
}

/// For each world, its number of polls and how many looks in a row found that number unchanged.
type Seen = BTreeMap<u64, (u64, u32)>;

fn look(seen: &mut Seen, running: &[Arc<Activity>]) -> Vec<String> {
    let mut texts = Vec::new();
    let mut now = Seen::new();
    for activity in running {
        let polls = activity.polls.load(Ordering::Relaxed);
        let looks = match seen.get(&activity.number) {
            Some((before, looks)) if *before == polls => looks + 1,
            _ => 0,
        };
        now.insert(activity.number, (polls, looks));
        if looks > 0 && looks.is_multiple_of(TELL_EVERY) {
            texts.push(activity.text(looks));
        }
    }
    *seen = now;
    texts
}

fn running() -> std::sync::MutexGuard<'static, Vec<Arc<Activity>>> {
    static RUNNING: Mutex<Vec<Arc<Activity>>> = Mutex::new(Vec::new());
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

const NOTHING: u64 = u64::MAX;
const NO_NODE: u32 = u32::MAX;
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Number of looks without progress between two reports.
const TELL_EVERY: u32 = 10;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{Activity, Seen, look};
    use crate::kernel::NodeId;
    use crate::kernel::trace::TaskId;

    #[test]
    fn a_long_poll_is_reported_repeatedly() {
        let (busy, other) = (Arc::new(Activity::new(7)), Arc::new(Activity::new(8)));
        busy.add_node("server");
        busy.add_node("calculator");
        busy.begin(1, Some(TaskId(3)), Some(NodeId(1)));
        let running = [Arc::clone(&busy), Arc::clone(&other)];
        let mut seen = Seen::new();
        let mut looks = |count: u64, polls: u64| -> Vec<String> {
            let look = |poll| {
                other.begin(polls + poll, Some(TaskId(0)), None);
                look(&mut seen, &running)
            };
            (0..count).flat_map(look).collect()
        };
        assert_eq!(looks(10, 0), [""; 0]);
        let texts = looks(11, 10);
        assert_eq!(texts.len(), 2, "{texts:?}");
        assert!(texts[0].starts_with("seed 7: calculator (task 3) has computed for 10 s"), "{texts:?}");
        busy.end();
        assert!(looks(10, 30)[0].contains("the test, between two tasks"));
        busy.begin(2, Some(TaskId(4)), None);
        assert_eq!(looks(10, 50), [""; 0]);
        assert!(looks(1, 70)[0].contains("task 4 of the test"));
    }

    /// Each world is seen once, in the middle of its setup. All of them may have the same address.
    #[test]
    fn short_runs_that_are_alike_are_not_one_long_run() {
        let mut seen = Seen::new();
        for seed in 0..50 {
            assert_eq!(look(&mut seen, &[Arc::new(Activity::new(seed))]), [""; 0]);
        }
    }
}
