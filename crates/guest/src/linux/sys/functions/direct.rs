//! Functions for the most frequent system calls, without the signal that a trapped call costs.
//!
//! The answers are those of trapped calls. A program that makes its system calls without these functions is trapped.

#![expect(clippy::cast_sign_loss, reason = "system calls take their arguments as unsigned registers")]

use std::ffi::{CStr, c_int, c_void};
use std::mem::transmute;
use std::ptr;
use std::sync::atomic::AtomicPtr;

use super::find_real;
use crate::linux::sys::dispatch;

/// Defines functions of the C library that only make one system call, whose number follows the result type.
macro_rules! direct {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty = $number:path;)*) => {
        pub(super) fn needed() -> usize {
            [$($name as *const () as usize),*].into_iter().fold(0, usize::max)
        }

        $(
            /// # Safety
            ///
            /// The rules of the manual page with this name apply.
            #[unsafe(no_mangle)]
            unsafe extern "C" fn $name($($argument: $type),*) -> $result {
                type Real = unsafe extern "C" fn($($type),*) -> $result;
                const NAME: &CStr = match CStr::from_bytes_with_nul(concat!(stringify!($name), "\0").as_bytes()) {
                    Ok(name) => name,
                    Err(_) => panic!("the name must not contain a zero byte"),
                };
                static REAL: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
                if dispatch::is_in_program() {
                    // SAFETY: the function has the arguments of its system call.
                    return unsafe { dispatch::answer_direct_call($number, &[$($argument as u64),*]) } as $result;
                }
                let Some(real) = find_real(&REAL, NAME) else { return -1 };
                // SAFETY: the C library's function of this name has this signature.
                let real = unsafe { transmute::<*mut c_void, Real>(real) };
                // SAFETY: the caller keeps the conditions of the manual page.
                unsafe { real($($argument),*) }
            }
        )*
    };
}

direct! {
    read(descriptor: c_int, buffer: *mut c_void, length: usize) -> isize = libc::SYS_read;
    write(descriptor: c_int, bytes: *const c_void, length: usize) -> isize = libc::SYS_write;
    readv(descriptor: c_int, parts: *const c_void, count: c_int) -> isize = libc::SYS_readv;
    writev(descriptor: c_int, parts: *const c_void, count: c_int) -> isize = libc::SYS_writev;
    // The addresses that these two lack are null.
    recv(descriptor: c_int, buffer: *mut c_void, length: usize, flags: c_int) -> isize = libc::SYS_recvfrom;
    send(descriptor: c_int, bytes: *const c_void, length: usize, flags: c_int) -> isize = libc::SYS_sendto;
    epoll_wait(epoll: c_int, events: *mut c_void, count: c_int, time_out: c_int) -> c_int = libc::SYS_epoll_wait;
    epoll_ctl(epoll: c_int, operation: c_int, file: c_int, event: *mut c_void) -> c_int = libc::SYS_epoll_ctl;
}

/// Answers syscall(2) for a futex, as locks of the standard library use it, and for random bytes, which must not go to
/// the hooks of the host. All other calls are trapped.
///
/// # Safety
///
/// The rules of syscall(2) apply.
pub(super) unsafe fn answer_system_call(number: i64, arguments: [u64; 6]) -> Option<i64> {
    if !matches!(number, libc::SYS_futex | libc::SYS_getrandom) || !dispatch::is_in_program() {
        return None;
    }
    // SAFETY: the caller keeps the conditions of syscall(2).
    Some(unsafe { dispatch::answer_direct_call(number, &arguments) })
}
