//! Turns the functions of the machine's vDSO into system calls, which the kernel of a node answers.
//!
//! The dynamic linker lists the vDSO as a library. So dlopen(3) and dl_iterate_phdr(3) find it without the auxiliary
//! vector.

use std::arch::naked_asm;
use std::ffi::{CStr, c_void};
use std::ptr;

use crate::linux::sys::registers::PAGE_BYTES;

/// Makes each function of the vDSO that reads the machine jump to its system call. Returns the vDSO's new address.
///
/// # Safety
///
/// The process has one thread.
pub(in crate::linux::sys) unsafe fn redirect() -> Option<usize> {
    // SAFETY: the name ends with a zero byte, and the flags load nothing.
    let library = unsafe { libc::dlopen(c"linux-vdso.so.1".as_ptr(), libc::RTLD_LAZY | libc::RTLD_NOLOAD) };
    if library.is_null() {
        return None;
    }
    // A handle of glibc is a `struct link_map`, which begins with the address of the object.
    let load_address = library.cast::<usize>();
    // SAFETY: as above.
    let start = ptr::with_exposed_provenance_mut::<c_void>(unsafe { load_address.read() });
    // SAFETY: the vDSO is a whole ELF file, which is linked at address 0.
    let header = unsafe { start.cast::<libc::Elf64_Ehdr>().read() };
    // The file ends with its section headers. Linux refuses to change a part of the mapping.
    let bytes = header.e_shoff as usize + usize::from(header.e_shnum) * usize::from(header.e_shentsize);
    let bytes = bytes.next_multiple_of(PAGE_BYTES);
    let writable = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;
    // SAFETY: the pages are code, and stay executable.
    let code = if unsafe { libc::mprotect(start, bytes, writable) } == 0 {
        start
    } else {
        // The kernel has sealed the vDSO, see mseal(2). The linker gets a copy instead.
        // SAFETY: the call maps new memory.
        let copy = unsafe {
            libc::mmap(ptr::null_mut(), bytes, writable, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS, -1, 0)
        };
        assert!(copy != libc::MAP_FAILED, "cannot copy the vDSO: {}", std::io::Error::last_os_error());
        // SAFETY: both mappings have this length.
        unsafe { ptr::copy_nonoverlapping(start.cast::<u8>(), copy.cast(), bytes) };
        // SAFETY: the linker's record is writable, and the copy has the same tables.
        unsafe { load_address.write(copy.expose_provenance()) };
        copy
    };
    for (name, replacement) in REPLACEMENTS {
        // SAFETY: the handle is open, and the name ends with a zero byte.
        let function = unsafe { libc::dlsym(library, name.as_ptr()) };
        if (code.addr()..code.addr() + bytes).contains(&function.addr()) {
            // SAFETY: the code is writable, and its functions are aligned to 16 bytes.
            unsafe { function.cast::<[u8; 12]>().write(jump_to(replacement as usize)) };
        }
    }
    // SAFETY: the pages are the code that was just changed.
    let _unless_refused = unsafe { libc::mprotect(code, bytes, libc::PROT_READ | libc::PROT_EXEC) };
    Some(code.expose_provenance())
}

/// `movabs rax, target; jmp rax`
fn jump_to(target: usize) -> [u8; 12] {
    let mut code = [0x48, 0xB8, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xE0];
    code[2..10].copy_from_slice(&target.to_le_bytes());
    code
}

/// The names without the prefix are aliases of these.
const REPLACEMENTS: [(&CStr, unsafe extern "C" fn()); 6] = [
    (c"__vdso_clock_gettime", system_call::<{ libc::SYS_clock_gettime }>),
    (c"__vdso_clock_getres", system_call::<{ libc::SYS_clock_getres }>),
    (c"__vdso_gettimeofday", system_call::<{ libc::SYS_gettimeofday }>),
    (c"__vdso_time", system_call::<{ libc::SYS_time }>),
    (c"__vdso_getcpu", system_call::<{ libc::SYS_getcpu }>),
    (c"__vdso_getrandom", getrandom),
];

/// Makes a system call with up to three arguments, which are in the same registers as those of a function.
#[unsafe(naked)]
unsafe extern "C" fn system_call<const NUMBER: i64>() {
    naked_asm!(".cfi_startproc", "mov eax, {}", "syscall", "ret", ".cfi_endproc", const NUMBER);
}

/// Like [`system_call`]. If the fifth argument is -1, fills the `struct vgetrandom_opaque_params` at the fourth.
#[unsafe(naked)]
unsafe extern "C" fn getrandom() {
    naked_asm!(
        ".cfi_startproc",
        "cmp r8, -1; jne {call}",
        "mov rax, rdi; or rax, rsi; jnz {call}",
        "test edx, edx; jnz {call}",
        // The size of a state, which stays unused, and the arguments that map it. The rest is reserved.
        "mov dword ptr [rcx], 64",
        "mov dword ptr [rcx + 4], {protection}",
        "mov dword ptr [rcx + 8], {flags}",
        "lea rdi, [rcx + 12]; mov ecx, 13; rep stosd",
        "ret",
        ".cfi_endproc",
        call = sym system_call::<{ libc::SYS_getrandom }>,
        protection = const libc::PROT_READ | libc::PROT_WRITE,
        flags = const libc::MAP_PRIVATE | libc::MAP_ANONYMOUS,
    );
}

#[cfg(test)]
mod tests {
    #![expect(clippy::disallowed_methods, reason = "the programs are ordinary ones")]
    #![expect(clippy::multiple_unsafe_ops_per_block, reason = "the programs call foreign functions")]

    use std::ffi::c_int;
    use std::process::Command;
    use std::time::SystemTime;

    use samestep_test_support::require;
    use seccompiler::{
        BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
        SeccompRule, TargetArch,
    };

    use super::*;
    use crate::linux::sys::tests::{run, support};

    type Function = unsafe extern "C" fn(usize, usize, usize, usize, usize) -> i64;

    /// `None` if this machine's vDSO lacks the function.
    fn find(name: &CStr) -> Option<Function> {
        // SAFETY: the names end with zero bytes, and a function ignores surplus arguments.
        unsafe {
            let library = libc::dlopen(c"linux-vdso.so.1".as_ptr(), libc::RTLD_LAZY | libc::RTLD_NOLOAD);
            let function = if library.is_null() { library } else { libc::dlsym(library, name.as_ptr()) };
            std::mem::transmute::<*mut c_void, Option<Function>>(function)
        }
    }

    /// Calls a function with the address of two words as its argument number `position`, and zeros for the others.
    fn output_of(name: &CStr, position: usize) -> Option<[u64; 2]> {
        let (mut words, mut arguments) = ([0; 2], [0; 2]);
        arguments[position] = (&raw mut words).expose_provenance();
        // SAFETY: each function writes at most two words, and accepts null for its other pointers.
        assert!(unsafe { find(name)?(arguments[0], arguments[1], 0, 0, 0) } >= 0);
        Some(words)
    }

    #[test]
    fn clocks_and_cpu_of_the_vdso_are_the_nodes() {
        require!(support());
        let main = || {
            // No real clock is this far ahead.
            std::thread::sleep(std::time::Duration::from_secs(200 * 365 * 86_400));
            let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
            for (name, position, expected) in [
                (c"__vdso_clock_gettime", 1, now),
                (c"clock_gettime", 1, now),
                (c"__vdso_gettimeofday", 0, now),
                (c"__vdso_time", 0, now),
                (c"__vdso_clock_getres", 1, 0),
                (c"__vdso_getcpu", 0, 0),
            ] {
                assert_eq!(
                    output_of(name, position).map_or(expected, |words| words[0]),
                    expected,
                    "{name:?}"
                );
            }
        };
        run(1, main).unwrap();
    }

    #[test]
    fn the_address_of_the_vdso_is_in_the_auxiliary_vector() {
        fn offset() -> Option<usize> {
            // SAFETY: getauxval(3) has no conditions.
            let start = unsafe { libc::getauxval(libc::AT_SYSINFO_EHDR) };
            find(c"__vdso_clock_gettime").map(|function| function as usize - start as usize)
        }
        require!(support());
        assert_eq!(run(1, || println!("{:?}", offset())).unwrap().trim(), format!("{:?}", offset()));
    }

    fn print_bytes_of_system_call() {
        let mut bytes = [0_u8; 16];
        // SAFETY: the buffer has this length.
        assert_eq!(unsafe { libc::syscall(libc::SYS_getrandom, &raw mut bytes, 16_usize, 0) }, 16);
        println!("{bytes:?}");
    }

    /// Before Linux 6.11, the vDSO lacks the function, and programs make the system call.
    fn print_bytes_of_vdso() {
        let Some(getrandom) = find(c"__vdso_getrandom") else { return print_bytes_of_system_call() };
        let (mut parameters, mut bytes) = ([-1 as c_int; 16], [0_u8; 16]);
        // SAFETY: the buffers have the lengths that the function expects.
        unsafe {
            assert_eq!(getrandom(0, 0, 0, (&raw mut parameters).expose_provenance(), usize::MAX), 0);
            let [size, protection, flags, .., 0] = parameters else { panic!("{parameters:?}") };
            let state = libc::mmap(ptr::null_mut(), PAGE_BYTES, protection, flags, -1, 0).addr();
            let size = size.try_into().unwrap();
            assert_eq!(getrandom((&raw mut bytes).expose_provenance(), 16, 0, state, size), 16);
        }
        println!("{bytes:?}");
    }

    #[test]
    fn random_bytes_of_the_vdso_are_those_of_the_system_call() {
        require!(support());
        assert_eq!(run(1, print_bytes_of_vdso).unwrap(), run(1, print_bytes_of_system_call).unwrap());
    }

    /// Runs the other tests under a filter that refuses to make code of the vDSO's length writable, as a seal would.
    #[test]
    fn a_sealed_vdso_is_replaced_by_a_copy() {
        require!(support());
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        let line = maps.lines().find(|line| line.ends_with("[vdso]")).unwrap_or("0-0");
        let mut bounds = line.split(['-', ' ']).map(|digits| u64::from_str_radix(digits, 16).unwrap());
        let (start, end) = (bounds.next().unwrap(), bounds.next().unwrap());
        let equals =
            |index, value| SeccompCondition::new(index, SeccompCmpArgLen::Qword, SeccompCmpOp::Eq, value);
        let rule = SeccompRule::new(vec![equals(1, end - start).unwrap(), equals(2, 7).unwrap()]).unwrap();
        let rules = [(libc::SYS_mprotect, vec![rule])].into();
        let refusal = SeccompAction::Errno(libc::EPERM.cast_unsigned());
        let filter = SeccompFilter::new(rules, SeccompAction::Allow, refusal, TargetArch::x86_64).unwrap();
        let filter = BpfProgram::try_from(filter).unwrap();
        // The filter ends with its thread.
        let child = std::thread::spawn(move || {
            seccompiler::apply_filter(&filter).unwrap();
            Command::new(std::env::current_exe().unwrap()).arg("_of_the_vdso_").output().unwrap()
        });
        let output = child.join().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 3 passed"), "{output:?}");
    }
}
