//! Passes new events to connected consumers through memory.
//!
//! This is only a cache. If a mailbox or all of them together are full, the event is left out, and the consumer reads
//! it from the log. The mailbox notes its index, so that a consumer without lag need not search for it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Waker;

use bytes::Bytes;
use samestep_emission::backlog::{self, Cursor, Refusal};
use samestep_wal::Index;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::error::Error;
use crate::event::Event;

pub(super) struct Feed {
    /// By topic and subscriber.
    mailboxes: BTreeMap<String, BTreeMap<String, Weak<Mailbox>>>,
    permits: Arc<Semaphore>,
}

#[derive(Debug)]
pub(crate) struct Mailbox {
    pub(crate) topic: Arc<str>,
    /// [`Cursor::created`].
    #[cfg(feature = "openraft")]
    created: Index,
    inbox: Mutex<Inbox>,
}

#[derive(Debug)]
struct Inbox {
    /// Sequence number of the topic's newest event.
    published: u64,
    /// The log has all events up to that one before this index.
    end: Index,
    /// In order, but with gaps.
    events: VecDeque<(Event, OwnedSemaphorePermit)>,
    bytes: usize,
    /// The sequence numbers and indices of the oldest events that were left out.
    missed: VecDeque<(u64, Index)>,
    error: Option<Error>,
    waker: Option<Waker>,
    /// Dropped at the end, also if the consumer does not read.
    end_signal: Option<oneshot::Sender<()>>,
}

/// The way to a consumer's next event.
pub(crate) enum Next {
    Event(Event),
    /// The log has the events up to `published` before `end`. If the index of the next one is known, it is `start`.
    Read {
        published: u64,
        start: Option<Index>,
        end: Index,
    },
    Wait,
    End(Error),
}

impl Default for Feed {
    fn default() -> Self {
        Self { mailboxes: BTreeMap::new(), permits: Arc::new(Semaphore::new(TOTAL_BYTES_MAX)) }
    }
}

impl Feed {
    pub(super) fn connect(&mut self, topic: &str, name: &str, cursor: Cursor, end: Index) -> Arc<Mailbox> {
        let published = cursor.published;
        let inbox = Inbox {
            published,
            end,
            events: VecDeque::new(),
            bytes: 0,
            missed: VecDeque::new(),
            error: None,
            waker: None,
            end_signal: None,
        };
        let mailbox = Arc::new(Mailbox {
            topic: topic.into(),
            #[cfg(feature = "openraft")]
            created: cursor.created,
            inbox: Mutex::new(inbox),
        });
        let old =
            self.mailboxes.entry(topic.into()).or_default().insert(name.into(), Arc::downgrade(&mailbox));
        old.and_then(|old| old.upgrade()).inspect(|old| old.end(Error::Replaced));
        mailbox
    }

    pub(super) fn is_connected(&self, topic: &str, name: &str) -> bool {
        self.mailboxes
            .get(topic)
            .and_then(|all| all.get(name))
            .is_some_and(|mailbox| mailbox.strong_count() > 0)
    }

    /// Offers the events among `records`, which are in the log from `first` on.
    pub(super) fn deliver(&mut self, first: Index, records: Vec<Vec<u8>>) {
        if self.mailboxes.is_empty() {
            return;
        }
        for (index, record) in (first.get()..).zip(records) {
            let record = Bytes::from(record);
            let Ok(Some(event)) = backlog::Event::decode(Index::new(index), &record) else { continue };
            let Some(mailboxes) = self.mailboxes.get_mut(event.topic) else { continue };
            mailboxes.retain(|_, mailbox| mailbox.strong_count() > 0);
            if mailboxes.is_empty() {
                self.mailboxes.remove(event.topic);
                continue;
            }
            for mailbox in mailboxes.values().filter_map(Weak::upgrade) {
                let (payload, topic) = (record.slice_ref(event.payload), Arc::clone(&mailbox.topic));
                mailbox.update(|inbox| {
                    (inbox.published, inbox.end) = (event.token.seq(), Index::new(index + 1));
                    let bytes =
                        u32::try_from(record.len() + EVENT_BYTES).expect("a record must be below 4 GiB");
                    if inbox.bytes < MAILBOX_BYTES_MAX
                        && let Ok(permits) = Arc::clone(&self.permits).try_acquire_many_owned(bytes)
                    {
                        inbox.bytes += permits.num_permits();
                        inbox.events.push_back((Event { payload, token: event.token, topic }, permits));
                    } else if inbox.missed.len() < MISSED_MAX {
                        inbox.missed.push_back((event.token.seq(), Index::new(index)));
                    }
                });
            }
        }
    }

    /// Ends the consumer of a subscription that is gone.
    pub(super) fn unsubscribe(&mut self, topic: &str, name: &str) {
        let Some(mailboxes) = self.mailboxes.get_mut(topic) else { return };
        if let Some(mailbox) = mailboxes.remove(name).and_then(|mailbox| mailbox.upgrade()) {
            mailbox.end(not_subscribed(topic, name));
        }
        if mailboxes.is_empty() {
            self.mailboxes.remove(topic);
        }
    }

    /// Ends the consumers whose subscriptions are not in `backlog`, and shows the others their newest event.
    #[cfg(feature = "openraft")]
    pub(super) fn refresh(&mut self, backlog: &backlog::Backlog) {
        self.mailboxes.retain(|topic, mailboxes| {
            mailboxes.retain(|name, mailbox| {
                let Some(mailbox) = mailbox.upgrade() else { return false };
                let cursor = backlog.cursor(topic, name).filter(|cursor| cursor.created == mailbox.created);
                match cursor {
                    Some(cursor) => mailbox.update(|inbox| {
                        (inbox.published, inbox.end) = (cursor.published, backlog.next_index());
                    }),
                    None => mailbox.end(not_subscribed(topic, name)),
                }
                cursor.is_some()
            });
            !mailboxes.is_empty()
        });
    }

    pub(super) fn end_all(&mut self, error: &Error) {
        let mailboxes = std::mem::take(&mut self.mailboxes).into_values().flat_map(BTreeMap::into_values);
        mailboxes.filter_map(|mailbox| mailbox.upgrade()).for_each(|mailbox| mailbox.end(error.clone()));
    }
}

/// Consumers must not hang after a panic of the store's thread.
impl Drop for Feed {
    fn drop(&mut self) {
        self.end_all(&Error::Stopped { cause: "its thread has panicked".into() });
    }
}

impl Mailbox {
    /// Takes the event after `seq`, or says how to get it. After [`Next::Wait`], a change wakes `waker`.
    pub(crate) fn next_after(&self, seq: u64, waker: &Waker) -> Next {
        let mut inbox = self.lock();
        if let Some(error) = &inbox.error {
            return Next::End(error.clone());
        }
        while inbox.events.front().is_some_and(|(event, _)| event.token.seq() <= seq + 1) {
            let (event, permits) = inbox.events.pop_front().expect("checked above");
            inbox.bytes -= permits.num_permits();
            if event.token.seq() > seq {
                return Next::Event(event);
            }
        }
        while inbox.missed.front().is_some_and(|(missed, _)| *missed <= seq) {
            inbox.missed.pop_front();
        }
        if inbox.published > seq {
            let start =
                inbox.missed.front().filter(|(missed, _)| *missed == seq + 1).map(|(_, index)| *index);
            return Next::Read { published: inbox.published, start, end: inbox.end };
        }
        inbox.events.shrink_to(16);
        inbox.waker = Some(waker.clone());
        Next::Wait
    }

    /// Returns a channel that closes when the mailbox ends or is dropped.
    #[cfg(feature = "http")]
    pub(crate) fn end_signal(&self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.update(|inbox| inbox.end_signal = inbox.error.is_none().then_some(sender));
        receiver
    }

    fn end(&self, error: Error) {
        self.update(|inbox| {
            (inbox.error, inbox.events, inbox.end_signal) = (Some(error), VecDeque::new(), None);
        });
    }

    fn update(&self, change: impl FnOnce(&mut Inbox)) {
        let mut inbox = self.lock();
        change(&mut inbox);
        let waker = inbox.waker.take();
        drop(inbox);
        waker.into_iter().for_each(Waker::wake);
    }

    fn lock(&self) -> MutexGuard<'_, Inbox> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) fn not_subscribed(topic: &str, name: &str) -> Error {
    Refusal::NotSubscribed { topic: topic.into(), name: name.into() }.into()
}

const TOTAL_BYTES_MAX: usize = 32 << 20;
const MAILBOX_BYTES_MAX: usize = 1 << 20;
const MISSED_MAX: usize = 64;
/// About the memory that a queued event takes beside its record.
const EVENT_BYTES: usize = 192;
