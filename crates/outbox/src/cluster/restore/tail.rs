//! Applies the Raft entries of a stopped node that follow its snapshot.
//!
//! If an entry is corrupt, the node's own records replace it. The witness of a later entry shows how many of them.

use std::path::Path;

use openraft::{Entry, EntryPayload, LogIdOptionExt, RaftLogReader};
use samestep_wal::Index;

use crate::cluster::machine::Progress;
use crate::cluster::protocol::types::{Proposal, Types, Witness, decode};
use crate::cluster::{raft_log, stopped};
use crate::command::Command;
use crate::error::Error;
use crate::store::Store;
use crate::store::salvage::{Salvage, Salvaged, SalvagedLog};
use crate::store::thread::StoreHandle;

pub(crate) struct Tail {
    progress: Progress,
    /// `None` replaces a corrupt entry.
    entries: Vec<Option<Entry<Types>>>,
    /// The records that the node had derived after its snapshot. Empty unless its directory is corrupt.
    records: Vec<Salvaged>,
}

impl Tail {
    /// `store` is the node's, and `metadata` are those of its snapshot. Gives `store` its digests.
    pub(crate) async fn open(
        directory: &Path,
        segment_bytes: u64,
        store: &StoreHandle,
        metadata: &[u8],
    ) -> Result<Self, Error> {
        let progress = Progress::decode(directory, metadata)?;
        let digests = progress.digests.clone();
        let identity =
            store.call(move |store| store.set_digests(&digests).map(|()| store.identity())).await?;
        let (id, _) = identity.ok_or_else(|| Error::corrupt(directory, "it has never run as a node"))?;
        let (mut log, _) = raft_log::open(directory, segment_bytes, id, store).await?;
        raft_log::check(&mut log, directory, progress.applied).await?;
        let entries = log.try_get_log_entries(progress.applied.next_index()..).await.map_err(stopped)?;
        log.wal().clone().close().await.map_err(Error::log)?;
        Ok(Self { progress, entries: entries.into_iter().map(Some).collect(), records: Vec::new() })
    }

    /// Like [`Self::open`], for a corrupt directory. Also returns the digests of its snapshot. This blocks.
    pub(crate) fn salvage(directory: &Path, store: &mut Salvage) -> Result<(Self, Vec<u8>), Error> {
        let progress = Progress::decode(directory, &store.metadata)?;
        let mut log = SalvagedLog::open(&directory.join("raft"))?;
        if store.raft_log.as_ref().zip(log.id).is_some_and(|(expected, id)| expected != id.as_bytes()) {
            return Err(Error::corrupt(directory, "its Raft log is that of another node"));
        }
        let first = progress.applied.next_index();
        if first < log.indices.start {
            return Err(Error::corrupt(directory, "the snapshot is missing or too old"));
        }
        let entries = (first..log.indices.end).map(|index| Ok(decode(&log.read(index)?.0).ok()));
        let mut entries: Vec<_> = entries.collect::<Result<_, Error>>()?;
        if log.has_corrupt_end && entries.last().is_none_or(Option::is_some) {
            entries.push(None);
        }
        store.findings.append(&mut log.findings);
        let digests = progress.digests.to_vec();
        Ok((Self { progress, entries, records: std::mem::take(&mut store.tail) }, digests))
    }

    /// Applies all entries to `target`, which has the state of the snapshot. A node does not know which of its last
    /// entries were confirmed, and the callers of the others do not know their outcome. Returns a line about each loss.
    pub(crate) fn apply(mut self, target: &mut Store) -> Result<Vec<String>, Error> {
        let (first_record, mut losses) = (target.applied_end(), Vec::new());
        let (snapshot, entries) = (self.progress.applied, std::mem::take(&mut self.entries));
        let witnesses: Vec<_> = entries.iter().flatten().filter_map(|it| proposal_of(it)?.witness).collect();
        // The records have replaced the entries up to this one.
        let mut replaced = None;
        // After a loss, later events may get other indices. Their records and acknowledgements then name other events.
        let mut shifted_from = Index::new(u64::MAX);
        for (index, entry) in (snapshot.next_index()..).zip(&entries) {
            let is_replaced = Some(index) <= replaced;
            let Some(entry) = entry else {
                if !is_replaced {
                    let start = target.applied_end();
                    let used = usize::try_from(start.get() - first_record.get()).unwrap_or(usize::MAX);
                    replaced =
                        replace(index, self.records.get(used..).unwrap_or_default(), &witnesses, target)?;
                    if replaced.is_none() {
                        shifted_from = shifted_from.min(start);
                        self.records.clear();
                        losses.push(format!(
                            "the calls from Raft entry {index} on may be incomplete or repeated"
                        ));
                    }
                }
                continue;
            };
            // After a crash, the log may end with entries that an installed snapshot has replaced.
            if let Some(proposal) = proposal_of(entry).filter(|_| Some(entry.log_id) > snapshot)
                && self.progress.advance(proposal.node, proposal.serial)
                && !is_replaced
            {
                let is_safe = |it: &&Command| !matches!(it, Command::Acknowledge { token, .. } if token.index() >= shifted_from);
                target.execute(proposal.commands.iter().filter(is_safe), proposal.issuer)?;
            }
        }
        Ok(losses)
    }
}

/// Applies `records` instead of the corrupt entry `index`, up to the first state that a witness confirms. Returns the
/// entry of that witness. Without one, applies all of them.
fn replace(
    index: u64,
    records: &[Salvaged],
    witnesses: &[Witness],
    target: &mut Store,
) -> Result<Option<u64>, Error> {
    let fingerprints = target.fingerprints_after(records);
    let count_of = |&(entry, fingerprint): &Witness| {
        Some((entry, fingerprints.iter().position(|it| *it == fingerprint)?))
    };
    let confirmed = witnesses.iter().filter(|(entry, _)| *entry >= index).find_map(count_of);
    target.extend(&records[..confirmed.map_or(fingerprints.len() - 1, |(_, count)| count)])?;
    Ok(confirmed.map(|(entry, _)| entry))
}

fn proposal_of(entry: &Entry<Types>) -> Option<&Proposal> {
    if let EntryPayload::Normal(proposal) = &entry.payload { Some(proposal) } else { None }
}
