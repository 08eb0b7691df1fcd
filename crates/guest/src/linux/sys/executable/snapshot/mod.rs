//! Snapshots of a node's processes.
//!
//! At a snapshot, each host becomes a *keeper*: it never runs the program again, and forks a live copy of itself at each
//! restore. Only one set of copies lives at a time. So the state that hosts share needs no second address or table: it
//! is saved once, and written back in place. That state is the kernel's heap, the [`descriptors`] and the shared
//! [`mappings`].
//!
//! As always, only one process of the node runs at a time. It gives an [`Order`] to another, and waits until that is done.

mod backup;
mod descriptors;
mod mappings;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::os::fd::RawFd;

use rustix::thread::{CpuSet, sched_setaffinity};

use super::{begin_host, shared};
use crate::linux::sys::heap;
use crate::linux::sys::machine::fibers;
use crate::linux::sys::machine::hosts::{self, Turn};
use crate::linux::wire::SnapshotRequest;
use backup::{Backup, Extent};
use descriptors::Descriptors;
use mappings::{Mappings, Part};

/// The snapshots of a node. They are in the shared heap, so a restore forgets the later ones.
#[derive(Default)]
pub(super) struct Snapshots {
    /// The oldest comes first.
    stack: RefCell<Vec<&'static Snapshot>>,
    order: Cell<Order>,
    /// Given when an order is done.
    done: Turn,
    /// The descriptors that belong to snapshots.
    descriptors: RefCell<BTreeSet<RawFd>>,
}

struct Snapshot {
    /// The turn of each keeper. The first restores the heap and the descriptors, and then gives orders to the others.
    keepers: Vec<Turn>,
    backup: Backup,
    /// The shared memory that a keeper has saved already.
    saved: RefCell<Vec<Part>>,
    error: RefCell<Option<io::Error>>,
}

#[derive(Clone, Copy, Default)]
enum Order {
    /// Become this keeper of the latest snapshot.
    Keep(usize),
    /// Fork a live copy.
    Copy(Launch),
    #[default]
    Exit,
}

#[derive(Clone, Copy)]
struct Launch {
    /// Whether earlier copies have changed the shared state.
    needs_restore: bool,
    processor: Option<usize>,
}

/// Handles a request in the running host. Each restore returns from the call that has saved its snapshot. After an
/// error, the node must not go on.
pub(super) fn handle(request: SnapshotRequest) -> Result<(), String> {
    match request {
        SnapshotRequest::Save => save().map_err(|error| error.to_string()),
        SnapshotRequest::Restore { index, processor } => restore(index, processor),
    }
}

/// Follows an order in a host that waits for its turn. Returns only in live copies.
pub(super) fn follow_order() {
    let snapshots = &shared().snapshots;
    let Order::Keep(index) = snapshots.order.get() else { leave() };
    let snapshot = *snapshots.stack.borrow().last().expect("a keeper must have a snapshot");
    let saved = Mappings::save(&snapshot.backup, &mut snapshot.saved.borrow_mut());
    let mappings = saved.map_err(|error| snapshot.error.replace(Some(error))).unwrap_or_default();
    snapshots.done.give();
    while !fork_copy(snapshot, &mappings, wait_for_launch(&snapshot.keepers[index])) {}
    drop(mappings);
    snapshots.done.give();
}

fn save() -> io::Result<()> {
    let (snapshots, others) = (&shared().snapshots, fibers::other_turns());
    let backup = Backup::new()?;
    snapshots.descriptors.borrow_mut().insert(backup.descriptor());
    let mut saved = Vec::new();
    let descriptors = Descriptors::save(&backup, &mut snapshots.descriptors.borrow_mut(), &mut saved)?;
    let mappings = Mappings::save(&backup, &mut saved)?;
    let keepers = (0..=others.len()).map(|_| Turn::default()).collect();
    let snapshot: &Snapshot =
        Box::leak(Box::new(Snapshot { keepers, backup, saved: saved.into(), error: RefCell::new(None) }));
    snapshots.stack.borrow_mut().push(snapshot);
    for (index, turn) in (1..).zip(others) {
        // SAFETY: the host has a fiber, and no fiber runs.
        give_order(Order::Keep(index), || unsafe { &*turn }.interrupt());
    }
    snapshot.error.take().map_or(Ok(()), Err)?;

    // All that the keepers use is allocated by now. So each restore of the heap brings it back.
    let heap = save_heap(&snapshot.backup)?;
    let mut launch = Launch { needs_restore: false, processor: None };
    while !fork_copy(snapshot, &mappings, launch) {
        launch = wait_for_launch(&snapshot.keepers[0]);
        restore_heap(&snapshot.backup, &heap).expect("the kernel's heap must be restored");
        descriptors.restore(&snapshot.backup).expect("the descriptors must be restored");
    }
    for keeper in &snapshot.keepers[1..] {
        give_order(Order::Copy(launch), || keeper.give());
    }
    Ok(())
}

/// Ends the live hosts and the keepers of later snapshots. The caller goes last.
fn restore(index: usize, processor: Option<usize>) -> ! {
    let snapshots = &shared().snapshots;
    for turn in fibers::other_turns() {
        // SAFETY: the host has a fiber, and no fiber runs.
        give_order(Order::Exit, || unsafe { &*turn }.interrupt());
    }
    let stack = snapshots.stack.borrow().clone();
    for keeper in stack[index + 1..].iter().flat_map(|later| &later.keepers) {
        give_order(Order::Exit, || keeper.give());
    }
    snapshots.order.set(Order::Copy(Launch { needs_restore: true, processor }));
    stack[index].keepers[0].give();
    hosts::exit(0)
}

fn give_order(order: Order, wake: impl FnOnce()) {
    let snapshots = &shared().snapshots;
    snapshots.order.set(order);
    wake();
    snapshots.done.take();
}

fn wait_for_launch(turn: &Turn) -> Launch {
    turn.take();
    let Order::Copy(launch) = shared().snapshots.order.get() else { leave() };
    launch
}

/// Returns whether this is the live copy. A failure ends the node, which the test's process notices.
fn fork_copy(snapshot: &Snapshot, mappings: &Mappings, launch: Launch) -> bool {
    if launch.needs_restore {
        mappings.restore(&snapshot.backup).expect("the shared mappings must be restored");
    }
    if let Some(processor) = launch.processor {
        let mut only = CpuSet::new();
        only.set(processor);
        // If this fails, the copy is only slower.
        let _moved = sched_setaffinity(None, &only);
    }
    let is_copy = hosts::fork().expect("a keeper must fork");
    if is_copy {
        mappings.wipe_on_fork_again().expect("a copy must have the mappings of its keeper");
        begin_host();
    }
    is_copy
}

fn leave() -> ! {
    shared().snapshots.done.give();
    hosts::exit(0)
}

/// The result is on the stack, because it must outlive the contents of the heap.
fn save_heap(backup: &Backup) -> io::Result<[Extent; heap::PARTS]> {
    let mut extents = [const { Extent::EMPTY }; heap::PARTS];
    for (extent, used) in extents.iter_mut().zip(heap::used()) {
        // SAFETY: the range is mapped, and no other process runs.
        *extent = unsafe { backup.save_memory(used) }?;
    }
    Ok(extents)
}

fn restore_heap(backup: &Backup, extents: &[Extent; heap::PARTS]) -> io::Result<()> {
    for (extent, used) in extents.iter().zip(heap::used()) {
        let later = std::ptr::with_exposed_provenance_mut::<u8>(extent.range.end as usize);
        // SAFETY: the blocks there belong to ended copies. The allocator hands out new blocks as zeros.
        unsafe { later.write_bytes(0, (used.end - extent.range.end) as usize) };
        // SAFETY: the keepers use only blocks that were saved, and these get their old contents.
        unsafe { backup.restore_memory(extent) }?;
    }
    Ok(())
}
