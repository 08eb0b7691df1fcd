//! Injects crashes, pauses and partitions at the events that [`triggers`](crate::kernel::triggers) chooses.

use std::future::poll_fn;
use std::ops::Range;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use crate::kernel::NodeId;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::task_waker::WorldId;
use crate::kernel::triggers::{Arming, Fired, Rarities, Source, fault_site};
use crate::net::Partition;
use crate::random::choice::{Chance, ChoiceFamily, Choices};
use crate::random::setup_sites::EVENT_FAULTS;
use crate::scenario::cluster::Cluster;
use crate::scenario::faults::apply::{Fault, apply};
use crate::scenario::faults::attrition::{Attrition, Limits};
use crate::scenario::faults::decider::Decider;
use crate::scenario::race::{Either, race};
use crate::world::{SimWorld, enter};

/// The faults at events in one run.
#[derive(Clone, Debug)]
pub(crate) struct EventFaults {
    rarities: Rarities,
    /// The faults at sends and checks. Disk calls trigger only crashes.
    families: Vec<FaultFamily>,
    /// Whether a fault makes all events of its node rare again. Such a run repeats faults, but makes little progress.
    repeats: bool,
    /// See [`Triggers::is_calm`](crate::kernel::triggers::Triggers::is_calm).
    is_calm: bool,
    limits: Limits,
}

impl EventFaults {
    /// Draws the settings of a run, with the faults in `allowed`. Returns `None` if no event triggers a fault, which is
    /// the default outcome.
    pub(super) fn draw(choices: &mut Choices, allowed: &[FaultFamily], limits: &Limits) -> Option<Self> {
        let mut pick = |offset: u32, bound: usize| {
            usize::try_from(choices.pick(ChoiceFamily::Setup, EVENT_FAULTS + offset, bound as u64))
                .unwrap_or(0)
        };
        let mut rarities = Rarities::default();
        if allowed.contains(&FaultFamily::Crash) {
            rarities.disk = DISK_RARITIES[pick(0, DISK_RARITIES.len())];
        }
        if !allowed.is_empty() {
            rarities.send = SEND_RARITIES[pick(1, SEND_RARITIES.len())];
            rarities.check = CHECK_RARITIES[pick(2, CHECK_RARITIES.len())];
        }
        // One of the faults, or all of them. The first counts twice: partitions keep the state that a bug has built up.
        let family = allowed.get(pick(3, allowed.len() + 2).saturating_sub(1));
        let families = family.map_or(allowed.to_vec(), |family| vec![*family]);
        let (repeats, is_calm) = (pick(4, 2) == 1, pick(5, 2) == 1);
        (rarities != Rarities::default()).then(|| Self {
            rarities,
            families,
            repeats,
            is_calm,
            limits: limits.clone(),
        })
    }

    /// Starts the task that injects dense faults. It ends when faults are healed.
    pub(crate) fn start(self, world: &SimWorld, cluster: &Cluster) {
        let id = world.shared.id;
        enter(id, |core| {
            core.kernel.triggers.rarities = self.rarities;
            core.kernel.triggers.is_calm = self.is_calm;
        });
        let (faults, cluster) = (Rc::new(self), cluster.clone());
        drop(world.spawn(None, "faults at events", async move {
            while let Either::Second(fired) = race(cluster.healed(), next_fired(id)).await {
                let Some(world) = cluster.world() else { return };
                let (faults, cluster) = (Rc::clone(&faults), cluster.clone());
                drop(world.spawn(
                    None,
                    "fault at an event",
                    async move { faults.inject(&cluster, fired).await },
                ));
            }
        }));
    }

    /// Starts to count events, for faults in bursts. None triggers a fault yet.
    pub(super) fn count_events(&mut self, world: &SimWorld) {
        // The counts show which events are rare.
        self.repeats = false;
        enter(world.shared.id, |core| {
            core.kernel.triggers.rarities = self.rarities;
            core.kernel.triggers.arm(Arming::Off);
        });
    }

    /// Whether events can trigger crashes.
    pub(super) const fn has_crashes(&self) -> bool {
        self.rarities.disk > 0
    }

    /// Injects a fault, and returns when its servers are back. Returns `None` if the node cannot be hit now.
    pub(super) async fn inject(&self, cluster: &Cluster, fired: Fired) -> Option<()> {
        let draw = Decider::new(cluster, ChoiceFamily::Event, fault_site(fired.node));
        let family = match fired.source {
            Source::Disk | Source::Unsynced(_) | Source::Change | Source::Stall(_) => FaultFamily::Crash,
            Source::Send | Source::Check => self.families[draw.index(self.families.len())?],
        };
        // Some windows open after the event, such as between a sync and the answer that depends on it.
        if draw.happens(Chance::one_in(1, 4))? {
            cluster.faults_go_on_after(draw.duration(&DELAY)?).await;
        }
        if cluster.refuses_faults() {
            return None;
        }
        match family {
            FaultFamily::Partition => self.partition(&draw, fired).await,
            _ => self.crash_or_pause(&draw, fired.node, family == FaultFamily::Pause).await,
        }
    }

    async fn partition(&self, draw: &Decider<'_>, Fired { node, peer, .. }: Fired) -> Option<()> {
        let partition = match (draw.index(if peer.is_some() { 4 } else { 3 })?, peer) {
            (0, _) => Partition::Isolate(node),
            (1, _) => Partition::SendFrom(node),
            (2, _) | (_, None) => Partition::ReceiveTo(node),
            (_, Some(peer)) => Partition::Pair(node, peer),
        };
        let time = draw.duration(&PARTITION)?;
        self.note_fault(&draw.cluster().world()?, node);
        apply(draw.cluster(), Fault::Partition(&partition, Some(time))).await.map(drop)
    }

    async fn crash_or_pause(&self, draw: &Decider<'_>, node: NodeId, is_pause: bool) -> Option<()> {
        let (cluster, attrition) = (draw.cluster(), &self.limits.attrition);
        let index = cluster.index_of_node(node).filter(|index| attrition.applies_to(cluster.peer(*index)))?;
        let victims = self.limits.victims(cluster, index, is_pause)?;
        let away = draw.duration(match is_pause {
            true => &attrition.pause_duration,
            false if attrition.recovery == Attrition::default().recovery => &RECOVERY,
            false => &attrition.recovery,
        })?;
        let undo =
            apply(cluster, if is_pause { Fault::Pause(&victims) } else { Fault::Crash(&victims, None) })
                .await?;
        self.note_fault(&cluster.world()?, node);
        if cluster.faults_go_on_after(away).await {
            undo.restore(cluster)?;
        }
        Some(())
    }

    fn note_fault(&self, world: &SimWorld, node: NodeId) {
        if self.repeats {
            world.shared.core.borrow_mut().kernel.triggers.forget_counts(node);
        }
    }
}

/// Waits for the next event that triggers a fault.
pub(super) async fn next_fired(world: WorldId) -> Fired {
    let poll = poll_fn(|cx| {
        let waker = cx.waker().clone();
        enter(world, |core| {
            let before = core.kernel.triggers.waker.replace(waker);
            core.kernel.discard(before);
            core.kernel.triggers.fired.pop_front().map_or(Poll::Pending, Poll::Ready)
        })
    });
    poll.await
}

const DISK_RARITIES: [u32; 5] = [0, 2, 3, 6, 20];
const SEND_RARITIES: [u32; 4] = [0, 0, 4, 32];
const CHECK_RARITIES: [u32; 3] = [0, 1, 3];
const DELAY: Range<Duration> = Duration::from_micros(100)..Duration::from_millis(25);
const RECOVERY: Range<Duration> = Duration::from_millis(1)..Duration::from_secs(2);
const PARTITION: Range<Duration> = Duration::from_millis(250)..Duration::from_millis(3_999);
