//! Distinguishes a missing file from a symbolic link whose target is out of reach.

use std::fs::{self, Metadata};
use std::io;
use std::path::Path;

/// The metadata of the file at `path`, after links. `None` if there is no such directory entry.
///
/// The target of a dangling link may be on a disk that is not mounted, so such a link is an error.
pub(crate) fn follow(path: &Path) -> io::Result<Option<Metadata>> {
    match fs::metadata(path).map_err(|error| explain(path, error)) {
        Ok(metadata) => Ok(Some(metadata)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// If a link in `path` cannot be followed, replaces `error` with one that names the link. Its kind is not `NotFound`.
pub(crate) fn explain(path: &Path, error: io::Error) -> io::Error {
    for link in path.ancestors() {
        if let (Ok(target), Err(cause)) = (fs::read_link(link), fs::metadata(link)) {
            return io::Error::other(format!(
                "the link {} to {} cannot be followed: {cause}; mount its disk, or correct the link",
                link.display(),
                target.display()
            ));
        }
    }
    error
}
