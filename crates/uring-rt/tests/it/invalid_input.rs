//! Offsets and lengths that make no sense, as they come from corrupt files or careless programs.

use std::io::ErrorKind;
use std::path::Path;

use rustix::fs::{MemfdFlags, memfd_create};
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};
use samestep_uring_rt::{DriverChoice, Merging, Runtime, StartError};

use crate::machine::{builders, machines};

#[test]
fn the_error_of_a_storage_root_names_its_path() {
    let runtime = Runtime::builder().driver(DriverChoice::Threads).build().unwrap();
    for (root, kind) in [("missing", ErrorKind::NotFound), ("/dev/null", ErrorKind::NotADirectory)] {
        let error = runtime.providers(root, 7).unwrap_err();
        assert!(error.kind() == kind && error.to_string().contains(root), "{error}");
    }
}

/// Offsets and lengths beyond the largest possible file. The kernel gives some of them a special meaning.
#[test]
fn offsets_above_the_maximum_are_refused() {
    for machine in machines() {
        machine.world(|world| async move {
            let options = OpenOptions::read_write().create();
            let file = world.storage().open(Path::new("f"), options).await.unwrap();
            file.write_all_at("superblock", 0).await.0.unwrap();
            for offset in [u64::MAX, u64::MAX - 1, u64::MAX - 4095, 1 << 63] {
                let results = [
                    file.read_at(vec![0; 4], offset).await.0.map(drop),
                    file.write_at("oops", offset).await.0.map(drop),
                    file.write_all_and_sync("oops", offset).await.0,
                    file.allocate(offset).await,
                    file.set_len(offset).await,
                ];
                for (number, result) in results.into_iter().enumerate() {
                    let kind = result.map_err(|error| error.kind());
                    assert_eq!(kind, Err(ErrorKind::InvalidInput), "{machine:?}: call {number} at {offset}");
                }
            }
            let (count, content) = file.read_at(vec![0; 64], 0).await;
            assert_eq!((count.unwrap(), &content[..10]), (10, &b"superblock"[..]));
        });
    }
}

/// A length from a corrupt file does not determine how much memory is allocated.
#[test]
fn ranges_beyond_the_end_cost_no_memory() {
    for machine in machines() {
        machine.world(|world| async move {
            let options = OpenOptions::read_write().create();
            let file = world.storage().open(Path::new("f"), options).await.unwrap();
            file.write_all_at("twelve bytes", 0).await.0.unwrap();
            for end in [1 << 42, i64::MAX as u64, u64::MAX] {
                assert_eq!(*file.read_range(0..end).await.unwrap(), *b"twelve bytes");
                assert_eq!(*file.read_shared(7..end).await.unwrap(), *b"bytes");
                let merging = Merging { joined_bytes_max: usize::MAX, gap_bytes_max: 0, reads_max: 2 };
                let mut reads = file.read_many([0..6, 6..end], merging);
                assert_eq!(*reads.next().await.unwrap().1.unwrap(), *b"twelve");
                assert_eq!(*reads.next().await.unwrap().1.unwrap(), *b" bytes");
            }
        });
    }
}

/// If a file is longer than memory, reading all of it returns an error and does not end the process.
#[test]
fn a_file_larger_than_memory_is_an_error() {
    for machine in machines() {
        machine.world(|world| async move {
            // A file in memory can have a hole that is larger than any address space.
            let file =
                world.storage().file_from(memfd_create("f", MemfdFlags::CLOEXEC).unwrap()).await.unwrap();
            file.set_len(1 << 60).await.unwrap();
            let error = file.read_range(0..1 << 60).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::OutOfMemory, "{error}");
        });
    }
}

/// Receive buffers that are larger than allowed, or larger than memory, cause no panic.
#[test]
fn receive_buffers_of_any_size_build_or_are_an_error() {
    for builder in builders() {
        for count in [1, u16::MAX] {
            // The machine decides whether it has this many addresses. None of them takes memory.
            let built = builder.clone().receive_buffers(count, usize::MAX).build();
            let is_refused =
                |error: &StartError| error.to_string().contains("memory for the receive buffers");
            assert!(built.as_ref().err().is_none_or(is_refused), "{built:?}");
        }
    }
}
