//! Starts an experiment before `main`, overwrites functions with jumps, and walks stacks.

mod functions;

use std::collections::BTreeSet;
use std::ffi::{CStr, OsStr, c_char, c_int, c_void};
use std::fs::File;
use std::hint::black_box;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::ptr;

use crate::control::Control;
pub(super) use crate::control::sys::functions::{real_clock, real_process_id};
use crate::plan::{DIRECTORY_KEY, Generator};

/// Turns off the randomization of addresses in the process of `command`. A sandbox may refuse that.
pub(crate) fn fix_addresses(command: &mut Command) {
    let fix = || {
        // SAFETY: personality(2) takes only a number.
        unsafe { libc::personality(libc::ADDR_NO_RANDOMIZE as libc::c_ulong) };
        Ok(())
    };
    // SAFETY: the closure makes one system call, and neither allocates nor locks.
    unsafe { command.pre_exec(fix) };
}

/// The C library calls this before `main`, so the process has one thread, and the program has obtained no value yet.
#[used]
#[unsafe(link_section = ".init_array")]
static START: extern "C" fn() = start;

extern "C" fn start() {
    // SAFETY: the name ends with a zero byte.
    let value = unsafe { secure_getenv(DIRECTORY_KEY.as_ptr()) };
    if value.is_null() {
        return;
    }
    // SAFETY: a value in the environment ends with a zero byte.
    let directory = PathBuf::from(OsStr::from_bytes(unsafe { CStr::from_ptr(value) }.to_bytes()));
    // SAFETY: no other thread exists yet. Without the variable, the program's children are no experiments.
    unsafe { libc::unsetenv(DIRECTORY_KEY.as_ptr()) };
    if let Err(error) = Control::start(&directory) {
        eprintln!("cannot control the sources of nondeterminism: {error}");
        std::process::exit(1);
    }
}

/// Redirects the functions of the C library, and the accesses to `generators`. The process must have one thread.
pub(super) fn replace_functions(generators: &BTreeSet<Generator>) -> io::Result<()> {
    // This file can write to read-only pages, as a debugger does.
    let memory = File::options().write(true).open("/proc/self/mem")?;
    let jump = |from: usize, prefix: &[u8], to: usize| {
        let code = [prefix, &MOVE_TO_RAX, &to.to_le_bytes(), &JUMP_TO_RAX].concat();
        memory.write_all_at(&code, from as u64)
    };
    // SAFETY: the name ends with a zero byte, and this flag loads nothing.
    let library = unsafe { libc::dlopen(c"libc.so.6".as_ptr(), libc::RTLD_NOW | libc::RTLD_NOLOAD) };
    if library.is_null() {
        return Err(io::Error::other("the program is linked statically"));
    }
    for (name, prefix, replacement) in functions::replacements() {
        // SAFETY: the handle is open, and the name ends with a zero byte.
        let address = unsafe { libc::dlsym(library, name.as_ptr()) }.addr();
        // Older libraries lack some functions. The next function after an aligned one is at least 16 bytes away.
        if address != 0 && address.is_multiple_of(16) {
            jump(address, prefix, replacement)?;
        }
    }
    for Generator { access, initialize } in generators {
        let prefix = [&MOVE_TO_RDX[..], &(executable().start + initialize).to_le_bytes()].concat();
        jump(executable().start + access, &prefix, (functions::access_generator as *const ()).addr())?;
    }
    Ok(())
}

/// Calls `run`. [`stack`] omits this function and its callers.
#[inline(never)]
pub(super) fn as_outermost_frame(run: &mut dyn FnMut()) {
    run();
    // This prevents a tail call, which would remove the frame.
    black_box(());
}

/// The return addresses on the current stack that are in the executable, as offsets in it. The innermost one is first.
pub(super) fn stack() -> Vec<usize> {
    extern "C" fn visit(frame: *mut c_void, offsets: &mut Vec<usize>) -> c_int {
        // SAFETY: the unwinder passes a valid frame.
        if unsafe { _Unwind_GetRegionStart(frame) } == (as_outermost_frame as *const ()).addr() {
            return UNWIND_STOP;
        }
        // SAFETY: as above.
        offsets.extend(offset_of(unsafe { _Unwind_GetIP(frame) }));
        UNWIND_CONTINUE
    }
    let mut offsets = Vec::with_capacity(64);
    // SAFETY: the unwinder only passes the reference on, during this call.
    unsafe { _Unwind_Backtrace(visit, &mut offsets) };
    offsets
}

/// The offset of `address` in the executable, if it is in its code.
pub(super) fn offset_of(address: usize) -> Option<usize> {
    executable().contains(&address).then(|| address - executable().start)
}

/// The offset of the function that contains the return address at `offset`.
pub(super) fn function_at(offset: usize) -> Option<usize> {
    // SAFETY: the function only looks the address up in the tables of the unwinder.
    offset_of(
        unsafe { _Unwind_FindEnclosingFunction(ptr::without_provenance(executable().start + offset)) }.addr(),
    )
}

/// The addresses from the start of the executable to the end of its code.
fn executable() -> std::ops::Range<usize> {
    (&raw const __ehdr_start).addr()..(&raw const etext).addr()
}

unsafe extern "C" {
    // The linker defines these two.
    static __ehdr_start: u8;
    static etext: u8;
    fn secure_getenv(name: *const c_char) -> *const c_char;
    #[expect(improper_ctypes, reason = "the unwinder does not look at the vector")]
    fn _Unwind_Backtrace(
        visit: extern "C" fn(*mut c_void, &mut Vec<usize>) -> c_int,
        offsets: &mut Vec<usize>,
    ) -> c_int;
    fn _Unwind_GetIP(frame: *mut c_void) -> usize;
    fn _Unwind_GetRegionStart(frame: *mut c_void) -> usize;
    fn _Unwind_FindEnclosingFunction(address: *const c_void) -> *const c_void;
}

const UNWIND_CONTINUE: c_int = 0;
const UNWIND_STOP: c_int = 4;
/// Instructions of x86-64. An operand of 64 bits follows each move.
const MOVE_TO_RAX: [u8; 2] = [0x48, 0xb8];
const MOVE_TO_RDX: [u8; 2] = [0x48, 0xba];
const JUMP_TO_RAX: [u8; 2] = [0xff, 0xe0];
