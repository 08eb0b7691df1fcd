//! Reads of many ranges and streams of files, on a ring that is late, short and failing.

use std::cell::Cell;
use std::future::Future;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use proptest::prelude::*;
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};
use samestep_test_support::{HANG_TIMEOUT, kernel, require, size};

use super::{Log, runtime};
use crate::sys::{Faults, Seen};
use crate::{Merging, Streaming, UringFile};

/// Bytes that depend on their position, and repeat every 251.
fn content(len: usize) -> Vec<u8> {
    (0..len).map(|at| u8::try_from(at % 251).unwrap()).collect()
}

/// Runs `test` with a file of `len` bytes. Skips it if direct I/O is requested but not supported.
fn on_file<Fut: Future<Output = ()>>(
    faults: Faults,
    options: OpenOptions,
    len: usize,
    test: impl FnOnce(UringFile, Log) -> Fut,
) {
    let root = tempfile::tempdir().unwrap();
    if options.is_direct() {
        require!(kernel::direct_io(root.path()));
    }
    std::fs::write(root.path().join("f"), content(len)).unwrap();
    let (runtime, [main, _]) = runtime(faults, HANG_TIMEOUT);
    let world = runtime.providers(root.path(), 1).unwrap();
    runtime.block_on(async {
        test(world.storage().open(Path::new("f"), options).await.unwrap(), main).await;
    });
    runtime.shutdown().unwrap();
}

/// Buffered and direct I/O. A direct read never ends at an unaligned byte.
fn ways(seed: u64) -> [(Faults, OpenOptions); 2] {
    let whole = Faults { short_file_rate: 0, ..Faults::new(seed) };
    [(Faults::new(seed), OpenOptions::read_write()), (whole, OpenOptions::read_write().direct())]
}

fn reads(log: &Log) -> usize {
    log.borrow().iter().filter(|seen| **seen == Seen::Pushed("read")).count()
}

async fn check(file: &UringFile, len: usize, ranges: Vec<Range<u64>>, merging: Merging) {
    let mut many = file.read_many(ranges.clone(), merging);
    let all = content(len);
    for range in ranges {
        let (found, bytes) = many.next().await.unwrap();
        assert_eq!(found, range, "results come in the order of the ranges");
        let within = |at: u64| usize::try_from(at).unwrap().min(len);
        assert!(bytes.unwrap()[..] == all[within(range.start)..within(range.end)], "{range:?}");
    }
    assert!(many.next().await.is_none());
}

/// Each case has ranges, the longest merged read, the widest gap to read over, and the expected number of reads.
#[test]
fn adjacent_ranges_are_merged() {
    type Case = (&'static [Range<u64>], usize, usize, usize);
    let cases: [Case; 8] = [
        (&[0..100, 100..200, 200..300], 4096, 0, 1),
        (&[0..100, 101..200], 4096, 0, 2),
        (&[0..100, 101..200], 4096, 1, 1),
        (&[200..300, 100..200, 0..100], 4096, 0, 1),
        (&[0..100, 50..70, 20..120], 4096, 0, 1),
        (&[0..100, 100..200, 200..300], 200, 0, 2),
        (&[0..5000, 5000..5001], 4096, 0, 2),
        (&[10..10, 10..20], 4096, 0, 1),
    ];
    for (ranges, joined_bytes_max, gap_bytes_max, expected) in cases {
        let whole = Faults { short_file_rate: 0, ..Faults::new(1) };
        on_file(whole, OpenOptions::read_only(), 8192, |file, log| async move {
            let merging = Merging { joined_bytes_max, gap_bytes_max, reads_max: 4 };
            check(&file, 8192, ranges.to_vec(), merging).await;
            assert_eq!(reads(&log), expected, "{ranges:?}");
        });
    }
}

/// An iterator that repeats one range without end is not read to its end before the first result.
#[test]
fn repeated_range_is_consumed_lazily() {
    on_file(Faults::new(5), OpenOptions::read_only(), 100, |file, _| async move {
        let consumed = Rc::new(Cell::new(0));
        let ranges = {
            let consumed = Rc::clone(&consumed);
            std::iter::repeat_n(10_u64..20, 1_000_000).inspect(move |_| consumed.set(consumed.get() + 1))
        };
        let merging = Merging { joined_bytes_max: 4096, gap_bytes_max: 0, reads_max: 2 };
        let mut many = file.read_many(ranges, merging);
        for _ in 0..3 {
            let (range, bytes) = many.next().await.unwrap();
            assert_eq!((range, &bytes.unwrap()[..]), (10..20, &content(20)[10..]));
        }
        assert!(consumed.get() < 200_000, "{} ranges were taken for three results", consumed.get());
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(size(8, 24)))]

    /// Any ranges, in any order, empty or past the end, return the bytes of the file.
    #[test]
    fn read_many_returns_the_bytes_of_the_file(
        seed in any::<u64>(),
        len in 0_usize..40_000,
        ranges in prop::collection::vec((0_u64..45_000, 0_u64..9000), 0..20),
        joined_bytes_max in 0_usize..20_000,
        gap_bytes_max in 0_usize..5000,
        reads_max in 0_usize..5,
    ) {
        let ranges: Vec<_> = ranges.into_iter().map(|(start, len)| start..start + len).collect();
        for (faults, options) in ways(seed) {
            let ranges = ranges.clone();
            on_file(faults, options, len, |file, _| async move {
                check(&file, len, ranges, Merging { joined_bytes_max, gap_bytes_max, reads_max }).await;
            });
        }
    }

    /// A file that was written as a stream reads back the same, and has none of its earlier content.
    #[test]
    fn file_stream_round_trips(
        seed in any::<u64>(),
        len in 0_usize..60_000,
        chunk in 1_usize..9000,
        chunk_bytes in 0_usize..12_000,
        chunks_max in 0_usize..5,
        start in 0_u64..70_000,
    ) {
        for (faults, options) in ways(seed) {
            on_file(faults, options, 30_000, |file, _| async move {
                let streaming = Streaming { chunk_bytes, chunks_max };
                let mut writer = file.stream_writer(streaming);
                let bytes: Vec<u8> = content(len + 7)[7..].to_vec();
                for chunk in bytes.chunks(chunk) {
                    writer.write(chunk).await.unwrap();
                }
                assert_eq!(writer.position(), len as u64);
                writer.finish().await.unwrap();
                assert_eq!(file.metadata().await.unwrap().len, len as u64);
                let mut reader = file.stream_reader(start..u64::MAX, streaming);
                let (mut read, mut buf) = (Vec::new(), vec![0; chunk]);
                loop {
                    let count = reader.read(&mut buf).await.unwrap();
                    if count == 0 {
                        break;
                    }
                    read.extend_from_slice(&buf[..count]);
                }
                assert!(read[..] == bytes[usize::try_from(start).unwrap().min(len)..]);
                assert!(reader.next_chunk().await.is_none());
            });
        }
    }
}

/// A reader starts its maximum number of reads in advance, even if it is not polled again.
#[test]
fn a_reader_reads_ahead() {
    let stuck = Faults { progress_rate: 20, short_file_rate: 0, entries: 64, ..Faults::new(2) };
    on_file(stuck, OpenOptions::read_only(), 100_000, |file, log| async move {
        let mut reader = file.stream_reader(0..100_000, Streaming { chunk_bytes: 1000, chunks_max: 7 });
        assert_eq!(reader.next_chunk().await.unwrap().unwrap().len(), 1000);
        assert_eq!(reads(&log), 8, "one is complete, and seven are in flight");
    });
}

/// If a read fails, each of its ranges gets the error, and the other ranges are still returned.
#[test]
fn failed_read_fails_only_its_own_ranges() {
    let failing = Faults { failing: Some(("read", libc::EIO)), ..Faults::new(3) };
    on_file(failing, OpenOptions::read_only(), 9000, |file, _| async move {
        let merging = Merging { joined_bytes_max: 4096, gap_bytes_max: 0, reads_max: 2 };
        let mut many = file.read_many([0..10, 10..20, 8000..8010], merging);
        for expected in [0..10, 10..20, 8000..8010] {
            let (range, bytes) = many.next().await.unwrap();
            assert_eq!((range, bytes.unwrap_err().raw_os_error()), (expected, Some(libc::EIO)));
        }
        assert!(many.next().await.is_none());
        let mut reader = file.stream_reader(0..9000, Streaming { chunk_bytes: 10, chunks_max: 3 });
        assert!(reader.next_chunk().await.unwrap().is_err());
        assert!(reader.next_chunk().await.is_none(), "a stream ends with its error");
    });
}

/// If a write-behind fails, the next call returns the error, and `finish` fails.
#[test]
fn failed_write_behind_fails_the_next_call() {
    let failing = Faults { failing: Some(("write", libc::EIO)), ..Faults::new(4) };
    on_file(failing, OpenOptions::read_write(), 0, |file, _| async move {
        let streaming = Streaming { chunk_bytes: 100, chunks_max: 4 };
        let mut writer = file.stream_writer(streaming);
        writer.write(&[1; 250]).await.unwrap();
        writer.finish().await.unwrap_err();
        let mut writer = file.stream_writer(streaming);
        assert!(writer.write(&[1; 2000]).await.is_err());
        assert!(writer.write(&[]).await.is_err());
        writer.finish().await.unwrap_err();
    });
}
