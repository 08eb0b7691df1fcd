//! Names of system calls, for messages.

#![forbid(unsafe_code)]

use syscalls::Sysno;

/// The name of a system call of Linux on x86-64.
pub(super) fn of_call(number: i64) -> String {
    let call = usize::try_from(number).ok().and_then(Sysno::new);
    call.map_or_else(|| format!("system call {number}"), |call| call.name().to_owned())
}

#[cfg(test)]
mod tests {
    use super::of_call;

    #[test]
    fn numbers_have_their_names() {
        let numbers = [
            libc::SYS_read,
            libc::SYS_futex,
            libc::SYS_statx,
            libc::SYS_pidfd_send_signal,
            libc::SYS_futex_waitv,
        ];
        assert_eq!(numbers.map(of_call), ["read", "futex", "statx", "pidfd_send_signal", "futex_waitv"]);
        assert_eq!(of_call(400), "system call 400");
        assert_eq!(of_call(-1), "system call -1");
    }
}
