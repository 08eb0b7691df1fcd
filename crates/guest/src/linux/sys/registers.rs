//! The registers of a thread in a signal handler.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::{ptr, slice};

use super::stack;

/// The values with which the thread continues after the handler.
#[derive(Clone, Copy, Default)]
#[repr(transparent)]
pub(super) struct Registers([i64; 23]);

/// The [`Registers`] in the frame of a running signal handler.
///
/// The kernel reads and changes them while a handler is preempted, so no reference to them outlives one access.
pub(super) struct Interrupted(*mut Registers);

impl Interrupted {
    /// # Safety
    ///
    /// `registers` stay valid as long as the result is used, and only the running thread accesses them.
    pub(super) unsafe fn new(registers: *mut Registers) -> Self {
        Self(registers)
    }

    /// # Safety
    ///
    /// Linux passed `context` to a handler that runs as long as the result is used.
    pub(super) unsafe fn of(context: *mut libc::ucontext_t) -> Self {
        // SAFETY: the caller guarantees this. The types have the same layout.
        Self(unsafe { &raw mut (*context).uc_mcontext.gregs }.cast())
    }

    pub(super) fn read(&self) -> Registers {
        // SAFETY: the constructors require a valid pointer.
        unsafe { self.0.read() }
    }

    pub(super) fn set(&self, register: i32, value: u64) {
        // SAFETY: as in `read`. The reference ends with this statement.
        unsafe { (*self.0).set(register, value) };
    }

    pub(super) fn set_instruction_pointer(&self, address: usize) {
        self.set(libc::REG_RIP, address as u64);
    }
}

impl Registers {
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
