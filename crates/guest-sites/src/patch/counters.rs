//! The instructions that count for code coverage. They are no sites, so an instrumented program is preempted at the same
//! operations as an ordinary one.

use std::ops::Range;

use iced_x86::Instruction;
use object::read::elf::ElfFile64;
use object::{LittleEndian, Object, ObjectSection};

/// The stated addresses of a file's instrumentation. They are empty in an ordinary file.
#[derive(Clone, Debug, Default)]
pub(super) struct Counters {
    /// The counters of `-C instrument-coverage`.
    pub(super) llvm: Range<u64>,
    /// The code that the probes of samestep-cover call.
    pub(super) probes: Range<u64>,
}

impl Counters {
    pub(super) fn of(elf: &ElfFile64<'_, LittleEndian>) -> Self {
        let range = |name| {
            elf.section_by_name(name)
                .map_or_default(|it| it.address()..it.address().saturating_add(it.size()))
        };
        Self { llvm: range("__llvm_prf_cnts"), probes: range("samestep_probes") }
    }

    /// Whether an instruction only counts.
    pub(super) fn has(&self, instruction: &Instruction) -> bool {
        (!self.llvm.is_empty()
            && instruction.is_ip_rel_memory_operand()
            && self.llvm.contains(&instruction.ip_rel_memory_address()))
            || (!self.probes.is_empty()
                && instruction.is_call_near()
                && self.probes.contains(&instruction.near_branch_target()))
    }

    /// Whether `code`, at `address`, begins with the usual increment. A binary has too many of them to decode each.
    pub(super) fn is_increment(&self, code: &[u8], address: u64) -> bool {
        // lock inc qword [rip + distance]
        let &[0xF0, 0x48, 0xFF, 0x05, a, b, c, d, ..] = code else { return false };
        self.llvm.contains(&(address + 8).wrapping_add_signed(i32::from_le_bytes([a, b, c, d]).into()))
    }
}
