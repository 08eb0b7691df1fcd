# Counts blocks in a sink, whose layout `sink.rs` of samestep-coverage describes.
#
# This code is outside of `.text` and has no atomic instruction, so guest finds no site in it. No register depends on a
# count afterwards, so a spin loop still repeats its state.
    .section samestep_probes, "axR", @progbits

# Takes the index of the block in %edi.
    .globl samestep_cover_count
samestep_cover_count:
    movq thread_sink@gottpoff(%rip), %rcx
    movq %fs:(%rcx), %rax
    testq %rax, %rax
    jnz 1f
    movq samestep_cover_process_sink(%rip), %rax
    testq %rax, %rax
    jz 3f
1:  incq 56(%rax,%rdi,8)
    movq (%rax), %rdx
    orq %rdx, 56(%rax,%rdi,8)
    movq %fs:0, %rcx
    cmpq %rcx, 16(%rax)
    je 2f
    movq %rcx, 16(%rax)                 # another thread has run the last block
    movq 8(%rax), %rdx
    movq 24(%rax), %rsi
    orq %rdx, 56(%rax,%rsi,8)
    movq 40(%rax), %rsi
    orq %rdx, 56(%rax,%rsi,8)
    movq $0, 32(%rax)
2:  cmpq 32(%rax), %rsp
    je 4f                               # the same function goes on
    movq $-1, %rsi
    cmovbq 24(%rax), %rsi               # the last block has called this function
    movq %rsi, 40(%rax)
    movq %rsp, 32(%rax)
4:  movq %rdi, 24(%rax)
    xorl %edx, %edx
    xorl %esi, %esi
3:  ret

# Sets the sink of the calling thread, and returns the previous one.
attach:
    movq thread_sink@gottpoff(%rip), %rcx
    movq %fs:(%rcx), %rax
    movq %rdi, %fs:(%rcx)
    ret

# Each panic that unwinds comes here. The code after it gets other flags, because it may be only an effect of a failure.
    .weak __real__Unwind_RaiseException
    .globl __wrap__Unwind_RaiseException
__wrap__Unwind_RaiseException:
    movq thread_sink@gottpoff(%rip), %rcx
    movq %fs:(%rcx), %rax
    testq %rax, %rax
    cmovzq samestep_cover_process_sink(%rip), %rax
    testq %rax, %rax
    jz 1f
    btq $63, (%rax)
    jnc 1f
    shrq $3, (%rax)
    shrq $3, 8(%rax)
1:  jmp *__real__Unwind_RaiseException@GOTPCREL(%rip)

# Space for `mov edi, INDEX; jmp samestep_cover_count`, once for each block.
    .globl samestep_cover_thunks
samestep_cover_thunks:
    .fill BLOCKS_MAX * 10, 1, 0xCC

    .section samestep_cover, "awR", @progbits
    .balign 8
    .quad attach

# guest sets this in the process of a program.
    .bss
    .balign 8
    .globl samestep_cover_process_sink
    .hidden samestep_cover_process_sink
samestep_cover_process_sink:
    .zero 8

    .section .tbss, "awT", @nobits
    .balign 8
thread_sink:
    .zero 8
