//! Three members of etcd. The reads and writes of two clients must be linearizable.

use std::cell::Cell;
use std::error::Error;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use samestep_guest::Program;
use samestep_provider_traits::RandomProvider;
use samestep_sim::SimContext;
use samestep_sim::oracle::{KvHistory, RegisterOutcome};
use samestep_test_support::{Missing, require};

use crate::client::post;
use crate::scenario::{Scenario, assert_reproducible};

#[derive(Clone, Copy, PartialEq)]
enum Reads {
    /// A quorum confirms that the member is current.
    Linearizable,
    /// The member answers from its own state.
    Serializable,
}

fn cluster(reads: Reads) -> Result<Scenario, Missing> {
    let path = programs_servers::find("etcd")?;
    Ok(Scenario::new(move |test, runner| {
        let path = path.clone();
        runner.servers(test, "etcd", 3, move |node| member(&path, node.name()));
        let workload =
            Rc::new(Workload { history: KvHistory::new(), key: Cell::new(0), value: Cell::new(0), reads });
        test.linearizable_store("each key is linearizable", &workload.history);
        test.clients("client", 2, move |node| Rc::clone(&workload).run(node));
        // Clients still reach the member whose state becomes stale.
        test.inject("partition", |faults| async move {
            faults.sleep(Duration::from_secs(3)).await;
            faults.partition("etcd-0", "etcd-1");
            faults.partition("etcd-0", "etcd-2");
            Ok(())
        });
    }))
}

fn member(path: &Path, name: &str) -> Program {
    Program::executable(path)
        .args(["--name", name, "--data-dir=data", "--logger=zap", "--log-level=warn"])
        .args(["--listen-peer-urls=http://0.0.0.0:2380", "--listen-client-urls=http://0.0.0.0:2379"])
        .arg(format!("--initial-advertise-peer-urls=http://{name}:2380"))
        .arg(format!("--advertise-client-urls=http://{name}:2379"))
        .arg(
            "--initial-cluster=etcd-0=http://etcd-0:2380,etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380",
        )
}

/// The state that the clients share.
struct Workload {
    history: KvHistory<u32, u32>,
    /// The key in use. It changes after each write with an unknown outcome, since each doubles the checker's search.
    key: Cell<u32>,
    /// The last value that a client has tried to write.
    value: Cell<u32>,
    reads: Reads,
}

impl Workload {
    /// Writes to one member and then reads from one, until both have succeeded in [`ROUNDS`] rounds.
    ///
    /// etcd's JSON gateway takes keys and values in Base64. Any four digits are valid Base64.
    async fn run(self: Rc<Self>, node: SimContext) -> Result<(), Box<dyn Error>> {
        let any_member = || format!("etcd-{}:2379", node.random().random_range(0..3));
        let mut rounds = 0;
        while rounds < ROUNDS {
            node.sleep(Duration::from_millis(500)).await;
            self.value.update(|value| value + 1);
            let (key, value) = (self.key.get(), self.value.get());
            let request = format!(r#"{{"key":"{key:04}","value":"{value:04}"}}"#);
            let write = self.history.put(node.name(), key, value);
            if post(&node, &any_member(), "/v3/kv/put", &request).await.is_none() {
                self.key.update(|key| key + 1);
                continue;
            }
            write.returned(RegisterOutcome::Done);

            let is_serializable = self.reads == Reads::Serializable;
            let request = format!(r#"{{"key":"{key:04}","serializable":{is_serializable}}}"#);
            let read = self.history.get(node.name(), key);
            if let Some(response) = post(&node, &any_member(), "/v3/kv/range", &request).await {
                let value = response.split_once(r#""value":"#).and_then(|(_, rest)| rest.split('"').nth(1));
                read.returned(RegisterOutcome::Value(value.map(str::parse).transpose()?));
                rounds += 1;
            }
        }
        Ok(())
    }
}

#[test]
fn default_reads_are_linearizable() {
    require!(cluster(Reads::Linearizable)).assert_passes();
}

#[test]
fn serializable_reads_are_stale() {
    require!(cluster(Reads::Serializable)).assert_finds("each key is linearizable");
}

#[test]
fn a_seed_is_reproducible() {
    assert_reproducible(|| cluster(Reads::Linearizable));
}

const ROUNDS: u32 = 6;
