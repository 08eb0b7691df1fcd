//! Membership, authentication and the loss of a majority, with all nodes in this process.

use std::net::{Ipv4Addr, TcpStream};
use std::ops::RangeInclusive;
use std::process::Command;

use samestep_outbox::{Cluster, Error, Options, Origin, Outbox, ProducerId, Refusal, Token};
use tempfile::TempDir;

use crate::server::own_ip;

const SECRET: &str = "sixteen or more bytes";

struct Site {
    root: TempDir,
    ip: Ipv4Addr,
}

impl Site {
    fn new() -> Self {
        Self { root: tempfile::tempdir().unwrap(), ip: own_ip() }
    }

    fn members(&self, ids: &[u16]) -> Vec<(u64, String)> {
        ids.iter().map(|id| (u64::from(*id), format!("{}:{}", self.ip, 7000 + id))).collect()
    }

    async fn open(&self, id: u16, secret: &str, founders: &[u16]) -> Result<Outbox, Error> {
        let cluster =
            Cluster::new(id.into(), 7000 + id, secret).listen_on(self.ip).founders(self.members(founders));
        let options = Options::default().segment_bytes(16 << 10).cluster(cluster);
        Outbox::open_with(self.root.path().join(id.to_string()), options).await
    }

    async fn found(&self, ids: &[u16]) -> Vec<Outbox> {
        let mut nodes = Vec::new();
        for id in ids {
            nodes.push(self.open(*id, SECRET, ids).await.unwrap());
        }
        nodes
    }
}

/// A slow machine may miss the deadline of a call.
async fn insist<T>(call: impl AsyncFn() -> Result<T, Error>) -> T {
    loop {
        match call().await {
            Err(Error::Unavailable) => {}
            outcome => return outcome.unwrap(),
        }
    }
}

async fn publish(node: &Outbox, numbers: RangeInclusive<u64>) {
    for number in numbers {
        let origin = Some(Origin { producer: ProducerId::new(1), number });
        insist(async || node.publish_batch([("orders", format!("{number:30000}"))], origin).await).await;
    }
}

async fn expect(node: &Outbox, after: Option<Token>, numbers: RangeInclusive<u64>) -> Token {
    let read = async || {
        let (mut orders, mut token) = (node.resume("billing", "orders", after).await?, None);
        for number in numbers.clone() {
            let event = orders.next().await.unwrap()?;
            assert_eq!(str::from_utf8(&event.payload).unwrap().trim(), number.to_string());
            token = Some(event.token);
        }
        Ok(token.unwrap())
    };
    insist(read).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_nodes_copy_the_backlog_and_take_over() {
    let site = Site::new();
    let mut nodes = site.found(&[1, 2, 3]).await;
    publish(&nodes[0], 1..=60).await;
    let token = expect(&nodes[1], None, 1..=10).await;
    insist(async || nodes[2].ack("billing", "orders", token).await).await;
    publish(&nodes[1], 61..=62).await;
    let stored = expect(&nodes[0], None, 11..=20).await;

    for id in [4, 5, 6, 7] {
        nodes.push(site.open(id, SECRET, &[]).await.unwrap());
    }
    nodes[2].set_members(site.members(&[3, 4, 5, 6, 7])).await.unwrap();
    for old in nodes.drain(..4) {
        old.close().await.unwrap();
    }
    publish(&nodes[0], 62..=63).await;
    expect(&nodes[1], Some(stored), 21..=63).await;
    nodes.remove(2).close().await.unwrap();
    let restarted = site.open(7, SECRET, &[]).await.unwrap();
    expect(&restarted, None, 11..=63).await;
    // The digest has come with a snapshot.
    let origin = Some(Origin { producer: ProducerId::new(1), number: 1 });
    let reuse = async || match restarted.publish_batch([("orders", "other")], origin).await {
        Err(Error::Refused(refusal)) => Ok(Some(refusal)),
        outcome => outcome.map(|_| None),
    };
    assert!(matches!(insist(reuse).await, Some(Refusal::Reused { .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_with_another_secret_makes_no_majority() {
    let site = Site::new();
    let mut nodes = site.found(&[1, 2]).await;
    let mut orders = insist(async || nodes[0].subscribe("billing", "orders").await).await;
    nodes.remove(1).close().await.unwrap();
    let _stranger = site.open(2, "other bytes, also sixteen", &[]).await.unwrap();
    assert!(matches!(orders.next().await, Some(Err(Error::Unavailable))));
    assert!(matches!(nodes[0].publish("orders", "1").await, Err(Error::Unavailable)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_directory_stops() {
    let site = Site::new();
    let mut nodes = site.found(&[1, 2]).await;
    publish(&nodes[0], 1..=1).await;
    nodes.remove(1).close().await.unwrap();
    std::fs::remove_dir_all(site.root.path().join("2")).unwrap();
    let wiped = site.open(2, SECRET, &[1, 2]).await.unwrap();
    let error = loop {
        match wiped.publish("orders", "2").await.unwrap_err() {
            Error::Unavailable => {}
            error => break error.to_string(),
        }
    };
    assert!(error.contains("replace this node under a new id"), "{error}");
}

#[tokio::test]
async fn a_directory_of_format_1_opens_whole() {
    let (site, golden) = (Site::new(), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/node-v1"));
    assert!(
        Command::new("cp").args(["-R", golden]).arg(site.root.path().join("1")).status().unwrap().success()
    );
    expect(&site.open(1, SECRET, &[]).await.unwrap(), None, 11..=20).await;
}

#[tokio::test]
async fn a_directory_keeps_its_role_and_a_node_listens_on_loopback() {
    let site = Site::new();
    assert!(site.open(1, "short", &[1]).await.unwrap_err().to_string().contains("secret is 5"));
    let node = site.open(1, SECRET, &[1]).await.unwrap();
    publish(&node, 1..=2).await;
    node.close().await.unwrap();
    let path = |name| site.root.path().join(name);
    let problem = |outcome: Result<Outbox, Error>| outcome.unwrap_err().to_string();
    assert!(problem(Outbox::open(path("1")).await).contains("belongs to a node of a cluster"));
    std::fs::rename(path("1"), path("2")).unwrap();
    assert!(problem(site.open(2, SECRET, &[2]).await).contains("belongs to node 1"));
    let embedded = Outbox::open(path("3")).await.unwrap();
    embedded.publish("orders", "1").await.and(embedded.close().await).unwrap();
    assert!(problem(site.open(3, SECRET, &[3]).await).contains("belongs to an embedded outbox"));

    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let _node = Outbox::open_with(path("4"), Options::default().cluster(Cluster::new(4, port, SECRET)))
        .await
        .unwrap();
    assert!(TcpStream::connect(("127.0.0.1", port)).is_ok() && TcpStream::connect((site.ip, port)).is_err());
}
