//! The connections of the watchers. They take turns, so that they delay a command only briefly.

use std::cell::Cell;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::select;
use samestep_local_sync::Mutex;
use samestep_provider_traits::{Providers, StorageProvider, TaskProvider, TimeProvider};

use super::Node;
use super::membership::response;
use crate::consensus::Core;
use crate::consensus::watchers::{Cursor, WatchId, Watcher};
use crate::error::CallError;
use crate::machine::Machine;
use crate::net::channel::{Channel, Sender};
use crate::net::protocol::Response;
use crate::net::queue::Frame;

/// The leader sends a few frames, and then pauses. So frames grow while many watchers have events.
pub(super) struct Deliveries {
    turn: Mutex<()>,
    /// The number of connections that have events, and wait for their turn.
    waiting: Cell<usize>,
    /// The start of the current burst, and its number of frames.
    burst: Cell<(Duration, u32)>,
}

/// Counts a connection as waiting.
struct Ticket<'a>(&'a Cell<usize>);

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl Deliveries {
    pub(super) fn new() -> Self {
        Self { turn: Mutex::new(()), waiting: Cell::new(0), burst: Cell::default() }
    }

    /// Whether watchers that keep up could lose events, because the leader itself is too slow. New commands then wait
    /// for one round of deliveries. A watcher that does not read has no place in that round.
    pub(super) fn are_overloaded<M: Machine, S: StorageProvider>(&self, core: &Core<M, S>) -> bool {
        self.waiting.get() > 0 && core.are_watches_behind()
    }
}

impl<M: Machine, P: Providers> Node<M, P> {
    pub(super) async fn serve_watch(
        &self,
        mut channel: Channel<P>,
        id: WatchId,
        after: Option<Cursor>,
    ) -> io::Result<()> {
        let (after, watcher) = match self.connect_watch(id, after).await {
            Ok(Some(connected)) => connected,
            Ok(None) => return channel.sender.send_value(&Response::Gone).await,
            Err(error) => return channel.sender.send_value(&response(Err(error))).await,
        };
        channel.allow_pauses(PAUSE_MAX);
        let Channel { mut sender, mut reader } = channel;
        let members =
            self.core.borrow().state.members.current.values().map(|member| member.address.clone()).collect();
        let deliveries = async {
            sender.send_value(&Response::Watching { after, members }).await?;
            self.deliver(&mut sender, &watcher).await
        };
        let acknowledgements = async {
            // A watcher that waits sends nothing. The heartbeats find out if it is gone.
            while let Ok(through) = reader.next_value(self.world.time(), IDLE_MAX).await {
                self.update(|core| core.handle_ack(&watcher, through));
            }
        };
        watcher.closed.run(select(pin!(deliveries), pin!(acknowledgements))).await;
        watcher.closed.cancel();
        Ok(())
    }

    pub(super) async fn cancel_watch(&self, id: WatchId) -> Result<(), CallError> {
        self.confirm_leads().await?;
        self.update(|core| core.unsubscribe(id))?.await.map_err(|_| CallError::Unknown)
    }

    async fn connect_watch(
        &self,
        id: WatchId,
        after: Option<Cursor>,
    ) -> Result<Option<(Cursor, Rc<Watcher>)>, CallError> {
        if after.is_none() {
            // A retry gets the same watch.
            self.update(|core| core.subscribe(id))?.await.map_err(|_| CallError::Unknown)?;
        } else {
            self.confirm_leads().await?;
        }
        self.update(|core| core.connect_watch(id, after.unwrap_or_default()))
    }

    /// A deposed leader may lack a watch or its events.
    async fn confirm_leads(&self) -> Result<(), CallError> {
        self.core.borrow().check_leads()?;
        self.confirm_read().await
    }

    async fn deliver(&self, sender: &mut Sender<P>, watcher: &Watcher) -> io::Result<()> {
        loop {
            if self.core.borrow().has_events(watcher) {
                sender.send(&self.next_frame(watcher).await).await?;
            } else if self
                .world
                .time()
                .timeout(HEARTBEAT_INTERVAL, watcher.has_events.notified())
                .await
                .is_err()
            {
                sender.ping().await?;
            }
        }
    }

    /// Waits for the watcher's turn. A frame has the history and a record for each event.
    async fn next_frame(&self, watcher: &Watcher) -> Frame {
        let (time, Deliveries { turn, waiting, burst }) = (self.world.time(), &self.deliveries);
        waiting.set(waiting.get() + 1);
        let ticket = Ticket(waiting);
        let _turn = turn.lock().await;
        let (began_at, frames) = burst.get();
        if frames < BURST_FRAMES {
            burst.set((began_at, frames + 1));
        } else {
            if self.core.borrow().are_watches_behind() {
                self.world.task().yield_to_io().await;
            } else {
                time.sleep_until(began_at + BURST_INTERVAL).await;
            }
            burst.set((time.now(), 1));
        }
        drop(ticket);
        if waiting.get() == 0 && self.intake.waiting().calls > 0 {
            self.intake.signal.set();
        }
        let mut frame = Frame::default();
        self.core.borrow().take_events(watcher, |history, event| {
            frame.tail.extend(history.to_le_bytes());
            frame.push_record(event, || Bytes::from_owner(Arc::clone(event)));
            frame.len() < FRAME_BYTES
        });
        frame
    }
}

/// A frame ends with the event that reaches this size. The others stay in the outbox, where all watchers share them.
const FRAME_BYTES: usize = 48 << 10;
const BURST_FRAMES: u32 = 16;
const BURST_INTERVAL: Duration = Duration::from_millis(1);
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// A connection ends if its watcher takes no byte for this time.
const PAUSE_MAX: Duration = Duration::from_secs(10);
const IDLE_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
