//! Submits batches, and writes their groups.

use std::future::poll_fn;
use std::ops::Deref;
use std::pin::Pin;
use std::task::{Context, Poll};

use super::{Backend, Driver};
use crate::batch::Batch;
use crate::error::Error;
use crate::state::{Group, Key, Outcome, Reply, State};

/// A batch that the writer will write. Dropping the call cancels the batch, unless it has joined a group.
#[derive(Debug)]
pub(crate) struct Call<D: Deref<Target = Driver<B>>, B: Backend> {
    driver: D,
    key: Result<Key, Error>,
    reply: Reply,
}

/// Stops the logs when it is dropped, so that no caller waits for a writer that is gone.
pub(crate) struct WriterExit<D: Deref<Target = Driver<B>>, B: Backend>(pub(crate) D);

/// Fails the group if its write panics or is cancelled.
struct InFlight<'a, B: Backend> {
    driver: &'a Driver<B>,
    group: Option<Group>,
}

impl<D: Deref<Target = Driver<B>>, B: Backend> Call<D, B> {
    pub(crate) fn submit(driver: D, batch: Batch) -> Self {
        let reply = Reply::default();
        let submit = |state: &mut State| state.submit(batch, &reply).inspect(|_| state.wake_writer());
        let key = driver.backend.check_owner().and_then(|()| driver.update(submit));
        Self { driver, key, reply }
    }

    pub(crate) fn is_refused(&self) -> bool {
        self.key.is_err()
    }
}

impl<D: Deref<Target = Driver<B>>, B: Backend> Future for Call<D, B> {
    type Output = Outcome;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Outcome> {
        self.key.clone().and_then(|_| self.driver.backend.check_owner())?;
        self.reply.poll(cx)
    }
}

impl<D: Deref<Target = Driver<B>>, B: Backend> Drop for Call<D, B> {
    fn drop(&mut self) {
        if let (Ok(key), Ok(())) = (&self.key, self.driver.backend.check_owner())
            && self.reply.is_pending()
        {
            self.driver.update(|state| state.cancel(*key));
        }
    }
}

impl<B: Backend> Driver<B> {
    /// Waits for the batches of `reply`, and makes sure that they are written.
    pub(crate) async fn wait(&self, reply: &Reply) -> Outcome {
        if B::CALLERS_WRITE {
            // If another thread is writing, it wakes the writer for the next group.
            while reply.is_pending() && self.write_group().await {}
        } else {
            self.update(State::wake_writer);
        }
        poll_fn(|cx| reply.poll(cx)).await
    }

    /// Writes groups until the logs stop. Awaits `gather` before each, so that more batches can join it.
    pub(crate) async fn run_writer(&self, gather: impl AsyncFn()) {
        while poll_fn(|cx| self.state().poll_work(cx)).await {
            gather().await;
            self.write_group().await;
        }
    }

    /// Returns `false` if there was no group to take.
    async fn write_group(&self) -> bool {
        let mut in_flight = InFlight { driver: self, group: self.update(State::take_group) };
        let Some(group) = &in_flight.group else { return false };
        let result = self.append(group).await;
        let group = in_flight.group.take().expect("the group must be in flight");
        self.update(|state| state.handle_written(group, result));
        true
    }

    async fn append(&self, group: &Group) -> Result<(), Error> {
        if let Some(bytes) = group.reserve_wanted {
            if let Err(error) = self.grow_reserve(bytes).await {
                if error.is_no_space() {
                    self.refill_reserve(group.reserve_needed).await;
                }
                return Err(error);
            }
        } else if group.refills_reserve {
            self.refill_reserve(group.reserve_needed).await;
        }
        let records = group.records();
        // Another program may take the space that the write leaves, so the reserve is released in growing parts.
        let mut part_bytes = RESERVE_PART_BYTES;
        loop {
            match self.backend.append(&records).await {
                Err(error) if error.is_no_space() && group.may_use_reserve() => {
                    let held @ 1.. = self.backend.reserve_bytes().await else { return Err(error) };
                    let rest = held.saturating_sub(part_bytes);
                    self.update(|state| state.handle_reserve(rest));
                    self.backend.truncate_reserve(rest).await.or(Err(error))?;
                    part_bytes = part_bytes.saturating_mul(2);
                }
                result => return result,
            }
        }
    }

    /// Grows the reserve towards `bytes`, as far as the disk allows.
    async fn refill_reserve(&self, bytes: u64) {
        let mut held = self.backend.reserve_bytes().await;
        let mut part_bytes = bytes.saturating_sub(held);
        while held < bytes && part_bytes >= RESERVE_PART_BYTES {
            let next = bytes.min(held + part_bytes);
            if self.grow_reserve(next).await.is_ok() {
                held = next;
            }
            part_bytes /= 2;
        }
    }

    async fn grow_reserve(&self, bytes: u64) -> Result<(), Error> {
        let old_bytes = self.backend.reserve_bytes().await;
        if let Err(error) = self.backend.allocate_reserve(bytes).await {
            // A failed allocation may have taken all remaining space, which other files need more.
            let _only_wastes_space = self.backend.truncate_reserve(old_bytes).await;
            return Err(Error::disk("allocate multilog.reserve", error));
        }
        self.update(|state| state.handle_reserve(bytes.max(old_bytes)));
        Ok(())
    }
}

impl<D: Deref<Target = Driver<B>>, B: Backend> Drop for WriterExit<D, B> {
    fn drop(&mut self) {
        self.0.update(|state| state.stop(Error::Stopped));
    }
}

impl<B: Backend> Drop for InFlight<'_, B> {
    fn drop(&mut self) {
        if let Some(group) = self.group.take() {
            self.driver.update(|state| {
                state.stop(Error::Stopped);
                state.handle_written(group, Err(Error::Stopped));
            });
        }
    }
}

/// The smallest amount by which the reserve is released or refilled.
const RESERVE_PART_BYTES: u64 = 16 << 10;
