//! A counter on openraft and raft-engine, with one thread of tokio and one for the log.

mod log;
mod network;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{BasicNode, EntryPayload, RaftSnapshotBuilder, ReadPolicy};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

use super::{Node, Order, answer, next_order, payload};
use crate::load::{Laps, Timing};
use crate::row::{Call, Row};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command(Bytes);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("command")
    }
}

openraft::declare_raft_types!(pub C: D = Command, R = u64);
type Raft = openraft::Raft<C, Counter>;

pub(super) fn run(node: &Node) -> crate::Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let raft = start(node).await?;
        loop {
            match tokio::task::spawn_blocking(next_order).await? {
                Order::Run(row, millis) => answer(run_row(&raft, row.parse()?, millis).await?),
                // The policy counts entries, so large ones would fill the memory.
                Order::Clean => {
                    raft.trigger().snapshot().await?;
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    answer(raft.trigger().purge_log(u64::MAX).await?);
                }
                _ => answer(raft.client_write(Command(Bytes::new())).await.is_ok()),
            }
        }
    })
}

async fn start(node: &Node) -> crate::Result<Raft> {
    let config = openraft::Config {
        election_timeout_min: 3000,
        election_timeout_max: 6000,
        heartbeat_interval: 500,
        max_payload_entries: 1024,
        snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(200_000),
        max_in_snapshot_log_to_keep: 200_000,
        ..Default::default()
    };
    let (log, config) = (log::Log::open(&node.dir.join(node.id.to_string()))?, Arc::new(config.validate()?));
    let raft = Raft::new(node.id.into(), config, network::Link::default(), log, Counter::default()).await?;
    let (listener, own) = (TcpListener::bind(node.address(node.id)).await?, raft.clone());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(network::serve(own.clone(), stream));
        }
    });
    if node.id == 1 {
        // A vote that finds no listener is repeated only after an election timeout.
        tokio::time::sleep(Duration::from_millis(300)).await;
        let members = [1, 2, 3].map(|id| (u64::from(id), BasicNode::new(node.address(id))));
        raft.initialize(BTreeMap::from(members)).await?;
    }
    Ok(raft)
}

async fn run_row(raft: &Raft, row: Row, millis: u64) -> crate::Result<Timing> {
    let (command, began) = (Bytes::from(payload(row.size)), Instant::now());
    let call = |_| {
        let (raft, command) = (raft.clone(), command.clone());
        tokio::spawn(async move {
            let mut laps = Laps::until(began + Duration::from_millis(millis));
            loop {
                match row.call {
                    Call::Read => drop(raft.ensure_linearizable(ReadPolicy::ReadIndex).await?),
                    _ => drop(raft.client_write(Command(command.clone())).await?),
                }
                if !laps.lap() {
                    return crate::Result::Ok(laps);
                }
            }
        })
    };
    let mut callers = Vec::new();
    for caller in (0..row.callers).map(call).collect::<Vec<_>>() {
        callers.push(caller.await??);
    }
    Ok(Timing::of(callers, 1, began.elapsed()))
}

/// Its snapshots stay in memory, and are never sent.
#[derive(Clone, Default)]
pub struct Counter {
    count: u64,
    applied: Option<LogIdOf<C>>,
    members: StoredMembershipOf<C>,
}

impl RaftSnapshotBuilder<C> for Counter {
    type SnapshotData = u64;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, u64>> {
        let meta = SnapshotMetaOf::<C> { last_log_id: self.applied, last_membership: self.members.clone() };
        Ok(SnapshotOf::<C, u64> { meta, snapshot: self.count })
    }
}

impl RaftStateMachine<C> for Counter {
    type SnapshotData = u64;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<S: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + Send>(
        &mut self,
        mut entries: S,
    ) -> io::Result<()> {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            self.count += 1;
            self.applied = Some(entry.log_id);
            if let EntryPayload::Membership(members) = entry.payload {
                self.members = StoredMembershipOf::<C>::new(self.applied, members);
            }
            if let Some(responder) = responder {
                responder.send(self.count);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<C>, _: u64) -> io::Result<()> {
        panic!("a follower has fallen behind")
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, u64>>> {
        Ok(None)
    }
}
