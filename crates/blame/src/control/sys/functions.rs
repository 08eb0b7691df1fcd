//! The replacements for functions of the C library. The originals are overwritten, so these make their own system calls.
//!
//! Each replacement has the signature and the preconditions that the Linux manual gives for its original.

use std::arch::asm;
use std::ffi::{CStr, c_char, c_int, c_long, c_uint, c_void};
use std::hint::black_box;
use std::mem::MaybeUninit;
use std::{ptr, slice};

use crate::control::sys::offset_of;
use crate::control::values;

/// The name of each function, the code before its jump, and the address of its replacement.
pub(super) fn replacements() -> [(&'static CStr, &'static [u8], usize); 14] {
    let plain = |name, replacement: *const ()| (name, &[][..], replacement.addr());
    [
        plain(c"getrandom", getrandom as *const ()),
        plain(c"getentropy", getentropy as *const ()),
        plain(c"arc4random_buf", getentropy as *const ()),
        plain(c"arc4random", arc4random as *const ()),
        plain(c"read", read as *const ()),
        plain(c"syscall", syscall as *const ()),
        plain(c"clock_gettime", clock_gettime as *const ()),
        plain(c"gettimeofday", gettimeofday as *const ()),
        plain(c"time", time as *const ()),
        plain(c"getenv", getenv as *const ()),
        plain(c"sched_getaffinity", sched_getaffinity as *const ()),
        plain(c"opendir", opendir as *const ()),
        plain(c"getdents64", getdents64 as *const ()),
        (c"getpid", &PASS_RETURN_ADDRESS, (getpid as *const ()).addr()),
    ]
}

pub(in crate::control) fn real_process_id() -> i32 {
    // SAFETY: getpid(2) has no arguments.
    narrow(unsafe { system_call(libc::SYS_getpid, [0; 6]) })
}

/// The real reading of `clock` in nanoseconds. If there is no such clock, it sets errno.
pub(in crate::control) fn real_clock(clock: c_int) -> Option<i64> {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the structure is writable.
    let result =
        unsafe { system_call(libc::SYS_clock_gettime, [clock.into(), word(&raw mut time), 0, 0, 0, 0]) };
    (result == 0).then(|| time.tv_sec * NANOS_PER_SECOND + time.tv_nsec)
}

unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, flags: c_uint) -> c_long {
    let count = c_long::try_from(length).unwrap_or(c_long::MAX);
    if !buffer.is_null() && length > 0 {
        // SAFETY: the caller's buffer is writable for this length.
        unsafe { buffer.write_bytes(0, length) };
        // SAFETY: as above, and it is now initialized.
        if values::fill_random(unsafe { slice::from_raw_parts_mut(buffer, length) }).is_some() {
            return count;
        }
    }
    // SAFETY: these are the caller's arguments.
    unsafe { system_call(libc::SYS_getrandom, [word(buffer), count, flags.into(), 0, 0, 0]) }
}

unsafe extern "C" fn getentropy(buffer: *mut u8, length: usize) -> c_int {
    // SAFETY: these are the caller's arguments.
    narrow(unsafe { getrandom(buffer, length, 0) }.min(0))
}

extern "C" fn arc4random() -> u32 {
    let mut bytes = [0; 4];
    // SAFETY: the array has this length.
    unsafe { getrandom(bytes.as_mut_ptr(), bytes.len(), 0) };
    u32::from_ne_bytes(bytes)
}

unsafe extern "C" fn read(descriptor: c_int, buffer: *mut u8, length: c_long) -> c_long {
    let mut status = MaybeUninit::<libc::stat>::zeroed();
    // SAFETY: the structure is writable.
    unsafe { system_call(libc::SYS_fstat, [descriptor.into(), word(status.as_mut_ptr()), 0, 0, 0, 0]) };
    // SAFETY: all bytes are initialized, and the structure has only numbers.
    let status = unsafe { status.assume_init() };
    if status.st_mode & libc::S_IFMT == libc::S_IFCHR && RANDOM_DEVICES.contains(&status.st_rdev) {
        // SAFETY: these are the caller's arguments.
        return unsafe { getrandom(buffer, usize::try_from(length).unwrap_or(0), 0) };
    }
    // SAFETY: these are the caller's arguments.
    unsafe { system_call(libc::SYS_read, [descriptor.into(), word(buffer), length, 0, 0, 0]) }
}

/// The last argument is on the stack, where it can be read even if the caller did not pass it.
unsafe extern "C" fn syscall(
    number: c_long,
    first: c_long,
    second: c_long,
    third: c_long,
    fourth: c_long,
    fifth: c_long,
    sixth: c_long,
) -> c_long {
    let mut arguments = [first, second, third, fourth, fifth, sixth];
    let deadline;
    if number == libc::SYS_getrandom {
        // SAFETY: these are the caller's arguments.
        return unsafe {
            getrandom(pointer(first), usize::try_from(second).unwrap_or(0), narrow(third).cast_unsigned())
        };
    }
    let operation = narrow(second) & !libc::FUTEX_PRIVATE_FLAG;
    if number == libc::SYS_futex && operation == libc::FUTEX_WAIT_BITSET && fourth != 0 {
        // SAFETY: this operation takes a deadline on the monotonic clock there.
        let asked = unsafe { pointer::<libc::timespec>(fourth).read() };
        let moved = timespec(asked.tv_nsec + values::lag_nanos());
        deadline = libc::timespec { tv_sec: asked.tv_sec.saturating_add(moved.tv_sec).max(0), ..moved };
        arguments[3] = word(&raw const deadline);
    }
    // SAFETY: these are the caller's arguments, and the new deadline lives until the call returns.
    unsafe { system_call(number, arguments) }
}

unsafe extern "C" fn clock_gettime(clock: c_int, shown: *mut libc::timespec) -> c_int {
    let Some(time) = read_clock(clock) else { return -1 };
    // SAFETY: the caller's structure is writable.
    unsafe { shown.write(time) };
    0
}

unsafe extern "C" fn gettimeofday(shown: *mut libc::timeval, _zone: *mut c_void) -> c_int {
    if let Some(time) = read_clock(libc::CLOCK_REALTIME).filter(|_| !shown.is_null()) {
        // SAFETY: the caller's structure is writable.
        unsafe { shown.write(libc::timeval { tv_sec: time.tv_sec, tv_usec: time.tv_nsec / 1000 }) };
    }
    0
}

unsafe extern "C" fn time(shown: *mut i64) -> i64 {
    let seconds = read_clock(libc::CLOCK_REALTIME).map_or(-1, |time| time.tv_sec);
    if !shown.is_null() {
        // SAFETY: the caller's number is writable.
        unsafe { shown.write(seconds) };
    }
    seconds
}

fn read_clock(clock: c_int) -> Option<libc::timespec> {
    let real = real_clock(clock)?;
    Some(timespec(values::read_clock(clock, real).unwrap_or(real)))
}

unsafe extern "C" fn getenv(name: *const c_char) -> *const c_char {
    // SAFETY: the caller's name ends with a zero byte.
    let name = unsafe { CStr::from_ptr(name) };
    if let Some(value) = name.to_str().ok().and_then(values::read_variable) {
        return value.map_or(ptr::null(), CStr::as_ptr);
    }
    // SAFETY: a caller of getenv(3) guarantees that no thread changes the environment.
    let mut entry = unsafe { environ };
    // SAFETY: `entry` is null, or in an array that ends with a null pointer.
    while let Some(text) = unsafe { entry.as_ref() }.filter(|text| !text.is_null()) {
        // SAFETY: each entry ends with a zero byte.
        let text = unsafe { CStr::from_ptr(*text) }.to_bytes_with_nul();
        if let Some([b'=', value @ ..]) = text.strip_prefix(name.to_bytes()) {
            return value.as_ptr().cast();
        }
        entry = entry.wrapping_add(1);
    }
    ptr::null()
}

unsafe extern "C" fn sched_getaffinity(process: c_int, length: usize, set: *mut u8) -> c_int {
    // SAFETY: the caller's set is writable for this length.
    unsafe { set.write_bytes(0, length) };
    let arguments = [process.into(), c_long::try_from(length).unwrap_or(0), word(set), 0, 0, 0];
    // SAFETY: these are the caller's arguments.
    if unsafe { system_call(libc::SYS_sched_getaffinity, arguments) } < 0 {
        return -1;
    }
    // SAFETY: the set is initialized, and belongs to the caller until we return.
    let set = unsafe { slice::from_raw_parts_mut(set, length) };
    if let Some(count) = values::count_cpus(set.iter().map(|byte| byte.count_ones() as usize).sum()) {
        set.fill(0);
        (0..count.min(8 * length)).for_each(|cpu| set[cpu / 8] |= 1 << (cpu % 8));
    }
    0
}

unsafe extern "C" fn opendir(path: *const c_char) -> *mut libc::DIR {
    // SAFETY: the caller's path ends with a zero byte.
    let descriptor = unsafe { libc::open(path, libc::O_RDONLY | libc::O_DIRECTORY | libc::O_CLOEXEC) };
    if descriptor < 0 {
        return ptr::null_mut();
    }
    values::handle_open_directory(descriptor);
    // SAFETY: the descriptor is open, and the stream becomes its only owner.
    unsafe { libc::fdopendir(descriptor) }
}

unsafe extern "C" fn getdents64(descriptor: c_int, buffer: *mut u8, length: c_long) -> c_long {
    // SAFETY: the caller's buffer is writable. The kernel skips the padding of each record.
    unsafe { buffer.write_bytes(0, usize::try_from(length).unwrap_or(0)) };
    // SAFETY: these are the caller's arguments.
    let result =
        unsafe { system_call(libc::SYS_getdents64, [descriptor.into(), word(buffer), length, 0, 0, 0]) };
    if let Ok(filled @ 1..) = usize::try_from(result) {
        // SAFETY: the bytes are initialized, and belong to the caller until we return.
        values::order_entries(descriptor, unsafe { slice::from_raw_parts_mut(buffer, filled) });
    }
    result
}

/// The C library itself needs the real id to send a signal to a thread.
extern "C" fn getpid(return_address: usize) -> c_int {
    offset_of(return_address).and_then(|_| values::process_id()).unwrap_or_else(real_process_id)
}

/// The replacement for `Storage::get_or_init` of a thread-local generator. `initialize` is its `get_or_init_slow`.
///
/// Both are private to the standard library. They take the storage, an optional first value, and a function without a
/// size. Storage of zeros is uninitialized. If a later compiler changes that, experiments fail, and so do our tests.
pub(super) unsafe extern "C-unwind" fn access_generator(
    shared: *mut u8,
    first_value: *mut u8,
    initialize: unsafe extern "C-unwind" fn(*mut u8, *mut u8) -> *const u8,
) -> *const u8 {
    let private = values::private_generator(shared.addr(), || create_storage(shared.addr()));
    // SAFETY: the storage is the caller's, or it is as large and as aligned, is never freed, and serves only this thread.
    // `black_box` prevents a tail call, because this frame marks the generator as private.
    black_box(unsafe { initialize(private.map_or(shared, ptr::with_exposed_provenance_mut), first_value) })
}

/// Maps zeros that can replace the thread-local variable at `shared`, and returns their address.
fn create_storage(shared: usize) -> Option<usize> {
    let thread_pointer: usize;
    // SAFETY: the ABI stores the thread pointer at this address.
    unsafe { asm!("mov {}, fs:0", out(reg) thread_pointer, options(nostack, readonly, preserves_flags)) };
    // The variables of the executable end at the thread pointer.
    let length = thread_pointer.checked_sub(shared).filter(|length| *length < STORAGE_BYTES_MAX)?;
    let padding = shared % PAGE_BYTES;
    let (access, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    // SAFETY: a new mapping affects no other memory.
    let start = unsafe { libc::mmap(ptr::null_mut(), padding + length, access, flags, -1, 0) };
    (start != libc::MAP_FAILED).then(|| start.expose_provenance() + padding)
}

/// Makes a system call. After an error, it sets errno and returns -1.
///
/// # Safety
///
/// The arguments must be valid for the call.
unsafe fn system_call(number: c_long, arguments: [c_long; 6]) -> c_long {
    let result: c_long;
    // SAFETY: the caller guarantees the arguments, and the kernel changes only the listed registers.
    unsafe {
        asm!(
            "syscall",
            inlateout("rax") number => result,
            in("rdi") arguments[0], in("rsi") arguments[1], in("rdx") arguments[2],
            in("r10") arguments[3], in("r8") arguments[4], in("r9") arguments[5],
            lateout("rcx") _, lateout("r11") _,
            options(nostack),
        );
    }
    if !(-4095..0).contains(&result) {
        return result;
    }
    // SAFETY: the function has no precondition.
    let errno = unsafe { libc::__errno_location() };
    // SAFETY: each thread has its own errno.
    unsafe { errno.write(narrow(-result)) };
    -1
}

fn timespec(nanos: i64) -> libc::timespec {
    libc::timespec { tv_sec: nanos.div_euclid(NANOS_PER_SECOND), tv_nsec: nanos.rem_euclid(NANOS_PER_SECOND) }
}

fn word<T>(pointer: *const T) -> c_long {
    (pointer.expose_provenance() as u64).cast_signed()
}

#[expect(clippy::cast_possible_truncation, reason = "addresses have 64 bits on this platform")]
fn pointer<T>(word: c_long) -> *mut T {
    ptr::with_exposed_provenance_mut(word.cast_unsigned() as usize)
}

#[expect(clippy::cast_possible_truncation, reason = "an `int` has only the lower half of its register")]
fn narrow(word: c_long) -> c_int {
    word as c_int
}

unsafe extern "C" {
    static mut environ: *const *const c_char;
}

/// `mov rdi, [rsp]`, which makes the return address the first argument.
const PASS_RETURN_ADDRESS: [u8; 4] = [0x48, 0x8b, 0x3c, 0x24];
/// `/dev/random` and `/dev/urandom`.
const RANDOM_DEVICES: [libc::dev_t; 2] = [libc::makedev(1, 8), libc::makedev(1, 9)];
const NANOS_PER_SECOND: i64 = 1_000_000_000;
const PAGE_BYTES: usize = 4096;
const STORAGE_BYTES_MAX: usize = 1 << 24;
