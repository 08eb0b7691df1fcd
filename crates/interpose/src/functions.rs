//! Functions that the linker uses in place of the C library's, with the library's own as fallback.
//!
//! Signatures are those of POSIX.1-2017 and of Linux' getrandom(2), getentropy(3), arc4random(3) and syscall(2), on targets
//! where `time_t` and `long` are 64 bits. Inside the C library, the functions for random bytes make their system call
//! directly, so each of them needs its own definition.

use std::ffi::{CStr, c_char, c_int, c_long, c_uint, c_ulong, c_void};
use std::mem::transmute;
use std::sync::atomic::{AtomicPtr, Ordering};
use std::{io, process, ptr, slice};

use crate::hooks::{self, CLOCK_REALTIME};

/// The function that a new thread runs. If the thread calls pthread_exit(3), the stack unwinds through this function.
pub type StartRoutine = unsafe extern "C-unwind" fn(*mut c_void) -> *mut c_void;

/// A hook that gets the number and the arguments of a system call. They must be valid for that call.
pub(crate) type SystemCallHook = unsafe fn(i64, [u64; 6]) -> Option<i64>;

/// A call of pthread_create(3), as [`Hooks::thread`](crate::Hooks::thread) passes it to a hook.
#[derive(Debug)]
pub struct NewThread {
    thread: *mut c_ulong,
    attributes: *const c_void,
    start: StartRoutine,
    argument: *mut c_void,
}

impl NewThread {
    /// The start routine that the caller passed.
    pub fn start(&self) -> StartRoutine {
        self.start
    }

    /// The argument that the caller passed for the start routine.
    pub fn argument(&self) -> *mut c_void {
        self.argument
    }

    /// Creates the thread with the C library's own function. Returns 0 or an error number.
    ///
    /// # Safety
    ///
    /// It must be sound to call `start` once with `argument` on another thread. Call this function at most once in each
    /// call of the hook.
    pub unsafe fn create(&self, start: StartRoutine, argument: *mut c_void) -> c_int {
        static REAL: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
        type Real = unsafe extern "C" fn(*mut c_ulong, *const c_void, StartRoutine, *mut c_void) -> c_int;
        let Some(real) = find_real(&REAL, c"pthread_create") else { return EAGAIN };
        // SAFETY: the C library's function of this name has this signature.
        let real = unsafe { transmute::<*mut c_void, Real>(real) };
        // SAFETY: the caller of pthread_create keeps its conditions, and ours those for the code.
        unsafe { real(self.thread, self.attributes, start, argument) }
    }
}

/// Forces the linker to include the functions below, by using their addresses.
pub(crate) fn link() {
    std::hint::black_box([
        syscall as *const () as usize,
        getrandom as *const () as usize,
        getentropy as *const () as usize,
        arc4random as *const () as usize,
        arc4random_buf as *const () as usize,
        arc4random_uniform as *const () as usize,
        clock_gettime as *const () as usize,
        gettimeofday as *const () as usize,
        time as *const () as usize,
        pthread_create as *const () as usize,
    ]);
}

/// `struct timespec`.
#[repr(C)]
struct Timespec {
    seconds: i64,
    nanos: i64,
}

/// `struct timeval`.
#[repr(C)]
struct Timeval {
    seconds: i64,
    micros: i64,
}

/// # Safety
///
/// The rules of syscall(2) apply. The C function takes any number of arguments, and Linux uses at most six. On x86-64,
/// the last one is on the stack, where it can be read even if the caller did not pass it.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    first: u64,
    second: u64,
    third: u64,
    fourth: u64,
    fifth: u64,
    sixth: u64,
) -> c_long {
    static REAL: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
    type Real = unsafe extern "C" fn(c_long, ...) -> c_long;
    // SAFETY: the caller keeps the conditions of syscall(2).
    if let Some(result) = unsafe { hooked_system_call(number, [first, second, third, fourth, fifth, sixth]) }
    {
        return result;
    }
    #[expect(clippy::cast_possible_truncation, reason = "the crate is empty unless addresses have 64 bits")]
    if number == SYS_GETRANDOM {
        let buffer = ptr::with_exposed_provenance_mut(first as usize);
        // SAFETY: the caller passes the buffer and the length of getrandom(2).
        if let Some(filled) = unsafe { fill_by_hook(buffer, second as usize) } {
            return filled as c_long;
        }
    }
    let Some(real) = find_real(&REAL, c"syscall") else { return -1 };
    // SAFETY: the C library's function of this name has this signature.
    let real = unsafe { transmute::<*mut c_void, Real>(real) };
    // SAFETY: the caller keeps the conditions of syscall(2).
    unsafe { real(number, first, second, third, fourth, fifth, sixth) }
}

/// The first answer of a hook for system calls.
///
/// # Safety
///
/// It must be sound to make this system call with these arguments.
unsafe fn hooked_system_call(number: c_long, arguments: [u64; 6]) -> Option<c_long> {
    // SAFETY: the caller guarantees this.
    hooks::system_call_hooks().find_map(|answer| unsafe { answer(number, arguments) })
}

/// Returns the number of bytes that a hook has filled, or `None` if no hook answers.
///
/// # Safety
///
/// `buffer` must be null, or writable for `length` bytes.
unsafe fn fill_by_hook(buffer: *mut u8, length: usize) -> Option<isize> {
    if length == 0 || buffer.is_null() {
        return None;
    }
    let filled = length.min(RANDOM_BYTES_MAX);
    // Hooks must get initialised bytes.
    // SAFETY: the caller lets us write there.
    unsafe { buffer.write_bytes(0, filled) };
    // SAFETY: the bytes were just written, and belong to the caller alone until we return.
    let bytes = unsafe { slice::from_raw_parts_mut(buffer, filled) };
    hooks::fill_random(bytes).then_some(filled.cast_signed())
}

/// # Safety
///
/// The rules of getrandom(2) apply: `buffer` must be writable for `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, flags: c_uint) -> isize {
    static REAL: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
    type Real = unsafe extern "C" fn(*mut u8, usize, c_uint) -> isize;
    // SAFETY: the caller lets us write there.
    if let Some(filled) = unsafe { fill_by_hook(buffer, length) } {
        return filled;
    }
    let Some(real) = find_real(&REAL, c"getrandom") else { return -1 };
    // SAFETY: the C library's function of this name has this signature.
    let real = unsafe { transmute::<*mut c_void, Real>(real) };
    // SAFETY: the caller keeps the conditions of getrandom(2).
    unsafe { real(buffer, length, flags) }
}

/// # Safety
///
/// The rules of getentropy(3) apply: `buffer` must be writable for `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn getentropy(buffer: *mut u8, length: usize) -> c_int {
    if length > ENTROPY_BYTES_MAX {
        // SAFETY: the C library gives each thread its own errno.
        unsafe { __errno_location().write(EIO) };
        return -1;
    }
    // SAFETY: the caller lets us write there.
    if unsafe { fill(buffer, length) } { 0 } else { -1 }
}

/// # Safety
///
/// The rules of arc4random(3) apply: `buffer` must be writable for `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn arc4random_buf(buffer: *mut u8, length: usize) {
    // SAFETY: the caller lets us write there.
    if !unsafe { fill(buffer, length) } {
        // The function cannot return an error, and must not return predictable bytes.
        process::abort();
    }
}

#[unsafe(no_mangle)]
extern "C" fn arc4random() -> u32 {
    let mut bytes = [0; 4];
    // SAFETY: the array has this length.
    unsafe { arc4random_buf(bytes.as_mut_ptr(), bytes.len()) };
    u32::from_ne_bytes(bytes)
}

/// Scales 64 random bits to the bound, with a bias below 2^-32. Rejection sampling would not end if a hook repeats its
/// bytes.
#[unsafe(no_mangle)]
extern "C" fn arc4random_uniform(bound: u32) -> u32 {
    let mut bytes = [0; 8];
    // SAFETY: the array has this length.
    unsafe { arc4random_buf(bytes.as_mut_ptr(), bytes.len()) };
    let scaled = (u128::from(u64::from_ne_bytes(bytes)) * u128::from(bound)) >> 64;
    u32::try_from(scaled).expect("a fraction of a u32 must fit a u32")
}

/// Fills the whole buffer, by the system call that the C library would make. If that fails, returns `false` and leaves
/// the cause in errno.
///
/// # Safety
///
/// `buffer` must be null, or writable for `length` bytes.
unsafe fn fill(buffer: *mut u8, length: usize) -> bool {
    let mut filled = 0;
    while filled < length {
        let (rest, rest_bytes) = (buffer.wrapping_add(filled), length - filled);
        let arguments = [rest.expose_provenance() as u64, rest_bytes as u64, 0, 0, 0, 0];
        // SAFETY: the rest of the buffer is writable, as getrandom(2) requires.
        let result = match unsafe { hooked_system_call(SYS_GETRANDOM, arguments) } {
            Some(result) => usize::try_from(result),
            // SAFETY: as above.
            None => usize::try_from(unsafe { getrandom(rest, rest_bytes, 0) }),
        };
        match result {
            Ok(count) => filled += count,
            Err(_) if io::Error::last_os_error().kind() == io::ErrorKind::Interrupted => {}
            Err(_) => return false,
        }
    }
    true
}

/// # Safety
///
/// The rules of clock_gettime(2) apply: `shown` must be writable.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: c_int, shown: *mut Timespec) -> c_int {
    static REAL: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
    type Real = unsafe extern "C" fn(c_int, *mut Timespec) -> c_int;
    if let Some(nanos) = hooks::read_clock(clock) {
        let (seconds, nanos) = split(nanos);
        // SAFETY: the caller lets us write there.
        unsafe { shown.write(Timespec { seconds, nanos }) };
        return 0;
    }
    let Some(real) = find_real(&REAL, c"clock_gettime") else { return -1 };
    // SAFETY: the C library's function of this name has this signature.
    let real = unsafe { transmute::<*mut c_void, Real>(real) };
    // SAFETY: the caller keeps the conditions of clock_gettime(2).
    unsafe { real(clock, shown) }
}

/// # Safety
///
/// The rules of gettimeofday(2) apply: `shown` must be writable, or null; `zone` writable, or null.
#[unsafe(no_mangle)]
unsafe extern "C" fn gettimeofday(shown: *mut Timeval, zone: *mut c_void) -> c_int {
    static REAL: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
    type Real = unsafe extern "C" fn(*mut Timeval, *mut c_void) -> c_int;
    if let Some(nanos) = hooks::read_clock(CLOCK_REALTIME) {
        let (seconds, nanos) = split(nanos);
        if !shown.is_null() {
            // SAFETY: the caller lets us write there, as it is not null.
            unsafe { shown.write(Timeval { seconds, micros: nanos / 1000 }) };
        }
        return 0;
    }
    let Some(real) = find_real(&REAL, c"gettimeofday") else { return -1 };
    // SAFETY: the C library's function of this name has this signature.
    let real = unsafe { transmute::<*mut c_void, Real>(real) };
    // SAFETY: the caller keeps the conditions of gettimeofday(2).
    unsafe { real(shown, zone) }
}

/// # Safety
///
/// The rules of time(2) apply: `shown` must be writable, or null.
#[unsafe(no_mangle)]
unsafe extern "C" fn time(shown: *mut i64) -> i64 {
    static REAL: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
    type Real = unsafe extern "C" fn(*mut i64) -> i64;
    if let Some(nanos) = hooks::read_clock(CLOCK_REALTIME) {
        let (seconds, _) = split(nanos);
        if !shown.is_null() {
            // SAFETY: the caller lets us write there, as it is not null.
            unsafe { shown.write(seconds) };
        }
        return seconds;
    }
    let Some(real) = find_real(&REAL, c"time") else { return -1 };
    // SAFETY: the C library's function of this name has this signature.
    let real = unsafe { transmute::<*mut c_void, Real>(real) };
    // SAFETY: the caller keeps the conditions of time(2).
    unsafe { real(shown) }
}

/// # Safety
///
/// The rules of pthread_create(3) apply.
#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    thread: *mut c_ulong,
    attributes: *const c_void,
    start: StartRoutine,
    argument: *mut c_void,
) -> c_int {
    let new = NewThread { thread, attributes, start, argument };
    // SAFETY: the caller of pthread_create guaranteed that they fit, and no hook has created the thread.
    hooks::create_thread(&new).unwrap_or_else(|| unsafe { new.create(start, argument) })
}

/// Whole seconds, and the nanoseconds beyond them.
fn split(nanos: i64) -> (i64, i64) {
    (nanos.div_euclid(NANOS_PER_SECOND), nanos.rem_euclid(NANOS_PER_SECOND))
}

/// The C library's own function of this name, looked up once.
fn find_real(known: &AtomicPtr<c_void>, name: &CStr) -> Option<*mut c_void> {
    let found = known.load(Ordering::Relaxed);
    if !found.is_null() {
        return Some(found);
    }
    // SAFETY: `name` ends with a zero byte, and RTLD_NEXT is a handle that dlsym knows.
    let found = unsafe { dlsym(RTLD_NEXT, name.as_ptr()) };
    known.store(found, Ordering::Relaxed);
    (!found.is_null()).then_some(found)
}

unsafe extern "C" {
    fn dlsym(handle: *mut c_void, symbol: *const c_char) -> *mut c_void;
    safe fn __errno_location() -> *mut c_int;
}

/// Finds the symbol in the libraries after the program, so in the C library.
const RTLD_NEXT: *mut c_void = ptr::without_provenance_mut(usize::MAX);
const EAGAIN: c_int = 11;
const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// The number of getrandom(2). Newer architectures share the last one.
const SYS_GETRANDOM: c_long = if cfg!(target_arch = "x86_64") {
    318
} else if cfg!(target_arch = "powerpc64") {
    359
} else if cfg!(target_arch = "s390x") {
    349
} else if cfg!(target_arch = "sparc64") {
    347
} else if cfg!(any(target_arch = "mips64", target_arch = "mips64r6")) {
    5313
} else {
    278
};
/// Linux fills at most this many bytes per call.
const RANDOM_BYTES_MAX: usize = 33_554_431;
const ENTROPY_BYTES_MAX: usize = 256;
const EIO: c_int = 5;

#[cfg(test)]
mod tests;
