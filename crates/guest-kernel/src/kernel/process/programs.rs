//! The programs of a node. Each is a first process, its *leader*, with all descendants.
//!
//! The end of a leader ends its descendants, and that of the last leader ends the kernel. A *command* is a program for
//! which neither holds.

use super::signals::SIGKILL;
use super::{Exit, Process};
use crate::kernel::{Kernel, ThreadId};
use crate::wire::{ExitReason, ProgramId, Start};

#[derive(Debug)]
pub(in crate::kernel) struct Program {
    leader: u32,
    is_command: bool,
    /// Whether the kernel has killed the descendants of its leader.
    is_killed: bool,
    end: Option<ExitReason>,
}

impl Program {
    pub(in crate::kernel) fn new(leader: u32, is_command: bool) -> Self {
        Self { leader, is_command, is_killed: false, end: None }
    }
}

impl Kernel {
    /// Adds a program to a kernel that runs, and returns the thread of its leader.
    pub fn add_program(&mut self, start: &Start) -> ThreadId {
        let thread = self.add_thread(None);
        let id = thread.number();
        self.thread(thread).process = id;
        let mut process = Process {
            id,
            group: id,
            session: id,
            started_at: self.clocks().monotonic,
            ..Process::new(start)
        };
        process.open_standard_streams(&mut self.node.files);
        self.others.insert(id, process);
        self.programs.insert(start.program, Program::new(id, start.is_command));
        self.node.update(&start.node);
        self.expect(start);
        thread
    }

    /// Notes the events from outside of the node for which threads may wait.
    pub fn expect(&mut self, start: &Start) {
        self.expects_signals |= start.may_be_stopped;
        self.expects_commands |= start.may_get_commands;
    }

    pub fn leader_of(&self, program: ProgramId) -> Option<u32> {
        self.programs.get(&program).map(|program| program.leader)
    }

    pub fn is_leader(&self, process: u32) -> bool {
        self.programs.values().any(|program| program.leader == process)
    }

    /// The living processes that are no leader, and belong to no command.
    pub fn children(&self) -> impl Iterator<Item = &Process> {
        self.processes().filter(|process| {
            let is_child = |program: &Program| !program.is_command && program.leader != process.id;
            process.exit.is_none()
                && !process.is_zombie
                && self.programs.get(&process.program).is_some_and(is_child)
        })
    }

    /// Sends SIGKILL to one of the [children](Self::children). Returns its name, if it was alive.
    pub fn kill_child(&mut self, id: u32) -> Option<String> {
        let name = self.children().find(|process| process.id == id)?.name();
        self.signal_process(id, SIGKILL, None, None);
        Some(name)
    }

    /// Whether the end of this process is that of the kernel.
    pub fn is_last_leader(&self, process: u32) -> bool {
        let programs = || self.programs.values().filter(|program| !program.is_command);
        programs().any(|it| it.leader == process)
            && programs().all(|it| it.leader == process || it.end.is_some())
    }

    /// Records the end of the program that this process leads, if there is one. The first reason counts.
    pub fn end_program_of(&mut self, process: u32, reason: ExitReason) {
        let is_last = self.is_last_leader(process);
        let found = self.programs.iter_mut().find(|(_, it)| it.leader == process && it.end.is_none());
        let Some((&id, program)) = found else { return };
        program.end = Some(reason);
        if !program.is_command && !is_last {
            self.kill_descendants(id, process);
        }
    }

    /// Prepares a signal of the test. SIGKILL for a command is for its descendants too.
    pub fn prepare_signal(&mut self, program: ProgramId, signal: u8) {
        if let Some(command) = self.programs.get(&program).filter(|it| it.is_command && signal == SIGKILL) {
            self.kill_descendants(program, command.leader);
        }
    }

    pub(super) fn was_killed(&self, program: ProgramId) -> bool {
        self.programs.get(&program).is_some_and(|program| program.is_killed)
    }

    fn kill_descendants(&mut self, program: ProgramId, leader: u32) {
        self.programs.entry(program).and_modify(|program| program.is_killed = true);
        let others = self.processes().filter(|it| it.program == program && it.id != leader);
        for other in others.map(|it| it.id).collect::<Vec<_>>() {
            self.signal_process(other, SIGKILL, None, None);
        }
    }

    /// Removes the programs that have ended and closed their files. If `is_final`, they need not have closed them.
    pub fn take_ended_programs(&mut self, is_final: bool) -> Vec<(ProgramId, ExitReason)> {
        let is_gone = |id: ProgramId, program: &Program| {
            let is_part =
                |it: &Process| if program.is_command { it.id == program.leader } else { it.program == id };
            is_final || !self.processes().any(|process| is_part(process) && !process.is_zombie)
        };
        let ended =
            self.programs.iter().filter(|(id, program)| program.end.is_some() && is_gone(**id, program));
        let ended: Vec<ProgramId> = ended.map(|(id, _)| *id).collect();
        ended.into_iter().filter_map(|id| Some((id, self.programs.remove(&id)?.end?))).collect()
    }

    /// The cause of the running process's end, if it has one and ends the kernel.
    pub fn final_exit(&self) -> Option<Exit> {
        self.process.exit.filter(|_| self.is_last_leader(self.process.id))
    }
}
