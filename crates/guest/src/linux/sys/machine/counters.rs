//! Connects the counters of an instrumented program to the [file](crate::linux::counters) of its kernel.
//!
//! The probes of samestep-cover write through a pointer, so that pointer is simply set. LLVM's counters are statics, so
//! the file is mapped over their pages. The first and the last of these pages also have other statics. A function is the
//! only process of its kernel, and so can share them too. An executable keeps them private, and moves their counts to the
//! file each time that it enters the kernel.

use std::cell::Cell;
use std::ops::Range;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{io, ptr, slice};

use samestep_coverage::llvm::Instrumented;
use samestep_coverage::map::Footer;
use samestep_coverage::run::{Kind, OWN_BINARY, nonzero, own_footer};
use samestep_coverage::sink;

use super::memory::{self, forward_to_host};
use crate::linux::counters::{FILE_BYTES, Header, PAGE_BYTES, WORD_BYTES, records};
use crate::linux::patch::{map_file, stub};

/// LLVM's counters in the test binary, at their addresses in this process.
#[derive(Debug)]
struct OwnLlvm {
    counters: Range<usize>,
    initializer: Option<usize>,
}

/// LLVM's counters in the running executable.
#[derive(Clone, Copy)]
struct Attached {
    start: usize,
    end: usize,
    /// The address of their first word in the file.
    shared: usize,
}

thread_local! {
    static ATTACHED: Cell<Option<Attached>> = const { Cell::new(None) };
    /// Whether the running executable has counters of either kind.
    static IS_COUNTING: Cell<bool> = const { Cell::new(false) };
}

/// Maps the file into this process, and so into all its forks.
pub(crate) fn map(file: &OwnedFd) {
    let (protection, flags) =
        (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED | libc::MAP_FIXED_NOREPLACE);
    // SAFETY: the flags refuse a range that is in use.
    let mapped = unsafe { libc::mmap(BASE as *mut _, FILE_BYTES, protection, flags, file.as_raw_fd(), 0) };
    assert_eq!(mapped.addr(), BASE, "cannot map the counters of coverage: {}", io::Error::last_os_error());
}

/// Whether a function of this binary needs a file.
pub(crate) fn is_own_binary_instrumented() -> bool {
    own_footer().is_some() || own_llvm().is_some()
}

/// Connects a function. Its process has one thread, and has mapped the file.
pub(crate) fn attach_function() {
    if let Some(footer) = own_footer() {
        attach_sink(footer, OWN_BINARY.as_bytes(), own_bias());
    }
    let Some(OwnLlvm { counters, initializer }) = own_llvm() else { return };
    let Some((shared, _)) = find_llvm(OWN_BINARY.as_bytes(), counters, || Some(0)) else { return };
    let pages = counters.start / PAGE_BYTES * PAGE_BYTES..counters.end.next_multiple_of(PAGE_BYTES);
    for other in [pages.start..counters.start, counters.end..pages.end] {
        let target = (shared + other.start - counters.start) as *mut u8;
        // SAFETY: the record has whole pages, and no other static changes until they are in place.
        unsafe { ptr::copy_nonoverlapping(other.start as *const u8, target, other.len()) };
    }
    // SAFETY: the pages of the record have the same statics.
    unsafe { share(&pages, shared / PAGE_BYTES * PAGE_BYTES) };
    if let Some(address) = *initializer {
        // Other code of this page may be running.
        skip_function(address, libc::PROT_EXEC);
    }
}

/// Forgets the counters of an executable whose memory is about to go.
pub(crate) fn detach_executable() {
    ATTACHED.set(None);
    IS_COUNTING.set(false);
}

/// Connects an executable that has just been loaded. `file` has its bytes, and `path` is on the machine.
pub(crate) fn attach_executable(file: &[u8], path: &[u8], bias: u64) {
    let is_writable = |range: &Range<u64>| {
        let length = range.end.wrapping_sub(range.start) as usize;
        memory::accessible(range.start, length, libc::PROT_WRITE) == length
    };
    let loaded = |range: Range<u64>| range.start.wrapping_add(bias)..range.end.wrapping_add(bias);
    let has_pointer = |it: &Footer| is_writable(&loaded(it.sink_pointer..it.sink_pointer.wrapping_add(8)));
    if let Some(footer) = Footer::parse(file).filter(has_pointer) {
        IS_COUNTING.set(true);
        attach_sink(footer, path, bias);
    }
    let Some(llvm) = Instrumented::parse(file).filter(|it| is_writable(&loaded(it.counters.clone()))) else {
        return;
    };
    let counters = loaded(llvm.counters.clone());
    let Range { start, end } = counters.start as usize..counters.end as usize;
    let Some((shared, initializer)) = find_llvm(path, &(start..end), || llvm.initializer()) else { return };
    let attached = Attached { start, end, shared };
    let pages = attached.whole_pages();
    if !pages.is_empty() {
        // SAFETY: these pages have only counters.
        unsafe { share(&pages, shared + (pages.start - start)) };
    }
    let initializer = initializer.wrapping_add(bias);
    if memory::accessible(initializer, 1, libc::PROT_EXEC) == 1 {
        skip_function(initializer as usize, 0);
    }
    ATTACHED.set(Some(attached));
    IS_COUNTING.set(true);
}

/// Moves the counts in the private pages of the running executable to the file. Its thread must not be within an increment.
#[inline]
pub(crate) fn flush() {
    let Some(attached @ Attached { start, end, shared }) = ATTACHED.get() else { return };
    let pages = attached.whole_pages();
    for part in [start..pages.start, pages.end..end] {
        let (count, target) = (part.len() / WORD_BYTES, shared + (part.start - start));
        // SAFETY: the loader has mapped the counters, and the program does not run.
        let private = unsafe { slice::from_raw_parts_mut(part.start as *mut u64, count) };
        // SAFETY: the record has a word for each counter, and no other process runs.
        let sums = unsafe { slice::from_raw_parts_mut(target as *mut u64, count) };
        nonzero(private).for_each(|(index, count)| sums[index] = sums[index].wrapping_add(count));
        // SAFETY: as above. Unlike `fill`, this is fast even if unoptimized.
        unsafe { private.as_mut_ptr().write_bytes(0, count) };
    }
}

/// Whether the running executable has counters.
pub(crate) fn is_counting() -> bool {
    IS_COUNTING.get()
}

/// Whether a counter of the running executable has this address.
pub(crate) fn has(address: u64) -> bool {
    let address = address as usize;
    (BASE..BASE + FILE_BYTES).contains(&address)
        || ATTACHED.get().is_some_and(|it| (it.start..it.end).contains(&address))
}

/// Adds the counts of a function to those that this process writes at its exit.
pub(crate) fn add_to_own_llvm_counters(counts: &[u64]) {
    let Some(own) = own_llvm().filter(|own| own.counters.len() == counts.len() * WORD_BYTES) else { return };
    for (index, count) in nonzero(counts) {
        // SAFETY: the section has this counter, and rustc's increments are atomic too.
        let counter = unsafe { AtomicU64::from_ptr((own.counters.start + index * WORD_BYTES) as *mut u64) };
        counter.fetch_add(count, Ordering::Relaxed);
    }
}

impl Attached {
    /// The pages that have only counters. If there is none, the range is empty, and within the counters.
    fn whole_pages(self) -> Range<usize> {
        let start = self.start.next_multiple_of(PAGE_BYTES).min(self.end);
        start..(self.end / PAGE_BYTES * PAGE_BYTES).max(start)
    }
}

fn own_llvm() -> Option<&'static OwnLlvm> {
    static OWN: OnceLock<Option<OwnLlvm>> = OnceLock::new();
    let find = || {
        let file = map_file(Path::new(OWN_BINARY)).ok()?;
        let llvm = Instrumented::parse(&file)?;
        let loaded = |address: u64| address.wrapping_add(own_bias()) as usize;
        let counters = loaded(llvm.counters.start)..loaded(llvm.counters.end);
        Some(OwnLlvm { counters, initializer: llvm.initializer().map(loaded) })
    };
    OWN.get_or_init(find).as_ref()
}

/// The distance from the stated addresses of this binary to the true ones.
fn own_bias() -> u64 {
    unsafe extern "C" {
        // The linker defines it, at the first byte of the file.
        static __ehdr_start: libc::Elf64_Ehdr;
    }
    // SAFETY: the header is mapped, and never written.
    let stated = unsafe { __ehdr_start.e_entry };
    // SAFETY: getauxval(3) has no conditions.
    unsafe { libc::getauxval(libc::AT_ENTRY) }.wrapping_sub(stated)
}

fn attach_sink(footer: Footer, binary: &[u8], bias: u64) {
    let words = sink::HEADER.len() + footer.blocks as usize;
    let header = Header { words, offset: 0, kind: Kind::Blocks, binary: binary.to_vec(), initializer: 0 };
    let Some((sink, _)) = find_or_add(header, || Some(0)) else { return };
    // SAFETY: the runtime of the binary has its pointer there, and the program does not run.
    unsafe { (footer.sink_pointer.wrapping_add(bias) as *mut usize).write_unaligned(sink) };
}

fn find_llvm(
    binary: &[u8],
    counters: &Range<usize>,
    initializer: impl FnOnce() -> Option<u64>,
) -> Option<(usize, u64)> {
    let (words, offset) = (counters.len() / WORD_BYTES, counters.start % PAGE_BYTES);
    find_or_add(
        Header { words, offset, kind: Kind::Llvm, binary: binary.to_vec(), initializer: 0 },
        initializer,
    )
}

/// Returns the address of a record's first word, and its initializer. `None` if the file has no space for it.
fn find_or_add(mut wanted: Header, initializer: impl FnOnce() -> Option<u64>) -> Option<(usize, u64)> {
    // SAFETY: the file is mapped, and the kernel writes headers only below.
    let read =
        |offset| Header::decode(unsafe { slice::from_raw_parts((BASE + offset) as *const u8, PAGE_BYTES) });
    let mut end = 0;
    for (offset, header) in records(read) {
        if (header.kind, header.words, &header.binary) == (wanted.kind, wanted.words, &wanted.binary) {
            return Some((BASE + offset + PAGE_BYTES + header.offset, header.initializer));
        }
        end = offset + header.record_bytes();
    }
    wanted.initializer = initializer()?;
    let bytes = postcard::to_vec(&wanted).ok().filter(|bytes| bytes.len() <= PAGE_BYTES)?;
    if wanted.words == 0 || end + wanted.record_bytes() >= FILE_BYTES {
        return None;
    }
    let first = BASE + end + PAGE_BYTES + wanted.offset;
    // SAFETY: the record is within the file, and no other process runs.
    unsafe { ptr::copy_nonoverlapping(bytes.as_ptr(), (BASE + end) as *mut u8, bytes.len()) };
    if wanted.kind == Kind::Blocks {
        // SAFETY: as above.
        unsafe { (first as *mut [u64; sink::HEADER.len()]).write(sink::HEADER) };
    }
    Some((first, wanted.initializer))
}

/// Maps the pages of the file at the address `shared` a second time, in place of `pages`.
///
/// # Safety
///
/// The program works with the contents of those pages.
unsafe fn share(pages: &Range<usize>, shared: usize) {
    let flags = (libc::MREMAP_MAYMOVE | libc::MREMAP_FIXED).cast_unsigned().into();
    let arguments = [shared as u64, 0, pages.len() as u64, flags, pages.start as u64];
    // SAFETY: with an old size of 0, mremap(2) leaves the first mapping in place. The caller guarantees the rest.
    unsafe { forward_to_host(libc::SYS_mremap, &arguments) }
        .expect("the counters of coverage must be mapped");
}

/// Makes LLVM's initializer return at once. Otherwise the program would write its profile to the simulated disk, and
/// count the profiles of earlier boots again. `protection` applies to its page meanwhile, besides reads and writes.
fn skip_function(address: usize, protection: i32) {
    const RETURN: u8 = 0xC3;
    let protect = |protection: i32| {
        let arguments = [(address / PAGE_BYTES * PAGE_BYTES) as u64, 1, protection.cast_unsigned().into()];
        // SAFETY: the page is code, and is executable again before the program runs.
        unsafe { forward_to_host(libc::SYS_mprotect, &arguments) }
            .expect("the program's code must become writable");
    };
    protect(libc::PROT_READ | libc::PROT_WRITE | protection);
    // SAFETY: the function has no result, and has not begun.
    unsafe { (address as *mut u8).write(RETURN) };
    protect(libc::PROT_READ | libc::PROT_EXEC);
}

/// Above the server's copy of the code, and below the heap.
const BASE: usize = stub::FREE_VISITS + (3 << 30);
