//! A disk that other nodes use too, as they would use a file server.
//!
//! Its directory entries survive a power cut of such a node. Unsynced data is in the page cache of the node that changed
//! the file last, and has the fate of that cache.

use std::collections::BTreeMap;

use crate::disk::operation::{Operation, State};
use crate::disk::tree::InodeId;
use crate::disk::{CrashKind, DiskDue, Disks, OperationId};
use crate::kernel::{Kernel, NodeId};
use crate::wall_clock::Clocks;

#[derive(Debug)]
pub(in crate::disk) struct SharedDisk {
    node: NodeId,
    last_writers: BTreeMap<InodeId, NodeId>,
    /// The operations in flight, with the nodes that began them.
    in_flight: Vec<(OperationId, NodeId)>,
}

impl Disks {
    pub(crate) fn share(&mut self, node: NodeId) {
        assert!(self.shared.is_none(), "a world must have at most one shared disk");
        self.shared = Some(SharedDisk { node, last_writers: BTreeMap::new(), in_flight: Vec::new() });
    }

    /// Records the start of an operation by a task of `caller`. Returns the node whose work it is.
    pub(in crate::disk) fn note_caller(
        &mut self,
        id: OperationId,
        operation: &Operation,
        caller: Option<NodeId>,
    ) -> NodeId {
        let shared = self.shared.as_mut().filter(|shared| shared.node == operation.node);
        let Some((shared, caller)) = shared.zip(caller) else { return operation.node };
        shared.in_flight.push((id, caller));
        if let Some(inode) = operation.inode.filter(|_| operation.request.changes_file()) {
            shared.last_writers.insert(inode, caller);
        }
        caller
    }

    /// The node that began an operation on the shared disk, which now ends.
    pub(in crate::disk) fn take_caller(&mut self, id: OperationId) -> Option<NodeId> {
        let in_flight = &mut self.shared.as_mut()?.in_flight;
        let index = in_flight.iter().position(|(other, _)| *other == id)?;
        Some(in_flight.remove(index).1)
    }

    /// Applies a crash of `node` to its files on the shared disk.
    pub(in crate::disk) fn crash_shared_files<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        clocks: &Clocks,
        node: NodeId,
        kind: CrashKind,
    ) {
        let Some(shared) = self.shared.as_mut().filter(|_| kind != CrashKind::Clean) else { return };
        let server = shared.node;
        let written: Vec<_> = shared
            .last_writers
            .iter()
            .filter(|(_, writer)| **writer == node)
            .map(|(inode, _)| *inode)
            .collect();
        shared.last_writers.retain(|_, writer| *writer != node);
        // A write must not land after the crash.
        for (id, _) in shared.in_flight.clone().into_iter().filter(|(_, caller)| *caller == node) {
            if let Some(operation) = self.operations.get_mut(id)
                && let State::InFlight { due } = operation.state
                && operation.request.changes_file()
            {
                kernel.events.cancel(due);
                self.handle_due(kernel, clocks, DiskDue(id));
            }
        }
        let disk = &mut self.nodes[server.0 as usize];
        disk.free_bytes_min = 0;
        // The file server keeps its metadata.
        disk.catch_up(kernel, &mut self.corruption);
        disk.commit();
        for inode in written {
            if disk.tree.has_file(inode) {
                disk.crash_file(kernel, &mut self.corruption, inode, kind);
            }
        }
    }
}
