//! etcd, through its JSON gateway. Each value of the set is a key.

use std::time::Duration;

use samestep_guest::Program;
use samestep_sim::{SimContext, Test};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{AsyncClient, Fallible, Workload};
use serde_json::{Value, json};

use super::connection::Connection;
use super::{add_servers, executable};
use crate::run::{CHAOS_TIME, Settings};

/// Gives 400 calls per run. The rate of finds depends on the calls per run, so only rates at this pause are comparable.
const PAUSE: Duration = Duration::from_millis(75);

pub(crate) fn define(test: &mut Test, settings: Settings, release: &str, members: usize) {
    let path = executable(release, "etcd");
    add_servers(test, "etcd", members, move |node| {
        let peers = node.servers().map(|peer| format!("{}=http://{}:2380", peer.name, peer.ip));
        Program::executable(&path)
            .args(["--name", node.name(), "--data-dir=data"])
            .args(["--listen-peer-urls=http://0.0.0.0:2380", "--listen-client-urls=http://0.0.0.0:2379"])
            .arg(format!("--initial-advertise-peer-urls=http://{}:2380", node.my_ip()))
            .arg(format!("--advertise-client-urls=http://{}:2379", node.my_ip()))
            .arg(format!("--initial-cluster={}", peers.collect::<Vec<_>>().join(",")))
    });
    Workload::new(Set::new()).pause(PAUSE).on_servers_async::<Client>(test, "etcd");
    settings.add_faults(test, CHAOS_TIME);
}

struct Client(Connection);

impl AsyncClient<Set> for Client {
    async fn open(node: &SimContext, server: &str) -> Fallible<Self> {
        Connection::open(node, server, 2379).await.map(Self)
    }

    /// The gateway takes keys in Base64. Any eight digits are valid Base64.
    async fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let key = |element| json!({ "key": format!("{element:08}") });
        match operation {
            SetOperation::Add(element) => self.post("/v3/kv/put", key(element)).await?,
            SetOperation::Remove(element) => self.post("/v3/kv/deleterange", key(element)).await?,
            SetOperation::Read => return Ok(Answer::Done(SetOutcome::Elements(self.read().await?))),
        };
        Ok(Answer::Done(SetOutcome::Changed))
    }
}

impl Client {
    /// The range from a zero byte to a zero byte has all keys.
    async fn read(&mut self) -> Fallible<Vec<u64>> {
        let response = self.post("/v3/kv/range", json!({ "key": "AA==", "range_end": "AA==" })).await?;
        let entries = response["kvs"].as_array().into_iter().flatten();
        entries.map(|entry| Ok(entry["key"].as_str().ok_or("an entry has no key")?.parse()?)).collect()
    }

    async fn post(&mut self, path: &str, request: Value) -> Fallible<Value> {
        let request = request.to_string();
        let head = format!("POST {path} HTTP/1.1\r\nHost: etcd\r\nContent-Length: {}\r\n\r\n", request.len());
        self.0.write(head + &request).await?;
        let status = self.0.read_line().await?;
        let body = match self.read_content_length().await? {
            Some(length) => String::from_utf8(self.0.read_exact(length).await?)?,
            None => self.read_chunks().await?,
        };
        if !status.starts_with("HTTP/1.1 200") {
            return Err(format!("{status}: {body}").into());
        }
        Ok(serde_json::from_str(&body)?)
    }

    /// Reads all headers or trailers.
    async fn read_content_length(&mut self) -> Fallible<Option<usize>> {
        let mut length = None;
        loop {
            let line = self.0.read_line().await?;
            if line.is_empty() {
                return Ok(length);
            }
            if let Some(value) = line.strip_prefix("Content-Length: ") {
                length = Some(value.parse()?);
            }
        }
    }

    async fn read_chunks(&mut self) -> Fallible<String> {
        let mut body = String::new();
        while let length @ 1.. = usize::from_str_radix(&self.0.read_line().await?, 16)? {
            body += &self.0.read_text(length).await?;
        }
        self.read_content_length().await?;
        Ok(body)
    }
}
