//! The receiving side of a stream.
//!
//! Short messages arrive by a multishot receive, in buffers of the ring, and cost no system call of their own. That
//! receive ends after a few full buffers. During a long transfer the ring only waits for bytes, and `recv` copies them
//! straight to the reader.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::task::{Context, Poll};

use samestep_provider_traits::IoBufMut;

use super::waiters::Waiters;
use super::{State, TAG_READABLE, TAG_RECEIVE};
use crate::base::budget;
use crate::base::slots::Key;
use crate::net::{closed, is_transient, reset_on_close, shut_down};
use crate::sys::{Completion, ProvidedBuffer, Sink, Submission};

pub(super) struct Receiving {
    /// Received, but not yet read.
    inbox: RefCell<VecDeque<Chunk>>,
    end: Cell<End>,
    /// The receive in flight, or the wait for bytes.
    operation: Cell<Option<Key>>,
    /// The cancellation of `operation` was requested.
    is_ending: Cell<bool>,
    /// The socket probably has bytes, so that a direct call is worth a try.
    has_bytes: Cell<bool>,
    next: Cell<Next>,
    pub(super) waiters: Waiters,
}

/// Received bytes.
struct Chunk {
    bytes: Bytes,
    unread: Range<usize>,
}

enum Bytes {
    /// In a buffer of the ring.
    Provided(ProvidedBuffer),
    /// In a separate buffer, because the ring had none left.
    Own(Vec<u8>),
}

/// The state after the last received byte.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Open,
    Eof,
    /// This error number is reported once, and then the end of the stream.
    Failed(i16),
    /// A handle has reset the stream.
    Reset,
}

/// The kind of the next operation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    /// The first receive ends with its first bytes. Many connections have no more, and then need no cancellation.
    Single,
    Multishot,
    /// The last receive was long, so the next one is a direct call.
    Wait,
    /// The ring had no free buffer. If no direct call is allowed, the receive brings its own.
    Starved,
}

impl Receiving {
    #[inline]
    pub(super) fn new() -> Self {
        Self {
            inbox: RefCell::default(),
            end: Cell::new(End::Open),
            operation: Cell::default(),
            is_ending: Cell::default(),
            // A request often arrives before its connection is accepted.
            has_bytes: Cell::new(true),
            next: Cell::new(Next::Single),
            waiters: Waiters::default(),
        }
    }

    pub(super) fn is_in_flight(&self) -> bool {
        self.operation.get().is_some()
    }

    /// Whether an error follows the unread bytes. The kernel reports it only once.
    pub(super) fn has_failed(&self) -> bool {
        matches!(self.end.get(), End::Failed(_) | End::Reset)
    }

    pub(super) fn has_unread(&self) -> bool {
        !self.inbox.borrow().is_empty()
    }

    pub(super) fn unread_bytes(&self) -> usize {
        self.inbox.borrow().iter().map(|chunk| chunk.unread.len()).sum()
    }

    fn note_length(&self, bytes: usize) {
        self.next.set(if bytes >= LONG_BYTES { Next::Wait } else { Next::Multishot });
    }

    fn note_end(&self, end: End) {
        if self.end.get() != End::Reset {
            self.end.set(end);
        }
    }
}

impl End {
    fn failed(number: i32) -> Self {
        Self::Failed(i16::try_from(number).expect("the kernel's error numbers must be below 4096"))
    }
}

impl State {
    /// Spends budget if the stream has ended, because each read then returns immediately.
    #[inline]
    pub(super) fn poll_read_budget(&self, cx: &Context<'_>) -> Poll<()> {
        let is_open = self.receiving.end.get() == End::Open && !self.is_closed();
        if is_open || !self.receiving.inbox.borrow().is_empty() {
            Poll::Ready(())
        } else {
            budget::poll_spend(cx)
        }
    }

    /// Moves received bytes into `buf`, and returns their number. Returns `None` if the reader has to wait.
    #[inline]
    pub(super) fn try_read(self: &Rc<Self>, buf: &mut impl IoBufMut) -> Option<io::Result<usize>> {
        if buf.bytes_total() == 0 { Some(Ok(0)) } else { Sink::over(buf, |sink| self.take(sink)) }
    }

    /// Moves received bytes into `sink`, or reports the end of the stream. If there is neither, starts a receive.
    pub(super) fn take(self: &Rc<Self>, sink: &mut Sink<'_>) -> Option<io::Result<()>> {
        let receiving = &self.receiving;
        if !receiving.inbox.borrow().is_empty() {
            return Some(self.take_chunks(sink));
        }
        match receiving.end.get() {
            End::Open if receiving.is_in_flight() => None,
            End::Open => self.receive(sink),
            End::Eof => Some(Ok(())),
            End::Reset => Some(Err(closed())),
            End::Failed(number) => {
                let number = i32::from(number);
                // A lack of memory does not concern the connection, so the next read may continue.
                receiving.end.set(if number == libc::ENOMEM { End::Open } else { End::Eof });
                Some(Err(io::Error::from_raw_os_error(number)))
            }
        }
    }

    pub(super) fn take_chunks(&self, sink: &mut Sink<'_>) -> io::Result<()> {
        let (mut inbox, mut driver) = (self.receiving.inbox.borrow_mut(), self.core.driver.borrow_mut());
        while let Some(chunk) = inbox.front_mut() {
            let bytes = match &chunk.bytes {
                Bytes::Provided(_) if driver.is_drained() => return Err(shut_down()),
                Bytes::Provided(buffer) => driver.bytes_of(buffer),
                Bytes::Own(bytes) => bytes,
            };
            chunk.unread.start += sink.put(&bytes[chunk.unread.clone()]);
            if !chunk.unread.is_empty() {
                break;
            }
            if let Some(Chunk { bytes: Bytes::Provided(buffer), .. }) = inbox.pop_front() {
                driver.give_back(buffer);
            }
        }
        Ok(())
    }

    /// Receives by a direct call if that is worth a try. Otherwise starts an operation.
    fn receive(self: &Rc<Self>, sink: &mut Sink<'_>) -> Option<io::Result<()>> {
        let (receiving, remaining) = (&self.receiving, sink.remaining());
        let fd = self.fd.borrow();
        let Some(fd) = fd.as_ref() else { return Some(Err(closed())) };
        let is_direct = (remaining >= DIRECT_BYTES_MIN || receiving.next.get() == Next::Starved)
            && self.core.may_call_directly();
        if receiving.has_bytes.replace(false) && is_direct {
            match sink.receive(fd) {
                None => {}
                Some(Ok(count @ 1..)) => {
                    self.core.count_direct_call(count);
                    receiving.has_bytes.set(count == remaining);
                    receiving.note_length(count);
                    return Some(Ok(()));
                }
                Some(ended) => {
                    let failure = ended.err().map(|error| error.raw_os_error().unwrap_or(libc::EIO));
                    receiving.end.set(failure.map_or(End::Eof, End::failed));
                    return self.take(sink);
                }
            }
        }
        let (prepared, tag) = match receiving.next.get() {
            Next::Wait | Next::Starved if is_direct => (Submission::poll(fd, libc::POLLIN), TAG_READABLE),
            Next::Single => (Submission::recv_multi(fd, 1), TAG_RECEIVE),
            Next::Starved => (Submission::recv(fd, Vec::with_capacity(OWN_BYTES)), TAG_RECEIVE),
            _ => {
                let bytes_max = self.core.driver.borrow().receive_buffer_bytes().saturating_mul(INBOX_MAX);
                (Submission::recv_multi(fd, bytes_max), TAG_RECEIVE)
            }
        };
        receiving.is_ending.set(false);
        self.start(prepared, tag).map(|key| receiving.operation.set(Some(key))).err().map(Err)
    }

    pub(super) fn received(&self, completion: Completion) {
        let receiving = &self.receiving;
        match usize::try_from(completion.result) {
            Ok(_) if completion.tag == TAG_READABLE => receiving.has_bytes.set(true),
            Ok(0) => {
                // Some kernels pick a buffer for the end of the stream, too.
                completion
                    .buffer
                    .into_iter()
                    .for_each(|buffer| self.core.driver.borrow_mut().give_back(buffer));
                receiving.note_end(End::Eof);
            }
            Ok(count) => {
                let bytes = match (completion.buffer, completion.owned) {
                    (Some(buffer), _) => Bytes::Provided(buffer),
                    (None, Some(owned)) => Bytes::Own(owned.into_filled()),
                    (None, None) => unreachable!("a receive that returned bytes must have a buffer"),
                };
                let mut inbox = receiving.inbox.borrow_mut();
                // Most connections never need a second entry.
                inbox.reserve_exact(1);
                inbox.push_back(Chunk { bytes, unread: 0..count });
                receiving.has_bytes.set(count >= LONG_BYTES);
                self.is_in_batch.set(self.core.is_reaping_batch());
                receiving.note_length(count);
            }
            Err(_) => match -completion.result {
                error if is_transient(error) => {}
                libc::ENOBUFS => {
                    receiving.has_bytes.set(true);
                    receiving.next.set(Next::Starved);
                }
                error => receiving.note_end(End::failed(error)),
            },
        }
        if completion.is_last {
            receiving.operation.set(None);
        } else if self.is_dropped() {
            // The kernel may have missed the cancellation, see `cancelled`. The connection would stay open.
            self.cancel_receive();
        } else if receiving.inbox.borrow().len() >= INBOX_MAX {
            self.end_receive();
        }
        receiving.waiters.notify();
    }

    /// Ends the operation in flight, if the ring does not have it yet.
    #[inline]
    pub(super) fn retract_receive(&self) {
        let Some(key) = self.receiving.operation.get() else { return };
        let outcome = self.core.driver.borrow_mut().retract(key);
        if outcome.is_some() {
            self.receiving.operation.set(None);
        }
    }

    /// Cancels the operation in flight, unless that was requested already.
    pub(super) fn end_receive(&self) {
        if !self.receiving.is_ending.get() {
            self.cancel_receive();
        }
    }

    pub(super) fn cancel_receive(&self) {
        if let Some(key) = self.receiving.operation.get() {
            self.receiving.is_ending.set(true);
            self.core.driver.borrow_mut().cancel(key);
        }
    }

    /// Makes all later reads fail.
    pub(super) fn refuse_reads(&self) {
        self.receiving.end.set(End::Reset);
        self.discard_unread();
    }

    /// Drops the received bytes. If there are any, the close resets the connection, as for bytes in the kernel.
    #[inline]
    pub(super) fn discard_unread(&self) {
        if self.receiving.inbox.borrow().is_empty() {
            return;
        }
        self.fd.borrow().as_deref().into_iter().for_each(reset_on_close);
        for chunk in self.receiving.inbox.take() {
            if let Bytes::Provided(buffer) = chunk.bytes {
                self.core.driver.borrow_mut().give_back(buffer);
            }
        }
    }
}

/// A multishot receive ends after the bytes of this many buffers, and is cancelled when this many chunks are unread.
const INBOX_MAX: usize = 4;
const OWN_BYTES: usize = 16 * 1024;
/// A receive of this length counts as part of a long transfer.
const LONG_BYTES: usize = 8 * 1024;
/// A reader with a smaller buffer would need too many system calls.
const DIRECT_BYTES_MIN: usize = 4 * 1024;
