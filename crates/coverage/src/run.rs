//! The counts of one run. A run has one thread in the test's process, so that thread holds them.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

use crate::map::Footer;
use crate::sink::{AFTER_PANIC, COUNT, HEADER, RAN, SERVED};
use crate::sys::{self, ThreadSink};

/// The counts of all binaries in one run. Empty unless one is instrumented.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunCounts(pub(crate) Vec<Counts>);

/// One array of counters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) kind: Kind,
    /// The path of the binary. A path of Linux need not be text.
    pub(crate) binary: Vec<u8>,
    pub(crate) length: usize,
    /// The words that are not 0, each after its index.
    pub(crate) words: Vec<(usize, u64)>,
}

/// The meaning of an array of counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// The words of a [sink](crate::sink) after its header.
    Blocks,
    /// The counters of [LLVM](crate::llvm).
    Llvm,
}

/// Collects the counts of this thread and of its programs. A recording within another one hides that one until it ends.
#[derive(Debug)]
pub struct Recording {
    outer: Option<State>,
}

#[derive(Debug)]
struct State {
    own: Option<ThreadSink>,
    arrays: Vec<(Kind, Vec<u8>, Vec<u64>)>,
}

impl RunCounts {
    /// Whether no instrumented binary has run.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Recording {
    /// Begins to count.
    pub fn begin() -> Self {
        let own = own_footer().and_then(|footer| ThreadSink::attach(usize::try_from(footer.blocks).ok()?));
        Self { outer: STATE.replace(Some(State { own, arrays: Vec::new() })) }
    }

    /// Ends the recording.
    pub fn finish(self) -> RunCounts {
        let mut state = STATE.take().expect("a recording must have its state");
        if let Some(sink) = state.own.take() {
            let words: Vec<u64> = sink.words()[HEADER.len()..].iter().map(Cell::get).collect();
            drop(sink);
            state.add(Kind::Blocks, OWN_BINARY.as_bytes(), &words, false);
        }
        let sparse = |(kind, binary, words): (Kind, Vec<u8>, Vec<u64>)| Counts {
            kind,
            binary,
            length: words.len(),
            words: nonzero(&words).collect(),
        };
        RunCounts(state.arrays.into_iter().map(sparse).collect())
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        STATE.set(self.outer.take());
    }
}

impl State {
    fn add(&mut self, kind: Kind, binary: &[u8], words: &[u64], is_server: bool) {
        let is_same =
            |it: &(Kind, Vec<u8>, Vec<u64>)| it.0 == kind && it.1 == binary && it.2.len() == words.len();
        let index = self.arrays.iter().position(is_same).unwrap_or_else(|| {
            self.arrays.push((kind, binary.to_vec(), vec![0; words.len()]));
            self.arrays.len() - 1
        });
        let sums = &mut self.arrays[index].2;
        for (index, word) in nonzero(words) {
            sums[index] = match kind {
                Kind::Llvm => sums[index].wrapping_add(word),
                Kind::Blocks => {
                    let served = if is_server { served(word) } else { 0 };
                    let count = ((sums[index] & COUNT) + (word & COUNT)).min(COUNT);
                    (sums[index] | word | served) & !COUNT | count
                }
            };
        }
    }
}

/// Adds the counters of a program's processes to this thread's run, if it has one.
pub fn add(kind: Kind, binary: &[u8], words: &[u64], is_server: bool) {
    // A program can be dropped with the thread.
    let _ended = STATE.try_with(|state| {
        state.borrow_mut().iter_mut().for_each(|state| state.add(kind, binary, words, is_server));
    });
}

/// Says whether the code that this thread runs next belongs to a server.
pub fn set_server(is_server: bool) {
    STATE.with_borrow(|state| {
        let flags = state.as_ref().and_then(|state| state.own.as_ref()).map(|sink| &sink.words()[0]);
        if let Some(flags) = flags {
            let ran = flags.get() & RAN_AT_ANY_TIME;
            flags.set(ran | if is_server { served(ran) } else { 0 });
        }
    });
}

/// The flags that say that a server has run the block with this word.
const fn served(word: u64) -> u64 {
    (word & RAN_AT_ANY_TIME) / (RAN / SERVED)
}

/// The footer of this binary. `None` unless samestep-cover has built it.
pub fn own_footer() -> Option<Footer> {
    static FOOTER: OnceLock<Option<Footer>> = OnceLock::new();
    sys::has_runtime().then(|| *FOOTER.get_or_init(|| Footer::read(&File::open(OWN_BINARY).ok()?)))?
}

/// The words that are not 0, each after its index. Most are 0, and a comparison of slices is fast even if unoptimized.
pub fn nonzero(words: &[u64]) -> impl Iterator<Item = (usize, u64)> {
    const ZEROS: [u64; 16] = [0; _];
    let chunks = words.chunks(ZEROS.len()).enumerate().filter(|(_, chunk)| **chunk != ZEROS);
    let words = chunks.flat_map(|(number, chunk)| (number * ZEROS.len()..).zip(chunk.iter().copied()));
    words.filter(|(_, word)| *word != 0)
}

/// The path in [`Counts::binary`].
pub(crate) fn path_of(binary: &[u8]) -> PathBuf {
    #[cfg(unix)]
    let name = <std::ffi::OsStr as std::os::unix::ffi::OsStrExt>::from_bytes(binary);
    #[cfg(not(unix))]
    let name = &*String::from_utf8_lossy(binary);
    Path::new(name).to_owned()
}

/// The name of the test's own binary, whose functions also run as programs.
pub const OWN_BINARY: &str = "/proc/self/exe";
const RAN_AT_ANY_TIME: u64 = RAN | RAN >> AFTER_PANIC;

thread_local! {
    static STATE: RefCell<Option<State>> = const { RefCell::new(None) };
}
