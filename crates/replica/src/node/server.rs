//! Accepts connections, and serves each by its request. No kind of caller can take the descriptors that the log needs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use raft::eraftpb::MessageType;
use rustix::process::{Resource, getrlimit};
use samestep_local_sync::{CancelToken, Semaphore};
use samestep_provider_traits::{NetworkProvider, Providers, TcpListener, TimeProvider, simulator};

use super::Node;
use super::membership::response;
use crate::consensus::status::Credentials;
use crate::error::Error;
use crate::machine::Machine;
use crate::net::channel::{Channel, MALFORMED, SILENCE_MAX, invalid};
use crate::net::dialer::Stream;
use crate::net::protocol::{LinkKind, Record, Request, Response};
use crate::records::decode;

/// The connections that the node has accepted.
pub(super) struct Connections {
    /// The ones that have no other place yet, oldest first.
    handshakes: RefCell<BTreeMap<u64, CancelToken>>,
    handshakes_max: usize,
    accepted: Cell<u64>,
    /// The newest one of each peer and kind.
    links: RefCell<BTreeMap<(u64, LinkKind), CancelToken>>,
    watchers: Semaphore,
    watchers_max: usize,
}

/// The reason why a connection ends.
pub(super) enum Ended {
    /// Only the connection has failed. Its caller tries again, and reports a lasting error.
    Connection,
    Node(Error),
}

impl From<io::Error> for Ended {
    fn from(_: io::Error) -> Self {
        Self::Connection
    }
}

impl From<Error> for Ended {
    fn from(error: Error) -> Self {
        Self::Node(error)
    }
}

impl Connections {
    pub(super) fn new() -> Self {
        // A simulated run must not depend on the limits of its process.
        let files = simulator::current().is_none().then(|| getrlimit(Resource::Nofile).current).flatten();
        let files = files.and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX);
        let watchers_max = (files / 2).min(WATCHERS_MAX);
        Self {
            handshakes: RefCell::default(),
            handshakes_max: (files / 8).clamp(8, HANDSHAKES_MAX),
            accepted: Cell::new(0),
            links: RefCell::default(),
            watchers: Semaphore::new(watchers_max),
            watchers_max,
        }
    }
}

impl<M: Machine, P: Providers> Node<M, P> {
    pub(super) async fn listen(
        self: Rc<Self>,
        listener: <P::Network as NetworkProvider>::TcpListener,
    ) -> Result<(), Error> {
        let Connections { handshakes, handshakes_max, accepted, .. } = &self.connections;
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                // For example, the process has no free descriptor for a moment.
                self.sleep_a_tick().await;
                continue;
            };
            // Idle connections must not keep a peer out. The pause lets the others finish first.
            if handshakes.borrow().len() >= *handshakes_max {
                self.world.time().sleep(Duration::from_millis(1)).await;
            }
            if handshakes.borrow().len() >= *handshakes_max {
                handshakes.borrow_mut().pop_first().inspect(|(_, oldest)| oldest.cancel());
            }
            let (number, closed) = (accepted.replace(accepted.get() + 1), CancelToken::new());
            handshakes.borrow_mut().insert(number, closed.clone());
            self.spawn("replica connection", async move |node| {
                let ended = closed.run(Box::pin(node.serve(stream, number, &closed))).await;
                node.connections.handshakes.borrow_mut().remove(&number);
                if let Some(Err(Ended::Node(error))) = ended { Err(error) } else { Ok(()) }
            });
        }
    }

    async fn serve(&self, stream: Stream<P>, number: u64, closed: &CancelToken) -> Result<(), Ended> {
        let (time, options) = (self.world.time(), &self.options);
        let accepted = Channel::accept(stream, options.secrets.iter().chain(&options.watch_secrets));
        let accepted = time.timeout(SILENCE_MAX, accepted).await.map_err(io::Error::from)?;
        let (mut channel, secret): (Channel<P>, _) =
            accepted.inspect_err(|error| self.warn_of_peer("a caller", error))?;
        let frame = channel.reader.next(time, SILENCE_MAX).await?;
        let end_handshake = || self.connections.handshakes.borrow_mut().remove(&number);
        let response = match decode(&frame) {
            Some(Request::Watch(id, after)) => match self.connections.watchers.try_acquire(1) {
                Ok(_permit) => {
                    end_handshake();
                    return Ok(self.serve_watch(channel, id, after).await?);
                }
                Err(_) => Response::Refused(format!(
                    "node {} has its limit of {} watchers: raise its limit of open files, or use `follow`",
                    options.id, self.connections.watchers_max
                )),
            },
            Some(Request::Cancel(id)) => response(self.cancel_watch(id).await),
            Some(_) if secret >= options.secrets.len() => {
                Response::Refused("this secret allows only watches".into())
            }
            Some(Request::Identify) => {
                // Another founder must see a cluster that this one is about to store.
                drop(self.joining.lock().await);
                Response::Identity(Box::new(self.info()))
            }
            Some(Request::Link(hello, kind, credentials)) => {
                match self.admit(&hello, credentials.as_ref()).await? {
                    Response::Accepted => {
                        end_handshake();
                        // No message of an earlier start of the peer may follow those of this one.
                        let old =
                            self.connections.links.borrow_mut().insert((hello.from.id, kind), closed.clone());
                        old.inspect(CancelToken::cancel);
                        return self.receive_records(channel, hello.from.id, incarnation(credentials)).await;
                    }
                    refusal => refusal,
                }
            }
            Some(Request::Snapshot(hello, credentials)) => {
                match self.admit(&hello, credentials.as_ref()).await? {
                    Response::Accepted => {
                        end_handshake();
                        return self.receive_snapshot(channel, incarnation(credentials)).await;
                    }
                    refusal => refusal,
                }
            }
            Some(Request::Change { cluster }) if Some(cluster) == self.identity.get().cluster => {
                end_handshake();
                channel.sender.send_value(&Response::Accepted).await?;
                let (id, address): (u64, Option<String>) =
                    channel.reader.next_value(time, SILENCE_MAX).await?;
                return Ok(self.serve_change(channel, id, address.as_deref()).await?);
            }
            Some(Request::Change { .. }) => Response::NotLeading { leader: None },
            None => Response::Refused(format!("node {} does not know this request: upgrade it", options.id)),
        };
        Ok(channel.sender.send_value(&response).await?)
    }

    async fn receive_records(
        &self,
        mut channel: Channel<P>,
        peer: u64,
        incarnation: u64,
    ) -> Result<(), Ended> {
        channel.allow_large_frames();
        channel.sender.send_value(&Response::Accepted).await?;
        loop {
            let mut frame = channel.reader.next(self.world.time(), SILENCE_MAX).await?;
            // The peer connects again, and learns of its removal.
            if self.was_removed(peer) {
                return Ok(());
            }
            self.set_clock(&mut self.core.borrow_mut());
            while let Some(record) = Record::take(&mut frame)? {
                match record {
                    Record::Status(status) => {
                        let members = status.members.clone();
                        let version = status.applied;
                        if !self.update(|core| core.handle_status(peer, incarnation, *status)) {
                            return Ok(());
                        }
                        for member in &members {
                            self.book.borrow_mut().learn(member, version);
                        }
                    }
                    // The peer connects again, and learns that it is superseded.
                    Record::Message(_) if !self.core.borrow().is_current(peer, incarnation) => return Ok(()),
                    Record::Message(message) => match message.get_msg_type() {
                        // A former leader of release 0.3.0 passes it on, but its sender asks again anyway.
                        MessageType::MsgReadIndex if message.from != peer => {}
                        kind if message.from != peer || kind == MessageType::MsgSnapshot => {
                            return Err(invalid(MALFORMED).into());
                        }
                        _ => self.update(|core| core.handle_message(message))?,
                    },
                }
            }
        }
    }
}

fn incarnation(credentials: Option<Credentials>) -> u64 {
    credentials.map_or_default(|credentials| credentials.process).incarnation
}

const HANDSHAKES_MAX: usize = 256;
const WATCHERS_MAX: usize = 4096;
