//! The invariants of Raft, for a test whose nodes share one thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use samestep_emission::Outbox;

/// Compares the actions of all nodes of a cluster, also across their restarts. Clones share their state. A node panics
/// if it votes twice in a term, if a term has two leaders, or if two nodes differ in an entry or in their outboxes.
#[derive(Clone, Debug, Default)]
pub struct Invariants(Rc<RefCell<Seen>>);

#[derive(Debug, Default)]
struct Seen {
    /// By term.
    leaders: BTreeMap<u64, u64>,
    /// The candidate, by node and term.
    votes: BTreeMap<(u64, u64), u64>,
    /// The term, and checksums of the entry and of the outbox after it, by index.
    entries: BTreeMap<u64, (u64, u32, u32)>,
    /// The last applied entry, by node.
    applied: BTreeMap<u64, u64>,
    installed: u64,
}

/// An action of a node.
#[derive(Clone, Copy)]
pub(super) enum Fact<'a> {
    Leads {
        term: u64,
    },
    /// The vote leaves the node.
    Votes {
        term: u64,
        candidate: u64,
    },
    Applied {
        index: u64,
        term: u64,
        data: &'a [u8],
        outbox: &'a Outbox,
    },
    Installed {
        index: u64,
    },
}

impl Invariants {
    /// The number of elections that a node has won.
    pub fn leaders(&self) -> usize {
        self.0.borrow().leaders.len()
    }

    /// The number of snapshots that nodes have got from a leader.
    pub fn installed(&self) -> u64 {
        self.0.borrow().installed
    }

    /// The last entry that any node has applied.
    pub fn applied(&self) -> u64 {
        self.0.borrow().entries.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// The entry that `node` has applied last.
    pub fn applied_by(&self, node: u64) -> u64 {
        self.0.borrow().applied.get(&node).copied().unwrap_or(0)
    }

    pub(super) fn check(&self, node: u64, fact: Fact<'_>) {
        let seen = &mut *self.0.borrow_mut();
        match fact {
            Fact::Leads { term } => {
                let first = seen.leaders.insert(term, node).unwrap_or(node);
                assert!(
                    first == node,
                    "a term must have one leader, but {first} and {node} lead term {term}"
                );
            }
            Fact::Votes { term, candidate } => {
                let first = *seen.votes.entry((node, term)).or_insert(candidate);
                assert!(
                    first == candidate,
                    "a node must vote once per term, but {node} votes for {first} and {candidate} in term {term}"
                );
            }
            Fact::Applied { index, term, data, outbox } => {
                seen.applied.insert(node, index);
                let own = (term, crc32fast::hash(data), crc32fast::hash(&outbox.snapshot()));
                let first = *seen.entries.entry(index).or_insert(own);
                assert!(
                    first == own,
                    "all nodes must apply equal entries, but {node} differs at entry {index}"
                );
            }
            Fact::Installed { index } => {
                seen.installed += 1;
                seen.applied.insert(node, index);
            }
        }
    }
}
