//! Three Redis servers that sync each write, and three Sentinels with the default timeouts.

use std::collections::BTreeSet;
use std::time::Duration;

use samestep_guest::Program;
use samestep_sim::{SimContext, Test};

use super::connection::Connection;
use super::redis::Redis;
use super::set::{SetClient, add_workload};
use super::{add_servers, executable, file};
use crate::Fallible;
use crate::run::Run;

pub(crate) fn define(test: &mut Test, run: Run, release: &str) {
    let redis = executable(release, "redis-server");
    let sentinel = redis.clone();
    // A failover rewrites the configuration files, and a restart keeps the changes.
    add_servers(test, &run, "redis", MEMBERS, move |node| {
        let configuration = if node.number() == 0 { "redis.conf" } else { "redis-replica.conf" };
        Program::executable(&redis).copy(file(configuration), "redis.conf").arg("redis.conf")
    });
    add_servers(test, &run, Client::SERVERS, MEMBERS, move |_| {
        let program = Program::executable(&sentinel).copy(file("sentinel.conf"), "sentinel.conf");
        program.args(["sentinel.conf", "--sentinel"])
    });
    add_workload::<Client>(test, run);
}

/// Follows Sentinel's client specification: it asks a Sentinel for the master, and verifies the master's role.
struct Client {
    sentinel: Redis,
    master: Redis,
}

impl SetClient for Client {
    const SERVERS: &str = "sentinel";
    /// A failover begins after 30 s without an answer.
    const DURATION: Duration = Duration::from_secs(120);

    async fn connect(node: &SimContext, server: &str) -> Fallible<Self> {
        let mut sentinel = Redis(Connection::open(node, server, 26379).await?);
        let address = sentinel.command("SENTINEL GET-MASTER-ADDR-BY-NAME set").await?;
        let mut master = Redis::connect(node, address.first().ok_or("the Sentinel knows no master")?).await?;
        if !master.command("ROLE").await?.starts_with(&["master".to_owned()]) {
            return Err("the Sentinel named a replica".into());
        }
        Ok(Self { sentinel, master })
    }

    /// The system is ready when the Sentinel knows all members, and both replicas are online.
    async fn create(&mut self) -> Fallible {
        let members = self.sentinel.command("INFO sentinel").await?.concat();
        let replication = self.master.command("INFO replication").await?.concat();
        let is_ready =
            members.contains("slaves=2,sentinels=3") && replication.matches("state=online").count() == 2;
        if is_ready { Ok(()) } else { Err("a member is missing".into()) }
    }

    async fn add(&mut self, value: u64) -> Fallible {
        self.master.add(value).await
    }

    async fn read(&mut self) -> Fallible<BTreeSet<u64>> {
        self.master.read().await
    }
}

const MEMBERS: usize = 3;
