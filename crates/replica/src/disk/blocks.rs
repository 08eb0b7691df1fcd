//! The file of a snapshot, as blocks with checksums. One block at a time is in memory.

use std::io;
use std::path::{Path, PathBuf};

use samestep_provider_traits::{File, OpenOptions, StorageProvider};

use super::{Directory, LATER_RELEASE};
use crate::error::Error;
use crate::records::SEQUENCE_BYTES_MAX;

/// A file that gets its name once it is complete and durable.
pub(crate) struct BlockWriter<'a, S: StorageProvider> {
    directory: &'a Directory<S>,
    path: PathBuf,
    file: S::File,
    len: u64,
    synced: u64,
    checksum: u32,
}

pub(crate) struct BlockReader<S: StorageProvider> {
    pub(super) path: PathBuf,
    file: S::File,
    /// The number of bytes that were read.
    pub(super) len: u64,
    checksum: u32,
}

impl<S: StorageProvider> Directory<S> {
    /// Begins the file of a leader's snapshot.
    pub(crate) async fn receive_blocks(&self) -> Result<BlockWriter<'_, S>, Error> {
        self.write_blocks(self.path.join(RECEIVED)).await
    }

    /// `path` is the name of the file until it is complete.
    pub(super) async fn write_blocks(&self, path: PathBuf) -> Result<BlockWriter<'_, S>, Error> {
        // The last write of an abandoned transfer may still be in flight, so its file is not used again.
        self.remove(&path).await?;
        let file = self.storage.open(&path, OpenOptions::read_write().create_new().mode(0o600)).await;
        let file = file.map_err(|error| Error::storage(&path, error))?;
        let mut writer = BlockWriter { directory: self, path, file, len: 0, synced: 0, checksum: 0 };
        writer.append(MAGIC.to_vec()).await?;
        Ok(writer)
    }

    pub(crate) async fn read_blocks(&self, path: PathBuf) -> Result<BlockReader<S>, Error> {
        let file = match self.storage.open(&path, OpenOptions::read_only()).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(Error::storage(path, "the file is missing"));
            }
            opened => opened.map_err(|error| Error::storage(&path, error))?,
        };
        let mut reader = BlockReader { path, file, len: 0, checksum: 0 };
        let magic = reader.read(MAGIC.len()).await?;
        match magic.strip_prefix(&MAGIC[..MAGIC.len() - 2]) {
            Some([b'1' | b'2', b'\n']) => Ok(reader),
            Some([b'3'..=b'9', _]) => Err(Error::storage(reader.path, LATER_RELEASE)),
            _ => Err(reader.corrupt()),
        }
    }
}

impl<S: StorageProvider> BlockWriter<'_, S> {
    /// An empty block ends the file, so only [`Self::finish`] writes one.
    pub(crate) async fn write(&mut self, block: &[u8]) -> Result<(), Error> {
        let len = u32::try_from(block.len()).expect("a block must be shorter than 4 GiB").to_le_bytes();
        self.checksum = chained(self.checksum, len, block);
        self.append([&len, &self.checksum.to_le_bytes(), block].concat()).await
    }

    /// Makes the file durable under the name `target`, and returns its length.
    pub(crate) async fn finish(mut self, target: &Path) -> Result<u64, Error> {
        self.write(&[]).await?;
        let (directory, path) = (self.directory, &self.path);
        let finished = async {
            self.file.sync_data().await?;
            directory.storage.rename(path, target).await?;
            directory.storage.sync_dir(target.parent().unwrap_or(Path::new(""))).await
        };
        let finished = finished.await;
        if finished.is_err() {
            let _removed_at_the_next_start = directory.remove(path).await;
        }
        finished.map(|()| self.len).map_err(|error| Error::storage(path, error))
    }

    async fn append(&mut self, bytes: Vec<u8>) -> Result<(), Error> {
        let (mut written, bytes) = self.file.write_all_at(bytes, self.len).await;
        self.len += bytes.len() as u64;
        if written.is_ok() && self.len - self.synced >= SYNC_BYTES {
            self.synced = self.len;
            written = self.file.sync_data().await;
        }
        if written.is_err() {
            let _removed_at_the_next_start = self.directory.remove(&self.path).await;
        }
        written.map_err(|error| Error::storage(&self.path, error))
    }
}

impl<S: StorageProvider> BlockReader<S> {
    /// Returns the next block, which is verified, or `None` after the last one.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let header = self.read(8).await?;
        let [len, checksum] =
            [&header[..4], &header[4..]].map(|field| field.try_into().expect("it has 4 bytes"));
        let block_bytes = u32::from_le_bytes(len) as usize;
        if block_bytes > SEQUENCE_BYTES_MAX {
            return Err(self.corrupt());
        }
        let block = self.read(block_bytes).await?;
        self.checksum = chained(self.checksum, len, &block);
        if self.checksum != u32::from_le_bytes(checksum) {
            return Err(self.corrupt());
        }
        Ok((!block.is_empty()).then_some(block))
    }

    pub(super) fn corrupt(&self) -> Error {
        let problem = format!("it is corrupt or cut before byte {}", self.len);
        Error::storage(&self.path, problem)
    }

    async fn read(&mut self, len: usize) -> Result<Vec<u8>, Error> {
        let (read, bytes) = self.file.read_exact_at(Vec::with_capacity(len), self.len).await;
        self.len += len as u64;
        match read {
            Ok(()) => Ok(bytes),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(self.corrupt()),
            Err(error) => Err(Error::storage(&self.path, error)),
        }
    }
}

/// The checksum covers the earlier blocks too, so no block can be missing or out of order.
fn chained(before: u32, len: [u8; 4], block: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(before);
    hasher.update(&len);
    hasher.update(block);
    hasher.finalize()
}

pub(super) const MADE: &str = "made.partial";
pub(super) const RECEIVED: &str = "received.partial";
const MAGIC: &[u8] = b"samestep replica snapshot 2\n";
/// One sync of a large file would delay those of the log for seconds.
const SYNC_BYTES: u64 = 8 << 20;
