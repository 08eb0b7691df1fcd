//! Creates, syncs and measures the directory of a log.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use crate::Result;

/// Creates a temporary directory in `parent`, by default in `target/` of this workspace.
pub(crate) fn scratch(parent: Option<&Path>) -> Result<TempDir> {
    let parent = parent.unwrap_or(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/target")));
    fs::create_dir_all(parent)?;
    Ok(tempfile::Builder::new().prefix("benches-").tempdir_in(parent)?)
}

/// Writes all dirty data of the file system of `dir` to the disk, so that no measurement pays for the previous one.
pub(crate) fn sync_file_system(dir: &Path) {
    #[cfg(target_os = "linux")]
    if let Ok(dir) = fs::File::open(dir) {
        let _best_effort = rustix::fs::syncfs(&dir);
    }
    #[cfg(not(target_os = "linux"))]
    {
        let _ = dir;
        rustix::fs::sync();
    }
}

/// Disk space of all files in `dir` and its subdirectories, in bytes, without holes.
pub(crate) fn used_bytes(dir: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    let bytes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => used_bytes(&entry.path()),
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    });
    bytes.sum()
}
