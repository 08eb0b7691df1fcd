//! The instructions that may touch memory of another thread or process.
//!
//! A call counts as an access through its first two arguments. That covers locks and `memcpy` without their symbols, and
//! distinguishes their callers.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::OnceLock;

use iced_x86::{Instruction, Mnemonic, OpKind, Register};
use memmap2::Mmap;
use object::read::elf::ElfFile64;
use object::{LittleEndian, Object, ObjectSection};
use samestep_guest_kernel::wire::{Access, AccessKind, Base, Goroutine, inode_by_name};

use super::binary::{Section, section, unwound_functions};
use super::counters::Counters;
use super::go::GoTable;
use super::random::hashes_own_code;
use super::sanitizer::{Sanitizer, runtime_functions};
use super::{map_file, reachable};

/// The accesses of one file. A function is decoded when its sites are first needed.
pub struct Accesses {
    file: Mmap,
    /// The number of a site is this hash of the file's name, plus its offset. Replay lines contain such numbers.
    first_site: u32,
    text: Location,
    constants: Location,
    counters: Counters,
    /// Sorted, and without overlaps.
    functions: Vec<Function>,
    lacks_functions: bool,
    /// The addresses of the functions in which a goroutine waits.
    waits: BTreeSet<u64>,
}

/// The stated address of a section, and its offsets in the file.
#[derive(Default)]
struct Location {
    address: u64,
    offsets: Range<u32>,
}

struct Function {
    offsets: Range<u32>,
    goroutine: Option<Goroutine>,
    is_tested: bool,
    /// Whether it is a closure of Go, with which most goroutines begin.
    is_closure: bool,
    accesses: OnceLock<Vec<Access>>,
}

impl Accesses {
    /// Returns `None` for a file that must have no breakpoints.
    pub fn of_file(path: &Path) -> Option<Self> {
        let name = path.file_name()?.as_encoded_bytes();
        if RUNTIMES.iter().any(|prefix| name.starts_with(prefix.as_bytes()))
            || Sanitizer::of_library(name).is_some()
        {
            return None;
        }
        let file = map_file(path).ok().filter(|file| !hashes_own_code(file))?;
        let elf = ElfFile64::parse(&*file).ok()?;
        let text = Location::of(&elf, ".text")?;
        let constants = Location::of(&elf, ".rodata").unwrap_or_default();

        let go = GoTable::find(&elf);
        let of_go = go.into_iter().flat_map(GoTable::functions).filter(|it| !is_go_runtime(it.name));
        let tested = go.map_or_default(tested_packages);
        let mut functions: Vec<Function> = of_go
            .filter_map(|it| {
                let is_tested = tested.iter().any(|package| {
                    it.name.strip_prefix(package).is_some_and(|rest| rest.starts_with(['.', '_']))
                });
                let is_closure = it.name.contains(".func") || it.name.contains(".gowrap");
                Some(Function {
                    is_tested,
                    is_closure,
                    ..text.function(it.addresses, go.map(GoTable::goroutine))?
                })
            })
            .collect();
        let of_sanitizer = runtime_functions(&elf);
        let others = unwound_functions(section(&elf, ".eh_frame").unwrap_or_default());
        let others = others.filter(|addresses| !of_sanitizer.contains(&addresses.start));
        functions.extend(others.filter_map(|addresses| text.function(addresses, None)));
        functions.sort_by_key(|function| function.offsets.start);
        functions.dedup_by(|later, earlier| later.offsets.start < earlier.offsets.end);
        let known_bytes: usize = functions.iter().map(|function| function.offsets.len()).sum();
        let lacks_functions = go.is_none()
            && of_sanitizer.is_empty()
            && text.offsets.len() > 2 * known_bytes + STARTUP_BYTES_MAX;
        let [hash @ .., _, _, _, _] = inode_by_name(name).to_le_bytes();
        let waits = go.into_iter().flat_map(GoTable::functions).filter(|it| GO_WAITS.contains(&it.name));
        let waits = waits.map(|it| it.addresses.start).collect();
        let counters = Counters::of(&elf);
        Some(Self {
            file,
            counters,
            first_site: u32::from_le_bytes(hash),
            text,
            constants,
            functions,
            lacks_functions,
            waits,
        })
    }

    /// Whether most of the code is in no known function, and so has no sites.
    pub fn lacks_functions(&self) -> bool {
        self.lacks_functions
    }

    /// The accesses that begin at these offsets, in order.
    pub fn within(&self, offsets: Range<u64>) -> impl Iterator<Item = Access> {
        let Range { start, end } = offsets;
        let first = self.functions.partition_point(|function| u64::from(function.offsets.end) <= start);
        let functions =
            self.functions[first..].iter().take_while(move |it| u64::from(it.offsets.start) < end);
        functions.flat_map(move |function| {
            let all = function.accesses.get_or_init(|| self.decode(function));
            let index = |offset| all.partition_point(|access| u64::from(access.offset) < offset);
            all[index(start)..index(end)].iter().copied()
        })
    }

    /// The access with this number, if this file has it.
    pub fn find(&self, site: u32) -> Option<Access> {
        let offset = u64::from(site.wrapping_sub(self.first_site));
        self.within(offset..offset + 1).next()
    }

    fn decode(&self, function: &Function) -> Vec<Access> {
        let address = self.text.address + u64::from(function.offsets.start - self.text.offsets.start);
        let code = Location { address, offsets: function.offsets.clone() }.section(&self.file);
        let instructions = reachable::instructions(code, self.constants.section(&self.file));
        let is_wait = |it: &&Instruction| {
            function.is_tested && it.is_call_near() && self.waits.contains(&it.near_branch_target())
        };
        let wakes: Vec<u64> =
            instructions.iter().flatten().filter(is_wait).map(Instruction::next_ip).collect();
        let describe = |instruction: &Instruction| {
            let is_wake = wakes.contains(&instruction.ip());
            let is_tail_call =
                instruction.is_jmp_near() && code.from(instruction.near_branch_target()).is_empty();
            let access = if instruction.mnemonic() == Mnemonic::Call || is_tail_call {
                arguments(function.goroutine.is_some())
            } else {
                operand(instruction)
            };
            // A goroutine can be late even if it touches nothing but its stack.
            let stack =
                Access { base: Base::Register(number(Register::RSP)?), length: 8, ..Access::default() };
            let access = access.or(is_wake.then_some(stack))?;
            let offset = self.text.offset_of(instruction.ip())?;
            Some(Access {
                site: self.first_site.wrapping_add(offset),
                offset,
                first_byte: self.file[offset as usize],
                goroutine: function.goroutine,
                is_tested: function.is_tested,
                is_wake,
                ..access
            })
        };
        let mut accesses: Vec<Access> =
            instructions.iter().flatten().filter(|it| !self.counters.has(it)).filter_map(describe).collect();
        if let Some(first) = accesses.first_mut() {
            first.is_entry = true;
            first.is_wake |= function.is_tested && function.is_closure;
        }
        accesses
    }
}

impl Location {
    fn of(elf: &ElfFile64<'_, LittleEndian>, name: &str) -> Option<Self> {
        let section = elf.section_by_name(name).filter(|section| section.data().is_ok())?;
        let (start, length) = section.file_range()?;
        let offsets = start.try_into().ok()?..(start + length).try_into().ok()?;
        Some(Self { address: section.address(), offsets })
    }

    /// The end of the section has an offset too.
    fn offset_of(&self, address: u64) -> Option<u32> {
        let distance = address.checked_sub(self.address)?.try_into().ok()?;
        self.offsets.start.checked_add(distance).filter(|offset| *offset <= self.offsets.end)
    }

    fn function(&self, addresses: Range<u64>, goroutine: Option<Goroutine>) -> Option<Function> {
        let offsets = self.offset_of(addresses.start)?..self.offset_of(addresses.end)?;
        (!offsets.is_empty()).then(|| Function {
            offsets,
            goroutine,
            is_tested: false,
            is_closure: false,
            accesses: OnceLock::new(),
        })
    }

    fn section<'a>(&self, file: &'a [u8]) -> Section<'a> {
        let bytes = file.get(self.offsets.start as usize..self.offsets.end as usize).unwrap_or_default();
        Section { address: self.address, bytes }
    }
}

/// Before 1.17, Go passes arguments on the stack, but most get there through `rax`.
fn arguments(is_go: bool) -> Option<Access> {
    let [first, second] = if is_go { [Register::RAX, Register::RBX] } else { [Register::RDI, Register::RSI] };
    Some(Access {
        kind: AccessKind::Synchronize,
        base: Base::Register(number(first)?),
        second_argument: number(second),
        ..Access::default()
    })
}

/// The operand in memory, unless it is on the stack or thread-local.
fn operand(instruction: &Instruction) -> Option<Access> {
    let position = (0..instruction.op_count()).find(|it| instruction.op_kind(*it) == OpKind::Memory)?;
    if matches!(instruction.segment_prefix(), Register::FS | Register::GS) {
        return None;
    }
    let displacement = instruction.memory_displacement64();
    let (base, displacement) = match instruction.memory_base() {
        Register::RSP => return None,
        Register::RIP => (Base::Instruction, displacement.wrapping_sub(instruction.ip())),
        Register::None => (Base::Zero, displacement),
        register => (Base::Register(number(register)?), displacement),
    };
    let index = match instruction.memory_index() {
        Register::None => None,
        register => Some((number(register)?, instruction.memory_index_scale().try_into().ok()?)),
    };
    Some(Access {
        kind: kind(instruction, position == 0)?,
        base,
        index,
        displacement: displacement.cast_signed().try_into().ok()?,
        length: instruction.memory_size().size().try_into().ok()?,
        ..Access::default()
    })
}

/// Only [`AccessKind::Update`] changes the effect of a stall, so the other kinds may be guesses.
fn kind(instruction: &Instruction, is_first_operand: bool) -> Option<AccessKind> {
    use Mnemonic::{Add, And, Cmp, Dec, Inc, Jmp, Lea, Nop, Or, Push, Sub, Test, Xchg, Xor};
    Some(match instruction.mnemonic() {
        Lea | Nop | Jmp => return None,
        mnemonic if mnemonic == Xchg || instruction.has_lock_prefix() => AccessKind::Synchronize,
        Add | Sub | Inc | Dec | And | Or | Xor if is_first_operand => AccessKind::Update,
        Cmp | Test | Push => AccessKind::Read,
        _ if is_first_operand => AccessKind::Write,
        _ => AccessKind::Read,
    })
}

fn number(register: Register) -> Option<u8> {
    register.number().try_into().ok().filter(|_| register.is_gpr64())
}

/// The packages that have a function such as `TestForget`.
fn tested_packages(table: GoTable<'_>) -> BTreeSet<&str> {
    let packages =
        table.functions().filter_map(|it| Some(it.name.split_once(".Test")?.0.trim_end_matches("_test")));
    packages.filter(|package| !package.starts_with("testing") && !package.contains(['(', ':'])).collect()
}

/// These parts of Go's standard library share much memory, and guard it themselves. Maps are the program's own data.
fn is_go_runtime(name: &str) -> bool {
    const PACKAGES: &[&str] = &[
        "bufio", "context", "crypto", "fmt", "internal", "io", "log", "net", "os", "reflect", "runtime",
        "sync", "syscall", "time", "vendor",
    ];
    let is_map = name.starts_with("runtime.map") || name.starts_with("internal/runtime/maps.");
    // The calls into the race detector have no package.
    !is_map
        && name
            .split_once(['.', '/'])
            .map_or(name.starts_with("race"), |(package, _)| PACKAGES.contains(&package))
}

const GO_WAITS: &[&str] = &[
    "runtime.chanrecv1",
    "runtime.chanrecv2",
    "runtime.selectgo",
    "sync.(*Cond).Wait",
    "sync.(*WaitGroup).Wait",
    "time.Sleep",
];
/// The code without unwind information that a C compiler adds to each file.
const STARTUP_BYTES_MAX: usize = 512;
/// Calls into these libraries are sites of their callers. The last is that of .NET, which notices breakpoints.
const RUNTIMES: &[&str] =
    &["ld-", "libc.", "libc-", "libm.", "libm-", "libpthread", "libgcc_s.", "libcoreclr."];

#[cfg(test)]
mod tests {
    use iced_x86::{Decoder, DecoderOptions};

    use super::{AccessKind, operand};

    /// The kind and the address, for an instruction at 0x1000. Register n has the value 256 n.
    fn access(code: &[u8]) -> Option<(AccessKind, u64)> {
        let access = operand(&Decoder::with_ip(64, code, 0x40, DecoderOptions::NONE).decode())?;
        Some((access.kind, access.address(0x1000, |register| 256 * u64::from(register))))
    }

    #[test]
    fn operands_have_their_kind_and_address() {
        let cases: [(&str, &[u8], _); 8] = [
            ("mov [rdi - 8], eax", &[0x89, 0x47, 0xF8], Some((AccessKind::Write, 0x6F8))),
            ("add eax, [rbx + 4 rcx]", &[0x03, 0x04, 0x8B], Some((AccessKind::Read, 0x700))),
            ("inc [rip + 2]", &[0xFF, 0x05, 2, 0, 0, 0], Some((AccessKind::Update, 0x1008))),
            ("lock inc [rdi]", &[0xF0, 0xFF, 0x07], Some((AccessKind::Synchronize, 0x700))),
            ("xchg [rdi], eax", &[0x87, 0x07], Some((AccessKind::Synchronize, 0x700))),
            ("mov [rsp], eax", &[0x89, 0x04, 0x24], None),
            ("mov fs:[rdi], eax", &[0x64, 0x89, 0x07], None),
            ("lea eax, [rdi]", &[0x8D, 0x07], None),
        ];
        for (text, code, expected) in cases {
            assert_eq!(access(code), expected, "{text}");
        }
    }
}
