//! The calls that only a node of a cluster makes on its store.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use samestep_emission::backlog::Backlog;
use samestep_wal::{Index, LogId, StateRecord};

use super::salvage::Salvaged;
use super::{NODE_SLOT, Store};
use crate::error::Error;

impl Store {
    /// The id of this node and the identity of its Raft log, unless this is its first start.
    pub(crate) fn identity(&self) -> Option<(u64, Vec<u8>)> {
        self.wal.state(NODE_SLOT).map(|state| (state.aux, state.payload))
    }

    pub(crate) fn set_identity(&self, id: u64, raft_log: LogId) -> Result<(), Error> {
        self.put_state(NODE_SLOT, id, raft_log.as_bytes().to_vec())
    }

    pub(crate) fn node_state(&self, slot: u16) -> Option<Vec<u8>> {
        self.wal.state(slot).map(|state| state.payload)
    }

    pub(crate) fn set_node_state(&self, slot: u16, payload: Vec<u8>) -> Result<(), Error> {
        self.put_state(slot, 0, payload)
    }

    /// The Raft log that each peer had at the first contact. A node that lost its log has forgotten its votes and
    /// acknowledgements, so it must not take part under its old id.
    pub(crate) fn peer_logs(&self) -> BTreeMap<u64, [u8; 16]> {
        let known = self.node_state(PEERS_SLOT).unwrap_or_default();
        let decode = |peer: &[u8]| Some((u64::from_le_bytes(*peer.first_chunk()?), *peer.last_chunk()?));
        known.chunks(PEER_BYTES).filter_map(decode).collect()
    }

    /// Adds a peer to [`Self::peer_logs`], unless its id is there.
    pub(crate) fn remember_peer(&self, id: u64, raft_log: [u8; 16]) -> Result<(), Error> {
        if self.peer_logs().contains_key(&id) {
            return Ok(());
        }
        let mut known = self.node_state(PEERS_SLOT).unwrap_or_default();
        known.extend(id.to_le_bytes().into_iter().chain(raft_log));
        known.drain(..known.len().saturating_sub(PEERS_MAX * PEER_BYTES));
        self.set_node_state(PEERS_SLOT, known)
    }

    /// The identities of the Raft logs of this node, and of the peers that it has met.
    pub(crate) fn raft_logs(&self) -> Vec<[u8; 16]> {
        let own = self.node_state(NODE_SLOT).and_then(|log| log.try_into().ok());
        self.peer_logs().into_values().chain(own).collect()
    }

    /// The snapshot of the backlog.
    pub(crate) fn state(&self) -> Vec<u8> {
        self.backlog.snapshot()
    }

    /// The indices of the log. It may have records that this process has not applied.
    pub(crate) fn indices(&self) -> Range<Index> {
        let end = self.wal.next_index();
        self.wal.first_index().unwrap_or(end)..end
    }

    /// The index after the last applied record.
    pub(crate) fn applied_end(&self) -> Index {
        self.backlog.next_index()
    }

    pub(crate) fn fingerprint(&self) -> u64 {
        self.backlog.fingerprint()
    }

    /// Adds `records` from `first` on, of a snapshot that needs the entries from `needed_from` on. Returns the index of
    /// the next record that the log lacks.
    pub(crate) fn receive(
        &self,
        needed_from: Index,
        first: Index,
        records: &[Bytes],
    ) -> Result<Index, Error> {
        if self.wal.next_index() < needed_from {
            self.wal.restart_at(needed_from).map_err(Error::log)?;
        }
        if first <= self.wal.next_index() {
            self.append(first, records, &BTreeMap::new())?;
        }
        Ok(self.wal.next_index())
    }

    /// Continues from a leader's backlog, whose records were received.
    pub(crate) fn install(&mut self, metadata: &[u8], backlog: Backlog) -> Result<(), Error> {
        assert!(backlog.next_index() <= self.wal.next_index(), "the records must precede their snapshot");
        self.backlog = backlog;
        self.drop_old_preview();
        self.checkpoint(metadata)?;
        self.feed.refresh(&self.backlog);
        Ok(())
    }

    /// The fingerprint after each prefix of `records` that continues the backlog, beginning with the empty one.
    pub(crate) fn fingerprints_after(&self, records: &[Salvaged]) -> Vec<u64> {
        let mut backlog = self.backlog.clone();
        let later = records
            .iter()
            .map_while(|(record, _)| backlog.replay(record).ok().map(|()| backlog.fingerprint()));
        std::iter::once(self.fingerprint()).chain(later).collect()
    }

    /// Appends and applies `records`, which [continue the backlog](Self::fingerprints_after).
    pub(crate) fn extend(&mut self, records: &[Salvaged]) -> Result<(), Error> {
        for (record, aux) in records {
            let index = self.backlog.next_index();
            self.append(index, &[record], &BTreeMap::new())?;
            self.backlog.replay(record).map_err(|error| Error::corrupt(&self.directory, error))?;
            self.digests.note(index, record, *aux);
        }
        self.digests.retain_producers_of(&self.backlog);
        Ok(())
    }

    /// Ends all subscriptions, so that their consumers try another node.
    pub(crate) fn disconnect_all(&mut self) {
        self.feed.end_all(&Error::Unavailable);
    }

    fn put_state(&self, slot: u16, aux: u64, payload: Vec<u8>) -> Result<(), Error> {
        self.wal.put_state(slot, &StateRecord { index: Index::new(0), aux, payload }).map_err(Error::log)?;
        self.wal.sync().map_err(Error::log)
    }
}

/// The state slot with the id and the Raft log's identity of each peer, oldest first.
const PEERS_SLOT: u16 = 2;
const PEER_BYTES: usize = 24;
const PEERS_MAX: usize = 128;
