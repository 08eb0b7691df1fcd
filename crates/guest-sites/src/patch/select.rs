//! The statements `select` of a Go program that have a `default`.
//!
//! Such a statement calls `runtime.selectgo` with `false` as its sixth argument, which has been in `r8` since Go 1.17.
//! The instruction that clears this register gets a patch like those of [`random`](super::random).

use iced_x86::{Decoder, DecoderOptions, FlowControl, Register};
use object::read::elf::ElfFile64;
use object::{LittleEndian, Object, ObjectSection};

use super::go::GoTable;
use super::sys::{Pair, find_pair};

/// `xor r8d, r8d`.
pub(super) const CLEAR: [u8; 3] = [0x45, 0x31, 0xC0];
/// An undefined instruction.
pub const PATCHED_CLEAR: [u8; 3] = [0x45, 0x06, 0xC0];

/// The offsets in the file of the bytes to patch.
pub(super) fn find(elf: &ElfFile64<'_, LittleEndian>) -> Option<Vec<u64>> {
    let table = GoTable::find(elf)?;
    let select = table.functions().find(|function| function.name == "runtime.selectgo")?.addresses.start;
    let text = elf.section_by_name(".text")?;
    let (bytes, base, (file_offset, _)) = (text.data().ok()?, text.address(), text.file_range()?);
    let from = |address: u64| bytes.get(usize::try_from(address.checked_sub(base)?).ok()?..);
    let is_call = |at: &usize| {
        let distance = bytes.get(at + 1..).and_then(<[u8]>::first_chunk).map(|it| i32::from_le_bytes(*it));
        distance.is_some_and(|it| (base + *at as u64 + 5).wrapping_add_signed(it.into()) == select)
    };
    let clear_before = |call: u64| {
        let start = table.function_at(call)?.addresses.start;
        let mut clear = None;
        for instruction in Decoder::with_ip(64, from(start)?, start, DecoderOptions::NONE) {
            if instruction.next_ip() > call {
                return clear.filter(|_| instruction.ip() == call);
            }
            if instruction.op0_register().full_register() == Register::R8
                || instruction.flow_control() != FlowControl::Next
            {
                clear = from(instruction.ip())?.starts_with(&CLEAR).then_some(instruction.ip());
            }
        }
        None
    };
    let next_call = |start| find_pair(bytes, start, Pair { bytes: [CALL, 0], masks: [0xFF, 0] });
    let calls = std::iter::successors(next_call(0), |last| next_call(last + 1));
    let clears = calls.filter(is_call).filter_map(|at| clear_before(base + at as u64));
    Some(clears.map(|address| address - base + file_offset + 1).collect())
}

const CALL: u8 = 0xE8;
