//! Short replies that go to the ring with its next turn, so that one system call sends those of many connections.

use std::io::{self, IoSlice};
use std::rc::Rc;
use std::task::{Context, Poll};

use super::{State, TAG_QUEUED_SEND};
use crate::net::{cancelled, closed, reset_now};
use crate::sys::{Completion, Submission};

/// The state of the last queued reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum QueuedSend {
    /// The socket has it, or there was none.
    #[default]
    Done,
    InFlight,
    /// It is in flight, and must not wait for room in the socket.
    Cancelled,
    /// A part of it is lost, with this error number. No later byte may follow.
    Failed(i32),
}

impl State {
    pub(super) fn queue_send(self: &Rc<Self>, slices: &[IoSlice<'_>]) -> bool {
        let is_in_batch = self.is_in_batch.take();
        if !self.has_replied.replace(true) || !is_in_batch || !self.core.may_queue_send() {
            return false;
        }
        let len: usize = slices.iter().map(|slice| slice.len()).sum();
        let is_idle = !self.is_send_in_flight() && self.queued_send() == QueuedSend::Done;
        if !(1..=QUEUED_BYTES_MAX).contains(&len) || !is_idle {
            return false;
        }
        let mut bytes = Vec::with_capacity(len);
        for slice in slices {
            bytes.extend_from_slice(slice);
        }
        self.start_queued_send(bytes).is_ok()
    }

    /// Ready if the socket has the queued reply.
    #[inline]
    pub(super) fn poll_queued_send(&self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        match self.queued_send() {
            QueuedSend::Done => Poll::Ready(Ok(())),
            QueuedSend::Failed(number) => Poll::Ready(Err(io::Error::from_raw_os_error(number))),
            QueuedSend::InFlight | QueuedSend::Cancelled => {
                self.sending().waiters.register_polled(cx.waker());
                Poll::Pending
            }
        }
    }

    pub(super) fn sent_queued(self: &Rc<Self>, completion: Completion) {
        let sending = self.sending();
        sending.send.set(None);
        sending.is_in_flight.set(false);
        let mut bytes: Vec<u8> = completion.owned.expect("a queued send must own its bytes").take();
        let end = match usize::try_from(completion.result) {
            Ok(count) if count == bytes.len() => QueuedSend::Done,
            Ok(count) => {
                bytes.drain(..count);
                if sending.queued.get() == QueuedSend::InFlight && self.start_queued_send(bytes).is_ok() {
                    return;
                }
                QueuedSend::Failed(libc::ECANCELED)
            }
            Err(_) => QueuedSend::Failed(-completion.result),
        };
        sending.queued.set(end);
        // The peer must not take a part of the reply for the whole, or get later bytes without it.
        if let Some(fd) = self.fd.borrow().as_ref().filter(|_| self.check_no_gap().is_err()) {
            reset_now(fd);
        }
        sending.waiters.notify();
    }

    /// Fails if a reply was lost while the socket could still send. Neither a byte nor a clean end may follow then,
    /// even if a sandbox has refused the reset.
    #[inline]
    pub(super) fn check_no_gap(&self) -> io::Result<()> {
        match self.queued_send() {
            // After these errors the socket refuses all sends itself, and may still have bytes to read.
            QueuedSend::Failed(number) if ![libc::EPIPE, libc::ECONNRESET].contains(&number) => {
                Err(io::Error::from_raw_os_error(number))
            }
            _ => Ok(()),
        }
    }

    /// The ring still tries the send once, because a cancellation follows its operation.
    pub(super) fn cancel_queued_send(&self) {
        if self.is_queued_send_in_flight() {
            self.sending().queued.set(QueuedSend::Cancelled);
            self.cancel_sends();
        }
    }

    /// Passes a reply in flight to the socket before a close. Fails if the socket has no room for it.
    pub(super) async fn settle_queued_send(&self) -> io::Result<()> {
        if !self.is_queued_send_in_flight() {
            return self.check_no_gap();
        }
        self.cancel_queued_send();
        let ended = self.until_sends(|| !self.is_queued_send_in_flight());
        // The box keeps this rare future out of every task that closes a stream.
        Box::pin(cancelled(&self.core, ended, || self.cancel_queued_send())).await;
        match self.queued_send() {
            QueuedSend::Failed(number) => Err(io::Error::from_raw_os_error(number)),
            _ => Ok(()),
        }
    }

    fn start_queued_send(self: &Rc<Self>, bytes: Vec<u8>) -> io::Result<()> {
        let prepared = Submission::send(self.fd.borrow().as_ref().ok_or_else(closed)?, bytes);
        let sending = self.sending();
        sending.send.set(Some(self.start(prepared, TAG_QUEUED_SEND)?));
        sending.is_in_flight.set(true);
        sending.queued.set(QueuedSend::InFlight);
        Ok(())
    }

    pub(super) fn is_queued_send_in_flight(&self) -> bool {
        matches!(self.queued_send(), QueuedSend::InFlight | QueuedSend::Cancelled)
    }

    #[inline]
    fn queued_send(&self) -> QueuedSend {
        self.sending.get().map_or(QueuedSend::Done, |sending| sending.queued.get())
    }
}

/// The copy of a longer reply costs more than the system call that it saves.
const QUEUED_BYTES_MAX: usize = 2048;
