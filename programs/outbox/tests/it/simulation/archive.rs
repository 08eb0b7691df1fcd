//! Carries a directory from one machine to another.

use std::io;
use std::path::{Path, PathBuf};

use samestep_provider_traits::{File, FileKind, OpenOptions, StorageProvider};

/// The directories and files below a directory, parents first.
#[derive(Clone, Default)]
pub(super) struct Archive {
    directories: Vec<PathBuf>,
    files: Vec<(PathBuf, Vec<u8>)>,
}

impl Archive {
    pub(super) async fn pack(storage: &impl StorageProvider, root: &str) -> io::Result<Self> {
        let (mut archive, mut unread) = (Self::default(), vec![PathBuf::from(root)]);
        while let Some(directory) = unread.pop() {
            for entry in storage.list(&directory).await? {
                let path = directory.join(entry.name);
                if entry.kind == FileKind::Directory {
                    unread.push(path);
                } else {
                    archive.files.push((path.clone(), read(storage, &path).await?));
                }
            }
            archive.directories.push(directory);
        }
        Ok(archive)
    }

    /// The files are durable on return.
    pub(super) async fn unpack(&self, storage: &impl StorageProvider) -> io::Result<()> {
        for directory in &self.directories {
            storage.create_dir_all(directory).await?;
        }
        for (path, bytes) in &self.files {
            let file = storage.open(path, OpenOptions::read_write().create_empty()).await?;
            file.write_all_at(bytes.clone(), 0).await.0?;
            file.sync_all().await?;
        }
        for directory in self.directories.iter().map(PathBuf::as_path).chain([Path::new(".")]) {
            storage.sync_dir(directory).await?;
        }
        Ok(())
    }
}

pub(super) async fn read(storage: &impl StorageProvider, path: &Path) -> io::Result<Vec<u8>> {
    let file = storage.open(path, OpenOptions::read_only()).await?;
    let length = file.metadata().await?.len.try_into().map_err(io::Error::other)?;
    let (outcome, bytes) = file.read_exact_at(vec![0; length], 0).await;
    outcome.map(|()| bytes)
}
