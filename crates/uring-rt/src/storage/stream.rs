//! Sequential access to a file, with read-ahead and write-behind.

use std::collections::VecDeque;
use std::fmt;
use std::future::{Future, poll_fn};
use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll};

use samestep_provider_traits::{File, IoBuf};

use super::file::UringFile;
use crate::base::budget;
use crate::storage::range_read::ReadView;
use crate::storage::read_many::{Merging, ReadMany};
use crate::sys::DmaBuffer;

/// The chunk size and the number of chunks in flight, for a [`StreamReader`], [`StreamWriter`] or
/// [`ImmutableWriter`](crate::ImmutableWriter).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Streaming {
    /// Size of each read or write, in bytes. The size is rounded up to the file's alignment. The first and the last one
    /// can be shorter.
    pub chunk_bytes: usize,
    /// Maximum number of reads or writes in flight. A value of 0 counts as 1. A stream needs up to this many buffers of
    /// `chunk_bytes`, and a writer one more.
    pub chunks_max: usize,
}

/// Reads a file sequentially, with read-ahead. Created by [`UringFile::stream_reader`].
///
/// # Example
///
/// Write a file with a [`StreamWriter`], and read it back chunk by chunk:
///
/// ```
/// use std::path::Path;
///
/// use samestep_provider_traits::{OpenOptions, Providers, StorageProvider};
/// use samestep_uring_rt::{Runtime, Streaming};
///
/// let runtime = Runtime::new()?;
/// let dir = tempfile::tempdir()?;
/// let world = runtime.providers(dir.path(), 7)?;
/// let streaming = Streaming { chunk_bytes: 64 * 1024, chunks_max: 4 };
/// let lines = runtime.block_on(async {
///     let file = world.storage().open(Path::new("log"), OpenOptions::read_write().create_new()).await?;
///     let mut writer = file.stream_writer(streaming);
///     for number in 0..20_000 {
///         writer.write(format!("line {number}\n").as_bytes()).await?;
///     }
///     let length = writer.position();
///     writer.finish().await?;
///
///     let mut reader = file.stream_reader(0..length, streaming);
///     let mut lines = 0;
///     while let Some(chunk) = reader.next_chunk().await {
///         lines += chunk?.iter().filter(|byte| **byte == b'\n').count();
///     }
///     Ok::<_, std::io::Error>(lines)
/// })?;
/// assert_eq!(lines, 20_000);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct StreamReader {
    chunks: ReadMany,
    /// The unread rest of the last chunk.
    rest: Option<ReadView>,
    is_over: bool,
}

/// Writes a file sequentially, with several writes in flight. Created by [`UringFile::stream_writer`].
///
/// The file is complete and durable after [`Self::finish`]. If the writer is dropped earlier, the writes that were
/// started may still reach the file. [`StreamReader`] has an example.
pub struct StreamWriter {
    file: UringFile,
    streaming: Streaming,
    /// The file offset of the chunk that is being filled.
    chunk_start: u64,
    chunk: DmaBuffer,
    filled: usize,
    writes: VecDeque<Write>,
    spare: Vec<DmaBuffer>,
    failure: Option<(io::ErrorKind, String)>,
}

/// A write of one chunk.
enum Write {
    InFlight(Pin<Box<dyn Future<Output = Ended>>>),
    Ended(Ended),
}

/// The result of a write, and its buffer.
type Ended = (io::Result<()>, DmaBuffer);

impl UringFile {
    /// Creates a reader that returns the bytes of `range` in order, with read-ahead. It ends early if the
    /// file ends within `range`. Offsets need no alignment.
    pub fn stream_reader(&self, range: Range<u64>, streaming: Streaming) -> StreamReader {
        let streaming = streaming.aligned_for(self);
        let chunk_bytes = streaming.chunk_bytes as u64;
        let Range { mut start, end } = range;
        let ranges = std::iter::from_fn(move || {
            // The first chunk may be shorter, so that the others begin at multiples of the chunk size.
            let next = (start - start % chunk_bytes).saturating_add(chunk_bytes).min(end);
            let chunk = (start < next).then_some(start..next);
            start = next;
            chunk
        });
        let merging = Merging { joined_bytes_max: 0, gap_bytes_max: 0, reads_max: streaming.chunks_max };
        StreamReader { chunks: self.read_many(ranges, merging), rest: None, is_over: false }
    }

    /// Creates a writer that overwrites the file from offset 0. [`StreamWriter::finish`] then sets the file's length to
    /// the number of written bytes. If the file was opened for
    /// [appending](samestep_provider_traits::OpenOptions::append), all calls of the writer fail.
    pub fn stream_writer(&self, streaming: Streaming) -> StreamWriter {
        let streaming = streaming.aligned_for(self);
        let failure = self.is_append().then(|| {
            let message = "the file was opened for appending, but a stream is written from offset 0: open the file \
                           without `OpenOptions::append`";
            (io::ErrorKind::InvalidInput, message.to_owned())
        });
        StreamWriter {
            chunk: self.buffer(streaming.chunk_bytes),
            file: self.clone(),
            streaming,
            chunk_start: 0,
            filled: 0,
            writes: VecDeque::new(),
            spare: Vec::new(),
            failure,
        }
    }
}

impl Default for Streaming {
    /// Four chunks of 128 KiB.
    fn default() -> Self {
        Self { chunk_bytes: 128 << 10, chunks_max: 4 }
    }
}

impl Streaming {
    fn aligned_for(self, file: &UringFile) -> Self {
        let unit = usize::try_from(file.alignment().offset_bytes).expect("the alignment must fit a usize");
        Self {
            chunk_bytes: self.chunk_bytes.max(1).next_multiple_of(unit),
            chunks_max: self.chunks_max.max(1),
        }
    }
}

impl StreamReader {
    /// Returns the next chunk of bytes, without a copy. A chunk contains at most [`Streaming::chunk_bytes`].
    /// Returns `None` at the end of the range or of the file.
    ///
    /// # Errors
    ///
    /// The error of the read. After an error, the next call returns `None`.
    pub async fn next_chunk(&mut self) -> Option<io::Result<ReadView>> {
        if self.is_over || self.rest.as_ref().is_some_and(|rest| !rest.is_empty()) {
            budget::charge().await;
        }
        if let Some(rest) = self.rest.take().filter(|rest| !rest.is_empty()) {
            return Some(Ok(rest));
        }
        if self.is_over {
            return None;
        }
        let Some((wanted, chunk)) = self.chunks.next().await else {
            self.is_over = true;
            return None;
        };
        match chunk {
            Ok(chunk) => {
                // The file ends here, so the reads ahead have no bytes.
                self.is_over = (chunk.len() as u64) < wanted.end - wanted.start;
                (!chunk.is_empty()).then_some(Ok(chunk))
            }
            Err(error) => {
                self.is_over = true;
                Some(Err(error))
            }
        }
    }

    /// Copies the next bytes to the front of `out`, and returns their number, which can be less than the length of
    /// `out`. Returns 0 at the end of the range or of the file, or if `out` is empty.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::next_chunk`].
    pub async fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if out.is_empty() {
            budget::charge().await;
            return Ok(0);
        }
        let Some(chunk) = self.next_chunk().await else { return Ok(0) };
        let chunk = chunk?;
        let count = chunk.len().min(out.len());
        out[..count].copy_from_slice(&chunk[..count]);
        self.rest = Some(chunk.slice(count..chunk.len()));
        Ok(count)
    }
}

impl StreamWriter {
    /// Returns the free part of the current buffer, to write bytes without a copy: put the bytes into its front, and
    /// then call [`Self::advance`]. The returned slice can contain older bytes. It is empty only if the future of an
    /// earlier call was dropped while it waited: then call [`Self::advance`] with 0.
    pub fn room(&mut self) -> &mut [u8] {
        &mut self.chunk[self.filled..]
    }

    /// Appends the first `count` bytes of [`Self::room`] to the file. Waits only if [`Streaming::chunks_max`] writes
    /// are already in flight.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::write`].
    ///
    /// # Panics
    ///
    /// If `count` exceeds the length of [`Self::room`].
    pub async fn advance(&mut self, count: usize) -> io::Result<()> {
        budget::charge().await;
        self.accept(count).await
    }

    async fn accept(&mut self, count: usize) -> io::Result<()> {
        self.check()?;
        let spare = self.chunk.len() - self.filled;
        assert!(count <= spare, "`advance` was called with {count} bytes, but `room` has only {spare}");
        self.filled += count;
        if self.filled == self.chunk.len() { self.start_write().await } else { Ok(()) }
    }

    /// Appends `bytes` to the file, through a buffer. Waits only if [`Streaming::chunks_max`] writes are already in
    /// flight.
    ///
    /// # Errors
    ///
    /// The error of any write of this stream so far. After an error, all later calls fail, too.
    pub async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        budget::charge().await;
        self.check()?;
        while !bytes.is_empty() {
            let spare = self.room();
            let count = bytes.len().min(spare.len());
            spare[..count].copy_from_slice(&bytes[..count]);
            bytes = &bytes[count..];
            self.accept(count).await?;
        }
        Ok(())
    }

    /// The number of bytes that the writer has accepted so far.
    pub fn position(&self) -> u64 {
        self.chunk_start + self.filled as u64
    }

    /// Completes the file. Waits for all writes, sets the file's length to [`Self::position`], and syncs the file. When
    /// this returns, the file is durable.
    ///
    /// # Errors
    ///
    /// The error of any write, of the truncation or of the sync. After an error, the content of the file is unknown.
    pub async fn finish(mut self) -> io::Result<()> {
        budget::charge_error(self.check()).await?;
        let length = self.position();
        if self.filled > 0 {
            let unit =
                usize::try_from(self.file.alignment().offset_bytes).expect("the alignment must fit a usize");
            let padded = self.filled.next_multiple_of(unit);
            self.chunk[self.filled..].fill(0);
            self.filled = padded;
            self.start_write().await?;
        }
        while !self.writes.is_empty() {
            self.end_write().await?;
        }
        // If the length is right already, a truncation would only cost the file system a journal entry.
        if self.file.metadata().await?.len != length {
            self.file.set_len(length).await?;
        }
        self.file.sync_data().await
    }

    /// Starts the write of the chunk, after waiting until fewer than the maximum are in flight.
    async fn start_write(&mut self) -> io::Result<()> {
        while self.writes.len() >= self.streaming.chunks_max {
            self.end_write().await?;
        }
        let chunk_bytes = self.streaming.chunk_bytes;
        let fresh = self.spare.pop().unwrap_or_else(|| self.file.buffer(chunk_bytes));
        let (chunk, len, at) = (std::mem::replace(&mut self.chunk, fresh), self.filled, self.chunk_start);
        self.chunk_start += len as u64;
        self.filled = 0;
        let file = self.file.clone();
        let mut write = Write::InFlight(Box::pin(async move {
            let (outcome, chunk) = file.write_all_at(chunk.slice(0..len), at).await;
            (outcome, chunk.into_inner())
        }));
        // The write starts when it is first polled.
        poll_fn(|cx| {
            write.advance(cx);
            Poll::Ready(())
        })
        .await;
        self.writes.push_back(write);
        Ok(())
    }

    /// Waits for the oldest write, while the others continue.
    async fn end_write(&mut self) -> io::Result<()> {
        poll_fn(|cx| {
            // Polls all writes, so that short ones continue, too.
            self.writes.iter_mut().for_each(|write| write.advance(cx));
            if matches!(self.writes.front(), Some(Write::InFlight(_))) {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        })
        .await;
        let Some(Write::Ended((outcome, chunk))) = self.writes.pop_front() else { return Ok(()) };
        self.spare.push(chunk);
        outcome.inspect_err(|error| {
            let message =
                format!("an earlier write of this stream failed, so the file is incomplete: {error}");
            self.failure = Some((error.kind(), message));
        })
    }

    fn check(&self) -> io::Result<()> {
        let Some((kind, message)) = &self.failure else { return Ok(()) };
        Err(io::Error::new(*kind, message.clone()))
    }
}

impl Write {
    fn advance(&mut self, cx: &mut Context<'_>) {
        if let Self::InFlight(writing) = self
            && let Poll::Ready(ended) = writing.as_mut().poll(cx)
        {
            *self = Self::Ended(ended);
        }
    }
}

impl fmt::Debug for StreamWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamWriter")
            .field("file", &self.file)
            .field("position", &self.position())
            .field("under_way", &self.writes.len())
            .finish_non_exhaustive()
    }
}
