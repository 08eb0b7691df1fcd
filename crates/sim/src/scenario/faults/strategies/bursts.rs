//! Faults in bursts, with quiet times in which the system recovers and works.
//!
//! A real program needs dozens of disk calls to start, and seconds to elect a leader. Under constant faults it does no
//! work, so it has nothing to lose.
//!
//! The seed alone decides when each burst is due, and each has its own section of decisions. So shrinking can remove
//! one burst without moving the others.

use std::future::poll_fn;
use std::ops::Range;
use std::task::Poll;
use std::time::Duration;

use super::pace::Pace;
use crate::kernel::fault_arrivals::Spared;
use crate::kernel::triggers::{Arming, Fired, Risk};
use crate::random::choice::Chance;
use crate::scenario::faults::attrition::Limits;
use crate::scenario::faults::decider::Decider;
use crate::scenario::faults::driver::{Driver, Site};
use crate::scenario::faults::events::EventFaults;
use crate::scenario::faults::outage::Outages;
use crate::scenario::race::race;
use crate::world::{SimWorld, enter};

/// The bursts of one run, and the faults that they can have.
#[derive(Debug)]
pub(crate) struct Bursts {
    pub(crate) pace: Pace,
    /// The models whose faults stop between bursts.
    pub(crate) spared: Spared,
    /// The latency of all messages during a burst, if the network is slow then.
    pub(crate) latency: Option<Range<Duration>>,
    pub(crate) attrition: Option<Limits>,
    pub(crate) events: Option<EventFaults>,
    pub(crate) outages: Option<Outages>,
    /// See [`Progress::is_eager`](crate::kernel::progress::Progress::is_eager).
    pub(crate) is_eager: bool,
    /// The chance that the last burst is a power cut, if there are outages.
    pub(crate) last_cut_chance: Chance,
    /// Whether an outage can be that of a disk.
    pub(crate) has_disk_hangs: bool,
}

impl Bursts {
    /// Starts to count the events at which a burst can aim.
    pub(super) fn prepare(&mut self, world: &SimWorld) {
        if let Some(events) = &mut self.events {
            events.count_events(world);
        }
        enter(world.shared.id, |core| core.kernel.progress.is_eager = self.is_eager);
    }

    pub(super) async fn run(&self, driver: &Driver) -> Option<()> {
        let pace = self.pace;
        let schedule = driver.decider(Site::Schedule);
        let last_due = pace.last_due(&schedule)?;
        let mut due = pace.first_due(&schedule)?;
        let mut quiet_until = Duration::ZERO;
        let mut section = 1;
        while due < last_due {
            let window = pace.window(&schedule)?;
            // A system that has not recovered from the last burst skips this one.
            if due >= quiet_until {
                driver.begin_section(section)?;
                let fired = self.wait_for_burst(driver, quiet_until, due).await?;
                let began_at = driver.now()?;
                driver.begin_section(section + 1)?;
                (driver.on_burst)(section + 1);
                if self.burst(driver, window, fired).await? {
                    let length = driver.now()?.saturating_sub(began_at);
                    self.wait_for_progress(driver, last_due).await?;
                    quiet_until = driver.now()?.saturating_add(pace.quiet_after(length));
                }
            }
            due = due.saturating_add(pace.gap(&schedule)?);
            section += 2;
        }
        driver.sleep_until(last_due).await?;
        driver.begin_section(section)?;
        (driver.on_burst)(section);
        self.last_burst(driver, pace.window(&schedule)?).await
    }

    /// Healing ends this burst, so it costs almost no work. It also meets the most state. So in a data centre, it is
    /// mostly a power cut of all servers, at a moment when one of them has an unsynced write.
    async fn last_burst(&self, driver: &Driver, window: Duration) -> Option<()> {
        let decider = driver.decider(Site::LastPowerCut);
        let Some(outages) = &self.outages else { return self.burst(driver, window, None).await.map(drop) };
        if !decider.happens(self.last_cut_chance)? {
            return self.burst(driver, window, None).await.map(drop);
        }
        let left = self.pace.duration().saturating_sub(driver.now()?);
        outages.cut_all_power(&decider, driver.next_unsynced_write(left / 8 * 7).await).await
    }

    /// Waits until a burst is `due`. After `quiet_until`, a rare event can end the wait early, and is then returned.
    async fn wait_for_burst(
        &self,
        driver: &Driver,
        quiet_until: Duration,
        due: Duration,
    ) -> Option<Option<Fired>> {
        let pace = self.pace;
        if pace.hits_rare_events() && self.events.is_some() {
            driver.sleep_until(quiet_until.max(pace.quiet_after(Duration::ZERO)).min(due)).await?;
            if let Some(fired) = driver.next_event(Arming::Rare, due).await {
                return Some(Some(fired));
            }
        }
        driver.sleep_until(due).await.map(|()| None)
    }

    /// Runs one burst, until all servers are back. `fired` is the event that began it. Returns whether it happened.
    async fn burst(&self, driver: &Driver, window: Duration, mut fired: Option<Fired>) -> Option<bool> {
        if !driver.decider(Site::Burst).happens(Chance::ALWAYS)? {
            return Some(false);
        }
        let ends_at = driver.now()?.saturating_add(window);
        if self.kill_in_first_start(driver, ends_at).await? {
            return Some(true);
        }
        let outage = driver.decider(Site::Outage);
        if let Some(outages) = &self.outages
            && outage.happens(Chance::one_in(1, 2))?
        {
            if fired.is_none() {
                fired = match outage.index(3)? {
                    0 => None,
                    1 => driver.next_unsynced_write(window).await,
                    _ => driver.next_event(Arming::Burst { rarity: Self::rarity(driver)? }, ends_at).await,
                };
            }
            let hang = driver.decider(Site::DiskHang);
            if self.has_disk_hangs && hang.happens(Chance::one_in(1, 8))? {
                // An operation that waits for the disk would outlast the faults.
                outages.hang_disk(&hang, fired, self.pace.duration().saturating_sub(driver.now()?)).await?;
            } else {
                outages.inject(&outage, fired).await?;
            }
            return Some(true);
        }
        self.open(driver)?;
        let hits = self.hit_events(driver, window, fired).await?;
        if driver.decider(Site::Attrition).happens(Chance::one_in(1, if hits == 0 { 1 } else { 4 }))? {
            self.hit_servers(driver).await;
        }
        driver.sleep_until(ends_at).await?;
        self.close(driver)?;
        Some(true)
    }

    /// In half of a data centre's bursts that hit the setup, kills a process at one of its first syncs. The next boot
    /// finds files that look complete, and may never sync them. Returns whether this burst was of that kind.
    async fn kill_in_first_start(&self, driver: &Driver, until: Duration) -> Option<bool> {
        let decider = driver.decider(Site::FirstKill);
        let is_first = self.pace.hits_setup() && driver.now()?.is_zero();
        let Some(outages) = self.outages.as_ref().filter(|_| is_first) else { return Some(false) };
        if !decider.happens(Chance::one_in(1, 2))? {
            return Some(false);
        }
        for _ in 0..decider.index(SYNCS_SKIPPED_MAX + 1)? {
            driver.next_event(Arming::Unsynced(Risk::Sync), until).await;
        }
        if let Some(fired) = driver.next_event(Arming::Unsynced(Risk::Sync), until).await {
            outages.kill(&decider, fired.node).await?;
        }
        Some(true)
    }

    /// Injects one to three faults at events, one after the other. So a later one can hit the recovery from an earlier
    /// one. Returns their number.
    async fn hit_events(&self, driver: &Driver, window: Duration, mut fired: Option<Fired>) -> Option<usize> {
        let Some(events) = &self.events else { return Some(0) };
        let decider = driver.decider(Site::Burst);
        let hits_max = 1 + decider.index(HITS_MAX)?;
        let mut rarity = Self::rarity(driver)?;
        let mut ends_at = driver.now()?.saturating_add(window);
        if fired.is_none() && events.has_crashes() && decider.happens(Chance::one_in(1, 4))? {
            fired = driver.next_unsynced_write(window / 2).await;
        }
        let mut hits = 0;
        while hits < hits_max {
            if fired.is_none() {
                fired = driver.next_event(Arming::Burst { rarity }, ends_at).await;
            }
            let Some(event) = fired.take() else { break };
            if events.inject(&driver.cluster, event).await.is_some() {
                hits += 1;
                rarity = START_RARITIES[decider.index(START_RARITIES.len())?];
                ends_at = driver.now()?.saturating_add(window);
            }
        }
        Some(hits)
    }

    /// Hits a random server, whatever it does. Without outages, hits up to three in a row: a bug can need a fault on each
    /// replica before any has caught up.
    async fn hit_servers(&self, driver: &Driver) -> Option<()> {
        let limits = self.attrition.as_ref()?;
        let decider = driver.decider(Site::Attrition);
        let servers = limits.servers(&driver.cluster);
        let hits_max = if self.outages.is_some() { 1 } else { HITS_MAX };
        let first = decider.index(servers.len())?;
        for index in servers.iter().cycle().skip(first).take(hits_max.min(servers.len())) {
            if driver.cluster.is_healed() {
                break;
            }
            limits.hit(&decider, *index, Decider::duration).await?;
        }
        Some(())
    }

    /// The rarity of disk calls for the first fault of a burst. At time 0, the servers are starting.
    fn rarity(driver: &Driver) -> Option<u32> {
        if !driver.now()?.is_zero() {
            return Some(RARITY);
        }
        Some(START_RARITIES[driver.decider(Site::Burst).index(START_RARITIES.len())?])
    }

    /// If the test marks its progress, waits for the next mark, at most until `until`. A system that stays stuck is hit
    /// again after a while.
    async fn wait_for_progress(&self, driver: &Driver, until: Duration) -> Option<()> {
        let Some(before) = driver.with_state(|core| core.kernel.progress.last_mark)? else { return Some(()) };
        let world = driver.cluster.world()?.shared.id;
        let marked = poll_fn(|cx| {
            let waker = cx.waker().clone();
            enter(world, |core| {
                let replaced = core.kernel.progress.waker.replace(waker);
                core.kernel.discard(replaced);
                if core.kernel.progress.last_mark == Some(before) { Poll::Pending } else { Poll::Ready(()) }
            })
        });
        let until = until.min(driver.now()?.saturating_add(self.pace.recovery_max()));
        race(marked, driver.sleep_until(until)).await;
        Some(())
    }

    /// Lets the faults of the network, the timers and the disks act.
    fn open(&self, driver: &Driver) -> Option<()> {
        driver.with_state(|core| {
            core.kernel.spared = Spared::default();
            if let Some(latency) = &self.latency
                && !core.kernel.choices.are_faults_stopped()
            {
                core.network.slow_down(&mut core.kernel, latency, "this burst of faults ends");
            }
        })
    }

    fn close(&self, driver: &Driver) -> Option<()> {
        driver.with_state(|core| {
            core.kernel.spared = self.spared;
            if self.latency.is_some() {
                core.network.end_slow_down();
            }
        })
    }
}

const HITS_MAX: usize = 3;
/// Half of all syncs are events, so this covers about the first ten.
const SYNCS_SKIPPED_MAX: usize = 3;
/// While servers work, a fault hits one of their next few disk calls.
const RARITY: u32 = 3;
/// While they start, it can be deep in a long recovery.
const START_RARITIES: [u32; 5] = [2, 3, 8, 20, 40];
