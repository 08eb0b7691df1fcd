//! The four handles behind one set of async calls.
#![expect(clippy::await_holding_refcell_ref, reason = "one call at a time uses an `AsyncWal`")]

use std::cell::RefCell;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use samestep_wal::{
    AsyncFollower, AsyncReader, AsyncWal, Entry, Error, Follower, Index, LocalFollower, LocalWal, Metrics,
    NewRecord, OpenError, Options, Reader, RecoveryReport, SendFollower, SendWal, SnapshotMark, StdDisk, Wal,
};

use super::files::{Control, Storage, Tasks, blocking};
use crate::support::hooked::Hooked;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Threads,
    Send,
    Local,
    Async,
}

#[derive(Clone)]
pub(super) enum Handle {
    Threads(Wal<Hooked<StdDisk>>),
    Send(SendWal<Hooked<StdDisk>>),
    Local(LocalWal<Storage>),
    Async(Rc<RefCell<AsyncWal<Storage>>>),
}

pub(super) enum AnyFollower {
    Threads(Follower<Hooked<StdDisk>>, Wal<Hooked<StdDisk>>),
    Send(SendFollower<Hooked<StdDisk>>),
    Local(LocalFollower<Storage>),
    Async(AsyncFollower<Storage>, Rc<RefCell<AsyncWal<Storage>>>),
    Reader(Reader<Hooked<StdDisk>>),
    AsyncReader(AsyncReader<Storage>),
}

/// Makes a call that all handles have. `SendWal` has it only through `run` if the last token says so.
macro_rules! call {
    ($handle:expr, $call:ident($($argument:expr),*) $(, $run:ident)?) => {
        match $handle.clone() {
            Handle::Threads(wal) => Ok(blocking(move || wal.$call($($argument),*)).await?),
            Handle::Send(wal) => Ok(call!(@send wal, $call($($argument),*) $(, $run)?).await?),
            Handle::Local(wal) => Ok(wal.$call($($argument),*).await?),
            Handle::Async(wal) => Ok(wal.borrow_mut().$call($($argument),*).await?),
        }
    };
    (@send $wal:ident, $call:ident($($argument:expr),*)) => { $wal.$call($($argument),*) };
    (@send $wal:ident, $call:ident($($argument:expr),*), run) => { $wal.run(move |wal| wal.$call($($argument),*)) };
}

impl Handle {
    pub(super) async fn open(
        kind: Kind,
        root: &Path,
        control: &Control,
        options: Options,
    ) -> Result<(Self, RecoveryReport), OpenError> {
        let (mut disk, storage) =
            (control.disk(&root.join("log")), Storage { root: root.to_owned(), control: control.clone() });
        // The two handles for threads have one driver, so each of them checks one kind of disk.
        disk.has_block_ops = kind == Kind::Threads;
        match kind {
            Kind::Threads => Wal::open_on(disk, options).map(|(wal, report)| (Self::Threads(wal), report)),
            Kind::Send => {
                SendWal::open_on(disk, options).await.map(|(wal, report)| (Self::Send(wal), report))
            }
            Kind::Local => {
                let opened = LocalWal::open(storage, &Tasks::default(), "log", options).await;
                opened.map(|(wal, report)| (Self::Local(wal), report))
            }
            Kind::Async => {
                let opened = AsyncWal::open(storage, "log", options).await;
                opened.map(|(wal, report)| (Self::Async(Rc::new(RefCell::new(wal))), report))
            }
        }
    }

    pub(super) async fn append(&self, payload: Vec<u8>) -> Result<Index, Error> {
        call!(self, append(&payload))
    }

    pub(super) async fn append_batch(&self, payloads: Vec<Vec<u8>>) -> Result<Index, Error> {
        call!(self, append_batch(&payloads.iter().map(NewRecord::from).collect::<Vec<_>>()))
    }

    pub(super) async fn append_at(&self, index: u64, payload: Vec<u8>) -> Result<Index, Error> {
        call!(self, append(NewRecord::new(&payload).with_index(Index::new(index))))
    }

    pub(super) async fn truncate(&self, from: u64) -> Result<(), Error> {
        call!(self, truncate_suffix(Index::new(from)))
    }

    pub(super) async fn prune(&self, through: u64) -> Result<(), Error> {
        call!(self, prune_through(Index::new(through)))
    }

    pub(super) async fn restart(&self, first: u64) -> Result<(), Error> {
        call!(self, restart_at(Index::new(first)), run)
    }

    pub(super) async fn mark(&self, index: u64) -> Result<(), Error> {
        call!(self, mark_snapshot(Index::new(index), 7, b"place"), run)
    }

    pub(super) async fn entries(&self, range: Range<u64>) -> Result<Vec<Entry>, Error> {
        call!(self, entries(Index::new(range.start)..Index::new(range.end), u64::MAX))
    }

    pub(super) async fn read(&self, index: u64) -> Result<Entry, Error> {
        call!(self, read(Index::new(index)))
    }

    pub(super) async fn aux(&self, index: u64) -> Result<u64, Error> {
        call!(self, aux(Index::new(index)))
    }

    pub(super) async fn append_with_aux(&self, aux: u64, payload: Vec<u8>) -> Result<Index, Error> {
        call!(self, append(NewRecord::new(&payload).with_aux(aux)))
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        match self {
            Self::Threads(wal) => wal.disk_bytes(),
            Self::Send(wal) => wal.disk_bytes(),
            Self::Local(wal) => wal.disk_bytes(),
            Self::Async(wal) => wal.borrow().disk_bytes(),
        }
    }

    pub(super) async fn snapshot(&self) -> Option<SnapshotMark> {
        match self {
            Self::Threads(wal) => wal.snapshot(),
            Self::Send(wal) => wal.run(Wal::snapshot).await,
            Self::Local(wal) => wal.snapshot(),
            Self::Async(wal) => wal.borrow().snapshot().cloned(),
        }
    }

    /// `AsyncWal` has no metrics.
    pub(super) async fn metrics(&self) -> Option<Metrics> {
        match self {
            Self::Threads(wal) => Some(wal.metrics()),
            Self::Send(wal) => Some(wal.run(Wal::metrics).await),
            Self::Local(wal) => Some(wal.metrics()),
            Self::Async(_) => None,
        }
    }

    pub(super) fn next_index(&self) -> u64 {
        match self {
            Self::Threads(wal) => wal.next_index().get(),
            Self::Send(wal) => wal.indices().end.get(),
            Self::Local(wal) => wal.indices().end.get(),
            Self::Async(wal) => wal.borrow().next_index().get(),
        }
    }

    pub(super) fn follow(&self, from: u64) -> AnyFollower {
        let from = Index::new(from);
        match self {
            Self::Threads(wal) => AnyFollower::Threads(wal.follow(from), wal.clone()),
            Self::Send(wal) => AnyFollower::Send(wal.follow(from)),
            Self::Local(wal) => AnyFollower::Local(wal.follow(from)),
            Self::Async(wal) => AnyFollower::Async(wal.borrow().follow(from), Rc::clone(wal)),
        }
    }

    /// A reader that does not need its handle. `LocalWal` has only followers.
    pub(super) async fn reader(&self, from: u64) -> AnyFollower {
        match self {
            Self::Threads(wal) => AnyFollower::Reader(wal.reader(Index::new(from)).unwrap()),
            Self::Async(wal) => {
                AnyFollower::AsyncReader(wal.borrow_mut().reader(Index::new(from)).await.unwrap())
            }
            Self::Send(_) | Self::Local(_) => self.follow(from),
        }
    }

    pub(super) async fn close(self) -> Result<(), Error> {
        match self {
            Self::Threads(wal) => Ok(wal.close()?),
            Self::Send(wal) => Ok(wal.close().await?),
            Self::Local(wal) => Ok(wal.close().await?),
            Self::Async(wal) => Ok(Rc::into_inner(wal).unwrap().into_inner().close().await?),
        }
    }
}

impl AnyFollower {
    /// The followers of `Wal` and `AsyncWal` return `None` where the others wait.
    pub(super) async fn next(&mut self) -> Result<Option<Entry>, Error> {
        match self {
            Self::Threads(follower, wal) => Ok(follower.next_entry_owned(wal)?),
            Self::Send(follower) => follower.next_entry().await.map(Some),
            Self::Local(follower) => follower.next_entry().await.map(Some),
            Self::Async(follower, wal) => Ok(follower.next_entry_owned(&wal.borrow()).await?),
            Self::Reader(reader) => Ok(reader.next_entry_owned()?),
            Self::AsyncReader(reader) => Ok(reader.next_entry_owned().await?),
        }
    }

    pub(super) async fn next_index(&mut self) -> u64 {
        self.next().await.unwrap().unwrap().index.get()
    }
}
