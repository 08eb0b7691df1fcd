# The function that each probe calls until `binary.rs` has connected it. It does nothing.
    .section .note.GNU-stack, "", @progbits
    .text
    .weak __sanitizer_cov_trace_pc
    .type __sanitizer_cov_trace_pc, @function
__sanitizer_cov_trace_pc:
    ret
