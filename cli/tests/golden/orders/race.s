# The source of `race`. A worker counts an item and then adds it to the total, and the main thread compares the two.
# Built with: cc -static -nostdlib -Wl,--build-id=none,-z,noseparate-code -o race race.s
    .globl _start
    .type _start, @function
_start:
    .cfi_startproc
    .cfi_undefined rip
    mov $56, %eax                   # clone
    mov $0x50f00, %edi              # the flags of a thread
    lea stack_end(%rip), %rsi
    syscall
    test %eax, %eax
    jz worker
    mov $35, %eax                   # nanosleep
    lea pause(%rip), %rdi
    xor %esi, %esi
    syscall
    mov done(%rip), %ebx
    xor %edi, %edi
    cmp $4, %ebx                    # Only a stall in a late round fails.
    jbe 1f
    cmp total(%rip), %ebx
    je 1f
    mov $1, %eax                    # write
    mov $2, %edi
    lea message(%rip), %rsi
    mov $message_end - message, %edx
    syscall
    mov $1, %edi
1:  mov $231, %eax                  # exit_group
    syscall
worker:
    mov $1, %ebx
2:  mov %ebx, done(%rip)
    incl total(%rip)
    inc %ebx
    cmp $12, %ebx
    jbe 2b
    mov $60, %eax                   # exit
    xor %edi, %edi
    syscall
    .cfi_endproc
    .size _start, . - _start

    .section .rodata
pause: .quad 0, 500000
message: .ascii "the total lacks an item\n"
message_end:

    .bss
done: .long 0
total: .long 0
    .balign 16
    .skip 16384
stack_end:
