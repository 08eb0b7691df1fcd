//! Scenarios that run as one program on a simulated node, so that their timing does not depend on the machine.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use samestep_guest::Program;
use samestep_outbox::{Cluster, Error, Options, Outbox};
use samestep_sim::{Chaos, Check, StorageConfiguration};
use tokio::time::sleep;

pub(crate) const SECRET: &str = "sixteen or more bytes";

pub(crate) fn simulate(main: fn()) {
    simulate_on_disk(1 << 40, main);
}

pub(crate) fn simulate_on_disk(capacity_bytes: u64, main: fn()) {
    programs_support::require_guests!();
    let check = Check::new().seeds(1).ignore_environment().without_regressions();
    let check = check.check_every(0).without_process().shrink_runs_max(0);
    let report = check.report(move |test| {
        test.client("site", move |node| programs_support::run(Program::new(main), node.providers()));
        test.chaos(
            Chaos::none().storage(StorageConfiguration { capacity_bytes, ..StorageConfiguration::default() }),
        );
        test.liveness_limit(Duration::from_secs(300));
    });
    assert!(report.is_ok(), "{}", report.text());
}

pub(crate) fn block_on<T>(scenario: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(scenario)
}

/// The nodes of a cluster. The directory of each is named after its id.
pub(crate) struct Site {
    pub(crate) options: Options,
    /// Node `id` listens on port 7000 + `id`, and the others connect to this port + `id`.
    pub(crate) public_port: u16,
    nodes: BTreeMap<u16, Outbox>,
}

impl Site {
    pub(crate) fn new() -> Self {
        Self {
            options: Options::default().segment_bytes(16 << 10),
            public_port: 7000,
            nodes: BTreeMap::new(),
        }
    }

    pub(crate) fn node(&self, id: u16) -> &Outbox {
        &self.nodes[&id]
    }

    pub(crate) fn members(&self, ids: &[u16]) -> Vec<(u64, String)> {
        ids.iter().map(|id| (u64::from(*id), format!("127.0.0.1:{}", self.public_port + id))).collect()
    }

    pub(crate) fn options_of(&self, id: u16, founders: &[u16]) -> Options {
        let cluster = Cluster::new(id.into(), 7000 + id, SECRET).founders(self.members(founders));
        self.options.clone().cluster(cluster)
    }

    pub(crate) async fn open(&self, id: u16, founders: &[u16]) -> Result<Outbox, Error> {
        Outbox::open_with(id.to_string(), self.options_of(id, founders)).await
    }

    pub(crate) async fn start(&mut self, ids: &[u16], founders: &[u16]) {
        for id in ids {
            self.nodes.insert(*id, self.open(*id, founders).await.unwrap());
        }
    }

    pub(crate) async fn stop(&mut self, ids: &[u16]) {
        for id in ids {
            let _may_have_stopped = self.nodes.remove(id).unwrap().close().await;
        }
        sleep(Duration::from_millis(10)).await;
    }

    /// Starts nodes 1 to 3, and returns their ids with the leader first.
    pub(crate) async fn found(&mut self) -> [u16; 3] {
        self.start(&[1, 2, 3], &[1, 2, 3]).await;
        for id in 1..=3 {
            self.delivered(id).await.unwrap();
        }
        sleep(Duration::from_secs(1)).await;
        let leader = u16::try_from(self.node(1).metrics().await.unwrap().leader.unwrap()).unwrap();
        [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
    }

    pub(crate) async fn publish(&self, id: u16, payload: &str) {
        self.node(id).publish("orders", payload.to_owned()).await.unwrap();
    }

    /// The trimmed payloads of `orders` on node `id`, separated by spaces.
    pub(crate) async fn delivered(&self, id: u16) -> Result<String, Error> {
        let (mut orders, mut payloads) = (self.node(id).subscribe("billing", "orders").await?, Vec::new());
        for _ in 0..self.node(id).metrics().await?.subscribers[0].lag {
            payloads.push(str::from_utf8(&orders.next().await.unwrap()?.payload).unwrap().trim().to_owned());
        }
        Ok(payloads.join(" "))
    }

    /// Checks that node `id` delivers nothing, and stops with `cause`.
    pub(crate) async fn expect_stop(&self, id: u16, cause: &str) {
        self.delivered(id).await.unwrap_err();
        sleep(Duration::from_secs(1)).await;
        let error = self.node(id).metrics().await.unwrap_err().to_string();
        assert!(error.contains(cause) && error.contains("replace this node under a new id"), "{error}");
    }
}

/// Copies a directory, and replaces `to`.
pub(crate) fn copy(from: impl AsRef<Path>, to: impl AsRef<Path>) {
    let _may_be_missing = fs::remove_dir_all(&to);
    fs::create_dir(&to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.as_ref().join(entry.file_name());
        if entry.path().is_dir() {
            copy(entry.path(), target);
        } else {
            fs::write(target, fs::read(entry.path()).unwrap()).unwrap();
        }
    }
}
