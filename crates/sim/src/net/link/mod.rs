//! Links: one direction between two nodes, with its latency and the faults that close it.

pub(super) mod table;

use crate::kernel::NodeId;
use crate::kernel::event_queue::EventId;
use crate::kernel::time::SimTime;
use crate::net::config::latency::{Nanos, permille};
use crate::net::config::resolved::Settings;
use crate::random::choice::Choices;

/// A link's number. It depends only on the numbers of its two nodes, so adding nodes changes no link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LinkId(pub(crate) u32);

/// The link from one node to another, or to itself.
///
/// The links between the first n nodes have the numbers 0 to n² - 1.
pub(crate) const fn link_between(from: NodeId, to: NodeId) -> LinkId {
    let (from, to) = (from.0, to.0);
    LinkId(if from > to { from * from + to } else { to * to + to + from })
}

impl LinkId {
    /// The nodes at the start and the end of the link.
    pub(crate) const fn nodes(self) -> (NodeId, NodeId) {
        let last = self.0.isqrt();
        let rest = self.0 - last * last;
        if rest < last { (NodeId(last), NodeId(rest)) } else { (NodeId(rest - last), NodeId(last)) }
    }
}

/// Kind of fault on a link. Each kind has its own sequence of decisions, so a decision about one kind does not shift
/// those about another.
#[derive(Clone, Copy, Debug)]
#[repr(u32)]
pub(crate) enum LinkFault {
    Close,
    Clog,
    Partition,
    BitFlip,
    PartialWrite,
    PartialRead,
    Datagram,
    Connect,
}

impl LinkId {
    /// The site of this link's latencies. Lower sites belong to clocks and timers.
    pub(crate) const fn latency_site(self) -> u32 {
        NETWORK_SITES + self.0
    }

    /// The site of decisions on this link.
    pub(crate) const fn site(self, of: LinkFault) -> u32 {
        NETWORK_SITES + self.0 * 8 + of as u32
    }
}

/// First site of decisions on links. Decisions of the whole network have lower sites.
pub(crate) const NETWORK_SITES: u32 = 32;
/// Decides whether a node's crash is silent. The sites below are those of random faults, by their numbers.
pub(crate) const SILENT_CRASH_SITE: u32 = 16;
/// Decides how a partition divides the nodes.
pub(crate) const PARTITION_SITE: u32 = 17;

/// One direction between two nodes. Latencies are in nanoseconds.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) id: LinkId,
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    /// Additional latency, the same in both directions of a pair.
    pub(crate) pair_latency: u64,
    /// Latency set by a test, instead of the configured one.
    pub(crate) latency: Option<Nanos>,
    /// Additional latency set by a test.
    pub(crate) delay: u64,
    /// Until `slow_until`, the link is slow: `slow_by` is its additional latency.
    pub(crate) slow_by: u64,
    pub(crate) slow_until: SimTime,
    /// In bytes per second; 0 is no limit.
    pub(crate) bandwidth: u64,
    busy_until: SimTime,
    /// Latency factor in thousandths: that of the slower node.
    pub(crate) factor: u64,
    /// Whether any latency or the bandwidth differs from the configuration.
    is_special: bool,
    /// Number of partitions that close the link.
    pub(crate) partitions: u32,
    /// Whether a test holds the messages on this link.
    pub(crate) is_held: bool,
    pub(crate) clogged_until: SimTime,
    /// Event at which idle connections notice that the link is closed.
    pub(crate) silence: Option<EventId>,
    /// Whether the link is exempt from random faults, except partitions and slowness.
    pub(crate) is_stable: bool,
    /// `last_datagram` is the latest arrival time of a datagram that was not reordered. `newest_datagram` is the
    /// highest message number of a datagram that arrived.
    pub(crate) last_datagram: SimTime,
    pub(crate) newest_datagram: u64,
}

/// Whether a message may pass a link now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gate {
    Open,
    /// Clogged until this time.
    Until(SimTime),
    /// Closed until an event or a test opens it.
    Closed(Stop),
}

/// Why a segment cannot pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// A partition closed the link.
    Partition,
    /// A test holds the messages on the link.
    Held,
    /// The receiving node or end does not answer.
    Unheard,
}

impl Link {
    pub(crate) const fn new(from: NodeId, to: NodeId) -> Self {
        Self {
            id: link_between(from, to),
            from,
            to,
            pair_latency: 0,
            latency: None,
            delay: 0,
            slow_by: 0,
            slow_until: SimTime::ZERO,
            bandwidth: 0,
            busy_until: SimTime::ZERO,
            factor: 1000,
            is_special: false,
            partitions: 0,
            is_held: false,
            clogged_until: SimTime::ZERO,
            silence: None,
            is_stable: false,
            last_datagram: SimTime::ZERO,
            newest_datagram: 0,
        }
    }

    /// Updates the latency factor to that of the slower node. `slowness` has the factors of all nodes.
    pub(crate) fn set_factor(&mut self, slowness: &[u64]) {
        self.factor = slowness[self.from.0 as usize].max(slowness[self.to.0 as usize]);
        self.note_change();
    }

    /// Whether a partition closes the link.
    pub(crate) const fn is_closed(&self) -> bool {
        self.partitions > 0
    }

    /// Whether a message may pass now, and if not, why.
    pub(crate) fn gate(&self, now: SimTime) -> Gate {
        if self.is_closed() {
            Gate::Closed(Stop::Partition)
        } else if self.is_held {
            Gate::Closed(Stop::Held)
        } else if self.clogged_until > now {
            Gate::Until(self.clogged_until)
        } else {
            Gate::Open
        }
    }

    /// Must be called after a change of any field that affects latency.
    pub(crate) const fn note_change(&mut self) {
        self.is_special = self.latency.is_some()
            || self.pair_latency != 0
            || self.delay != 0
            || self.slow_by != 0
            || self.bandwidth != 0
            || self.factor != 1000;
    }

    /// Whether the link is open: the fast form of `gate`.
    pub(crate) fn is_clear(&self, now: SimTime) -> bool {
        self.partitions == 0 && !self.is_held && self.clogged_until <= now
    }

    /// Draws the latency in nanoseconds of a message of `bytes` bytes that is sent now.
    #[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
    #[inline(always)]
    pub(crate) fn transit(
        &mut self,
        choices: &mut Choices,
        settings: &Settings,
        now: SimTime,
        bytes: u64,
    ) -> u64 {
        if self.is_special {
            return self.special_transit(choices, settings, now, bytes);
        }
        settings.shape.sample(choices, self.id.latency_site(), settings.way)
    }

    #[cold]
    #[inline(never)]
    fn special_transit(
        &mut self,
        choices: &mut Choices,
        settings: &Settings,
        now: SimTime,
        bytes: u64,
    ) -> u64 {
        let range = self.latency.unwrap_or(settings.way);
        let nanos = settings.shape.sample(choices, self.id.latency_site(), range);
        let mut nanos = nanos.saturating_add(self.pair_latency).saturating_add(self.delay);
        if self.slow_until > now {
            nanos = nanos.saturating_add(self.slow_by);
        }
        nanos = permille(nanos, self.factor);
        if self.bandwidth != 0 {
            let time = u128::from(bytes) * 1_000_000_000 / u128::from(self.bandwidth);
            let start = self.busy_until.max(now);
            self.busy_until = start.after_nanos(u64::try_from(time).unwrap_or(u64::MAX));
            nanos = nanos.saturating_add(self.busy_until.as_nanos() - now.as_nanos());
        }
        nanos
    }

    /// Draws the latency in nanoseconds of one direction of a handshake that starts now.
    pub(crate) fn handshake(&mut self, choices: &mut Choices, settings: &Settings) -> u64 {
        let whole = settings.shape.sample(choices, self.id.latency_site(), settings.connect);
        permille((whole / 2).saturating_add(self.pair_latency).saturating_add(self.delay), self.factor)
    }
}

#[cfg(test)]
mod tests {
    use super::{LinkId, link_between};
    use crate::kernel::NodeId;

    #[test]
    fn links_are_numbered_without_gaps() {
        let mut numbers: Vec<LinkId> =
            (0..9).flat_map(|from| (0..9).map(move |to| link_between(NodeId(from), NodeId(to)))).collect();
        numbers.sort_unstable();
        assert!(numbers.iter().zip(0..).all(|(link, number)| link.0 == number));
        for link in numbers {
            let (from, to) = link.nodes();
            assert_eq!(link_between(from, to), link);
        }
    }
}
