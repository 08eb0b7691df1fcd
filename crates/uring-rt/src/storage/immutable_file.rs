//! Files that are written once, and then only read.

use std::ffi::OsString;
use std::fmt;
use std::future::Future;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};

use samestep_provider_traits::{File, OpenOptions, StorageProvider, relative_path};

use super::UringStorage;
use super::file::UringFile;
use crate::base::budget::charge_error;
use crate::storage::range_read::ReadView;
use crate::storage::read_many::{Merging, ReadMany};
use crate::storage::stream::{StreamReader, StreamWriter, Streaming};

/// Writes a file that appears at its path only when it is complete. Created by [`UringStorage::create_immutable`].
///
/// Until [`Self::seal`] succeeds, the bytes are in a file whose name has the suffix `.unsealed`. If the writer is
/// dropped earlier, or the machine fails, that file stays, and the next writer for the same path replaces it. Two
/// writers must not write the same path at the same time.
pub struct ImmutableWriter {
    storage: UringStorage,
    path: PathBuf,
    unsealed: PathBuf,
    file: UringFile,
    writer: StreamWriter,
}

/// An open file that does not change any more. Created by [`ImmutableWriter::seal`] and
/// [`UringStorage::open_immutable`]. Clones are handles to the same open file.
///
/// Reads bypass the page cache if the file system supports direct I/O. Concurrent reads of the same bytes
/// [are shared](UringFile::read_shared). No program may change the file while it is open: its length is read
/// only once, on opening.
#[derive(Clone)]
pub struct ImmutableFile {
    file: UringFile,
    len: u64,
}

impl UringStorage {
    /// Creates a writer for a new file. The file appears at `path` when [`ImmutableWriter::seal`] succeeds. `streaming`
    /// sets the size and the number of the writes in flight.
    ///
    /// # Errors
    ///
    /// [`AlreadyExists`](ErrorKind::AlreadyExists) if there is a file or directory at `path`, and the errors of
    /// creating the file.
    pub fn create_immutable(
        &self,
        path: &Path,
        streaming: Streaming,
    ) -> impl Future<Output = io::Result<ImmutableWriter>> + use<> {
        let (storage, path) = (self.clone(), relative_path(path));
        async move {
            let path = charge_error(path).await?;
            match storage.metadata(&path).await {
                Ok(_) => return Err(ErrorKind::AlreadyExists.into()),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
            let unsealed = unsealed(&path);
            // After a crash in `seal`, a leftover can be a second hard link to a complete file that was renamed since.
            // So remove the name, and do not truncate the file.
            match storage.remove(&unsealed).await {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            let file =
                storage.open_direct_or_buffered(&unsealed, OpenOptions::read_write().create_empty()).await?;
            let writer = file.stream_writer(streaming);
            Ok(ImmutableWriter { storage, path, unsealed, file, writer })
        }
    }

    /// Opens the file at `path` for reading. No program may change the file while it is open.
    pub fn open_immutable(&self, path: &Path) -> impl Future<Output = io::Result<ImmutableFile>> + use<> {
        let (storage, path) = (self.clone(), relative_path(path));
        async move {
            let path = charge_error(path).await?;
            let file = storage.open_direct_or_buffered(&path, OpenOptions::read_only()).await?;
            let len = file.metadata().await?.len;
            Ok(ImmutableFile { file, len })
        }
    }

    /// Opens a file for direct I/O, or without it if the file system has none.
    async fn open_direct_or_buffered(&self, path: &Path, options: OpenOptions) -> io::Result<UringFile> {
        match self.open(path, options.direct()).await {
            Err(error) if error.kind() == ErrorKind::Unsupported => self.open(path, options).await,
            opened => opened,
        }
    }
}

impl ImmutableWriter {
    /// Appends `bytes` to the file, through a buffer. Waits only if [`Streaming::chunks_max`] writes are already in
    /// flight.
    ///
    /// # Errors
    ///
    /// The error of any write to the file so far. After an error, all later calls fail, too.
    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.writer.write(bytes).await
    }

    /// The number of bytes that the writer has accepted so far.
    pub fn position(&self) -> u64 {
        self.writer.position()
    }

    /// Completes the file. Waits until all accepted bytes are durable, and then makes the file appear at its
    /// path. When this returns, the directory entry is durable, too.
    ///
    /// # Errors
    ///
    /// [`AlreadyExists`](ErrorKind::AlreadyExists) if another file was created at the path meanwhile, and the errors of
    /// writing, syncing and renaming. After an error, there is either no file at the path or a complete one.
    pub async fn seal(self) -> io::Result<ImmutableFile> {
        let Self { storage, path, unsealed, file, writer } = self;
        let len = writer.position();
        writer.finish().await?;
        // Unlike a rename, a hard link never replaces a file.
        storage.hard_link(&unsealed, &path).await?;
        storage.remove(&unsealed).await?;
        storage.sync_dir(path.parent().unwrap_or(Path::new(""))).await?;
        Ok(ImmutableFile { file, len })
    }
}

impl ImmutableFile {
    /// The length of the file in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether the file is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Reads a range of bytes, which needs no alignment. Returns fewer bytes if the file ends within the range.
    /// Concurrent calls for the same bytes share one read; see [`UringFile::read_shared`].
    ///
    /// # Panics
    ///
    /// If the range ends before it starts.
    pub fn read(&self, range: Range<u64>) -> impl Future<Output = io::Result<ReadView>> + use<> {
        let within = range.start.min(self.len)..range.end.min(self.len);
        assert!(range.start <= range.end, "range {range:?} ends before it starts");
        self.file.read_shared(within)
    }

    /// Returns a [`ReadMany`], which reads many ranges of bytes with several reads in flight; see
    /// [`UringFile::read_many`].
    pub fn read_many(
        &self,
        ranges: impl IntoIterator<Item = Range<u64>, IntoIter: 'static>,
        merging: Merging,
    ) -> ReadMany {
        self.file.read_many(ranges, merging)
    }

    /// Reads a range of bytes sequentially; see [`UringFile::stream_reader`].
    pub fn stream_reader(&self, range: Range<u64>, streaming: Streaming) -> StreamReader {
        self.file.stream_reader(range.start.min(self.len)..range.end.min(self.len), streaming)
    }

    /// Closes the file for all its handles. Later reads through other clones fail.
    pub async fn close(self) -> io::Result<()> {
        self.file.close().await
    }
}

impl fmt::Debug for ImmutableWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ImmutableWriter")
            .field("path", &self.path)
            .field("position", &self.position())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for ImmutableFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ImmutableFile").field("len", &self.len).finish_non_exhaustive()
    }
}

/// The name of the file until it is complete.
fn unsealed(path: &Path) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(".unsealed");
    name.into()
}
