//! Connections as two queues of frames: one to send, one received.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use samestep_provider_traits::{NetworkProvider, Providers, TaskProvider, TcpStream, TimeProvider};

use super::wire::FRAME_BYTES_MAX;

type StreamOf<P> = <<P as Providers>::Network as NetworkProvider>::TcpStream;

/// One connection. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Link {
    state: Rc<RefCell<State>>,
}

#[derive(Default)]
struct State {
    to_send: VecDeque<Vec<u8>>,
    /// Notified when there is a frame to send or the connection has ended. Each connection has its own.
    outgoing: Notify,
    came: VecDeque<Vec<u8>>,
    /// Notified when a frame arrives, and when a connection starts or ends.
    wakeup: Notify,
    is_open: bool,
    /// Number of the current connection. Tasks of an earlier connection compare it, and leave the current one alone.
    connection: u64,
    /// Set when the link is no longer needed.
    is_closed: bool,
}

impl State {
    fn is_served(&self, connection: u64) -> bool {
        self.is_open && self.connection == connection
    }

    fn end(&mut self, connection: u64) {
        if self.connection == connection {
            self.is_open = false;
        }
        self.outgoing.notify();
        self.wakeup.notify();
    }
}

/// Wakes the task that waits for it, now or later. Clones share their state. At most one task waits.
#[derive(Clone, Default)]
pub(crate) struct Notify {
    state: Rc<RefCell<NotifyState>>,
}

#[derive(Default)]
struct NotifyState {
    is_notified: bool,
    waits: Option<Waker>,
}

impl Notify {
    pub(crate) fn notify(&self) {
        let waits = {
            let mut state = self.state.borrow_mut();
            state.is_notified = true;
            state.waits.take()
        };
        if let Some(waker) = waits {
            waker.wake();
        }
    }

    /// Waits until [`Self::notify`] was called since the last call.
    pub(crate) async fn notified(&self) {
        poll_fn(|cx| {
            let mut state = self.state.borrow_mut();
            if std::mem::take(&mut state.is_notified) {
                return Poll::Ready(());
            }
            state.waits = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }
}

impl Link {
    /// A link over `stream`, served by two tasks until it ends. `wakeup` is notified when frames arrive.
    pub(crate) fn over<P: Providers>(world: &P, stream: StreamOf<P>, wakeup: &Notify) -> Self {
        let link = Self::notifying(wakeup);
        link.serve(world, stream);
        link
    }

    /// A link to `address` that reconnects whenever the connection ends, until it is closed. Frames that were not
    /// sent by then are lost.
    pub(crate) fn to<P: Providers>(world: &P, address: SocketAddr, wakeup: &Notify) -> Self {
        let link = Self::notifying(wakeup);
        let (world_of_task, same) = (world.clone(), link.clone());
        drop(world.task().spawn("connect", async move {
            let time = world_of_task.time();
            while !same.state.borrow().is_closed {
                // Without a timeout, some attempts would never end.
                if !same.is_open()
                    && let Ok(Ok(stream)) =
                        time.timeout(SILENCE, world_of_task.network().connect(address)).await
                {
                    same.state.borrow_mut().to_send.clear();
                    same.serve(&world_of_task, stream);
                }
                time.sleep(RETRY).await;
            }
        }));
        link
    }

    fn notifying(wakeup: &Notify) -> Self {
        let state = State { wakeup: wakeup.clone(), ..State::default() };
        Self { state: Rc::new(RefCell::new(state)) }
    }

    pub(crate) fn send(&self, frame: Vec<u8>) {
        let mut state = self.state.borrow_mut();
        // If the peer is down or slow, the frame is dropped. The layers above send it again.
        if state.is_open && state.to_send.len() < QUEUE_FRAMES_MAX {
            state.to_send.push_back(frame);
            state.outgoing.notify();
        }
    }

    /// The next received frame, without its length.
    pub(crate) fn take(&self) -> Option<Vec<u8>> {
        self.state.borrow_mut().came.pop_front()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.state.borrow().is_open
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.state, &other.state)
    }

    /// Ends the connection and does not reconnect.
    pub(crate) fn close(&self) {
        let mut state = self.state.borrow_mut();
        state.is_closed = true;
        let connection = state.connection;
        state.end(connection);
    }

    /// Serves a connection. Both ends send an empty frame now and then, so that each notices when the other is gone.
    fn serve<P: Providers>(&self, world: &P, stream: StreamOf<P>) {
        let outgoing = Notify::default();
        let connection = {
            let mut state = self.state.borrow_mut();
            state.connection += 1;
            state.is_open = !state.is_closed;
            state.outgoing = outgoing.clone();
            state.wakeup.notify();
            state.connection
        };
        let (state, time, reader) = (Rc::clone(&self.state), world.time().clone(), stream.clone());
        drop(world.task().spawn("read", async move {
            while let Ok(Ok(frame)) = time.timeout(SILENCE, read_frame(&reader)).await {
                let mut state = state.borrow_mut();
                if !state.is_served(connection) {
                    break;
                }
                if !frame.is_empty() {
                    state.came.push_back(frame);
                    state.wakeup.notify();
                }
            }
            state.borrow_mut().end(connection);
        }));
        let (state, time) = (Rc::clone(&self.state), world.time().clone());
        drop(world.task().spawn("write", async move {
            while state.borrow().is_served(connection) {
                let next = state.borrow_mut().to_send.pop_front();
                let frame = match next {
                    Some(frame) => frame,
                    None if time.timeout(HEARTBEAT_INTERVAL, outgoing.notified()).await.is_ok() => continue,
                    None => EMPTY_FRAME.to_vec(),
                };
                match time.timeout(SILENCE, stream.write_all(frame)).await {
                    Ok((Ok(()), _)) => {}
                    _ => state.borrow_mut().end(connection),
                }
            }
            let _gone = time.timeout(SILENCE, stream.shutdown()).await;
        }));
    }
}

async fn read_frame<S: TcpStream>(stream: &S) -> io::Result<Vec<u8>> {
    let (read, len) = stream.read_exact(vec![0; 4]).await;
    read?;
    let len = u32::from_le_bytes(*len.first_chunk().expect("four bytes were read")) as usize;
    if len > FRAME_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let (read, frame) = stream.read_exact(vec![0; len]).await;
    read.map(|()| frame)
}

/// Delay before a lost connection is made again.
const RETRY: Duration = Duration::from_millis(20);
/// Idle time after which an empty frame is sent.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// Time without any frame after which the other end counts as gone.
const SILENCE: Duration = Duration::from_secs(1);
const EMPTY_FRAME: [u8; 4] = [0; 4];
const QUEUE_FRAMES_MAX: usize = 4096;
