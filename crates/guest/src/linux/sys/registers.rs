//! The registers of a thread in a signal handler.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::{ptr, slice};

use super::stack;

/// The values with which the thread continues after the handler.
#[derive(Clone, Copy, Default)]
#[repr(transparent)]
pub(super) struct Registers([i64; 23]);

impl Registers {
    /// # Safety
    ///
    /// Linux passed `context` to a handler that still runs, and nothing else uses it.
    pub(super) unsafe fn of<'a>(context: *mut libc::ucontext_t) -> &'a mut Self {
        // SAFETY: the caller guarantees this.
        let registers = unsafe { &raw mut (*context).uc_mcontext.gregs };
        // SAFETY: the types have the same layout.
        unsafe { &mut *registers.cast() }
    }

    /// The register with one of libc's `REG_` numbers.
    pub(super) fn get(&self, register: i32) -> u64 {
        self.0[register.cast_unsigned() as usize].cast_unsigned()
    }

    pub(super) fn set(&mut self, register: i32, value: u64) {
        self.0[register.cast_unsigned() as usize] = value.cast_signed();
    }

    /// The arguments of a system call.
    pub(super) fn arguments(&self) -> [u64; 6] {
        [libc::REG_RDI, libc::REG_RSI, libc::REG_RDX, libc::REG_R10, libc::REG_R8, libc::REG_R9]
            .map(|register| self.get(register))
    }

    /// The general registers and the instruction pointer.
    pub(super) fn general(&self) -> &[i64] {
        &self.0[..=libc::REG_RIP.cast_unsigned() as usize]
    }

    pub(super) fn instruction_pointer(&self) -> usize {
        self.get(libc::REG_RIP) as usize
    }

    pub(super) fn set_instruction_pointer(&mut self, address: usize) {
        self.set(libc::REG_RIP, address as u64);
    }

    pub(super) fn stack_pointer(&self) -> usize {
        self.get(libc::REG_RSP) as usize
    }

    /// A hash of the general registers and the top of the stack, where loops keep their counters.
    pub(super) fn fingerprint(&self) -> u64 {
        let (top, stack) = (self.stack_pointer(), stack::bounds());
        // The bounds of a coroutine's stack are unknown, but its current page exists.
        let end = if stack.contains(&top) { stack.end } else { (top + 1).next_multiple_of(PAGE_BYTES) };
        // SAFETY: the bytes are on the stack of the interrupted code.
        let frames = unsafe {
            slice::from_raw_parts(ptr::with_exposed_provenance::<u8>(top), (end - top).min(PAGE_BYTES))
        };
        let mut hasher = DefaultHasher::new();
        (self.general(), frames).hash(&mut hasher);
        hasher.finish()
    }
}

/// The registers by their number in an instruction.
pub(super) const NUMBERED: [i32; 16] = {
    use libc::{REG_R8, REG_R9, REG_R10, REG_R11, REG_R12, REG_R13, REG_R14, REG_R15};
    use libc::{REG_RAX, REG_RBP, REG_RBX, REG_RCX, REG_RDI, REG_RDX, REG_RSI, REG_RSP};
    [
        REG_RAX, REG_RCX, REG_RDX, REG_RBX, REG_RSP, REG_RBP, REG_RSI, REG_RDI, REG_R8, REG_R9, REG_R10,
        REG_R11, REG_R12, REG_R13, REG_R14, REG_R15,
    ]
};
pub(super) const PAGE_BYTES: usize = 4096;
