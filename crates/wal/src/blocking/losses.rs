//! Reports rolled-back records to every caller that may depend on them.
//!
//! If a write finds the disk full, the buffered records are rolled back, although their appends may have returned. The
//! thread that meets the error is often not the one that appended them. So losses are numbered, like the write-back
//! errors of Linux (`errseq_t`), and each caller remembers the last number that it has seen.
//!
//! Threads share handles, and tasks with their own handles share threads. So both remember a number, and a call fails
//! if either number is out of date.

use std::cell::RefCell;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use crate::error::{Error, Failure};
use crate::id::Lsn;

/// The losses of a log, under its main lock.
#[derive(Debug)]
pub(crate) struct Losses {
    counters: Arc<LossCounters>,
    /// The cause of the last loss.
    cause: Option<Failure>,
    /// Number of the last loss that included records without a ticket.
    last_without_ticket: u64,
    /// Start of the newest buffer that got an acknowledged record without a ticket.
    acknowledged: Option<Lsn>,
}

/// The part of [`Losses`] that handles and tickets use without the lock. Its address identifies the log.
#[derive(Debug, Default)]
pub(crate) struct LossCounters {
    /// Number of the last loss, from 1.
    last: AtomicU64,
    /// Number of tickets of lost records that have not returned their error yet.
    unreported_tickets: AtomicU64,
}

/// The knowledge of one handle about losses.
#[derive(Debug)]
pub(crate) struct Writer {
    seen: LossCursor,
    /// Number of the last loss when the handle was last cloned.
    cloned_at: AtomicU64,
}

/// The knowledge of a handle or a thread. It changes only under the main lock.
#[derive(Debug)]
struct LossCursor {
    /// Number of the last loss that needs no report.
    loss: AtomicU64,
    /// Number of the last loss before the oldest append that no sync has followed. `u64::MAX` if there is none.
    appended_at: AtomicU64,
}

impl Losses {
    pub(crate) fn new(counters: Arc<LossCounters>) -> Self {
        let losses = Self { counters, cause: None, last_without_ticket: 0, acknowledged: None };
        // The opening thread often syncs or closes for the others.
        losses.with_thread(|_| ());
        losses
    }

    /// Records a failure that rolled the log back to `end`, if it did, and that failed `tickets` tickets.
    pub(crate) fn record(&mut self, cause: &Failure, end: Option<Lsn>, tickets: u64) {
        let is_without_ticket = end.is_some() && self.acknowledged.take() >= end;
        if !is_without_ticket && tickets == 0 {
            return;
        }
        self.counters.unreported_tickets.fetch_add(tickets, Relaxed);
        let number = self.counters.last.fetch_add(1, Relaxed) + 1;
        if is_without_ticket {
            self.last_without_ticket = number;
        }
        self.cause = Some(cause.clone());
    }

    /// Records that a call of `writer` succeeds while its change is in the buffer that starts at `buffer`.
    pub(crate) fn acknowledge(&mut self, writer: &Writer, buffer: Lsn) {
        self.acknowledged = Some(buffer);
        let last = self.counters.last.load(Relaxed);
        self.with_both(writer, |seen| {
            seen.appended_at.store(seen.appended_at.load(Relaxed).min(last), Relaxed);
        });
    }

    /// Whether both [`Self::report_own`] and [`Self::acknowledge`] would change nothing for `writer`.
    #[inline]
    pub(crate) fn is_current(&self, writer: &Writer) -> bool {
        let is_current = |seen: &LossCursor| {
            (self.last_without_ticket..u64::MAX).contains(&seen.appended_at.load(Relaxed))
        };
        is_current(&writer.seen) && self.with_thread(is_current).unwrap_or(true)
    }

    /// Before an append: fails once if earlier records of `writer` may be lost.
    pub(crate) fn report_own(&self, writer: &Writer) -> Result<(), Failure> {
        let mut is_behind = false;
        self.with_both(writer, |seen| is_behind |= seen.appended_at.load(Relaxed) < self.last_without_ticket);
        if is_behind {
            self.catch_up(writer);
        }
        self.fail_if(is_behind)
    }

    /// Before a sync: fails once if any records were lost, unless their tickets have reported all of them.
    pub(crate) fn report(&self, writer: &Writer) -> Result<(), Failure> {
        let LossCounters { last, unreported_tickets } = &*self.counters;
        let needed =
            if unreported_tickets.load(Relaxed) > 0 { last.load(Relaxed) } else { self.last_without_ticket };
        let mut is_behind = false;
        self.with_both(writer, |seen| is_behind |= seen.loss.load(Relaxed) < needed);
        self.catch_up(writer);
        self.fail_if(is_behind)
    }

    /// Records that a call of `writer` returns `error`. If that reports the last loss, no further call has to.
    pub(crate) fn note_returned(&self, writer: &Writer, error: &Error) {
        if self.cause.as_ref().is_some_and(|cause| error.reports(cause)) {
            self.catch_up(writer);
        }
    }

    fn catch_up(&self, writer: &Writer) {
        let last = self.counters.last.load(Relaxed);
        self.with_both(writer, |seen| {
            seen.loss.store(last, Relaxed);
            seen.appended_at.store(u64::MAX, Relaxed);
        });
    }

    fn fail_if(&self, is_behind: bool) -> Result<(), Failure> {
        if is_behind { Err(self.cause.clone().expect("a loss must have a cause")) } else { Ok(()) }
    }

    fn with_both(&self, writer: &Writer, mut visit: impl FnMut(&LossCursor)) {
        visit(&writer.seen);
        self.with_thread(visit);
    }

    /// Calls `visit` with the knowledge of the calling thread. Returns `None` while the thread is exiting.
    #[inline]
    fn with_thread<T>(&self, visit: impl FnOnce(&LossCursor) -> T) -> Option<T> {
        let outcome = THREAD.try_with(|logs| {
            let mut logs = logs.borrow_mut();
            let found = logs.iter().rposition(|(log, _)| log.as_ptr() == Arc::as_ptr(&self.counters));
            let at = found.unwrap_or_else(|| self.register(&mut logs));
            visit(&logs[at].1)
        });
        outcome.ok()
    }

    /// Adds this log to those of a thread. Earlier losses do not concern the thread.
    #[cold]
    fn register(&self, logs: &mut Vec<(Weak<LossCounters>, LossCursor)>) -> usize {
        logs.retain(|(log, _)| log.strong_count() > 0);
        logs.push((Arc::downgrade(&self.counters), LossCursor::at(self.counters.last.load(Relaxed))));
        logs.len() - 1
    }
}

impl LossCounters {
    /// Records that the ticket of a lost record returns its error for the first time.
    pub(crate) fn note_ticket_reported(&self) {
        self.unreported_tickets.fetch_sub(1, Relaxed);
    }
}

impl Writer {
    pub(crate) fn new() -> Self {
        Self { seen: LossCursor::at(0), cloned_at: AtomicU64::new(0) }
    }

    /// The knowledge of a clone. The first clone after a loss reports it, because it may be made to sync for this
    /// handle. Later clones do not: a handle that is only cloned would make all of them fail.
    pub(crate) fn fork(&self, counters: &LossCounters) -> Self {
        let cloned_at = self.cloned_at.fetch_max(counters.last.load(Relaxed), Relaxed);
        let loss = self.seen.loss.load(Relaxed).max(cloned_at);
        Self { seen: LossCursor::at(loss), cloned_at: AtomicU64::new(loss) }
    }
}

impl LossCursor {
    fn at(loss: u64) -> Self {
        Self { loss: AtomicU64::new(loss), appended_at: AtomicU64::new(u64::MAX) }
    }
}

thread_local! {
    /// The logs that this thread has used, and its knowledge of each.
    static THREAD: RefCell<Vec<(Weak<LossCounters>, LossCursor)>> = const { RefCell::new(Vec::new()) };
}
