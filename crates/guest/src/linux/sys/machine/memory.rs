//! Calls about memory on the machine. For an executable, its [`AddressSpace`] chooses and checks the addresses.

use std::cell::Cell;
use std::io::Error;
use std::mem::ManuallyDrop;
use std::ops::Range;
use std::ptr;

use crate::linux::kernel::{AddressSpace, Memory, Source};
use crate::linux::process::PAGE_BYTES;
use crate::linux::wire::Errno;

/// The arguments of mmap(2).
#[derive(Clone, Copy, Debug)]
pub(in crate::linux::sys) struct Request {
    pub(in crate::linux::sys) address: u64,
    pub(in crate::linux::sys) length: u64,
    pub(in crate::linux::sys) protection: i32,
    pub(in crate::linux::sys) flags: i32,
    pub(in crate::linux::sys) descriptor: i32,
    pub(in crate::linux::sys) offset: u64,
}

thread_local! {
    /// The address space of this process of the machine. Calls check pointers while they hold the kernel, so this
    /// is a second way to it. It holds no reference count.
    static SPACE: Cell<Option<ManuallyDrop<Memory>>> = const { Cell::new(None) };
    static IS_MANAGED: Cell<bool> = const { Cell::new(false) };
    /// For each of [`AddressSpace::FIXED`], whether the executable has asked for memory there.
    static ARE_OPEN: Cell<[bool; AddressSpace::FIXED.len()]> = const { Cell::new([false; _]) };
}

impl Request {
    /// Private zeros in exactly this range.
    pub(in crate::linux::sys) fn zeros(range: Range<u64>, protection: i32) -> Self {
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED;
        Self {
            address: range.start,
            length: range.end - range.start,
            protection,
            flags,
            descriptor: -1,
            offset: 0,
        }
    }
}

/// Makes `memory` the address space of this process of the machine.
///
/// # Safety
///
/// The kernel keeps `memory` as long as a thread of this process makes calls.
pub(in crate::linux::sys) unsafe fn manage(memory: &Memory) {
    // SAFETY: the copy is never dropped, and the caller guarantees that the original outlives its uses.
    SPACE.set(Some(ManuallyDrop::new(unsafe { ptr::read(memory) })));
    IS_MANAGED.set(true);
}

#[inline]
fn is_managed() -> bool {
    IS_MANAGED.get()
}

/// Calls `f` with the address space of the running executable.
pub(in crate::linux::sys) fn with<R>(f: impl FnOnce(&mut AddressSpace) -> R) -> R {
    let memory = SPACE.take().expect("only executables have an address space");
    let result = f(&mut memory.lock());
    SPACE.set(Some(memory));
    result
}

/// Number of bytes at `address` that allow this access, up to `limit`. Of a function's memory, only null is known.
#[inline]
pub(in crate::linux::sys) fn accessible(address: u64, limit: usize, protection: i32) -> usize {
    if is_managed() {
        with(|space| space.accessible(address, limit as u64, protection, is_backed)) as usize
    } else if address == 0 {
        0
    } else {
        limit
    }
}

/// Asks Linux, because a read of a page beyond the end of its file would raise SIGBUS.
fn is_backed(address: u64) -> bool {
    // SAFETY: Linux reads the mask, and then refuses the operation.
    unsafe { forward_to_host(libc::SYS_rt_sigprocmask, &[u64::MAX, address & !7, 0, 8]) != Err(libc::EFAULT) }
}

/// A copy of an executable's readable bytes at `address`, up to `limit`.
pub(in crate::linux::sys) fn read(address: u64, limit: usize) -> Vec<u8> {
    let length = accessible(address, limit, libc::PROT_READ);
    if length == 0 {
        return Vec::new();
    }
    // SAFETY: the bytes are readable, and the program does not run.
    unsafe { std::slice::from_raw_parts(ptr::with_exposed_provenance(address as usize), length) }.to_vec()
}

/// # Safety
///
/// The program asked for this mapping, or is being loaded.
pub(in crate::linux::sys) unsafe fn map(mut request: Request, source: Option<Source>) -> Result<u64, Errno> {
    let call = |Request { address, length, protection, flags, descriptor, offset }| {
        let [protection, flags, descriptor] =
            [protection, flags, descriptor].map(|it| it.cast_unsigned().into());
        // SAFETY: the caller guarantees this.
        unsafe { forward_to_host(libc::SYS_mmap, &[address, length, protection, flags, descriptor, offset]) }
    };
    if !is_managed() {
        return call(request);
    }
    // Huge pages and limits of locked memory differ between machines. Low addresses are never chosen.
    if request.flags & (libc::MAP_HUGETLB | libc::MAP_32BIT) != 0 {
        return Err(libc::ENOMEM);
    }
    let length = Some(pages(0, request.length).end).filter(|length| *length > 0).ok_or(libc::EINVAL)?;
    with(|space| {
        if request.flags & (libc::MAP_FIXED | libc::MAP_FIXED_NOREPLACE) == 0 {
            let hint = request.address - request.address % PAGE_BYTES;
            request.address = space.find_free(hint, length).ok_or(libc::ENOMEM)?;
        }
        if request.flags & libc::MAP_FIXED != 0 {
            open_fixed_range(&pages(request.address, length))?;
        }
        let range = allowed(request.address, length)?;
        if request.flags & libc::MAP_FIXED_NOREPLACE != 0 && !space.is_free(&range) {
            return Err(libc::EEXIST);
        }
        request.flags &= libc::MAP_TYPE | libc::MAP_ANONYMOUS;
        request.flags |= libc::MAP_FIXED | libc::MAP_NORESERVE;
        let base = call(request)?.wrapping_sub(request.offset);
        space.insert(range, request.protection, source.map(|source| Source { base, ..source }));
        Ok(request.address)
    })
}

/// Allows the range of [`AddressSpace::FIXED`] that contains these pages, if there is one.
///
/// The server has tried to keep its own code away from these ranges. If it has failed, the node ends.
fn open_fixed_range(pages: &Range<u64>) -> Result<(), Errno> {
    let mut are_open = ARE_OPEN.get();
    for (range, is_open) in AddressSpace::FIXED.iter().zip(&mut are_open) {
        if !*is_open && is_within(pages, range) {
            probe(range).map_err(super::shortage::screen_fixed_range)?;
            *is_open = true;
        }
    }
    ARE_OPEN.set(are_open);
    Ok(())
}

/// Fails with `EEXIST` if this process of the machine has memory in a range.
pub(in crate::linux::sys) fn probe(range: &Range<u64>) -> Result<(), Errno> {
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE | libc::MAP_FIXED_NOREPLACE;
    let arguments = [range.start, range.end - range.start, 0, flags.cast_unsigned().into(), u64::MAX];
    // SAFETY: the flags refuse a range that is in use.
    unsafe { forward_to_host(libc::SYS_mmap, &arguments) }?;
    // SAFETY: the mapping is new, and nothing uses it.
    unsafe { forward_to_host(libc::SYS_munmap, &arguments[..2]) }.map(drop)
}

/// Removes all memory of the executable that this process of the machine has run, or is a copy of.
///
/// # Safety
///
/// The program is being replaced.
pub(in crate::linux::sys) unsafe fn unmap_all() -> Result<(), Errno> {
    // SAFETY: the caller guarantees this.
    allowed_ranges().try_for_each(|range| unsafe { unmap(range.start, range.end - range.start) })?;
    ARE_OPEN.take();
    Ok(())
}

/// # Safety
///
/// The program asked for this, or is being replaced.
pub(in crate::linux::sys) unsafe fn unmap(address: u64, length: u64) -> Result<(), Errno> {
    let range = is_managed().then(|| allowed(address, length).map_err(|_| libc::EINVAL)).transpose()?;
    // SAFETY: the caller guarantees this.
    unsafe { forward_to_host(libc::SYS_munmap, &[address, length]) }?;
    if let Some(range) = range {
        with(|space| space.remove(&range));
    }
    Ok(())
}

/// # Safety
///
/// The program made this call of mremap(2).
pub(in crate::linux::sys) unsafe fn remap(
    old: Range<u64>,
    length: u64,
    flags: i32,
    target: u64,
) -> Result<u64, Errno> {
    let call = |flags: i32, target| {
        let arguments = [old.start, old.end - old.start, length, flags.cast_unsigned().into(), target];
        // SAFETY: the caller guarantees this.
        unsafe { forward_to_host(libc::SYS_mremap, &arguments) }
    };
    if !is_managed() {
        return call(flags, target);
    }
    let code = libc::PROT_READ | libc::PROT_EXEC;
    if with(|space| space.uniform(&old).is_some_and(|region| region.protection == code)) {
        // SAFETY: the code keeps its protection, and loses its breakpoints.
        unsafe { protect(old.start, old.end - old.start, code) }?;
    }
    with(|space| {
        let region = space.uniform(&old).cloned().ok_or(libc::EFAULT)?;
        let grown = pages(old.start, length);
        let start = if flags & libc::MREMAP_FIXED != 0 {
            call(flags, allowed(target, length)?.start)
        } else if flags & libc::MREMAP_DONTUNMAP == 0
            && (grown.end <= old.end || space.is_free(&(old.end..grown.end)))
        {
            call(0, 0)
        } else if flags & libc::MREMAP_MAYMOVE != 0 {
            call(flags | libc::MREMAP_FIXED, space.find_free(0, grown.end - grown.start).ok_or(libc::ENOMEM)?)
        } else {
            Err(libc::ENOMEM)
        }?;
        if flags & libc::MREMAP_DONTUNMAP == 0 {
            space.remove(&old);
        }
        let moved = |source: Source| Source {
            base: source.base.wrapping_add(start.wrapping_sub(old.start)),
            ..source
        };
        space.insert(pages(start, length), region.protection, region.source.map(moved));
        Ok(start)
    })
}

/// # Safety
///
/// The program asked for this, or is being loaded.
pub(in crate::linux::sys) unsafe fn protect(address: u64, length: u64, protection: i32) -> Result<(), Errno> {
    check_mapped(address, length)?;
    if is_managed() {
        // The program may be about to change or to move its code.
        for (site, byte) in with(|space| space.breakpoints.remove(&pages(address, length))) {
            // SAFETY: a page with breakpoints is writable, and this is the original byte.
            unsafe { ptr::with_exposed_provenance_mut::<u8>(site as usize).write(byte) };
        }
    }
    // SAFETY: the caller guarantees this.
    unsafe { forward_to_host(libc::SYS_mprotect, &[address, length, protection.cast_unsigned().into()]) }?;
    if is_managed() {
        with(|space| space.protect(&pages(address, length), protection));
    }
    Ok(())
}

/// Replaces the bytes of code at these sorted addresses, whose pages have this protection before and after.
///
/// # Safety
///
/// The bytes are in a private mapping of the program, which works with the new values.
pub(in crate::linux::sys) unsafe fn patch(
    addresses: &[u64],
    replace: fn(u8) -> u8,
    protection: i32,
) -> Result<(), Errno> {
    let (Some(first), Some(last)) = (addresses.first(), addresses.last()) else { return Ok(()) };
    let start = first - first % PAGE_BYTES;
    // The address space does not learn of this, so that `/proc` shows one mapping.
    let protect = |protection: i32| {
        // SAFETY: the caller guarantees this.
        unsafe {
            forward_to_host(libc::SYS_mprotect, &[start, last + 1 - start, protection.cast_unsigned().into()])
        }
    };
    protect(libc::PROT_READ | libc::PROT_WRITE)?;
    for address in addresses {
        // SAFETY: the page is writable.
        let byte = unsafe { &mut *ptr::with_exposed_provenance_mut::<u8>(*address as usize) };
        *byte = replace(*byte);
    }
    protect(protection).map(drop)
}

/// # Safety
///
/// The program made this call of madvise(2).
pub(in crate::linux::sys) unsafe fn advise(address: u64, length: u64, advice: i32) -> Result<(), Errno> {
    check_mapped(address, length)?;
    let advice = match advice {
        _ if !is_managed() => advice,
        // The load of the machine would decide when the pages are dropped.
        libc::MADV_FREE => libc::MADV_DONTNEED,
        libc::MADV_DONTNEED | libc::MADV_REMOVE | libc::MADV_WIPEONFORK | libc::MADV_KEEPONFORK => advice,
        // The others up to here are hints. The node's Linux has no later ones.
        0..=libc::MADV_PAGEOUT => return Ok(()),
        _ => return Err(libc::EINVAL),
    };
    // SAFETY: the caller guarantees this.
    unsafe { forward_to_host(libc::SYS_madvise, &[address, length, advice.cast_unsigned().into()]) }.map(drop)
}

/// Moves the end of the heap if it can, and returns the end.
///
/// # Safety
///
/// The program made this call of brk(2).
pub(in crate::linux::sys) unsafe fn set_break(end: u64) -> Result<u64, Errno> {
    if !is_managed() {
        // SAFETY: the caller guarantees this.
        return unsafe { forward_to_host(libc::SYS_brk, &[end]) };
    }
    let before = with(|space| space.program_break);
    let (old, new) = (pages(0, before).end, pages(0, end).end);
    let is_moved = AddressSpace::HEAP.contains(&end)
        && if new > old {
            let request = Request::zeros(old..new, libc::PROT_READ | libc::PROT_WRITE);
            // SAFETY: the caller guarantees this.
            unsafe { map(Request { flags: request.flags | libc::MAP_FIXED_NOREPLACE, ..request }, None) }
                .is_ok()
        } else {
            // SAFETY: as above.
            new == old || unsafe { unmap(new, old - new) }.is_ok()
        };
    let end = if is_moved { end } else { before };
    with(|space| space.program_break = end);
    Ok(end)
}

/// `ENOMEM` if a page of an executable's range is not mapped.
pub(in crate::linux::sys) fn check_mapped(address: u64, length: u64) -> Result<(), Errno> {
    let is_mapped = !is_managed() || accessible(address, length as usize, libc::PROT_NONE) as u64 == length;
    if is_mapped { Ok(()) } else { Err(libc::ENOMEM) }
}

/// The whole pages of `length` bytes.
pub(in crate::linux::sys) fn pages(start: u64, length: u64) -> Range<u64> {
    start..start.saturating_add(length.checked_next_multiple_of(PAGE_BYTES).unwrap_or(u64::MAX))
}

/// Makes a call on the machine.
///
/// # Safety
///
/// It concerns the memory or the signal handlers of this process alone, and leaves the kernel's own intact.
pub(in crate::linux::sys) unsafe fn forward_to_host(number: i64, given: &[u64]) -> Result<u64, Errno> {
    let mut all = [0; 6];
    all[..given.len()].copy_from_slice(given);
    // SAFETY: the caller guarantees this.
    let result = unsafe { libc::syscall(number, all[0], all[1], all[2], all[3], all[4], all[5]) };
    if result != -1 {
        return Ok(result.cast_unsigned());
    }
    let errno = Error::last_os_error().raw_os_error().unwrap_or(libc::EIO);
    // The address space has checked these calls, so only a limit of the host can refuse memory.
    let is_checked = is_managed()
        && matches!(number, libc::SYS_mmap | libc::SYS_mremap | libc::SYS_mprotect | libc::SYS_munmap);
    Err(if is_checked || number == libc::SYS_clone { super::shortage::screen(errno) } else { errno })
}

/// The pages of a range that an executable may map.
fn allowed(address: u64, length: u64) -> Result<Range<u64>, Errno> {
    let range = pages(address, length);
    if allowed_ranges().any(|allowed| is_within(&range, &allowed)) { Ok(range) } else { Err(libc::ENOMEM) }
}

fn allowed_ranges() -> impl Iterator<Item = Range<u64>> {
    let fixed = AddressSpace::FIXED.into_iter().zip(ARE_OPEN.get());
    std::iter::once(AddressSpace::ALL).chain(fixed.filter_map(|(range, is_open)| is_open.then_some(range)))
}

const fn is_within(inner: &Range<u64>, outer: &Range<u64>) -> bool {
    outer.start <= inner.start && inner.end <= outer.end
}
