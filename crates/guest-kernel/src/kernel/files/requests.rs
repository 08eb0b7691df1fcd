//! Operations for the node, until the end of the turn.

use std::collections::BTreeMap;

use super::FileId;
use crate::wire::{Handle, Operation};

#[derive(Debug, Default)]
pub(super) struct Requests {
    operations: Vec<(Handle, Operation)>,
    owners: BTreeMap<Handle, Owner>,
    handles: u64,
}

/// The receiver of a handle's outcomes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Owner {
    File(FileId),
    /// A bound port. It also owns the connection that it accepts next.
    Port(Handle),
    NameServer,
}

impl Requests {
    pub(super) fn new_handle(&mut self) -> Handle {
        self.handles += 1;
        Handle(self.handles)
    }

    pub(super) fn set_owner(&mut self, handle: Handle, owner: Owner) {
        self.owners.insert(handle, owner);
    }

    pub(super) fn forget(&mut self, handle: Handle) {
        self.owners.remove(&handle);
    }

    pub(super) fn owner(&self, handle: Handle) -> Option<Owner> {
        self.owners.get(&handle).copied()
    }

    pub(super) fn push(&mut self, handle: Handle, operation: Operation) {
        self.operations.push((handle, operation));
    }

    /// Sends bytes. Consecutive ones go in one operation.
    pub(super) fn send(&mut self, handle: Handle, more: &[u8]) {
        match self.operations.last_mut() {
            Some((last, Operation::Send { bytes })) if *last == handle => bytes.extend_from_slice(more),
            _ => self.push(handle, Operation::Send { bytes: more.to_vec() }),
        }
    }

    pub(super) fn close(&mut self, handle: Handle) {
        self.forget(handle);
        self.push(handle, Operation::Close);
    }

    pub(super) fn reset(&mut self, handle: Handle) {
        self.forget(handle);
        self.push(handle, Operation::Reset);
    }

    pub(super) fn take(&mut self) -> Vec<(Handle, Operation)> {
        std::mem::take(&mut self.operations)
    }
}
