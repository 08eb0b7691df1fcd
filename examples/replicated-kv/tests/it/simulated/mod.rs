//! The nodes on sim. The ready workload checks that reads and writes are linearizable, and that a watch gets each write.
//! Other clients check [`prefixes`] and [`expiries`]. Meanwhile, an operator replaces a member, and the nodes check the
//! invariants of Raft. Each client calls any node, so followers forward most writes.

mod connection;
mod expiries;
mod operator;
mod prefixes;

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use samestep_provider_traits::{NetworkProvider, RandomProvider, TimeProvider};
use samestep_replica::sans_io::Invariants;
use samestep_replica::{Error, Options, Replica, Watch, WatchError};
use samestep_replicated_kv::machine::ALL_KEYS;
use samestep_replicated_kv::operation::{Action, decode};
use samestep_replicated_kv::server;
use samestep_sim::{
    Chaos, Check, CheckReport, FaultFamily, SimContext, SimProviders, Test, assert_sometimes,
};
use samestep_test_support::size;
use samestep_workloads::oracle::{Answer, RegisterOperation, RegisterOutcome, Registers};
use samestep_workloads::{AsyncClient, Fallible, Watcher, Workload};

use self::connection::{Connection, insist};

#[test]
fn the_store_survives_a_datacenter() {
    let report =
        search(Check::new(), Chaos::datacenter().with_old_disks().with_wrong_clock().with_slow_dns());
    let rare = report.assertions_of("samestep-replica");
    assert!(!rare.is_empty() && rare.values().all(|stats| stats.successes > 0), "{rare:?}");
}

#[test]
fn the_store_survives_bad_disks() {
    // A latent error loses durable sectors, after which an operator must replace the node.
    let chaos = Chaos::datacenter().with_bad_disks().without(FaultFamily::LatentError);
    // The search above has the branches and the other strategies that follow the first 32 runs.
    search(Check::new().seeds(size(32, 128)), chaos);
}

fn search(check: Check, chaos: Chaos) -> CheckReport {
    let chaos = chaos.for_secs(FAULT_SECS);
    let report = check.without_regressions().report(|test| define(test, chaos.clone()));
    println!("{}", report.text());
    assert!(report.is_ok());
    let assertions = report.assertions();
    assert!(assertions.len() == 10 && assertions.values().all(|stats| stats.successes > 0), "{assertions:?}");
    report
}

fn define(test: &mut Test, chaos: Chaos) {
    let invariants = add_servers(test);
    Workload::new(Registers::new()).watchers::<Changes>(1).on_servers_async::<Connection>(test, "kv");
    test.client("operator", operator);
    test.client("expirer", expiries::client);
    prefixes::add(test);
    test.at_end("the search reaches each feature", move |_| {
        assert_sometimes!(invariants.leaders() > 2, "the leader changes twice");
        assert_sometimes!(invariants.installed() > 1, "a founder gets a snapshot");
        true
    });
    test.chaos(chaos);
}

fn add_servers(test: &mut Test) -> Invariants {
    let invariants = Invariants::default();
    let shared = invariants.clone();
    test.node("kv", 4, move |node| server(node, shared.clone()))
        .restarts(Duration::from_millis(500))
        .survives(1);
    invariants
}

/// Whether a client should begin more work.
fn is_working(node: &SimContext) -> bool {
    node.chaos_time().is_some_and(|end| node.time().now() < end)
}

/// Three founders, and a node that waits for the operator. A short log makes snapshots frequent.
async fn server(node: SimContext, invariants: Invariants) -> Fallible {
    let (world, id) = (node.providers(), node.number() as u64 + 1);
    let founders = (0..3).filter(|_| id <= 3).map(|number| (number + 1, format!("kv-{number}:16379")));
    let options = Options::new(id, "0.0.0.0:16379", SECRET).founders(founders).snapshot_bytes(2000);
    let replica = Replica::open_checked(world.clone(), options, invariants).await?;
    let listener = node.network().bind_to("0.0.0.0:6379").await?;
    let ended = async {
        while node.state().get::<u64>(REMOVED) != Some(id) {
            node.sleep(Duration::from_millis(200)).await;
        }
        replica.clone().close().await.err().unwrap_or(Error::Closed)
    };
    let stopped = async { select(pin!(replica.stopped()), pin!(ended)).await.factor_first().0 };
    match select(pin!(server::accept(&world, &replica, listener, 1000)), pin!(stopped)).await {
        // The workload needs an answer of each server, which may be a refusal.
        Either::Right((error @ (Error::Removed { .. } | Error::Closed), accept)) => {
            assert_sometimes!(matches!(error, Error::Removed { .. }), "a node learns of its removal");
            accept.await;
            Ok(())
        }
        _ => Err(replica.stopped().await.into()),
    }
}

/// Adds the fourth node, removes a founder, and ends that one.
async fn operator(node: SimContext) -> Fallible {
    let founder = node.random().random_range(1..4_u64);
    for change in [&["MEMBER", "ADD", "4", "kv-3:6379"][..], &["MEMBER", "REMOVE", &founder.to_string()]] {
        node.sleep(node.random().random_range(Duration::ZERO..Duration::from_secs(FAULT_SECS / 2))).await;
        insist(&node, change).await;
        assert_sometimes!(
            node.time().now().as_secs() < FAULT_SECS,
            "the membership changes while faults act"
        );
    }
    node.state().publish(REMOVED, founder);
    Ok(())
}

impl AsyncClient<Registers> for Connection {
    async fn open(node: &SimContext, name: &str) -> Fallible<Self> {
        Self::to(node, name).await
    }

    async fn call(
        &mut self,
        (key, operation): (u64, RegisterOperation<u64>),
    ) -> Fallible<Answer<RegisterOutcome<u64>>> {
        let reply = match operation {
            RegisterOperation::Read => self.exchange(&["GET", &key.to_string()]).await?,
            RegisterOperation::Write(Some(value)) => {
                self.exchange(&["SET", &key.to_string(), &value.to_string()]).await?
            }
            _ => return Ok(Answer::Refused),
        };
        Ok(match reply.split(' ').next().unwrap_or_default() {
            "+OK" => Answer::Done(RegisterOutcome::Done),
            "$-1" => Answer::Done(RegisterOutcome::Value(None)),
            "-TRYAGAIN" => Answer::Refused,
            "-UNKNOWN" => Answer::Unknown,
            value => Answer::Done(RegisterOutcome::Value(Some(value.parse()?))),
        })
    }
}

struct Changes(Watch<SimProviders>);

impl Watcher for Changes {
    async fn open(node: &SimContext, servers: &[&str]) -> Fallible<Self> {
        let addresses = servers.iter().map(|server| format!("{server}:16379"));
        Ok(Self(Watch::start(node.providers(), addresses, SECRET, ALL_KEYS).await?))
    }

    async fn next(&mut self) -> Fallible<u64> {
        loop {
            let change = match self.0.next().await {
                Err(WatchError::NoLeader { .. }) => continue,
                change => change?,
            };
            // The keys of the workload are numbers.
            if let Some(([b'0'..=b'9', ..], Action::Set(value))) = decode(&change) {
                assert_sometimes!(true, "the watch gets a write");
                return Ok(str::from_utf8(value)?.parse()?);
            }
        }
    }
}

/// The key under which the operator publishes the id of the node that must end.
const REMOVED: &str = "removed";
const SECRET: &str = "the secret of this test, with 32 bytes";
const FAULT_SECS: u64 = 20;
