//! Sources that programs in C, and older Rust libraries, reach through the C library. The macros expand on the caller's line.

#[collapse_debuginfo(yes)]
macro_rules! getrandom_by_number {
    () => {{
        let mut bytes = [0_u8; 8];
        // SAFETY: the buffer has this length.
        unsafe { libc::syscall(libc::SYS_getrandom, bytes.as_mut_ptr(), bytes.len(), 0) };
        bytes
    }};
}

#[collapse_debuginfo(yes)]
macro_rules! getentropy {
    () => {{
        let mut bytes = [0_u8; 8];
        // SAFETY: the buffer has this length.
        unsafe { libc::getentropy(bytes.as_mut_ptr().cast(), bytes.len()) };
        bytes
    }};
}

#[collapse_debuginfo(yes)]
macro_rules! time {
    () => {
        // SAFETY: the pointer may be null.
        unsafe { libc::time(std::ptr::null_mut()) }
    };
}

pub(crate) use {getentropy, getrandom_by_number, time};
