//! Starts and ends all shards together, and notifies them when one fails.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::{Poll, Waker};
use std::thread;

use super::call::CallError;
use super::inbox::Peer;
use super::{Shard, lock};

use crate::base::budget;
use crate::base::contain;
use crate::shard::locals::LocalId;

impl Shard {
    /// Waits until the program of another shard panics, and returns the number of that shard. Never returns if no other
    /// program panics.
    ///
    /// After a panic, the remaining shards continue by default, and [`run_shards`](crate::run_shards)
    /// propagates the panic after all shards exit. To stop them early, await this future in each program, as
    /// in the example. [`Self::ended_shard`] also reports programs that have returned, for example with an
    /// error.
    ///
    /// ```no_run
    /// use samestep_uring_rt::{Runtime, Shard, run_shards};
    ///
    /// async fn serve(shard: Shard) {
    ///     # drop(shard);
    ///     // ..
    /// }
    ///
    /// let ended = run_shards(4, &Runtime::builder(), |shard| async move {
    ///     let tasks = shard.providers(".", 1).expect("the working directory must be readable");
    ///     # use samestep_provider_traits::{Providers, TaskProvider};
    ///     drop(tasks.task().spawn("server", serve(shard.clone())));
    ///     let failed = shard.failed_shard().await;
    ///     eprintln!("shard {failed} failed, so this shard stops");
    /// });
    /// # drop(ended);
    /// ```
    pub fn failed_shard(&self) -> impl Future<Output = usize> + use<> {
        self.other_shard(|other| other.has_failed.load(Ordering::Acquire))
    }

    /// Waits until the program of another shard has returned or panicked, and returns the number of that shard.
    ///
    /// Use this to stop all shards of a server together. Otherwise, if the program of one shard ends with an error, the
    /// remaining shards continue to serve with fewer cores.
    pub fn ended_shard(&self) -> impl Future<Output = usize> + use<> {
        self.other_shard(|other| other.has_ended.load(Ordering::Acquire))
    }

    /// Stores `value` under the id of this shard's next join, and waits until all shards have done the same. If a
    /// program ends first, removes the value.
    pub(super) async fn join<T: 'static>(&self, value: Rc<T>) -> Result<LocalId, CallError> {
        let peers = &self.caller.peers;
        let earlier = peers[self.number].joins.load(Ordering::Relaxed);
        let id = {
            let mut ids = lock(&peers[0].join_ids);
            if ids.len() == earlier {
                ids.push(LocalId::next());
            }
            ids[earlier]
        };
        self.core.locals.insert(id, value);
        peers[self.number].joins.store(earlier + 1, Ordering::Release);
        wake_watchers(peers);
        let has_joined = move |peer: &Peer| peer.joins.load(Ordering::Acquire) > earlier;
        let outcome = self.watch(move |peers, _| {
            // The end is read first, because a shard may join and then end.
            let is_missing = |peer: &Peer| peer.has_ended.load(Ordering::Acquire) && !has_joined(peer);
            peers.iter().position(is_missing).map(Err).or(peers.iter().all(has_joined).then_some(Ok(id)))
        });
        outcome.await.map_err(|shard| {
            drop(self.core.locals.remove::<T>(id));
            CallError::Ended { shard }
        })
    }

    /// Waits for another shard for which `is_wanted` returns true.
    fn other_shard(&self, is_wanted: fn(&Peer) -> bool) -> impl Future<Output = usize> + use<> {
        self.watch(move |peers, own| (0..peers.len()).find(|&other| other != own && is_wanted(&peers[other])))
    }

    /// Calls `check` with all shards and the number of this one, now and whenever a shard joins or ends, until it
    /// returns a value.
    fn watch<T, C: Fn(&[Peer], usize) -> Option<T>>(&self, check: C) -> impl Future<Output = T> + use<T, C> {
        let watch =
            Watch { peers: Arc::clone(&self.caller.peers.0), number: self.number, ticket: Cell::new(None) };
        let mut charge = budget::Charge::default();
        poll_fn(move |cx| {
            watch.wake(cx.waker());
            let Some(found) = check(&watch.peers, watch.number) else { return Poll::Pending };
            charge.poll(cx).map(|()| found)
        })
    }
}

/// The tasks of one shard that wait for the end or failure of another.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    by_ticket: BTreeMap<u64, Waker>,
    next_ticket: u64,
}

/// One waiting task.
struct Watch {
    peers: Arc<[Peer]>,
    number: usize,
    ticket: Cell<Option<u64>>,
}

impl Watch {
    /// Registers `waker` to be woken when a shard joins, ends or fails.
    fn wake(&self, waker: &Waker) {
        let before = {
            let watchers = &mut *lock(&self.peers[self.number].watchers);
            let ticket = self.ticket.get().unwrap_or(watchers.next_ticket);
            watchers.next_ticket = watchers.next_ticket.max(ticket + 1);
            self.ticket.set(Some(ticket));
            watchers.by_ticket.insert(ticket, waker.clone())
        };
        // Drops it after the lock is released, because a waker may run any code.
        drop(before);
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let waker =
            self.ticket.get().map(|ticket| lock(&self.peers[self.number].watchers).by_ticket.remove(&ticket));
        drop(waker);
    }
}

/// Reports to the other shards that a program has returned.
pub(super) fn report_end(peers: &[Peer], number: usize) {
    peers[number].has_ended.store(true, Ordering::Release);
    wake_watchers(peers);
}

fn wake_watchers(peers: &[Peer]) {
    for peer in peers {
        let watchers = std::mem::take(&mut lock(&peer.watchers).by_ticket);
        watchers.into_values().for_each(contain::wake);
    }
}

/// Reports the panic of a shard's program to the others, before its runtime waits for operations in flight.
pub(super) struct FailureGuard<'a> {
    pub(super) peers: &'a [Peer],
    pub(super) number: usize,
}

impl Drop for FailureGuard<'_> {
    fn drop(&mut self) {
        if !thread::panicking() {
            return;
        }
        self.peers[self.number].has_failed.store(true, Ordering::Release);
        report_end(self.peers, self.number);
    }
}

/// Makes all shards start or none, and lets a shard stop serving calls only after all programs have ended.
#[derive(Debug)]
pub(super) struct StartBarrier {
    state: Mutex<GateState>,
    has_opened: Condvar,
}

#[derive(Debug)]
struct GateState {
    expected: usize,
    arrived: usize,
    is_refused: bool,
    left: Vec<bool>,
}

impl StartBarrier {
    pub(super) fn new(expected: usize) -> Self {
        let state = GateState { expected, arrived: 0, is_refused: false, left: vec![false; expected] };
        Self { state: Mutex::new(state), has_opened: Condvar::new() }
    }

    /// Waits until all shards have arrived, and returns whether all can start.
    pub(super) fn arrive(&self, can_start: bool) -> bool {
        let mut state = lock(&self.state);
        state.arrived += 1;
        state.is_refused |= !can_start;
        self.has_opened.notify_all();
        while state.arrived < state.expected && !state.is_refused {
            state = self.has_opened.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        !state.is_refused
    }

    pub(super) fn leave(&self, number: usize, peers: &[Peer]) {
        lock(&self.state).left[number] = true;
        peers.iter().for_each(Peer::wake_exit);
    }

    pub(super) fn have_all_left(&self) -> bool {
        lock(&self.state).left.iter().all(|left| *left)
    }
}

/// Notifies the other shards that this one has ended, also by a panic.
pub(super) struct LeaveGuard<'a> {
    pub(super) gate: &'a StartBarrier,
    pub(super) peers: &'a [Peer],
    pub(super) number: usize,
}

impl Drop for LeaveGuard<'_> {
    fn drop(&mut self) {
        self.peers[self.number].close();
        self.gate.leave(self.number, self.peers);
    }
}

/// Releases the other shards from these barriers if the creation of a runtime panics.
pub(super) struct StartGuard<'a>(pub(super) [Option<&'a StartBarrier>; 2]);

impl Drop for StartGuard<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            for barrier in self.0.iter().flatten() {
                barrier.arrive(false);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::StartBarrier;
    use crate::shards::{build, run_built_by};
    use crate::{DriverChoice, Runtime, RuntimeBuilder};

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the name of a thread has the number of its shard")]
    fn a_panic_in_the_start_of_one_shard_fails_the_start() {
        let build = |cpu, builder: &RuntimeBuilder, rings: Option<&StartBarrier>| {
            assert!(std::thread::current().name() != Some("shard 1"), "on purpose");
            build(cpu, builder, rings)
        };
        for driver in [DriverChoice::Threads, DriverChoice::RingOrThreads] {
            let builder = Runtime::builder().driver(driver);
            let run = || run_built_by(build, 3, &builder, |_| std::future::pending::<()>());
            let payload = catch_unwind(AssertUnwindSafe(run)).unwrap_err();
            assert_eq!(payload.downcast_ref(), Some(&"on purpose"));
        }
    }
}
