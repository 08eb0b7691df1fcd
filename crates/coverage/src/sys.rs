//! Reaches the runtime that samestep-cover has linked into this binary, if it has.
//!
//! The runtime puts the address of its function `attach` into the section `samestep_cover`. So a binary without the
//! runtime still links.

use std::cell::Cell;
use std::ptr;

/// Sets the sink of the calling thread, and returns the previous one. Null turns the probes off.
type Attach = unsafe extern "C" fn(*const Cell<u64>) -> *const Cell<u64>;

/// A [sink](crate::sink) to which this thread's probes write until it is dropped.
#[derive(Debug)]
pub(crate) struct ThreadSink {
    words: Vec<Cell<u64>>,
    attach: Attach,
    previous: *const Cell<u64>,
}

impl ThreadSink {
    /// `blocks` comes from the footer of this binary. Sinks of one thread must be dropped in reverse order.
    pub(crate) fn attach(blocks: usize) -> Option<Self> {
        let attach = runtime()?;
        let mut words = crate::sink::HEADER.map(Cell::new).to_vec();
        words.resize(words.len() + blocks, Cell::new(0));
        // SAFETY: the sink has a word for each block of the binary, and `drop` detaches it before it is freed.
        let previous = unsafe { attach(ptr::from_ref(&words[..]).cast()) };
        Some(Self { words, attach, previous })
    }

    pub(crate) fn words(&self) -> &[Cell<u64>] {
        &self.words
    }
}

impl Drop for ThreadSink {
    fn drop(&mut self) {
        // SAFETY: the previous sink is null, or outlives this one.
        unsafe { (self.attach)(self.previous) };
    }
}

pub(crate) fn has_runtime() -> bool {
    runtime().is_some()
}

#[cfg(all(target_os = "linux", target_arch = "x86_64", not(miri)))]
fn runtime() -> Option<Attach> {
    /// Creates the section in a binary without the runtime.
    #[used]
    #[unsafe(link_section = "samestep_cover")]
    static NONE: Option<Attach> = None;
    unsafe extern "C" {
        // The linker defines them, around the section.
        static __start_samestep_cover: [Option<Attach>; 0];
        static __stop_samestep_cover: [Option<Attach>; 0];
    }
    std::hint::black_box(&NONE);
    let (start, stop) = (&raw const __start_samestep_cover, &raw const __stop_samestep_cover);
    let count = (stop.addr() - start.addr()) / size_of::<Attach>();
    // SAFETY: the section has only `NONE` and the pointer of the runtime, which are never written.
    let entries = unsafe { std::slice::from_raw_parts(std::hint::black_box(start).cast(), count) };
    entries.iter().copied().find_map(|entry: Option<Attach>| entry)
}

#[cfg(not(all(target_os = "linux", target_arch = "x86_64", not(miri))))]
const fn runtime() -> Option<Attach> {
    None
}
