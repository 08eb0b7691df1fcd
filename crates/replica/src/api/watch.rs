//! The client of a topic. All its progress is in its task, so a dropped call loses nothing.

use std::fmt;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::Poll;

use samestep_emission::ResumeToken;
use samestep_provider_traits::Providers;

use super::subscriber::{Mailbox, Shared, Subscriber, Want};
use crate::consensus::watchers::{Cursor, WatchId};
use crate::entropy;
use crate::error::WatchError;
use crate::intake::lock;
use crate::machine::{fingerprint, split_event};
use crate::records;

/// A durable subscription to one topic. It returns each event once and in order, across reconnects and leader
/// changes.
///
/// The cluster retains each event until the watch has returned it and [`Self::next`] is called again. After a
/// restart, [`Self::resume`] continues from a [token](Self::token). A dropped watch remains in the cluster
/// until it [expires](crate::Options::watch_expiry), so [cancel](Self::cancel) a watch that you will not
/// resume.
///
/// A task of the providers `P` maintains the connection. The watch itself may move to any thread.
pub struct Watch<P = ()> {
    link: Link,
    providers: PhantomData<fn() -> P>,
}

/// Dropping it ends the task.
struct Link {
    shared: Arc<Shared>,
    id: WatchId,
    topic: Vec<u8>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.shared.dropped.set();
    }
}

impl<P: Providers> Watch<P> {
    /// Starts a watch of `topic`. `addresses` lists some or all of the cluster's nodes. The watch receives
    /// the events of every command that is proposed after this call returns. So to track a value, start the
    /// watch first, and then read the value. `secret` is the nodes' secret, or their
    /// [`watch_secret`](crate::Options::watch_secret).
    ///
    /// # Errors
    ///
    /// [`WatchError::NoLeader`], whose cause also names a wrong secret, or a leader that has too many watchers.
    pub async fn start(
        world: P,
        addresses: impl IntoIterator<Item = impl Into<String>>,
        secret: impl AsRef<[u8]>,
        topic: impl AsRef<[u8]>,
    ) -> Result<Self, WatchError> {
        let addresses = addresses.into_iter().map(Into::into).collect();
        Self::begin(&world, addresses, vec![secret.as_ref().to_vec()], topic.as_ref()).await
    }

    /// Resumes the watch of `topic` after the event that `token` identifies. The watch connects in the first
    /// call of [`Self::next`].
    ///
    /// # Errors
    ///
    /// [`WatchError::Gone`] if `token` is not a result of [`Self::token`].
    #[expect(clippy::needless_pass_by_value, reason = "it takes the providers like `start`")]
    pub fn resume(
        world: P,
        addresses: impl IntoIterator<Item = impl Into<String>>,
        secret: impl AsRef<[u8]>,
        topic: impl AsRef<[u8]>,
        token: &str,
    ) -> Result<Self, WatchError> {
        let (topic, addresses) = (topic.as_ref(), addresses.into_iter().map(Into::into).collect());
        let (id, cursor) = parse_token(token.trim(), fingerprint(topic).get()).ok_or(WatchError::Gone)?;
        Ok(Self::new(&world, (addresses, vec![secret.as_ref().to_vec()]), topic, id, Some(cursor)))
    }

    pub(super) async fn begin(
        world: &P,
        addresses: Vec<String>,
        secrets: Vec<Vec<u8>>,
        topic: &[u8],
    ) -> Result<Self, WatchError> {
        let name = entropy::unique(&entropy::stream(world, "watch"));
        let id = WatchId { name, fingerprint: fingerprint(topic).get() };
        let watch = Self::new(world, (addresses, secrets), topic, id, None);
        watch.link.wait(Want::Start, |mailbox| mailbox.cursor.map(|_| Ok(()))).await?;
        Ok(watch)
    }

    fn new(
        world: &P,
        cluster: (Vec<String>, Vec<Vec<u8>>),
        topic: &[u8],
        id: WatchId,
        cursor: Option<Cursor>,
    ) -> Self {
        let shared = Subscriber::spawn(world, cluster, id, cursor);
        Self { link: Link { shared, id, topic: topic.to_vec() }, providers: PhantomData }
    }
}

impl<P> Watch<P> {
    /// Waits for the payload of the next event. Cancel-safe: if the future is dropped, no event is lost.
    ///
    /// While the call waits without an error, a leader confirms four times per second that there is no event.
    /// A leader that has lost its quorum stops confirming within two election timeouts.
    ///
    /// # Errors
    ///
    /// See [`WatchError`]. Only [`WatchError::Gone`] and [`WatchError::Stopped`] end the watch.
    pub async fn next(&mut self) -> Result<Vec<u8>, WatchError> {
        self.link.wait(Want::Events, |mailbox| take_event(mailbox, &self.link.topic)).await
    }

    /// Returns a resume token: the position after the last returned event, as one line of text. Store it
    /// atomically with the effects of that event, before you call [`Self::next`] again. Then each event takes
    /// effect exactly once, even across crashes.
    pub fn token(&self) -> String {
        format_token(
            self.link.id,
            lock(&self.link.shared.mailbox).cursor.expect("a started watch must have a cursor"),
        )
    }

    /// Removes the watch and its pending events from the cluster.
    ///
    /// # Errors
    ///
    /// [`WatchError::NoLeader`]. The watch then stays until it expires.
    pub async fn cancel(self) -> Result<(), WatchError> {
        lock(&self.link.shared.mailbox).error.take_if(|error| *error != WatchError::Stopped);
        self.link.wait(Want::Cancel, |mailbox| mailbox.is_cancelled.then_some(Ok(()))).await
    }

    pub(super) fn for_any_thread(self) -> Watch {
        Watch { link: self.link, providers: PhantomData }
    }
}

impl Link {
    /// Lets the task work for `want`, until `take` finds a result or the task has an error.
    async fn wait<T>(
        &self,
        want: Want,
        take: impl Fn(&mut Mailbox) -> Option<Result<T, WatchError>>,
    ) -> Result<T, WatchError> {
        poll_fn(|cx| {
            let mut mailbox = lock(&self.shared.mailbox);
            if let Some(result) = take(&mut mailbox) {
                return Poll::Ready(result);
            }
            let passing = mailbox.error.take_if(|error| matches!(error, WatchError::NoLeader { .. }));
            if let Some(error) = passing.or_else(|| mailbox.error.clone()) {
                return Poll::Ready(Err(error));
            }
            mailbox.want = Some(want);
            mailbox.waker = Some(cx.waker().clone());
            drop(mailbox);
            self.shared.wanted.set();
            Poll::Pending
        })
        .await
    }
}

/// Does not show the secret.
impl<P> fmt::Debug for Watch<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch")
            .field("topic", &self.link.topic.escape_ascii().to_string())
            .finish_non_exhaustive()
    }
}

/// Moves the cursor to the next event or loss of `topic`, if the mailbox has one.
fn take_event(mailbox: &mut Mailbox, topic: &[u8]) -> Option<Result<Vec<u8>, WatchError>> {
    let cursor = mailbox.cursor.as_mut()?;
    if let Some(after) = mailbox.skipped_to.take() {
        return Some(Err(WatchError::Lost { events: after.seq - std::mem::replace(cursor, after).seq }));
    }
    loop {
        let (history, mut rest) = mailbox.frame[mailbox.offset..].split_first_chunk()?;
        let event = records::take(&mut rest)?;
        mailbox.offset = mailbox.frame.len() - rest.len();
        *cursor = Cursor { seq: cursor.seq + 1, history: u64::from_le_bytes(*history) };
        match split_event(event) {
            Some((own, payload)) if own == topic => return Some(Ok(payload.to_vec())),
            Some(_) => {}
            None => return Some(Err(WatchError::Lost { events: 1 })),
        }
    }
}

fn format_token(id: WatchId, cursor: Cursor) -> String {
    let text = format!("{:032x}-{:x}-{:x}", id.name, cursor.seq, cursor.history);
    format!("{text}-{:08x}", crc32fast::hash(format!("{text}-{:x}", id.fingerprint).as_bytes()))
}

fn parse_token(token: &str, fingerprint: u64) -> Option<(WatchId, Cursor)> {
    let fields: Vec<&str> = token.split('-').collect();
    let id = WatchId { name: u128::from_str_radix(fields[0], 16).ok()?, fingerprint };
    match fields[1..] {
        [seq, history, _] => {
            let [seq, history] = [seq, history].map(|field| u64::from_str_radix(field, 16).ok());
            let cursor = Cursor { seq: seq?, history: history? };
            format_token(id, cursor).eq_ignore_ascii_case(token).then_some((id, cursor))
        }
        // Version 1.
        [token] => {
            let token =
                token.parse::<ResumeToken>().ok().filter(|token| token.fingerprint().get() == fingerprint)?;
            Some((id, Cursor { seq: token.position().seq.get(), history: token.history_hash() }))
        }
        _ => None,
    }
}
