//! Writes the breakpoints of code sites into this process, and handles their traps.
//!
//! A survey needs all sites, but a program runs a small part of its code. So a survey first makes the code not
//! executable, and gives a page its breakpoints when it faults. The program's address space shows neither change.

use std::ops::Range;
use std::ptr;

use super::stall::{self, Position};
use super::{shared, stepping, trap};
use crate::linux::kernel::{Reach, Source, Touch};
use crate::linux::patch::stub::TRAP;
use crate::linux::process::{self, PAGE_BYTES, with_kernel};
use crate::linux::sys::machine::{context, memory};
use crate::linux::sys::registers::{Interrupted, NUMBERED, Registers};
use crate::linux::wire::{Access, AccessKind, Goroutine, Report, SharedSite, SiteMode, SiteReport};

/// Sets the breakpoints that are due, at the end of an entry into the kernel.
pub(super) fn update(mode: SiteMode) {
    if mode == SiteMode::Off {
        return;
    }
    count_entry();
    // A breakpoint would corrupt the jumps to a table's stubs.
    let new_code =
        memory::with(|space| space.take_new_code(|path| !shared().tables.borrow().contains_key(path)));
    for (range, source) in new_code {
        if mode == SiteMode::Survey {
            // SAFETY: the range is taken code, and `handle_fault` makes it executable again.
            unsafe { set_protection(&range, libc::PROT_READ) };
            continue;
        }
        let page = |access: &Access| page_of(source.base.wrapping_add(access.offset.into()));
        for accesses in find_sites(&source, &range).chunk_by(|one, next| page(one) == page(next)) {
            add_page(page(&accesses[0]), &source, accesses);
        }
    }
}

fn count_entry() {
    // SAFETY: the address is that of a breakpoint.
    memory::with(|space| space.breakpoints.count_entry(|address| _ = unsafe { write(address, TRAP) }));
}

/// Handles a SIGSEGV. Returns `false` if no survey caused it.
pub(super) fn handle_fault(address: u64) -> bool {
    let page = page_of(address);
    let source =
        memory::with(|space| space.taken_code(page).filter(|_| !space.breakpoints.has_page(page)).cloned());
    let Some(source) = source else { return false };
    add_page(page, &source, &find_sites(&source, &(page..page + PAGE_BYTES)));
    true
}

/// Handles a SIGILL. Returns `false` if no breakpoint raised it. After a stall, the thread continues from here.
pub(super) fn handle_trap(interrupted: &Interrupted) -> bool {
    let registers = interrupted.read();
    let at = registers.get(libc::REG_RIP);
    if with_kernel(|kernel| kernel.node.site_mode == SiteMode::Staying) && stay(at, &registers) {
        return true;
    }
    let Some((access, hits)) = memory::with(|space| space.breakpoints.hit(at)) else { return false };
    // SAFETY: the address is that of a breakpoint.
    if unsafe { write(at, access.first_byte) } != TRAP {
        // The CPU lacks the instruction itself.
        return false;
    }
    let (mode, gap) = with_kernel(|kernel| {
        let mode = kernel.node.site_mode;
        (mode, kernel.node.site_pace.gap(mode, access.site, hits))
    });
    let mut after_fault = None;
    let operands = reachable_operands(&access, &registers);
    if mode == SiteMode::Survey {
        operands.for_each(|operand| survey(&access, &operand, &registers));
        // Goroutines take turns without a system call, and each must meet the breakpoints.
        if access.goroutine.is_some() && with_kernel(|kernel| kernel.node.site_pace.is_survey_small()) {
            count_entry();
        }
    } else if mode.is_chosen()
        && let Some(operand) = operands.min_by_key(|it| it.reach)
    {
        after_fault = stall::decide(&access, operand.address);
    }
    if let Some(gap) = gap {
        // A stall is an entry too, and the thread has yet to run the instruction.
        memory::with(|space| space.breakpoints.restore_after(at, gap + u64::from(after_fault.is_some())));
    }
    after_fault.is_none_or(|position| continue_after_fault(position))
}

/// Handles a trap at a breakpoint that stays, so that other threads meet it during a stall. Returns `false` for any other trap.
fn stay(at: u64, registers: &Registers) -> bool {
    let me = process::current();
    let access = if let Some(access) = memory::with(|space| space.breakpoints.take_pass(me, at)) {
        access
    } else {
        // A thread that is alone would use up these hits, although it cannot stall.
        let is_alone = !with_kernel(|kernel| kernel.has_several_threads());
        let hit = (!is_alone).then(|| memory::with(|space| space.breakpoints.hit_and_stay(at)));
        let Some(access) = hit.flatten() else { return false };
        let operand = reachable_operands(&access, registers).min_by_key(|it| it.reach);
        if let Some(position) = operand.and_then(|operand| stall::decide(&access, operand.address)) {
            memory::with(|space| space.breakpoints.grant_pass(me, at));
            continue_after_fault(position);
        }
        access
    };
    // SAFETY: the address is that of a breakpoint.
    if unsafe { write(at, access.first_byte) } != TRAP {
        return false;
    }
    stepping::begin(true);
    true
}

/// Puts back the breakpoint that a step has passed. If the step `is_undone`, its thread will come again.
pub(super) fn restore(address: u64, is_undone: bool) {
    // SAFETY: the address was that of a breakpoint before the step, and the kernel has not run since.
    unsafe { write(address, TRAP) };
    if is_undone {
        memory::with(|space| space.breakpoints.grant_pass(process::current(), address));
    }
}

fn continue_after_fault(position: Position) -> ! {
    match position {
        Position::BeforeInstruction => trap::return_to_program(),
        Position::BeforeWrite => trap::return_without_signals(),
    }
}

/// Memory of a site that another thread or process can change.
struct Operand {
    address: u64,
    reach: Reach,
    is_written: bool,
}

fn reachable_operands(access: &Access, registers: &Registers) -> impl Iterator<Item = Operand> {
    let register = |number| registers.get(NUMBERED[usize::from(number)]);
    let operand = |address, is_written| {
        Some(Operand { address, reach: memory::with(|space| space.reach(address))?, is_written })
    };
    let first =
        operand(access.address(registers.get(libc::REG_RIP), register), access.kind != AccessKind::Read);
    first.into_iter().chain(access.second_argument.and_then(|number| operand(register(number), false)))
}

fn survey(access: &Access, operand: &Operand, registers: &Registers) {
    let site = SharedSite {
        site: access.site,
        is_store: matches!(access.kind, AccessKind::Write | AccessKind::Update),
        is_atomic: access.kind == AccessKind::Synchronize && access.second_argument.is_none(),
    };
    if access.is_tested && with_kernel(|kernel| kernel.node.delay_sites.is_some()) {
        process::report(Report::Site(SiteReport::Tested(access.site)));
        // A goroutine can start late even if it shares no data.
        if access.is_entry || access.is_wake {
            process::report(Report::Site(SiteReport::Shared(vec![site])));
        }
        if access.is_wake {
            process::wakes::note_goroutine(access.site);
        }
    }
    let sites = if operand.reach == Reach::Processes {
        vec![site]
    } else {
        let user = goroutine(access, registers).unwrap_or_else(|| process::current().number().into());
        let word = operand.address & !7;
        memory::with(|space| {
            let is_anonymous = space.at(word).is_some_and(|region| region.source.is_none());
            // SAFETY: the word is aligned and writable, and has no file that could end before it.
            let value =
                is_anonymous.then(|| unsafe { ptr::with_exposed_provenance::<u64>(word as usize).read() });
            space
                .sharing
                .note(word, Touch { site, user, writes: operand.is_written, value: value.unwrap_or(0) })
        })
    };
    if !sites.is_empty() {
        process::report(Report::Site(SiteReport::Shared(sites)));
    }
}

fn goroutine(access: &Access, registers: &Registers) -> Option<u64> {
    match access.goroutine? {
        Goroutine::InRegister => Some(registers.get(libc::REG_R14)),
        Goroutine::ThreadLocal => {
            let word = context::with(|context| context.thread_pointer).checked_sub(8)?;
            let is_readable = memory::accessible(word, 8, libc::PROT_READ) == 8;
            // SAFETY: the word is readable.
            is_readable
                .then(|| unsafe { ptr::with_exposed_provenance::<u64>(word as usize).read_unaligned() })
        }
    }
}

fn find_sites(source: &Source, range: &Range<u64>) -> Vec<Access> {
    let path = source.on_machine.as_ref().expect("taken code must be that of a file of the machine");
    process::find_sites(path, range.start.wrapping_sub(source.base)..range.end.wrapping_sub(source.base))
}

fn add_page(page: u64, source: &Source, accesses: &[Access]) {
    assert!(memory::with(|space| space.taken_code(page).is_some()), "only taken code may have breakpoints");
    let write_access = if accesses.is_empty() { 0 } else { libc::PROT_WRITE };
    // SAFETY: the page is taken code.
    unsafe { set_protection(&(page..page + PAGE_BYTES), libc::PROT_READ | libc::PROT_EXEC | write_access) };
    memory::with(|space| space.breakpoints.add_page(page, source.base, accesses));
    for access in accesses {
        // SAFETY: the address is now that of a breakpoint.
        let byte = unsafe { write(source.base.wrapping_add(access.offset.into()), TRAP) };
        assert_eq!(byte, access.first_byte, "the file of an executable must not change during a run");
    }
}

/// # Safety
///
/// The pages are a private mapping of the program's code.
unsafe fn set_protection(pages: &Range<u64>, protection: i32) {
    let arguments = [pages.start, pages.end - pages.start, protection.cast_unsigned().into()];
    // SAFETY: the caller guarantees this.
    unsafe { memory::forward_to_host(libc::SYS_mprotect, &arguments) }
        .expect("the machine must allow breakpoints in the program's code");
}

/// Returns the old byte.
///
/// # Safety
///
/// The address space has a breakpoint at `address`, so its page is writable.
unsafe fn write(address: u64, byte: u8) -> u8 {
    // SAFETY: the caller guarantees this.
    unsafe { ptr::with_exposed_provenance_mut::<u8>(address as usize).replace(byte) }
}

fn page_of(address: u64) -> u64 {
    address - address % PAGE_BYTES
}
