//! Datagram sockets of any family. A receive belongs to the socket, and its datagram is kept for the next caller.

use std::cell::{Cell, Ref, RefCell};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;

use samestep_local_sync::WaitList;
use samestep_provider_traits::{BufResult, IoBuf, IoBufMut, TimeProvider};

use super::backoff::Backoff;
use super::{cancelled, closed, is_transient, shut_down};
use crate::base::budget;
use crate::base::slots::Key;
use crate::operations::OpFuture;
use crate::shard::ShardCore;
use crate::shard::time::UringTime;
use crate::sys::{
    Address, AwaitMode, Completion, CompletionHandler, Descriptor, Message, OnDrop, Owned, Submission, Tag,
};

/// A datagram socket and the datagram that it has received.
pub(super) struct Datagrams(Rc<State>);

struct State {
    core: Rc<ShardCore>,
    fd: RefCell<Option<Descriptor>>,
    /// The capacity of a receive buffer.
    bytes_max: usize,
    /// Received, but not yet returned by a call.
    datagram: RefCell<Option<io::Result<Datagram>>>,
    /// The buffers of the last receive, for the next one.
    spare: RefCell<Option<(Vec<u8>, Box<Message>)>>,
    receive: Cell<Option<Key>>,
    /// Number of sends in flight.
    sends: Cell<usize>,
    /// The handle was closed or dropped. Calls that wait for a datagram hold this state, too, and then fail.
    is_closed: Cell<bool>,
    waiters: WaitList,
}

struct Datagram {
    bytes: Vec<u8>,
    message: Box<Message>,
}

impl Datagrams {
    /// Wraps a socket. A received datagram that is longer than `bytes_max` is an error.
    pub(super) fn new(core: Rc<ShardCore>, fd: OwnedFd, bytes_max: usize) -> Self {
        Self(Rc::new(State {
            core,
            fd: RefCell::new(Some(Descriptor::new(fd))),
            bytes_max,
            datagram: RefCell::default(),
            spare: RefCell::default(),
            receive: Cell::default(),
            sends: Cell::default(),
            is_closed: Cell::default(),
            waiters: WaitList::unbudgeted(),
        }))
    }

    /// Sends a datagram to `target`, or to the peer if the socket is connected.
    pub(super) fn send<B: IoBuf>(
        &self,
        buf: B,
        target: Option<Address>,
    ) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let state = Rc::clone(&self.0);
        async move {
            let mut prepared = match state.fd.borrow().as_ref() {
                Some(fd) => Submission::send_msg(fd, Message::new(), buf, target),
                None => return (Err(closed()), buf),
            };
            // A direct call must not overtake a send in flight.
            if state.sends.get() == 0 && state.core.may_call_directly() {
                match state.send_now(prepared) {
                    Ok(sent) => return sent,
                    Err(unsent) => prepared = unsent,
                }
            }
            let owner = Rc::clone(&state) as Rc<dyn CompletionHandler>;
            let ring = state.core.ring_now();
            let op = OpFuture::start(&state.core, ring, prepared, Some(owner), TAG_SEND, OnDrop::Cancel);
            state.sends.set(state.sends.get() + usize::from(op.is_started()));
            let (count, (buf, _)) = op.await.take::<(B, Box<Message>)>();
            (count.map(|count| count as usize), buf)
        }
    }

    /// Sends a datagram to a Unix socket. `poll` does not report free buffer space of a receiver that is not connected.
    pub(super) fn send_to_path<B: IoBuf>(
        &self,
        mut buf: B,
        path: PathBuf,
    ) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let state = Rc::clone(&self.0);
        async move {
            let mut backoff = Backoff::new(&state.core).await;
            loop {
                let prepared = match (Address::unix(&path), state.fd.borrow().as_ref()) {
                    (Ok(target), Some(fd)) => Submission::send_msg(fd, Message::new(), buf, Some(target)),
                    (target, _) => return (Err(target.err().unwrap_or_else(closed)), buf),
                };
                match state.send_now(prepared) {
                    Ok(sent) => return sent,
                    Err(unsent) => (buf, _) = unsent.into_owned::<(B, Box<Message>)>(),
                }
                backoff.wait().await;
            }
        }
    }

    /// Receives a datagram. `decode` reads the sender from the message.
    pub(super) fn receive<B: IoBufMut, T>(
        &self,
        mut buf: B,
        decode: fn(&Message) -> io::Result<T>,
    ) -> impl Future<Output = BufResult<(usize, T), B>> + use<B, T> {
        let state = Rc::clone(&self.0);
        async move {
            let received = state.waiters.until(|| state.take(&mut buf, decode)).await;
            (received, buf)
        }
    }

    pub(super) fn fd(&self) -> io::Result<Ref<'_, Descriptor>> {
        Ref::filter_map(self.0.fd.borrow(), Option::as_ref).map_err(|_| closed())
    }

    pub(super) async fn close(self) {
        let state = Rc::clone(&self.0);
        drop(self);
        let ended = state.waiters.until_true(|| state.receive.get().is_none());
        budget::charge_if_ready(cancelled(&state.core, ended, || state.end_receive())).await;
        // If a receiver is full, the socket is closed when its last send ends.
        let sent = state.waiters.until_true(|| state.sends.get() == 0);
        let _ = UringTime(Rc::clone(&state.core)).timeout(SEND_TIMEOUT, sent).await;
    }
}

impl State {
    /// Sends by a direct call. Returns the submission if the send buffer is full.
    #[expect(clippy::result_large_err, reason = "a box would cost an allocation for each call that waits")]
    fn send_now<B: IoBuf>(&self, prepared: Submission) -> Result<BufResult<usize, B>, Submission> {
        let (count, (buf, _)) = prepared.try_now()?.take::<(B, Box<Message>)>();
        self.core.count_direct_call(buf.bytes_init());
        Ok((count.map(|count| count as usize), buf))
    }

    fn take<B: IoBufMut, T>(
        self: &Rc<Self>,
        buf: &mut B,
        decode: fn(&Message) -> io::Result<T>,
    ) -> Option<io::Result<(usize, T)>> {
        let is_idle =
            self.datagram.borrow().is_none() && self.receive.get().is_none() && !self.is_closed.get();
        if is_idle && let Err(error) = self.begin_receive() {
            return Some(Err(error));
        }
        let datagram = self.datagram.take();
        if let Some(datagram) = datagram {
            return Some(datagram.and_then(|Datagram { bytes, message }| {
                if message.is_truncated() {
                    let message = format!(
                        "a received datagram was dropped, because it has more than {} bytes: the peer must send less",
                        self.bytes_max
                    );
                    return Err(io::Error::new(ErrorKind::InvalidData, message));
                }
                let sender = decode(&message)?;
                let count = buf.fill_from(&bytes);
                self.spare.replace(Some((bytes, message)));
                Ok((count, sender))
            }));
        }
        self.is_closed.get().then(|| Err(closed()))
    }

    fn received(&self, result: i32, owned: Option<Owned>) {
        if let Some(owned) = owned
            && result >= 0
        {
            let (bytes, message) = owned.into_filled_with();
            self.datagram.replace(Some(Ok(Datagram { bytes, message })));
        } else if !is_transient(-result) {
            self.datagram.replace(Some(Err(io::Error::from_raw_os_error(-result))));
        }
    }

    /// Wakes the waiting calls. Closes the socket if its handle is gone and the ring no longer needs it.
    fn changed(&self) {
        if self.is_closed.get() && self.is_quiet() {
            drop(self.fd.take());
        }
        self.waiters.notify();
    }

    fn is_quiet(&self) -> bool {
        self.receive.get().is_none() && self.sends.get() == 0
    }

    fn end_receive(&self) {
        if let Some(key) = self.receive.get() {
            self.core.driver.borrow_mut().cancel(key);
        }
    }

    /// Receives a datagram that is already there, or starts to wait for one.
    fn begin_receive(self: &Rc<Self>) -> io::Result<()> {
        let fd = self.fd.borrow();
        let fd = fd.as_ref().ok_or_else(closed)?;
        let spare = self.spare.take();
        let (bytes, message) = spare.unwrap_or_else(|| (Vec::with_capacity(self.bytes_max), Message::new()));
        let mut prepared = Submission::recv_msg(fd, message, bytes);
        if self.core.may_call_directly() {
            match prepared.try_now() {
                Ok(outcome) => {
                    let (result, owned) = outcome.into_parts();
                    self.core.count_direct_call(usize::try_from(result).unwrap_or(0));
                    self.received(result, Some(owned));
                    return Ok(());
                }
                Err(waiting) => prepared = waiting,
            }
        }
        let owner = Rc::clone(self) as Rc<dyn CompletionHandler>;
        let ring = self.core.ring_now();
        let started = self.core.driver.borrow_mut().start(
            ring,
            prepared,
            Some(owner),
            TAG_RECEIVE,
            AwaitMode::Detached,
        );
        self.receive.set(Some(started.map_err(|_| shut_down())?));
        Ok(())
    }
}

impl CompletionHandler for State {
    /// Counts a send that has ended. Its completion is needed only if a `close` waits for it.
    fn wants_completion(&self, _: Tag) -> bool {
        self.sends.set(self.sends.get() - 1);
        self.is_closed.get()
    }

    fn on_completion(self: Rc<Self>, completion: Completion) {
        if completion.tag == TAG_SEND {
            // If the future of the send was dropped before its end, the send is counted here.
            if completion.owned.is_some() && !completion.was_reported {
                self.sends.set(self.sends.get() - 1);
            }
            if self.is_closed.get() {
                self.changed();
            }
            return;
        }
        self.receive.set(None);
        self.received(completion.result, completion.owned);
        self.changed();
    }

    fn each_waiter(&self, each: &mut dyn FnMut(&Waker, Option<&'static str>)) {
        self.waiters.each(|waker| each(waker, Some("recvmsg")));
    }
}

impl Drop for Datagrams {
    fn drop(&mut self) {
        self.0.is_closed.set(true);
        self.0.end_receive();
        self.0.core.reap_cancelled(|| self.0.is_quiet());
        self.0.changed();
    }
}

const TAG_RECEIVE: Tag = 1;
const TAG_SEND: Tag = 2;
/// How long a close waits for sends in flight. Most end at the next turn of the event loop.
const SEND_TIMEOUT: Duration = Duration::from_millis(100);
