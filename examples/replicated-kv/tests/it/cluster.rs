//! Processes of the executable.
#![cfg(target_os = "linux")]

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU16, Ordering};

use samestep_test_support::wait_until;
use tempfile::TempDir;

use crate::client::{Client, Server};

/// Three founders, and room for a fourth node.
pub(crate) struct Cluster {
    /// By id.
    pub(crate) nodes: [Option<Server>; 5],
    pub(crate) dir: TempDir,
    base_port: u16,
}

impl Cluster {
    /// Starts no node.
    pub(crate) fn new() -> Self {
        Self { nodes: Default::default(), dir: tempfile::tempdir().unwrap(), base_port: base_port() }
    }

    pub(crate) fn start() -> Self {
        let mut cluster = Self::new();
        (1..=3).for_each(|id| cluster.spawn(id, &[]));
        cluster
    }

    pub(crate) fn address(&self, id: u16) -> String {
        address(self.base_port + id)
    }

    pub(crate) fn command(&self, id: u16) -> Command {
        command(self.dir.path(), self.base_port, id, 3)
    }

    pub(crate) fn spawn(&mut self, id: u16, arguments: &[&str]) {
        let mut command = self.command(id);
        command.args(arguments);
        self.nodes[usize::from(id)] = Some(Server::start(command));
    }

    pub(crate) fn kill(&mut self, id: u16) {
        self.nodes[usize::from(id)] = None;
    }

    pub(crate) fn connect(&self, id: u16) -> Client {
        self.nodes[usize::from(id)].as_ref().unwrap().connect()
    }

    /// Repeats a call until its reply is no error.
    pub(crate) fn insist(&self, id: u16, words: &[&str]) -> String {
        let (mut client, mut reply) = (self.connect(id), String::new());
        wait_until("the node confirms the call", || {
            reply = client.call(words).unwrap();
            !reply.starts_with('-')
        });
        reply
    }

    /// Waits until each founder has caught up. Returns the leader, and then the followers.
    pub(crate) fn roles(&self) -> [u16; 3] {
        let mut leader = None;
        wait_until("the founders agree on a leader", || {
            let statuses = [1, 2, 3].map(|id| self.insist(id, &["GET", "a"]) + &self.insist(id, &["STATUS"]));
            leader =
                (1..=3).find(|id| statuses.iter().all(|status| status.contains(&format!("leader={id}"))));
            leader.is_some()
        });
        [2, 3, 4].map(|step| (leader.unwrap() + step) % 3 + 1)
    }
}

/// The command of a cluster with one node.
pub(crate) fn lone_server(dir: &Path) -> Command {
    command(dir, base_port(), 1, 1)
}

fn command(dir: &Path, base_port: u16, id: u16, founders: u16) -> Command {
    let secret = dir.join(format!("secret-{id}"));
    std::fs::write(&secret, "the secret of this test, with 32 bytes\r\n").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_replicated-kv"));
    command.arg(dir).arg("--secret-file").arg(secret);
    command.args(["--id", &id.to_string(), "--listen", &address(base_port + id)]);
    if id <= founders {
        let addresses: Vec<_> = (1..=founders).map(|id| address(base_port + id)).collect();
        command.args(["--founders", &addresses.join(",")]);
    }
    command
}

fn base_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(6400);
    NEXT.fetch_add(10, Ordering::Relaxed)
}

/// Each process has its own address on the loopback interface, so that its ports are free.
#[expect(clippy::disallowed_methods, reason = "these tests run real processes")]
fn address(port: u16) -> String {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    format!("{}:{port}", Ipv4Addr::new(127, 64 | (high & 0x3f), middle, low.clamp(1, 254)))
}
