//! The three processes of one system, and one measurement of them.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use samestep_bench_harness::usage;
use serde::de::{DeserializeOwned, IgnoredAny};
use tempfile::TempDir;

use crate::clients::etcd::{self, Etcd};
use crate::clients::resp::{self, Resp};
use crate::load::Timing;
use crate::nodes::{Kind, Order};
use crate::row::{Call, Row, WATCHERS};
use crate::{PATIENCE, Result, clients};

/// Each path is a directory with the executables of this package.
#[derive(Clone, PartialEq)]
pub(crate) enum System {
    Nodes(Kind, PathBuf),
    ReplicatedKv(PathBuf),
    Etcd,
}

pub(crate) struct Cluster {
    pub(crate) system: System,
    nodes: Vec<Process>,
    base_port: u16,
    dir: TempDir,
}

/// Dropping it sends SIGKILL.
struct Process(Child);

impl Cluster {
    /// Starts the nodes, and warms them up: a log gets the files that it will recycle, and a server all keys.
    pub(crate) fn start(system: System, dir: &Path, base_port: u16, millis: u64) -> Result<Self> {
        let mut cluster = Self { system, nodes: Vec::new(), base_port, dir: tempfile::tempdir_in(dir)? };
        let dir = cluster.dir.path();
        for id in 1..=3 {
            cluster.nodes.push(Process::spawn(match &cluster.system {
                System::Nodes(kind, build) => cluster.node_command(*kind, build, id),
                System::ReplicatedKv(build) => {
                    resp::command(&build.join("replicated-kv"), dir, base_port, id)?
                }
                System::Etcd => etcd::command(dir, base_port, id),
            })?);
        }
        let port = base_port + cluster.leader()? as u16 + 1;
        match cluster.system {
            System::Etcd => clients::fill::<Etcd>(port)?,
            System::ReplicatedKv(_) => clients::fill::<Resp>(port)?,
            System::Nodes(Kind::Floor | Kind::FloorServer, _) => {}
            System::Nodes(..) => drop(cluster.measure("propose:65536x32".parse()?, 2 * millis)?),
        }
        Ok(cluster)
    }

    /// Returns the timing of the callers, and the CPU seconds of the three nodes.
    pub(crate) fn measure(&mut self, row: Row, millis: u64) -> Result<(Timing, f64)> {
        let leader = self.leader()?;
        let mut watchers = match &self.system {
            System::Nodes(_, build) if row.call == Call::Watch => {
                let mut watchers = Process::spawn(self.node_command(Kind::Watchers, build, 0))?;
                Some(watchers.ask::<IgnoredAny>(&Order::Watch).map(|_| watchers)?)
            }
            _ => None,
        };
        let (port, cpu_before) = (self.base_port + leader as u16 + 1, self.cpu_seconds());
        let caller = (leader + usize::from(row.call == Call::Forward)) % 3;
        let mut timing = match self.system {
            System::Etcd => clients::run::<Etcd>(port, row, millis)?,
            System::ReplicatedKv(_) | System::Nodes(Kind::FloorServer, _) => {
                clients::run::<Resp>(port, row, millis)?
            }
            System::Nodes(..) => self.nodes[caller].ask(&Order::Run(row.to_string(), millis))?,
        };
        if let Some(watchers) = &mut watchers {
            timing.seconds += watchers.ask::<f64>(&Order::Await(timing.requests))?;
            timing.requests *= WATCHERS;
        }
        let cpu_seconds = self.cpu_seconds() - cpu_before;
        let has_log_in_memory = matches!(self.system, System::Nodes(Kind::Openraft, _));
        for process in self.nodes.iter_mut().filter(|_| has_log_in_memory).chain(&mut watchers) {
            process.ask::<IgnoredAny>(&Order::Clean)?;
        }
        Ok((timing, cpu_seconds))
    }

    /// The position of the leader in `nodes`.
    fn leader(&mut self) -> Result<usize> {
        let began = Instant::now();
        for number in (0..3).cycle().take_while(|_| began.elapsed() < PATIENCE) {
            let port = self.base_port + number as u16 + 1;
            if match self.system {
                System::Etcd => clients::leads::<Etcd>(port),
                System::Nodes(Kind::FloorServer, _) => number == 0 && clients::leads::<Resp>(port),
                System::ReplicatedKv(_) => clients::leads::<Resp>(port),
                System::Nodes(..) => self.nodes[number].ask(&Order::Leads)?,
            } {
                return Ok(number);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Err("the cluster has no leader".into())
    }

    fn node_command(&self, kind: Kind, build: &Path, id: u16) -> Command {
        let mut command = Command::new(build.join(env!("CARGO_PKG_NAME")));
        command.args(["node", kind.to_possible_value().expect("no kind is hidden").get_name()]);
        command.arg(self.dir.path()).args([self.base_port.to_string(), id.to_string()]);
        command
    }

    fn cpu_seconds(&self) -> f64 {
        self.nodes.iter().map(|node| usage::tree_cpu_seconds_of(node.0.id())).sum()
    }
}

impl Process {
    fn spawn(mut command: Command) -> Result<Self> {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        Ok(Self(child.map_err(|error| format!("cannot start {}: {error}", command.get_program().display()))?))
    }

    fn ask<T: DeserializeOwned>(&mut self, order: &Order) -> Result<T> {
        writeln!(self.0.stdin.as_mut().expect("it is a pipe"), "{}", serde_json::json!(order))?;
        let line = BufReader::new(self.0.stdout.as_mut().expect("it is a pipe")).lines().next();
        Ok(serde_json::from_str(&line.ok_or("a node has failed")??)?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _may_have_ended = self.0.kill().and_then(|()| self.0.wait());
    }
}
