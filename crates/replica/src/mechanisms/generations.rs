//! Lets only one copy of a directory act as its member. All times are ticks.
//!
//! A recovering node has no generation. Its peers admit it once no other process of its member is heard. It then claims
//! a generation above all that they know, and recovers only from peers that have stored the claim. Those peers reject
//! each lower generation.
//!
//! Every quorum includes such a peer, but the leader that counts the quorum may not be one. So each hello and each status
//! carries the sender's whole table, ahead of its later Raft messages. A node that learns of a higher generation discards
//! the responses of the lower one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::peers::CONTACT_TICKS;

pub(crate) struct Generations {
    id: u64,
    own: Option<Generation>,
    known: Table,
    /// The part of `known` that is durable.
    stored: Table,
    /// The process that acts as each peer.
    holders: BTreeMap<u64, Holder>,
    /// The first call of each copy that waits for the end of a holder, by id and incarnation.
    contenders: BTreeMap<(u64, u64), u64>,
}

/// The default is the generation of a directory that has never recovered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Generation {
    number: u64,
    /// Orders two copies that have claimed the same number.
    nonce: u64,
}

/// The highest known generation of each member that has recovered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Table(BTreeMap<u64, Generation>);

/// One start of a node. The default stands for a node of release 0.3.0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Process {
    pub(crate) incarnation: u64,
    pub(crate) generation: Option<Generation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Accepted,
    /// The caller is a copy, and another process of its member may still run.
    Wait,
    /// The caller is a copy, and another process of its member has responded long after the copy's first call.
    Duplicate,
    /// A copy has replaced the caller.
    Superseded,
}

struct Holder {
    process: Process,
    heard_at: u64,
}

impl Table {
    pub(crate) fn get(&self, id: u64) -> Generation {
        self.0.get(&id).copied().unwrap_or_default()
    }
}

impl Default for Process {
    fn default() -> Self {
        Self { incarnation: 0, generation: Some(Generation::default()) }
    }
}

impl Generations {
    pub(crate) fn new(id: u64, own: Option<Generation>, stored: Table) -> Self {
        Self { id, own, known: stored.clone(), stored, holders: BTreeMap::new(), contenders: BTreeMap::new() }
    }

    pub(crate) fn own(&self) -> Option<Generation> {
        self.own
    }

    pub(crate) fn known(&self) -> &Table {
        &self.known
    }

    pub(crate) fn stored(&self) -> &Table {
        &self.stored
    }

    pub(crate) fn handle_stored(&mut self, table: Table) {
        self.stored = table;
    }

    /// Takes a generation above all known ones of this member.
    pub(crate) fn claim(&mut self, nonce: u64) {
        let generation = Generation { number: self.known.get(self.id).number + 1, nonce };
        self.own = Some(generation);
        self.known.0.insert(self.id, generation);
    }

    pub(crate) fn abandon(&mut self) {
        self.own = None;
    }

    /// Whether the sender of `table` knows a later copy of this node.
    pub(crate) fn is_outdated_by(&self, table: &Table) -> bool {
        self.own.is_some_and(|own| own < table.get(self.id))
    }

    /// Returns the peers whose generation has risen.
    pub(crate) fn merge(&mut self, table: &Table, is_removed: impl Fn(u64) -> bool) -> Vec<u64> {
        assert!(!self.is_outdated_by(table), "an outdated node must not adopt the table of its successor");
        self.known.0.retain(|id, _| !is_removed(*id));
        let mut raised = Vec::new();
        for (id, generation) in &table.0 {
            if *generation > self.known.get(*id) && !is_removed(*id) {
                self.known.0.insert(*id, *generation);
                raised.extend(Some(*id).filter(|id| *id != self.id));
            }
        }
        raised
    }

    /// Decides whether `process` may act as the member `id`.
    pub(crate) fn judge(&mut self, id: u64, process: Process, now: u64) -> Admission {
        if let Some(generation) = process.generation {
            return if generation < self.known.get(id) { Admission::Superseded } else { Admission::Accepted };
        }
        let holder = self.holders.get(&id);
        // A node that has just started has had no time to hear the original.
        let heard_at = holder.map_or(0, |holder| holder.heard_at);
        let is_holder = holder.is_some_and(|holder| holder.process.incarnation == process.incarnation);
        if is_holder || now > heard_at + CONTACT_TICKS {
            return Admission::Accepted;
        }
        self.contenders.retain(|_, since| now < *since + 60 * CONTACT_TICKS);
        // The last statuses of a process that has ended may still be in flight.
        let since = *self.contenders.entry((id, process.incarnation)).or_insert(now);
        if heard_at > since + CONTACT_TICKS { Admission::Duplicate } else { Admission::Wait }
    }

    /// Makes `process` the holder of the member `id`, after [`Self::judge`] has accepted its hello.
    pub(crate) fn handle_hello(&mut self, id: u64, mut process: Process, now: u64) {
        // The hello of the second link may be older than the last status.
        if let Some(holder) = self.holders.get(&id).filter(|it| it.process.incarnation == process.incarnation)
        {
            process.generation = process.generation.max(holder.process.generation);
        }
        self.handle_status(id, process, now);
    }

    pub(crate) fn handle_status(&mut self, id: u64, process: Process, now: u64) {
        self.holders.insert(id, Holder { process, heard_at: now });
    }

    pub(crate) fn is_holder(&self, id: u64, incarnation: u64) -> bool {
        self.holders.get(&id).is_some_and(|holder| holder.process.incarnation == incarnation)
    }

    /// Whether Raft may count the messages of this process.
    pub(crate) fn is_current(&self, id: u64, incarnation: u64) -> bool {
        let generation = self.holders.get(&id).and_then(|holder| holder.process.generation);
        self.is_holder(id, incarnation) && generation >= Some(self.known.get(id))
    }
}

#[cfg(test)]
mod tests {
    use super::{Admission, CONTACT_TICKS, Generation, Generations, Process, Table};

    const ORIGINAL: Process =
        Process { incarnation: 1, generation: Some(Generation { number: 0, nonce: 0 }) };
    const COPY: Process = Process { incarnation: 2, generation: None };

    fn peer() -> Generations {
        let mut peer = Generations::new(1, Some(Generation::default()), Table::default());
        peer.handle_hello(3, ORIGINAL, 100);
        peer
    }

    fn claim(known: &Table, nonce: u64) -> Generations {
        let mut copy = Generations::new(3, None, Table::default());
        copy.merge(known, |_| false);
        copy.claim(nonce);
        copy
    }

    #[test]
    fn a_copy_waits_until_its_original_is_silent() {
        let mut peer = peer();
        assert_eq!(peer.judge(3, COPY, 100), Admission::Wait);
        assert_eq!(peer.judge(3, COPY, 101 + CONTACT_TICKS), Admission::Accepted);
        assert_eq!(peer.judge(2, COPY, CONTACT_TICKS), Admission::Wait);
    }

    #[test]
    fn a_copy_is_a_duplicate_if_its_original_keeps_responding() {
        let mut peer = peer();
        for (now, admission) in [
            (100, Admission::Wait),
            (100 + CONTACT_TICKS, Admission::Wait),
            (101 + CONTACT_TICKS, Admission::Duplicate),
        ] {
            peer.handle_status(3, ORIGINAL, now);
            assert_eq!(peer.judge(3, COPY, now), admission);
        }
    }

    #[test]
    fn a_claim_supersedes_the_original_and_ends_its_links() {
        let mut peer = peer();
        assert!(peer.is_current(3, 1));
        assert_eq!(peer.merge(claim(&Table::default(), 7).known(), |_| false), [3]);
        assert!(!peer.is_current(3, 1));
        assert_eq!(peer.judge(3, ORIGINAL, 100), Admission::Superseded);
        assert_eq!(peer.judge(3, Process::default(), 100), Admission::Superseded);
    }

    #[test]
    fn claims_are_unique_and_exceed_the_known_ones() {
        let [first, rival] = [9, 8].map(|nonce| claim(&Table::default(), nonce));
        assert!(rival.is_outdated_by(first.known()) && !first.is_outdated_by(rival.known()));
        assert!(first.is_outdated_by(claim(first.known(), 0).known()));
    }

    #[test]
    fn a_copy_counts_only_with_a_generation() {
        let mut peer = peer();
        peer.handle_hello(3, COPY, 200);
        assert!(!peer.is_current(3, 2) && !peer.is_current(3, 1));
        peer.handle_status(3, Process { generation: claim(&Table::default(), 7).own(), ..COPY }, 200);
        peer.handle_hello(3, COPY, 200);
        assert!(peer.is_current(3, 2));
    }
}
