//! Checks that a machine restores its own snapshot, and that all nodes have equal states.

use std::collections::{BTreeMap, VecDeque};

use samestep_provider_traits::StorageProvider;
use serde::{Deserialize, Serialize};

use super::Core;
use crate::error::Error;
use crate::machine::Machine;
use crate::members::tolerance;
use crate::options::TIMEOUT;

type Parts = Box<dyn Iterator<Item = Vec<u8>>>;

pub(super) struct Checks {
    /// The number of entries that have called the machine since the node's start.
    changes: u64,
    /// Whether the machine may have changed since the last check.
    pub(super) is_due: bool,
    checked_at: u64,
    /// The cost of the last digest, which is about its nanoseconds.
    cost: u64,
    due_digest: Option<(u64, Parts)>,
    is_digesting: bool,
    /// The value of [`Report::by_part`] for the digest that is being computed.
    by_part: Option<u64>,
    pub(super) digests: VecDeque<Report>,
    /// The tick since which this node knows that no majority has its state.
    outvoted_at: Option<u64>,
}

/// The digests of the state after the entry `index`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Report {
    index: u64,
    value: u64,
    /// `None` if the state is large, or if the machine may spread a hash map over several parts.
    by_part: Option<u64>,
}

/// Sums over the bytes of a snapshot. They do not depend on the order within a part, which may be that of a hash map.
#[derive(Clone, Copy, Default)]
pub(crate) struct Digest {
    value: u64,
    /// This one changes if a byte moves to another part, as when two keys swap their values.
    by_part: u64,
    pub(crate) cost: u64,
}

impl Digest {
    pub(crate) fn add(&mut self, part: &[u8]) {
        let sum = part.iter().fold(0_u64, |sum, byte| sum.wrapping_add(WEIGHTS[usize::from(*byte)]));
        self.value = self.value.wrapping_add(sum);
        self.by_part = self.by_part.wrapping_add(mix(sum));
        self.cost += part.len() as u64 + PART_COST;
    }
}

impl Report {
    fn contradicts(&self, other: &Self) -> bool {
        let parts_differ = self.by_part.zip(other.by_part).is_some_and(|(own, other)| own != other);
        self.index == other.index && (self.value != other.value || parts_differ)
    }
}

impl Checks {
    pub(super) fn new(snapshot_bytes: u64) -> Self {
        Self {
            changes: 0,
            is_due: false,
            checked_at: 0,
            cost: snapshot_bytes,
            due_digest: None,
            is_digesting: false,
            by_part: None,
            digests: VecDeque::new(),
            outvoted_at: None,
        }
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Returns the index and the parts of a state. Pass their digest to [`Self::handle_digest`].
    pub(crate) fn poll_digest(&mut self) -> Option<(u64, Parts)> {
        self.checks.due_digest.take()
    }

    pub(crate) fn handle_digest(&mut self, index: u64, digest: Digest) {
        let checks = &mut self.checks;
        checks.is_digesting = false;
        checks.cost = digest.cost;
        checks.digests.push_front(Report { index, value: digest.value, by_part: checks.by_part });
        checks.digests.truncate(DIGESTS);
        self.is_status_due = true;
    }

    /// Compares the digests. Returns a peer whose state differs, while too few have reported for a verdict.
    ///
    /// # Errors
    ///
    /// [`Error::Diverged`], an election timeout after the verdict. The peers need this node's digest for their own.
    pub(crate) fn compare_digests(&mut self) -> Result<Option<u64>, Error> {
        let (voters, mut undecided) = (self.state.members.voters().count(), None);
        for own in self.checks.digests.clone() {
            let (index, mut others) = (own.index, BTreeMap::<_, usize>::new());
            for id in self.state.members.voters() {
                // Another version may encode the same state differently.
                let digests =
                    self.status(id).filter(|peer| peer.version == M::VERSION).map(|peer| &peer.digests);
                if let Some(other) = digests.into_iter().flatten().find(|other| own.contradicts(other)) {
                    *others.entry((other.value, other.by_part)).or_default() += 1;
                    undecided = Some(id);
                }
            }
            if others.values().sum::<usize>() <= tolerance(voters) {
                continue;
            }
            if self.ticks < *self.checks.outvoted_at.get_or_insert(self.ticks) + TIMEOUT {
                return Ok(None);
            }
            if others.values().any(|count| 2 * count > voters) {
                self.recovery.handle_divergence(index);
            }
            return Err(Error::Diverged { id: self.options.id, index });
        }
        Ok(undecided)
    }

    /// The first checks of a cluster follow each other closely. Later ones take about a fiftieth of the time at most.
    pub(super) fn is_check_due(&mut self) -> bool {
        let by_cost = u128::from(self.checks.cost) * 50 / self.options.tick().as_nanos();
        let by_age = (1 << self.state.metadata.checks.min(16)).min(10 * TIMEOUT);
        let is_due = self.checks.is_due
            && !self.checks.is_digesting
            && self.state.members.current.len() > 1
            && u128::from(self.ticks - self.checks.checked_at) >= by_cost.max(by_age.into());
        if is_due {
            self.checks.is_due = false;
            self.checks.checked_at = self.ticks;
        }
        is_due
    }

    pub(super) fn begin_digest(&mut self) {
        self.checks.checked_at = self.ticks;
        if !std::mem::replace(&mut self.checks.is_digesting, true) {
            self.checks.due_digest = Some((self.state.applied(), self.state.machine.snapshot()));
            let is_small = self.checks.cost <= BY_PART_COST_MAX;
            self.checks.by_part = is_small.then(|| stable_digest_by_part(&self.state.machine)).flatten();
        }
    }

    /// Restores a small snapshot, and compares it. Otherwise, a restart would change the state of one node silently.
    /// The first entries of a test already show a mistake, long before the log relies on a snapshot.
    pub(super) fn check_round_trip(&mut self) -> Result<(), Error> {
        self.checks.is_due = true;
        self.checks.changes += 1;
        let changes = self.checks.changes;
        let replaces = changes.is_multiple_of(self.options.restore_entries);
        if self.checks.cost > ROUND_TRIP_COST_MAX || !(changes < 32 || changes.is_power_of_two() || replaces)
        {
            return Ok(());
        }
        let index = self.state.applied();
        let fail = |source: Box<dyn std::error::Error + Send + Sync>| Error::Machine {
            index,
            source: source.into(),
        };
        let (mut copy, mut before, mut after) = (M::default(), Digest::default(), Digest::default());
        for part in self.state.machine.snapshot() {
            before.add(&part);
            if before.cost > ROUND_TRIP_COST_MAX {
                self.checks.cost = before.cost;
                return Ok(());
            }
            copy.restore(&part).map_err(fail)?;
        }
        copy.snapshot().for_each(|part| after.add(&part));
        if before.value != after.value {
            return Err(fail(PROBLEM.into()));
        }
        if replaces {
            self.state.machine = copy;
        }
        Ok(())
    }
}

/// [`Digest::by_part`] of a small state, if many restored copies have it too. Each copy of a hash map has another order.
fn stable_digest_by_part<M: Machine>(machine: &M) -> Option<u64> {
    let (mut own, mut parts) = (Digest::default(), Vec::new());
    for part in machine.snapshot() {
        own.add(&part);
        (own.cost <= BY_PART_COST_MAX).then(|| parts.push(part))?;
    }
    for _ in 0..COPIES {
        let (mut copy, mut digest) = (M::default(), Digest::default());
        parts.iter().try_for_each(|part| copy.restore(part)).ok()?;
        copy.snapshot().for_each(|part| digest.add(&part));
        (digest.by_part == own.by_part).then_some(())?;
    }
    Some(own.by_part)
}

/// The output function of SplitMix64.
const fn mix(mut value: u64) -> u64 {
    value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ value >> 31
}

/// The first outputs of SplitMix64 with the seed 0. They are part of the protocol.
const WEIGHTS: [u64; 256] = {
    let (mut weights, mut byte) = ([0; 256], 0);
    while byte < 256 {
        weights[byte] = mix((byte as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        byte += 1;
    }
    weights
};
/// The cost of a part beyond its bytes.
const PART_COST: u64 = 100;
const BY_PART_COST_MAX: u64 = 64 << 10;
/// Two nodes must both mistake a random order for a fixed one, before a correct machine stops.
const COPIES: usize = 16;
const ROUND_TRIP_COST_MAX: u64 = 512 << 10;
/// A node that lags by more checks than this is compared once it has caught up.
const DIGESTS: usize = 4;
const PROBLEM: &str = "a default machine that has restored the snapshot makes a different one: fix `restore` or \
                       `snapshot`, or remove the entries that `Default` adds";
