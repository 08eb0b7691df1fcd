//! Injects crashes, pauses and partitions at the events that [`triggers`](crate::kernel::triggers) chooses.

use std::future::poll_fn;
use std::ops::Range;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use crate::kernel::fault_log::FaultFamily;
use crate::kernel::triggers::{Fired, Source, fault_site};
use crate::kernel::{Down, NodeId};
use crate::net::Partition;
use crate::net::config::latency::Nanos;
use crate::random::choice::{Chance, ChoiceFamily, Choices};
use crate::scenario::attrition::Attrition;
use crate::scenario::cluster::Cluster;
use crate::scenario::race::{Either, race};
use crate::world::{SimWorld, enter};

/// The faults at events in one run.
#[derive(Clone, Debug)]
pub(crate) struct EventFaults {
    /// See [`Triggers::rarities`](crate::kernel::triggers::Triggers::rarities).
    rarities: [u32; 3],
    /// The faults at sends and checks. Disk calls trigger only crashes.
    families: Vec<FaultFamily>,
    /// Whether a fault makes all events of its node rare again. Such a run repeats faults, but makes little progress.
    repeats: bool,
    /// See [`Triggers::is_calm`](crate::kernel::triggers::Triggers::is_calm).
    is_calm: bool,
    attrition: Attrition,
}

impl EventFaults {
    /// Draws the settings of a run, with the faults in `allowed`. Returns `None` if no event triggers a fault, which is
    /// the default outcome.
    pub(super) fn draw(
        choices: &mut Choices,
        allowed: &[FaultFamily],
        attrition: &Attrition,
    ) -> Option<Self> {
        let mut pick = |offset: u32, bound: usize| {
            usize::try_from(choices.pick(ChoiceFamily::Setup, SETUP + offset, bound as u64)).unwrap_or(0)
        };
        let mut rarities = [0; 3];
        if allowed.contains(&FaultFamily::Crash) {
            rarities[Source::Disk as usize] = DISK_RARITIES[pick(0, DISK_RARITIES.len())];
        }
        if !allowed.is_empty() {
            rarities[Source::Send as usize] = SEND_RARITIES[pick(1, SEND_RARITIES.len())];
            rarities[Source::Check as usize] = CHECK_RARITIES[pick(2, CHECK_RARITIES.len())];
        }
        // One of the faults, or all of them. The first counts twice: partitions keep the state that a bug has built up.
        let family = allowed.get(pick(3, allowed.len() + 2).saturating_sub(1));
        let families = family.map_or(allowed.to_vec(), |family| vec![*family]);
        let (repeats, is_calm) = (pick(4, 2) == 1, pick(5, 2) == 1);
        (rarities != [0; 3]).then(|| Self {
            rarities,
            families,
            repeats,
            is_calm,
            attrition: attrition.clone(),
        })
    }

    /// Starts the task that injects the faults. It ends when faults are healed.
    pub(crate) fn start(self, world: &SimWorld, cluster: &Cluster) {
        enter(world.shared.id, |core| {
            (core.kernel.triggers.rarities, core.kernel.triggers.is_calm) = (self.rarities, self.is_calm);
        });
        let (faults, cluster, id) = (Rc::new(self), cluster.clone(), world.shared.id);
        let next = move || {
            poll_fn(move |cx| {
                let waker = cx.waker().clone();
                enter(id, |core| {
                    let before = core.kernel.triggers.waker.replace(waker);
                    core.kernel.discard(before);
                    core.kernel.triggers.fired.pop_front().map_or(Poll::Pending, Poll::Ready)
                })
            })
        };
        drop(world.spawn(None, "faults at events", async move {
            while let Either::Second(fired) = race(cluster.healed(), next()).await {
                let Some(world) = cluster.world() else { return };
                drop(world.spawn(
                    None,
                    "fault at an event",
                    Rc::clone(&faults).inject(cluster.clone(), fired),
                ));
            }
        }));
    }

    async fn inject(self: Rc<Self>, cluster: Cluster, fired: Fired) -> Option<()> {
        let draw = Draw { cluster: &cluster, node: fired.node };
        let family = match fired.source {
            Source::Disk => FaultFamily::Crash,
            Source::Send | Source::Check => self.families[draw.index(self.families.len())?],
        };
        // Some windows open after the event, such as between a sync and the answer that depends on it.
        if draw.with(|choices, site| choices.happens(ChoiceFamily::Event, site, Chance::one_in(1, 4)))? {
            cluster.faults_go_on_after(draw.duration(&DELAY)?).await;
        }
        if cluster.is_healed() {
            return None;
        }
        match family {
            FaultFamily::Partition => self.partition(&draw, fired.peer),
            _ => self.crash_or_pause(&draw, family == FaultFamily::Pause).await,
        }
    }

    fn partition(&self, draw: &Draw<'_>, peer: Option<NodeId>) -> Option<()> {
        let (node, world) = (draw.node, draw.cluster.world()?);
        let partition = match (draw.index(if peer.is_some() { 4 } else { 3 })?, peer) {
            (0, _) => Partition::Isolate(node),
            (1, _) => Partition::SendFrom(node),
            (2, _) | (_, None) => Partition::ReceiveTo(node),
            (_, Some(peer)) => Partition::Pair(node, peer),
        };
        let nanos = Nanos::new(&(Duration::ZERO..draw.duration(&PARTITION)?)).end;
        self.note_fault(&world, node);
        let core = &mut *world.shared.core.borrow_mut();
        let links = core.network.links_of(&partition);
        core.network.partition_for(&mut core.kernel, links, nanos);
        Some(())
    }

    async fn crash_or_pause(&self, draw: &Draw<'_>, is_pause: bool) -> Option<()> {
        let (cluster, attrition) = (draw.cluster, &self.attrition);
        let index =
            cluster.index_of_node(draw.node).filter(|index| attrition.applies_to(cluster.peer(*index)))?;
        let victims = attrition.victims(cluster, index, is_pause)?;
        let away = draw.duration(match is_pause {
            true => &attrition.pause_duration,
            false if attrition.recovery == Attrition::default().recovery => &RECOVERY,
            false => &attrition.recovery,
        })?;
        for index in &victims {
            if is_pause {
                cluster.world()?.pause(cluster.node(*index));
            } else {
                cluster.take_down(*index, Down::Crash);
            }
        }
        self.note_fault(&cluster.world()?, draw.node);
        if cluster.faults_go_on_after(away).await {
            for index in victims {
                cluster.world()?.resume(cluster.node(index));
                cluster.bring_up(index);
            }
        }
        Some(())
    }

    fn note_fault(&self, world: &SimWorld, node: NodeId) {
        if self.repeats {
            world.shared.core.borrow_mut().kernel.triggers.forget_counts(node);
        }
    }
}

/// Decides the details of one fault. Each method returns `None` if the world has ended.
struct Draw<'a> {
    cluster: &'a Cluster,
    node: NodeId,
}

impl Draw<'_> {
    fn with<T>(&self, draw: impl FnOnce(&mut Choices, u32) -> T) -> Option<T> {
        let world = self.cluster.world()?;
        let choices = &mut world.shared.core.borrow_mut().kernel.choices;
        Some(draw(choices, fault_site(self.node)))
    }

    fn index(&self, count: usize) -> Option<usize> {
        usize::try_from(self.with(|choices, site| choices.pick(ChoiceFamily::Event, site, count as u64))?)
            .ok()
    }

    /// A duration in `range`. Each doubling is equally likely. The default outcome is the start.
    fn duration(&self, range: &Range<Duration>) -> Option<Duration> {
        let Nanos { start, end } = Nanos::new(range);
        let doublings = (end / start.max(1)).max(1).ilog2() as usize + 1;
        let step = self.index(doublings * STEPS)?;
        let low = u128::from(start.max(1)) << (step / STEPS);
        let high = (2 * low).min(end.into()).max(low);
        let nanos = low + (high - low) * (step % STEPS) as u128 / STEPS as u128;
        u64::try_from(nanos).ok().map(Duration::from_nanos)
    }
}

/// The site of the first decision of the setup.
const SETUP: u32 = 5_000;
const DISK_RARITIES: [u32; 5] = [0, 2, 3, 6, 20];
const SEND_RARITIES: [u32; 4] = [0, 0, 4, 32];
const CHECK_RARITIES: [u32; 3] = [0, 1, 3];
const DELAY: Range<Duration> = Duration::from_micros(100)..Duration::from_millis(25);
const RECOVERY: Range<Duration> = Duration::from_millis(1)..Duration::from_secs(2);
const PARTITION: Range<Duration> = Duration::from_millis(250)..Duration::from_millis(3_999);
/// Number of durations per doubling.
const STEPS: usize = 16;
