//! Volumes that several nodes use. Each has a disk of its own, which never goes down.
//!
//! The unsynced metadata of a volume belongs to the node that changed it last, and has the fate of that node's cache. A
//! change by another node first makes it durable. So a volume that one node writes crashes as that node's own disk.
//! Unsynced data belongs to the node that changed its file last.

use std::collections::{BTreeMap, BTreeSet};

use super::is_crash_point;
use crate::clock::Clocks;
use crate::disk::operation::{Operation, Request, State};
use crate::disk::tree::InodeId;
use crate::disk::{CrashKind, DiskDue, Disks, OperationId};
use crate::kernel::{Kernel, NodeId};

#[derive(Debug, Default)]
pub(in crate::disk) struct Volume {
    /// The node that owns the unsynced metadata.
    last_writer: Option<NodeId>,
    file_writers: BTreeMap<InodeId, NodeId>,
    /// The operations in flight, with the nodes that began them.
    in_flight: Vec<(OperationId, NodeId)>,
    /// Whether a change by another node has made the directory entries of a server durable, after the setup.
    is_contended: bool,
}

impl Disks {
    /// Makes the disk of `node` a volume.
    pub(crate) fn share(&mut self, node: NodeId) {
        self.nodes[node.0 as usize].tree.keeps_open_files = true;
        self.volumes.insert(node, Volume::default());
    }

    /// The volumes on which power cuts can lose less than on a disk of one node.
    pub(crate) fn contended_volumes(&self) -> impl Iterator<Item = NodeId> {
        self.volumes.iter().filter(|(_, volume)| volume.is_contended).map(|(node, _)| *node)
    }

    /// Records the start of an operation by a task of `caller`. Returns the node whose work it is.
    pub(in crate::disk) fn note_caller(
        &mut self,
        id: OperationId,
        operation: &Operation,
        caller: Option<NodeId>,
    ) -> NodeId {
        let Some((volume, caller)) = self.volumes.get_mut(&operation.node).zip(caller) else {
            return operation.node;
        };
        volume.in_flight.push((id, caller));
        caller
    }

    /// Prepares the completion of an operation. Returns the node whose work it is.
    pub(in crate::disk) fn take_caller<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        id: OperationId,
        operation: &Operation,
    ) -> NodeId {
        let Some(volume) = self.volumes.get_mut(&operation.node) else { return operation.node };
        let Some(index) = volume.in_flight.iter().position(|(other, _)| *other == id) else {
            return operation.node;
        };
        let (_, caller) = volume.in_flight.remove(index);
        let request = &operation.request;
        if let Some(inode) = operation.inode.filter(|_| request.changes_file()) {
            volume.file_writers.insert(inode, caller);
        }
        let is_change = is_crash_point(request)
            || matches!(request, Request::SetAttributes { .. } | Request::SetFileAttributes { .. });
        if is_change && let Some(previous) = volume.last_writer.replace(caller).filter(|it| *it != caller) {
            let disk = &mut self.nodes[operation.node.0 as usize];
            disk.catch_up(kernel, &mut self.corruption);
            volume.is_contended |= disk.tree.change_count() > 0 && kernel.progress.can_crash(previous);
            disk.commit_metadata();
        }
        caller
    }

    /// Applies a crash of `node` to its changes of volumes.
    pub(in crate::disk) fn crash_volumes<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        clocks: &Clocks,
        node: NodeId,
        kind: CrashKind,
    ) {
        if kind == CrashKind::Clean {
            return;
        }
        // A change must not land after the crash.
        let in_flight = self.volumes.values().flat_map(|volume| &volume.in_flight);
        for (id, _) in in_flight.filter(|(_, caller)| *caller == node).copied().collect::<Vec<_>>() {
            if let Some(operation) = self.operations.get_mut(id)
                && let State::InFlight { due } = operation.state
                && !matches!(operation.request, Request::Sync { .. } | Request::SyncDir { .. })
            {
                kernel.events.cancel(due);
                self.handle_due(kernel, clocks, DiskDue(id));
            }
        }
        for (host, volume) in &mut self.volumes {
            let written: BTreeSet<InodeId> = volume
                .file_writers
                .iter()
                .filter(|(_, writer)| **writer == node)
                .map(|(inode, _)| *inode)
                .collect();
            volume.file_writers.retain(|_, writer| *writer != node);
            let disk = &mut self.nodes[host.0 as usize];
            // The losses are those of the node that crashes.
            disk.node = node;
            disk.free_bytes_min = 0;
            disk.catch_up(kernel, &mut self.corruption);
            if volume.last_writer == Some(node) {
                disk.keep_writebacks(|inode| !written.contains(&inode));
                disk.crash_metadata(kernel, kind);
            } else {
                disk.keep_writebacks(|inode| written.contains(&inode));
            }
            for &inode in &written {
                if disk.tree.has_file(inode) {
                    disk.crash_file(kernel, &mut self.corruption, inode, kind);
                }
            }
            disk.collect_losses(kernel.now);
            disk.call_log.forget(&written, volume.last_writer == Some(node));
            disk.node = *host;
        }
    }
}
