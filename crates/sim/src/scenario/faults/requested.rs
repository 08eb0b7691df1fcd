//! A wrong clock and a DNS outage. A test must request them, and they act beside the strategy of a run.
//!
//! Each makes its decisions when faults begin, so that removing a burst does not renumber them.

use std::ops::Range;
use std::time::Duration;

use super::attrition::Limits;
use super::chaos::Chaos;
use super::driver::{Driver, Site};
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::incident::Happened;
use crate::net::DnsOutage;
use crate::random::choice::Chance;
use crate::scenario::cluster::Cluster;
use crate::world::{SimWorld, WorldState, enter};

impl Chaos {
    /// Starts one task for each requested fault.
    pub(super) fn start_requested(&self, world: &SimWorld, cluster: &Cluster) {
        let driver = || Driver {
            cluster: cluster.clone(),
            began_at: world.now(),
            duration: self.duration,
            on_burst: Box::new(drop),
        };
        if let Some(attrition) = self.attrition.clone().filter(|_| self.requests(FaultFamily::WrongClock)) {
            let (driver, limits) = (driver(), self.limits(attrition));
            drop(world.spawn(None, "wrong clock", async move { driver.set_wrong_clock(&limits).await }));
        }
        if self.requests(FaultFamily::SlowDns) {
            let driver = driver();
            drop(world.spawn(None, "DNS outage", async move { driver.disrupt_dns().await }));
        }
    }
}

impl Driver {
    async fn set_wrong_clock(&self, limits: &Limits) -> Option<()> {
        let (decider, servers) = (self.decider(Site::WrongClock), limits.servers(&self.cluster));
        let due = decider.seeded(&(self.duration / 16..self.duration / 2))?;
        decider.happens(SHARE)?.then_some(())?;
        let index = *servers.get(decider.index(servers.len())?)?;
        let (error, is_behind) = (decider.duration(&CLOCK_ERROR)?, decider.index(2)? == 1);
        let is_brief = decider.index(2)? == 1;
        let moment = decider.duration(&MOMENT)?;
        self.sleep_until(due).await.filter(|()| !self.cluster.refuses_faults())?;
        let (node, nanos) = (self.cluster.node(index), i64::try_from(error.as_nanos()).ok()?);
        self.with_state(|core| {
            core.clocks.set_wrong(node, if is_behind { -nanos } else { nanos });
            core.kernel.fault(FaultFamily::WrongClock, Some(node), || {
                let direction = if is_behind { "behind" } else { "ahead" };
                let time = if is_brief { format!("{moment:.1?}") } else { "good".to_owned() };
                format!("{} {direction}, for {time}", in_large_units(error))
            });
        })?;
        is_brief.then_some(())?;
        // The end of the faults also ends the moment.
        self.cluster.faults_go_on_after(moment).await;
        enter(self.cluster.world()?.shared.id, |core| core.clocks.set_wrong(node, 0));
        Some(())
    }

    async fn disrupt_dns(&self) -> Option<()> {
        let decider = self.decider(Site::DnsOutage);
        let due = decider.seeded(&(Duration::ZERO..self.duration / 2))?;
        decider.happens(SHARE)?.then_some(())?;
        let delay = decider.within(&LOOKUP_TIME)?;
        let (delay, fails) =
            [(delay, false), (delay, false), (Duration::ZERO, true), (delay, true)][decider.index(4)?];
        let time = decider.within(&(self.duration / 4..self.duration))?;
        self.sleep_until(due).await?;
        let outage = DnsOutage { delay, fails, spares_clients: false };
        self.with_state(|core| {
            core.network.dns_outage = Some(outage);
            narrate(core, format!("a DNS outage begins: each lookup {}", outage.text()));
        })?;
        self.sleep_until(due + time).await?;
        self.with_state(|core| {
            core.network.dns_outage = None;
            narrate(core, "the DNS outage ends".to_owned());
        })
    }
}

pub(super) fn narrate(core: &mut WorldState, text: String) {
    core.kernel.incident(None, || Happened::Operated(text));
}

fn in_large_units(time: Duration) -> String {
    let hours = time.as_secs_f64() / 3600.0;
    match hours {
        ..48.0 => format!("{hours:.1} hours"),
        ..17_520.0 => format!("{:.1} days", hours / 24.0),
        _ => format!("{:.1} years", hours / 8_760.0),
    }
}

/// The share of the runs that have each fault.
const SHARE: Chance = Chance::one_in(1, 2);
/// From a wrong time zone to 15 years, which is beyond the end of a 32-bit `time_t`.
const CLOCK_ERROR: Range<Duration> = Duration::from_hours(1)..Duration::from_hours(15 * 8_760);
const MOMENT: Range<Duration> = Duration::from_millis(100)..Duration::from_millis(6_400);
/// This has the 5 s after which most resolvers ask again.
const LOOKUP_TIME: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(8);
