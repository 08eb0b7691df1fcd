//! Three Redis servers that sync each write, and three Sentinels with the default timeouts.

use std::time::Duration;

use samestep_guest::Program;
use samestep_provider_traits::TimeProvider;
use samestep_sim::{SimContext, Test};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{AsyncClient, Fallible, Workload};

use super::connection::Connection;
use super::redis::Redis;
use super::{add_servers, executable, file};
use crate::run::Settings;

pub(crate) fn define(test: &mut Test, settings: Settings, release: &str) {
    let redis = executable(release, "redis-server");
    let sentinel = redis.clone();
    // A failover rewrites the configuration files, and a restart keeps the changes.
    add_servers(test, "redis", MEMBERS, move |node| {
        let configuration = if node.number() == 0 { "redis.conf" } else { "redis-replica.conf" };
        Program::executable(&redis).copy(file(configuration), "redis.conf").arg("redis.conf")
    });
    add_servers(test, "sentinel", MEMBERS, move |_| {
        let program = Program::executable(&sentinel).copy(file("sentinel.conf"), "sentinel.conf");
        program.args(["sentinel.conf", "--sentinel"])
    });
    test.setup("all members are known", wait_for_members);
    Workload::new(Set::new().allow_stale_reads())
        .settle_time(CHAOS_TIME / 5)
        .on_servers_async::<Client>(test, "sentinel");
    settings.add_faults(test, CHAOS_TIME);
}

/// Follows Sentinel's client specification: it asks a Sentinel for the master, and verifies the master's role.
struct Client {
    sentinel: Redis,
    master: Redis,
}

impl AsyncClient<Set> for Client {
    async fn open(node: &SimContext, server: &str) -> Fallible<Self> {
        let mut sentinel = Redis(Connection::open(node, server, 26379).await?);
        let address = sentinel.command("SENTINEL GET-MASTER-ADDR-BY-NAME set").await?;
        let mut master = Redis::open(node, address.first().ok_or("the Sentinel knows no master")?).await?;
        if !master.command("ROLE").await?.starts_with(&["master".to_owned()]) {
            return Err("the Sentinel named a replica".into());
        }
        Ok(Self { sentinel, master })
    }

    async fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        self.master.call(operation).await
    }
}

/// Waits until each Sentinel knows all members, and both replicas are online.
async fn wait_for_members(node: SimContext) -> Fallible {
    for number in 0..MEMBERS {
        let is_ready = async || -> Fallible<bool> {
            let mut client = Client::open(&node, &format!("sentinel-{number}")).await?;
            let members = client.sentinel.command("INFO sentinel").await?.concat();
            let replication = client.master.command("INFO replication").await?.concat();
            Ok(members.contains("slaves=2,sentinels=3") && replication.matches("state=online").count() == 2)
        };
        while !matches!(node.time().timeout(Duration::from_secs(2), is_ready()).await, Ok(Ok(true))) {
            node.sleep(Duration::from_millis(200)).await;
        }
    }
    Ok(())
}

const MEMBERS: usize = 3;
/// A failover begins after 30 s without an answer.
const CHAOS_TIME: Duration = Duration::from_secs(120);
