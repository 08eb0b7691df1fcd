//! The core of one replica on a disk in memory. The lane moves its clock and its messages, step by step.

use std::path::PathBuf;

use raft::eraftpb::{Message, MessageType};
use samestep_emission::{Outbox, Relay, RelayOptions};
use samestep_memory_providers::{MemoryStorageProvider, MemoryWorld};
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};
use samestep_replay_traits::LaneError;
use samestep_replica::sans_io::{Core, Directory, Image, Members};
use samestep_replica::{Error, Options};

use super::shop::Orders;

pub(super) struct Node {
    /// The lanes propose the changes of its outbox themselves.
    pub(super) core: Core<Orders, MemoryStorageProvider>,
    directory: Directory<MemoryStorageProvider>,
    /// The snapshots that have arrived, and are not on the disk yet.
    received: Vec<Message>,
    /// The relay of the last term in which this node has served.
    relay: Option<Relay>,
}

impl Node {
    /// Opens the node `id` of a cluster of `nodes`. A snapshot is due after about `snapshot_entries`.
    pub(super) fn open(
        world: &MemoryWorld,
        id: u64,
        nodes: u64,
        snapshot_entries: u64,
    ) -> Result<Self, Error> {
        let options =
            Options::new(id, "unused", "the lanes' secret").snapshot_bytes(snapshot_entries * ENTRY_BYTES);
        world.block_on(async |providers| {
            let (directory, mut core) = Directory::open(&providers, &options).await?;
            if core.snapshot_index() == 0 {
                let founders = Members::founders((1..=nodes).map(|id| (id, String::new(), 0)));
                core.handle_founded(&directory.save(Image::first::<Orders>(founders)).await?.0);
            }
            Ok(Self { core, directory, received: Vec::new(), relay: None })
        })
    }

    /// The relay and the outbox, while this node serves. The lanes deliver the events themselves.
    pub(super) fn relay(&mut self) -> Option<(&mut Relay, &mut Outbox)> {
        let term = self.core.serves().then(|| self.core.outbox().leader_epoch().term)?;
        self.relay.take_if(|relay| relay.term() != term);
        // The bus of the clients loses deliveries, so the relay must resend them soon.
        let options = RelayOptions::default().resend_ticks_min(20).resend_ticks_max(80);
        let new = || Relay::new(term, options).expect("the options must be in range");
        Some((self.relay.get_or_insert_with(new), self.core.outbox_mut()))
    }

    pub(super) fn step(&mut self, message: Message) -> Result<(), Error> {
        if message.get_msg_type() == MessageType::MsgSnapshot {
            self.received.push(message);
            return Ok(());
        }
        self.core.handle_message(message)
    }

    /// Performs all work on the disk but a new snapshot, and returns the messages. A snapshot travels in its message.
    pub(super) fn persist(&mut self, world: &MemoryWorld) -> Result<Vec<Message>, LaneError> {
        world.block_on(async |providers| {
            let (storage, core) = (providers.storage(), &mut self.core);
            for mut message in self.received.drain(..) {
                let file =
                    storage.open(&snapshot_path(&message), OpenOptions::read_write().create_empty()).await?;
                file.write_all_and_sync(message.mut_snapshot().take_data().to_vec(), 0).await.0?;
                storage.sync_dir("replica".as_ref()).await?;
                core.handle_message(message)?;
            }
            loop {
                let has_advanced = core.advance()?;
                if let Some(flush) = core.poll_flush() {
                    flush.await?;
                    core.handle_flushed();
                } else if let Some(fetch) = core.poll_fetch() {
                    core.handle_fetched(fetch.await?);
                } else if let Some(index) = core.poll_restore() {
                    let (_, state, bytes) = self.directory.load(index).await?;
                    core.handle_restored(state, bytes);
                } else if !has_advanced {
                    break;
                }
            }
            let mut messages = core.poll_messages();
            for message in
                messages.iter_mut().filter(|message| message.get_msg_type() == MessageType::MsgSnapshot)
            {
                let file = storage.open(&snapshot_path(message), OpenOptions::read_only()).await?;
                let (read, bytes) =
                    file.read_exact_at(vec![0; usize::try_from(file.metadata().await?.len)?], 0).await;
                read?;
                message.mut_snapshot().data = bytes.into();
                // If the snapshot is lost, the leader notices it by the follower's rejections.
                core.handle_snapshot_sent(message.to, message.term, true);
            }
            Ok(messages)
        })
    }

    /// Makes a snapshot if one is due.
    pub(super) fn compact(&mut self, world: &MemoryWorld) -> Result<(), Error> {
        let Some(image) = self.core.poll_snapshot() else { return Ok(()) };
        world.block_on(async |_| {
            let (header, bytes) = self.directory.save(image).await?;
            self.core.handle_saved(&header, bytes)?;
            self.directory.remove_snapshots_before(self.core.snapshot_index()).await
        })
    }
}

fn snapshot_path(message: &Message) -> PathBuf {
    format!("replica/snapshot-{:020}", message.get_snapshot().get_metadata().index).into()
}

/// The size with which an entry of these lanes counts towards a snapshot.
const ENTRY_BYTES: u64 = 80;
