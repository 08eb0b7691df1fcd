//! Distinguishes a missing file from a symbolic link whose target is out of reach.

use std::fs::{self, Metadata};
use std::io;
use std::path::Path;

/// The metadata of the file at `path`, after links. `None` if there is no such directory entry.
///
/// The owner may have moved files to another disk, and left a link to them. If that disk is not mounted, the files
/// still exist. So a dangling link anywhere in `path` is an error.
pub(crate) fn follow(path: &Path) -> io::Result<Option<Metadata>> {
    let error = match fs::metadata(path) {
        Ok(metadata) => return Ok(Some(metadata)),
        Err(error) => error,
    };
    for link in path.ancestors() {
        if let Ok(target) = fs::read_link(link)
            && let Err(cause) = fs::metadata(link)
        {
            let (link, target) = (link.display(), target.display());
            let why = format!(
                "the link {link} to {target} cannot be followed: {cause}; mount its disk, or correct the link"
            );
            return Err(io::Error::new(cause.kind(), why));
        }
    }
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Ok(None),
        _ => Err(error),
    }
}

/// Whether `path` is a directory. Fails like [`follow`].
pub(crate) fn is_dir(path: &Path) -> io::Result<bool> {
    Ok(follow(path)?.is_some_and(|found| found.is_dir()))
}
