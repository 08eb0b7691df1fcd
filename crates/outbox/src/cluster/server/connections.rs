//! The connections from peers.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Server;
use crate::cluster::protocol::authenticator::HANDSHAKE_TIMEOUT;
use crate::cluster::protocol::channel::{Channel, IDLE_TIMEOUT};
use crate::cluster::protocol::hello::Hello;
use crate::cluster::protocol::types::{Call, Reply};

/// A bounded set of connections. A new one displaces the oldest, so silent ones keep no peer out.
struct Pool {
    count_max: usize,
    members: Mutex<VecDeque<oneshot::Sender<()>>>,
}

/// A place in a [`Pool`]. It completes when its connection is displaced.
type Place = oneshot::Receiver<()>;

impl Server {
    pub(in crate::cluster) async fn listen(self, listener: TcpListener) {
        let (strangers, peers) = (Pool::new(STRANGERS_MAX), Arc::new(Pool::new(PEERS_MAX)));
        let mut connections = JoinSet::new();
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    connections.spawn(self.clone().serve(stream, strangers.enter(), Arc::clone(&peers)));
                }
                // The process may be out of descriptors.
                Err(_) => sleep(Duration::from_millis(100)).await,
            }
            while connections.try_join_next().is_some() {}
            // A displaced connection keeps its descriptor until its task has run.
            if connections.len() > STRANGERS_MAX + PEERS_MAX {
                connections.join_next().await;
            }
        }
    }

    async fn serve(self, stream: TcpStream, stranger: Place, peers: Arc<Pool>) -> io::Result<()> {
        let (channel, caller) = tokio::select! {
            accepted = timeout(HANDSHAKE_TIMEOUT, self.authenticator.accept(stream)) => accepted??,
            _ = stranger => return Ok(()),
        };
        tokio::select! {
            ended = self.answer_all(channel, &caller) => ended,
            _ = peers.enter() => Ok(()),
        }
    }

    async fn answer_all(&self, mut channel: Channel, caller: &Hello) -> io::Result<()> {
        loop {
            let call = channel.receive().await?;
            let reply = self.answer_peer(caller, call).await.unwrap_or(Reply::NotYet);
            timeout(IDLE_TIMEOUT, channel.send(&reply)).await??;
            if let Reply::Refused(_) = reply {
                return Ok(());
            }
        }
    }

    async fn answer_peer(&self, caller: &Hello, call: Call) -> Option<Reply> {
        let identity = &self.authenticator.identity;
        if let Err(reason) = self.authenticator.check_caller(caller).await {
            return Some(Reply::Refused(reason));
        }
        match call {
            Call::Append(_) | Call::Records { .. } | Call::Snapshot { .. } => {
                identity.join(caller).await.ok()?;
                // The leader of another cluster may have been faster.
                identity.judge(caller).ok()?;
            }
            // Only this node's leader knows its acknowledgements.
            Call::Dismiss => {
                (self.raft.metrics().borrow().vote.leader_id.node_id == caller.id).then_some(())?;
            }
            _ => {}
        }
        self.answer(call).await
    }
}

impl Pool {
    fn new(count_max: usize) -> Self {
        Self { count_max, members: Mutex::default() }
    }

    fn enter(&self) -> Place {
        let (member, place) = oneshot::channel();
        let mut members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        members.retain(|member| !member.is_closed());
        if members.len() == self.count_max {
            members.pop_front();
        }
        members.push_back(member);
        place
    }
}

/// Maximum number of connections that are not authenticated yet.
const STRANGERS_MAX: usize = 24;
/// Maximum number of authenticated connections. The leader of nine nodes needs about half of them.
const PEERS_MAX: usize = 48;

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    #[test]
    fn a_full_pool_displaces_only_its_oldest_open_connection() {
        let pool = Pool::new(PEERS_MAX);
        let mut places: Vec<_> = (0..PEERS_MAX).map(|_| pool.enter()).collect();
        places.pop();
        places.extend([pool.enter(), pool.enter()]);
        let displaced = (0..places.len()).filter(|at| places[*at].try_recv() == Err(TryRecvError::Closed));
        assert_eq!(displaced.collect::<Vec<_>>(), [0]);
    }
}
