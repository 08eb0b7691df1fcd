//! The clock, the events and the decisions of the task that runs a strategy.

use std::time::Duration;

use super::decider::Decider;
use super::events::next_fired;
use crate::kernel::triggers::{Arming, Fired, Risk};
use crate::random::choice::{Chance, ChoiceFamily};
use crate::scenario::cluster::Cluster;
use crate::scenario::race::{Either, race};
use crate::world::{WorldState, enter};

/// Its methods return `None` if faults are healed, or if the world has ended.
pub(super) struct Driver {
    pub(super) cluster: Cluster,
    pub(super) began_at: Duration,
    /// How long faults act.
    pub(super) duration: Duration,
    /// Gets the section of each burst, before its first decision.
    pub(super) on_burst: Box<dyn Fn(u64)>,
}

/// The subjects of the driver's decisions.
#[derive(Clone, Copy)]
pub(crate) enum Site {
    Schedule,
    Burst,
    Outage,
    Attrition,
    LastPowerCut,
    FirstKill,
    DiskHang,
    WrongClock,
    DnsOutage,
}

impl Driver {
    /// Waits until a fault is `due`, and begins its section. Returns whether it happens, so that shrinking can remove it.
    pub(super) async fn begins_fault(&self, section: u64, due: Duration) -> Option<bool> {
        if due > self.now()? {
            self.sleep_until(due).await?;
        }
        self.begin_section(section)?;
        (self.on_burst)(section);
        self.decider(Site::Burst).happens(Chance::ALWAYS)
    }

    /// Waits for a server that confirms work while it has an unsynced write. After half of `limit`, waits for a sync.
    pub(super) async fn next_unsynced_write(&self, limit: Duration) -> Option<Fired> {
        let began_at = self.now()?;
        match self.next_event(Arming::Unsynced(Risk::Confirmation), began_at.saturating_add(limit / 2)).await
        {
            None => self.next_event(Arming::Unsynced(Risk::Sync), began_at.saturating_add(limit)).await,
            fired => fired,
        }
    }

    /// Waits for an event that triggers a fault. Returns `None` if there is none before `until`.
    pub(super) async fn next_event(&self, arming: Arming, until: Duration) -> Option<Fired> {
        self.with_state(|core| core.kernel.triggers.arm(arming))?;
        let world = self.cluster.world()?.shared.id;
        let raced = race(next_fired(world), self.sleep_until(until)).await;
        self.with_state(|core| core.kernel.triggers.arm(Arming::Off))?;
        if let Either::First(fired) = raced { Some(fired) } else { None }
    }

    pub(super) fn decider(&self, site: Site) -> Decider<'_> {
        // Lower sites belong to the attrition of single members. Rounding keeps these if shrinking removes a member.
        let first = u32::try_from(self.cluster.len().next_multiple_of(64)).expect("members must fit a `u32`");
        Decider::new(&self.cluster, ChoiceFamily::Node, first + site as u32)
    }

    pub(super) fn begin_section(&self, section: u64) -> Option<()> {
        self.with_state(|core| core.kernel.choices.begin_section(section))
    }

    pub(super) fn with_state<T>(&self, body: impl FnOnce(&mut WorldState) -> T) -> Option<T> {
        let world = self.cluster.world().filter(|_| !self.cluster.is_healed())?;
        Some(enter(world.shared.id, body))
    }

    /// The time since faults began.
    pub(super) fn now(&self) -> Option<Duration> {
        self.with_state(|core| core.kernel.now.since_start().saturating_sub(self.began_at))
    }

    pub(super) async fn sleep_until(&self, time: Duration) -> Option<()> {
        self.cluster.faults_go_on_after(time.saturating_sub(self.now()?)).await.then_some(())
    }
}
