//! Replaces a text file atomically.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// Replaces the text of the file at `path` with the result of `change`, in one atomic step. Does nothing if the text
/// stays the same.
///
/// Updates by several processes run one after the other. A reader sees either the old file or the new one. `change`
/// gets `None` if there is no file. The file keeps its kind of line breaks.
pub(super) fn update<E>(path: &Path, change: impl FnOnce(Option<&[u8]>) -> Result<String, E>) -> Result<(), E>
where
    E: From<io::Error>,
{
    // A symbolic link stays a link.
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let dir = match path.parent() {
        Some(dir) if dir != Path::new("") => dir.to_owned(),
        _ => PathBuf::from("."),
    };
    // The lock is on the directory, because each update replaces the file. Some network drives have no locks; there,
    // reading the file as late as possible reduces the risk.
    let lock = File::open(&dir)?;
    let _ = lock.lock();
    let before = match fs::read(&path) {
        Ok(bytes) => Some(bytes),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error.into()),
    };
    let mut after = change(before.as_deref())?;
    if before.as_ref().is_some_and(|before| before.windows(2).any(|pair| pair == b"\r\n")) {
        after = after.replace('\n', "\r\n");
    }
    if before.as_deref() == Some(after.as_bytes()) {
        return Ok(());
    }
    // A temporary file is private by default, but this one is for all users. The umask still applies.
    let permissions = match fs::metadata(&path) {
        Ok(metadata) => metadata.permissions(),
        Err(_) => Permissions::from_mode(0o666),
    };
    let mut file = tempfile::Builder::new().permissions(permissions).tempfile_in(&dir)?;
    file.write_all(after.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(&path).map_err(|error| error.error)?;
    Ok(())
}
