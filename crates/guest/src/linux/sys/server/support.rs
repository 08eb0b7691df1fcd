//! The requirements that programs have of the host, and the remedy for each missing one.

use std::{fs, io};

use rustix::process::{Resource, getrlimit};

use crate::linux::sys::{dispatch, heap};

/// Checks the CPU and the memory settings. Only the server may call this, because it probes addresses.
pub(super) fn check() -> Result<(), String> {
    // SAFETY: getauxval(3) has no conditions.
    check_cpu(unsafe { libc::getauxval(libc::AT_HWCAP2) })?;
    heap::probe().map_err(|error| {
        explain_heap(&error, &sysctl("vm/overcommit_memory"), getrlimit(Resource::As).current)
    })
}

/// Checks for syscall user dispatch. Any process may call this.
pub(crate) fn check_dispatch() -> Result<(), String> {
    dispatch::probe().map_err(|error| explain_dispatch(&error, &sysctl("kernel/osrelease")))
}

fn explain_dispatch(error: &io::Error, release: &str) -> String {
    let version: Vec<u32> =
        release.split(|sign: char| !sign.is_ascii_digit()).map_while(|part| part.parse().ok()).collect();
    if version.len() >= 2 && version[..2] < [5, 11][..] {
        format!("Linux {release} has no syscall user dispatch; use Linux 5.11 or newer")
    } else if error.kind() == io::ErrorKind::PermissionDenied {
        "a sandbox denies syscall user dispatch; allow `prctl` in its seccomp profile".to_owned()
    } else {
        "an emulator or a sandbox, such as qemu-user or Rosetta, hides the kernel's syscall user dispatch; use an \
         x86-64 host, or a full x86-64 virtual machine"
            .to_owned()
    }
}

fn check_cpu(hardware_capabilities: u64) -> Result<(), &'static str> {
    if hardware_capabilities & HWCAP2_FSGSBASE == 0 {
        return Err(
            "the instruction wrfsbase is missing or disabled; use a CPU with the flag fsgsbase, such as \
                    QEMU's `-cpu max`, and boot without `nofsgsbase`",
        );
    }
    Ok(())
}

fn explain_heap(error: &io::Error, overcommit_mode: &str, address_bytes_max: Option<u64>) -> String {
    let need = format!("a node reserves {} GiB of addresses, and uses few of them", heap::BYTES >> 30);
    match (error.kind(), overcommit_mode, address_bytes_max) {
        (io::ErrorKind::OutOfMemory, "2", _) => {
            format!("{need}, but strict overcommit counts all; run `sysctl vm.overcommit_memory=0`")
        }
        (io::ErrorKind::OutOfMemory, _, Some(bytes)) => {
            format!("{need}, but the limit is {} MiB; run `ulimit -v unlimited`", bytes >> 20)
        }
        _ => format!("{need}, but Linux refuses them: {error}"),
    }
}

/// The value of a setting of Linux, or an empty text if it is hidden.
fn sysctl(name: &str) -> String {
    fs::read_to_string(format!("/proc/sys/{name}")).unwrap_or_default().trim().to_owned()
}

const HWCAP2_FSGSBASE: u64 = 2;

#[cfg(test)]
mod tests {
    use std::io;

    use super::{check_cpu, explain_dispatch, explain_heap};

    #[test]
    fn only_an_old_kernel_is_blamed_for_missing_dispatch() {
        for (errno, release, remedy) in [
            (libc::EINVAL, "5.10.0-28-amd64", "use Linux 5.11"),
            (libc::EPERM, "4.19.0", "use Linux 5.11"),
            (libc::EINVAL, "5.11-rc1", "full x86-64 virtual machine"),
            (libc::EINVAL, "6.1.0", "full x86-64 virtual machine"),
            (libc::ENOSYS, "", "full x86-64 virtual machine"),
            (libc::EPERM, "6.1.0", "allow `prctl`"),
        ] {
            let reason = explain_dispatch(&io::Error::from_raw_os_error(errno), release);
            assert!(reason.contains(remedy), "{release}: {reason}");
        }
    }

    #[test]
    fn a_cpu_without_wrfsbase_is_refused() {
        assert!(check_cpu(1).unwrap_err().contains("wrfsbase"));
        assert_eq!(check_cpu(2), Ok(()));
    }

    #[test]
    fn a_refused_heap_names_the_setting() {
        for (errno, mode, limit, remedy) in [
            (libc::ENOMEM, "2", None, "vm.overcommit_memory=0"),
            (libc::ENOMEM, "0", Some(1 << 30), "1024 MiB; run `ulimit -v unlimited`"),
            (libc::EEXIST, "2", None, "os error 17"),
        ] {
            let reason = explain_heap(&io::Error::from_raw_os_error(errno), mode, limit);
            assert!(reason.contains(remedy), "{reason}");
        }
    }
}
