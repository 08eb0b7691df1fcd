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

/// A thread before a chosen site, whose operand another thread can reach.
#[derive(Debug, Serialize, Deserialize)]
pub struct Hit {
    pub site: u32,
    /// Whether another thread of the kernel is stalled.
    pub is_during_stall: bool,
    pub process: u32,
    pub thread: u32,
    /// Whether the program would end with the process.
    pub is_leader: bool,
    /// Whether a stall would come between the read and the write of an [`AccessKind::Update`].
    pub is_split: bool,
    /// Unknown without [`Start::records_stacks`](super::Start::records_stacks).
    pub stack: Stack,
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
    /// The operand of this site has changed during a stall.
    Race(u32),
    /// The program ends as stuck, perhaps only because it waits for the thread that is stalled at this site.
    Blocks(u32),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SharedSite {
    pub site: u32,
    /// Whether it writes, and is neither atomic nor a call.
    pub is_store: bool,
    pub is_atomic: bool,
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
