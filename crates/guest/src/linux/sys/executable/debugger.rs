//! Stops a program for a debugger: breakpoints, single steps, and reads of memory.
//!
//! A breakpoint is in the code only while the program runs. So the kernel's own patches, its decoder and fork(2) see the
//! original bytes. As with the timer of [`spin`], a trap of the debugger has no effect on the kernel.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use super::{IS_PATCHED, spin};
use crate::linux::kernel::ThreadId;
use crate::linux::process::{self, with_kernel};
use crate::linux::sys::machine::{context, memory};
use crate::linux::sys::{calls, sites};
use crate::linux::wire::{DebuggerCommand, MappedCode, Pace, Step, Stop, StopCause, Watch};

/// The state that the processes of one program share.
#[derive(Default)]
struct Agent {
    watch: Watch,
    inserted: Vec<Breakpoint>,
    step: Option<SingleStep>,
    /// The address of the breakpoint that the running thread has reached.
    hit: Option<u64>,
    /// Whether the timer has interrupted the running thread.
    has_ticked: bool,
}

struct Breakpoint {
    /// The address that the debugger has asked for.
    wanted: u64,
    /// The address of the trap. It is earlier if the jump of a site has replaced the wanted instruction.
    address: u64,
    original: u8,
}

struct SingleStep {
    thread: ThreadId,
    start: u64,
    /// Whether the CPU has completed an instruction. The kernel completes others, such as `syscall`.
    has_run: bool,
}

thread_local! {
    static AGENT: Cell<Option<&'static RefCell<Agent>>> = const { Cell::new(None) };
}

/// Decides whether the program that begins in this process is debugged. Its children inherit that.
pub(super) fn begin_program(is_debugged: bool) {
    AGENT.set(is_debugged.then(|| &*Box::leak(Box::default())));
    calls::ON_CRASH.set(is_debugged.then_some(|signal| with(|it| it.stop(StopCause::Crash(signal), None))));
}

#[inline]
pub(super) fn is_on() -> bool {
    AGENT.get().is_some()
}

/// Removes the breakpoints at an entry into the kernel. Returns whether the thread must resume without any other effect.
pub(super) fn enter(signal: i32, code: i32) -> bool {
    with(|agent| {
        let inserted = std::mem::take(&mut agent.inserted);
        remove(&inserted);
        let is_own_step = agent.handle_step(signal, code);
        agent.has_ticked = signal == libc::SIGPROF;
        if (signal, code) == (libc::SIGTRAP, libc::SI_KERNEL)
            && let Some(hit) = inserted.iter().find(|it| it.address + 1 == register(libc::REG_RIP))
        {
            set_register(libc::REG_RIP, hit.address);
            agent.hit = Some(hit.wanted);
            if spin::stop_stepping() {
                spin::abandon();
            }
        }
        is_own_step || agent.hit.is_some()
    })
}

/// Stops if that is due, and inserts the breakpoints. The thread then continues in the program.
pub(super) fn leave() {
    with(|agent| {
        if let Some(address) = agent.hit.take() {
            agent.stop(StopCause::Breakpoint, Some(address));
        } else if agent.own_step().is_some_and(|step| step.is_complete()) {
            agent.stop(StopCause::Step, None);
        } else if agent.must_poll() {
            agent.stop(StopCause::Poll, None);
        }
        while let Err(error) = agent.insert() {
            remove(&std::mem::take(&mut agent.inserted));
            agent.stop(StopCause::Unwritable(error.raw_os_error().unwrap_or(libc::EIO)), None);
        }
        if agent.own_step().is_some() {
            set_register(libc::REG_EFL, register(libc::REG_EFL) | spin::TRAP_FLAG);
        }
    });
}

impl Agent {
    fn own_step(&mut self) -> Option<&mut SingleStep> {
        self.step.as_mut().filter(|step| step.thread == process::current())
    }

    /// Hides a single step from the kernel. Returns whether the signal needs no further handling.
    fn handle_step(&mut self, signal: i32, code: i32) -> bool {
        let Some(step) = self.own_step() else { return false };
        spin::stop_stepping();
        if signal == libc::SIGSYS {
            // The instruction `syscall` has copied the flags.
            set_register(libc::REG_R11, register(libc::REG_R11) & !spin::TRAP_FLAG);
        }
        let has_run = (signal, code) == (libc::SIGTRAP, libc::TRAP_TRACE);
        step.has_run |= has_run;
        // The timer would begin single steps of its own.
        has_run || signal == libc::SIGPROF
    }

    fn must_poll(&mut self) -> bool {
        let has_ticked = std::mem::take(&mut self.has_ticked);
        let is_searching_cycle = register(libc::REG_EFL) & spin::TRAP_FLAG != 0;
        !is_searching_cycle
            && (has_ticked
                || with_kernel(|kernel| kernel.clocks().monotonic) >= self.watch.poll_time
                || mapped_code().iter().any(|code| !self.watch.known_files.contains(&code.path)))
    }

    /// Answers the debugger until it resumes. `shown` replaces the instruction pointer.
    fn stop(&mut self, cause: StopCause, shown: Option<u64>) {
        let mut step = Step::Stop(Box::new(describe(cause, shown, self.step.is_some())));
        let (watch, pace) = loop {
            match process::ask_debugger(step) {
                DebuggerCommand::Read { address, length } => step = Step::Memory(read(address, length)),
                DebuggerCommand::Resume(watch, pace) => break (watch, pace),
            }
        };
        self.watch = watch;
        if pace != Pace::Unchanged {
            let step =
                SingleStep { thread: process::current(), start: register(libc::REG_RIP), has_run: false };
            self.step = (pace == Pace::Step).then_some(step);
            spin::restart_limit();
        }
    }

    fn insert(&mut self) -> io::Result<()> {
        let code = mapped_code();
        let addresses = self.watch.breakpoints.iter().flat_map(|(path, offset)| {
            code.iter().filter(move |code| code.path == *path).filter_map(|code| {
                Some(code.base.wrapping_add(*offset)).filter(|address| code.memory.contains(address))
            })
        });
        let mut memory = None;
        for wanted in addresses {
            let address = if IS_PATCHED.get() { sites::replaced_at(wanted as usize) as u64 } else { wanted };
            if self.inserted.iter().any(|other| other.address == address) {
                continue;
            }
            let memory = match &memory {
                Some(memory) => memory,
                None => memory.insert(open_memory()?),
            };
            let mut original = [0];
            memory.read_exact_at(&mut original, address)?;
            memory.write_all_at(&[INT3], address)?;
            self.inserted.push(Breakpoint { wanted, address, original: original[0] });
        }
        Ok(())
    }
}

impl SingleStep {
    /// A stub has no symbols, so a step includes all of it.
    fn is_complete(&self) -> bool {
        let at = register(libc::REG_RIP);
        (self.has_run || at != self.start) && !sites::is_in_stub(at as usize)
    }
}

fn remove(breakpoints: &[Breakpoint]) {
    if breakpoints.is_empty() {
        return;
    }
    let memory = open_memory().expect("the memory must be accessible, as for the insertion");
    for breakpoint in breakpoints {
        memory
            .write_all_at(&[breakpoint.original], breakpoint.address)
            .expect("the code must be writable, as for the insertion");
    }
}

fn describe(cause: StopCause, shown: Option<u64>, is_stepping: bool) -> Stop {
    use libc::{REG_R8, REG_R9, REG_R10, REG_R11, REG_R12, REG_R13, REG_R14, REG_R15};
    use libc::{REG_RAX, REG_RBP, REG_RBX, REG_RCX, REG_RDI, REG_RDX, REG_RSI, REG_RSP};
    let numbers = [
        REG_RAX, REG_RBX, REG_RCX, REG_RDX, REG_RSI, REG_RDI, REG_RBP, REG_RSP, REG_R8, REG_R9, REG_R10,
        REG_R11, REG_R12, REG_R13, REG_R14, REG_R15,
    ];
    Stop {
        cause,
        is_stepping,
        time: with_kernel(|kernel| kernel.clocks().monotonic),
        process: with_kernel(|kernel| kernel.process.id),
        process_name: with_kernel(|kernel| kernel.process.name()),
        thread: process::current().number(),
        registers: numbers.map(register),
        instruction_pointer: shown.unwrap_or_else(|| register(libc::REG_RIP)),
        flags: register(libc::REG_EFL),
        vectors: context::with(|context| context.vectors().get(..FXSAVE_BYTES).unwrap_or_default().to_vec()),
        code: mapped_code(),
    }
}

/// A write to shared code would change its file.
fn mapped_code() -> Vec<MappedCode> {
    memory::with(|space| {
        let executable = space.regions().filter(|(_, region)| region.protection & libc::PROT_EXEC != 0);
        let code = executable.filter_map(|(start, region)| {
            let source = region.source.as_ref().filter(|source| source.shared.is_none())?;
            let path = source.on_machine.as_deref()?.to_vec();
            Some(MappedCode { memory: start..region.end, base: source.base, path })
        });
        code.collect()
    })
}

/// The bytes up to the first one that is not mapped.
fn read(address: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    let count = open_memory().and_then(|memory| memory.read_at(&mut bytes, address));
    bytes.truncate(count.unwrap_or(0));
    bytes
}

/// Unlike a pointer, this file reaches pages of any protection, and reports a bad address as an error.
fn open_memory() -> io::Result<File> {
    File::options().read(true).write(true).open("/proc/self/mem")
}

fn register(number: i32) -> u64 {
    context::with(|context| context.user.registers.get(number))
}

fn set_register(number: i32, value: u64) {
    context::with(|context| context.user.registers.set(number, value));
}

fn with<R>(f: impl FnOnce(&mut Agent) -> R) -> R {
    f(&mut AGENT.get().expect("the program must be debugged").borrow_mut())
}

const INT3: u8 = 0xCC;
const FXSAVE_BYTES: usize = 512;
