//! The code and the functions of an ELF file.

use std::ops::Range;

use object::elf::{SHT_SYMTAB, STT_FUNC};
use object::read::elf::{ElfFile64, SectionHeader, Sym};
use object::{LittleEndian, Object, ObjectSection};

use super::counters::Counters;
use super::symbols::{self, Role};

/// An executable. All addresses are those that the file states.
pub(super) struct Binary<'a> {
    pub(super) entry: u64,
    pub(super) text: Section<'a>,
    /// The read-only data.
    pub(super) constants: Section<'a>,
    pub(super) counters: Counters,
    /// The first address of each function and that of its unwind entry, sorted. Stripped binaries have them too.
    functions: &'a [[u8; 8]],
    /// The address from which `functions` counts.
    functions_base: u64,
    unwind_entries: Section<'a>,
    pub(super) file: ElfFile64<'a, LittleEndian>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Section<'a> {
    pub(super) address: u64,
    pub(super) bytes: &'a [u8],
}

impl<'a> Binary<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Self, String> {
        let file = ElfFile64::parse(bytes).map_err(|error| error.to_string())?;
        let constants = section(&file, ".rodata").unwrap_or_default();
        let section = |name| section(&file, name).ok_or_else(|| format!("it has no section {name}"));
        let (text, index, unwind_entries) =
            (section(".text")?, section(".eh_frame_hdr")?, section(".eh_frame")?);
        // Linux Standard Base 5.0, "Exception Frames": version 1, and three encodings of 32 bits.
        let [1, 0x1B, 0x03, 0x3B, _, _, _, _, a, b, c, d, functions @ ..] = index.bytes else {
            return Err("its section .eh_frame_hdr has an unknown encoding".to_owned());
        };
        let count = u32::from_le_bytes([*a, *b, *c, *d]) as usize;
        let functions =
            functions.as_chunks().0.get(..count).ok_or("its section .eh_frame_hdr is truncated")?;
        let functions_base = index.address;
        Ok(Self {
            entry: file.entry(),
            text,
            constants,
            counters: Counters::of(&file),
            functions,
            functions_base,
            unwind_entries,
            file,
        })
    }

    /// The function that contains `address`.
    pub(super) fn function_at(&self, address: u64) -> Option<Range<u64>> {
        let resolve =
            |field: [u8; 4]| self.functions_base.wrapping_add_signed(i32::from_le_bytes(field).into());
        let after = self.functions.partition_point(|&[a, b, c, d, ..]| resolve([a, b, c, d]) <= address);
        let [a, b, c, d, entry @ ..] = self.functions[after.checked_sub(1)?];
        // An entry has a length, a parent and a start, and then the length of the function.
        let length = self.unwind_entries.from(resolve(entry) + 12).first_chunk()?;
        let start = resolve([a, b, c, d]);
        Some(start..start + u64::from(u32::from_le_bytes(*length))).filter(|range| range.contains(&address))
    }

    /// The functions that have a role, sorted. A stripped binary has none.
    pub(super) fn roles(&self) -> Vec<(Range<u64>, Role)> {
        let (sections, data) = (self.file.elf_section_table(), self.file.data());
        let Ok(symbols) = sections.symbols(LittleEndian, data, SHT_SYMTAB) else { return Vec::new() };
        let names =
            sections.section(symbols.string_section()).and_then(|names| names.data(LittleEndian, data));
        let names = names.unwrap_or_default();
        let mut roles = Vec::new();
        for symbol in symbols.symbols() {
            if symbol.st_type() == STT_FUNC
                && let Some(role) = names.get(symbol.st_name(LittleEndian) as usize..).and_then(symbols::role)
            {
                let start = symbol.st_value(LittleEndian);
                roles.push((start..start + symbol.st_size(LittleEndian), role));
            }
        }
        roles.sort_by_key(|(range, _)| range.start);
        roles.dedup_by_key(|(range, _)| range.start);
        roles
    }
}

impl<'a> Section<'a> {
    /// The bytes from `address` on. Empty if the address is outside of the section.
    pub(super) fn from(self, address: u64) -> &'a [u8] {
        let offset = usize::try_from(address.wrapping_sub(self.address)).unwrap_or(usize::MAX);
        self.bytes.get(offset..).unwrap_or_default()
    }

    pub(super) fn range(self, range: &Range<u64>) -> &'a [u8] {
        let bytes = self.from(range.start);
        &bytes[..bytes.len() - self.from(range.end).len()]
    }
}

/// The functions of the section `.eh_frame`, in any order. Static executables lack its index.
pub(super) fn unwound_functions(entries: Section<'_>) -> impl Iterator<Item = Range<u64>> {
    let word = move |address: u64, index: usize| {
        Some(u32::from_le_bytes(*entries.from(address).as_chunks().0.get(index)?))
    };
    let next =
        move |entry: &u64| entry.checked_add(4 + u64::from(word(*entry, 0).filter(|length| *length > 0)?));
    std::iter::successors(Some(entries.address), next).filter_map(move |entry| {
        // The entry of a function has a parent, and a start that counts from its own field.
        word(entry, 1).filter(|parent| *parent != 0)?;
        let start = entry.checked_add_signed(8 + i64::from(word(entry, 2)?.cast_signed()))?;
        Some(start..start.checked_add(word(entry, 3)?.into())?)
    })
}

pub(super) fn section<'a>(file: &ElfFile64<'a, LittleEndian>, name: &str) -> Option<Section<'a>> {
    let section = file.section_by_name(name)?;
    Some(Section { address: section.address(), bytes: section.data().ok()? })
}
