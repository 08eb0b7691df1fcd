//! The instructions `rdrand`, `rdseed` and `cpuid` in any executable or library.
//!
//! A new second byte turns each into an undefined instruction with the same operand. That traps and describes itself,
//! so these sites need no table.

use iced_x86::{Decoder, DecoderOptions, Instruction, Mnemonic, RflagsBits};
use object::read::elf::ElfFile64;
use object::{LittleEndian, Object, ObjectSection, SectionKind};

use super::binary::{Binary, Section};
use super::select;
use super::sys::{Pair, find_pair};

/// The findings about one file.
#[derive(Debug, Default)]
pub struct RandomSites {
    /// The sorted offsets in the file of the bytes to [patch](patched), with those of [`select`].
    pub offsets: Vec<u64>,
    /// Whether the file may have an `rdrand` or `rdseed` that cannot be patched safely.
    pub has_others: bool,
}

/// The second byte of `ud1`.
const UD1: u8 = 0xB9;
pub const CPUID: [u8; 2] = [0x0F, 0xA2];
pub const PATCHED_CPUID: [u8; 2] = [0x0F, 0x04];

/// The replacement for the byte at one of the [offsets](RandomSites::offsets).
pub const fn patched(byte: u8) -> u8 {
    match byte {
        _ if byte == CPUID[1] => PATCHED_CPUID[1],
        _ if byte == select::CLEAR[1] => select::PATCHED_CLEAR[1],
        _ => UD1,
    }
}

impl RandomSites {
    pub fn find(file: &[u8]) -> Self {
        let mut sites = Self::default();
        let mut cpuids = Vec::new();
        let Ok(elf) = ElfFile64::<LittleEndian>::parse(file) else { return sites };
        let binary = Binary::parse(file).ok();
        for section in elf.sections().filter(|section| section.kind() == SectionKind::Text) {
            let (Ok(bytes), Some((start, _))) = (section.data(), section.file_range()) else { continue };
            let code = Section { address: section.address(), bytes };
            for offset in matches(bytes, CPUID) {
                let address = code.address.wrapping_add(offset as u64);
                let function = binary.as_ref().and_then(|binary| binary.function_at(address));
                if is_cpuid(code, address, function.map(|function| function.start)) {
                    cpuids.push(start + offset as u64 + 1);
                }
            }
            for offset in matches(bytes, [0x0F, 0xC7]).filter(|at| matches!(bytes.get(at + 2), Some(0xF0..)))
            {
                let address = code.address.wrapping_add(offset as u64);
                let function = binary.as_ref().and_then(|binary| binary.function_at(address));
                match judge(code, address, function.map(|function| function.start)) {
                    Verdict::Instruction => sites.offsets.push(start + offset as u64 + 1),
                    Verdict::Unsure => sites.has_others = true,
                    Verdict::OtherBytes => {}
                }
            }
        }
        let has_random = !sites.offsets.is_empty();
        sites.offsets.extend(cpuids);
        sites.offsets.extend(select::find(&elf).unwrap_or_default());
        sites.offsets.sort_unstable();
        if !sites.offsets.is_empty() && hashes_own_code(file) {
            return Self { offsets: Vec::new(), has_others: sites.has_others || has_random };
        }
        sites
    }
}

/// If `code` begins with a patched instruction, returns its length and its [register](super::Site::register).
pub fn decode_patched(code: &[u8]) -> Option<(usize, u8)> {
    let (is_short, rest) = code.strip_prefix(&[0x66]).map_or((false, code), |rest| (true, rest));
    let (rex, rest) = if let [rex @ 0x40..=0x4F, rest @ ..] = rest { (*rex, rest) } else { (0, rest) };
    let [0x0F, UD1, operand @ 0xF0..=0xFF, ..] = rest else { return None };
    let bytes = match (rex & 8 != 0, is_short) {
        (true, _) => 8,
        (false, true) => 2,
        (false, false) => 4,
    };
    Some((code.len() - rest.len() + 3, 16 * bytes + 8 * (rex & 1) + (operand & 7)))
}

enum Verdict {
    Instruction,
    Unsure,
    OtherBytes,
}

/// Decides about the opcode at `address`. `function` is the start of the function around it, if that has an unwind entry.
///
/// Otherwise the bytes may be data, and decoding begins at a guess. But a program checks the carry flag after the
/// instruction, and data almost never looks like that.
fn judge(code: Section<'_>, address: u64, function: Option<u64>) -> Verdict {
    let start = function.unwrap_or(address.saturating_sub(LOOK_BEHIND_BYTES)).max(code.address);
    let mut instructions = Decoder::with_ip(64, code.from(start), start, DecoderOptions::NONE).into_iter();
    let mut is_code = function.is_some();
    let found =
        instructions.by_ref().inspect(|it| is_code &= !it.is_invalid()).find(|it| it.next_ip() > address);
    let is_it = |found: Instruction| {
        matches!(found.mnemonic(), Mnemonic::Rdrand | Mnemonic::Rdseed)
            && found.next_ip() == address + 3
            && are_known_prefixes(&code.from(found.ip())[..found.len() - 3])
    };
    if !found.is_some_and(is_it) {
        return Verdict::OtherBytes;
    }
    let checks_carry = instructions.take(3).any(|next| next.rflags_read() & RflagsBits::CF != 0);
    if is_code || checks_carry { Verdict::Instruction } else { Verdict::Unsure }
}

/// Like [`judge`]. Without an unwind entry, one of the instructions just before it must load the number of a leaf.
fn is_cpuid(code: Section<'_>, address: u64, function: Option<u64>) -> bool {
    let start = function.unwrap_or(address.saturating_sub(LOOK_BEHIND_BYTES)).max(code.address);
    let mut is_code = function.is_some();
    let mut has_leaf = false;
    for instruction in Decoder::with_ip(64, code.from(start), start, DecoderOptions::NONE) {
        if instruction.next_ip() > address {
            return instruction.ip() == address && (is_code || has_leaf);
        }
        // `mov` of a constant, `xor`, `mov` from the stack, and `mov` of an argument.
        has_leaf |= address - instruction.ip() <= LEAF_DISTANCE_MAX
            && matches!(
                code.from(instruction.ip()),
                [0xB8, _, 0, 0, ..] | [0x31, 0xC0, ..] | [0x8B, 0x44, 0x24, ..] | [0x89, 0xF0 | 0xF8, ..]
            );
        is_code &= !instruction.is_invalid();
        has_leaf &= !instruction.is_invalid();
    }
    false
}

/// Whether [`decode_patched`] knows these prefixes. Compilers use no others.
fn are_known_prefixes(prefixes: &[u8]) -> bool {
    matches!(prefixes, [] | [0x66 | 0x40..=0x4F] | [0x66, 0x40..=0x4F])
}

/// The FIPS modules of BoringSSL and AWS-LC abort if their code in memory has changed.
pub(super) fn hashes_own_code(file: &[u8]) -> bool {
    matches(file, *b"FI").any(|at| file[at..].starts_with(b"FIPS integrity test"))
}

pub(super) fn matches(bytes: &[u8], pair: [u8; 2]) -> impl Iterator<Item = usize> {
    let find = move |start| find_pair(bytes, start, Pair { bytes: pair, masks: [0xFF; 2] });
    std::iter::successors(find(0), move |last| find(last + 1))
}

const LOOK_BEHIND_BYTES: u64 = 64;
const LEAF_DISTANCE_MAX: u64 = 24;
