//! One fault of a minority, or a slow world, that lasts until the faults end. All other strategies heal their faults
//! before anything asks for progress, so only this one finds a system that stalls beside a faulty server.

pub(crate) mod condition;
mod judge;

use std::time::Duration;

use self::condition::{Aim, Condition, Trouble};
pub(crate) use self::judge::CHECK;
use crate::disk::CrashKind;
use crate::kernel::NodeId;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::incident::Happened;
use crate::kernel::triggers::Arming;
use crate::net::{DnsOutage, Partition};
use crate::random::choice::Chance;
use crate::scenario::faults::apply::{Fault, apply};
use crate::scenario::faults::attrition::Limits;
use crate::scenario::faults::driver::{Driver, Site};
use crate::scenario::faults::outage::focus;
use crate::scenario::faults::requested::narrate;

#[derive(Debug)]
pub(crate) struct Lasting {
    pub(crate) limits: Limits,
    /// Any server of the cluster.
    pub(crate) target: NodeId,
    pub(crate) condition: Condition,
    /// The time of the faults in an ordinary run. A long run has the same course until that one ends its fault.
    pub(crate) usual_time: Duration,
    /// In bytes per second, for [`Trouble::NarrowLinks`].
    pub(crate) bandwidth: Option<u64>,
    /// Whether a report can list the tasks. Those of executables say nothing.
    pub(crate) shows_tasks: bool,
}

/// A condition that has begun.
struct Begun {
    /// The indices of the faulty servers. Empty in a slow world.
    faulty: Vec<usize>,
    /// Completes "while ..".
    text: String,
}

impl Lasting {
    pub(super) async fn run(&self, driver: &Driver) -> Option<()> {
        let servers = self.limits.cluster_of(&driver.cluster, self.target)?;
        driver.watch_for_leader(&servers)?;
        driver.with_state(|core| core.kernel.progress.duties.is_learning = true)?;
        let due = driver.decider(Site::Schedule).seeded(&(self.usual_time / 6..self.usual_time / 4))?;
        driver.begins_fault(1, due).await?.then_some(())?;
        driver.with_state(|core| {
            core.kernel.progress.duties.stop_learning(core.kernel.now.since_start(), due);
        })?;
        let begun = match self.condition.trouble {
            Trouble::SlowDns => slow_dns(driver)?,
            trouble if trouble.is_slow() => self.slow_down(driver)?,
            _ => self.hit(driver, &servers).await?,
        };
        driver.with_state(|core| core.kernel.progress.duties.since = Some(core.kernel.now.since_start()))?;
        self.judge(driver, &begun).await
    }

    fn slow_down(&self, driver: &Driver) -> Option<Begun> {
        let (round_trip, sync) = match self.condition.trouble {
            Trouble::SlowLinks => (ROUND_TRIP_MAX, Duration::ZERO),
            Trouble::SlowSyncs => (Duration::ZERO, SYNC_MAX),
            Trouble::SlowBoth => {
                let tenths = 1 + u32::try_from(driver.decider(Site::Outage).index(9)?).ok()?;
                (ROUND_TRIP_MAX / 10 * tenths, SYNC_MAX / 10 * (10 - tenths))
            }
            _ => (Duration::ZERO, Duration::ZERO),
        };
        let parts = [
            (!round_trip.is_zero()).then(|| format!("round trips between servers take {round_trip:?}")),
            self.bandwidth.map(|it| format!("links between servers carry {} Mbit/s", it / 125_000)),
            (!sync.is_zero()).then(|| format!("syncs take {sync:?}")),
        ];
        let text = parts.into_iter().flatten().collect::<Vec<_>>().join(" and ");
        self.slow_links(driver, round_trip, self.bandwidth)?;
        driver.with_state(|core| {
            for index in self.limits.servers(&driver.cluster) {
                core.disks.slow_syncs(driver.cluster.node(index), sync);
            }
            let has_only_syncs = self.condition.trouble == Trouble::SlowSyncs;
            let family = if has_only_syncs { FaultFamily::DiskThrottle } else { FaultFamily::SlowLink };
            core.kernel.fault(family, None, || format!("from now on, {text}"));
        })?;
        Some(Begun { faulty: Vec::new(), text })
    }

    /// Slows the links between servers that may be replicas: those of one kind, and those that both store data. An
    /// application can rightly need its database nearby.
    fn slow_links(&self, driver: &Driver, round_trip: Duration, bandwidth: Option<u64>) -> Option<()> {
        let (cluster, servers) = (&driver.cluster, self.limits.servers(&driver.cluster));
        driver.with_state(|core| {
            for (from, to) in servers.iter().flat_map(|from| servers.iter().map(move |to| (*from, *to))) {
                let nodes = [from, to].map(|index| cluster.node(index));
                let both_store = nodes.iter().all(|node| core.kernel.progress.sync_count(*node) > 0);
                if from != to && (both_store || cluster.are_alike(from, to)) {
                    core.network.delay_link(nodes, round_trip / 2, bandwidth);
                }
            }
        })
    }

    async fn hit(&self, driver: &Driver, servers: &[usize]) -> Option<Begun> {
        let (cluster, decider) = (&driver.cluster, &driver.decider(Site::Outage));
        let first = self.choose(driver, servers).await?;
        let count = 1 + decider.index(cluster.survives(first))?;
        let others = servers.iter().copied().filter(|it| *it != first);
        let faulty: Vec<usize> = [first].into_iter().chain(others).take(count).collect();
        let mut sentences = Vec::new();
        for index in faulty.iter().copied() {
            self.limits.allows_outage(cluster, index).then_some(())?;
            let (node, name) = (cluster.node(index), &cluster.peer(index).name);
            let (fault, text) = match self.condition.trouble {
                Trouble::Dead => {
                    let peers: Vec<NodeId> = servers.iter().map(|it| cluster.node(*it)).collect();
                    driver.with_state(|core| core.network.fall_silent(&mut core.kernel, node, &peers))?;
                    (Fault::Crash(&[index], Some(CrashKind::Clean)), format!("{name} is dead and silent"))
                }
                Trouble::Deaf => {
                    (Fault::Partition(&Partition::ReceiveTo(node), None), format!("{name} receives nothing"))
                }
                Trouble::Mute => {
                    (Fault::Partition(&Partition::SendFrom(node), None), format!("{name} cannot send"))
                }
                Trouble::Paused => (Fault::Pause(&[index]), format!("{name} is paused")),
                _ => {
                    let left = driver.duration.saturating_sub(driver.now()?);
                    (Fault::HangDisk(index, left), format!("the disk of {name} hangs"))
                }
            };
            apply(cluster, fault).await?;
            sentences.push(text);
        }
        // The delay before a reply must not last, or a control would also cure a system that needs a fast network.
        driver.with_state(|core| core.network.end_slow_down())?;
        Some(Begun { faulty, text: sentences.join(" and ") })
    }

    /// Waits for the moment of the fault, and returns its server.
    async fn choose(&self, driver: &Driver, servers: &[usize]) -> Option<usize> {
        let (cluster, decider) = (&driver.cluster, &driver.decider(Site::Outage));
        let leader = driver.leader(servers).or_else(|| focus(decider, servers, None))?;
        let followers: Vec<usize> = servers.iter().copied().filter(|it| *it != leader).collect();
        let follower = followers.get(decider.index(followers.len())?).copied().unwrap_or(leader);
        match self.condition.aim {
            Aim::Leader => Some(leader),
            Aim::Follower => Some(follower),
            Aim::Return if !driver.with_state(|core| core.kernel.allows(FaultFamily::Partition))? => {
                Some(follower)
            }
            Aim::Return => {
                let partition = Partition::Isolate(cluster.node(follower));
                apply(cluster, Fault::Partition(&partition, None))
                    .await?
                    .after(cluster, self.usual_time / 6)
                    .await?;
                driver.next_event(Arming::NextCall(cluster.node(follower)), driver.now()? + EVENT_WAIT).await;
                Some(follower)
            }
            Aim::Reply => {
                // On a fast network, the other servers know the outcome before the client does.
                if decider.happens(Chance::one_in(3, 4))? {
                    self.slow_links(driver, REPLY_ROUND_TRIP, None)?;
                    let text =
                        format!("until the fault, round trips between servers take {REPLY_ROUND_TRIP:?}");
                    driver.with_state(|core| core.kernel.incident(None, || Happened::Operated(text)))?;
                }
                let fired = match driver
                    .next_event(Arming::Answer { is_rare: true }, self.usual_time / 8 * 5)
                    .await
                {
                    None => {
                        driver.next_event(Arming::Answer { is_rare: false }, driver.now()? + EVENT_WAIT).await
                    }
                    fired => fired,
                };
                let index = fired.and_then(|fired| cluster.index_of_node(fired.node));
                Some(index.filter(|it| servers.contains(it)).unwrap_or(leader))
            }
        }
    }
}

/// A server looks up a name only when it connects, so this also resets the connections between servers.
fn slow_dns(driver: &Driver) -> Option<Begun> {
    let outage = DnsOutage { delay: LOOKUP_TIME, fails: false, spares_clients: true };
    let text = format!("each DNS lookup of a server {}", outage.text());
    driver.with_state(|core| {
        core.network.dns_outage = Some(outage);
        core.network.reset_between_servers(&mut core.kernel);
        narrate(core, format!("the connections between servers are reset, and from now on, {text}"));
    })?;
    Some(Begun { faulty: Vec::new(), text })
}

/// Below the 5 s after which most resolvers give up an attempt, so that each lookup succeeds.
const LOOKUP_TIME: Duration = Duration::from_secs(4);
/// Two data centres on different continents.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(300);
/// A busy hard disk, or a throttled volume.
const SYNC_MAX: Duration = Duration::from_millis(200);
const REPLY_ROUND_TRIP: Duration = Duration::from_millis(30);
const EVENT_WAIT: Duration = Duration::from_millis(500);
