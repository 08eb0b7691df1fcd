//! The kernels of one node. Its executables share one, each function has its own, and all share their file locks.

use std::any::TypeId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::SystemTime;

use super::users::wants_users;
use crate::jobs::{Inbox, Job};
use crate::linux::erased::{Providers, Storage};
use crate::linux::node::is_remote_inode;
use crate::linux::wire::HeldLock;

#[derive(Default)]
pub(super) struct Neighbors {
    /// `None` if the provider does not identify its disk. A program is then alone.
    disk: Option<(TypeId, u128)>,
    kernels: RefCell<Vec<Weak<Kernel>>>,
    /// By kernel.
    locks: RefCell<BTreeMap<u64, Vec<HeldLock>>>,
    /// The kernels that wait for a lock.
    waiters: RefCell<BTreeMap<u64, Waker>>,
    added_tables: Cell<u64>,
}

/// A running kernel. The callers of all its programs poll it.
pub(super) struct Kernel {
    pub(super) inbox: Rc<Inbox>,
    /// `None` for a function.
    sharing: Option<Sharing>,
    session: RefCell<Option<Pin<Box<dyn Future<Output = ()>>>>>,
}

/// The settings that decide whether an executable can join a kernel.
#[derive(Clone)]
pub(super) struct Sharing {
    node: NodeSettings,
    user: Option<(String, u32)>,
    has_users: bool,
}

#[derive(Clone, PartialEq)]
struct NodeSettings {
    providers: TypeId,
    root: Option<PathBuf>,
    start_date: Option<SystemTime>,
    host_name: Option<String>,
    cpu_count: Option<u32>,
    kernel_release: Option<String>,
    directory_order: Option<u64>,
    address_layout: u64,
}

/// The entry of one kernel in the locks of its node. Dropping it releases them.
pub(super) struct LockTable {
    neighbors: Rc<Neighbors>,
    id: u64,
    /// The locks of the others that the kernel knows.
    known: Vec<HeldLock>,
    /// Its entry in the locks of the disk that has its remote mounts.
    remote: Option<Box<Self>>,
}

thread_local! {
    static NODES: RefCell<Vec<Weak<Neighbors>>> = const { RefCell::new(Vec::new()) };
}

impl Neighbors {
    pub(super) fn of(storage: &dyn Storage) -> Rc<Self> {
        let disk = storage.inodes().map(|disk| (storage.concrete_type(), disk.disk_id()));
        NODES.with_borrow_mut(|nodes| {
            nodes.retain(|node| node.strong_count() > 0);
            let found =
                nodes.iter().filter_map(Weak::upgrade).find(|node| disk.is_some() && node.disk == disk);
            found.unwrap_or_else(|| {
                let node = Rc::new(Self { disk, ..Self::default() });
                nodes.push(Rc::downgrade(&node));
                node
            })
        })
    }

    pub(super) fn find(&self, wanted: &Sharing) -> Option<Rc<Kernel>> {
        let admits = |own: &Sharing| {
            own.node == wanted.node && (own.has_users || (own.user == wanted.user && !wanted.has_users))
        };
        let kernels = self.kernels.borrow();
        kernels
            .iter()
            .filter_map(Weak::upgrade)
            .find(|it| !it.inbox.is_closed() && it.sharing.as_ref().is_some_and(admits))
    }

    pub(super) fn add(&self, kernel: &Rc<Kernel>) {
        let mut kernels = self.kernels.borrow_mut();
        kernels.retain(|kernel| kernel.strong_count() > 0);
        kernels.push(Rc::downgrade(kernel));
    }

    pub(super) fn add_lock_table(self: &Rc<Self>, remote: Option<Rc<Self>>) -> LockTable {
        let id = self.added_tables.replace(self.added_tables.get() + 1);
        let remote = remote.map(|remote| Box::new(remote.add_lock_table(None)));
        LockTable { neighbors: Rc::clone(self), id, known: Vec::new(), remote }
    }
}

impl Kernel {
    pub(super) fn new<F>(sharing: Option<Sharing>, session: impl FnOnce(Rc<Inbox>) -> F) -> Rc<Self>
    where
        F: Future<Output = ()> + 'static,
    {
        let inbox = Rc::default();
        Rc::new(Self { session: RefCell::new(Some(Box::pin(session(Rc::clone(&inbox))))), inbox, sharing })
    }

    pub(super) fn poll(&self, cx: &mut Context<'_>) {
        let mut session = self.session.borrow_mut();
        if session.as_mut().is_some_and(|session| session.as_mut().poll(cx).is_ready()) {
            *session = None;
            self.inbox.close();
        }
    }
}

impl Drop for Kernel {
    fn drop(&mut self) {
        self.inbox.close();
    }
}

impl Sharing {
    pub(super) fn new(job: &Job, providers: &Providers) -> Self {
        let settings = &job.settings;
        let node = NodeSettings {
            providers: providers.concrete_type(),
            root: settings.root.clone(),
            start_date: settings.start_date,
            host_name: settings.host_name.clone(),
            cpu_count: settings.cpu_count,
            kernel_release: settings.kernel_release.clone(),
            directory_order: settings.directory_order,
            address_layout: settings.address_layout,
        };
        Self {
            node,
            user: settings.user.clone(),
            has_users: wants_users(settings) || job.container.is_some(),
        }
    }
}

impl LockTable {
    /// Replaces the kernel's own locks.
    pub(super) fn publish(&self, mut locks: Vec<HeldLock>) {
        if let Some(remote) = &self.remote {
            remote.publish(locks.extract_if(.., |lock| is_remote_inode(lock.inode)).collect());
        }
        self.neighbors.locks.borrow_mut().insert(self.id, locks);
        let others = self.neighbors.waiters.take().into_iter().filter(|(id, _)| *id != self.id);
        others.for_each(|(_, waker)| waker.wake());
    }

    /// The locks of the others, if they differ from those of the last call.
    pub(super) fn take_change(&mut self) -> Option<Vec<HeldLock>> {
        let others = self.others();
        (others != self.known).then(|| {
            self.known.clone_from(&others);
            others
        })
    }

    pub(super) fn poll_change(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.others() != self.known {
            return Poll::Ready(());
        }
        for table in [self].into_iter().chain(self.remote.as_deref()) {
            table.neighbors.waiters.borrow_mut().insert(table.id, cx.waker().clone());
        }
        Poll::Pending
    }

    fn others(&self) -> Vec<HeldLock> {
        let all = self.neighbors.locks.borrow();
        let local = all.iter().filter(|(id, _)| **id != self.id).flat_map(|(_, locks)| locks).cloned();
        local.chain(self.remote.iter().flat_map(|remote| remote.others())).collect()
    }
}

impl Drop for LockTable {
    fn drop(&mut self) {
        self.publish(Vec::new());
        self.neighbors.locks.borrow_mut().remove(&self.id);
    }
}
