//! The table of functions and lines that Go's linker writes. Stripped binaries keep it.
//!
//! The layout is that of `pcHeader`, `functab`, `_func` and `moduledata` in Go's package `runtime`.

use std::ffi::CStr;
use std::ops::Range;

use object::read::elf::ElfFile64;
use object::{LittleEndian, Object, ObjectSymbol};
use samestep_guest_kernel::wire::Goroutine;

use super::binary::section;

#[derive(Clone, Copy)]
pub struct GoTable<'a> {
    bytes: &'a [u8],
    version: Version,
    /// The address from which the functions count.
    text: u64,
}

/// The first release of Go with this layout.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Version {
    /// All offsets count from the start of the table.
    Go2,
    /// The header has the offsets of the parts.
    Go16,
    /// Functions have offsets of 32 bits instead of addresses, and the header has one more field.
    Go18,
}

pub struct GoFunction<'a> {
    pub addresses: Range<u64>,
    pub name: &'a str,
    /// Its `_func`, after the field with its start.
    record: &'a [u8],
}

impl<'a> GoTable<'a> {
    pub fn find(elf: &ElfFile64<'a, LittleEndian>) -> Option<Self> {
        let bytes = section(elf, ".gopclntab").or_else(|| section(elf, ".data.rel.ro.gopclntab"))?.bytes;
        match number(bytes, 0)? {
            0xFFFF_FFFB => return Some(Self { bytes, version: Version::Go2, text: 0 }),
            0xFFFF_FFFA => return Some(Self { bytes, version: Version::Go16, text: 0 }),
            0xFFFF_FFF0 | 0xFFFF_FFF1 => {}
            _ => return None,
        }
        let address = |bytes, offset| number(bytes, offset).filter(|it| *it != 0).map(|it| it as u64);
        let text = address(bytes, HEADER_TEXT)
            .or_else(|| address(section(elf, ".go.module")?.bytes, MODULE_TEXT))
            .or_else(|| Some(elf.symbol_by_name("runtime.text")?.address()))?;
        Some(Self { bytes, version: Version::Go18, text })
    }

    pub(super) fn goroutine(self) -> Goroutine {
        if self.version == Version::Go18 { Goroutine::InRegister } else { Goroutine::ThreadLocal }
    }

    /// All functions, sorted.
    pub fn functions(self) -> impl Iterator<Item = GoFunction<'a>> {
        (0..number(self.bytes, HEADER_COUNT).unwrap_or(0)).map_while(move |index| self.function(index))
    }

    pub fn function_at(self, address: u64) -> Option<GoFunction<'a>> {
        let list = self.list()?.get(..2 * self.word_bytes() * number(self.bytes, HEADER_COUNT)?)?;
        let distance = usize::try_from(address.checked_sub(self.text)?).ok()?;
        let has_begun = |entry: &[u8]| number(entry, 0) <= Some(distance);
        let after = match self.version {
            Version::Go18 => list.as_chunks::<8>().0.partition_point(|entry| has_begun(entry)),
            _ => list.as_chunks::<16>().0.partition_point(|entry| has_begun(entry)),
        };
        self.function(after.checked_sub(1)?).filter(|function| function.addresses.contains(&address))
    }

    /// The source file and the line of an instruction.
    pub fn line(self, function: &GoFunction<'_>, address: u64) -> Option<(&'a str, u32)> {
        let distance = address.checked_sub(function.addresses.start)?;
        let value =
            |field| value_at(self.part(HEADER_VALUES)?.get(number(function.record, field)?..)?, distance);
        let unit = if self.version == Version::Go2 { 0 } else { number(function.record, FUNCTION_UNIT)? };
        let file = unit + value(FUNCTION_FILES)? as usize;
        let name = number(self.part(HEADER_UNITS)?, 4 * file)?;
        Some((text(self.part(HEADER_FILES)?, name)?, value(FUNCTION_LINES)?))
    }

    fn function(self, index: usize) -> Option<GoFunction<'a>> {
        let word = |index: usize| number(self.list()?, index * self.word_bytes());
        let start = |index: usize| self.text.checked_add(word(2 * index)? as u64);
        let record = self.part(HEADER_FUNCTIONS)?.get(word(2 * index + 1)? + self.word_bytes()..)?;
        let name = text(self.part(HEADER_NAMES)?, number(record, FUNCTION_NAME)?)?;
        Some(GoFunction { addresses: start(index)?..start(index + 1)?, name, record })
    }

    /// The list has two words per function: its start, and the offset of its record. The end of the last one follows.
    fn list(self) -> Option<&'a [u8]> {
        if self.version == Version::Go2 {
            self.bytes.get(SHORT_HEADER_BYTES..)
        } else {
            self.part(HEADER_FUNCTIONS)
        }
    }

    fn word_bytes(self) -> usize {
        if self.version == Version::Go18 { 4 } else { 8 }
    }

    fn part(self, field: usize) -> Option<&'a [u8]> {
        let start = match (self.version, field) {
            // The offset of the only unit follows the list.
            (Version::Go2, HEADER_UNITS) => {
                number(self.list()?, (2 * number(self.bytes, HEADER_COUNT)? + 1) * self.word_bytes())?
            }
            (Version::Go2, _) => 0,
            (Version::Go16, _) => number(self.bytes, field - size_of::<u64>())?,
            (Version::Go18, _) => number(self.bytes, field)?,
        };
        self.bytes.get(start..)
    }
}

/// Decodes pairs of a change of the value, in zigzag encoding, and the number of bytes for which it holds.
fn value_at(mut pairs: &[u8], distance: u64) -> Option<u32> {
    let mut value = u32::MAX;
    let mut end = 0;
    while end <= distance {
        let change = take_varint(&mut pairs)?;
        value = value.wrapping_add((change >> 1) ^ (change & 1).wrapping_neg());
        end += u64::from(take_varint(&mut pairs)?);
    }
    Some(value)
}

fn take_varint(bytes: &mut &[u8]) -> Option<u32> {
    let last = bytes.iter().take(5).position(|byte| *byte < 0x80)?;
    let digits = bytes.split_off(..=last)?;
    Some(digits.iter().rfold(0, |value, digit| value << 7 | u32::from(digit & 0x7F)))
}

/// A number of 32 bits, or the low half of a longer one.
fn number(bytes: &[u8], offset: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(offset..)?.first_chunk()?) as usize)
}

fn text(bytes: &[u8], offset: usize) -> Option<&str> {
    CStr::from_bytes_until_nul(bytes.get(offset..)?).ok()?.to_str().ok()
}

/// In [`Version::Go2`], the list of functions follows the header.
const SHORT_HEADER_BYTES: usize = 16;

// The offsets of fields, in [`Version::Go18`].
const HEADER_COUNT: usize = 8;
/// 0 since Go 1.26.
const HEADER_TEXT: usize = 24;
const HEADER_NAMES: usize = 32;
const HEADER_UNITS: usize = 40;
const HEADER_FILES: usize = 48;
const HEADER_VALUES: usize = 56;
const HEADER_FUNCTIONS: usize = 64;
const FUNCTION_NAME: usize = 0;
const FUNCTION_FILES: usize = 16;
const FUNCTION_LINES: usize = 20;
const FUNCTION_UNIT: usize = 28;
const MODULE_TEXT: usize = 176;
