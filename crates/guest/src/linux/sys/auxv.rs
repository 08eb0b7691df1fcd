//! The auxiliary vector, see getauxval(3). Linux passes the vDSO and 16 random bytes in it.
//!
//! The vDSO reads the machine's clocks without a system call. New kernels refuse to unmap it, so the server
//! redirects it.

use std::ffi::{c_char, c_int, c_void};
use std::mem::MaybeUninit;
use std::{ptr, slice};

use super::functions::host_vdso;
use super::registers::PAGE_BYTES;

/// Makes the C library use system calls instead of the vDSO. Readers of the vector get the redirected one.
///
/// # Safety
///
/// `environment` is the array that Linux put on the first stack, and the process has one thread.
pub(super) unsafe fn replace_vdso(environment: *mut *mut c_char) {
    // SAFETY: getauxval(3) has no conditions.
    let vdso = unsafe { libc::getauxval(libc::AT_SYSINFO_EHDR) };
    if vdso == 0 {
        return;
    }
    // The vector follows the null at the end of the environment. Removed variables leave more nulls.
    let mut words = (0..).map(|index| environment.cast::<u64>().wrapping_add(index));
    // SAFETY: the search ends at the entry of the vDSO, within the vector.
    let value = words.find(|word| unsafe { word.read() } == vdso).expect("the iterator is endless");
    // SAFETY: the process has one thread.
    unsafe { forget_functions(vdso) };
    // SAFETY: the process has one thread.
    let redirected = unsafe { host_vdso::redirect() };
    let entry = redirected.map_or([libc::AT_IGNORE, 0], |address| [libc::AT_SYSINFO_EHDR, address as u64]);
    // SAFETY: the type of the entry precedes its value.
    unsafe { value.wrapping_sub(1).cast::<[u64; 2]>().write(entry) };
}

/// The dynamic linker has stored the addresses of the vDSO's functions. Without one, glibc makes the system call.
///
/// # Safety
///
/// The process has one thread.
unsafe fn forget_functions(vdso: u64) {
    let Some(words) = linker_variables() else { return };
    let start = words.as_ptr().addr() / PAGE_BYTES * PAGE_BYTES;
    let length = words.as_ptr_range().end.addr() - start;
    // SAFETY: the pages hold data, which the linker has made read-only.
    if unsafe { libc::mprotect(start as *mut c_void, length, libc::PROT_READ | libc::PROT_WRITE) } == 0 {
        for word in words {
            if *word > vdso && object_at(*word) == Some(vdso) {
                *word = 0;
            }
        }
    }
}

/// Replaces the bytes of `AT_RANDOM`.
pub(super) fn set_random(bytes: [u8; 16]) {
    // SAFETY: getauxval(3) has no conditions.
    let address = unsafe { libc::getauxval(libc::AT_RANDOM) } as usize;
    if address != 0 {
        // SAFETY: the bytes are on the first stack. The C library has copied its stack canary from them.
        unsafe { ptr::with_exposed_provenance_mut::<[u8; 16]>(address).write(bytes) };
    }
}

/// The words of glibc's `_rtld_global_ro`, whose layout changes between versions.
fn linker_variables() -> Option<&'static mut [u64]> {
    // SAFETY: the name ends with a zero byte.
    let start = unsafe { libc::dlsym(libc::RTLD_DEFAULT, c"_rtld_global_ro".as_ptr()) };
    let (mut object, mut symbol) = (MaybeUninit::uninit(), ptr::null_mut());
    // SAFETY: both result buffers are large enough.
    unsafe { libc::dladdr1(start, object.as_mut_ptr(), &raw mut symbol, RTLD_DL_SYMENT) };
    // SAFETY: with this flag, the result is null or a symbol.
    let bytes = unsafe { symbol.cast::<libc::Elf64_Sym>().as_ref() }?.st_size as usize;
    // SAFETY: the symbol has this size, and the only thread is here.
    Some(unsafe { slice::from_raw_parts_mut(start.cast(), bytes / size_of::<u64>()) })
}

/// The start of the shared object that contains `address`.
fn object_at(address: u64) -> Option<u64> {
    let mut object = MaybeUninit::uninit();
    // SAFETY: dladdr(3) takes any address.
    let is_found =
        unsafe { libc::dladdr(ptr::without_provenance(address as usize), object.as_mut_ptr()) } != 0;
    // SAFETY: it has filled the structure if it found an object.
    is_found.then(|| unsafe { object.assume_init() }.dli_fbase.addr() as u64)
}

const RTLD_DL_SYMENT: c_int = 1;
