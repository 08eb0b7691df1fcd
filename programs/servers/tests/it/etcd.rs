//! Three members of etcd. The reads, writes and compare-and-sets of their clients must be linearizable.

use std::path::Path;
use std::time::Duration;

use samestep_guest::Program;
use samestep_test_support::{Missing, require};
use samestep_workloads::oracle::{Answer, RegisterOperation, RegisterOutcome, Registers};
use samestep_workloads::{Client, Fallible};
use serde_json::{Value, json};

use crate::scenario::{Scenario, assert_reproducible, workload};

fn cluster<const IS_SERIALIZABLE: bool>() -> Result<Scenario, Missing> {
    let path = programs_servers::find("etcd")?;
    Ok(Scenario::new(move |test, runner| {
        let path = path.clone();
        runner.servers(test, "etcd", 3, move |node| member(&path, node.name()));
        workload(Registers::new()).on_servers::<Etcd<IS_SERIALIZABLE>>(test, "etcd");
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

/// A client of the JSON gateway. A member answers a serializable read from its own state, without a quorum.
struct Etcd<const IS_SERIALIZABLE: bool> {
    agent: ureq::Agent,
    host: String,
}

impl<const IS_SERIALIZABLE: bool> Client<Registers> for Etcd<IS_SERIALIZABLE> {
    fn open(host: &str) -> Fallible<Self> {
        Ok(Self { agent: ureq::agent(), host: host.to_owned() })
    }

    fn call(
        &mut self,
        (key, operation): (u64, RegisterOperation<u64>),
    ) -> Fallible<Answer<RegisterOutcome<u64>>> {
        // The gateway takes keys and values in Base64. Any eight digits are valid Base64.
        let encode = |number: u64| format!("{number:08}");
        let key = encode(key);
        Ok(Answer::Done(match operation {
            RegisterOperation::Read => {
                let response = self.post("range", &json!({ "key": key, "serializable": IS_SERIALIZABLE }))?;
                RegisterOutcome::Value(response["kvs"][0]["value"].as_str().map(str::parse).transpose()?)
            }
            RegisterOperation::Write(new) => {
                self.post("put", &json!({ "key": key, "value": new.map(encode) }))?;
                RegisterOutcome::Done
            }
            RegisterOperation::CompareAndSet { expected, new } => {
                let request = json!({
                    "compare": [{ "key": key, "target": "VALUE", "value": expected.map(encode) }],
                    "success": [{ "request_put": { "key": key, "value": new.map(encode) } }],
                });
                let has_succeeded = self.post("txn", &request)?["succeeded"] == true;
                if has_succeeded { RegisterOutcome::Done } else { RegisterOutcome::Mismatch }
            }
        }))
    }
}

impl<const IS_SERIALIZABLE: bool> Etcd<IS_SERIALIZABLE> {
    fn post(&self, method: &str, request: &Value) -> Fallible<Value> {
        let url = format!("http://{}:2379/v3/kv/{method}", self.host);
        Ok(serde_json::from_str(
            &self.agent.post(url).send(request.to_string())?.body_mut().read_to_string()?,
        )?)
    }
}

#[test]
fn default_reads_are_linearizable() {
    require!(cluster::<false>()).assert_passes();
}

#[test]
fn serializable_reads_are_stale() {
    require!(cluster::<true>()).assert_finds("linearizable");
}

#[test]
fn a_seed_is_reproducible() {
    assert_reproducible(cluster::<false>);
}
