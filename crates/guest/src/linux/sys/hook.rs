//! Takes a stub to the kernel without a signal, which costs microseconds in a virtual machine.

use std::arch::naked_asm;
use std::arch::x86_64::__cpuid_count;
use std::sync::OnceLock;

use super::registers::{Interrupted, Registers};
use super::sites;
use crate::linux::patch::stub;

/// The address that stubs call. `None` if [`enter`] cannot save the registers of this CPU, so that stubs must trap.
pub(super) fn address() -> Option<usize> {
    static IS_SUPPORTED: OnceLock<bool> = OnceLock::new();
    let fits = |component: u32| {
        let area = __cpuid_count(0xD, component);
        area.ebx + area.eax <= VECTOR_BYTES
    };
    let is_supported = IS_SUPPORTED.get_or_init(|| is_x86_feature_detected!("xsave") && (2..8).all(fits));
    is_supported.then_some(enter as *const () as usize)
}

/// Saves and restores all registers around [`on_stub_call`], as Linux does around a signal handler. The stub has skipped the
/// red zone. Unwinders take the frame for that of a signal, which has interrupted the instruction at the saved `rip`.
#[unsafe(naked)]
unsafe extern "C" fn enter() {
    naked_asm!(
        ".cfi_startproc; .cfi_signal_frame",
        // The flags, `rip`, `rsp` and the others, in the order of `Registers`.
        "pushfq; push [rsp + 8]; sub qword ptr [rsp], {call_bytes}; push rsp; add qword ptr [rsp], 152",
        ".irp it, rcx, rax, rdx, rbx, rbp, rsi, rdi, r15, r14, r13, r12, r11, r10, r9, r8; push \\it; .endr",
        "mov rbx, rsp",
        ".cfi_def_cfa rbx, 280; .cfi_offset rip, -152; .cfi_offset rbx, -192; .cfi_offset rbp, -200",
        ".cfi_offset r15, -224; .cfi_offset r14, -232; .cfi_offset r13, -240; .cfi_offset r12, -248",
        "sub rsp, {vector_bytes}; and rsp, -64; cld",
        // The header of the area must be zero.
        "xor eax, eax; .irp it, 0, 8, 16, 24, 32, 40, 48, 56; mov [rsp + 512 + \\it], rax; .endr",
        "mov eax, {vectors}; xor edx, edx; xsave64 [rsp]",
        // The program's rounding mode must not change the kernel's decisions.
        "push {default_rounding}; ldmxcsr [rsp]; pop rax",
        "mov rdi, rbx; call {visit}",
        "mov eax, {vectors}; xor edx, edx; xrstor64 [rsp]",
        // The saved `rip` becomes the return address.
        "mov rsp, rbx; mov rax, [rsp + 128]; mov [rsp + 144], rax",
        ".cfi_undefined rip",
        ".irp it, r8, r9, r10, r11, r12, r13, r14, r15, rdi, rsi, rbp, rbx, rdx, rax, rcx; pop \\it; .endr",
        "lea rsp, [rsp + 16]; popfq; ret 128",
        ".cfi_endproc",
        call_bytes = const stub::AFTER_VISIT - stub::VISIT,
        // x87, SSE, AVX and AVX-512.
        vectors = const 0xE7,
        vector_bytes = const VECTOR_BYTES,
        default_rounding = const 0x1F80,
        visit = sym on_stub_call,
    );
}

extern "C" fn on_stub_call(registers: *mut Registers) {
    // SAFETY: the registers are in the frame of `enter`. The red zone after them covers the fields that it leaves out.
    let is_site = sites::handle_trap(&unsafe { Interrupted::new(registers) });
    assert!(is_site, "only stubs may call the hook");
}

/// The space that `xsave` needs up to the last register of AVX-512.
const VECTOR_BYTES: u32 = 2688;
