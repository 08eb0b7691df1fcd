//! Commands on their way from any thread to the node, in batches. A batch is one entry of Raft and one table of replies.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use futures_util::task::AtomicWaker;

use crate::error::CallError;
use crate::records;

pub(crate) struct Intake<R> {
    state: Mutex<State<R>>,
    /// Wakes the node's driver.
    pub(crate) signal: Signal,
}

struct State<R> {
    batches: Vec<Batch<R>>,
    waiting: Load,
    /// Includes `waiting`.
    in_flight: Load,
    /// The driver waits for this number of commands.
    expected: usize,
    is_closed: bool,
}

/// An amount of commands.
#[derive(Clone, Copy, Default)]
pub(crate) struct Load {
    pub(crate) calls: usize,
    pub(crate) bytes: usize,
}

pub(crate) struct Batch<R> {
    /// Room for the header of the entry, and a record for each command.
    pub(crate) data: Vec<u8>,
    pub(crate) callers: Callers<R>,
}

/// The callers of one batch.
pub(crate) struct Callers<R> {
    pub(crate) load: Load,
    table: SharedTable<R>,
}

type SharedTable<R> = Arc<Mutex<Table<R>>>;

struct Table<R> {
    outcome: Option<Result<Vec<Option<R>>, CallError>>,
    wakers: Vec<Option<Waker>>,
}

/// Wakes one task from any thread. A wake before the wait is not lost.
#[derive(Default)]
pub(crate) struct Signal {
    is_set: AtomicBool,
    waker: AtomicWaker,
}

impl<R> Intake<R> {
    pub(crate) fn new() -> Self {
        let (waiting, in_flight) = Default::default();
        let state = State { batches: Vec::new(), waiting, in_flight, expected: 0, is_closed: false };
        Self { state: Mutex::new(state), signal: Signal::default() }
    }

    pub(crate) async fn propose(&self, command: &[u8]) -> Result<R, CallError> {
        let (table, slot) = self.push(command)?;
        poll_fn(|cx| {
            let table = &mut *lock(&table);
            match &mut table.outcome {
                Some(Ok(replies)) => {
                    Poll::Ready(Ok(replies[slot].take().expect("a reply must be taken once")))
                }
                Some(Err(error)) => Poll::Ready(Err(error.clone())),
                None => {
                    if table.wakers.len() <= slot {
                        table.wakers.resize(slot + 1, None);
                    }
                    table.wakers[slot] = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }

    /// The commands that the node has not taken yet.
    pub(crate) fn waiting(&self) -> Load {
        lock(&self.state).waiting
    }

    pub(crate) fn in_flight(&self) -> usize {
        lock(&self.state).in_flight.calls
    }

    /// The number of commands that will wait once the last callers are back.
    pub(crate) fn expected(&self) -> usize {
        lock(&self.state).expected
    }

    pub(crate) fn take(&self) -> Vec<Batch<R>> {
        let mut state = lock(&self.state);
        state.waiting = Load::default();
        state.expected = 0;
        std::mem::take(&mut state.batches)
    }

    /// Answers the callers of a batch, with a reply for each or with one error.
    pub(crate) fn answer(&self, callers: &Callers<R>, outcome: Result<Vec<Option<R>>, CallError>) {
        let mut state = lock(&self.state);
        state.in_flight.calls -= callers.load.calls;
        state.in_flight.bytes -= callers.load.bytes;
        state.expected = state.expected.max(state.waiting.calls) + callers.load.calls;
        drop(state);
        let mut table = lock(&callers.table);
        table.outcome = Some(outcome);
        let wakers = std::mem::take(&mut table.wakers);
        drop(table);
        wakers.into_iter().flatten().for_each(Waker::wake);
    }

    /// Refuses all later commands.
    pub(crate) fn close(&self) {
        lock(&self.state).is_closed = true;
    }

    fn push(&self, command: &[u8]) -> Result<(SharedTable<R>, usize), CallError> {
        if command.len() > COMMAND_BYTES_MAX {
            let problem = format!("the command has {} bytes, but may have at most 4 MiB", command.len());
            return Err(CallError::Invalid(problem));
        }
        let mut state = lock(&self.state);
        if state.is_closed {
            return Err(CallError::Stopped);
        }
        if state.in_flight.calls >= CALLS_MAX || state.in_flight.bytes + command.len() > CALL_BYTES_MAX {
            return Err(CallError::Busy);
        }
        let record_bytes = records::HEADER_BYTES + command.len();
        if state.batches.last().is_none_or(|batch| batch.data.len() + record_bytes > BATCH_BYTES) {
            let mut data = Vec::with_capacity(BATCH_HEADER_BYTES + record_bytes);
            data.resize(BATCH_HEADER_BYTES, 0);
            let table = Arc::new(Mutex::new(Table { outcome: None, wakers: Vec::new() }));
            state.batches.push(Batch { data, callers: Callers { load: Load::default(), table } });
        }
        let State { batches, waiting, in_flight, expected, .. } = &mut *state;
        let Batch { data, callers } = batches.last_mut().expect("a batch must be open");
        records::push(data, |out| out.extend_from_slice(command));
        let place = (Arc::clone(&callers.table), callers.load.calls);
        for load in [&mut callers.load, &mut *waiting, in_flight] {
            load.calls += 1;
            load.bytes += command.len();
        }
        let is_news = waiting.calls == 1 || waiting.calls == *expected || waiting.bytes >= FULL_BYTES;
        drop(state);
        if is_news {
            self.signal.set();
        }
        Ok(place)
    }
}

impl Signal {
    pub(crate) fn set(&self) {
        if !self.is_set.swap(true, Ordering::AcqRel) {
            self.waker.wake();
        }
    }

    pub(crate) async fn wait(&self) {
        poll_fn(|cx| {
            self.waker.register(cx.waker());
            if self.is_set.swap(false, Ordering::AcqRel) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// No code of a user runs under a lock of this crate, so a panic leaves no value half changed.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The kind of the entry, its origin and its number.
pub(crate) const BATCH_HEADER_BYTES: usize = 17;
/// Commands of this total size wait for no further ones.
pub(crate) const FULL_BYTES: usize = 1 << 20;
/// Maximum number of commands in flight, and of reads.
pub(crate) const CALLS_MAX: usize = 1 << 16;
/// Maximum size of a batch of several commands.
const BATCH_BYTES: usize = 63 << 10;
const COMMAND_BYTES_MAX: usize = 4 << 20;
/// Maximum size of all commands in flight.
const CALL_BYTES_MAX: usize = 64 << 20;
