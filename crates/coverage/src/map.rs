//! The map from the blocks of an instrumented binary to its source. samestep-cover appends it to the file.
//!
//! The file then ends with the map as JSON, and with a [`Footer`].

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

use serde::{Deserialize, Serialize};

/// The functions under test, and their blocks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Map {
    /// Includes the functions that the linker has left out.
    pub functions: Vec<Function>,
    /// For each word of a [sink](crate::sink), its lines in the order of their instructions. Each has the index of its function.
    pub blocks: Vec<Vec<(usize, u32)>>,
}

/// A function of the source, with its closures and all instances of its generics.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Function {
    /// Such as `Log::recover`.
    pub name: String,
    /// Relative to the workspace, unless the file is outside of it.
    pub file: String,
    /// The line of `fn`.
    pub line: u32,
    /// Whether it belongs to an integration test, or is below `#[test]` or `#[cfg(test)]`.
    pub is_test: bool,
    /// If the binary lacks the function, these are its lines with code. Otherwise this is empty.
    pub unlinked_lines: Vec<u32>,
}

/// The last bytes of an instrumented binary: its three fields as little-endian words, and a magic number.
#[derive(Clone, Copy, Debug)]
pub struct Footer {
    map_bytes: u64,
    /// Number of blocks.
    pub blocks: u64,
    /// The stated address of the pointer to the sink of the whole process.
    pub sink_pointer: u64,
}

impl Map {
    /// The bytes to append to the binary.
    pub fn encode(&self, sink_pointer: u64) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("a map must convert to JSON");
        let words = [bytes.len() as u64, self.blocks.len() as u64, sink_pointer];
        bytes.extend(words.into_iter().flat_map(u64::to_le_bytes).chain(MAGIC));
        bytes
    }

    pub(crate) fn read(mut file: &File) -> io::Result<Self> {
        let invalid = |text| io::Error::new(io::ErrorKind::InvalidData, text);
        let footer = Footer::read(file).ok_or_else(|| invalid("it has no map of its blocks"))?;
        let start = file.metadata()?.len().checked_sub(footer.map_bytes.saturating_add(FOOTER_BYTES as u64));
        file.seek(SeekFrom::Start(start.ok_or_else(|| invalid("its map is truncated"))?))?;
        let mut bytes = Vec::new();
        file.take(footer.map_bytes).read_to_end(&mut bytes)?;
        let map: Self = serde_json::from_slice(&bytes)?;
        let is_valid = |lines: &Vec<(usize, u32)>| {
            !lines.is_empty() && lines.iter().all(|(function, _)| *function < map.functions.len())
        };
        if map.blocks.iter().all(is_valid) { Ok(map) } else { Err(invalid("its map is corrupt")) }
    }
}

impl Footer {
    /// `None` unless samestep-cover has built the file.
    pub fn parse(file: &[u8]) -> Option<Self> {
        let &[map_bytes, blocks, sink_pointer, MAGIC] = file.last_chunk::<FOOTER_BYTES>()?.as_chunks().0
        else {
            return None;
        };
        let [map_bytes, blocks, sink_pointer] = [map_bytes, blocks, sink_pointer].map(u64::from_le_bytes);
        (blocks <= BLOCKS_MAX as u64).then_some(Self { map_bytes, blocks, sink_pointer })
    }

    pub(crate) fn read(mut file: &File) -> Option<Self> {
        let mut bytes = [0; FOOTER_BYTES];
        file.seek(SeekFrom::End(-i64::try_from(FOOTER_BYTES).ok()?)).ok()?;
        file.read_exact(&mut bytes).ok()?;
        Self::parse(&bytes)
    }
}

/// Maximum number of blocks in one binary.
pub const BLOCKS_MAX: usize = 1 << 19;
const FOOTER_BYTES: usize = 32;
/// Its digit is the version of the map, the footer and the sink.
const MAGIC: [u8; 8] = *b"SSCOVER1";
