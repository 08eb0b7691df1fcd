//! Probes for features of Linux. They share no code with the crates under test, so a bug there cannot cause a skip.

use std::path::Path;
use std::sync::OnceLock;

use rustix::fs::{AtFlags, Mode, OFlags, StatxFlags};
use rustix::io::Errno;

use crate::{Capability, Missing};

/// Checks that the kernel is Linux 6.1 or later, and lets this process call `io_uring_setup` without flags.
///
/// # Panics
///
/// If the call fails with an error that means neither "denied" nor "absent", such as `EINVAL`.
pub fn io_uring() -> Result<(), Missing> {
    static PROBED: OnceLock<Result<(), Missing>> = OnceLock::new();
    let probe = || {
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").expect("/proc must be mounted");
        let numbers = release.split(|sign: char| !sign.is_ascii_digit()).take(2);
        let version: Vec<u32> = numbers.map(|number| number.parse().expect("a kernel version")).collect();
        if version[..] < [6, 1][..] {
            return Err(Capability::IoUring.missing(format!("Linux {} is older than 6.1", release.trim())));
        }
        // The end of a ring interrupts the thread that made it, so a test's read with a timeout could fail.
        let set_up = std::thread::scope(|scope| scope.spawn(|| io_uring::IoUring::new(2).map(drop)).join());
        let Err(error) = set_up.expect("the probe must not panic") else { return Ok(()) };
        match Errno::from_io_error(&error) {
            Some(Errno::PERM | Errno::ACCESS | Errno::NOSYS) => {
                Err(Capability::IoUring.missing(format!("io_uring_setup: {error}")))
            }
            // The call is allowed, but other rings of this user have taken all locked memory.
            Some(Errno::NOMEM) => Ok(()),
            _ => panic!("io_uring is neither denied nor absent, but io_uring_setup failed: {error}"),
        }
    };
    PROBED.get_or_init(probe).clone()
}

/// Checks that files in `directory` support direct I/O.
pub fn direct_io(directory: &Path) -> Result<(), Missing> {
    let path = directory.join("direct-io-probe");
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::DIRECT | OFlags::CLOEXEC;
    let is_supported = match rustix::fs::open(&path, flags, Mode::RUSR | Mode::WUSR) {
        Err(Errno::INVAL) => false,
        file => {
            let file = file.expect("the directory must be writable");
            let stat = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).expect("statx");
            // Some file systems accept the flag, and then report that they use the page cache.
            stat.stx_mask & StatxFlags::DIOALIGN.bits() == 0 || stat.stx_dio_mem_align > 0
        }
    };
    // A refused `open` may or may not have created the file.
    let _ = std::fs::remove_file(path);
    is_supported.then_some(()).ok_or_else(|| Capability::DirectIo.missing("the file system refuses O_DIRECT"))
}

/// Checks that unnamed files can be created in `directory`.
pub fn unnamed_files(directory: &Path) -> Result<(), Missing> {
    match rustix::fs::open(directory, OFlags::RDWR | OFlags::TMPFILE | OFlags::CLOEXEC, Mode::RUSR) {
        Ok(_) => Ok(()),
        Err(Errno::OPNOTSUPP) => Err(Capability::UnnamedFiles.missing("the file system refuses O_TMPFILE")),
        Err(error) => panic!("cannot create a file in {}: {error}", directory.display()),
    }
}
