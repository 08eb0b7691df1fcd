//! The sending side of a stream.
//!
//! If the socket is writable, a send is one plain system call. Otherwise an owned buffer goes to the ring. For borrowed
//! bytes the ring only waits until the socket is writable.

use std::cell::{Cell, OnceCell};
use std::io::{self, IoSlice};
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use rustix::event::epoll;
use samestep_provider_traits::{BufResult, IoBuf};

use super::queued::QueuedSend;
use super::waiters::Waiters;
use super::{State, TAG_SEND, TAG_WRITABLE};
use crate::base::budget;
use crate::base::slots::Key;
use crate::net::closed;
use crate::operations::OpFuture;
use crate::sys::{AT_ONCE_BYTES_MAX, Completion, CompletionHandler, Descriptor, OnDrop, RingId, Submission};

/// The sends that have to wait.
#[derive(Default)]
pub(super) struct Sending {
    /// A send is in flight. A zero-copy send stays so after its result, for as long as the peer does not take the
    /// bytes.
    pub(super) is_in_flight: Cell<bool>,
    /// The send in flight, until it has its result.
    pub(super) send: Cell<Option<Key>>,
    pub(super) queued: Cell<QueuedSend>,
    /// The operation that waits until the socket is writable.
    wait: Cell<Option<Key>>,
    /// The peer has shut down its sending side. From then on, the kernel's ring ends every wait on the socket at once.
    is_half_closed: Cell<bool>,
    /// An epoll instance that is readable when a half-closed socket is writable.
    writable: OnceCell<Descriptor>,
    pub(super) waiters: Waiters,
}

impl State {
    pub(super) fn sending(&self) -> &Sending {
        self.sending.get_or_init(Box::default)
    }

    pub(super) fn is_send_in_flight(&self) -> bool {
        self.sending.get().is_some_and(|sending| sending.is_in_flight.get())
    }

    /// Whether a send has not passed its bytes to the socket yet.
    pub(super) fn has_bytes_in_flight(&self) -> bool {
        self.sending.get().is_some_and(|sending| sending.send.get().is_some())
    }

    pub(super) fn sends_need_fd(&self) -> bool {
        self.has_bytes_in_flight() || self.sending.get().is_some_and(|sending| sending.wait.get().is_some())
    }

    /// Waits until a `condition` on the sending side is true.
    pub(super) async fn until_sends(&self, condition: impl Fn() -> bool) {
        if !condition() {
            self.sending().waiters.until_true(condition).await;
        }
    }

    /// Sends by a direct call. Returns `None` if the send has to go through the ring.
    #[inline]
    pub(super) fn try_send(self: &Rc<Self>, bytes: &[u8]) -> Option<io::Result<usize>> {
        let is_short = (1..AT_ONCE_BYTES_MAX).contains(&bytes.len()) && !self.is_zero_copy(bytes.len());
        if !is_short || self.is_send_in_flight() || !self.core.may_call_directly() {
            return None;
        }
        if let Err(error) = self.check_no_gap() {
            return Some(Err(error));
        }
        let sent = self.send_at_once(self.fd.borrow().as_ref()?, &[IoSlice::new(bytes)])?;
        self.core.count_direct_call(bytes.len());
        Some(sent)
    }

    pub(super) async fn send_by_ring<B: IoBuf>(self: &Rc<Self>, mut buf: B) -> BufResult<usize, B> {
        if buf.bytes_init() == 0 || self.is_closed() || self.check_no_gap().is_err() {
            budget::charge().await;
        }
        if self.is_zero_copy(buf.bytes_init()) {
            match self.send(buf, Submission::send_zero_copy).await {
                // If this user may not lock more memory, the bytes are copied instead.
                (Err(error), unsent)
                    if matches!(error.raw_os_error(), Some(libc::ENOMEM | libc::ENOBUFS)) =>
                {
                    buf = unsent;
                }
                sent => return sent,
            }
        }
        self.send(buf, Submission::send).await
    }

    fn is_zero_copy(&self, bytes: usize) -> bool {
        self.is_tcp && self.core.zero_copy_bytes.is_some_and(|least| bytes >= least)
    }

    /// Waits for earlier sends, then sends from the front of `buf`.
    async fn send<B: IoBuf>(
        self: &Rc<Self>,
        buf: B,
        prepare: fn(&Descriptor, B) -> Submission,
    ) -> BufResult<usize, B> {
        self.until_sends(|| !self.is_send_in_flight() || self.fd.borrow().is_none()).await;
        if let Err(error) = self.check_no_gap() {
            return (Err(error), buf);
        }
        if buf.bytes_init() == 0 {
            return (Ok(0), buf);
        }
        let prepared = match self.fd.borrow().as_ref() {
            Some(fd) => prepare(fd, buf),
            None => return (Err(closed()), buf),
        };
        let owner = Rc::clone(self) as Rc<dyn CompletionHandler>;
        let ring = match self.core.ring_now() {
            RingId::Main if prepared.is_zero_copy() => RingId::ZeroCopy,
            ring => ring,
        };
        let op = OpFuture::start(&self.core, ring, prepared, Some(owner), TAG_SEND, OnDrop::Cancel);
        let sending = self.sending();
        sending.is_in_flight.set(op.is_started());
        sending.send.set(op.key());
        op.await.into_sent()
    }

    pub(super) fn sent(&self, completion: &Completion) {
        self.sending().send.set(None);
        self.sending().is_in_flight.set(!completion.is_last);
        self.sending().waiters.notify();
    }

    pub(super) fn poll_send(
        self: &Rc<Self>,
        cx: &Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let Err(error) = ready!(self.poll_queued_send(cx)) {
            return budget::poll_spend(cx).map(|()| Err(error));
        }
        let Some(first) = slices.iter().position(|slice| !slice.is_empty()) else {
            return Poll::Ready(Ok(0));
        };
        // The bytes of a write in flight come first.
        if !self.has_bytes_in_flight() {
            ready!(budget::poll_spend(cx));
            let fd = self.fd.borrow();
            let fd = fd.as_ref().ok_or_else(closed)?;
            if let Some(sent) = self.send_at_once(fd, &slices[first..]) {
                return Poll::Ready(sent.inspect(|count| self.core.count_direct_call(*count)));
            }
            let sending = self.sending();
            if sending.wait.get().is_none() {
                sending.wait.set(Some(self.start(self.wait_writable(fd)?, TAG_WRITABLE)?));
            }
        }
        self.sending().waiters.register_polled(cx.waker());
        Poll::Pending
    }

    fn wait_writable(&self, fd: &Descriptor) -> io::Result<Submission> {
        if !self.sending().is_half_closed.get() {
            return Ok(Submission::poll(fd, libc::POLLOUT));
        }
        if let Some(writable) = self.sending().writable.get() {
            return Ok(Submission::poll(writable, libc::POLLIN));
        }
        let writable = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        epoll::add(&writable, fd, epoll::EventData::new_u64(0), epoll::EventFlags::OUT)?;
        Ok(Submission::poll(self.sending().writable.get_or_init(|| Descriptor::new(writable)), libc::POLLIN))
    }

    pub(super) fn became_writable(&self, events: i32) {
        if events == i32::from(libc::POLLRDHUP) {
            self.sending().is_half_closed.set(true);
        }
        self.sending().wait.set(None);
        self.sending().waiters.notify();
    }

    pub(super) fn cancel_writable(&self) {
        if let Some(key) = self.sending.get().and_then(|sending| sending.wait.get()) {
            self.core.driver.borrow_mut().cancel(key);
        }
    }

    pub(super) fn cancel_sends(&self) {
        self.cancel_writable();
        if let Some(key) = self.sending.get().and_then(|sending| sending.send.get()) {
            self.core.driver.borrow_mut().cancel(key);
        }
    }
}
