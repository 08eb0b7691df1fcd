//! Replaces the instructions of sites with jumps to their stubs, or with traps.

use std::ops::Range;
use std::{fs, io, ptr};

use super::{address, fits_jump, records};
use crate::linux::patch::{Group, Kind, Site, stub};
use crate::linux::sys::image;
use crate::linux::sys::registers::PAGE_BYTES;

/// The address of the server's patched copy of the pages with sites of [`Group::Threads`]. 0 if it has none.
static mut COPY: usize = 0;

/// Patches the sites of a group. No other thread may run meanwhile.
pub(in crate::linux::sys) fn patch(group: Group) {
    let Some(pages) = pages(group) else { return };
    // SAFETY: the pages are code, and stay executable.
    let result = unsafe { libc::mprotect(pages.start as *mut _, pages.len(), WRITABLE_CODE) };
    assert_eq!(result, 0, "cannot make the program's code writable: {}", io::Error::last_os_error());
    write_patches(group, &pages, 0, group == Group::Threads && is_debugged());
}

/// Like [`patch`], for the threads of a function. Its own writes would copy most pages of the binary in each boot.
pub(in crate::linux::sys) fn patch_function() {
    // SAFETY: only the server writes it.
    let copy = unsafe { COPY };
    let flags = libc::MREMAP_MAYMOVE | libc::MREMAP_FIXED;
    // SAFETY: the copy has the same code, apart from the patches.
    let adopt =
        |to: Range<usize>| unsafe { libc::mremap(copy as *mut _, to.len(), to.len(), flags, to.start) };
    // The copy lacks the breakpoints of a debugger.
    if pages(Group::Threads)
        .filter(|_| copy != 0 && !is_debugged())
        .is_none_or(|it| adopt(it) == libc::MAP_FAILED)
    {
        patch(Group::Threads);
    }
}

/// Makes the copy for [`patch_function`], once a program has needed these sites. The caller is the server.
pub(in crate::linux::sys) fn prepare_copy() {
    // SAFETY: the server has one thread.
    let Some(pages) = pages(Group::Threads).filter(|_| unsafe { COPY } == 0) else { return };
    let (bytes, flags) = (pages.len() + 2 * HUGE_PAGE_BYTES, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    // A fixed address leaves the addresses of later mappings alone.
    let wanted = ptr::without_provenance_mut(COPY_BASE);
    // SAFETY: the flags refuse a range that is in use.
    let start = unsafe { libc::mmap(wanted, bytes, WRITABLE_CODE, flags | libc::MAP_FIXED_NOREPLACE, -1, 0) };
    if start != wanted {
        return;
    }
    // With the same alignment as the code, a fork and a move each handle a few huge pages.
    let copy = start.expose_provenance() + pages.start % HUGE_PAGE_BYTES;
    // SAFETY: the mapping is new, and has space for the pages.
    unsafe {
        libc::madvise(start, bytes, libc::MADV_HUGEPAGE);
        ptr::copy_nonoverlapping(pages.start as *const u8, copy as *mut u8, pages.len());
        COPY = copy;
    }
    for group in [Group::Machine, Group::Threads] {
        write_patches(group, &pages, copy.wrapping_sub(pages.start), false);
    }
}

/// The pages from the first site of a group to its last.
fn pages(group: Group) -> Option<Range<usize>> {
    let [first, last] =
        [records(group).first()?, records(group).last()?].map(|it| address(Site::decode(*it)));
    Some(first / PAGE_BYTES * PAGE_BYTES..(last + stub::JUMP_BYTES).next_multiple_of(PAGE_BYTES))
}

/// Writes the patches of the sites in `pages`, `shift` bytes after their addresses.
fn write_patches(group: Group, pages: &Range<usize>, shift: usize, is_debugged: bool) {
    let (table, mut stub_offset) = (image::table_address(), stub::offset(0));
    for record in records(group) {
        let site = Site::decode(*record);
        let code = table.wrapping_add_signed(site.offset as isize);
        // A breakpoint on the second instruction of a site would corrupt the jump.
        let may_jump = !is_debugged || site.kind == Kind::Function || site.length == site.moved_length;
        let target = code.wrapping_add(shift);
        if group == Group::Threads && fits_jump(site) && may_jump {
            let distance = (table + stub_offset).wrapping_sub(code + stub::JUMP_BYTES);
            // SAFETY: the scan has found that the stub can replace these bytes. No call is among them, so no frame of
            // this thread returns there.
            unsafe { *(target as *mut Jump) = Jump(stub::JUMP, distance as u32) };
        } else if pages.contains(&code) {
            // SAFETY: `handle_trap` runs the instruction.
            unsafe { *(target as *mut u8) = stub::TRAP };
        }
        stub_offset += stub::BYTES;
    }
}

#[repr(C, packed)]
struct Jump(u8, u32);

fn is_debugged() -> bool {
    fs::read_to_string("/proc/self/status").is_ok_and(|status| !status.contains("TracerPid:\t0\n"))
}

const WRITABLE_CODE: i32 = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;
const HUGE_PAGE_BYTES: usize = 2 << 20;
/// Above the countdowns, and below the heap.
const COPY_BASE: usize = stub::FREE_VISITS + (1 << 30);
