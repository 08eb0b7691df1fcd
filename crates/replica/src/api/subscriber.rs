//! The task of a watch: it finds the leader, reads a frame whenever the watch has none left, and acknowledges its events.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::select;
use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};

use crate::consensus::watchers::{Cursor, WatchId};
use crate::error::WatchError;
use crate::intake::{Signal, lock};
use crate::net::channel::Channel;
use crate::net::dialer::{Dialer, is_resolving};
use crate::net::protocol::{Request, Response};

/// The state that a watch shares with its task.
#[derive(Default)]
pub(super) struct Shared {
    pub(super) mailbox: Mutex<Mailbox>,
    pub(super) wanted: Signal,
    pub(super) dropped: Signal,
}

#[derive(Default)]
pub(super) struct Mailbox {
    /// The place after the last returned event. `None` until the cluster has confirmed the watch.
    pub(super) cursor: Option<Cursor>,
    /// The events between the cursor and this place are lost.
    pub(super) skipped_to: Option<Cursor>,
    /// The events after `offset` are not returned yet.
    pub(super) frame: Bytes,
    pub(super) offset: usize,
    pub(super) is_cancelled: bool,
    pub(super) error: Option<WatchError>,
    /// A call has found no result. So its caller has processed all events up to the cursor.
    pub(super) want: Option<Want>,
    pub(super) waker: Option<Waker>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Want {
    Start,
    Events,
    Cancel,
}

pub(super) struct Subscriber<P: Providers> {
    world: P,
    dialer: Dialer<P>,
    shared: Arc<Shared>,
    id: WatchId,
    /// The first one is tried next.
    addresses: VecDeque<String>,
    secrets: Vec<Vec<u8>>,
    connection: Option<Connection<P>>,
}

struct Connection<P: Providers> {
    channel: Channel<P>,
    acked: u64,
    acked_at: Duration,
    unacked_bytes: usize,
}

impl<P: Providers> Drop for Subscriber<P> {
    fn drop(&mut self) {
        self.answer(|mailbox| mailbox.error = Some(WatchError::Stopped));
    }
}

impl<P: Providers> Subscriber<P> {
    pub(super) fn spawn(
        world: &P,
        (addresses, secrets): (Vec<String>, Vec<Vec<u8>>),
        id: WatchId,
        cursor: Option<Cursor>,
    ) -> Arc<Shared> {
        let shared = Arc::new(Shared {
            mailbox: Mutex::new(Mailbox { cursor, ..Mailbox::default() }),
            ..Shared::default()
        });
        let (own, addresses) = (Arc::clone(&shared), addresses.into());
        let subscriber = Self {
            world: world.clone(),
            dialer: Dialer::new(world.clone()),
            shared: Arc::clone(&shared),
            id,
            addresses,
            secrets,
            connection: None,
        };
        drop(world.task().spawn("replica watch", async move {
            select(pin!(own.dropped.wait()), Box::pin(subscriber.run())).await;
        }));
        shared
    }

    async fn run(mut self) {
        loop {
            let (want, cursor) = {
                let mailbox = lock(&self.shared.mailbox);
                (mailbox.want, mailbox.cursor)
            };
            match (want, cursor.filter(|_| self.connection.is_some())) {
                (None, _) => self.shared.wanted.wait().await,
                (Some(Want::Cancel), _) => self.cancel().await,
                (Some(_), Some(cursor)) => {
                    if self.receive(cursor).await.is_err() {
                        self.connection = None;
                    }
                }
                (Some(_), None) => self.connect(cursor).await,
            }
        }
    }

    /// Changes the mailbox, and lets the watch look at it. If that is not enough, the watch asks again.
    fn answer(&self, change: impl FnOnce(&mut Mailbox)) {
        let mut mailbox = lock(&self.shared.mailbox);
        change(&mut mailbox);
        mailbox.want = None;
        let waker = mailbox.waker.take();
        drop(mailbox);
        waker.inspect(Waker::wake_by_ref);
    }

    async fn cancel(&mut self) {
        self.connection = None;
        let outcome = self.call_leader(&Request::Cancel(self.id)).await;
        self.answer(|mailbox| {
            mailbox.is_cancelled = outcome.is_ok();
            mailbox.error = outcome.err();
        });
    }

    async fn connect(&mut self, cursor: Option<Cursor>) {
        match self.call_leader(&Request::Watch(self.id, cursor)).await {
            Ok((channel, Response::Watching { after, members })) => {
                // The watch must outlive the members that it was started with.
                let new: Vec<_> =
                    members.into_iter().filter(|member| !self.addresses.contains(member)).collect();
                self.addresses.extend(new);
                let acked_at = self.world.time().now();
                self.connection = Some(Connection { channel, acked: 0, acked_at, unacked_bytes: 0 });
                match cursor {
                    // The events that were lost during a retry came before the start has returned.
                    None => self.answer(|mailbox| mailbox.cursor = Some(after)),
                    Some(cursor) if after.seq > cursor.seq => {
                        self.answer(|mailbox| mailbox.skipped_to = Some(after));
                    }
                    Some(_) => {}
                }
            }
            Ok(_) => self.answer(|mailbox| mailbox.error = Some(WatchError::Gone)),
            Err(error) => self.answer(|mailbox| mailbox.error = Some(error)),
        }
    }

    async fn call_leader(&mut self, request: &Request) -> Result<(Channel<P>, Response), WatchError> {
        let time = self.world.time();
        let mut end = time.now() + SEARCH_TIME;
        loop {
            let Some(address) = self.addresses.front().cloned() else {
                return Err(WatchError::NoLeader { cause: "no address, because no member is known".into() });
            };
            self.addresses.rotate_left(1);
            let problem = match Channel::call(&self.dialer, &address, &self.secrets, request).await {
                Ok((_, Response::NotLeading { leader })) => {
                    if let Some(leader) = leader {
                        self.addresses.retain(|other| *other != leader);
                        self.addresses.push_front(leader);
                    }
                    "it does not lead".to_owned()
                }
                Ok((_, Response::Busy | Response::Unknown)) => "it does not lead".to_owned(),
                Ok((channel, Response::Refused(reason))) => {
                    drop(channel);
                    time.sleep(REFUSAL_PAUSE).await;
                    reason
                }
                Ok(answered) => return Ok(answered),
                Err(error) => {
                    if is_resolving(&error) {
                        end = time.now() + SEARCH_TIME;
                    }
                    error.to_string()
                }
            };
            if time.now() >= end {
                return Err(WatchError::NoLeader { cause: format!("{address}: {problem}") });
            }
            time.sleep(RETRY_PAUSE).await;
        }
    }

    /// Acknowledges the events up to `cursor` if that is due, and reads one frame.
    async fn receive(&mut self, cursor: Cursor) -> io::Result<()> {
        let (time, own) = (self.world.time(), self.connection.as_mut().expect("the watch must be connected"));
        if cursor.seq > own.acked
            && (own.unacked_bytes >= ACK_BYTES || time.now() >= own.acked_at + ACK_INTERVAL)
        {
            own.channel.sender.send_value(&cursor.seq).await?;
            own.acked = cursor.seq;
            own.acked_at = time.now();
            own.unacked_bytes = 0;
        }
        let frame = own.channel.reader.next(time, SILENCE_MAX).await?;
        own.unacked_bytes += frame.len();
        if !frame.is_empty() {
            self.answer(|mailbox| {
                mailbox.frame = frame;
                mailbox.offset = 0;
            });
        }
        Ok(())
    }
}

/// Each acknowledgement is an entry of the log, so one covers many events.
const ACK_BYTES: usize = 64 << 10;
const ACK_INTERVAL: Duration = Duration::from_millis(200);
/// After this time without a byte, the watch looks for another leader.
const SILENCE_MAX: Duration = Duration::from_millis(1250);
const SEARCH_TIME: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
const REFUSAL_PAUSE: Duration = Duration::from_millis(500);
