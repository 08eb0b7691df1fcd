//! Sends entries to one follower, however long they take.
//!
//! openraft drops an append after one heartbeat interval, and then repeats it. So the append continues in a task, and
//! the repeats wait for that task. In the meantime, heartbeats on a second connection prevent an election.

use std::io;
use std::time::Duration;

use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse as Response};
use openraft::{LogId, Vote};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::followers::Followers;
use super::protocol::link::Link;
use super::protocol::types::{Call, Reply, Types};

pub(super) struct Appender {
    target: Target,
    /// The connection for entries.
    bulk: Link,
    in_flight: Option<(Span, JoinHandle<io::Result<Reply>>)>,
}

struct Target {
    id: u64,
    /// The connection for short calls.
    link: Link,
    followers: Followers,
}

/// The extent of an append.
#[derive(Clone, Copy)]
struct Span {
    vote: Vote<u64>,
    previous: Option<LogId<u64>>,
    last: Option<LogId<u64>>,
    /// The newest entry that the follower had acknowledged before.
    matched: Option<LogId<u64>>,
}

impl Appender {
    pub(super) fn new(id: u64, link: Link, bulk: Link, followers: Followers) -> Self {
        Self { target: Target { id, link, followers }, bulk, in_flight: None }
    }

    pub(super) async fn append(&mut self, request: AppendEntriesRequest<Types>) -> io::Result<Response<u64>> {
        let Self { target, bulk, in_flight } = self;
        let (vote, previous) = (request.vote, request.prev_log_id);
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        let wanted = Span { vote, previous, last, matched: target.followers.matched(target.id, vote) };
        let heartbeat = Call::Append(AppendEntriesRequest { entries: Vec::new(), ..request });
        if request.entries.is_empty() {
            return target.interpret(wanted, last, target.link.call(heartbeat).await?).await;
        }
        in_flight.take_if(|(sent, _)| (sent.vote, sent.previous) != (vote, previous) || sent.last > last);
        let is_repeat = in_flight.is_some();
        let (sent, task) = in_flight.get_or_insert_with(|| {
            let bulk = bulk.clone();
            (wanted, tokio::spawn(async move { bulk.call(Call::Append(request)).await }))
        });
        // openraft continues at once after a partial success, and reads the entries again.
        let beat = async { tokio::join!(target.link.call(heartbeat), sleep(HEARTBEAT_PAUSE)).0 };
        let (span, reply) = tokio::select! {
            biased;
            reply = task => {
                let sent = *sent;
                *in_flight = None;
                (sent, reply??)
            }
            reply = beat, if is_repeat => (Span { last: previous, ..wanted }, reply?),
        };
        target.interpret(span, last, reply).await
    }
}

impl Target {
    /// Turns the `reply` to `sent` into a response to the append that ends at `last`.
    async fn interpret(
        &self,
        sent: Span,
        last: Option<LogId<u64>>,
        reply: Reply,
    ) -> io::Result<Response<u64>> {
        let Reply::Append(response) = reply else { return Err(io::Error::other("the peer is not ready")) };
        match response {
            Response::Success => {
                self.followers.acknowledge(self.id, sent.vote, sent.last);
                match sent.last {
                    matched if matched == last => Ok(Response::Success),
                    None => Err(io::Error::other("the first entries are in flight")),
                    matched => Ok(Response::PartialSuccess(matched)),
                }
            }
            // openraft would panic, or count entries that the follower has lost.
            Response::Conflict if sent.previous <= sent.matched => {
                tracing::error!(peer = self.id, "a follower has lost entries: replace it under a new id");
                self.link.call(Call::Dismiss).await?;
                Err(io::Error::other("the peer has lost entries"))
            }
            Response::Conflict if sent.previous <= self.followers.matched(self.id, sent.vote) => {
                Err(io::Error::other("the peer has received a snapshot since"))
            }
            other => Ok(other),
        }
    }
}

const HEARTBEAT_PAUSE: Duration = Duration::from_millis(100);
