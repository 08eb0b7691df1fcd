//! Checks of all replicas. They have one log and the same state after the same entry, and the log has each event
//! once.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use samestep_emission::{Change, Outbox};
use samestep_sim::oracle::{LogAgreement, ReplicaHashes, state_hash};

use super::client::payload;
use super::server::Watch;

/// Checks all replicas of one run. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct Oracle {
    state: Rc<RefCell<State>>,
}

#[derive(Default)]
struct State {
    log: LogAgreement<Vec<u8>>,
    hashes: ReplicaHashes,
    /// Number of snapshots that replicas installed from a leader.
    installed: u64,
    boots: u64,
}

impl Oracle {
    /// Returns the watch for one boot of a replica. The replica reports all entries from its snapshot on.
    ///
    /// If the replica contradicts an earlier report of any replica, the watch panics, which fails the run.
    pub(super) fn replica(&self, name: &str) -> Rc<dyn Watch> {
        let mut state = self.state.borrow_mut();
        state.log.began_anew(name);
        state.boots += 1;
        Rc::new(Replica { name: name.to_owned(), oracle: self.clone() })
    }

    /// Whether each of `replicas` has applied every entry that any replica has applied.
    pub(super) fn all_have_everything(&self, replicas: &[String]) -> bool {
        let state = self.state.borrow();
        let entries = state.log.entries().len() as u64;
        replicas.iter().all(|name| state.log.length_of(name) == entries)
    }

    /// Checks the events of the log, without repetitions: their numbers are 1, 2 and so on without a gap, and there
    /// are at least `published`.
    pub(super) fn events_in_order(&self, published: u64) -> Result<(), String> {
        let (state, mut seen) = (self.state.borrow(), BTreeSet::new());
        for entry in state.log.entries() {
            let Ok(Change::Emit { origin: Some(origin), payload: found, .. }) = Change::decode(entry) else {
                continue;
            };
            if !seen.insert(origin.number) {
                continue;
            }
            let next = seen.len() as u64;
            if origin.number != next || found != payload(next) {
                let found = found.escape_ascii();
                return Err(format!(
                    "event {next} of the log has the number {} and the payload {found}",
                    origin.number
                ));
            }
        }
        if (seen.len() as u64) < published {
            return Err(format!("{published} events were acknowledged, but the log has only {}", seen.len()));
        }
        Ok(())
    }

    pub(super) fn entries(&self) -> u64 {
        self.state.borrow().log.entries().len() as u64
    }

    pub(super) fn installed(&self) -> u64 {
        self.state.borrow().installed
    }

    pub(super) fn boots(&self) -> u64 {
        self.state.borrow().boots
    }
}

struct Replica {
    name: String,
    oracle: Oracle,
}

impl Watch for Replica {
    fn applied(&self, index: u64, entry: &[u8], outbox: &Outbox) {
        let state = &mut *self.oracle.state.borrow_mut();
        state.skip_to(&self.name, index - 1);
        let agreed = state.log.committed(&self.name, index - 1, entry.to_vec());
        agreed.unwrap_or_else(|error| panic!("{error}"));
        state.compare(&self.name, outbox);
    }

    fn idle(&self, outbox: &Outbox) {
        let state = &mut *self.oracle.state.borrow_mut();
        if outbox.applied().get() > state.log.length_of(&self.name) {
            state.skip_to(&self.name, outbox.applied().get());
            state.compare(&self.name, outbox);
        }
    }
}

impl State {
    /// A snapshot contains the first `length` entries. Others have reported them already, so all of them are agreed
    /// on.
    fn skip_to(&mut self, name: &str, length: u64) {
        let (from, known) = (self.log.length_of(name), self.log.entries().len() as u64);
        assert!(length <= known, "{name} has a snapshot of {length} entries, and {known} are known");
        if from >= length {
            return;
        }
        self.installed += u64::from(from > 0);
        let entries: Vec<Vec<u8>> = self.log.entries().cloned().collect();
        for (index, entry) in (0..length).zip(entries).skip_while(|(index, _)| *index < from) {
            self.log.committed(name, index, entry).expect("the entry was already agreed on");
        }
    }

    fn compare(&mut self, name: &str, outbox: &Outbox) {
        let hash = state_hash(&outbox.snapshot());
        let same = self.hashes.applied(name, outbox.applied().get(), hash);
        same.unwrap_or_else(|error| panic!("{error}"));
    }
}
