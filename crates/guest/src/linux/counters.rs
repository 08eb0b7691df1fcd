//! The memory file in which the processes of one kernel keep their counters of code coverage. It outlives a kill.
//!
//! The file is a sequence of *records*, and ends with a header of zeros. Each record has a page for its [`Header`], and
//! then whole pages for one array of counters. Processes that run the same binary share its records.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use rustix::fs::{MemfdFlags, memfd_create};
use samestep_coverage::run::{self, Kind, OWN_BINARY};
use samestep_coverage::sink;
use serde::{Deserialize, Serialize};

/// The test's side of the file.
#[derive(Debug)]
pub(super) struct Counters {
    pub(super) file: File,
    is_of_server: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    /// Number of words. A sink's header counts too.
    pub(super) words: usize,
    /// The offset of the first word in its page. LLVM's counters have the same one as in their binary.
    pub(super) offset: usize,
    pub(super) kind: Kind,
    /// The machine's path of the binary.
    pub(super) binary: Vec<u8>,
    /// For LLVM's counters, the stated address of the runtime's initializer.
    pub(super) initializer: u64,
}

impl Counters {
    pub(super) fn new(is_of_server: bool) -> io::Result<Self> {
        let file = File::from(memfd_create(NAME, MemfdFlags::CLOEXEC)?);
        file.set_len(FILE_BYTES as u64)?;
        Ok(Self { file, is_of_server })
    }

    /// Adds the counts to this thread's run. Those of LLVM in the test binary go to `add_own`. No process may be running.
    pub(super) fn collect(&self, add_own: fn(&[u64])) {
        for (start, Header { words, kind, binary, .. }) in self.records() {
            let mut bytes = vec![0; words * WORD_BYTES];
            self.file.read_exact_at(&mut bytes, start).expect("a memory file must be readable");
            let words = to_words(&bytes);
            match kind {
                Kind::Llvm if binary == OWN_BINARY.as_bytes() => add_own(&words),
                Kind::Llvm => run::add(kind, &binary, &words, self.is_of_server),
                Kind::Blocks => {
                    run::add(
                        kind,
                        &binary,
                        words.get(sink::HEADER.len()..).unwrap_or_default(),
                        self.is_of_server,
                    );
                }
            }
        }
    }

    /// Sets the counts to 0. No process may be running.
    pub(super) fn clear(&self) {
        for (start, Header { words, kind, .. }) in self.records() {
            let mut bytes =
                if kind == Kind::Blocks { sink::HEADER.map(u64::to_ne_bytes).concat() } else { Vec::new() };
            bytes.resize(words * WORD_BYTES, 0);
            self.file.write_all_at(&bytes, start).expect("a memory file must be writable");
        }
    }

    /// Each header, after the offset of its first word.
    fn records(&self) -> impl Iterator<Item = (u64, Header)> {
        let read = |offset: usize| {
            let mut page = [0; PAGE_BYTES];
            self.file.read_exact_at(&mut page, offset as u64).ok()?;
            Header::decode(&page)
        };
        records(read).map(|(offset, header)| ((offset + PAGE_BYTES + header.offset) as u64, header))
    }
}

impl Header {
    /// `None` at the end of the file. A program may also have overwritten the page.
    pub(super) fn decode(page: &[u8]) -> Option<Self> {
        let header: Self = postcard::from_bytes(page).ok()?;
        ((1..FILE_BYTES / WORD_BYTES).contains(&header.words) && header.offset < PAGE_BYTES).then_some(header)
    }

    /// The size of the whole record.
    pub(super) const fn record_bytes(&self) -> usize {
        PAGE_BYTES + (self.offset + self.words * WORD_BYTES).next_multiple_of(PAGE_BYTES)
    }
}

/// The headers of a file, each after its offset. `read` decodes the page at an offset.
pub(super) fn records(read: impl Fn(usize) -> Option<Header>) -> impl Iterator<Item = (usize, Header)> {
    let mut next = 0;
    std::iter::from_fn(move || {
        let header = read(next).filter(|header| next + header.record_bytes() < FILE_BYTES)?;
        let offset = next;
        next += header.record_bytes();
        Some((offset, header))
    })
}

/// Most counters are 0, and a comparison of slices is fast even if unoptimized.
fn to_words(bytes: &[u8]) -> Vec<u64> {
    const ZEROS: [u8; 16 * WORD_BYTES] = [0; _];
    let mut words = vec![0; bytes.len() / WORD_BYTES];
    let chunks = bytes.chunks(ZEROS.len()).zip(words.chunks_mut(ZEROS.len() / WORD_BYTES));
    for (bytes, words) in chunks.filter(|(bytes, _)| **bytes != ZEROS) {
        words
            .iter_mut()
            .zip(bytes.as_chunks().0)
            .for_each(|(word, bytes)| *word = u64::from_ne_bytes(*bytes));
    }
    words
}

pub(super) const NAME: &str = "samestep-guest-counters";
/// The file is sparse. This suffices for four million counters.
pub(super) const FILE_BYTES: usize = 32 << 20;
pub(super) const PAGE_BYTES: usize = 4096;
pub(super) const WORD_BYTES: usize = size_of::<u64>();
