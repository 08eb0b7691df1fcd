//! Reads many ranges of one file: joins neighbouring ranges, and keeps several reads in flight.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::ops::Range;
use std::task::{Context, Poll};

use rustix::fs::SeekFrom;
use samestep_provider_traits::{Alignment, File, FileKind, IoBuf, IoBufMut};

use super::file::UringFile;
use super::range_read::{Ended, Read, ReadView};
use crate::base::budget;
use crate::sys::DmaBuffer;

/// Settings of [`UringFile::read_many`]: which ranges are merged into one read, and how many reads are in
/// flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Merging {
    /// Maximum length of a read that covers several ranges, in bytes. A single range is read by one operation, even if
    /// it is longer. At most 65,536 ranges share a read.
    pub joined_bytes_max: usize,
    /// Maximum number of unneeded bytes between two ranges that are merged. With 0, only adjacent or
    /// overlapping ranges are merged.
    pub gap_bytes_max: usize,
    /// Maximum number of reads in flight. A value of 0 counts as 1.
    pub reads_max: usize,
}

impl Default for Merging {
    /// Joins ranges that are at most 4 KiB apart into reads of up to 128 KiB, with 32 reads in flight.
    fn default() -> Self {
        Self { joined_bytes_max: 128 << 10, gap_bytes_max: 4096, reads_max: 32 }
    }
}

/// The results of reading many ranges, in the order of the ranges. Created by [`UringFile::read_many`].
///
/// This value can be dropped at any time. Reads in flight then complete in the background, and their bytes are
/// discarded.
pub struct ReadMany {
    file: UringFile,
    ranges: Box<dyn Iterator<Item = Range<u64>>>,
    /// The range that did not fit into the last read.
    next: Option<Range<u64>>,
    merging: Merging,
    reads: VecDeque<Read>,
    charge: budget::Charge,
}

impl UringFile {
    /// Returns a [`ReadMany`], which reads many ranges of bytes and returns them in the order of `ranges`. No
    /// read starts before the first poll of the [`ReadMany`]. Ranges that are close to each other are merged
    /// into one read, and several reads are in flight. `merging` limits the length of merged reads and the
    /// number of reads in flight.
    ///
    /// Only consecutive ranges are merged, so sort them if possible. Offsets and lengths need no alignment,
    /// even if the file was opened for direct I/O.
    pub fn read_many(
        &self,
        ranges: impl IntoIterator<Item = Range<u64>, IntoIter: 'static>,
        merging: Merging,
    ) -> ReadMany {
        let merging = Merging { reads_max: merging.reads_max.max(1), ..merging };
        let ranges = Box::new(ranges.into_iter());
        ReadMany {
            file: self.clone(),
            ranges,
            next: None,
            merging,
            reads: VecDeque::new(),
            charge: budget::Charge::default(),
        }
    }

    /// Reads a range of bytes, which needs no alignment. If the file ends within the range, the result is shorter, and
    /// memory is allocated only for the bytes that exist.
    ///
    /// # Errors
    ///
    /// The errors of the read, and [`OutOfMemory`](io::ErrorKind::OutOfMemory) if the bytes do not fit into memory.
    ///
    /// # Panics
    ///
    /// If the range ends before it starts.
    pub async fn read_range(&self, range: Range<u64>) -> io::Result<ReadView> {
        let merging = Merging { joined_bytes_max: 0, gap_bytes_max: 0, reads_max: 1 };
        let mut reads = self.read_many([range], merging);
        reads.next().await.expect("a read of one range must return one result").1
    }
}

impl ReadMany {
    /// Waits for the next range, and returns it with its bytes or the error of its read. The result is
    /// shorter than the range if the file ends within it. After an error, the next call continues with the
    /// next range. Returns `None` after the last range.
    ///
    /// # Panics
    ///
    /// If one of the ranges ends before it starts.
    pub async fn next(&mut self) -> Option<(Range<u64>, io::Result<ReadView>)> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Polls for the next range; see [`Self::next`].
    ///
    /// # Panics
    ///
    /// If one of the ranges ends before it starts.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<(Range<u64>, io::Result<ReadView>)>> {
        self.start_reads();
        for read in &mut self.reads {
            read.advance(cx);
        }
        if !self.reads.front().is_some_and(Read::is_in_flight) {
            std::task::ready!(self.charge.poll(cx));
        }
        let Some(first) = self.reads.front_mut() else { return Poll::Ready(None) };
        let Some(result) = first.take() else { return Poll::Pending };
        if first.is_consumed() {
            self.reads.pop_front();
            // Starts further reads now, so that they are in flight while the caller handles this range.
            self.start_reads();
            for read in &mut self.reads {
                read.advance(cx);
            }
        }
        Poll::Ready(Some(result))
    }

    fn start_reads(&mut self) {
        while self.reads.len() < self.merging.reads_max {
            let Some((start, end, wanted)) = self.join() else { return };
            self.reads.push_back(start_read(&self.file, start..end, wanted));
        }
    }

    /// Joins the next ranges into one read. Returns its start, its end and the ranges.
    fn join(&mut self) -> Option<(u64, u64, VecDeque<Range<u64>>)> {
        let first = self.next.take().or_else(|| self.ranges.next())?;
        assert!(first.start <= first.end, "range {first:?} ends before it starts");
        let (mut start, mut end) = (first.start, first.end);
        let mut wanted = VecDeque::from([first]);
        while wanted.len() < RANGES_MAX
            && let Some(range) = self.ranges.next()
        {
            assert!(range.start <= range.end, "range {range:?} ends before it starts");
            let is_near = range.start <= end.saturating_add(self.merging.gap_bytes_max as u64)
                && range.end.saturating_add(self.merging.gap_bytes_max as u64) >= start;
            let joined = start.min(range.start)..end.max(range.end);
            if !is_near || joined.end - joined.start > self.merging.joined_bytes_max as u64 {
                self.next = Some(range);
                break;
            }
            (start, end) = (joined.start, joined.end);
            wanted.push_back(range);
        }
        Some((start, end, wanted))
    }
}

impl fmt::Debug for ReadMany {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, merging, reads, .. } = self;
        f.debug_struct("ReadMany")
            .field("file", file)
            .field("merging", merging)
            .field("under_way", &reads.len())
            .finish_non_exhaustive()
    }
}

/// Starts a read of `range`, extended at both ends to the file's alignment.
pub(super) fn start_read(file: &UringFile, range: Range<u64>, wanted: VecDeque<Range<u64>>) -> Read {
    let Alignment { offset_bytes, .. } = file.alignment();
    let start = range.start - range.start % offset_bytes;
    let len =
        range.end.checked_next_multiple_of(offset_bytes).and_then(|end| usize::try_from(end - start).ok());
    let file = file.clone();
    let reading = async move {
        let nothing = || file.core().dma.heap().take(0, 1);
        if range.is_empty() {
            return (Ok(()), nothing(), 0);
        }
        let Some(len) = len else {
            let message = format!("range {range:?} is too long, or ends after the largest offset of a file");
            return (Err(io::Error::new(io::ErrorKind::InvalidInput, message)), nothing(), 0);
        };
        let buffer = match bounded(&file, start, len).await {
            Ok(len) => file.try_buffer(len),
            Err(error) => Err(error),
        };
        match buffer {
            Ok(buf) => read_to_end(&file, buf, start).await,
            Err(error) => (Err(error), nothing(), 0),
        }
    };
    Read::new(start, wanted, reading)
}

/// Limits the length of a read from `start` to little more than the rest of the file. Otherwise a length from a corrupt
/// file could decide how much memory is allocated.
async fn bounded(file: &UringFile, start: u64, len: usize) -> io::Result<usize> {
    if len <= UNCHECKED_BYTES_MAX {
        return Ok(len);
    }
    let metadata = file.metadata().await?;
    let file_len = match metadata.kind {
        FileKind::File => metadata.len,
        // The metadata of a device lacks its length. Seeking is harmless, as the position of the descriptor is not
        // used.
        _ => rustix::fs::seek(&file.fd()?, SeekFrom::End(0))?,
    };
    // Some files, such as those of `/proc`, have bytes but report a length of 0.
    let left = file_len.saturating_sub(start).max(UNCHECKED_BYTES_MAX as u64);
    let left = left.checked_next_multiple_of(file.alignment().offset_bytes).unwrap_or(u64::MAX);
    Ok(usize::try_from(left).unwrap_or(usize::MAX).min(len))
}

/// Fills the buffer, or reads up to the end of the file, and returns the number of bytes read.
async fn read_to_end(file: &UringFile, mut buf: DmaBuffer, start: u64) -> Ended {
    let (total, unit) = (buf.bytes_total(), file.alignment().offset_bytes);
    let mut count = 0;
    while count < total {
        let (outcome, rest) = file.read_at(buf.slice_mut(count..total), start + count as u64).await;
        buf = rest.into_inner();
        match outcome {
            Ok(0) => break,
            Ok(read) => count += read,
            Err(error) => return (Err(error), buf, count),
        }
        // Only the end of the file can end a direct read at an unaligned offset.
        if !(count as u64).is_multiple_of(unit) {
            break;
        }
    }
    debug_assert!(buf.bytes_init() >= count, "the buffer must contain all bytes that were read");
    (Ok(()), buf, count)
}

/// The maximum number of ranges that share one read. Without it, ranges that repeat would be collected without end.
const RANGES_MAX: usize = 1 << 16;
/// Reads up to this length are made without checking the length of the file.
const UNCHECKED_BYTES_MAX: usize = 1 << 20;
