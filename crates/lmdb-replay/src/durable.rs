//! Durable changes of directories and files.

use std::fs::File;
use std::io;
use std::path::Path;

/// Makes the names in the directory `dir` durable.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Makes the entry of each directory in the path `dir` durable.
///
/// An existing directory counts too: the process that created it may have been killed before its fsync. Ancestors that
/// the user cannot read, or that do not support fsync, are skipped.
#[cfg(feature = "vere")]
pub(crate) fn sync_ancestors(dir: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
    for ancestor in dir.ancestors().skip(1) {
        // The empty path is the working directory.
        match sync_dir(if ancestor.as_os_str().is_empty() { ".".as_ref() } else { ancestor }) {
            Err(error)
                if matches!(
                    error.kind(),
                    PermissionDenied | InvalidInput | ReadOnlyFilesystem | Unsupported
                ) => {}
            synced => synced?,
        }
    }
    Ok(())
}

/// Replaces the file `name` in `dir` by `bytes`, atomically and durably: writes a new file, syncs it and renames it. The
/// file gets `mode`, less the umask.
///
/// If that fails, for example on a full disk, removes the new file.
#[cfg(feature = "vere")]
pub(crate) fn replace(dir: &Path, name: impl AsRef<Path>, bytes: &[u8], mode: u32) -> io::Result<()> {
    use std::os::unix::fs::OpenOptionsExt;

    let path = dir.join(&name);
    // The directory may be the user's, with a file `NAME.tmp` of its own.
    let mut temporary = dir.join(OWN_TEMPORARY).into_os_string();
    temporary.push(name.as_ref());
    temporary.push(".tmp");
    let write = || {
        let mut file = std::fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(mode)
            .open(&temporary)?;
        io::Write::write_all(&mut file, bytes)?;
        file.sync_all()?;
        std::fs::rename(&temporary, &path)
    };
    if let Err(error) = write() {
        let _removed = std::fs::remove_file(&temporary);
        return Err(error);
    }
    sync_dir(dir)
}

/// The prefix of temporary files and directories of this crate.
pub(crate) const OWN_TEMPORARY: &str = ".samestep-";
