//! Drains an embedded outbox whose disk is full.
//!
//! An acknowledgement frees space, but its record needs a new segment. So on a full disk, changes other than events are
//! stored only in the snapshot. The file `reserve` keeps the space for that.

use std::fs::File;
use std::io::{self, Read};
use std::thread;
use std::time::Duration;

use samestep_wal::Index;

use super::digests::Batch;
use super::{Checkpoint, Store};
use crate::command::{Command, Issuer, Outcome, Request};
use crate::error::Error;

impl Store {
    /// Executes the requests of an embedded outbox, and replies to them.
    pub(super) fn serve(&mut self, group: Vec<Request>, issuer: Issuer) {
        if self.backlog.next_index() >= self.reserve_until {
            self.fill_reserve();
        }
        let outcomes = self.execute(group.iter().map(|request| &request.command), issuer);
        let Err(full @ Error::NoSpace(_)) = outcomes else { return Request::reply_to_all(group, outcomes) };
        let (publishes, others): (Vec<_>, Vec<_>) =
            group.into_iter().partition(|request| matches!(request.command, Command::Publish { .. }));
        let outcomes = self.execute_without_records(&others, issuer).map_err(|error| match error {
            error if is_disk_full(&error) => full.clone(),
            error => error,
        });
        let has_pruned = matches!(outcomes, Ok(Some(_)));
        Request::reply_to_all(others, outcomes.map(Option::unwrap_or_default));
        let commands = publishes.iter().map(|request| &request.command);
        let outcomes = if has_pruned { self.execute(commands, issuer) } else { Err(full) };
        Request::reply_to_all(publishes, outcomes);
    }

    /// Writes a snapshot of an embedded outbox, whose metadata are its digests.
    pub(super) fn checkpoint_embedded(&mut self) -> Result<(), Error> {
        self.check_usable()?;
        // The log has the acknowledgements since the old snapshot. This frees space on a full disk.
        self.prune()?;
        self.checkpoint_with_reserve()
    }

    /// Extends the reserve to four snapshots, as far as the disk has space.
    fn fill_reserve(&mut self) {
        let snapshot_bytes = self.snapshot_bytes().max(16 << 10);
        let fill = || {
            let mut file = File::options().create(true).append(true).open(self.directory.join(NAME))?;
            let missing = (4 * snapshot_bytes).saturating_sub(file.metadata()?.len());
            io::copy(&mut io::repeat(0).take(missing), &mut file)
        };
        let covered = if fill().is_ok() { snapshot_bytes / GROWTH_BYTES } else { 0 };
        self.reserve_until = Index::new(self.backlog.next_index().get() + covered);
    }

    /// Frees the space for one snapshot. More would let the log start another segment.
    fn release_reserve(&self) -> io::Result<()> {
        let file = File::options().write(true).open(self.directory.join(NAME))?;
        file.set_len(file.metadata()?.len().saturating_sub(self.snapshot_bytes()))
    }

    /// The space that a snapshot takes on the disk.
    fn snapshot_bytes(&self) -> u64 {
        ((self.backlog.snapshot().len() + self.digests.bytes() + 64) as u64).next_multiple_of(4096)
    }

    /// Stores the effects of `requests` in a snapshot. Returns `None` if there are none, and no space to free either.
    fn execute_without_records(
        &mut self,
        requests: &[Request],
        issuer: Issuer,
    ) -> Result<Option<Vec<Outcome>>, Error> {
        self.check_usable()?;
        if requests.is_empty() && Checkpoint::of(&self.backlog, 0).freed_bytes <= self.checkpoint.freed_bytes
        {
            return Ok(None);
        }
        self.prune()?;
        let commands = requests.iter().map(|request| &request.command);
        let outcomes: Vec<_> = self.backlog.without_records(|backlog| {
            let apply = |command| self.digests.apply(command, backlog, issuer, &mut Batch::default());
            commands.clone().map(apply).collect()
        });
        self.checkpoint_with_reserve().inspect_err(|_| self.is_stale = true)?;
        self.announce(commands, &outcomes);
        Ok(Some(outcomes))
    }

    #[expect(clippy::disallowed_methods, reason = "the outbox is a driver, and this is its own thread")]
    fn checkpoint_with_reserve(&mut self) -> Result<(), Error> {
        let metadata = self.digests.encode();
        let mut written = self.checkpoint(&metadata);
        for attempt in 0..10 {
            if !written.as_ref().is_err_and(is_disk_full) {
                break;
            }
            if attempt % 4 == 0 {
                let _shown_by_the_write = self.release_reserve();
            } else {
                // The log tries to preallocate a segment in the background. It returns that space when it fails.
                thread::sleep(Duration::from_millis(1 << attempt));
            }
            written = self.checkpoint(&metadata);
        }
        self.fill_reserve();
        written.map(drop)
    }
}

fn is_disk_full(error: &Error) -> bool {
    let kinds = [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded];
    matches!(error, Error::Io { source, .. } if kinds.contains(&source.kind()))
}

const NAME: &str = "reserve";
/// About the most that one record adds to a snapshot.
const GROWTH_BYTES: u64 = 256;

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use tokio::sync::{Semaphore, oneshot};

    use super::*;

    const ISSUER: Issuer = Issuer { nonce: 1, backlog_bytes_max: u64::MAX };

    /// A store with one event and its subscription.
    fn open(is_replica: bool) -> (Store, tempfile::TempDir) {
        let directory = tempfile::tempdir().unwrap();
        let (mut store, _) = Store::open(directory.path().into(), 8 << 10, is_replica).unwrap();
        let publish = Command::Publish { events: vec![("orders".into(), "order".into())], origin: None };
        store.execute([publish, subscribe("billing")].iter(), ISSUER).unwrap();
        (store, directory)
    }

    fn subscribe(name: &str) -> Command {
        Command::Subscribe { topic: "orders".into(), name: name.into() }
    }

    #[test]
    fn a_failed_store_refuses_each_call_and_removes_nothing() {
        let (mut store, _directory) = open(false);
        let token = store.backlog.newest("orders").unwrap();
        let acknowledge = Command::Acknowledge { topic: "orders".into(), name: "billing".into(), token };
        store.checkpoint_embedded().unwrap();
        store.execute([acknowledge].iter(), ISSUER).unwrap();
        store.fail(Error::Closed);
        let first = store.wal.first_index();
        let outcomes = [
            store.execute([subscribe("audit")].iter(), ISSUER).map(drop),
            store.execute_without_records(&[], ISSUER).map(drop),
            store.check_token("orders", "billing", token),
            store.connect("orders", "billing", None).map(drop),
            store.checkpoint(&[]).map(drop),
            store.checkpoint_embedded(),
            store.backlog().map(drop),
        ];
        assert!(outcomes.iter().all(|outcome| matches!(outcome, Err(Error::Closed))), "{outcomes:?}");
        assert_eq!(store.wal.first_index(), first);
    }

    #[test]
    fn only_a_usable_store_seals_a_corrupt_segment() {
        for has_failed in [false, true] {
            let (mut store, directory) = open(true);
            let path = directory.path().join("events/seg-00000000000000000001.wal");
            let mut bytes = fs::read(&path).unwrap();
            let at = bytes.windows(6).position(|window| window == b"orders").unwrap();
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
            store.reader.read_one(store.backlog.newest("orders").unwrap().index()).unwrap_err();
            if has_failed {
                store.fail(Error::Closed);
            }
            store.contain_corruption().unwrap();
            assert_eq!(store.wal.segment_count(), if has_failed { 1 } else { 2 });
        }
    }

    #[test]
    fn a_change_whose_snapshot_fails_has_no_effect() {
        let (mut store, directory) = open(false);
        fs::create_dir(directory.path().join("snapshot.partial")).unwrap();
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let request = Request { command: subscribe("audit"), reply: oneshot::channel().0, _permit: permit };
        store.execute_without_records(&[request], ISSUER).unwrap_err();
        assert!(store.backlog().unwrap().cursor("orders", "audit").is_none());
    }

    /// After a power cut, a snapshot that is newer than its log would be refused. The prune syncs only afterwards.
    #[test]
    fn the_log_of_a_replica_is_durable_before_its_snapshot() {
        let (mut store, directory) = open(true);
        assert!(store.wal.has_unsynced());
        fs::create_dir(directory.path().join("snapshot.partial")).unwrap();
        store.checkpoint(&[]).unwrap_err();
        assert!(!store.wal.has_unsynced());
    }
}
