//! File and directory operations other than reads and writes, and the number of kernel threads that they use.

use std::cell::Cell;
use std::fs::{self, FileTimes};
use std::future::Future;
use std::io::ErrorKind;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Waker};
use std::time::{Duration, SystemTime};

use rustix::fs::{CWD, FileType, MemfdFlags, Mode, inotify, memfd_create, mknodat};
use samestep_provider_traits::{File, FileKind, OpenOptions, Providers, StorageProvider, TaskProvider};
use samestep_test_support::{kernel, require, size, wait_until};
use samestep_uring_rt::{Streaming, UringFile};

use crate::machine::{Machine, direct_root, machines, until};

#[test]
fn hard_link_is_the_same_file() {
    for machine in machines() {
        machine.world(|world| async move {
            let storage = world.storage();
            let file = storage.open(Path::new("a"), OpenOptions::read_write().create()).await.unwrap();
            storage.hard_link(Path::new("a"), Path::new("b")).await.unwrap();
            file.write_all_and_sync("same", 0).await.0.unwrap();
            let error = storage.hard_link(Path::new("a"), Path::new("b")).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::AlreadyExists);
            storage.remove(Path::new("a")).await.unwrap();
            let other = storage.open(Path::new("b"), OpenOptions::read_only()).await.unwrap();
            assert_eq!(other.read_exact_at(vec![0; 4], 0).await.1, b"same");
            let outside = storage.hard_link(Path::new("b"), Path::new("../c")).await.unwrap_err();
            assert_eq!(outside.kind(), ErrorKind::InvalidInput);
        });
    }
}

#[test]
fn a_dir_is_removed_when_it_is_empty() {
    for machine in machines() {
        machine.world(|world| async move {
            let storage = world.storage();
            storage.create_dir_all(Path::new("a/b")).await.unwrap();
            let error = storage.remove_dir(Path::new("a")).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::DirectoryNotEmpty, "{error}");
            storage.remove_dir(Path::new("a/b")).await.unwrap();
            storage.remove_dir(Path::new("a")).await.unwrap();
            assert!(storage.list(Path::new("")).await.unwrap().is_empty());
        });
    }
}

#[test]
fn punched_hole_reads_as_zeros() {
    for machine in machines() {
        machine.world(|world| async move {
            // Not every file system can punch holes, but that of files in memory can.
            let file =
                world.storage().file_from(memfd_create("f", MemfdFlags::CLOEXEC).unwrap()).await.unwrap();
            file.write_all_at(vec![1; 20_000], 0).await.0.unwrap();
            file.deallocate(5000..15_000).await.unwrap();
            file.deallocate(7..7).await.unwrap();
            let (outcome, bytes) = file.read_exact_at(vec![0; 20_000], 0).await;
            outcome.unwrap();
            let is_zero = |at: usize| (5000..15_000).contains(&at);
            assert!(
                bytes.iter().enumerate().all(|(at, byte)| *byte == u8::from(!is_zero(at))),
                "{machine:?}"
            );
            let reader =
                world.storage().open(Path::new("f"), OpenOptions::read_only().create()).await.unwrap();
            assert_eq!(reader.deallocate(0..1).await.unwrap_err().kind(), ErrorKind::PermissionDenied);
        });
    }
}

/// The number of kernel threads that do blocking work for this thread. They are named after it, and live on for a
/// while.
fn kernel_workers() -> usize {
    let this = fs::read_link("/proc/thread-self").unwrap();
    let name = format!("iou-wrk-{}", this.file_name().unwrap().to_str().unwrap());
    let comm = |entry: std::io::Result<fs::DirEntry>| {
        // The thread may have ended since it was listed.
        fs::read_to_string(entry.unwrap().path().join("comm")).unwrap_or_default()
    };
    let tasks = fs::read_dir("/proc/self/task").unwrap();
    tasks.map(comm).filter(|comm| comm.trim() == name).count()
}

#[test]
fn kernel_workers_stay_within_the_limit() {
    require!(kernel::io_uring());
    let runtime = Machine::Ring.build(|builder| builder.kernel_workers(2));
    let info = runtime.info();
    assert_eq!(info.workers_max(), Some(2));
    assert!(info.to_string().lines().any(|line| line.starts_with("workers at most") && line.ends_with('2')));
    let root = tempfile::tempdir().unwrap();
    let world = runtime.providers(root.path(), 1).unwrap();
    let most = Rc::new(Cell::new(0));
    runtime.block_on(async {
        let opens: Vec<_> = (0..size(50, 200))
            .map(|number| {
                let (storage, most) = (world.storage().clone(), Rc::clone(&most));
                world.task().spawn("open", async move {
                    let path = format!("f{number}");
                    storage.open(path.as_ref(), OpenOptions::read_write().create()).await.unwrap();
                    most.set(most.get().max(kernel_workers()));
                })
            })
            .collect();
        for open in opens {
            open.await.unwrap();
        }
    });
    assert!(most.get() > 0, "no thread of the kernel was seen, so the test shows nothing");
    assert!(most.get() <= 2, "{} threads", most.get());
}

/// Reads and writes reach the right file even if a descriptor is reused. Closed files leave no entry in the ring's file
/// table. When the table is full, further files work without it.
#[test]
fn reused_descriptors_reach_the_right_registered_file() {
    for machine in machines() {
        let root = require!(direct_root());
        let runtime = machine.runtime();
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let open = async |number: u16| {
                let options = OpenOptions::read_write().create().direct();
                world.storage().open(format!("f{number}").as_ref(), options).await.unwrap()
            };
            let write = async |file: &UringFile, number: u16| {
                let mut buf = world.storage().alloc_dma(4096);
                buf[..2].copy_from_slice(&number.to_le_bytes());
                file.write_all_at(buf, 0).await.0.unwrap();
            };
            let check = async |file: &UringFile, number: u16| {
                let (outcome, buf) = file.read_exact_at(world.storage().alloc_dma(4096), 0).await;
                outcome.unwrap();
                assert_eq!(buf[..2], number.to_le_bytes(), "{machine:?}");
            };
            let mut files = Vec::new();
            for number in 0..270 {
                let file = open(number).await;
                write(&file, number).await;
                files.push(file);
            }
            // The next files get the descriptors of the closed ones.
            for (number, file) in (0..).zip(files.drain(..200)) {
                match number % 3 {
                    0 => drop(file),
                    1 => file.close().await.unwrap(),
                    _ => {
                        // Dropped while a read is in flight.
                        let mut cx = Context::from_waker(Waker::noop());
                        let mut read = pin!(file.read_at(world.storage().alloc_dma(4096), 0));
                        assert!(read.as_mut().poll(&mut cx).is_pending());
                        assert!(pin!(file.clone().close()).poll(&mut cx).is_pending());
                    }
                }
            }
            for number in 1000..1200 {
                let file = open(number).await;
                write(&file, number).await;
                files.push(file);
            }
            for (file, number) in files.iter().zip((200..270).chain(1000..1200)) {
                check(file, number).await;
            }
            for number in (0..200).step_by(7) {
                check(&open(number).await, number).await;
            }
        });
        runtime.shutdown().unwrap();
    }
}

/// A write that was started just before a close still reaches the file, also if the `close` is dropped while it waits.
#[test]
fn a_close_lets_earlier_writes_end() {
    for machine in machines() {
        let root = require!(direct_root());
        let runtime = machine.runtime();
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let buffered = OpenOptions::read_write().create();
            for (options, is_dropped) in
                [(buffered, false), (buffered, true), (buffered.direct(), false), (buffered.direct(), true)]
            {
                let file = world.storage().open(Path::new("f"), options).await.unwrap();
                let mut buf = world.storage().alloc_dma(4096);
                buf.fill(7);
                // Nothing is submitted to the kernel before this task waits.
                let mut cx = Context::from_waker(Waker::noop());
                let mut write = Box::pin(file.write_at(buf, 0));
                assert!(write.as_mut().poll(&mut cx).is_pending());
                drop(write);
                let mut close = Box::pin(file.close());
                assert!(close.as_mut().poll(&mut cx).is_pending());
                if is_dropped {
                    drop(close);
                } else {
                    close.await.unwrap();
                }
                // If the descriptor were free by now, this file would get its number, and the write.
                let other = fs::File::create(root.path().join("other")).unwrap();
                let is_written = || fs::read(root.path().join("f")).unwrap() == [7; 4096];
                let other_len = || other.metadata().unwrap().len();
                until(&world, "the write reaches a file", || is_written() || other_len() > 0).await;
                assert_eq!(other_len(), 0, "{machine:?}, {options:?}, dropped: {is_dropped}");
                fs::remove_file(root.path().join("f")).unwrap();
            }
        });
        runtime.shutdown().unwrap();
    }
}

/// The future of a write that has ended does not keep a closed file open until its next poll.
#[test]
fn a_close_does_not_wait_for_the_poll_of_a_write() {
    for machine in machines() {
        let root = tempfile::tempdir().unwrap();
        let runtime = machine.runtime();
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let options = OpenOptions::read_write().create();
            let file = world.storage().open(Path::new("f"), options).await.unwrap();
            let mut write = Box::pin(file.write_at("written", 0));
            assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            file.close().await.unwrap();
            let path = root.path().canonicalize().unwrap().join("f");
            let open = fs::read_dir("/proc/self/fd").unwrap();
            let is_open =
                open.flatten().any(|fd| fs::read_link(fd.path()).is_ok_and(|target| target == path));
            assert!(!is_open, "{machine:?}");
            assert_eq!(write.await.0.unwrap(), 7);
        });
        runtime.shutdown().unwrap();
    }
}

/// After a close, the ring's file table no longer holds the file open. The kernel reports to inotify when
/// it drops the last reference to an open file.
#[test]
fn a_closed_file_is_not_held_open() {
    for machine in machines() {
        let root = require!(direct_root());
        let runtime = machine.runtime();
        let world = runtime.providers(root.path(), 1).unwrap();
        let path = root.path().join("f");
        mknodat(CWD, &path, FileType::RegularFile, Mode::RUSR | Mode::WUSR, 0).unwrap();
        let events = inotify::init(inotify::CreateFlags::CLOEXEC).unwrap();
        inotify::add_watch(&events, &path, inotify::WatchFlags::CLOSE_WRITE).unwrap();
        let is_released = || rustix::io::ioctl_fionread(&events).unwrap() > 0;
        runtime.block_on(async {
            let file =
                world.storage().open(Path::new("f"), OpenOptions::read_write().direct()).await.unwrap();
            assert!(!is_released(), "{machine:?}");
            file.close().await.unwrap();
            // Linux 6.1 releases an entry of the table later. A child that is being started holds the file, too.
            wait_until("the file is released", is_released);
        });
    }
}

#[test]
fn a_range_is_copied_from_file_to_file() {
    for machine in machines() {
        machine.world(|world| async move {
            let storage = world.storage();
            let open = |name| storage.open(Path::new(name), OpenOptions::read_write().create());
            let [from, to] = [open("from").await.unwrap(), open("to").await.unwrap()];
            let bytes: Vec<u8> = (0..=250).cycle().take(300_000).collect();
            from.write_all_at(bytes.clone(), 0).await.0.unwrap();
            to.write_all_at(vec![9; 20], 0).await.0.unwrap();
            assert_eq!(from.copy_range(1000..200_001, &to, 10).await.unwrap(), 199_001);
            assert_eq!(from.copy_range(299_990..400_000, &to, 0).await.unwrap(), 10, "the file ends there");
            assert_eq!(from.copy_range(5..5, &to, 0).await.unwrap(), 0);
            let copied = to.read_exact_at(vec![0; 199_011], 0).await.1;
            assert!(copied[..10] == bytes[299_990..] && copied[10..] == bytes[1000..200_001], "{machine:?}");
            assert_eq!(to.metadata().await.unwrap().len, 199_011);

            let overlapping = from.copy_range(0..100, &from, 50).await.unwrap_err();
            assert_eq!(overlapping.kind(), ErrorKind::InvalidInput);
            // The ranges also overlap if the file has another name, or the copy takes several system calls.
            storage.hard_link(Path::new("from"), Path::new("same")).await.unwrap();
            let same = storage.open(Path::new("same"), OpenOptions::read_write()).await.unwrap();
            from.set_len(40 << 20).await.unwrap();
            let overlapping = from.copy_range(0..32 << 20, &same, 20 << 20).await.unwrap_err();
            assert_eq!(overlapping.kind(), ErrorKind::InvalidInput);
            assert_eq!(from.metadata().await.unwrap().len, 40 << 20);
            from.set_len(300_000).await.unwrap();
            // Appends the file to itself. The copy ends at the length that the file had at the start.
            assert_eq!(from.copy_range(0..u64::MAX, &same, 300_000).await.unwrap(), 300_000);
            assert!(from.read_exact_at(vec![0; 600_000], 0).await.1 == [&bytes[..], &bytes].concat());
            let read_only = storage.open(Path::new("to"), OpenOptions::read_only()).await.unwrap();
            let refused = from.copy_range(0..100, &read_only, 0).await.unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::PermissionDenied);
            from.clone().close().await.unwrap();
            assert_eq!(from.copy_range(0..1, &to, 0).await.unwrap_err().kind(), ErrorKind::InvalidInput);
        });
    }
}

/// If a copy's future is dropped, the next sync waits for the copy, and returns its error.
#[test]
fn sync_waits_for_a_dropped_copy() {
    for machine in machines() {
        machine.world(|world| async move {
            let storage = world.storage();
            let open = |name| storage.open(Path::new(name), OpenOptions::read_write().create());
            let [from, to] = [open("from").await.unwrap(), open("to").await.unwrap()];
            let len = 64 << 20;
            from.set_len(len).await.unwrap();
            from.write_all_at(vec![7; 10], len - 10).await.0.unwrap();
            let mut copy = Box::pin(from.copy_range(0..len, &to, 0));
            assert!(copy.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            world.task().yield_now().await;
            drop(copy);
            to.sync_data().await.unwrap();
            assert_eq!(to.metadata().await.unwrap().len, len);
            assert_eq!(to.read_exact_at(vec![0; 10], len - 10).await.1, [7; 10]);

            let mut copy = Box::pin(from.copy_range(0..10, &from, 5));
            assert!(copy.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            drop(copy);
            assert_eq!(from.sync_data().await.unwrap_err().kind(), ErrorKind::InvalidInput);
            from.sync_data().await.unwrap();
        });
    }
}

#[test]
fn unnamed_file_is_deleted_on_close() {
    let root = tempfile::tempdir().unwrap();
    require!(kernel::unnamed_files(root.path()));
    for options in [OpenOptions::read_only(), OpenOptions::read_only().direct()] {
        if options.is_direct() {
            require!(kernel::direct_io(root.path()));
        }
        for machine in machines() {
            machine.world(|world| async move {
                let storage = world.storage();
                storage.create_dir_all(Path::new("d")).await.unwrap();
                let file = storage.create_unnamed(Path::new("d"), options).await.unwrap();
                assert_eq!(file.is_direct(), options.is_direct());
                let mut buf = storage.alloc_dma(8192);
                buf.fill(5);
                file.write_all_at(buf, 4096).await.0.unwrap();
                let read = file.read_exact_at(storage.alloc_dma(8192), 0).await.1;
                assert!(read[..4096] == [0; 4096] && read[4096..] == [5; 4096], "{machine:?}");
                assert!(storage.list(Path::new("d")).await.unwrap().is_empty());
                file.close().await.unwrap();
                assert!(storage.list(Path::new("d")).await.unwrap().is_empty());
                let missing =
                    storage.create_unnamed(Path::new("no"), OpenOptions::read_write()).await.unwrap_err();
                assert_eq!(missing.kind(), ErrorKind::NotFound);
            });
        }
    }
}

/// Some file systems, such as `/proc` and some network file systems, cannot sync directories.
#[test]
fn sync_dir_succeeds_without_directory_fsync_support() {
    assert!(fs::File::open("/proc").unwrap().sync_all().is_err());
    for machine in machines() {
        let runtime = machine.runtime();
        let world = runtime.providers("/proc", 7).unwrap();
        runtime.block_on(async { world.storage().sync_dir(Path::new("")).await.unwrap() });
        runtime.shutdown().unwrap();
    }
}

#[test]
fn append_mode_writes_go_to_the_end() {
    for machine in machines() {
        machine.world(|world| async move {
            let (storage, path) = (world.storage(), Path::new("log"));
            let options = OpenOptions::read_write().create().append();
            let one = storage.open(path, options).await.unwrap();
            let other = storage.open(path, options).await.unwrap();
            for (file, line, offset) in [(&one, "first\n", 0), (&other, "second\n", 0), (&one, "third\n", 99)]
            {
                file.write_all_at(line, offset).await.0.unwrap();
            }
            other.write_all_and_sync("last\n", 0).await.0.unwrap();
            let lines = one.read_range(0..100).await.unwrap();
            assert_eq!(lines.escape_ascii().to_string(), r"first\nsecond\nthird\nlast\n", "{machine:?}");
            // Writes that need an offset are refused, and change nothing.
            let refused = one.copy_range(0..6, &other, 0).await.unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::InvalidInput, "{refused}");
            let mut stream = one.stream_writer(Streaming { chunk_bytes: 4, chunks_max: 2 });
            assert_eq!(stream.write(b"from the front").await.unwrap_err().kind(), ErrorKind::InvalidInput);
            assert_eq!(stream.finish().await.unwrap_err().kind(), ErrorKind::InvalidInput);
            let refused = storage.open(path, options.direct()).await.unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::Unsupported, "{refused}");
            assert_eq!(one.metadata().await.unwrap().len, lines.len() as u64);
        });
    }
}

#[test]
fn files_have_the_times_and_permissions_of_the_file_system() {
    for machine in machines() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = machine.runtime();
        let world = runtime.providers(dir.path(), 7).unwrap();
        runtime.block_on(async {
            let path = Path::new("secret");
            let options = OpenOptions::read_write().create_new().mode(0o600);
            let file = world.storage().open(path, options).await.unwrap();
            file.write_all_at("text", 0).await.0.unwrap();
            let at = SystemTime::UNIX_EPOCH + Duration::new(1_000_000_000, 500);
            let outside = fs::File::options().write(true).open(dir.path().join(path)).unwrap();
            let before_1970 = SystemTime::UNIX_EPOCH - Duration::new(5, 250);
            outside.set_times(FileTimes::new().set_modified(at).set_accessed(before_1970)).unwrap();
            for found in [file.metadata().await.unwrap(), world.storage().metadata(path).await.unwrap()] {
                assert_eq!((found.kind, found.len, found.mode), (FileKind::File, 4, Some(0o600)));
                assert_eq!((found.modified, found.accessed), (Some(at), Some(before_1970)), "{machine:?}");
                assert_eq!(found.created, outside.metadata().unwrap().created().ok());
            }
            // An existing file keeps its permissions.
            let again =
                world.storage().open(path, OpenOptions::read_only().create().mode(0o666)).await.unwrap();
            assert_eq!(again.metadata().await.unwrap().mode, Some(0o600));
        });
        runtime.shutdown().unwrap();
    }
}
