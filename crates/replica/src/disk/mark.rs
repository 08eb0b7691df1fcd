//! The file `mark`, which reveals that a directory is a copy, or that its log has lost its end.
//!
//! No copy preserves the time at which a file was created, so the mark has its own. The node replaces the file shortly
//! after its log has grown. That also reveals a copy over the existing files.

use std::io;

use samestep_provider_traits::{File, Metadata, OpenOptions, StorageProvider};

use super::Directory;
use crate::consensus::recovery::Promises;
use crate::error::Error;
use crate::records::{decode, encode};

impl<S: StorageProvider> Directory<S> {
    pub(crate) async fn write_mark(&self, promises: Promises) -> Result<(), Error> {
        let (partial, path) = (self.path.join(PARTIAL), self.path.join(MARK));
        self.remove(&partial).await?;
        let written = async {
            let file =
                self.storage.open(&partial, OpenOptions::read_write().create_new().mode(0o600)).await?;
            let mut bytes = encode(&(birth(&self.storage.metadata(&partial).await?), promises));
            bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
            file.write_all_at(bytes, 0).await.0?;
            file.sync_all().await?;
            self.storage.rename(&partial, &path).await?;
            self.storage.sync_dir(&self.path).await
        };
        written.await.map_err(|error| Error::storage(&path, error))
    }

    /// Returns `None` if the mark is missing, corrupt or a copy.
    pub(super) async fn read_mark(&self) -> Result<Option<Promises>, Error> {
        let path = self.path.join(MARK);
        let read = async {
            let metadata = self.storage.metadata(&path).await?;
            let file = self.storage.open(&path, OpenOptions::read_only()).await?;
            let len = usize::try_from(metadata.len).unwrap_or(usize::MAX).min(MARK_BYTES_MAX);
            let (read, bytes) = file.read_exact_at(Vec::with_capacity(len), 0).await;
            read.map(|()| (birth(&metadata), bytes))
        };
        let (birth, bytes) = match read.await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| Error::storage(&path, error))?,
        };
        let body =
            bytes.split_last_chunk().filter(|(body, sum)| crc32fast::hash(body).to_le_bytes() == **sum);
        let mark = body.and_then(|(body, _)| decode::<(u128, Promises)>(body));
        Ok(mark.filter(|(stored, _)| *stored == birth).map(|(_, promises)| promises))
    }
}

/// The creation time in nanoseconds, or the inode number if the file system has no such time.
fn birth(metadata: &Metadata) -> u128 {
    let created = metadata.created.and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
    created.map_or(metadata.id.unwrap_or(0).into(), |since| since.as_nanos())
}

const MARK: &str = "mark";
const PARTIAL: &str = "mark.partial";
const MARK_BYTES_MAX: usize = 256;
