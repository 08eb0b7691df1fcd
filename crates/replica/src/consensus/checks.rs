//! Checks that a machine restores its own snapshot, and that all nodes have equal states.

use std::collections::{BTreeMap, VecDeque};

use samestep_provider_traits::StorageProvider;

use super::doubt::Standing;
use super::{Core, TIMEOUT};
use crate::error::Error;
use crate::machine::Machine;
use crate::members::tolerance;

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
    /// The index and the value of the last digests.
    pub(super) digests: VecDeque<(u64, u64)>,
    /// The tick since which this node knows that no majority has its state.
    outvoted_at: Option<u64>,
}

/// A sum over the bytes of a snapshot. It does not depend on their order, which may be that of a hash map.
#[derive(Clone, Copy, Default)]
pub(crate) struct Digest {
    value: u64,
    pub(crate) cost: u64,
}

impl Digest {
    pub(crate) fn add(&mut self, part: &[u8]) {
        self.value = part.iter().fold(self.value, |sum, byte| sum.wrapping_add(WEIGHTS[usize::from(*byte)]));
        self.cost += part.len() as u64 + PART_COST;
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
        checks.digests.push_front((index, digest.value));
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
        for (index, own) in self.checks.digests.clone() {
            let mut others = BTreeMap::<u64, usize>::new();
            for id in self.state.members.voters() {
                // Another version may encode the same state differently.
                let digests =
                    self.status(id).filter(|peer| peer.version == M::VERSION).map(|peer| &peer.digests);
                if let Some((_, digest)) =
                    digests.into_iter().flatten().find(|(at, other)| *at == index && *other != own)
                {
                    *others.entry(*digest).or_default() += 1;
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
                self.standing = Standing::Diverged(index);
            }
            return Err(Error::Diverged { id: self.options.id, index });
        }
        Ok(undecided)
    }

    /// The first checks of a cluster follow each other closely. Later ones take about a fiftieth of the time at most.
    pub(super) fn is_check_due(&mut self) -> bool {
        let by_cost = u128::from(self.checks.cost) * 50 / self.options.tick().as_nanos();
        let by_age = (1 << self.state.ledger.checks.min(16)).min(10 * TIMEOUT);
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

/// The first outputs of SplitMix64 with the seed 0. They are part of the protocol.
const WEIGHTS: [u64; 256] = {
    let (mut weights, mut byte) = ([0; 256], 0);
    while byte < 256 {
        let mut value = (byte as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        weights[byte] = value ^ value >> 31;
        byte += 1;
    }
    weights
};
/// The cost of a part beyond its bytes.
const PART_COST: u64 = 100;
const ROUND_TRIP_COST_MAX: u64 = 512 << 10;
/// A node that lags by more checks than this is compared once it has caught up.
const DIGESTS: usize = 4;
const PROBLEM: &str = "a default machine that has restored the snapshot makes a different one: fix `restore` or \
                       `snapshot`, or remove the entries that `Default` adds";
