//! The messages about code sites: instructions at which a thread of an executable can stall.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Stack;

/// The sites that have breakpoints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteMode {
    #[default]
    Off,
    /// All sites. The kernel reports those that touch shared data, and no thread stalls.
    Survey,
    /// The sites on the tape. The node decides about each hit.
    Chosen,
    /// The same, but a breakpoint stays after a hit. So each thread meets it, and in each round of a loop.
    Staying,
}

/// An instruction with an operand in memory.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Access {
    /// The number by which the simulator knows the instruction.
    pub site: u32,
    /// The offset in the file.
    pub offset: u32,
    /// The byte that a breakpoint replaces.
    pub first_byte: u8,
    /// `None` outside of Go's code.
    pub goroutine: Option<Goroutine>,
    /// Whether it is in a package of Go whose tests the executable has.
    pub is_tested: bool,
    /// Whether it is the first access of its function, where a goroutine can begin.
    pub is_entry: bool,
    /// Whether a goroutine in tested code has just ended a wait, or begins a closure.
    pub is_wake: bool,
    pub kind: AccessKind,
    pub base: Base,
    /// A register and its factor.
    pub index: Option<(u8, u8)>,
    pub displacement: i32,
    /// The bytes of the operand.
    pub length: u8,
    /// The register of a call's second argument, which may point to data that it reads.
    pub second_argument: Option<u8>,
}

/// The location of the pointer that identifies the running goroutine.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Goroutine {
    /// `r14`.
    InRegister,
    /// The word below the thread pointer.
    ThreadLocal,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessKind {
    #[default]
    Read,
    Write,
    /// A read and a write without `lock`. Another CPU can write between them.
    Update,
    /// An atomic instruction, or a call that may take a lock.
    Synchronize,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub enum Base {
    #[default]
    Zero,
    Instruction,
    Register(u8),
}

/// A thread at a chosen site.
#[derive(Debug, Serialize, Deserialize)]
pub struct Hit {
    pub site: u32,
    /// Whether another thread of the kernel is stalled.
    pub is_during_stall: bool,
    pub process: u32,
    pub thread: u32,
    /// Whether the program would end with the process.
    pub is_leader: bool,
    pub kind: HitKind,
    /// Unknown without [`Start::records_stacks`](super::Start::records_stacks).
    pub stack: Stack,
}

/// The moment at which a thread would stall.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HitKind {
    /// Before an instruction whose operand another thread can reach.
    Access,
    /// Between the read and the write of an [`AccessKind::Update`].
    Split,
    /// Before an atomic operation of a Rust executable. The value identifies the instruction and, roughly, its caller.
    Atomic(u32),
    /// Before its first instruction. The stack is that of its creator.
    Start,
    /// Before the system call with this number.
    BeforeCall(u16),
    AfterCall(u16),
    /// After a call that has waited, while another thread waits for a timer. The call can have begun before a branch point.
    Wake(u16),
    /// After a call in which the main thread of a process has slept.
    Oversleep(u16),
    /// The end of a stall after this call, if another thread has begun to sleep meanwhile. The duration is the rest of that sleep.
    Resume(u16, Duration),
    /// Before a read of a clock, unless that is a system call with a site of its own.
    ClockRead,
    /// Between two steps of an exit or an exec.
    AfterStep(ProcessStep),
}

/// A step of an exit, an exec or a stop that other threads can see before the next step. Replay lines have these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessStep {
    /// A thread has woken those that join it, and is still in `/proc`.
    ThreadFutexes = 0,
    /// An exiting process has lost its memory, and with it its command line. Its descriptors are open.
    ExitMemory = 1,
    /// Its descriptors are closed, and it is no zombie yet.
    ExitDescriptors = 2,
    /// An exec has replaced the memory, and released the parent of a vfork(2). The old descriptors are open.
    ExecMemory = 3,
    /// It has closed the close-on-exec descriptors, and the command line is still empty.
    ExecDescriptors = 4,
    /// A thread has sent a stop signal to another process, which has not stopped yet.
    StopSignal = 5,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum SiteFault {
    Stall(Duration),
    Kill,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum SiteReport {
    /// These sites have touched shared data.
    Shared(Vec<SharedSite>),
    /// A thread has reached the site of its start, or of a system call.
    Call(u32),
    /// A thread has reached the site of its clock reads this many times.
    ClockReads(u32, u64),
    /// See [`WallRead::Probed`](crate::kernel::WallRead::Probed).
    WallRead(Duration),
    /// A thread has reached a site that [is tested](Access::is_tested).
    Tested(u32),
    /// The operand of this site has changed during a stall.
    Race(u32),
    /// The program ends as stuck, perhaps only because it waits for the thread that is stalled at this site.
    Blocks(u32),
    /// A thread or a goroutine has started or woken at this site.
    Wakes(u32),
    /// The last such event at this site was shortly before or during a sleep of another thread, which had this length.
    Overlaps(u32, Duration),
    /// During the stall of one thread, another touches its operand. Only with [`Start::records_stacks`](super::Start::records_stacks).
    Touches { stalled: u32, thread: u32, stack: Stack },
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SharedSite {
    pub site: u32,
    /// Whether it writes, and is neither atomic nor a call.
    pub is_store: bool,
    pub is_atomic: bool,
}

impl SiteMode {
    /// Whether the sites are those on the tape.
    pub const fn is_chosen(self) -> bool {
        matches!(self, Self::Chosen | Self::Staying)
    }
}

impl Access {
    /// The address of the operand. `register` returns the value of a register by its number in an instruction.
    pub fn address(&self, instruction: u64, register: impl Fn(u8) -> u64) -> u64 {
        let base = match self.base {
            Base::Zero => 0,
            Base::Instruction => instruction,
            Base::Register(number) => register(number),
        };
        let index = self.index.map_or(0, |(number, factor)| register(number).wrapping_mul(factor.into()));
        base.wrapping_add(index).wrapping_add_signed(self.displacement.into())
    }
}
