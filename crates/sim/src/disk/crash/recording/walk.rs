//! Repeats recorded calls on a disk without a program, and shows the states that a crash after each can leave.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::snapshot::Snapshot;
use super::{Event, Recording, SECTOR_BYTES};
use crate::disk::contents::Fate;
use crate::disk::crash::plan::{Plan, Reach};
use crate::disk::crash::states::{Area, FileState, Scope, State, States};
use crate::disk::fault_budget::CorruptionMap;
use crate::disk::operation::Operation;
use crate::disk::{Disk, DiskDue, DiskModel, Disks, StorageConfiguration};
use crate::kernel::fault_log::FaultLog;
use crate::kernel::time::SimTime;
use crate::kernel::trace::{Keep, Trace};
use crate::kernel::{Kernel, NodeId};
use crate::random::choice::Choices;

/// One pass over a recording.
#[derive(Debug)]
pub struct Walk<'a> {
    recording: &'a Recording,
    event_count: usize,
    kernel: Kernel<DiskDue>,
    disk: Disk,
    /// One for each scope.
    states: Vec<States>,
}

impl<'a> Walk<'a> {
    /// Begins before the first step. The states of [`Scope::Within`] also differ in modification times.
    pub fn new(recording: &'a Recording, scope: Scope) -> Self {
        let mut kernel = Kernel::new(Choices::drawn(0), Trace::new(&Keep::Hash, false), FaultLog::counting());
        let mut disks = Disks::new(StorageConfiguration::default().sector_bytes(SECTOR_BYTES));
        disks.model = DiskModel::Ext4WholePages;
        disks.node_added(&mut kernel, NodeId(0));
        let mut disk = disks.nodes.remove(0);
        disk.tree = recording.before.0.clone();
        disk.users.clone_from(&recording.users);
        Self { recording, event_count: 0, kernel, disk, states: Vec::new() }.and(scope)
    }

    /// Adds a scope, which gets the next index.
    #[must_use]
    pub fn and(mut self, scope: Scope) -> Self {
        let has_times = matches!(scope, Scope::Within(_));
        let mut states = States::new(scope);
        states.has_times = has_times;
        self.states.push(states);
        self
    }

    /// Repeats the calls in the POSIX model, where only the sync of a directory makes its entries durable. Must precede the
    /// first step.
    #[must_use]
    pub fn on_posix(mut self) -> Self {
        assert_eq!(self.event_count, 0, "a walk must not change its model on the way");
        self.disk.journal = None;
        self
    }

    /// Goes forward to the end of the step with this index.
    pub fn advance(&mut self, step: usize) {
        let Self { recording, kernel, disk, states, .. } = self;
        let (step, corruption) = (&recording.steps[step], &mut CorruptionMap::default());
        for (time, event) in &recording.events[self.event_count..step.event_count] {
            kernel.now = *time;
            let call = match event {
                Event::Close(handle) => {
                    disk.release(kernel, corruption, *handle);
                    continue;
                }
                Event::StopAppending(file) => {
                    disk.handle_mut(*file).expect("a recorded file must be open again").is_append = false;
                    continue;
                }
                Event::Call(call) => call,
            };
            let mut operation = Operation::new(disk.node, None, call.request.clone(), call.bytes.clone());
            operation.user = call.user;
            operation.write_number = call.write_number;
            disk.tree.now = call.date;
            disk.tree.next_inode = call.next_inode;
            let outcome =
                disk.hold(&mut operation).and_then(|()| disk.perform(kernel, corruption, &mut operation));
            outcome.expect("a recorded call must succeed again");
            if let Some(inode) = operation.inode.filter(|_| call.request.changes_file()) {
                disk.tree.file_mut(inode).busy_until = *time;
            }
            for states in &mut *states {
                states.invalidate(call.inode);
            }
        }
        self.event_count = step.event_count;
        kernel.now = SimTime::ZERO.after(step.time);
        disk.catch_up(kernel, corruption);
        for states in states {
            states.invalidate(None);
        }
    }

    /// An entry as the program sees it now.
    pub fn file(&self, path: &Path) -> FileState {
        FileState::of(&self.disk.tree, self.disk.tree.peek(path), Fate::Kept, true)
    }

    /// The power cuts at this point. The first is [`Plan::KEEPS_ALL`]. Each scope adds its own after those of the earlier scopes,
    /// so a further scope changes no index.
    pub fn plans(&mut self, reach: Reach) -> Vec<Plan> {
        let mut plans = Vec::new();
        for states in &mut self.states {
            let known: BTreeSet<Plan> = plans.iter().copied().collect();
            plans.extend(states.plans(&self.disk, reach).into_iter().filter(|plan| !known.contains(plan)));
        }
        plans
    }

    /// The power cuts in which one directory of the `area` loses its unsynced entries, after [`Plan::KEEPS_ALL`].
    pub fn directory_plans(&self, area: &Area, reach: Reach) -> Vec<Plan> {
        assert!(self.disk.journal.is_none(), "a journal keeps the order of all directories");
        self.disk.directory_plans(area, reach)
    }

    /// The path of the directory whose entries a plan loses.
    pub fn lost_directory(&self, plan: Plan) -> Option<PathBuf> {
        plan.lost_directory.map(|inode| self.disk.tree.path_of(inode))
    }

    /// The first scope after a power cut.
    pub fn state(&mut self, plan: Plan) -> State {
        self.state_of(0, plan)
    }

    /// The scope with this index after one of them.
    pub fn state_of(&mut self, scope: usize, plan: Plan) -> State {
        self.states[scope].after(&self.disk, plan)
    }

    /// The ranges of a file in which one of them loses unsynced writes, and those in which it keeps them.
    pub fn lost_and_kept(&self, plan: Plan, path: &Path) -> [Vec<Range<u64>>; 2] {
        let tree = &self.disk.tree;
        let file = tree.peek(path).filter(|inode| tree.has_file(*inode));
        file.map_or_default(|inode| tree.file(inode).contents.lost_and_kept(plan.fate_of(inode), true))
    }

    /// The whole disk after one of them.
    pub fn snapshot(&self, plan: Plan) -> Snapshot {
        let mut tree = self.disk.tree_after(plan);
        tree.next_inode = self.recording.before.0.next_inode;
        Snapshot(tree)
    }
}
