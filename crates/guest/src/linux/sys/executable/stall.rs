//! The fault at a code site: its thread stalls, or its process is killed.

use std::ptr;
use std::time::Duration;

use super::trap;
use crate::linux::kernel::Exit;
use crate::linux::process::{self, with_kernel};
use crate::linux::sys::machine::memory;
use crate::linux::wire::{Access, AccessKind, Hit, Report, SiteFault, SiteReport};

/// The state of a thread after a fault.
#[derive(Clone, Copy)]
pub(super) enum Position {
    BeforeInstruction,
    /// The operand has its old value again, which no signal handler and no other thread may see.
    BeforeWrite,
}

/// Asks the node about a hit, and injects its fault, if it has one.
pub(super) fn decide(access: &Access, operand: u64) -> Option<Position> {
    let stack = process::recorded_stack();
    let hit = with_kernel(|kernel| Hit {
        site: access.site,
        is_during_stall: !kernel.node.stalls.is_empty(),
        process: kernel.process.id,
        thread: process::current().number(),
        is_leader: kernel.is_leader(kernel.process.id),
        is_split: access.kind == AccessKind::Update && kernel.node.identity.cpu_count > 1,
        stack,
    });
    let is_split = hit.is_split;
    let fault = process::decide_hit(hit)?;
    trap::charge_clock_reads();
    let SiteFault::Stall(time) = fault else {
        with_kernel(|kernel| kernel.kill_process(kernel.process.id, Exit::Signal(SIGKILL)));
        return Some(Position::BeforeInstruction);
    };
    // A lock looks the same after another thread has held it, but the data beside it often differs.
    let length = if access.kind == AccessKind::Synchronize { GUARDED_BYTES } else { access.length.into() };
    let before = memory::read(operand, length);
    sleep(access.site, time);
    if memory::read(operand, length) == before {
        return Some(Position::BeforeInstruction);
    }
    process::report(Report::Site(SiteReport::Race(access.site)));
    let is_writable = memory::accessible(operand, length, libc::PROT_WRITE) == length;
    let runs_on =
        with_kernel(|kernel| !kernel.is_stopped() && !kernel.thread(process::current()).signals.is_killed);
    if !(is_split && is_writable && runs_on) {
        return Some(Position::BeforeInstruction);
    }
    // SAFETY: the instruction is about to write these bytes. It now computes them from the old value.
    unsafe {
        ptr::with_exposed_provenance_mut::<u8>(operand as usize).copy_from(before.as_ptr(), before.len());
    }
    Some(Position::BeforeWrite)
}

/// Ends the program if a thread is stalled. The caller does not leave a loop, and may be waiting for that thread.
pub(super) fn end_if_blocking() {
    let stalls = with_kernel(|kernel| kernel.node.stalls.clone());
    for site in stalls.values() {
        process::report(Report::Site(SiteReport::Blocks(*site)));
    }
    if !stalls.is_empty() {
        process::end_stuck();
    }
}

/// A thread that has lost its CPU does not get it back by a signal.
fn sleep(site: u32, time: Duration) {
    with_kernel(|kernel| kernel.node.stalls.insert(process::current(), site));
    let end = with_kernel(|kernel| kernel.clocks().monotonic) + time;
    let rest = || {
        with_kernel(|kernel| {
            let rest = end.saturating_sub(kernel.clocks().monotonic);
            (!rest.is_zero() && !kernel.thread(process::current()).signals.is_killed).then_some(rest)
        })
    };
    while let Some(rest) = rest() {
        process::stall(rest);
    }
    with_kernel(|kernel| kernel.node.stalls.remove(&process::current()));
}

const SIGKILL: u8 = 9;
const GUARDED_BYTES: usize = 64;
