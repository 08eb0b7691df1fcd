//! Faults in the middle of a write: a prefix arrives, and then the connection is reset or stalls, or its sender dies.
//!
//! A write has a class: its link, and the magnitude of its size. Each class gets about as many faults. So heartbeats do
//! not take them all, and the rare messages of a reconnect get some.

use std::collections::BTreeMap;
use std::time::Duration;

use super::connection::{EndId, SegmentKind, TcpState};
use super::sender::Sender;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::effects::Effect;
use crate::kernel::fault_log::incident::Happened;
use crate::kernel::time::SimTime;
use crate::kernel::triggers::{Fired, Source, class_site};
use crate::kernel::{Kernel, NodeId};
use crate::net::config::latency::duration_nanos;
use crate::net::{NetDue, Network};
use crate::random::choice::{Chance, ChoiceFamily};
use crate::random::stream::combine;

/// The faults at the sends of one run.
#[derive(Debug)]
pub(crate) struct SendFaults {
    began_at: SimTime,
    /// How long they act.
    duration: Duration,
    /// The mean number of faults in that time.
    mean: u32,
    cut: Cut,
    /// The number of writes per class.
    counts: BTreeMap<u64, u64>,
    /// The writing end of each fault so far, with the time until which its connection delivers nothing.
    hits: Vec<(EndId, SimTime)>,
    /// If not empty, only the recoveries of these servers have faults, each at most one.
    servers: Vec<NodeId>,
    /// The present recovery, and the number of its further sends that can have the fault.
    recovery: Option<(Recovery, u32)>,
}

/// The event after which programs make their steps of recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recovery {
    /// A server gets its stop signal. Only its own sends count.
    Stop,
    /// An outage ends. The sends to the server count too.
    Return,
}

/// The event that follows the prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    Reset,
    /// For at most this time.
    Stall(Duration),
    /// It hits only the writes of this node. The strategy gets a report, and must kill the node in that instant.
    Kill(NodeId),
}

struct Hit {
    /// Number of bytes that arrive in time.
    prefix: usize,
    cut: Cut,
}

impl SendFaults {
    pub(crate) fn new(began_at: SimTime, duration: Duration, mean: u32, cut: Cut) -> Self {
        let (counts, hits) = (BTreeMap::new(), Vec::new());
        Self { began_at, duration, mean, cut, counts, hits, servers: Vec::new(), recovery: None }
    }

    pub(crate) fn in_recoveries(servers: Vec<NodeId>) -> Self {
        Self { servers, ..Self::new(SimTime::ZERO, Duration::MAX, 1, Cut::Reset) }
    }

    /// Counts a write of this `class`, and returns the number of such writes per fault.
    fn rarity_of_class(&mut self, class: u64, elapsed: Duration) -> Option<u32> {
        let count = *self.counts.entry(class).and_modify(|count| *count += 1).or_insert(1);
        (elapsed < self.duration).then_some(())?;
        // The writes of this class in the whole time, per fault that it should get.
        let one_in = (self.duration.as_micros() * u128::from(count) * self.counts.len() as u128)
            .checked_div(elapsed.as_micros() * u128::from(self.mean))?;
        Some(u32::try_from(one_in).unwrap_or(u32::MAX).max(ONE_IN_MIN))
    }

    /// The same for a write in a recovery, each of whose first writes is equally likely to have the fault.
    fn rarity_in_recovery(&mut self, [from, to]: [NodeId; 2]) -> Option<u32> {
        let (recovery, left) = self.recovery.as_mut()?;
        let counts =
            self.servers.contains(&from) || (*recovery == Recovery::Return && self.servers.contains(&to));
        (counts && *left > 0).then(|| std::mem::replace(left, *left - 1))
    }

    /// Counts a write of `bytes`, and decides whether it has a fault.
    fn decide<E>(&mut self, kernel: &mut Kernel<E>, [from, to]: [NodeId; 2], bytes: usize) -> Option<Hit> {
        if matches!(self.cut, Cut::Kill(node) if node != from) {
            return None;
        }
        let class = combine(combine(from.0.into(), to.0.into()), bytes.ilog2().into());
        let elapsed = kernel.now.since_start() - self.began_at.since_start();
        let one_in = if self.servers.is_empty() {
            self.rarity_of_class(class, elapsed)
        } else {
            self.rarity_in_recovery([from, to])
        }?;
        let site = class_site(from, class);
        kernel.choices.happens(ChoiceFamily::Event, site, Chance::one_in(1, one_in)).then_some(())?;
        self.recovery = None;
        let left = self.duration - elapsed;

        let mut pick = |bound: usize| {
            usize::try_from(kernel.choices.pick(ChoiceFamily::Event, site, bound as u64))
                .expect("a pick must be below its bound")
        };
        let prefix = match pick(5) {
            0 | 1 => 0,
            2 | 3 => 1 + pick(bytes - 1),
            _ => bytes,
        };
        let cut = match self.cut {
            Cut::Stall(max) => {
                Cut::Stall(Duration::from_millis(STALL_MILLIS[pick(STALL_MILLIS.len())]).min(max).min(left))
            }
            other => other,
        };
        Some(Hit { prefix, cut })
    }
}

impl Network {
    pub(crate) fn note_recovery(&mut self, recovery: Recovery) {
        if let Some(faults) = &mut self.send_faults {
            faults.recovery = Some((recovery, RECOVERY_SENDS));
        }
    }

    /// Decides whether this write has a fault. If so, accepts all of `bytes`, and returns `true`.
    #[cold]
    pub(super) fn send_with_fault<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        bytes: &[u8],
    ) -> bool {
        let Some(faults) = self.send_faults.as_mut() else { return false };
        // A sender that dies in this instant has not made its further writes.
        if matches!(faults.cut, Cut::Kill(_)) && faults.hits.contains(&(end, kernel.now)) {
            return true;
        }
        let connection = self.connections.get_mut(end.connection).expect("the connection must exist");
        let nodes = [end, end.other()].map(|it| connection.end(it.side).node);
        let is_healthy = connection.ends.iter().all(|it| it.is_owned && it.tcp_state == TcpState::Open)
            && connection.flows.iter().all(|it| !it.is_frozen && !it.is_severed)
            && faults.hits.iter().all(|(it, until)| it.connection != end.connection || *until < kernel.now);
        if !is_healthy || connection.is_stable || nodes[0] == nodes[1] || faults.hits.len() >= FAULTS_MAX {
            return false;
        }
        let Some(hit) = faults.decide(kernel, nodes, bytes.len()) else { return false };

        let mut send = |kernel: &mut Kernel<E>, connection: &mut _, part: &[u8]| {
            if !part.is_empty() {
                let sender = Sender {
                    links: &mut self.links,
                    settings: &self.settings,
                    messages_sent: &mut self.messages_sent,
                };
                sender.send(kernel, connection, end, SegmentKind::Data, part);
            }
        };
        send(kernel, connection, &bytes[..hit.prefix]);
        let delivered_at = connection.flows.iter().map(|flow| flow.last_arrival).fold(kernel.now, Ord::max);
        let until = match hit.cut {
            Cut::Reset => delivered_at.after(2 * RESET_DELAY),
            Cut::Stall(time) => delivered_at.after(time),
            Cut::Kill(_) => kernel.now,
        };
        faults.hits.push((end, until));
        if let Cut::Kill(node) = hit.cut {
            kernel.report(Fired { source: Source::Send, node, peer: Some(nodes[1]) });
        } else {
            // No later segment arrives before this time. A reset comes first, and drops them.
            connection.flows.iter_mut().for_each(|flow| flow.last_arrival = until);
            send(kernel, connection, &bytes[hit.prefix..]);
        }
        if hit.cut == Cut::Reset {
            let nanos = duration_nanos(delivered_at.since_start() + RESET_DELAY - kernel.now.since_start());
            self.expect_reset(kernel, end, nanos);
            self.expect_reset(kernel, end.other(), nanos);
        }
        self.log_send_fault(kernel, nodes, &hit, bytes.len());
        true
    }

    /// Lets the connections that stall deliver their bytes now.
    pub(crate) fn end_send_stalls<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>) {
        let Some(faults) = self.send_faults.as_ref().filter(|it| matches!(it.cut, Cut::Stall(_))) else {
            return;
        };
        let now = kernel.now;
        for end in
            faults.hits.iter().filter(|(_, until)| *until > now).flat_map(|(end, _)| [*end, end.other()])
        {
            let Some(connection) = self.connections.get_mut(end.connection) else { continue };
            let flow = connection.flow_mut(end.side);
            flow.last_arrival = now;
            flow.segments.iter_mut().for_each(|segment| segment.arrival = now);
            if let Some(event) = flow.due {
                kernel.events.cancel(event);
                flow.due = Some(kernel.schedule(0, NetDue::Arrive(end).into()));
            }
        }
    }

    /// The story has a sentence for each such fault, and not a summary of its family.
    fn log_send_fault<E>(&self, kernel: &mut Kernel<E>, nodes: [NodeId; 2], hit: &Hit, bytes: usize) {
        let text = || {
            let [from, to] = nodes.map(|node| &self.interfaces[node].name);
            let effect = match hit.cut {
                Cut::Reset => "their connection is reset".to_owned(),
                Cut::Stall(time) => format!("their connection stalls for {:.1} s", time.as_secs_f64()),
                Cut::Kill(_) => format!("{from} dies"),
            };
            let unit = if bytes == 1 { "byte" } else { "bytes" };
            format!("{to} gets {} of {bytes} {unit} from {from}, and then {effect}", hit.prefix)
        };
        kernel.count_outage(Effect::Send);
        kernel.incident(Some(nodes[0]), || Happened::Operated(text()));
        let family = match hit.cut {
            Cut::Reset => FaultFamily::RandomClose,
            Cut::Stall(_) => FaultFamily::Clog,
            // It counts as a crash.
            Cut::Kill(_) => return,
        };
        kernel.faults.acted(kernel.now, family, Some(nodes[0]), text);
        for node in nodes {
            kernel.faults.note_effect(node, Effect::Send);
            kernel.faults.note_effect(node, Effect::Network);
        }
    }
}

/// Each is a little longer than a common timeout.
const STALL_MILLIS: [u64; 8] = [600, 1_200, 2_400, 2_400, 3_600, 6_000, 6_000, 12_000];
/// The time in which the receiver can read the prefix.
const RESET_DELAY: Duration = Duration::from_millis(2);
/// Most retries must succeed.
const ONE_IN_MIN: u32 = 4;
const RECOVERY_SENDS: u32 = 3;
const FAULTS_MAX: usize = 20;
