//! openraft's state machine: it applies proposals to the store, and makes and installs snapshots.

use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::path::Path;

use bytes::Bytes;
use openraft::storage::RaftStateMachine;
use openraft::{
    AnyError, BasicNode, Entry, EntryPayload, LogId, RaftSnapshotBuilder, Snapshot, SnapshotMeta,
    StorageError, StorageIOError, StoredMembership,
};
use samestep_emission::backlog::Backlog;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, watch};

use super::protocol::history::History;
use super::protocol::identity::Identity;
use super::protocol::types::{NAMING_NODE, Proposal, Serial, Types, decode, encode};
use super::raft_log::retention::Retention;
use crate::command::{Issuer, Outcome};
use crate::error::Error;
use crate::store::Store;
use crate::store::thread::StoreHandle;

pub(super) struct Machine {
    pub(super) store: StoreHandle,
    /// The issuer of this process.
    pub(super) issuer: Issuer,
    pub(super) identity: Identity,
    pub(super) progress: Progress,
    /// The backlog's present fingerprint.
    pub(super) fingerprint: u64,
    pub(super) history: History,
    pub(super) retention: Retention,
    /// The durable snapshot.
    pub(super) image: Option<Image>,
    /// The index of its last entry, for the gate of the log's purges.
    pub(super) durable: watch::Sender<Option<u64>>,
    pub(super) snapshot_wanted: watch::Sender<()>,
    /// The proposer waits for these.
    pub(super) applied: mpsc::UnboundedSender<Applied>,
}

/// The replicated state beside the backlog. It is the metadata of the snapshot file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) applied: Option<LogId<u64>>,
    pub(super) membership: StoredMembership<u64, BasicNode>,
    /// The newest applied proposal of each node.
    pub(super) serials: BTreeMap<u64, Serial>,
    /// The store's digests at the last snapshot. The first release neither writes nor reads them.
    #[serde(default)]
    pub(super) digests: Bytes,
}

/// A snapshot without its events.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Image {
    pub(super) progress: Progress,
    pub(super) backlog: Bytes,
}

/// A proposal of this process, at its entry in the log.
#[derive(Debug)]
pub(super) struct Applied {
    pub(super) serial: Serial,
    pub(super) index: u64,
    /// `None` if an earlier entry had the same proposal.
    pub(super) outcomes: Option<Vec<Outcome>>,
}

/// A snapshot that is already written.
pub(super) struct Built(Stored<Snapshot<Types>>);

type Stored<T> = Result<T, StorageError<u64>>;

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Built;

    async fn applied_state(&mut self) -> Stored<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        Ok((self.progress.applied, self.progress.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<Vec<()>>
    where
        I: IntoIterator<Item = Entry<Types>, IntoIter: Send> + Send,
    {
        let mut replies = Vec::new();
        for Entry { log_id, payload } in entries {
            match payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(proposal) => self.apply_proposal(log_id.index, proposal).await?,
                EntryPayload::Membership(members) => {
                    self.progress.membership = StoredMembership::new(Some(log_id), members);
                }
            }
            self.progress.applied = Some(log_id);
            self.note_history();
            replies.push(());
        }
        Ok(replies)
    }

    /// Writes the snapshot now, between two entries. It is small, because the events stay in their log.
    async fn get_snapshot_builder(&mut self) -> Built {
        self.retention.handle_snapshot();
        let mut progress = self.progress.clone();
        let write = move |store: &mut Store| {
            progress.digests = store.digests().into();
            let backlog = store.checkpoint(&encode(&progress))?.into();
            Ok(Image { progress, backlog })
        };
        let written = self.call(write).await;
        Built(written.map(|image| self.set_image(image)))
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, BasicNode>,
        bytes: Box<Cursor<Vec<u8>>>,
    ) -> Stored<()> {
        let (image, backlog) = Image::decode(bytes.get_ref()).map_err(|error| failed(&error))?;
        let metadata = encode(&image.progress);
        self.fingerprint = backlog.fingerprint();
        let digests = image.progress.digests.clone();
        self.call(move |store| store.set_digests(&digests).and_then(|()| store.install(&metadata, backlog)))
            .await?;
        self.progress = image.progress.clone();
        self.note_history();
        self.set_image(image);
        self.adopt_name().await.map_err(|error| failed(&error))
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(self.image.as_ref().map(Image::to_snapshot))
    }
}

impl Machine {
    pub(super) fn note_history(&self) {
        self.progress.applied.inspect(|applied| self.history.push((applied.index, self.fingerprint)));
    }

    /// Stores the identity of the cluster, if an applied entry has it.
    pub(super) async fn adopt_name(&self) -> Result<(), Error> {
        match self.progress.serials.get(&NAMING_NODE) {
            Some(serial) => self.identity.adopt_name(serial.to_name()).await,
            None => Ok(()),
        }
    }

    #[expect(clippy::result_large_err, reason = "openraft defines the error")]
    async fn apply_proposal(&mut self, index: u64, proposal: Proposal) -> Stored<()> {
        let mut wants_snapshot = self.retention.handle_applied(index, proposal.entry_bytes());
        let Proposal { node, serial, issuer, commands, witness } = proposal;
        if let Some(Err(error)) = witness.map(|witness| self.history.check(witness)) {
            return self.call(|_| Err(error)).await;
        }
        let mut outcomes = None;
        if self.progress.advance(node, serial) {
            let execute = move |store: &mut Store| {
                Ok((store.execute(commands.iter(), issuer)?, store.fingerprint(), store.wants_checkpoint()))
            };
            let (executed, fingerprint, wants_checkpoint) = self.call(execute).await?;
            self.fingerprint = fingerprint;
            outcomes = Some(executed);
            wants_snapshot |= wants_checkpoint;
        }
        if wants_snapshot {
            self.snapshot_wanted.send_replace(());
        }
        if node == NAMING_NODE {
            self.adopt_name().await.map_err(|error| failed(&error))?;
        } else if issuer.nonce == self.issuer.nonce {
            let _proposer_may_be_gone = self.applied.send(Applied { serial, index, outcomes });
        }
        Ok(())
    }

    fn set_image(&mut self, image: Image) -> Snapshot<Types> {
        self.durable.send_replace(image.progress.applied.map(|id| id.index));
        self.image.insert(image).to_snapshot()
    }

    /// After an error, the store may be behind `progress`, so it must serve no further call.
    #[expect(clippy::result_large_err, reason = "openraft defines the error")]
    async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Store) -> Result<T, Error> + Send + 'static,
    ) -> Stored<T> {
        let outcome = self.store.call(|store| {
            // The node fails the store too, once openraft has stopped. This covers the calls until then.
            call(store).inspect_err(|error| match error {
                Error::Stopped { .. } => store.fail(error.clone()),
                error => store.fail(Error::Stopped { cause: error.chain() }),
            })
        });
        outcome.await.map_err(|error| failed(&error))
    }
}

impl Progress {
    /// Decodes the `metadata` of the snapshot in `directory`. They are empty without one.
    pub(super) fn decode(directory: &Path, metadata: &[u8]) -> Result<Self, Error> {
        if metadata.is_empty() {
            return Ok(Self::default());
        }
        decode(metadata).map_err(|error| Error::corrupt(directory, error))
    }

    /// Notes a proposal of `node`. Returns false if it is a repeat, which must not be applied.
    pub(super) fn advance(&mut self, node: u64, serial: Serial) -> bool {
        let newest = self.serials.entry(node).or_default();
        let is_new = serial > *newest;
        *newest = serial.max(*newest);
        is_new
    }
}

impl Image {
    /// The snapshot with which `store` was opened, unless it precedes all entries. Gives `store` its digests.
    pub(super) async fn load(store: &StoreHandle, progress: &Progress) -> Result<Option<Self>, Error> {
        let digests = progress.digests.clone();
        let backlog = store.call(move |store| store.set_digests(&digests).map(|()| store.state())).await?;
        Ok(progress.applied.map(|_| Self { progress: progress.clone(), backlog: backlog.into() }))
    }

    pub(super) fn decode(bytes: &[u8]) -> io::Result<(Self, Backlog)> {
        let image: Self = decode(bytes)?;
        let backlog = Backlog::restore(&image.backlog).map_err(io::Error::other)?;
        Ok((image, backlog))
    }

    fn to_snapshot(&self) -> Snapshot<Types> {
        let Progress { applied, membership, .. } = &self.progress;
        let snapshot_id = applied.map_or_default(|id| id.to_string());
        let meta = SnapshotMeta { last_log_id: *applied, last_membership: membership.clone(), snapshot_id };
        Snapshot { meta, snapshot: Box::new(Cursor::new(encode(self))) }
    }
}

impl RaftSnapshotBuilder<Types> for Built {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        self.0.clone()
    }
}

fn failed(error: &(impl std::error::Error + 'static)) -> StorageError<u64> {
    StorageIOError::write_state_machine(AnyError::new(error)).into()
}
