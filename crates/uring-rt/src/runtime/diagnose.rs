//! Finds out why the kernel refused a ring. The same few error numbers have several causes, each with its own remedy.

use std::fs;
use std::io;

use rustix::process::{Resource, getrlimit};

use crate::error::StartError;

/// Explains `source`, an error from creating a ring, by the settings of this machine.
pub(crate) fn explain(source: io::Error) -> StartError {
    let settings = HostSettings {
        disabled: fs::read_to_string("/proc/sys/kernel/io_uring_disabled").unwrap_or_default(),
        status: fs::read_to_string("/proc/self/status").unwrap_or_default(),
        release: release(),
        memlock_bytes: getrlimit(Resource::Memlock).current,
    };
    settings.explain(source)
}

/// Returns an error if the kernel lacks operations that the oldest supported kernel has.
pub(crate) fn check_operations(missing: io::Result<Vec<&'static str>>) -> Result<(), StartError> {
    let missing = missing.map_err(explain)?;
    if missing.is_empty() {
        Ok(())
    } else {
        Err(StartError::TooOld { release: release(), missing: missing.join(", ") })
    }
}

/// The kernel release, as `uname -r` prints it.
pub(crate) fn release() -> String {
    rustix::system::uname().release().to_string_lossy().into_owned()
}

/// The settings of the machine and the process that can explain an error.
struct HostSettings {
    /// `/proc/sys/kernel/io_uring_disabled`.
    disabled: String,
    /// `/proc/self/status`.
    status: String,
    release: String,
    memlock_bytes: Option<u64>,
}

impl HostSettings {
    fn explain(self, source: io::Error) -> StartError {
        match source.raw_os_error() {
            Some(libc::EPERM | libc::EACCES | libc::ENOSYS) => self.explain_denial(source),
            Some(libc::EINVAL) if self.is_too_old() => {
                StartError::TooOld { release: self.release, missing: "deferred task run".into() }
            }
            Some(libc::ENOMEM) => match self.memlock_bytes.filter(|_| !self.may_lock_all()) {
                Some(limit_bytes) => StartError::NoLockedMemory { limit_bytes, source },
                None => StartError::Refused { what: "create an io_uring", source },
            },
            _ => StartError::Refused { what: "create an io_uring", source },
        }
    }

    fn explain_denial(self, source: io::Error) -> StartError {
        let is_denied = source.raw_os_error() != Some(libc::ENOSYS);
        match self.disabled.trim().parse() {
            // The kernel checks the sysctl first, and returns EPERM.
            Ok(value @ 1..) if is_denied => return StartError::DisabledBySysctl { value, source },
            _ => {}
        }
        if self.is_filtered() {
            return StartError::DeniedBySeccomp { source };
        }
        // A newer kernel may be built without io_uring.
        if is_denied || !self.is_too_old() {
            return StartError::Refused { what: "create an io_uring", source };
        }
        StartError::TooOld { release: self.release, missing: "io_uring".into() }
    }

    /// Whether the kernel is older than 6.1. On a newer one, `EINVAL` has another cause.
    fn is_too_old(&self) -> bool {
        let mut numbers = self.release.split(|sign: char| !sign.is_ascii_digit()).map(str::parse::<u32>);
        matches!((numbers.next(), numbers.next()), (Some(Ok(major)), Some(Ok(minor))) if (major, minor) < (6, 1))
    }

    /// Whether this process is exempt from the limit on locked memory.
    fn may_lock_all(&self) -> bool {
        let effective = self.status.lines().find_map(|line| line.strip_prefix("CapEff:"));
        let effective = effective.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok());
        effective.is_some_and(|effective| effective & CAP_IPC_LOCK != 0)
    }

    /// Whether this process has a seccomp filter.
    fn is_filtered(&self) -> bool {
        let value = self.status.lines().find_map(|line| line.strip_prefix("Seccomp:"));
        value.is_some_and(|value| value.trim() == "2")
    }
}

/// The bit of `CAP_IPC_LOCK` in `linux/capability.h`.
const CAP_IPC_LOCK: u64 = 1 << 14;

#[cfg(test)]
mod tests {
    use std::io;

    use super::{HostSettings, StartError};

    /// Returns the message for this error number on a machine with these settings.
    fn explained(errno: i32, disabled: &str, seccomp: &str, memlock_bytes: Option<u64>) -> String {
        let settings = HostSettings {
            disabled: disabled.into(),
            status: format!("Name:\tx\nSeccomp:\t{seccomp}\nSeccomp_filters:\t1\n"),
            release: "5.10.0-amd64".into(),
            memlock_bytes,
        };
        settings.explain(io::Error::from_raw_os_error(errno)).to_string()
    }

    #[test]
    fn einval_means_too_old_only_before_linux_6_1() {
        for (release, is_too_old) in [("5.19.0", true), ("6.0.12", true), ("6.1.0-9", false), ("10.0", false)]
        {
            let (disabled, status) = Default::default();
            let settings = HostSettings { disabled, status, release: release.into(), memlock_bytes: None };
            let error = settings.explain(io::Error::from_raw_os_error(libc::EINVAL));
            assert_eq!(matches!(error, StartError::TooOld { .. }), is_too_old, "{release}: {error}");
        }
    }

    #[test]
    fn each_cause_gets_its_own_error() {
        for errno in [libc::EPERM, libc::ENOSYS] {
            let filtered = explained(errno, "0\n", "2", None);
            assert!(filtered.starts_with("a seccomp filter denies io_uring"), "{filtered}");
        }
        let disabled = explained(libc::EPERM, "1\n", "0", None);
        assert!(disabled.contains("kernel.io_uring_disabled is 1"), "{disabled}");
        let disabled = explained(libc::EPERM, "2\n", "2", None);
        assert!(disabled.contains("kernel.io_uring_disabled is 2"), "{disabled}");
        for errno in [libc::ENOSYS, libc::EINVAL] {
            let old = explained(errno, "", "0", None);
            assert!(old.starts_with("kernel 5.10.0-amd64 is too old"), "{old}");
        }
        let memory = explained(libc::ENOMEM, "0", "0", Some(65_536));
        assert!(memory.contains("RLIMIT_MEMLOCK is 65536 bytes"), "{memory}");
        // The rings of all shards of a user share this limit, so even 8 MiB may be too little.
        let memory = explained(libc::ENOMEM, "0", "0", Some(8 << 20));
        assert!(memory.contains("RLIMIT_MEMLOCK is 8388608 bytes"), "{memory}");
        let memory = explained(libc::ENOMEM, "0", "0\nCapEff:\t0000000000004000", Some(65_536));
        let refused = format!(
            "the runtime did not start: it could not create an io_uring ({})",
            io::Error::from_raw_os_error(libc::ENOMEM)
        );
        assert_eq!(memory, refused, "the limit does not count for root");
        let memory = explained(libc::ENOMEM, "0", "0", None);
        assert_eq!(memory, refused);
    }
}
