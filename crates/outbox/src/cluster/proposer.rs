//! Passes this node's requests to the leader, one group at a time.
//!
//! openraft syncs each entry by itself, so the groups are the group commit. The outcomes come from this node's own
//! state machine. So when a call returns, this node has applied it and everything before it.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::forwarder::Forwarder;
use super::machine::Applied;
use super::protocol::channel::transfer_time;
use super::protocol::types::{Call, Proposal, Reply, Serial};
use crate::command::{Command, Issuer, Outcome, Request};
use crate::error::Error;
use crate::store::Store;
use crate::store::thread::StoreHandle;

pub(super) struct Proposer {
    pub(super) node: u64,
    pub(super) issuer: Issuer,
    pub(super) serial: Serial,
    pub(super) store: StoreHandle,
    pub(super) forwarder: Forwarder,
    pub(super) applied: mpsc::UnboundedReceiver<Applied>,
}

impl Proposer {
    pub(super) async fn run(mut self, mut requests: mpsc::UnboundedReceiver<Request>) {
        while let Some(first) = requests.recv().await {
            let (mut bytes, mut group) = (first.command.bytes(), vec![first]);
            while bytes < GROUP_BYTES
                && let Ok(request) = requests.try_recv()
            {
                bytes += request.command.bytes();
                group.push(request);
            }
            group.retain(|request| !request.reply.is_closed());
            match self.screen(&group).await {
                Ok(refusals) => group = reply_to_refused(group, refusals),
                Err(error) => Request::reply_to_all(group.drain(..), Err(error)),
            }
            if !group.is_empty() {
                let outcomes = self.commit(commands_of(&group), &group).await;
                Request::reply_to_all(group, outcomes);
            }
        }
    }

    /// The refusal of each request that need not enter the log. The result is empty if there is room for all.
    async fn screen(&mut self, group: &[Request]) -> Result<Vec<Option<Error>>, Error> {
        let (bytes, issuer) = (group.iter().map(|request| request.command.event_bytes()).sum(), self.issuer);
        if self.store.call(move |store| Ok(store.has_room(bytes, issuer))).await? {
            return Ok(Vec::new());
        }
        // This node may lack an acknowledgement, or the first copy of a repeated call.
        self.commit(Vec::new(), group).await?;
        let commands = commands_of(group);
        self.store.call(move |store| store.screen(&commands, issuer)).await
    }

    async fn commit(&mut self, commands: Vec<Command>, group: &[Request]) -> Result<Vec<Outcome>, Error> {
        if self.serial.session == 0 {
            self.serial.session = self.propose(Vec::new(), group).await?.index;
        }
        self.serial.number += 1;
        // There are no outcomes if this node got the first copy inside a snapshot.
        self.propose(commands, group).await?.outcomes.ok_or(Error::Unavailable)
    }

    /// Repeats a proposal until it is applied, or until all callers in `group` have given up.
    async fn propose(&mut self, commands: Vec<Command>, group: &[Request]) -> Result<Applied, Error> {
        let Self { node, issuer, serial, forwarder, applied, .. } = self;
        let commit_wait = COMMIT_WAIT + transfer_time(commands.iter().map(Command::bytes).sum());
        let proposal = Proposal { node: *node, serial: *serial, issuer: *issuer, commands, witness: None };
        let repeat = async {
            while !group.iter().all(|request| request.reply.is_closed()) {
                let vote = forwarder.vote();
                if let Some(Reply::Done) = forwarder.call(Call::Propose(proposal.clone())).await {
                    // Each copy enters the log, and delays the first one on a slow link.
                    let _repeated_either_way = timeout(commit_wait, forwarder.wait_for_election(vote)).await;
                }
                sleep(LEADER_WAIT).await;
            }
        };
        let outcome = async {
            loop {
                match applied.recv().await {
                    Some(applied) if applied.serial != *serial => {}
                    found => return found,
                }
            }
        };
        let found = tokio::select! {
            () = repeat => return Err(Error::Unavailable),
            found = outcome => found,
        };
        match found {
            Some(applied) => Ok(applied),
            None => Err(self.store.call(Store::check_usable).await.err().unwrap_or(Error::Unavailable)),
        }
    }
}

fn commands_of(group: &[Request]) -> Vec<Command> {
    group.iter().map(|request| request.command.clone()).collect()
}

/// Returns the requests without a refusal.
fn reply_to_refused(group: Vec<Request>, refusals: Vec<Option<Error>>) -> Vec<Request> {
    let mut refusals = refusals.into_iter();
    let reply = |request| match refusals.next().flatten() {
        Some(refusal) => {
            Request::reply_to_all([request], Err(refusal));
            None
        }
        None => Some(request),
    };
    group.into_iter().filter_map(reply).collect()
}

const GROUP_BYTES: usize = 512 << 10;
const COMMIT_WAIT: Duration = Duration::from_secs(1);
const LEADER_WAIT: Duration = Duration::from_millis(100);
