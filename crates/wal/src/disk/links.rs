//! Detects that an open file was removed, replaced or truncated. Its syncs still succeed, but no later open finds its records.

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;

use rustix::fs::AtFlags;
use samestep_provider_traits::{FileKind, Metadata};

use crate::op::Interference;

/// The check that follows each sync of a file: its name must still lead to it. The driver does the lookups.
#[derive(Clone, Copy, Debug)]
pub(super) struct NameCheck {
    id: Option<u64>,
    /// False if the file system has other numbers for names than for open files.
    trusts_name: bool,
    /// Some file systems report 0 links for every file.
    trusts_links: bool,
    /// The length that the log has given the file. Its appends can only add to that.
    pub(super) len_min: u64,
}

impl NameCheck {
    /// `of_file` describes a file that was just opened by its name, and `of_name` is the lookup of that name.
    pub(super) fn new(of_file: &Metadata, of_name: &io::Result<Metadata>) -> Self {
        Self {
            id: of_file.id,
            trusts_name: of_name.as_ref().is_ok_and(|found| found.id == of_file.id),
            trusts_links: matches!(of_file.links, Some(1..)),
            len_min: of_file.len,
        }
    }

    /// Whether a write up to `end` would give a truncated file its length back. The check must then precede it, too.
    pub(super) fn is_hidden_by(&self, end: u64) -> bool {
        end >= self.len_min
    }

    /// Whether `found` describes the same file.
    pub(super) fn is_of(&self, found: &Metadata) -> bool {
        found.id == self.id
    }

    /// Whether the lookup of the name shows that all is well. If not, [`Self::verify`] decides.
    pub(super) fn is_intact(&self, of_name: &io::Result<Metadata>) -> bool {
        let is_same =
            |found: &Metadata| !self.trusts_name || (found.id == self.id && found.len >= self.len_min);
        of_name.as_ref().is_ok_and(is_same)
    }

    /// Fails if the file was removed, moved away, replaced or truncated. `of_file` describes the open file.
    ///
    /// The open file decides, because the length of a name can come from a cache, and some file systems renumber their
    /// files. If the name cannot be looked up, as after the process has changed its user, only its links count.
    pub(super) fn verify(&self, of_name: &io::Result<Metadata>, of_file: &Metadata) -> io::Result<()> {
        let is_elsewhere = match of_name {
            Ok(found) => found.id != of_file.id,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if of_file.len < self.len_min {
            Err(io::Error::other(Interference::Truncated))
        } else if (self.trusts_name && is_elsewhere) || self.has_lost(of_file.links) {
            Err(io::Error::other(Interference::Removed))
        } else {
            Ok(())
        }
    }

    /// Whether the check also needs the link count of the open file, because a replaced name would go unnoticed.
    pub(super) fn needs_links(&self) -> bool {
        !self.trusts_name || self.id.is_none()
    }

    /// Whether the file has lost its last link.
    pub(super) fn has_lost(&self, links: Option<u64>) -> bool {
        self.trusts_links && links == Some(0)
    }
}

/// The inode number, the length and the link count of the file that `name` leads to.
///
/// `statx` asks for nothing else. After a query of the file's times, Linux updates them at the next write, which slows
/// the next sync by a third. So `fstatat` is only the fallback.
pub(super) fn look_up(directory: impl AsFd, name: &CStr) -> io::Result<Metadata> {
    #[cfg(target_os = "linux")]
    if let Some(found) = statx(&directory, name, AtFlags::empty()) {
        return Ok(found);
    }
    Ok(of_stat(&rustix::fs::statat(directory, name, AtFlags::empty())?))
}

pub(super) fn of_stat(stat: &rustix::fs::Stat) -> Metadata {
    // The types of the count and of the mode differ between platforms.
    let links = u64::try_from(u128::from(stat.st_nlink)).unwrap_or(u64::MAX);
    let mut found = metadata(stat.st_ino, stat.st_size.unsigned_abs(), links);
    found.mode = u32::try_from(u64::from(stat.st_mode) & 0o7777).ok();
    found
}

/// The link count of an open file. Like [`look_up`], this avoids a query of its times.
pub(super) fn link_count(file: &File) -> Option<u64> {
    #[cfg(target_os = "linux")]
    if let Some(found) = statx(file, c"", AtFlags::EMPTY_PATH) {
        return found.links;
    }
    fstat(file).ok()?.links
}

/// The length of an open file. Like [`look_up`], this avoids a query of its times.
pub(super) fn len(file: &File) -> io::Result<u64> {
    #[cfg(target_os = "linux")]
    if let Some(found) = statx(file, c"", AtFlags::EMPTY_PATH) {
        return Ok(found.len);
    }
    Ok(fstat(file)?.len)
}

pub(super) fn fstat(file: &File) -> io::Result<Metadata> {
    file.metadata().map(|found| metadata(found.ino(), found.len(), found.nlink()))
}

#[cfg(target_os = "linux")]
fn statx(directory: impl AsFd, name: &CStr, flags: AtFlags) -> Option<Metadata> {
    use rustix::fs::StatxFlags;
    let wanted = StatxFlags::INO | StatxFlags::SIZE | StatxFlags::NLINK;
    let stat = rustix::fs::statx(directory, name, flags | AtFlags::STATX_DONT_SYNC, wanted).ok()?;
    Some(metadata(stat.stx_ino, stat.stx_size, stat.stx_nlink.into()))
}

fn metadata(inode: u64, len: u64, links: u64) -> Metadata {
    let mut metadata = Metadata::new(FileKind::File, len);
    metadata.id = Some(inode);
    metadata.links = Some(links);
    metadata
}

#[cfg(test)]
mod tests {
    use super::{NameCheck, metadata};

    #[test]
    fn only_the_loss_of_the_last_link_fails() {
        let denied = || Err(std::io::ErrorKind::PermissionDenied.into());
        let fails = |at_open, later| {
            NameCheck::new(&metadata(1, 0, at_open), &denied())
                .verify(&denied(), &metadata(1, 0, later))
                .is_err()
        };
        assert_eq!([fails(1, 0), fails(2, 1), fails(0, 0), fails(1, 1)], [true, false, false, false]);
    }
}
