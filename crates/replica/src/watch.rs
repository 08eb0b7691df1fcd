//! The client of a topic: it finds the leader, removes duplicates, and acknowledges its events.

use std::collections::VecDeque;
use std::time::Duration;
use std::{fmt, io};

use samestep_emission::{Answer, Delivery, Position, Receiver, ResumeToken, Resumption, Verdict};
use samestep_provider_traits::{Providers, SeededRandom, TimeProvider};

use crate::entropy;
use crate::error::WatchError;
use crate::machine::fingerprint;
use crate::net::channel::{Channel, MALFORMED, invalid};
use crate::net::protocol::{Request, Response, client};
use crate::records::{self, encode};

/// The events of one topic, each once and in order, across reconnects and changes of the leader.
///
/// The cluster keeps each event until the watch has returned it, and [`Self::next`] is called again. After a restart,
/// [`Self::resume`] continues from a [token](Self::token). A watch that is dropped stays until it
/// [expires](crate::Options::watch_expiry), so [cancel](Self::cancel) one that you do not resume.
pub struct Watch<P: Providers> {
    world: P,
    /// The first one is tried next.
    addresses: VecDeque<String>,
    secret: Vec<u8>,
    topic: Vec<u8>,
    name: u128,
    random: SeededRandom,
    /// `None` until the cluster has confirmed the watch.
    receiver: Option<Receiver>,
    connection: Option<Connection<P>>,
    /// The time since which the watch has looked for a leader.
    searches_since: Option<Duration>,
}

struct Connection<P: Providers> {
    channel: Channel<P>,
    /// The bytes of the current frame that were handled.
    offset: usize,
    heard_at: Duration,
    acked_at: Duration,
    unacked_bytes: usize,
}

impl<P: Providers> Watch<P> {
    /// Starts a watch of `topic`, through the nodes at some of `addresses`. It gets the events of each command that is
    /// proposed after this call has returned. So to follow a value, start the watch, and then read the value.
    ///
    /// # Errors
    ///
    /// [`WatchError::NoLeader`], whose cause also names a wrong secret.
    pub async fn start(
        world: P,
        addresses: impl IntoIterator<Item = impl Into<String>>,
        secret: impl AsRef<[u8]>,
        topic: impl AsRef<[u8]>,
    ) -> Result<Self, WatchError> {
        let mut watch = Self::new(world, addresses, secret.as_ref(), topic.as_ref());
        match watch.connect().await {
            // The events that were lost during a retry came before this return.
            Ok(()) | Err(WatchError::Lost { .. }) => Ok(watch),
            Err(error) => Err(error),
        }
    }

    /// Continues the watch of `topic` after the event of `token`. It connects in the first call of [`Self::next`].
    ///
    /// # Errors
    ///
    /// [`WatchError::Gone`] if `token` is not a result of [`Self::token`].
    pub fn resume(
        world: P,
        addresses: impl IntoIterator<Item = impl Into<String>>,
        secret: impl AsRef<[u8]>,
        topic: impl AsRef<[u8]>,
        token: &str,
    ) -> Result<Self, WatchError> {
        let parts = token.trim().split_once('-');
        let parsed =
            parts.and_then(|(name, token)| Some((u128::from_str_radix(name, 16).ok()?, token.parse().ok()?)));
        let (name, token): (_, ResumeToken) = parsed.ok_or(WatchError::Gone)?;
        let topic = topic.as_ref();
        if token.fingerprint() != fingerprint(topic) {
            return Err(WatchError::Gone);
        }
        let receiver = Some(Receiver::resume(client(name), token));
        Ok(Self { name, receiver, ..Self::new(world, addresses, secret.as_ref(), topic) })
    }

    /// Waits for the payload of the next event. If the future is dropped, no event is lost.
    ///
    /// While the call waits without an error, a leader confirms four times per second that there is no event. A leader
    /// that has lost its majority stops that within two election timeouts.
    ///
    /// # Errors
    ///
    /// See [`WatchError`]. Only [`WatchError::Gone`] ends the watch.
    pub async fn next(&mut self) -> Result<Vec<u8>, WatchError> {
        loop {
            if self.connection.is_none() {
                Box::pin(self.connect()).await?;
            }
            match self.receive().await {
                Ok(Some(event)) if event.is_empty() => return Err(WatchError::Lost { events: 1 }),
                Ok(Some(mut event)) => {
                    let mut payload = &event[..];
                    if records::take(&mut payload) == Some(&self.topic) {
                        event.drain(..event.len() - payload.len());
                        return Ok(event);
                    }
                }
                Ok(None) => {}
                Err(_) => self.connection = None,
            }
        }
    }

    /// The position after the last returned event, as a line of text. Store it in one atomic step with the effects of
    /// that event, before you call [`Self::next`] again. Then each event takes effect once, even across crashes.
    pub fn token(&self) -> String {
        let token =
            self.receiver.as_ref().and_then(Receiver::token).expect("a started watch must have a token");
        format!("{:032x}-{token}", self.name)
    }

    /// Removes the watch and its pending events from the cluster.
    ///
    /// # Errors
    ///
    /// [`WatchError::NoLeader`]. The watch then stays until it expires.
    pub async fn cancel(mut self) -> Result<(), WatchError> {
        self.connection = None;
        self.call_leader(&Request::Cancel { name: self.name, topic: self.topic.clone() }).await.map(drop)
    }

    fn new(
        world: P,
        addresses: impl IntoIterator<Item = impl Into<String>>,
        secret: &[u8],
        topic: &[u8],
    ) -> Self {
        let random = entropy::stream(&world, "watch");
        Self {
            addresses: addresses.into_iter().map(Into::into).collect(),
            secret: secret.to_vec(),
            topic: topic.to_vec(),
            name: entropy::unique(&random),
            receiver: None,
            connection: None,
            searches_since: None,
            world,
            random,
        }
    }

    /// After [`WatchError::Lost`], the watch is connected too.
    async fn connect(&mut self) -> Result<(), WatchError> {
        loop {
            let token = self.receiver.as_ref().and_then(Receiver::token).map(ResumeToken::to_bytes);
            let request = Request::Watch { name: self.name, topic: self.topic.clone(), token };
            let (channel, Response::Watching { answer, token, members }) = self.call_leader(&request).await?
            else {
                return Err(WatchError::Gone);
            };
            let (Ok(answer), Ok(token)) = (Answer::decode(&answer), ResumeToken::from_bytes(&token)) else {
                return Err(WatchError::Gone);
            };
            let first = ResumeToken::new(token.subscription(), token.fingerprint(), Position::START);
            let receiver = self.receiver.get_or_insert_with(|| Receiver::resume(client(self.name), first));
            let outcome = match receiver.handle_resumed(answer, token) {
                Resumption::Continue => Ok(()),
                Resumption::Lost { first, next } => {
                    Err(WatchError::Lost { events: next.get() - first.get() })
                }
                Resumption::Mismatch => continue,
                Resumption::Replace | Resumption::Diverged { .. } | Resumption::Gone => {
                    return Err(WatchError::Gone);
                }
            };
            receiver.restart();
            // The watch must outlive the members that it was started with.
            let new: Vec<_> = members.into_iter().filter(|member| !self.addresses.contains(member)).collect();
            self.addresses.extend(new);
            let (now, offset) = (self.world.time().now(), channel.reader.body().len());
            self.connection =
                Some(Connection { channel, offset, heard_at: now, acked_at: now, unacked_bytes: 0 });
            return outcome;
        }
    }

    async fn call_leader(&mut self, request: &Request) -> Result<(Channel<P>, Response), WatchError> {
        let time = self.world.time();
        let since = *self.searches_since.get_or_insert(time.now());
        loop {
            let Some(address) = self.addresses.front().cloned() else {
                return Err(WatchError::NoLeader { cause: "no address, because no member is known".into() });
            };
            // The address moves first, because the caller may drop this future before a dead node's timeout.
            self.addresses.rotate_left(1);
            let credentials = (&self.secret[..], entropy::unique(&self.random));
            let problem = match Channel::call(&self.world, &address, credentials, request).await {
                Ok((_, Response::NotLeading { leader })) => {
                    if let Some(leader) = leader {
                        self.addresses.retain(|other| *other != leader);
                        self.addresses.push_front(leader);
                    }
                    "it does not lead".to_owned()
                }
                Ok(answered) => {
                    self.searches_since = None;
                    return Ok(answered);
                }
                Err(error) => error.to_string(),
            };
            if time.now() >= since + SEARCH_TIME {
                self.searches_since = None;
                return Err(WatchError::NoLeader { cause: format!("{address}: {problem}") });
            }
            time.sleep(RETRY_PAUSE).await;
        }
    }

    /// Handles one delivery or frame. Returns the event with its topic, if it is new.
    async fn receive(&mut self) -> io::Result<Option<Vec<u8>>> {
        let (time, receiver) =
            (self.world.time(), self.receiver.as_mut().expect("a connection needs a receiver"));
        let is_due = |own: &mut Connection<P>| {
            own.unacked_bytes >= ACK_BYTES || time.now() >= own.acked_at + ACK_INTERVAL
        };
        // The connection is outside of the watch during the write, so that dropping the future ends it.
        if let Some(mut connection) = self.connection.take_if(is_due) {
            if let Some(through) = receiver.poll_ack() {
                connection.channel.sender.send(&encode(&through.get())).await?;
            }
            self.connection = Some(Connection { acked_at: time.now(), unacked_bytes: 0, ..connection });
        }
        let connection = self.connection.as_mut().expect("the watch must be connected");
        let mut rest = connection.channel.reader.body().get(connection.offset..).unwrap_or_default();
        let Some(mut record) = records::take(&mut rest) else {
            // If the caller was busy, frames have arrived meanwhile.
            let silence = (connection.heard_at + SILENCE_MAX).saturating_sub(time.now()).max(SILENCE_MIN);
            connection.offset = 0;
            connection.channel.reader.next_within(time, silence).await?;
            connection.heard_at = time.now();
            return Ok(None);
        };
        connection.offset += records::HEADER_BYTES + record.len();
        connection.unacked_bytes += record.len();
        let token = records::take(&mut record).and_then(|token| ResumeToken::from_bytes(token).ok());
        let (Some(token), Ok(delivery)) = (token, Delivery::decode(record)) else {
            return Err(invalid(MALFORMED));
        };
        match receiver.handle_delivery(&delivery) {
            Verdict::Process => {
                receiver.confirm_with_token(&delivery, token);
                Ok(Some(delivery.payload.to_vec()))
            }
            Verdict::Duplicate => Ok(None),
            _ => Err(invalid("the delivery does not continue the watch")),
        }
    }
}

/// Does not show the secret.
impl<P: Providers> fmt::Debug for Watch<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("topic", &self.topic.escape_ascii().to_string()).finish_non_exhaustive()
    }
}

/// Each acknowledgement is an entry of the log, so one covers many events.
const ACK_BYTES: usize = 64 << 10;
const ACK_INTERVAL: Duration = Duration::from_millis(200);
/// After this time without a frame, the watch looks for another leader.
const SILENCE_MAX: Duration = Duration::from_secs(1);
const SILENCE_MIN: Duration = Duration::from_millis(50);
const SEARCH_TIME: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
