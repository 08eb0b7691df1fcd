//! The state of the open logs, without I/O.
//!
//! Callers queue batches. A writer takes a [`Group`], appends its records to the write-ahead log, and reports the result.
//! Only then does the table change, so readers see only durable contents. The cleaner takes [`Chore`]s in the same way.

use std::collections::BTreeMap;
use std::ops::Range;
use std::task::{Context, Poll, Waker};

use crate::batch::Batch;
use crate::error::Error;
use crate::location::Location;

mod cleaning;
mod commit;
mod group;
mod limits;
mod recovery;
mod reply;
mod survivors;
mod table;
mod walk;
mod zones;

pub(crate) use cleaning::Chore;
use cleaning::Cleaning;
use group::Request;
pub(crate) use group::{Group, Key};
pub(crate) use limits::Limits;
pub(crate) use recovery::Recovery;
pub(crate) use reply::{Outcome, Reply};
pub(crate) use survivors::{Survivor, Survivors};
pub(crate) use table::Table;
pub(crate) use walk::{Step, Visit, Walk};
use zones::Zones;

/// The space that the logs use, and the cost of their rewrites. All sizes are in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The size of all files, including preallocated space and the reserve.
    pub disk_bytes: u64,
    /// The *live size*: each entry's payload, padded to a multiple of 8, plus 64. Each log adds 128, and twice the
    /// payload of its state record.
    pub live_bytes: u64,
    /// The size of all records that were written since the open.
    pub written_bytes: u64,
    /// The part of `written_bytes` that consists of rewritten entries.
    pub rewritten_bytes: u64,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct State {
    limits: Limits,
    table: Table,
    zones: Zones,
    cleaning: Cleaning,
    queue: BTreeMap<Key, Request>,
    last_number: u64,
    is_writing: bool,
    /// The disk was full for the growing requests up to this key. They fail when their turn comes.
    refusal: Option<(Key, Error)>,
    reserve_bytes: u64,
    written_bytes: u64,
    rewritten_bytes: u64,
    /// The answer to new calls, once a close has begun or a task has ended.
    end: Option<Error>,
    /// No further group is written.
    is_stopped: bool,
    /// The callers that wait until the cleaner is idle.
    reclaims: Vec<Reply>,
    cleaner_exit: Reply,
    idle_writer: Option<Waker>,
    /// Until the first call for it, a writer that starts late leaves the queue alone, like an idle one.
    was_writer_called: bool,
    /// The cleaner has pruned the write-ahead log since the last group.
    has_pruned: bool,
    idle_cleaner: Option<Waker>,
    /// The wakers to call once the state is unlocked.
    pub(crate) woken: Vec<Waker>,
}

/// The side of the callers.
impl State {
    fn new(limits: Limits, table: Table, zones: Zones, reserve_bytes: u64) -> Self {
        let cleaner_exit = Reply::default();
        cleaner_exit.begin();
        Self {
            limits,
            table,
            cleaning: Cleaning::new(&zones),
            zones,
            queue: BTreeMap::new(),
            last_number: 0,
            is_writing: false,
            refusal: None,
            reserve_bytes,
            written_bytes: 0,
            rewritten_bytes: 0,
            end: None,
            is_stopped: false,
            reclaims: Vec::new(),
            cleaner_exit,
            idle_writer: None,
            was_writer_called: false,
            has_pruned: false,
            idle_cleaner: None,
            woken: Vec::new(),
        }
    }

    /// The durable contents of the logs.
    pub(crate) fn table(&self) -> &Table {
        &self.table
    }

    /// Like [`Table::locate`]. Also returns the oldest position, which decodes the locations.
    pub(crate) fn locate(
        &self,
        log: u64,
        range: &Range<u64>,
        bytes_max: u64,
    ) -> Result<(Vec<Location>, u64), Error> {
        self.check_open()?;
        Ok((self.table.locate(log, range, bytes_max)?, self.zones.positions().start))
    }

    /// `wal_bytes` is the size of the write-ahead log's files.
    pub(crate) fn usage(&self, wal_bytes: u64) -> Usage {
        Usage {
            disk_bytes: wal_bytes + self.reserve_bytes,
            live_bytes: self.zones.live_bytes(),
            written_bytes: self.written_bytes,
            rewritten_bytes: self.rewritten_bytes,
        }
    }

    #[cfg(feature = "openraft")]
    pub(crate) fn limits(&self) -> Limits {
        self.limits
    }

    /// Queues `batch` after all earlier ones. The call wakes no writer.
    pub(crate) fn submit(&mut self, batch: Batch, reply: &Reply) -> Result<Key, Error> {
        self.check_open()?;
        self.limits.check(&batch)?;
        let key = self.next_key();
        self.enqueue(key, Request { grows: batch.grows(), batch, reply: reply.clone(), seals: false });
        Ok(key)
    }

    /// Removes the request at `key`, unless it has joined a group. Its caller is gone.
    pub(crate) fn cancel(&mut self, key: Key) {
        if let Some(request) = self.queue.remove(&key) {
            self.woken.extend(request.reply.finish(Err(Error::Closed)));
        }
    }

    /// Returns a reply for the next time at which the cleaner is idle, or fails.
    pub(crate) fn request_reclaim(&mut self) -> Result<Reply, Error> {
        self.check_open()?;
        let reply = Reply::default();
        reply.begin();
        self.reclaims.push(reply.clone());
        self.woken.extend(self.idle_cleaner.take());
        Ok(reply)
    }

    /// Refuses new calls, and ends the cleaner. Returns the replies of its exit, and of a last request, which writes a
    /// summary if there is space for it.
    pub(crate) fn begin_close(&mut self) -> Result<[Reply; 2], Error> {
        self.check_open()?;
        self.refuse_calls(Error::Closed);
        let (key, reply) = (self.next_key(), Reply::default());
        self.enqueue(key, Request { batch: Batch::new(), reply: reply.clone(), grows: true, seals: true });
        Ok([self.cleaner_exit.clone(), reply])
    }

    /// Fails the queued requests and all later calls, and ends the writer and the cleaner.
    pub(crate) fn stop(&mut self, error: Error) {
        self.is_stopped = true;
        for request in std::mem::take(&mut self.queue).into_values() {
            self.woken.extend(request.reply.finish(Err(error.clone())));
        }
        self.refuse_calls(error);
    }

    fn refuse_calls(&mut self, error: Error) {
        self.cleaning.end_sweep(&self.zones);
        self.finish_reclaims(&Err(error.clone()));
        self.end.get_or_insert(error);
        self.woken.extend(self.idle_cleaner.take().into_iter().chain(self.idle_writer.take()));
    }

    fn check_open(&self) -> Result<(), Error> {
        self.end.clone().map_or(Ok(()), Err)
    }

    fn next_key(&mut self) -> Key {
        self.last_number += 1;
        Key::Caller(self.last_number)
    }

    fn enqueue(&mut self, key: Key, request: Request) {
        request.reply.begin();
        let replaced = self.queue.insert(key, request);
        assert!(replaced.is_none(), "only one rewrite may be in flight");
    }
}

/// The side of the cleaner.
impl State {
    /// Returns the next chore, or `None` if the cleaner must end.
    pub(crate) fn poll_chore(&mut self, cx: &Context<'_>) -> Poll<Option<Chore>> {
        if self.end.is_some() {
            return Poll::Ready(None);
        }
        if let Some(chore) = self.next_chore() {
            return Poll::Ready(Some(chore));
        }
        if self.cleaning.is_sweeping() {
            self.cleaning.end_sweep(&self.zones);
            self.wake_writer();
            return self.poll_chore(cx);
        }
        self.finish_reclaims(&Ok(None));
        self.idle_cleaner = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(crate) fn handle_chore(&mut self, chore: &Chore, mut result: Result<(), Error>) {
        match chore {
            Chore::Prune(start) if result.is_ok() => {
                self.zones.prune(*start);
                self.has_pruned = true;
                self.cleaning.handle_prune(&self.zones);
            }
            Chore::Rewrite(zone)
                if result.is_ok() && self.zones.oldest_needed().positions.start < zone.end =>
            {
                result = Err(Error::manifest(zone.end - 1, "a zone's manifests omit some of its entries"));
            }
            _ => {}
        }
        if let Err(error) = result {
            self.cleaning.handle_failure(&self.zones, &self.limits);
            self.finish_reclaims(&Err(error));
            self.wake_writer();
        }
    }

    /// The size of the next batch of a rewrite.
    pub(crate) fn take_rewrite_bytes(&mut self) -> u64 {
        self.cleaning.take_rewrite_bytes(&self.limits)
    }

    /// Queues the cleaner's `batch` before all others. An empty batch ends the open zone.
    pub(crate) fn submit_rewrite(&mut self, batch: Batch, reply: &Reply) -> Result<(), Error> {
        self.check_open()?;
        self.enqueue(
            Key::Rewrite,
            Request { seals: batch.is_empty(), batch, reply: reply.clone(), grows: false },
        );
        Ok(())
    }

    /// If no close has asked for the exit, the logs stop.
    pub(crate) fn handle_cleaner_exit(&mut self) {
        if self.end.is_none() {
            self.stop(Error::Stopped);
        }
        self.woken.extend(self.cleaner_exit.finish(Ok(None)));
    }

    fn next_chore(&self) -> Option<Chore> {
        self.cleaning.next_chore(&self.zones, &self.limits, !self.reclaims.is_empty())
    }

    fn finish_reclaims(&mut self, outcome: &Outcome) {
        self.woken.extend(self.reclaims.drain(..).filter_map(|reply| reply.finish(outcome.clone())));
    }
}
