//! What safe Rust does not offer. Calls go by their numbers, so that a test reaches each entry of the table.

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::ptr;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// Makes a system call, such as `call!(SYS_mkdir, c"shelf", 0o755)`. Missing arguments are 0.
macro_rules! call {
    ($number:ident $(, $argument:expr)*) => {
        crate::raw::syscall(libc::$number, &[$(crate::raw::Register::value($argument)),*])
    };
}
pub(crate) use call;

/// The tests pass only addresses that are valid for their calls.
pub(crate) fn syscall(number: i64, given: &[i64]) -> io::Result<i64> {
    let mut all = [0; 6];
    all[..given.len()].copy_from_slice(given);
    // SAFETY: see above.
    match unsafe { libc::syscall(number, all[0], all[1], all[2], all[3], all[4], all[5]) } {
        -1 => Err(io::Error::last_os_error()),
        result => Ok(result),
    }
}

/// Takes the descriptor that a call has returned.
pub(crate) fn owned<T: From<OwnedFd>>(descriptor: io::Result<i64>) -> T {
    // SAFETY: the descriptor is new.
    unsafe { OwnedFd::from_raw_fd(descriptor.unwrap().try_into().unwrap()) }.into()
}

/// The byte at an address that mmap(2) has returned, or after it.
pub(crate) fn peek(address: i64) -> u8 {
    // SAFETY: the test has mapped it.
    unsafe { ptr::with_exposed_provenance::<u8>(address.try_into().unwrap()).read_volatile() }
}

pub(crate) fn poke(address: i64, byte: u8) {
    // SAFETY: the test has mapped it for writing.
    unsafe { ptr::with_exposed_provenance_mut::<u8>(address.try_into().unwrap()).write_volatile(byte) }
}

pub(crate) fn fd(file: &impl AsRawFd) -> i32 {
    file.as_raw_fd()
}

/// A `struct iovec` for a buffer that the call reads.
pub(crate) fn input(bytes: &[u8]) -> [i64; 2] {
    [bytes.value(), bytes.len().value()]
}

/// A `struct iovec` for a buffer that the call fills.
pub(crate) fn output(bytes: &mut [u8]) -> [i64; 2] {
    [(&mut *bytes).value(), bytes.len().value()]
}

/// Creates a file with these bytes, for reading and writing.
pub(crate) fn file_with(name: &str, bytes: &[u8]) -> File {
    std::fs::write(name, bytes).unwrap();
    File::options().read(true).write(true).open(name).unwrap()
}

pub(crate) trait Register {
    fn value(self) -> i64;
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl Register for $type {
            fn value(self) -> i64 {
                i128::try_from(self).unwrap().try_into().unwrap()
            }
        }
    )*};
}
numbers!(i32, u32, i64, u64, usize);

impl<T: ?Sized> Register for &T {
    fn value(self) -> i64 {
        ptr::from_ref(self).expose_provenance().value()
    }
}

impl<T: ?Sized> Register for &mut T {
    fn value(self) -> i64 {
        ptr::from_mut(self).expose_provenance().value()
    }
}

/// The id of the process that last ran this binary's static constructor.
pub(crate) static CONSTRUCTED_IN: AtomicU32 = AtomicU32::new(0);

#[used]
#[unsafe(link_section = ".init_array")]
static CONSTRUCTOR: extern "C" fn() = {
    extern "C" fn construct() {
        CONSTRUCTED_IN.store(std::process::id(), Ordering::Relaxed);
    }
    construct
};

/// Adds 1 without leaving the count in a register or on the stack. No other thread may use it meanwhile.
pub(crate) fn increment(count: &AtomicU64) {
    // SAFETY: the address is that of a mutable `u64`.
    unsafe { std::arch::asm!("inc qword ptr [{}]", in(reg) count.as_ptr(), options(nostack)) };
}

/// Whether the C library's own heap returns memory to the system when its last blocks are freed.
pub(crate) fn libc_heap_shrinks() -> bool {
    unsafe extern "C" {
        safe fn __libc_malloc(bytes: usize) -> *mut libc::c_void;
    }
    // SAFETY: mallinfo(3) has no conditions.
    let heap_bytes = || unsafe { libc::mallinfo() }.arena;
    // SAFETY: each block comes from malloc(3). It grows in the kernel, where the heap may make system calls.
    let blocks = [(); 8].map(|()| __libc_malloc(1)).map(|block| unsafe { libc::realloc(block, 100_000) });
    let before = heap_bytes();
    for block in blocks {
        // SAFETY: the block is not used again.
        unsafe { libc::free(block) };
    }
    heap_bytes() < before
}

/// Reads at a bad address. A handler of the fault skips the instruction, and makes the address plus 1 its result.
pub(crate) fn read_with_recovery(address: u64) -> u64 {
    extern "C" fn recover(_: i32, info: &libc::siginfo_t, context: &mut libc::ucontext_t) {
        let [result, next] = [libc::REG_RAX, libc::REG_RIP].map(|name| usize::try_from(name).unwrap());
        // SAFETY: a fault has an address.
        context.uc_mcontext.gregs[result] = unsafe { info.si_addr() }.addr().value() + 1;
        context.uc_mcontext.gregs[next] += 3;
    }
    // SAFETY: in this structure, zeros are an empty mask.
    let mut action = unsafe { std::mem::zeroed::<libc::sigaction>() };
    (action.sa_sigaction, action.sa_flags) =
        (recover as *const () as usize, libc::SA_SIGINFO | libc::SA_ONSTACK);
    // SAFETY: the handler fits the flags.
    assert_eq!(unsafe { libc::sigaction(libc::SIGSEGV, &raw const action, ptr::null_mut()) }, 0);
    let mut result = address;
    // SAFETY: the instruction has three bytes, which the handler skips.
    unsafe { std::arch::asm!("mov rax, [rax]", inout("rax") result, options(nostack)) };
    result
}

/// Waits for a flag in a loop that writes to memory, and that no scan takes for a spin loop.
pub(crate) fn spin_until(flag: &AtomicU32) {
    // SAFETY: the address is that of a `u32`, and the stack is restored.
    unsafe {
        std::arch::asm!("2: push {0}", "pop {0}", "bt dword ptr [{0}], 0", "jnc 2b", in(reg) flag.as_ptr());
    };
}

pub(crate) fn time_stamp() -> u64 {
    // SAFETY: each x86-64 has the instruction.
    unsafe { std::arch::x86_64::_rdtsc() }
}

/// The name, the IPv4 address and the netmask of each interface.
pub(crate) fn interfaces() -> Vec<(String, Ipv4Addr, Ipv4Addr)> {
    let (mut next, mut all) = (ptr::null_mut(), Vec::new());
    // SAFETY: the function writes a list, which is never freed.
    assert_eq!(unsafe { libc::getifaddrs(&raw mut next) }, 0);
    // SAFETY: each pointer of the list is null or valid.
    while let Some(entry) = unsafe { next.as_ref() } {
        let v4 = |address: *mut libc::sockaddr| {
            // SAFETY: as above.
            let address =
                unsafe { address.as_ref() }.filter(|it| i32::from(it.sa_family) == libc::AF_INET)?;
            Some(Ipv4Addr::from([2, 3, 4, 5].map(|index| address.sa_data[index].cast_unsigned())))
        };
        // SAFETY: each entry has a name.
        let name = unsafe { CStr::from_ptr(entry.ifa_name) }.to_string_lossy().into_owned();
        all.extend(
            v4(entry.ifa_addr).zip(v4(entry.ifa_netmask)).map(|(address, mask)| (name, address, mask)),
        );
        next = entry.ifa_next;
    }
    all
}

/// The function of the C library, whose locks are free in the child.
pub(crate) fn fork() -> i32 {
    // SAFETY: the children of the tests use no lock that another thread of theirs may hold.
    unsafe { libc::fork() }
}

/// Starts a child by the call with this number. It exits with code 9, and touches no memory.
pub(crate) fn fork_and_exit(mut number: i64) -> i64 {
    // SAFETY: only the parent continues after this code.
    unsafe {
        std::arch::asm!(
            "syscall; test rax, rax; jnz 2f; mov eax, {exit}; syscall; 2:",
            exit = const libc::SYS_exit,
            inout("rax") number, in("rdi") 9, out("rcx") _, out("r11") _,
        );
    }
    number
}

/// Installs a handler that does nothing, with these flags of sigaction(2).
pub(crate) fn set_handler(signal: i32, flags: i32) {
    extern "C" fn handle(_: i32) {}
    // SAFETY: in this structure, zeros are an empty mask.
    let mut action = unsafe { std::mem::zeroed::<libc::sigaction>() };
    action.sa_sigaction = handle as *const () as usize;
    action.sa_flags = flags;
    // SAFETY: the handler uses no argument.
    assert_eq!(unsafe { libc::sigaction(signal, &raw const action, ptr::null_mut()) }, 0);
}
