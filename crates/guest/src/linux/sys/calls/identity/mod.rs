//! Calls about the user of a process, its limits and its machine.

#![forbid(unsafe_code)]

pub(super) mod users;

use super::arguments::{Flags, Plain, Ptr};
use super::refused;
use super::time::read_clock;
use crate::linux::process::with_kernel;
use crate::linux::wire::Errno;

/// `struct utsname` has six texts: system, host, release, version, processor and domain.
pub(super) fn uname(names: Ptr<[[u8; 65]; 6]>) -> Result<(), Errno> {
    let host = with_kernel(|kernel| kernel.node.name.clone());
    let release = with_kernel(|kernel| kernel.node.identity.kernel_release.clone());
    names.write(["Linux", &host, &release, "#1", "x86_64", "(none)"].map(|text| {
        let (mut field, length) = ([0; 65], text.len().min(64));
        field[..length].copy_from_slice(&text.as_bytes()[..length]);
        field
    }))
}

pub(super) fn sysinfo(info: Ptr<libc::sysinfo>) -> Result<(), Errno> {
    let mut fields = libc::sysinfo::zeroed();
    fields.uptime = read_clock(libc::CLOCK_BOOTTIME).as_secs().cast_signed();
    fields.totalram = with_kernel(|kernel| kernel.node.identity.memory_bytes());
    fields.freeram = fields.totalram;
    fields.mem_unit = 1;
    fields.procs = 1;
    info.write(fields)
}

pub(super) fn getrandom(buffer: Ptr<u8>, length: usize, _flags: Flags) -> Result<usize, Errno> {
    buffer.with_buffer(length, |buffer| {
        with_kernel(|kernel| kernel.node.fill_random(buffer));
        Ok(buffer.len())
    })
}

pub(super) fn getrlimit(resource: u32, limits: Ptr<[u64; 2]>) -> Result<(), Errno> {
    prlimit64(0, resource, Ptr::NULL, limits)
}

pub(super) fn setrlimit(resource: u32, limits: Ptr<[u64; 2]>) -> Result<(), Errno> {
    prlimit64(0, resource, limits, Ptr::NULL)
}

pub(super) fn prlimit64(
    process: u32,
    resource: u32,
    new: Ptr<[u64; 2]>,
    old: Ptr<[u64; 2]>,
) -> Result<(), Errno> {
    if process != 0 && process != with_kernel(|kernel| kernel.process.id) {
        let exists = with_kernel(|kernel| kernel.find_process(process).is_some());
        return Err(if exists { refused("prlimit of another process", libc::ESRCH) } else { libc::ESRCH });
    }
    if resource > libc::RLIMIT_RTTIME {
        return Err(libc::EINVAL);
    }
    let before = with_kernel(|kernel| kernel.process.limit(resource));
    if let Some(limits) = new.read_optional()? {
        if let Some((_, name)) = QUOTAS.iter().find(|(quota, _)| *quota == resource && limits != before) {
            return Err(refused(&format!("a change of {name}"), libc::EPERM));
        }
        with_kernel(|kernel| kernel.process.set_limit(resource, limits))?;
    }
    old.write_optional(before)
}

/// The limits that the kernel would not enforce.
const QUOTAS: [(u32, &str); 4] = [
    (libc::RLIMIT_CPU, "RLIMIT_CPU"),
    (libc::RLIMIT_FSIZE, "RLIMIT_FSIZE"),
    (libc::RLIMIT_DATA, "RLIMIT_DATA"),
    (libc::RLIMIT_AS, "RLIMIT_AS"),
];
