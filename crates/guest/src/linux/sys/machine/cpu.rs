//! The CPU that executables see: a Haswell, which has x86-64-v3. The bits are those of Intel's manual, volume 2A.
//!
//! A patch makes each `cpuid` of a file trap. For generated code, Linux must make the instruction fault, which only
//! some hosts can. That slows each switch of processes, so it lasts only while a runtime detects its features.

use std::arch::x86_64::__cpuid_count;
use std::cell::Cell;
use std::sync::LazyLock;

use super::memory::forward_to_host;

/// `eax`, `ebx`, `ecx` and `edx`.
type Leaf = [u32; 4];

/// The leaves of [`FEATURES`] on the host.
static HOST: LazyLock<[Leaf; 3]> = LazyLock::new(|| {
    FEATURES.map(|(leaf, _)| {
        let result = __cpuid_count(leaf, 0);
        [0, result.ebx, result.ecx, result.edx]
    })
});

thread_local! {
    /// Number of system calls for which `cpuid` still faults. `None` until the executable generates code.
    static WATCHED_CALLS: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Reads the features of the host. Later, the kernel's own `cpuid` could fault.
pub(in crate::linux::sys) fn prepare() {
    LazyLock::force(&HOST);
    // The standard library keeps the result for all features.
    std::hint::black_box(is_x86_feature_detected!("tbm"));
}

/// The result of `cpuid`. It lacks the features that the host lacks.
pub(in crate::linux::sys) fn identify(leaf: u32, subleaf: u32) -> Leaf {
    let features =
        |index: usize| -> Leaf { std::array::from_fn(|it| FEATURES[index].1[it] & HOST[index][it]) };
    let text =
        |bytes: &[u8; 16]| -> Leaf { std::array::from_fn(|it| u32::from_le_bytes(bytes.as_chunks().0[it])) };
    let cache = |kind: u32, level: u32, ways: u32, kib: u32| {
        [0x100 | level << 5 | kind, (ways - 1) << 22 | 0x3F, kib * 16 / ways - 1, 0]
    };
    match (leaf, subleaf) {
        (0, _) => text(b"\x0D\0\0\0GenuntelineI"),
        // One logical processor, whose cache lines have 64 bytes.
        (1, _) => [MODEL, 0x0001_0800, features(0)[2], features(0)[3]],
        // The caches are in leaf 4.
        (2, _) => [0xFF01, 0, 0, 0],
        (4, 0) => cache(1, 1, 8, 32),
        (4, 1) => cache(2, 1, 8, 32),
        (4, 2) => cache(3, 2, 8, 256),
        (4, 3) => cache(3, 3, 16, 8192),
        // Each host has `rep movsb`, even if it is not fast there.
        (7, 0) => [0, features(1)[1] | 0x200, 0, 0],
        (0xD, 0) => [0b111, XSAVE_BYTES, XSAVE_BYTES, 0],
        (0xD, 2) => [256, 576, 0, 0],
        (0x8000_0000, _) => [0x8000_0008, 0, 0, 0],
        (0x8000_0001, _) => features(2),
        (0x8000_0002, _) => text(b"Simulated proces"),
        (0x8000_0003, _) => text(b"sor @ 1.00GHz\0\0\0"),
        (0x8000_0006, _) => [0, 0, 0x0100_6040, 0],
        // The time stamp counter has a constant rate.
        (0x8000_0007, _) => [0, 0, 0, 0x100],
        // Addresses have 39 physical and 48 virtual bits.
        (0x8000_0008, _) => [0x3027, 0, 0, 0],
        _ => [0; 4],
    }
}

/// Returns whether this is the first generated code of the executable.
pub(in crate::linux::sys) fn watch_generated_code() -> bool {
    let is_first = WATCHED_CALLS.get().is_none();
    if is_first {
        WATCHED_CALLS.set(Some(WATCHED_CALLS_MAX));
        set_faulting(true);
    }
    is_first
}

#[inline]
pub(in crate::linux::sys) fn note_call() {
    if let Some(left @ 1..) = WATCHED_CALLS.get() {
        WATCHED_CALLS.set(Some(left - 1));
        if left == 1 {
            set_faulting(false);
        }
    }
}

pub(in crate::linux::sys) fn begin_executable() {
    if WATCHED_CALLS.take().is_some_and(|left| left > 0) {
        set_faulting(false);
    }
}

fn set_faulting(faults: bool) {
    const ARCH_SET_CPUID: u64 = 0x1012;
    // SAFETY: the trap emulates the instruction, and the kernel does not use it after `prepare`.
    let _unless_unsupported =
        unsafe { forward_to_host(libc::SYS_arch_prctl, &[ARCH_SET_CPUID, u64::from(!faults)]) };
}

/// The size of the area of `xsave`. The instruction also saves the registers that only the host has, such as those of
/// AVX-512.
pub(in crate::linux::sys) const XSAVE_BYTES: u32 = 2816;
const MODEL: u32 = 0x0003_06C3;
/// x86-64-v3, with `aes`, `pclmulqdq`, `rdrand`, `rdtscp` and `fsgsbase`.
const FEATURES: [(u32, Leaf); 3] =
    [(1, [0, 0, 0x7ED8_3203, 0x078B_FBFF]), (7, [0, 0x0129, 0, 0]), (0x8000_0001, [0, 0, 0x21, 0x2810_0800])];
const WATCHED_CALLS_MAX: u32 = 500;
