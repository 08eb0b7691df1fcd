//! The comparison of this node's history with the leader's.
//!
//! Raft assumes that applied entries are equal everywhere. That is false after a rollback that no node could detect.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openraft::LogId;

use super::types::Witness;
use crate::error::Error;

/// The witnesses of the newest applied entries.
#[derive(Clone, Default)]
pub(crate) struct History(Arc<Mutex<VecDeque<Witness>>>);

impl History {
    pub(crate) fn push(&self, witness: Witness) {
        let mut witnesses = self.lock();
        if witnesses.len() == WITNESSES_MAX {
            witnesses.pop_front();
        }
        witnesses.push_back(witness);
    }

    pub(crate) fn newest(&self) -> Option<Witness> {
        self.lock().back().copied()
    }

    /// Fails if this node had another state than the leader's `witness` shows.
    pub(crate) fn check(&self, (index, fingerprint): Witness) -> Result<(), Error> {
        let witnesses = self.lock();
        match witnesses.binary_search_by_key(&index, |(index, _)| *index) {
            Ok(at) if witnesses[at].1 != fingerprint => {
                Err(Error::diverged(format_args!("its state after Raft entry {index} differs")))
            }
            _ => Ok(()),
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Witness>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Fails unless one log can have both `applied` and the leader's entry `id`. In a log, the ids grow with the indices.
pub(crate) fn check_order(applied: LogId<u64>, id: LogId<u64>) -> Result<(), Error> {
    if id.cmp(&applied) == id.index.cmp(&applied.index) {
        Ok(())
    } else {
        Err(Error::diverged(format_args!("it has applied Raft entry {applied}, but the leader has {id}")))
    }
}

const WITNESSES_MAX: usize = 1024;
