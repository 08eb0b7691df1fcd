//! Buffers of the arena in reads and writes of files.

use std::path::Path;

use samestep_provider_traits::{AlignedBuf, File, IoBuf, IoBufMut, OpenOptions, Providers, StorageProvider};
use samestep_test_support::{kernel, require};
use samestep_uring_rt::{DmaBuffer, HugePages, Registration, Runtime, Streaming, UringFile, UringProviders};

use crate::machine::{Machine, direct_root, machines};

async fn open(world: &UringProviders) -> UringFile {
    world.storage().open(Path::new("f"), OpenOptions::read_write().create().direct()).await.unwrap()
}

/// Whether the arena is registered. On a ring, only the limit on locked memory may prevent that.
fn is_registered(machine: Machine, runtime: &Runtime) -> bool {
    match (machine, runtime.info().arena().registration) {
        (Machine::Threads, Registration::NoRing) | (_, Registration::NoLockedMemory) => false,
        (_, Registration::Shared | Registration::Each) => true,
        (_, other) => panic!("{machine:?}: {other}"),
    }
}

#[test]
fn arena_buffers_round_trip_through_a_file() {
    for machine in machines() {
        let runtime = machine.runtime();
        let root = require!(direct_root());
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let file = open(&world).await;
            let mut buf = world.storage().alloc_dma(3 * 4096);
            assert!(buf.is_in_arena(), "{machine:?}");
            for (number, bytes) in (1..).zip(buf.chunks_mut(4096)) {
                bytes.fill(number);
            }
            file.write_all_at(buf, 4096).await.0.unwrap();
            let (outcome, buf) = file.read_exact_at(world.storage().alloc_dma(4 * 4096), 0).await;
            outcome.unwrap();
            assert!([0, 1, 2, 3].iter().zip(buf.chunks(4096)).all(|(byte, bytes)| bytes == [*byte; 4096]));
            // A slice of a buffer works like the whole one.
            let (outcome, part) = file.read_at(buf.slice_mut(4096..8192), 8192).await;
            assert_eq!(outcome.unwrap(), 4096);
            assert!(part.into_inner()[4096..8192] == [2; 4096]);
        });
        let (stats, arena) = (runtime.stats(), runtime.info().arena());
        assert_eq!((stats.arena_bytes_taken, stats.arena_misses), (0, 0));
        let is_registered = is_registered(machine, &runtime);
        assert_eq!(stats.registered_operations, if is_registered { 3 } else { 0 }, "{arena:?}");
        let choices = runtime.info().choices().to_vec();
        let is_used = |name| choices.iter().any(|choice| choice.feature().name() == name && choice.is_used());
        assert_eq!(is_used("registered buffers"), is_registered);
        assert_eq!(is_used("cloned buffers"), arena.registration == Registration::Shared);
        runtime.shutdown().unwrap();
    }
}

/// Heap buffers and those of another shard's arena are not used as registered memory.
#[test]
fn foreign_buffers_are_not_used_as_registered_memory() {
    require!(kernel::io_uring());
    let (one, other) = (Machine::Ring.runtime(), Machine::Ring.runtime());
    let root = require!(direct_root());
    drop(one.alloc_dma(1));
    let world = one.providers(root.path(), 1).unwrap();
    let foreign = other.alloc_dma(4096);
    one.block_on(async {
        let file = open(&world).await;
        file.write_all_at(AlignedBuf::zeroed(4096, 4096), 0).await.0.unwrap();
        file.read_exact_at(foreign, 0).await.0.unwrap();
    });
    assert_eq!(one.stats().registered_operations, 0);
}

#[test]
fn full_arena_falls_back_to_the_heap() {
    require!(kernel::io_uring());
    let runtime = Machine::Ring.build(|builder| builder.dma_arena(16 * 1024, HugePages::None));
    let buffers: Vec<_> = (0..3).map(|_| runtime.alloc_dma(8192)).collect();
    assert_eq!(buffers.iter().map(DmaBuffer::is_in_arena).collect::<Vec<_>>(), [true, true, false]);
    assert!(buffers.iter().all(|buffer| buffer.stable_ptr().addr().is_multiple_of(4096)));
    let stats = runtime.stats();
    assert_eq!((stats.arena_misses, stats.arena_bytes_taken), (1, 16 * 1024));
    assert!(stats.to_prometheus("0").contains("samestep_uring_arena_misses_total{shard=\"0\"} 1\n"));
    drop(buffers);
    assert!(runtime.alloc_dma(16 * 1024).is_in_arena(), "freed buffers are merged");
    assert!(!runtime.alloc_dma(0).is_in_arena() && !runtime.alloc_dma(20 * 1024).is_in_arena());
}

#[test]
fn arena_is_created_lazily_unless_disabled() {
    require!(kernel::io_uring());
    let runtime = Machine::Ring.runtime();
    assert_eq!(
        (runtime.info().arena().registration, runtime.info().arena().bytes),
        (Registration::NotAsked, 0)
    );
    let runtime = Machine::Ring.build(|builder| builder.dma_arena(0, HugePages::None));
    assert!(!runtime.alloc_dma(4096).is_in_arena());
    assert_eq!(runtime.info().arena().registration, Registration::SwitchedOff);
    let runtime = Machine::Ring.build(|builder| builder.dma_arena(1, HugePages::Reserved));
    assert!(runtime.alloc_dma(2 << 20).is_in_arena());
    let arena = runtime.info().arena();
    assert!(arena.bytes >= 2 << 20 && arena.huge_pages != HugePages::None, "{arena:?}");
}

/// Streams and `read_many` of direct files take their buffers from the arena.
#[test]
fn streams_of_direct_files_use_the_arena() {
    require!(kernel::io_uring());
    let runtime = Machine::Ring.runtime();
    let root = require!(direct_root());
    let world = runtime.providers(root.path(), 1).unwrap();
    runtime.block_on(async {
        let file = open(&world).await;
        let streaming = Streaming { chunk_bytes: 8192, chunks_max: 3 };
        let mut writer = file.stream_writer(streaming);
        let bytes: Vec<u8> = (0..=250).cycle().take(100_000).collect();
        writer.write(&bytes).await.unwrap();
        writer.finish().await.unwrap();
        let written = runtime.stats().registered_operations;
        let mut reader = file.stream_reader(0..u64::MAX, streaming);
        let mut read = Vec::new();
        while let Some(chunk) = reader.next_chunk().await {
            read.extend_from_slice(&chunk.unwrap());
        }
        assert!(read == bytes);
        // 13 chunks of 8192 bytes each way, plus the reads beyond the end.
        let chunks = if is_registered(Machine::Ring, &runtime) { 13 } else { 0 };
        assert_eq!(written, chunks);
        assert!(runtime.stats().registered_operations >= 2 * chunks);
        // Dropping the reader cancels its reads in flight. The close waits for them.
        drop(reader);
        file.close().await.unwrap();
    });
    assert_eq!(runtime.stats().arena_bytes_taken, 0);
}

/// The overflow region is split by halves, so its buffers are aligned to their size. The heap does not align that far.
#[test]
fn large_buffers_beyond_the_arena_are_aligned_for_huge_pages() {
    const MIB: usize = 1 << 20;
    for machine in machines() {
        let runtime = machine.build(|builder| builder.dma_arena(2 * MIB, HugePages::WherePossible));
        let root = require!(direct_root());
        let world = runtime.providers(root.path(), 1).unwrap();
        let mut buffers: Vec<_> = (0..20).map(|_| runtime.alloc_dma(MIB)).collect();
        let in_arena = buffers.iter().filter(|buffer| buffer.is_in_arena()).count();
        assert_eq!(in_arena, runtime.info().arena().bytes / MIB);
        assert_eq!(runtime.stats().arena_misses, 20 - in_arena as u64);
        let overflow = &buffers[in_arena..in_arena + 16];
        assert!(overflow.iter().all(|buffer| buffer.stable_ptr().addr().is_multiple_of(MIB)), "{machine:?}");
        buffers.truncate(in_arena + 2);
        let (mut from, to) = (buffers.pop().unwrap(), buffers.pop().unwrap());
        from.fill(7);
        runtime.block_on(async {
            let file = open(&world).await;
            file.write_all_at(from, 0).await.0.unwrap();
            let (outcome, to) = file.read_exact_at(to, 0).await;
            outcome.unwrap();
            assert!(to[..] == vec![7; MIB]);
        });
    }
}
