//! The unwritten changes whose results are still pending, and which may therefore be withdrawn.
//!
//! A ticket or a blocking call holds the [`Claim`] of its change. Dropping the claim acknowledges the change.

use std::ops::Range;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use samestep_replay_traits::Index;

use crate::blocking::group_commit::Fields;
use crate::error::Failure;
use crate::id::Lsn;
use crate::log::Log;

/// The link between a change and the ticket or call that reports its result.
#[derive(Debug)]
pub(crate) struct Claim {
    change: Change,
    /// The reason for the withdrawal. It is set under the main lock.
    withdrawal: OnceLock<Failure>,
    is_reported: AtomicBool,
}

#[derive(Debug)]
enum Change {
    /// The frames of a blocking call.
    Call(Range<Lsn>),
    /// The batch of a ticket.
    Ticket(Range<Index>),
    /// A batch whose caller sees only the outcome of its ticket, so dropping the ticket acknowledges nothing. A failed
    /// write withdraws the batch at once, also if its future is not polled.
    Revocable(Range<Index>),
}

/// The reason for which a change cannot be withdrawn.
pub(crate) enum Obstacle {
    /// An acknowledged change follows it. That lasts until both are written.
    Pinned,
    /// Records are being written or synced.
    Busy,
}

impl Claim {
    fn new(change: Change) -> Arc<Self> {
        Arc::new(Self { change, withdrawal: OnceLock::new(), is_reported: AtomicBool::new(false) })
    }

    /// Fails if the change is withdrawn. The caller must return the error.
    pub(crate) fn report(&self) -> Result<(), Failure> {
        let Some(failure) = self.withdrawal.get() else { return Ok(()) };
        self.is_reported.store(true, Relaxed);
        Err(failure.clone())
    }

    /// The error of a withdrawn ticket that has not returned it.
    pub(crate) fn unreported(&self) -> Option<&Failure> {
        let is_owed = matches!(self.change, Change::Ticket(_)) && !self.is_reported.load(Relaxed);
        self.withdrawal.get().filter(|_| is_owed)
    }

    fn is_revocable(&self) -> bool {
        matches!(self.change, Change::Revocable(_))
    }

    /// Whether a claim in [`Fields::claims`] has no other owner.
    fn is_acknowledged(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) == 1 && !self.is_revocable()
    }

    fn is_written(&self, log: &Log) -> bool {
        match &self.change {
            Change::Call(frames) => frames.end <= log.written_watermark(),
            Change::Ticket(indices) | Change::Revocable(indices) => indices.end <= log.written_next(),
        }
    }
}

impl Fields {
    /// Returns the claim of the newest batch, which starts at `first`.
    pub(crate) fn claim_batch(&mut self, first: Index, is_revocable: bool) -> Arc<Claim> {
        let change = if is_revocable { Change::Revocable } else { Change::Ticket };
        let claim = Claim::new(change(first..self.next_index()));
        self.claims.push_back(Arc::clone(&claim));
        claim
    }

    /// Returns the claim of a blocking call that has just staged `frames`. There is none if the call changes nothing,
    /// or returns without a write.
    #[inline]
    pub(crate) fn claim_frames(&mut self, frames: Range<Lsn>, is_durable: bool) -> Option<Arc<Claim>> {
        if frames.is_empty() {
            return None;
        }
        // A call with exclusive access stages its frames before the backlog.
        let at = self.claims.len() - self.claims.iter().rev().take_while(|it| self.is_in_backlog(it)).count();
        if !is_durable && !self.log.is_buffer_full() {
            self.claims.drain(..at);
            return None;
        }
        let claim = Claim::new(Change::Call(frames));
        self.claims.insert(at, Arc::clone(&claim));
        Some(claim)
    }

    /// Forgets the claims of the changes that are written.
    pub(super) fn retire_claims(&mut self) {
        // The indices of a truncated batch do not show that it is written, but the claim of the truncation does.
        if let Some(last) = self.claims.iter().rposition(|claim| claim.is_written(&self.log)) {
            self.claims.drain(..=last);
        }
    }

    /// Whether the newest change is a revocable batch that is not written yet.
    pub(crate) fn has_revocable(&self) -> bool {
        self.claims.back().is_some_and(|claim| claim.is_revocable())
    }

    /// Whether a blocking call may be about to withdraw its change.
    pub(super) fn has_pending_call(&self) -> bool {
        self.claims.iter().any(|claim| matches!(claim.change, Change::Call(_)) && !claim.is_acknowledged())
    }

    /// Withdraws the newest changes that are revocable.
    pub(super) fn revoke(&mut self, failure: &Failure) {
        while self.has_revocable() {
            self.withdraw_newest(failure);
        }
    }

    /// Withdraws the unwritten change of `claim` and all later ones, or none. Returns their claims.
    pub(super) fn withdraw_from(
        &mut self,
        claim: &Arc<Claim>,
        failure: &Failure,
    ) -> Result<Vec<Arc<Claim>>, Obstacle> {
        let mut pending = self.claims.iter().rev().take_while(|other| !other.is_acknowledged());
        let later = pending.position(|other| Arc::ptr_eq(other, claim)).ok_or(Obstacle::Pinned)?;
        if self.log.is_committing() {
            return Err(Obstacle::Busy);
        }
        Ok((0..=later).map(|_| self.withdraw_newest(failure)).collect())
    }

    fn withdraw_newest(&mut self, failure: &Failure) -> Arc<Claim> {
        let claim = self.claims.pop_back().expect("a change to withdraw must have a claim");
        let is_withdrawn = match &claim.change {
            Change::Call(frames) => self.log.withdraw(frames),
            Change::Ticket(indices) | Change::Revocable(indices) if self.is_in_backlog(&claim) => {
                self.truncate_backlog(indices.start);
                true
            }
            Change::Ticket(indices) | Change::Revocable(indices) => {
                self.log.withdraw_entries(indices.clone())
            }
        };
        assert!(is_withdrawn, "the newest claim must belong to the newest change");
        claim.withdrawal.get_or_init(|| failure.clone());
        claim
    }

    fn is_in_backlog(&self, claim: &Claim) -> bool {
        let (Change::Ticket(indices) | Change::Revocable(indices)) = &claim.change else { return false };
        self.backlog.is_some() && indices.start >= self.log.next_index()
    }
}
