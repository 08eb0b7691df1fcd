//! Creates the directories of results, and replaces a file so that a kill or a power cut leaves its old or its new contents.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use samestep_secrets::Masked;

/// Creates a directory for a user's data that only this user can enter. An existing one keeps its mode, and new ancestors
/// get the usual one.
pub fn create_private(directory: &Path) -> io::Result<()> {
    directory.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(directory)
}

/// Writes and syncs a new file, and renames it. If this fails, such as on a full disk, leaves no other file.
///
/// A pipe, a mount point, and a file in a read-only directory cannot be replaced, and are written in place.
pub fn replace_file(path: &Path, text: &Masked) -> io::Result<()> {
    let text = text.as_str();
    let old = fs::metadata(path).ok();
    if old.as_ref().is_some_and(|old| !old.is_file()) {
        return fs::write(path, text);
    }
    let [path, new] = with_temporary_file(path);
    let _left_by_a_kill = fs::remove_file(&new);
    let replaced = File::create_new(&new).and_then(|mut file| {
        let _unless_unsupported = old.map(|old| file.set_permissions(old.permissions()));
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, &path)
    });
    if let Err(error) = replaced {
        let _removed = fs::remove_file(&new);
        let fixed = [ErrorKind::PermissionDenied, ErrorKind::ResourceBusy, ErrorKind::ReadOnlyFilesystem];
        return if fixed.contains(&error.kind()) { fs::write(path, text) } else { Err(error) };
    }
    let _unless_unsupported = File::open(path.with_file_name(".")).and_then(|directory| directory.sync_all());
    Ok(())
}

/// The file that [`replace_file`] changes, and its temporary file.
pub fn with_temporary_file(path: &Path) -> [PathBuf; 2] {
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let new = path.with_file_name(format!(".{}.new", path.file_name().unwrap_or_default().display()));
    [path, new]
}
