//! The subcommand `set-members`.

use std::cell::RefCell;
use std::time::Duration;

use hyper::Method;
use serde_json::Value;
use tokio::time::sleep;

use super::address::parse_members;
use super::client::Server;
use super::failure::Failure;
use super::text::{cell, print, with_progress};
use crate::cluster::Members;

/// Add, replace or remove nodes
///
/// First start each new node with an unused id, an empty directory and no --founders. Send the command to a node that
/// stays. It returns when the new nodes have copied the backlog and vote.
///
/// It can be interrupted and repeated. A node that has not got its vote stays a learner until the next change. Run one
/// change at a time: the last one to finish decides.
#[derive(clap::Args)]
pub(super) struct SetMembers {
    /// All nodes that the cluster shall have, with their addresses for peers
    #[arg(value_name = "ID=HOST:PORT,...", value_parser = parse_members)]
    members: Members,
    /// Allow fewer voters than the cluster has now
    #[arg(long)]
    shrink: bool,
    /// Fail once a new node or the majority has been missing for this time. Copying the backlog may take longer
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
    #[command(flatten)]
    server: Server,
}

impl SetMembers {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let present = self.server.list("/admin/members").await?;
        self.check(&present).await?;
        let votes = |id: &u64| present.iter().any(|it| it["id"] == *id && it["role"] != "learner");
        let step = if self.members.keys().all(votes) {
            "the leader checks that the nodes answer at these addresses"
        } else {
            "the new nodes copy the backlog"
        };
        let list: Vec<_> = self.members.iter().map(|(id, address)| format!("{id}={address}")).collect();
        let change = self.server.send(Method::PUT, "/admin/members", list.join(","));
        let obstacle = RefCell::new(None);
        let progress = || obstacle.borrow().clone().unwrap_or_else(|| step.into());
        tokio::select! {
            changed = with_progress(change, progress) => drop(changed?),
            failure = self.watch(&obstacle) => return Err(failure),
        }
        print(format_args!("the members are {}", list.join(",")))
    }

    /// Refuses lists that are probably mistakes.
    async fn check(&self, present: &[Value]) -> Result<(), Failure> {
        let Self { members, server, .. } = self;
        if present.is_empty() {
            return Err(Failure(format!(
                "{} is no member yet: send the command to a node that is",
                server.address
            )));
        }
        let status = server.call(Method::GET, "/admin/status").await?;
        let (node, voter_count) = (&status["node"], status["voters"].as_u64().unwrap_or(0));
        if (members.len() as u64) < voter_count && !self.shrink {
            let removed: Vec<_> =
                present.iter().map(|it| &it["id"]).filter(|id| !self.lists(id)).map(cell).collect();
            return Err(Failure(format!(
                "the list would remove the nodes {}, and leave {} of {voter_count} voters: name all nodes that stay, or \
                 pass --shrink",
                removed.join(", "),
                members.len(),
            )));
        }
        if !self.lists(node) {
            return Err(Failure(format!(
                "the list removes node {}: send the command to a node that stays",
                cell(node)
            )));
        }
        Ok(())
    }

    /// Keeps `obstacle` current, and returns once there has been one for the whole timeout.
    async fn watch(&self, obstacle: &RefCell<Option<String>>) -> Failure {
        let mut seconds = 0;
        loop {
            sleep(Duration::from_secs(1)).await;
            let found = match self.find_obstacle().await {
                Ok(found) => found,
                Err(failure) => return failure,
            };
            seconds = if found.is_some() { seconds + 1 } else { 0 };
            match found {
                Some(text) if seconds >= self.timeout => {
                    return Failure(format!("the change is not complete after {seconds} s: {text}"));
                }
                _ => obstacle.replace(found),
            };
        }
    }

    async fn find_obstacle(&self) -> Result<Option<String>, Failure> {
        if let Some(problem) = self.server.call(Method::GET, "/admin/status").await?["problem"].as_str() {
            return Ok(Some(format!("{problem}. If a majority is permanently lost, see `restore --help`")));
        }
        let present = self.server.list("/admin/members").await?;
        let mut new = present.iter().filter(|it| it["role"] == "learner" && self.lists(&it["id"]));
        Ok(new.find_map(|it| {
            let [id, address] = [&it["id"], &it["address"]].map(cell);
            Some(format!("node {id} does not answer at {address}: {}", it["problem"].as_str()?))
        }))
    }

    fn lists(&self, id: &Value) -> bool {
        id.as_u64().is_some_and(|id| self.members.contains_key(&id))
    }
}
