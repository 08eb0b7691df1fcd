//! The counters of LLVM's source-based code coverage in an ELF file, and the raw profile that its runtime would write.
//!
//! The layouts are those of `InstrProfData.inc` in LLVM's compiler-rt.

use std::ops::Range;

use object::read::elf::ElfFile64;
use object::{LittleEndian, Object, ObjectSection, ObjectSymbol};

/// A file that was built with `-C instrument-coverage`, or with Clang's `-fcoverage-mapping`.
#[derive(Debug)]
pub struct Instrumented<'a> {
    elf: ElfFile64<'a, LittleEndian>,
    /// The stated addresses of the counters, which have 64 bits.
    pub counters: Range<u64>,
}

impl<'a> Instrumented<'a> {
    /// `None` for any other file.
    pub fn parse(file: &'a [u8]) -> Option<Self> {
        let elf = ElfFile64::parse(file).ok()?;
        elf.section_by_name("__llvm_covmap")?;
        let section = elf.section_by_name(COUNTERS_SECTION)?;
        let counters = section.address()..section.address().checked_add(section.size())?;
        let is_aligned = counters.start.is_multiple_of(8) && counters.end.is_multiple_of(8);
        is_aligned.then_some(Self { elf, counters })
    }

    /// The stated address of the entry point.
    pub fn entry(&self) -> u64 {
        self.elf.entry()
    }

    /// The stated address of the function that makes a process write its profile at its exit. `None` in a stripped file.
    pub fn initializer(&self) -> Option<u64> {
        Some(self.elf.symbol_by_name("__llvm_profile_initialize")?.address())
    }

    /// The raw profile with these values of all counters.
    pub(crate) fn profile(&self, counts: &[u64]) -> Result<Vec<u8>, String> {
        let section = |name| {
            let section = self.elf.section_by_name(name)?;
            Some((section.address(), section.data().ok()?))
        };
        let version = self.version().ok_or("it has no symbols")?;
        let ((data_address, data), (_, names)) = section("__llvm_prf_data")
            .zip(section("__llvm_prf_names"))
            .ok_or("it lacks the sections of a profile")?;
        let (bitmap_address, bitmap) = section("__llvm_prf_bits").unwrap_or_default();
        if counts.len() as u64 * 8 != self.counters.end - self.counters.start {
            return Err("it has changed during the search".to_owned());
        }
        let mut id = Vec::new();
        if let Ok(Some(bytes)) = self.elf.build_id() {
            id = [&(bytes.len() as u64).to_le_bytes(), bytes].concat();
            id.resize(id.len().next_multiple_of(8), 0);
        }
        let record_bytes = match version {
            8 => 48,
            9 | 10 => 64,
            11 => 72,
            _ => {
                return Err(format!(
                    "its profile has the version {version:#x}, and only 8 to 11 are supported"
                ));
            }
        };
        let since = |first: u64, words: &[u64]| if version >= first { words.to_vec() } else { Vec::new() };
        let bitmap_bytes = bitmap.len().next_multiple_of(8);
        let header = [
            vec![
                MAGIC,
                version,
                id.len() as u64,
                data.len() as u64 / record_bytes,
                0,
                counts.len() as u64,
                0,
            ],
            since(9, &[bitmap.len() as u64, (bitmap_bytes - bitmap.len()) as u64]),
            // Only GPUs have uniform counters.
            since(11, &[0; 3]),
            vec![names.len() as u64, self.counters.start.wrapping_sub(data_address)],
            since(9, &[bitmap_address.wrapping_sub(data_address)]),
            // Readers ignore the address of the names.
            vec![0],
            // Coverage has no virtual tables.
            since(10, &[0; 2]),
            // The last kind of profiled values.
            vec![if version >= 10 { 2 } else { 1 }],
        ];
        let bytes = |words: &[u64]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<_>>();
        let mut profile =
            [&bytes(&header.concat()), &id, data, &bytes(counts), &vec![0; bitmap_bytes], names].concat();
        profile.resize(profile.len().next_multiple_of(8), 0);
        Ok(profile)
    }

    fn version(&self) -> Option<u64> {
        let symbol = self.elf.symbol_by_name("__llvm_profile_raw_version")?;
        let section = self.elf.section_by_index(symbol.section_index()?).ok()?;
        Some(u64::from_le_bytes(section.data_range(symbol.address(), 8).ok()??.try_into().ok()?))
    }
}

const COUNTERS_SECTION: &str = "__llvm_prf_cnts";
const MAGIC: u64 = u64::from_be_bytes(*b"\xFFlprofr\x81");
