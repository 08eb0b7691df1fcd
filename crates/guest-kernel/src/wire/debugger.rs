//! The messages of a program that a debugger watches.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Errno, MappedCode};

/// The state of the running thread, which is about to continue in the program.
#[derive(Debug, Serialize, Deserialize)]
pub struct Stop {
    pub cause: StopCause,
    /// Whether any thread of the program is in a single step.
    pub is_stepping: bool,
    /// The monotonic clock of the kernel, which can be ahead of the node's.
    pub time: Duration,
    pub process: u32,
    pub process_name: String,
    pub thread: u32,
    /// `rax`, `rbx`, `rcx`, `rdx`, `rsi`, `rdi`, `rbp`, `rsp`, and `r8` to `r15`.
    pub registers: [u64; 16],
    pub instruction_pointer: u64,
    pub flags: u64,
    /// The registers in the layout of `fxsave`. Empty if they have their initial state.
    pub vectors: Vec<u8>,
    pub code: Vec<MappedCode>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopCause {
    /// The process asks whether it should stop: see [`Watch`].
    Poll,
    Breakpoint,
    /// The thread has run the instruction of a single step.
    Step,
    /// This signal ends the process.
    Crash(u8),
    /// The machine does not let the process write a breakpoint into its code.
    Unwritable(Errno),
}

/// The answer to a [`Stop`].
#[derive(Debug, Serialize, Deserialize)]
pub enum DebuggerCommand {
    /// Asks for memory of the process. It stays stopped.
    Read {
        address: u64,
        length: usize,
    },
    Resume(Watch, Pace),
}

/// The causes for the next stop of any process of the program.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Watch {
    /// Each is the machine's path of a file, and an offset in it.
    pub breakpoints: Vec<(Vec<u8>, u64)>,
    /// A process polls if it has the code of another file of the machine.
    pub known_files: Vec<Vec<u8>>,
    /// A process polls from this monotonic time on, and while it computes for long.
    pub poll_time: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pace {
    /// An unfinished single step goes on.
    Unchanged,
    Continue,
    /// The thread that has stopped does so again after one instruction.
    Step,
}
