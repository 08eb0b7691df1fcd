//! The same nodes and client in simulated worlds with faults. Nodes crash and lose unsynced data, pause, are
//! partitioned, and lose connections. Disks fail reads, writes and syncs, and fill up. The node then ends and is
//! restarted.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use samestep_emission::{LineVersion, Numbering, TranscriptWriter};
use samestep_provider_traits::TaskProvider;
use samestep_sim::{Chaos, FaultFamily, SimContext, Test, get_current_sim_seed};

use super::Result;
use super::client::{self, ClientOptions, Duplicates, Progress};
use super::oracle::Oracle;
use super::server::{self, Settings};
use crate::node::{Durability, Elections};

/// A planted bug, to check that the simulation finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// No bug.
    None,
    /// Messages are sent before the data that they refer to is durable.
    Unsynced,
    /// The client processes events twice.
    Doubled,
}

/// The results of all runs, by seed.
pub type Runs = Arc<Mutex<BTreeMap<u64, Run>>>;

/// The result of a successful run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Run {
    /// Number of nodes.
    pub nodes: u64,
    /// Events that were published, and then processed once and in order.
    pub events: u64,
    /// Deliveries of events that were already processed.
    pub duplicates: u64,
    /// Deliveries from deposed leaders.
    pub fenced: u64,
    /// Number of times that the client connected to a leader.
    pub connections: u64,
    /// Number of times that nodes started, including the first.
    pub boots: u64,
    /// Entries of the log.
    pub entries: u64,
    /// Number of snapshots that nodes installed from a leader.
    pub installed: u64,
    /// Digest of the processed events, as canonical lines of version 2.
    pub lines: u64,
}

/// Three or five nodes, and a client that publishes while faults occur, for `fault_secs` simulated seconds.
///
/// No acknowledged event is lost, and none is processed twice. All logs agree, and so do all states after the same
/// entry. When the faults are healed, every node gets every entry.
pub fn define(test: &mut Test, mistake: Mistake, fault_secs: u64, runs: &Runs) {
    define_members(test, mistake, fault_secs, runs);
    test.chaos(chaos(fault_secs));
}

/// The nodes, the checks, and a client that publishes for `open_secs` simulated seconds. Returns the client's progress.
pub fn define_members(
    test: &mut Test,
    mistake: Mistake,
    open_secs: u64,
    runs: &Runs,
) -> Rc<RefCell<Progress>> {
    let (oracle, progress) = (Oracle::default(), Rc::new(RefCell::new(Progress::default())));
    let lines = Rc::new(RefCell::new(TranscriptWriter::new(LineVersion::V2, Numbering::Own)));

    let watching = oracle.clone();
    let nodes = if test.pick(2) == 0 { 3 } else { 5 };
    let servers = test.node("node", nodes, move |context| {
        let settings = Settings {
            snapshot_entries: 20,
            resend_ticks: 4,
            elections: Elections::ByTime,
            durability: if mistake == Mistake::Unsynced { Durability::Hoped } else { Durability::Synced },
            watch: watching.replica(context.name()),
        };
        let id = context.number() as u64 + 1;
        async move {
            let served = server::serve(context.providers(), id, addresses(&context), settings).await;
            // The node is restarted, so its error is visible only here.
            if let Err(error) = &served {
                context.note("a node ended", with_causes(error.as_ref()));
            }
            served
        }
    });
    let _servers = servers.restarts(RESTART);

    let (seen, shared_lines) = (Rc::clone(&progress), Rc::clone(&lines));
    test.client("shop", move |context| {
        shop(context, mistake, open_secs, Rc::clone(&seen), Rc::clone(&shared_lines))
    });

    let audited = oracle.clone();
    test.finally("every node has everything", move |context| async move {
        let nodes: Vec<String> = context.servers().map(|node| node.name.clone()).collect();
        for _ in 0..CATCH_UP_SECS {
            if audited.all_have_everything(&nodes) {
                return Ok(());
            }
            context.sleep(Duration::from_secs(1)).await;
        }
        Err(format!("after {CATCH_UP_SECS} s without faults a node still lacks entries").into())
    });

    let (runs, at_end) = (Arc::clone(runs), Rc::clone(&progress));
    test.at_end("nothing is lost or doubled", move |_| {
        let progress = at_end.borrow();
        oracle.events_in_order(progress.published)?;
        if !progress.is_done() {
            return Err(format!("not everything was processed: {progress:?}"));
        }
        let run = Run {
            nodes: nodes as u64,
            events: progress.processed,
            duplicates: progress.duplicates,
            fenced: progress.fenced,
            connections: progress.connections,
            boots: oracle.boots(),
            entries: oracle.entries(),
            installed: oracle.installed(),
            lines: lines.borrow().digest(),
        };
        runs.lock().unwrap_or_else(PoisonError::into_inner).insert(get_current_sim_seed(), run);
        Ok(())
    });
    progress
}

/// The faults that the service must survive, for `fault_secs` simulated seconds.
pub fn chaos(fault_secs: u64) -> Chaos {
    UNUSED.into_iter().fold(Chaos::swarm().with_bad_disks().for_secs(fault_secs), Chaos::without)
}

/// The message of an error, followed by those of its causes.
fn with_causes(error: &dyn Error) -> String {
    let (mut text, mut cause) = (error.to_string(), error.source());
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}

async fn shop(
    context: SimContext,
    mistake: Mistake,
    open_secs: u64,
    progress: Rc<RefCell<Progress>>,
    lines: Rc<RefCell<TranscriptWriter>>,
) -> Result<()> {
    let stopper = (Rc::clone(&progress), context.clone());
    drop(context.task().spawn("closing time", async move {
        stopper.1.sleep(Duration::from_secs(open_secs)).await;
        stopper.0.borrow_mut().is_stopping = true;
    }));
    let options = ClientOptions {
        gap: GAP,
        duplicates: if mistake == Mistake::Doubled { Duplicates::Processed } else { Duplicates::Dropped },
        watch: Rc::new(move |delivery| {
            lines.borrow_mut().delivery(delivery);
        }),
        ..ClientOptions::default()
    };
    client::run(context.providers(), addresses(&context), options, progress).await
}

fn addresses(context: &SimContext) -> Vec<SocketAddr> {
    context.servers().map(|node| SocketAddr::new(node.ip, PORT)).collect()
}

const PORT: u16 = 7;
/// Fault families without effect here, as there are no datagrams, name lookups or wall clocks. Also latent errors,
/// which lose durable sectors: reopening the log cannot repair those. The lanes of the log test them.
const UNUSED: [FaultFamily; 7] = [
    FaultFamily::LatentError,
    FaultFamily::DatagramLoss,
    FaultFamily::DatagramDuplicate,
    FaultFamily::DatagramReorder,
    FaultFamily::LookupFailure,
    FaultFamily::ClockDrift,
    FaultFamily::ClockStep,
];
/// Delay before a node whose disk failed is restarted.
const RESTART: Duration = Duration::from_millis(500);
/// The usual time for which faults occur, in simulated seconds.
pub const FAULT_SECS: u64 = 20;
/// How long the last node may take to get every entry, in simulated seconds.
const CATCH_UP_SECS: u64 = 60;
/// Time between two events, so that faults occur between them.
const GAP: Duration = Duration::from_millis(100);
