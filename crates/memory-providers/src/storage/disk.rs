//! An in-memory disk: a tree of files with limited capacity, whose operations can be made to fail.

use std::cell::RefCell;
use std::fmt;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::task::{Context, Poll};

use samestep_provider_traits::simulator::{Contents, Inodes, User, spend_budget};
use samestep_provider_traits::{Attributes, DirEntry, FileKind, Metadata, Space, TimeProvider};

use super::delayed::Delays;
use super::tree::{NodeId, Tree};
use crate::MemoryTimeProvider;

/// A disk in memory. Clones are handles to the same disk.
///
/// # Fault model
///
/// Every operation that changes the disk can be made to fail: a write, an allocation, a change of a file's
/// length or of a directory entry, or a sync. A failed operation has no effect.
///
/// A write to a full disk stores only the bytes that fit. After a failed sync, unsynced data stays unsynced, and all
/// later syncs of that open file fail. A power cut drops all unsynced data.
///
/// ```
/// use std::{io::ErrorKind, path::Path};
///
/// use samestep_memory_providers::MemoryWorld;
/// use samestep_provider_traits::{Providers, StorageProvider};
///
/// let world = MemoryWorld::new(1);
/// world.disk().fail_after(0, ErrorKind::StorageFull);
/// let created = world.block_on(|world| world.storage().create_dir_all(Path::new("data")));
/// assert_eq!(created.unwrap_err().kind(), ErrorKind::StorageFull);
/// ```
#[derive(Clone)]
pub struct MemoryDisk {
    state: Rc<RefCell<State>>,
    /// The clock of the world that uses this handle, for time stamps.
    clock: Option<MemoryTimeProvider>,
    user: Option<Rc<User>>,
}

struct State {
    tree: Tree,
    /// The planned failure of an operation that changes the disk, if any.
    plan: Option<Fault>,
    change_count: u64,
    delays: Delays,
}

/// A planned failure.
struct Fault {
    /// Number of operations to let through before it.
    after: u64,
    kind: io::ErrorKind,
}

impl MemoryDisk {
    /// Creates an empty disk with unlimited capacity.
    pub fn new() -> Self {
        Self::from_tree(Tree::new())
    }

    fn from_tree(tree: Tree) -> Self {
        Self {
            state: Rc::new(RefCell::new(State {
                tree,
                plan: None,
                change_count: 0,
                delays: Delays::default(),
            })),
            clock: None,
            user: None,
        }
    }

    pub(crate) fn with_clock(self, clock: MemoryTimeProvider) -> Self {
        Self { clock: Some(clock), ..self }
    }

    pub(super) fn poll_budget(&self, cx: &Context<'_>) -> Poll<()> {
        self.clock.as_ref().map_or(Poll::Ready(()), |clock| clock.core.poll_budget(cx))
    }

    pub(super) fn spend_budget(&self) -> impl Future<Output = ()> {
        spend_budget(|cx| self.poll_budget(cx))
    }

    pub(super) fn with_user(&self, user: User) -> Self {
        Self { user: Some(Rc::new(user)), ..self.clone() }
    }

    /// Sets the capacity for file contents, in bytes. Stored data is kept, even if it exceeds the new capacity.
    pub fn set_capacity(&self, bytes: u64) {
        self.state.borrow_mut().tree.set_capacity(bytes);
    }

    /// Schedules one failure: the next `count` operations succeed as usual, and the following one fails with
    /// `kind`. Only operations that change the disk are counted. Later operations succeed again. This call
    /// replaces any failure that was scheduled earlier.
    pub fn fail_after(&self, count: u64, kind: io::ErrorKind) {
        self.state.borrow_mut().plan = Some(Fault { after: count, kind });
    }

    /// Number of operations so far that changed the disk or tried to change it.
    pub fn change_count(&self) -> u64 {
        self.state.borrow().change_count
    }

    /// Returns a copy of this disk as a power cut would leave it now: with synced data only. This disk is not changed.
    pub fn after_power_cut(&self) -> Self {
        Self::from_tree(self.state.borrow().tree.durable())
    }

    pub(super) fn space(&self) -> Space {
        self.state.borrow().tree.space()
    }

    /// Runs `operate`, which changes nothing that a power cut could lose.
    pub(super) fn inspect<T>(&self, operate: impl FnOnce(&mut Tree) -> io::Result<T>) -> io::Result<T> {
        let tree = &mut self.state.borrow_mut().tree;
        tree.now = self.clock.as_ref().map_or(tree.now, TimeProvider::wall_clock);
        tree.user.clone_from(&self.user);
        operate(tree)
    }

    /// Runs `operate`, unless it is planned to fail.
    pub(super) fn change<T>(&self, operate: impl FnOnce(&mut Tree) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.state.borrow_mut();
        state.change_count += 1;
        match &mut state.plan {
            Some(Fault { after: 0, kind }) => {
                let kind = *kind;
                state.plan = None;
                return Err(io::Error::new(
                    kind,
                    "simulated failure: the test planned it with `MemoryDisk::fail_after`",
                ));
            }
            Some(fault) => fault.after -= 1,
            None => {}
        }
        drop(state);
        self.inspect(operate)
    }

    pub(super) fn with_tree<T>(&self, operate: impl FnOnce(&mut Tree) -> T) -> T {
        operate(&mut self.state.borrow_mut().tree)
    }

    pub(super) fn with_delays<T>(&self, operate: impl FnOnce(&mut Delays) -> T) -> T {
        operate(&mut self.state.borrow_mut().delays)
    }

    pub(super) fn unlock(&self, node: NodeId) {
        self.state.borrow_mut().tree.unlock(node);
    }

    pub(super) fn open(&self, node: NodeId) {
        self.state.borrow_mut().tree.open(node);
    }

    pub(super) fn close(&self, node: NodeId) {
        self.state.borrow_mut().tree.close(node);
    }
}

/// A handle whose user is root.
pub(super) struct DirectDisk(pub(super) MemoryDisk);

impl Inodes for DirectDisk {
    fn disk_id(&self) -> u128 {
        Rc::as_ptr(&self.0.state).addr() as u128
    }

    fn metadata(&self, path: &Path) -> Option<Metadata> {
        self.0.inspect(|tree| Ok(tree.metadata(tree.find(path)?))).ok()
    }

    fn list(&self, path: &Path) -> Vec<DirEntry> {
        self.0.inspect(|tree| tree.list(path)).unwrap_or_default()
    }

    fn has_bytes(&self, path: &Path, bytes: &[u8]) -> bool {
        let has = |tree: &Tree, node| tree.metadata(node).kind == FileKind::File && tree.bytes(node) == bytes;
        self.0.inspect(|tree| Ok(has(tree, tree.find(path)?))).unwrap_or(false)
    }

    fn was_preloaded(&self, path: &Path) -> bool {
        self.0.state.borrow().tree.preloaded.contains(path)
    }

    fn preload(&self, path: &Path, contents: Contents<'_>, attributes: Attributes) -> io::Result<()> {
        self.0.inspect(|tree| tree.preload(path, contents, attributes))
    }
}

impl Default for MemoryDisk {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for MemoryDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.borrow();
        f.debug_struct("MemoryDisk")
            .field("space", &state.tree.space())
            .field("change_count", &state.change_count)
            .finish_non_exhaustive()
    }
}
