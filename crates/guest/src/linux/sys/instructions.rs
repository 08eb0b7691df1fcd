//! Emulates the instructions that read the CPU's time stamp counter and random generator.

use super::registers::{Interrupted, NUMBERED};
use super::{calls, dispatch};
use crate::linux::patch::{Kind, Site};
use crate::linux::process;

pub(super) fn emulate(site: Site, registers: &Interrupted) {
    if site.kind == Kind::Random {
        let mut bytes = [0; 8];
        in_kernel(|| process::with_kernel(|kernel| kernel.node.fill_random(&mut bytes)));
        return set_random(site.register, u64::from_le_bytes(bytes), registers);
    }
    let cycles = in_kernel(|| {
        process::maybe_preempt();
        let now = calls::read_clock(libc::CLOCK_MONOTONIC);
        process::with_kernel(|kernel| kernel.node.read_time_stamp(now))
    });
    registers.set(libc::REG_RAX, cycles & 0xFFFF_FFFF);
    registers.set(libc::REG_RDX, cycles >> 32);
    if site.kind == Kind::CounterAndCpu {
        registers.set(libc::REG_RCX, 0);
    }
}

/// Completes an `rdrand` or `rdseed` whose operand is `target`, in the form of [`Site::register`].
pub(super) fn set_random(target: u8, value: u64, registers: &Interrupted) {
    let (before, register) = (registers.read(), NUMBERED[usize::from(target % 16)]);
    let value = match target / 16 {
        2 => before.get(register) & !0xFFFF | value & 0xFFFF,
        4 => value & 0xFFFF_FFFF,
        _ => value,
    };
    registers.set(register, value);
    registers.set(libc::REG_EFL, before.get(libc::REG_EFL) & !STATUS_FLAGS | CARRY_FLAG);
}

/// Outside of the program, only a replaced allocator uses these instructions. It gets zeros.
fn in_kernel<R: Default>(f: impl FnOnce() -> R) -> R {
    if dispatch::is_in_program() { dispatch::in_kernel(f) } else { R::default() }
}

const STATUS_FLAGS: u64 = 0x8D5;
/// Set if the generator had a value.
const CARRY_FLAG: u64 = 1;
