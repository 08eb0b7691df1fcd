//! The way from an executable into the kernel, and back.
//!
//! Each entry is a signal of the machine: a system call, a fault, a site or the timer of [`spin`]. The handler never
//! returns, but passes the thread's context to `rt_sigreturn` itself.

use std::arch::{asm, naked_asm};
use std::ptr;

use rustix::process::{Signal, getpid, kill_process};

use super::stepping::{self, End};
use super::{breakpoints, debugger, polling, prompt, spin, watch};
use crate::linux::patch::{Kind, Site, random, select};
use crate::linux::process::{current, delays, with_kernel};
use crate::linux::sys::calls::{self, SignalInfo};
use crate::linux::sys::dispatch::{self, WATCHDOG_MASK};
use crate::linux::sys::machine::context::{self, Context, UserContext};
use crate::linux::sys::machine::{counters, cpu, fibers, memory, vdso};
use crate::linux::sys::registers::Interrupted;
use crate::linux::sys::{instructions, sites};

/// The base of the segment `fs` for the kernel's code. It is the same in all processes.
static mut KERNEL_THREAD_POINTER: u64 = 0;

pub(super) fn install() {
    // SAFETY: the process has one thread, and the machine allows the instruction.
    unsafe { asm!("rdfsbase rax", "mov [rip + {}], rax", sym KERNEL_THREAD_POINTER, out("rax") _) };
    let mask = WATCHDOG_MASK;
    // The timer must not interrupt the kernel. Each return to the program unblocks it.
    // SAFETY: Linux only reads the mask.
    unsafe { libc::syscall(libc::SYS_rt_sigprocmask, libc::SIG_SETMASK, &raw const mask, 0_usize, 8_usize) };
    for signal in
        [libc::SIGSYS, libc::SIGILL, libc::SIGSEGV, libc::SIGBUS, libc::SIGFPE, libc::SIGTRAP, libc::SIGPROF]
    {
        dispatch::install_with(signal, enter, libc::SA_ONSTACK, mask);
    }
}

/// Delivers the signals of the running thread, and lets it continue. It is in the kernel.
pub(super) fn return_to_program() -> ! {
    charge_clock_reads();
    // A handler would come between an atomic operation and the trap that follows it.
    if sites::PENDING.get().is_none() {
        calls::finish();
    }
    return_without_signals()
}

/// Lets the running thread continue. Its signals wait for its next entry.
pub(super) fn return_without_signals() -> ! {
    let (clocks, uptime_at_start, site_mode, wants_call) = with_kernel(|kernel| {
        (
            kernel.clocks(),
            kernel.node.uptime_at_start(),
            kernel.node.site_mode,
            kernel.wants_clock_call(current()) || kernel.numbers_wall_reads(),
        )
    });
    breakpoints::update(site_mode);
    vdso::show(clocks.wall, clocks.monotonic + uptime_at_start, clocks.wall_at_tick.is_some(), wants_call);
    watch_clock();
    context::with(|context| context.user.stack = fibers::signal_stack());
    resume()
}

/// Switches to the kernel's thread-local variables.
#[unsafe(naked)]
extern "C" fn enter(signal: i32, info: *mut libc::siginfo_t, context: *mut libc::ucontext_t) {
    naked_asm!(
        "rdfsbase rcx",
        "mov rax, [rip + {kernel}]",
        "wrfsbase rax",
        "jmp {handle}",
        kernel = sym KERNEL_THREAD_POINTER,
        handle = sym handle,
    )
}

extern "C" fn handle(signal: i32, info: &SignalInfo, user: &UserContext, thread_pointer: u64) -> ! {
    if !dispatch::is_in_program() {
        // The kernel itself has crashed. The supervisor reports the signal.
        // SAFETY: the default action has no conditions.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
        let _never_returns = kill_process(getpid(), Signal::from_named_raw(signal).unwrap_or(Signal::KILL));
    }
    let mut context = Context { user: *user, thread_pointer };
    context::CURRENT.set(&raw mut context);
    let fault = || (signal == libc::SIGSEGV).then(|| info.fault_address());
    if watch::is_on() && dispatch::in_kernel_without_call(|| watch::enter(fault())) {
        resume();
    }
    let is_of_debugger =
        debugger::is_on() && dispatch::in_kernel_without_call(|| debugger::enter(signal, info.code));
    let step =
        stepping::is_on().then(|| dispatch::in_kernel_without_call(|| stepping::end(signal, info.code)));
    if is_of_debugger || step == Some(End::Complete) {
        resume();
    }
    // SAFETY: the context is in this frame, which never returns, and only this fiber accesses it.
    let registers = &unsafe { Interrupted::new(&raw mut context.user.registers) };
    let was_stepping = spin::stop_stepping();
    let is_step = was_stepping && signal == libc::SIGTRAP && info.code == libc::TRAP_TRACE;
    if was_stepping && !is_step && signal != libc::SIGPROF {
        dispatch::in_kernel_without_call(spin::abandon);
    }
    // A replay has fewer breakpoints than its search had, so their traps must have no effect.
    let is_breakpoint = match signal {
        libc::SIGILL if registers.read().get(libc::REG_RIP) == vdso::TRAP => {
            dispatch::in_kernel_without_call(|| handle_clock_read(registers));
            true
        }
        libc::SIGILL if step != Some(End::Illegal) => {
            dispatch::in_kernel_without_call(|| breakpoints::handle_trap(registers))
        }
        libc::SIGSEGV => dispatch::in_kernel_without_call(|| breakpoints::handle_fault(info.fault_address())),
        _ => false,
    };
    // Hosts differ in which `cpuid` traps, so that must have no effect either.
    if is_breakpoint || emulate_cpuid(signal, info, registers) || emulate_select(signal, registers) {
        resume();
    }
    // The timer and its steps come at moments that differ between runs, so they must have no effect.
    if signal != libc::SIGPROF && !is_step {
        dispatch::in_kernel_without_call(charge_clock_reads);
        dispatch::in_kernel_without_call(counters::flush);
    }
    match signal {
        libc::SIGSYS => dispatch::in_kernel(|| {
            let number = registers.read().get(libc::REG_RAX).cast_signed();
            if !prompt::intercept(number) {
                delays::around_call(number, || answer_call(registers));
                prompt::follow(number);
            }
        }),
        libc::SIGPROF => {
            dispatch::in_kernel_without_call(|| spin::tick(was_stepping));
            resume()
        }
        libc::SIGTRAP if is_step => {
            if dispatch::in_kernel_without_call(spin::step) {
                resume();
            }
        }
        libc::SIGILL if sites::handle_trap(registers) || emulate_random(registers) => {}
        libc::SIGSEGV if info.code == libc::SI_KERNEL && emulate_time_stamp(registers) => {}
        _ => dispatch::in_kernel(|| {
            prompt::handle_fault();
            calls::deliver_fault(*info);
        }),
    }
    dispatch::in_kernel_without_call(|| return_to_program())
}

pub(super) fn charge_clock_reads() {
    count_clock_reads();
    let time = vdso::take_elapsed();
    if !time.is_zero() {
        with_kernel(|kernel| kernel.node.clock.advance(time));
    }
}

fn count_clock_reads() {
    if let Some((site, count)) = vdso::take_site_reads() {
        delays::count_clock_reads(site, count);
    }
}

fn watch_clock() {
    count_clock_reads();
    vdso::watch(delays::clock_site());
}

/// The vDSO has trapped before a read. As at a breakpoint, that has no effect unless the thread stalls.
fn handle_clock_read(registers: &Interrupted) {
    registers.set(libc::REG_RIP, vdso::TRAP + 2);
    count_clock_reads();
    if let Some((site, 0)) = delays::clock_site()
        && let Some(time) = delays::decide_clock_read(site)
    {
        charge_clock_reads();
        delays::sleep(site, time);
        return_to_program();
    }
    watch_clock();
}

fn answer_call(registers: &Interrupted) {
    vdso::note_call();
    cpu::note_call();
    let call = registers.read();
    let number = call.get(libc::REG_RAX);
    // SAFETY: these are the registers of the call.
    let result = unsafe { calls::answer(number.cast_signed(), &call.arguments()) };
    if result == -i64::from(calls::RESTART) && number.cast_signed() != libc::SYS_rt_sigreturn {
        // `rax` still has the number, so the thread can run its instruction `syscall` again.
        registers.set_instruction_pointer(registers.read().instruction_pointer() - 2);
    } else {
        registers.set(libc::REG_RAX, result.cast_unsigned());
    }
}

/// Emulates the faulting instruction if it is `cpuid`, or was before its patch.
fn emulate_cpuid(signal: i32, info: &SignalInfo, registers: &Interrupted) -> bool {
    let opcode = match signal {
        libc::SIGILL => random::PATCHED_CPUID,
        libc::SIGSEGV if info.code == libc::SI_KERNEL => random::CPUID,
        _ => return false,
    };
    let before = registers.read();
    if !code(before.instruction_pointer()).starts_with(&opcode) {
        return false;
    }
    let values = cpu::identify(before.get(libc::REG_RAX) as u32, before.get(libc::REG_RCX) as u32);
    for (register, value) in
        [libc::REG_RAX, libc::REG_RBX, libc::REG_RCX, libc::REG_RDX].into_iter().zip(values)
    {
        registers.set(register, value.into());
    }
    registers.set_instruction_pointer(before.instruction_pointer() + opcode.len());
    true
}

/// Emulates the faulting instruction if it was the one that makes a `select` of Go return at once.
fn emulate_select(signal: i32, registers: &Interrupted) -> bool {
    let at = registers.read().instruction_pointer();
    if signal != libc::SIGILL || !code(at).starts_with(&select::PATCHED_CLEAR) {
        return false;
    }
    registers.set(libc::REG_R8, 0);
    registers.set_instruction_pointer(at + select::PATCHED_CLEAR.len());
    dispatch::in_kernel_without_call(polling::count_statement);
    true
}

/// Emulates the faulting instruction if it is `rdtsc` or `rdtscp`.
fn emulate_time_stamp(registers: &Interrupted) -> bool {
    let at = registers.read().instruction_pointer();
    let (kind, length) = match code(at) {
        [0x0F, 0x31, ..] => (Kind::Counter, 2),
        [0x0F, 0x01, 0xF9, ..] => (Kind::CounterAndCpu, 3),
        _ => return false,
    };
    instructions::emulate(Site { offset: 0, kind, length, moved_length: 0, register: 0 }, registers);
    registers.set_instruction_pointer(at + usize::from(length));
    true
}

/// Emulates the faulting instruction if it was `rdrand` or `rdseed` before its patch.
fn emulate_random(registers: &Interrupted) -> bool {
    let at = registers.read().instruction_pointer();
    let Some((length, target)) = random::decode_patched(&code(at)) else { return false };
    let value = dispatch::in_kernel(|| with_kernel(|kernel| kernel.node.read_cpu_generator()));
    instructions::set_random(target, value, registers);
    registers.set_instruction_pointer(at + length);
    true
}

/// The program's bytes at an address. Those that cannot be read are 0.
fn code(at: usize) -> [u8; 5] {
    let mut code = [0; 5];
    let length =
        dispatch::in_kernel_without_call(|| memory::accessible(at as u64, code.len(), libc::PROT_READ));
    // SAFETY: the bytes are readable, and `code` has space for them.
    unsafe { ptr::copy_nonoverlapping(ptr::with_exposed_provenance(at), code.as_mut_ptr(), length) };
    code
}

/// Lets the running thread continue with its context.
fn resume() -> ! {
    if debugger::is_on() {
        dispatch::in_kernel_without_call(debugger::leave);
    }
    if watch::is_on() {
        dispatch::in_kernel_without_call(watch::leave);
    }
    let (context, thread_pointer) = (context::CURRENT.get(), context::with(|context| context.thread_pointer));
    dispatch::leave_kernel();
    // SAFETY: the context begins with a frame that Linux can restore. The abandoned frames own nothing.
    unsafe {
        asm!(
            "wrfsbase {thread_pointer}",
            "mov rsp, {context}",
            "jmp {sigreturn}",
            thread_pointer = in(reg) thread_pointer,
            context = in(reg) context,
            sigreturn = sym dispatch::samestep_guest_return,
            options(noreturn),
        )
    }
}
