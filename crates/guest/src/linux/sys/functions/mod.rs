//! Functions of the C library that the test binary defines itself, on top of the library's own.
//!
//! In the program they call the simulated kernel and the fixed heap. Everywhere else they call the library's own
//! function. Signatures are those of POSIX.1-2017 and the Linux manual pages. `samestep-interpose` defines the
//! functions that other crates answer too, and calls [`hooks`].

mod addresses;
mod direct;
mod heap;
mod hooks;
pub(super) mod host_vdso;
mod processes;
pub(super) mod reports;
pub(super) mod requests;
pub(super) mod threads;

use std::ffi::{CStr, c_char, c_void};
use std::sync::atomic::{AtomicPtr, Ordering};

/// Answers the program's calls from now on.
pub(super) fn install() {
    samestep_interpose::register(&hooks::HOOKS);
    // The linker takes functions whose addresses are needed.
    std::hint::black_box(([addresses::needed(), direct::needed(), heap::needed()], processes::needed()));
}

unsafe extern "C" {
    fn dlsym(handle: *mut c_void, symbol: *const c_char) -> *mut c_void;
}

/// The C library's own function of this name, looked up once.
fn find_real(known: &AtomicPtr<c_void>, name: &CStr) -> Option<*mut c_void> {
    let found = known.load(Ordering::Relaxed);
    if !found.is_null() {
        return Some(found);
    }
    // SAFETY: `name` ends with a zero byte, and RTLD_NEXT is a handle that dlsym knows.
    let found = unsafe { dlsym(libc::RTLD_NEXT, name.as_ptr()) };
    known.store(found, Ordering::Relaxed);
    (!found.is_null()).then_some(found)
}
