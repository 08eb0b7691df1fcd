//! Checks that a machine restores its own snapshot, and that all nodes have equal states.

use samestep_provider_traits::StorageProvider;

use super::{Core, Warning};
use crate::error::Error;
use crate::machine::Machine;
use crate::mechanisms::hashes::{
    Comparison, Difference, Report, SMALL_COST_MAX, StateHash, Verdict, collect_small,
};
use crate::options::TIMEOUT;

type Parts = Box<dyn Iterator<Item = Vec<u8>>>;

pub(super) struct Checks {
    /// The number of entries that have called the machine since the node's start.
    changes: u64,
    /// The last entry that the log had at the node's start.
    replay_end: u64,
    /// Whether the machine may have changed since the last check.
    pub(super) is_due: bool,
    checked_at: u64,
    /// The cost of the last hash.
    cost: u64,
    due_hash: Option<(u64, Parts)>,
    is_hashing: bool,
    /// Whether the machine has declared unordered bytes, or a round trip has shown them.
    is_unordered: bool,
    pub(super) comparison: Comparison,
    /// A majority had the same bytes in another order after this entry.
    pub(super) reordered_at: Option<u64>,
}

impl Checks {
    pub(super) fn new<M: Machine>(snapshot_bytes: u64, replay_end: u64, has_agreed: bool) -> Self {
        Self {
            changes: 0,
            replay_end,
            is_due: false,
            checked_at: 0,
            cost: snapshot_bytes,
            due_hash: None,
            is_hashing: false,
            is_unordered: M::HAS_UNORDERED_BYTES,
            comparison: Comparison::new(has_agreed),
            reordered_at: None,
        }
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Returns the index and the parts of a state. Pass their hash to [`Self::handle_hash`].
    pub(crate) fn poll_hash(&mut self) -> Option<(u64, Parts)> {
        self.checks.due_hash.take()
    }

    pub(crate) fn handle_hash(&mut self, index: u64, hash: StateHash) {
        let checks = &mut self.checks;
        checks.is_hashing = false;
        checks.cost = hash.cost();
        checks.comparison.add(hash.to_report(index, !checks.is_unordered));
        self.is_status_due = true;
    }

    /// Compares the hashes, and records a final verdict.
    pub(crate) fn compare_states(&mut self) -> Verdict {
        let voters = self.state.members.voters().count();
        if voters == 0 {
            return Verdict::Consistent;
        }
        let reports = |id| Some((id, self.remotes.get(&id)?.status.as_ref()?.hashes::<M>()?));
        let others: Vec<_> = self.state.members.voters().filter_map(reports).collect();
        let verdict = self.checks.comparison.judge(self.ticks, voters, &others, self.is_inherited());
        match verdict {
            Verdict::Diverged { index, difference: Difference::Order, is_final: true } => {
                self.checks.reordered_at = Some(index);
            }
            Verdict::Diverged { index, is_final: true, .. } => self.recovery.handle_divergence(index),
            _ => {}
        }
        verdict
    }

    /// Whether the peer `id` has this node's state, or cannot be compared. `None` until a comparison shows it.
    pub(crate) fn agrees_with(&self, id: u64) -> Option<bool> {
        self.status(id)?.hashes::<M>().map_or(Some(true), |hashes| self.checks.comparison.agrees_with(hashes))
    }

    /// The first checks of a cluster follow each other closely. Later ones take about a fiftieth of the time at most,
    /// unless a learner waits for one.
    pub(super) fn is_check_due(&mut self) -> bool {
        let has_missed = |id: u64| {
            let status = self.status(id).filter(|_| self.has_contact(id));
            let missed = |applied, hashes: &[Report]| self.checks.comparison.is_missed_by(applied, hashes);
            status.is_some_and(|status| status.hashes::<M>().is_some_and(|it| missed(status.applied, it)))
        };
        let members = &self.state.members;
        let haste = if members.learners().any(has_missed) { 10 } else { 1 };
        let by_cost = u128::from(self.checks.cost) * 50 / self.options.tick().as_nanos();
        let by_age = (1 << self.state.metadata.checks.min(16)).min(10 * TIMEOUT);
        let is_due = !self.checks.is_hashing
            && members.current.len() > 1
            && u128::from(self.ticks - self.checks.checked_at) * haste >= by_cost.max(by_age.into())
            && (self.checks.is_due || members.current.keys().copied().any(has_missed));
        if is_due {
            self.checks.is_due = false;
            self.checks.checked_at = self.ticks;
        }
        is_due
    }

    pub(super) fn begin_hash(&mut self) -> Result<(), Error> {
        self.checks.checked_at = self.ticks;
        if !std::mem::replace(&mut self.checks.is_hashing, true) {
            self.search_unordered_bytes()?;
            self.checks.due_hash = Some((self.state.applied(), self.state.machine.snapshot()));
        }
        Ok(())
    }

    /// The first entries of a test already show a mistake, long before the log relies on a snapshot.
    pub(super) fn check_applied(&mut self, is_change: bool) -> Result<(), Error> {
        if self.state.applied() == self.checks.replay_end {
            self.search_unordered_bytes()?;
        }
        if !is_change {
            return Ok(());
        }
        self.checks.is_due = true;
        self.checks.changes += 1;
        let changes = self.checks.changes;
        let replaces = changes.is_multiple_of(self.options.restore_entries);
        if (changes < 32 || changes.is_power_of_two() || replaces)
            && let Some(copy) = self.check_round_trips(1)?.filter(|_| replaces)
        {
            self.state.machine = copy;
        }
        Ok(())
    }

    /// Whether release 0.3.0 has bootstrapped the cluster, or has written its state.
    fn is_inherited(&self) -> bool {
        !self.state.metadata.extension.has_exact_hashes
    }

    /// A small hash map often keeps its order by chance, so this makes several copies.
    fn search_unordered_bytes(&mut self) -> Result<(), Error> {
        if self.is_inherited() && !self.checks.is_unordered {
            self.check_round_trips(COPIES)?;
        }
        Ok(())
    }

    /// Restores a small snapshot up to `copies` times, and compares it. Otherwise, a restart would change the state of
    /// one node silently. Returns the last copy.
    fn check_round_trips(&mut self, copies: u64) -> Result<Option<M>, Error> {
        if self.checks.cost > SMALL_COST_MAX {
            return Ok(None);
        }
        let parts = collect_small(self.state.machine.snapshot()).inspect_err(|cost| self.checks.cost = *cost);
        let Ok(parts) = parts else { return Ok(None) };
        let index = self.state.applied();
        let before = StateHash::of(&parts);
        let mut last = None;
        for _ in 0..(SMALL_COST_MAX / before.cost().max(1)).clamp(1, copies) {
            let copy = last.insert(M::default());
            parts
                .iter()
                .try_for_each(|part| copy.restore(part))
                .map_err(|error| Error::machine(index, error))?;
            match before.difference(&StateHash::of(copy.snapshot())) {
                None => {}
                Some(Difference::Bytes) => return Err(Error::machine(index, PROBLEM)),
                Some(Difference::Order) if self.checks.is_unordered => {}
                // All nodes that are upgraded would stop at this entry together.
                Some(Difference::Order) if self.is_inherited() && index > self.checks.replay_end => {
                    self.checks.is_unordered = true;
                    self.warn(Warning::UnorderedBytes);
                }
                Some(Difference::Order) => return Err(Error::unordered(index)),
            }
        }
        Ok(last)
    }
}

const COPIES: u64 = 16;
const PROBLEM: &str = "a default machine that has restored the snapshot makes a different one: fix `restore` or \
                       `snapshot`, or remove the entries that `Default` adds";
