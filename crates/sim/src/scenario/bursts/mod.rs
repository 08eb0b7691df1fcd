//! Faults in bursts, with quiet times in which the system recovers and works.
//!
//! A real program needs dozens of disk calls to start, and seconds to elect a leader. Under constant faults it does no
//! work, so it has nothing to lose.
//!
//! The seed alone decides when each burst is due, and each has its own section of decisions. So shrinking can remove
//! one burst without moving the others.
//!
//! Some runs have a [`Sequence`] of faults instead.

mod aim;
mod chain;
mod outage;
mod pace;
mod stall_crash;

use std::future::poll_fn;
use std::ops::Range;
use std::task::Poll;
use std::time::Duration;

use crate::kernel::fault_arrivals::Spared;
use crate::kernel::triggers::{Arming, Fired, Risk};
use crate::random::choice::{Chance, ChoiceFamily};
use crate::scenario::attrition::Limits;
use crate::scenario::cluster::Cluster;
use crate::scenario::decider::Decider;
use crate::scenario::event_faults::{EventFaults, next_fired};
use crate::scenario::race::{Either, race};
use crate::world::nodes::code_sites::StallCrashes;
use crate::world::{SimWorld, WorldState, enter};

pub(crate) use chain::Chain;
pub(crate) use outage::Outages;
pub(crate) use pace::Pace;
pub(super) use pace::RECOVERY_MIN;

/// The bursts of one run, and the faults that they can have.
#[derive(Debug)]
pub(crate) struct Bursts {
    pub(super) pace: Pace,
    /// The models whose faults stop between bursts.
    pub(super) spared: Spared,
    /// The latency of all messages during a burst, if the network is slow then.
    pub(super) latency: Option<Range<Duration>>,
    pub(super) attrition: Option<Limits>,
    pub(super) events: Option<EventFaults>,
    pub(super) outages: Option<Outages>,
    /// See [`Progress::is_eager`](crate::kernel::progress::Progress::is_eager).
    pub(super) is_eager: bool,
    /// Whether an outage can be that of a disk.
    pub(super) has_disk_hangs: bool,
    pub(super) sequence: Option<Sequence>,
}

/// Faults that replace the bursts, because a bug can need one right after another.
#[derive(Debug)]
pub(crate) enum Sequence {
    Chain(Chain),
    StallCrashes(StallCrashes, Outages),
}

impl Bursts {
    /// Starts the task that injects the faults. It ends when faults are healed. `on_burst` gets the section of each burst,
    /// before its first decision.
    pub(crate) fn start(mut self, world: &SimWorld, cluster: &Cluster, on_burst: Box<dyn Fn(u64)>) {
        if let Some(events) = &mut self.events {
            events.count_events(world);
        }
        enter(world.shared.id, |core| {
            core.kernel.spared = self.spared;
            core.kernel.progress.is_eager = self.is_eager;
        });
        let driver = Driver { bursts: self, cluster: cluster.clone(), began_at: world.now(), on_burst };
        drop(world.spawn(None, "bursts of faults", async move {
            race(driver.cluster.healed(), driver.run()).await;
        }));
    }
}

/// Runs the bursts. Its methods return `None` if faults are healed, or if the world has ended.
struct Driver {
    bursts: Bursts,
    cluster: Cluster,
    began_at: Duration,
    on_burst: Box<dyn Fn(u64)>,
}

/// The subjects of the driver's decisions.
#[derive(Clone, Copy)]
enum Site {
    Schedule,
    Burst,
    Outage,
    Attrition,
    LastPowerCut,
    FirstKill,
    DiskHang,
}

impl Driver {
    async fn run(&self) -> Option<()> {
        match &self.bursts.sequence {
            None => self.run_bursts().await,
            Some(Sequence::Chain(chain)) => self.run_chain(chain).await,
            Some(Sequence::StallCrashes(_, outages)) => self.crash_after_stalls(outages).await,
        }
    }

    async fn run_bursts(&self) -> Option<()> {
        let pace = self.bursts.pace;
        let schedule = self.decider(Site::Schedule);
        let last_due = pace.last_due(&schedule)?;
        let mut due = pace.first_due(&schedule)?;
        let mut quiet_until = Duration::ZERO;
        let mut section = 1;
        while due < last_due {
            let window = pace.window(&schedule)?;
            // A system that has not recovered from the last burst skips this one.
            if due >= quiet_until {
                self.begin_section(section)?;
                let fired = self.wait_for_burst(quiet_until, due).await?;
                let began_at = self.now()?;
                self.begin_section(section + 1)?;
                (self.on_burst)(section + 1);
                if self.burst(window, fired).await? {
                    let length = self.now()?.saturating_sub(began_at);
                    self.wait_for_progress(last_due).await?;
                    quiet_until = self.now()?.saturating_add(pace.quiet_after(length));
                }
            }
            due = due.saturating_add(pace.gap(&schedule)?);
            section += 2;
        }
        self.sleep_until(last_due).await?;
        self.begin_section(section)?;
        (self.on_burst)(section);
        self.last_burst(pace.window(&schedule)?).await
    }

    /// Healing ends this burst, so it costs almost no work. It also meets the most state. So in a data centre, it is
    /// mostly a power cut of all servers, at a moment when one of them has an unsynced write.
    async fn last_burst(&self, window: Duration) -> Option<()> {
        let decider = self.decider(Site::LastPowerCut);
        let Some(outages) = &self.bursts.outages else { return self.burst(window, None).await.map(drop) };
        if !decider.happens(Chance::one_in(7, 8))? {
            return self.burst(window, None).await.map(drop);
        }
        let left = self.bursts.pace.duration().saturating_sub(self.now()?);
        outages.cut_all_power(&decider, self.next_unsynced_write(left / 8 * 7).await).await
    }

    /// Waits until a burst is `due`. After `quiet_until`, a rare event can end the wait early, and is then returned.
    async fn wait_for_burst(&self, quiet_until: Duration, due: Duration) -> Option<Option<Fired>> {
        let pace = self.bursts.pace;
        if pace.hits_rare_events() && self.bursts.events.is_some() {
            self.sleep_until(quiet_until.max(pace.quiet_after(Duration::ZERO)).min(due)).await?;
            if let Some(fired) = self.next_event(Arming::Rare, due).await {
                return Some(Some(fired));
            }
        }
        self.sleep_until(due).await.map(|()| None)
    }

    /// Runs one burst, until all servers are back. `fired` is the event that began it. Returns whether it happened.
    async fn burst(&self, window: Duration, mut fired: Option<Fired>) -> Option<bool> {
        if !self.decider(Site::Burst).happens(Chance::ALWAYS)? {
            return Some(false);
        }
        let ends_at = self.now()?.saturating_add(window);
        if self.kill_in_first_start(ends_at).await? {
            return Some(true);
        }
        let outage = self.decider(Site::Outage);
        if let Some(outages) = &self.bursts.outages
            && outage.happens(Chance::one_in(1, 2))?
        {
            if fired.is_none() {
                fired = match outage.index(3)? {
                    0 => None,
                    1 => self.next_unsynced_write(window).await,
                    _ => self.next_event(Arming::Burst { rarity: self.rarity()? }, ends_at).await,
                };
            }
            let hang = self.decider(Site::DiskHang);
            if self.bursts.has_disk_hangs && hang.happens(Chance::one_in(1, 8))? {
                // An operation that waits for the disk would outlast the faults.
                outages
                    .hang_disk(&hang, fired, self.bursts.pace.duration().saturating_sub(self.now()?))
                    .await?;
            } else {
                outages.inject(&outage, fired).await?;
            }
            return Some(true);
        }
        self.open()?;
        let hits = self.hit_events(window, fired).await?;
        if self.decider(Site::Attrition).happens(Chance::one_in(1, if hits == 0 { 1 } else { 4 }))? {
            self.hit_servers().await;
        }
        self.sleep_until(ends_at).await?;
        self.close()?;
        Some(true)
    }

    /// In half of a data centre's bursts that hit the setup, kills a process at one of its first syncs. The next boot
    /// finds files that look complete, and may never sync them. Returns whether this burst was of that kind.
    async fn kill_in_first_start(&self, until: Duration) -> Option<bool> {
        let decider = self.decider(Site::FirstKill);
        let is_first = self.bursts.pace.hits_setup() && self.now()?.is_zero();
        let Some(outages) = self.bursts.outages.as_ref().filter(|_| is_first) else { return Some(false) };
        if !decider.happens(Chance::one_in(1, 2))? {
            return Some(false);
        }
        for _ in 0..decider.index(SYNCS_SKIPPED_MAX + 1)? {
            self.next_event(Arming::Unsynced(Risk::Sync), until).await;
        }
        if let Some(fired) = self.next_event(Arming::Unsynced(Risk::Sync), until).await {
            outages.kill(&decider, fired.node).await?;
        }
        Some(true)
    }

    /// Injects one to three faults at events, one after the other. So a later one can hit the recovery from an earlier
    /// one. Returns their number.
    async fn hit_events(&self, window: Duration, mut fired: Option<Fired>) -> Option<usize> {
        let Some(events) = &self.bursts.events else { return Some(0) };
        let decider = self.decider(Site::Burst);
        let hits_max = 1 + decider.index(HITS_MAX)?;
        let mut rarity = self.rarity()?;
        let mut ends_at = self.now()?.saturating_add(window);
        if fired.is_none() && events.has_crashes() && decider.happens(Chance::one_in(1, 4))? {
            fired = self.next_unsynced_write(window / 2).await;
        }
        let mut hits = 0;
        while hits < hits_max {
            if fired.is_none() {
                fired = self.next_event(Arming::Burst { rarity }, ends_at).await;
            }
            let Some(event) = fired.take() else { break };
            if events.inject(&self.cluster, event).await.is_some() {
                hits += 1;
                rarity = START_RARITIES[decider.index(START_RARITIES.len())?];
                ends_at = self.now()?.saturating_add(window);
            }
        }
        Some(hits)
    }

    /// Hits a random server, whatever it does. Without outages, hits up to three in a row: a bug can need a fault on each
    /// replica before any has caught up.
    async fn hit_servers(&self) -> Option<()> {
        let limits = self.bursts.attrition.as_ref()?;
        let decider = self.decider(Site::Attrition);
        let servers = limits.servers(&self.cluster);
        let hits_max = if self.bursts.outages.is_some() { 1 } else { HITS_MAX };
        let first = decider.index(servers.len())?;
        for index in servers.iter().cycle().skip(first).take(hits_max.min(servers.len())) {
            if self.cluster.is_healed() {
                break;
            }
            limits.hit(&decider, *index, Decider::duration).await?;
        }
        Some(())
    }

    /// The rarity of disk calls for the first fault of a burst. At time 0, the servers are starting.
    fn rarity(&self) -> Option<u32> {
        if !self.now()?.is_zero() {
            return Some(RARITY);
        }
        Some(START_RARITIES[self.decider(Site::Burst).index(START_RARITIES.len())?])
    }

    /// Waits for a server that confirms work while it has an unsynced write. After half of `limit`, waits for a sync.
    async fn next_unsynced_write(&self, limit: Duration) -> Option<Fired> {
        let began_at = self.now()?;
        match self.next_event(Arming::Unsynced(Risk::Confirmation), began_at.saturating_add(limit / 2)).await
        {
            None => self.next_event(Arming::Unsynced(Risk::Sync), began_at.saturating_add(limit)).await,
            fired => fired,
        }
    }

    /// Waits for an event that triggers a fault. Returns `None` if there is none before `until`.
    async fn next_event(&self, arming: Arming, until: Duration) -> Option<Fired> {
        self.with_state(|core| core.kernel.triggers.arm(arming))?;
        let world = self.cluster.world()?.shared.id;
        let raced = race(next_fired(world), self.sleep_until(until)).await;
        self.with_state(|core| core.kernel.triggers.arm(Arming::Off))?;
        if let Either::First(fired) = raced { Some(fired) } else { None }
    }

    /// If the test marks its progress, waits for the next mark, at most until `until`. A system that stays stuck is hit
    /// again after a while.
    async fn wait_for_progress(&self, until: Duration) -> Option<()> {
        let Some(before) = self.with_state(|core| core.kernel.progress.last_mark)? else { return Some(()) };
        let world = self.cluster.world()?.shared.id;
        let marked = poll_fn(|cx| {
            let waker = cx.waker().clone();
            enter(world, |core| {
                let replaced = core.kernel.progress.waker.replace(waker);
                core.kernel.discard(replaced);
                if core.kernel.progress.last_mark == Some(before) { Poll::Pending } else { Poll::Ready(()) }
            })
        });
        let until = until.min(self.now()?.saturating_add(self.bursts.pace.recovery_max()));
        race(marked, self.sleep_until(until)).await;
        Some(())
    }

    /// Lets the faults of the network, the timers and the disks act.
    fn open(&self) -> Option<()> {
        self.with_state(|core| {
            core.kernel.spared = Spared::default();
            if let Some(latency) = &self.bursts.latency
                && !core.kernel.choices.are_faults_stopped()
            {
                core.network.slow_down(&mut core.kernel, latency, "this burst of faults ends");
            }
        })
    }

    fn close(&self) -> Option<()> {
        self.with_state(|core| {
            core.kernel.spared = self.bursts.spared;
            if self.bursts.latency.is_some() {
                core.network.end_slow_down();
            }
        })
    }

    fn decider(&self, site: Site) -> Decider<'_> {
        // Lower sites belong to the attrition of single members. Rounding keeps these if shrinking removes a member.
        let first = u32::try_from(self.cluster.len().next_multiple_of(64)).expect("members must fit a `u32`");
        Decider::new(&self.cluster, ChoiceFamily::Node, first + site as u32)
    }

    fn begin_section(&self, section: u64) -> Option<()> {
        self.with_state(|core| core.kernel.choices.begin_section(section))
    }

    fn with_state<T>(&self, body: impl FnOnce(&mut WorldState) -> T) -> Option<T> {
        let world = self.cluster.world().filter(|_| !self.cluster.is_healed())?;
        Some(enter(world.shared.id, body))
    }

    /// The time since faults began.
    fn now(&self) -> Option<Duration> {
        self.with_state(|core| core.kernel.now.since_start().saturating_sub(self.began_at))
    }

    async fn sleep_until(&self, time: Duration) -> Option<()> {
        self.cluster.faults_go_on_after(time.saturating_sub(self.now()?)).await.then_some(())
    }
}

const HITS_MAX: usize = 3;
/// Half of all syncs are events, so this covers about the first ten.
const SYNCS_SKIPPED_MAX: usize = 3;
/// While servers work, a fault hits one of their next few disk calls.
const RARITY: u32 = 3;
/// While they start, it can be deep in a long recovery.
const START_RARITIES: [u32; 5] = [2, 3, 8, 20, 40];
