//! The life of processes: fork(2), execve(2), their end, and wait(2).

use std::mem::{replace, take};

use super::signals::{Origin, SIGCHLD, SIGCONT};
use super::{Mapping, Memory, Process, SignalAction};
use crate::kernel::ids::INIT;
use crate::kernel::{FileId, Kernel, ThreadId};
use crate::wire::{Errno, ExitReason, Identity};

/// The way in which a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Code(u8),
    Signal(u8),
}

/// A change of a process for which its parent can wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Ended(Exit),
    Stopped(u8),
    Continued,
}

impl Change {
    /// The status of wait(2).
    pub fn status(self) -> i32 {
        match self {
            Self::Ended(Exit::Code(code)) => i32::from(code) << 8,
            Self::Ended(Exit::Signal(signal)) => signal.into(),
            Self::Stopped(signal) => i32::from(signal) << 8 | 0x7F,
            Self::Continued => 0xFFFF,
        }
    }

    /// The origin of the SIGCHLD about this change.
    pub fn origin(self, sender: u32) -> Origin {
        let (code, status) = match self {
            Self::Ended(Exit::Code(code)) => (libc::CLD_EXITED, code),
            Self::Ended(Exit::Signal(signal)) => (libc::CLD_KILLED, signal),
            Self::Stopped(signal) => (libc::CLD_STOPPED, signal),
            Self::Continued => (libc::CLD_CONTINUED, SIGCONT),
        };
        Origin { code, sender, status, ..Origin::default() }
    }

    /// The option of waitid(2) that asks for it.
    fn option(self) -> i32 {
        match self {
            Self::Ended(_) => libc::WEXITED,
            Self::Stopped(_) => libc::WSTOPPED,
            Self::Continued => libc::WCONTINUED,
        }
    }
}

impl From<Exit> for ExitReason {
    fn from(exit: Exit) -> Self {
        match exit {
            Exit::Code(code) => Self::Exited(code),
            Exit::Signal(signal) => Self::Signal(signal),
        }
    }
}

/// The processes that a call such as kill(2) or wait(2) means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selector {
    Any,
    Process(u32),
    Group(u32),
}

impl Selector {
    /// The meaning of a call's argument `pid`, for a caller of this group.
    pub fn new(number: i32, own_group: u32) -> Self {
        match number {
            -1 => Self::Any,
            0 => Self::Group(own_group),
            ..0 => Self::Group(number.unsigned_abs()),
            1.. => Self::Process(number.unsigned_abs()),
        }
    }

    pub fn matches(self, process: &Process) -> bool {
        match self {
            Self::Any => true,
            Self::Process(id) => process.id == id,
            Self::Group(id) => process.group == id,
        }
    }
}

impl Kernel {
    /// All processes, zombies included. The running one is first.
    pub fn processes(&self) -> impl Iterator<Item = &Process> {
        [&self.process].into_iter().chain(self.others.values())
    }

    pub fn find_process(&mut self, id: u32) -> Option<&mut Process> {
        if id == self.process.id { Some(&mut self.process) } else { self.others.get_mut(&id) }
    }

    pub(super) fn existing_process(&mut self, id: u32) -> &mut Process {
        self.find_process(id).expect("a process must exist until its parent has waited for it")
    }

    /// Makes the process of a thread the running one.
    pub(in crate::kernel) fn enter_process_of(&mut self, thread: ThreadId) {
        let id = self.thread(thread).process;
        if let Some(next) = self.others.remove(&id) {
            let last = replace(&mut self.process, next);
            if !(last.is_zombie && last.parent == self.outside()) {
                self.others.insert(last.id, last);
            }
        }
    }

    /// Adds a child of the running process, and returns its thread. The child of a vfork(2) borrows the memory.
    pub fn fork(&mut self, creator: ThreadId, is_vfork: bool) -> ThreadId {
        let thread = self.add_thread(Some(creator));
        let stack = self.thread(creator).signals.stack.clone();
        let new = self.thread(thread);
        (new.process, new.signals.stack) = (thread.number(), stack);
        let parent = &self.process;
        let child = Process {
            id: thread.number(),
            parent: parent.id,
            started_at: self.clocks().monotonic,
            memory: if is_vfork { parent.memory.clone() } else { parent.memory.as_ref().map(Memory::copy) },
            mappings: if is_vfork { <_>::default() } else { parent.mappings.clone() },
            lender: is_vfork.then_some(creator),
            signals: parent.signals.inherited(),
            credentials: parent.credentials.clone(),
            executable: parent.executable.clone(),
            running: parent.running.clone(),
            arguments: parent.arguments.clone(),
            environment: parent.environment.clone(),
            directory: parent.directory.clone(),
            removed_directory: parent.removed_directory,
            root: parent.root.clone(),
            descriptors: parent.descriptors.clone(),
            limits: parent.limits.clone(),
            death_signal: 0,
            is_subreaper: false,
            exit: None,
            change: None,
            ..*parent
        };
        for file in child.descriptors.files().chain(child.mappings.files()) {
            self.node.files.retain(file);
        }
        self.others.insert(child.id, child);
        thread
    }

    /// Whether a child still uses the memory of this thread's process.
    pub fn is_lending(&self, thread: ThreadId) -> bool {
        self.others.values().any(|process| process.lender == Some(thread))
    }

    /// Whether any process has a mapping of this open file.
    pub fn is_mapped(&self, file: FileId) -> bool {
        self.processes().any(|process| process.mappings.has(file))
    }

    /// The shared mappings of files, each with its process.
    pub fn shared_mappings(&self) -> impl Iterator<Item = (u32, &Mapping)> {
        self.processes().flat_map(|process| process.mappings.shared().map(|mapping| (process.id, mapping)))
    }

    /// Makes all other threads of the running process end. Returns whether there are any.
    pub fn kill_other_threads(&mut self, survivor: ThreadId) -> bool {
        let others: Vec<_> = self.threads.with_hidden(self.process.id).filter(|it| *it != survivor).collect();
        for thread in &others {
            self.kill_thread(*thread);
        }
        !others.is_empty()
    }

    /// Resets the state that execve(2) does not keep, except for the memory and the descriptors.
    pub fn begin_executable(&mut self, thread: ThreadId) {
        self.rings().end_thread(thread);
        self.rings().end_process();
        self.clear_command_line();
        self.process.signals.remove_handlers();
        self.delete_timers();
        self.process.lender = None;
        let thread = self.thread(thread);
        (thread.signals.stack, thread.cleared_word, thread.robust_list) = (0..0, 0, 0);
        self.wake_family_waiters();
    }

    /// Closes the descriptors of the running process that execve(2) does not keep.
    pub fn close_on_exec(&mut self) {
        for descriptor in self.process.descriptors.closing_on_exec() {
            self.close(descriptor).expect("a listed descriptor must be open");
        }
    }

    /// Linux reads the arguments and the environment from the memory of a process, so they vanish with that.
    fn clear_command_line(&mut self) {
        self.process.arguments.clear();
        self.process.environment.clear();
    }

    /// Makes all threads of a process end. The first cause counts.
    pub fn kill_process(&mut self, id: u32, exit: Exit) {
        self.existing_process(id).exit.get_or_insert(exit);
        self.end_program_of(id, exit.into());
        for thread in self.threads.with_hidden(id).collect::<Vec<_>>() {
            self.kill_thread(thread);
        }
    }

    /// Whether the running process has no other thread than the running one.
    pub fn is_single_threaded(&self) -> bool {
        self.threads.with_hidden(self.process.id).count() == 1
    }

    /// Makes the hidden threads of the running process end, if `thread` is its last other one.
    pub fn kill_hidden_after(&mut self, thread: ThreadId, exit: Exit) {
        if self.process.exit.is_none()
            && !self.is_single_threaded()
            && self.threads.of_process(self.process.id).eq([thread])
        {
            self.kill_process(self.process.id, exit);
        }
    }

    /// The first step of [`Self::end_process`]. No later signal changes the cause of the end.
    pub fn begin_exit(&mut self, exit: Exit) {
        self.kill_process(self.process.id, exit);
        self.clear_command_line();
    }

    /// The first two steps of [`Self::end_process`].
    pub fn close_at_exit(&mut self, exit: Exit) {
        self.begin_exit(exit);
        for descriptor in self.process.descriptors.numbers().collect::<Vec<_>>() {
            self.close(descriptor).expect("a listed descriptor must be open");
        }
        self.rings().end_process();
    }

    /// Makes the running process a zombie, before its last thread ends. It is not the last leader.
    pub fn end_process(&mut self, exit: Exit) {
        self.close_at_exit(exit);
        self.set_alarm(None);
        self.delete_timers();
        self.cpu_timers.retain(|(id, _), _| *id != self.process.id);
        self.node.files.note_end_of_process(self.process.id);
        let process = &mut self.process;
        (process.exit, process.is_zombie, process.lender, process.memory) = (Some(exit), true, None, None);
        process.running = None;
        process.change = Some(Change::Ended(exit));
        let (id, parent) = (process.id, process.parent);
        self.orphan_children_of(id);
        if self.find_process(parent).is_some() {
            if self.ignores_children(parent) {
                self.process.parent = self.outside();
            }
            // A wait for this child returns its status, and is not interrupted by the signal.
            self.wake_family_waiters();
            self.signal_process(parent, SIGCHLD, None, Some(Change::Ended(exit).origin(id)));
        }
        self.wake_family_waiters();
    }

    /// A change of a child of the running process. `options` are those of waitid(2).
    pub fn reap(&mut self, selector: Selector, options: i32) -> Result<Option<(u32, Change)>, Errno> {
        let is_meant = |child: &&Process| child.parent == self.process.id && selector.matches(child);
        let mut children = self.others.values().filter(is_meant).peekable();
        children.peek().ok_or(libc::ECHILD)?;
        let is_wanted = |change: &Change| options & change.option() != 0;
        let found = children.find_map(|child| Some((child.id, child.change.filter(is_wanted)?)));
        match found.filter(|_| options & libc::WNOWAIT == 0) {
            Some((id, Change::Ended(_))) => drop(self.others.remove(&id)),
            Some((id, _)) => self.existing_process(id).change = None,
            None => {}
        }
        Ok(found)
    }

    /// The parent of leaders, which is no process of the node. It waits for its children at once.
    pub fn outside(&self) -> u32 {
        outside(&self.node.identity)
    }

    fn orphan_children_of(&mut self, id: u32) {
        let children: Vec<u32> = self.others.values().filter(|it| it.parent == id).map(|it| it.id).collect();
        let ancestors =
            std::iter::successors(self.others.get(&self.process.parent), |it| self.others.get(&it.parent));
        let mut reapers = ancestors.filter(|it| it.is_subreaper).chain(self.others.get(&INIT));
        let reaper = reapers.find(|it| it.exit.is_none()).map(|it| it.id);
        for child in children {
            let (outside, program) = (self.outside(), self.existing_process(child).program);
            // Docker would not have killed the descendants of a command, so their end must not alarm process 1.
            let adopter = reaper.filter(|_| !self.was_killed(program)).unwrap_or(outside);
            let orphan = self.existing_process(child);
            orphan.parent = adopter;
            match (orphan.change.filter(|_| orphan.is_zombie), take(&mut orphan.death_signal)) {
                (Some(_), _) if adopter == outside || self.ignores_children(adopter) => {
                    self.others.remove(&child);
                }
                (Some(change), _) => {
                    self.signal_process(adopter, SIGCHLD, None, Some(change.origin(child)));
                }
                (None, 0) => {}
                (None, signal) => {
                    self.signal_process(
                        child,
                        signal,
                        None,
                        Some(Origin { sender: id, ..Origin::default() }),
                    );
                }
            }
        }
    }

    /// Whether the children of a process leave no zombies.
    fn ignores_children(&mut self, id: u32) -> bool {
        let action = self.existing_process(id).signals.action(SIGCHLD);
        action.handler == SignalAction::IGNORE || action.has(libc::SA_NOCLDWAIT)
    }

    fn kill_thread(&mut self, thread: ThreadId) {
        self.thread(thread).signals.is_killed = true;
        self.threads.interrupt(thread);
    }
}

/// The parent of the first process: none if that is process 1, and otherwise the init process of its container.
pub(super) fn outside(identity: &Identity) -> u32 {
    if identity.first_process == INIT { 0 } else { INIT }
}
