//! The faults of a data centre: those that hit many servers, and those that outlast timeouts.

use std::ops::Range;
use std::time::Duration;

use samestep_provider_traits::workload::Role;

use crate::disk::CrashKind::{self, Clean, LosesAll, Mixed, Torn};
use crate::kernel::NodeId;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::triggers::{Fired, Risk, Source};
use crate::net::Partition;
use crate::scenario::cluster::Cluster;
use crate::scenario::faults::apply::{Fault, Undo, apply};
use crate::scenario::faults::attrition::{Attrition, Limits};
use crate::scenario::faults::decider::Decider;

/// The outages that a test allows.
#[derive(Clone, Debug)]
pub(crate) struct Outages {
    /// The families that the test has not left out.
    pub(crate) families: Vec<FaultFamily>,
    pub(crate) limits: Limits,
    /// Whether the test configures the disks. If not, a power cut never keeps the page cache.
    pub(crate) has_given_disks: bool,
    /// How long faults act.
    pub(crate) duration: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    PowerCutOfAll,
    PowerCutOfMajority,
    RollingRestart,
    LongPartition,
    LongPause,
    LongDowntime,
}

impl Outages {
    /// Injects one outage, and returns when it is over. It hits the server of the event `fired`, or without one the
    /// server that clients use.
    pub(super) async fn inject(&self, decider: &Decider<'_>, fired: Option<Fired>) -> Option<()> {
        let cluster = decider.cluster();
        let servers = self.limits.servers(cluster);
        let allowed = KINDS.into_iter().filter(|(_, family)| self.families.contains(family));
        let kinds: Vec<Kind> = allowed.map(|(kind, _)| kind).collect();
        if servers.is_empty() || kinds.is_empty() || cluster.refuses_faults() {
            return Some(());
        }
        let kind = kinds[decider.index(kinds.len())?];
        let first = focus(decider, &servers, fired)?;
        // The servers of one kind, beginning with `first`.
        let mut group: Vec<usize> =
            servers.iter().copied().filter(|it| cluster.are_alike(*it, first)).collect();
        let position = group.iter().position(|index| *index == first)?;
        group.rotate_left(position);
        let long = self.long_time();
        match kind {
            Kind::PowerCutOfAll => self.cut_all_power(decider, fired).await,
            Kind::PowerCutOfMajority => {
                self.cut_power(decider, fired, &group[..=group.len() / 2], &self.short_downtime()).await
            }
            Kind::LongDowntime => self.cut_power(decider, fired, &[first], &long).await,
            Kind::RollingRestart => self.restart_each(decider, &group).await,
            Kind::LongPartition => {
                let minority = 1 + decider.index((group.len() - 1) / 2)?;
                partition(decider, &group[..minority], decider.within(&long)?).await
            }
            Kind::LongPause if self.limits.victims(cluster, first, true).is_none() => Some(()),
            Kind::LongPause => {
                let time = decider.within(&long)?;
                apply(cluster, Fault::Pause(&[first])).await?.after(cluster, time).await
            }
        }
    }

    /// Lets the disk of a server hang, for at most `limit`. Unlike a pause, this leaves its other threads running.
    pub(super) async fn hang_disk(
        &self,
        decider: &Decider<'_>,
        fired: Option<Fired>,
        limit: Duration,
    ) -> Option<()> {
        let cluster = decider.cluster();
        let servers = self.limits.servers(cluster);
        if servers.is_empty() || cluster.refuses_faults() {
            return Some(());
        }
        let index = focus(decider, &servers, fired)?;
        let time = decider.within(&self.long_time())?.min(limit);
        apply(cluster, Fault::HangDisk(index, time)).await?.after(cluster, time).await
    }

    /// Crashes a server, unless the test forbids that now, and returns when it has booted again.
    pub(super) async fn reboot(
        &self,
        decider: &Decider<'_>,
        index: usize,
        keeps_majority: bool,
    ) -> Option<()> {
        let cluster = self.families.contains(&FaultFamily::Crash).then_some(decider.cluster())?;
        let beyond_minority =
            || (!keeps_majority && self.limits.allows_outage(cluster, index)).then(|| vec![index]);
        let victims = self.limits.victims(cluster, index, false).or_else(beyond_minority)?;
        self.take_down(decider, victims).await?.after(cluster, self.short_downtime().start).await
    }

    /// Crashes servers. By default, that kills only their processes.
    pub(super) async fn take_down(&self, decider: &Decider<'_>, servers: Vec<usize>) -> Option<Undo> {
        for index in &servers {
            self.crash_one(decider, &[Clean, LosesAll, LosesAll, Mixed], *index).await?;
        }
        Some(Undo::Boot(servers))
    }

    /// If the test forbids that, cuts the power of one server.
    pub(super) async fn cut_all_power(&self, decider: &Decider<'_>, fired: Option<Fired>) -> Option<()> {
        let cluster = decider.cluster();
        if !self.families.contains(&FaultFamily::Crash) || cluster.is_healed() {
            return Some(());
        }
        let mut servers = self.limits.servers(cluster);
        if self.limits.spares_majorities && !servers.is_empty() {
            servers = vec![focus(decider, &servers, fired)?];
        }
        self.cut_power(decider, fired, &servers, &self.short_downtime()).await
    }

    /// Kills the process of `node`, whose page cache survives, and boots it again.
    pub(super) async fn kill(&self, decider: &Decider<'_>, node: NodeId) -> Option<()> {
        let mut servers = self.limits.servers(decider.cluster());
        servers.retain(|index| {
            decider.cluster().node(*index) == node && self.families.contains(&FaultFamily::Crash)
        });
        self.crash(decider, &[Clean], &servers, &self.short_downtime()).await
    }

    pub(super) async fn cut_power(
        &self,
        decider: &Decider<'_>,
        fired: Option<Fired>,
        servers: &[usize],
        downtime: &Range<Duration>,
    ) -> Option<()> {
        // An early confirmation shows if the write is lost. A weak recovery shows if only a part of it is.
        let kinds: &[CrashKind] = match fired.map(|fired| fired.source) {
            Some(Source::Unsynced(Risk::Confirmation)) => {
                &[LosesAll, LosesAll, LosesAll, LosesAll, LosesAll, Mixed, Torn]
            }
            _ => &[LosesAll, Mixed, Torn],
        };
        self.crash(decider, kinds, servers, downtime).await
    }

    /// Crashes the servers at one instant, each in one of the ways in `kinds`. Each boots again after its own time.
    pub(super) async fn crash(
        &self,
        decider: &Decider<'_>,
        kinds: &[CrashKind],
        servers: &[usize],
        downtime: &Range<Duration>,
    ) -> Option<()> {
        let cluster = decider.cluster();
        let mut boots = Vec::new();
        for index in servers.iter().copied().filter(|index| self.limits.allows_outage(cluster, *index)) {
            let undo = self.crash_one(decider, kinds, index).await?;
            boots.push((decider.duration(downtime)?, index, undo));
        }
        boots.sort_by_key(|(after, index, _)| (*after, *index));
        let mut waited = Duration::ZERO;
        for (after, _, undo) in boots {
            undo.after(cluster, after - waited).await?;
            waited = after;
        }
        Some(())
    }

    async fn crash_one(&self, decider: &Decider<'_>, kinds: &[CrashKind], index: usize) -> Option<Undo> {
        let kind = if self.has_given_disks { None } else { Some(kinds[decider.index(kinds.len())?]) };
        apply(decider.cluster(), Fault::Crash(&[index], kind)).await
    }

    /// Shuts down and boots each server in turn.
    pub(super) async fn restart_each(&self, decider: &Decider<'_>, servers: &[usize]) -> Option<()> {
        let cluster = decider.cluster();
        let grace = decider.within(&self.limits.attrition.grace)?;
        let downtime = decider.duration(&self.short_downtime())?;
        let gap = decider.duration(&(self.duration / 1_000..self.duration / 8))?;
        for index in servers.iter().copied().filter(|index| self.limits.allows_outage(cluster, *index)) {
            apply(cluster, Fault::ShutDown(&[index], grace)).await?.after(cluster, downtime).await?;
            cluster.faults_go_on_after(gap).await.then_some(())?;
        }
        Some(())
    }

    fn long_time(&self) -> Range<Duration> {
        self.duration / 8..self.duration / 4 * 3
    }

    pub(super) fn short_downtime(&self) -> Range<Duration> {
        let recovery = &self.limits.attrition.recovery;
        if *recovery == Attrition::default().recovery { DOWNTIME } else { recovery.clone() }
    }
}

/// The server of the event `fired`, or else the one that clients use, or else any of `servers`.
pub(super) fn focus(decider: &Decider<'_>, servers: &[usize], fired: Option<Fired>) -> Option<usize> {
    let cluster = decider.cluster();
    let drawn = servers[decider.index(servers.len())?];
    let last_answerer = cluster.world()?.shared.core.borrow().kernel.progress.last_answerer;
    let focus = fired.map(|fired| fired.node).or(last_answerer).and_then(|node| cluster.index_of_node(node));
    Some(focus.filter(|index| servers.contains(index)).unwrap_or(drawn))
}

/// Separates the servers at `indices` from the others for `time`.
pub(super) async fn partition(decider: &Decider<'_>, indices: &[usize], time: Duration) -> Option<()> {
    let cluster = decider.cluster();
    let mut side: Vec<NodeId> = indices.iter().map(|index| cluster.node(*index)).collect();
    let others = |role| nodes_with(cluster, role).into_iter().filter(|node| !side.contains(node));
    let servers: Vec<NodeId> = others(Role::Server).collect();
    let clients: Vec<NodeId> = others(Role::Client).collect();
    let partition = match decider.index(6)? {
        // Clients reach both sides, so each side can accept writes.
        0..=2 if !servers.is_empty() => Partition::Between(side, servers),
        3 => {
            for client in clients {
                side.extend((decider.index(2)? == 1).then_some(client));
            }
            Partition::Side(side)
        }
        4 => [Partition::SendFrom(side[0]), Partition::ReceiveTo(side[0])][decider.index(2)?].clone(),
        _ => Partition::Side(side),
    };
    apply(cluster, Fault::Partition(&partition, Some(time))).await?.after(cluster, time).await
}

pub(super) fn nodes_with(cluster: &Cluster, role: Role) -> Vec<NodeId> {
    (0..cluster.len())
        .filter(|index| cluster.peer(*index).role == role)
        .map(|index| cluster.node(index))
        .collect()
}

/// The kinds with their families, each as often as it is drawn.
const KINDS: [(Kind, FaultFamily); 8] = [
    (Kind::PowerCutOfAll, FaultFamily::Crash),
    (Kind::PowerCutOfAll, FaultFamily::Crash),
    (Kind::PowerCutOfMajority, FaultFamily::Crash),
    (Kind::LongDowntime, FaultFamily::Crash),
    (Kind::RollingRestart, FaultFamily::GracefulReboot),
    (Kind::LongPartition, FaultFamily::Partition),
    (Kind::LongPartition, FaultFamily::Partition),
    (Kind::LongPause, FaultFamily::Pause),
];
const DOWNTIME: Range<Duration> = Duration::from_millis(10)..Duration::from_secs(2);
