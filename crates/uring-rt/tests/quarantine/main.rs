//! Checks that no memory is freed while the kernel may still write to it, in every way in which a runtime or its parts
//! can end.
//!
//! This is a single test, because a process has only one global allocator.
#![cfg(target_os = "linux")]

#[expect(unsafe_code, reason = "a global allocator is an unsafe trait")]
mod alloc;
#[expect(unsafe_code, reason = "shows what the tested crate must not do")]
mod raw;

use std::future::{Future, pending};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use rustix::fs::inotify;
use samestep_provider_traits::{
    AlignedBuf, BufResult, File, JoinHandle, OpenOptions, Providers, StorageProvider, TaskProvider,
    TimeProvider,
};
use samestep_test_support::{HANG_TIMEOUT, kernel, require, wait_until};
use samestep_uring_rt::{DmaBuffer, DriverChoice, HugePages, Runtime, UringFile, UringProviders};

use alloc::BLOCK_BYTES;

type Read = Pin<Box<dyn Future<Output = BufResult<usize, AlignedBuf>>>>;

type ReadArena = Pin<Box<dyn Future<Output = BufResult<usize, DmaBuffer>>>>;

type Scenario = fn(DriverChoice, &Path);

/// The ways in which reads in flight lose their future.
const SCENARIOS: [(&str, Scenario); 7] = [
    ("futures dropped, then the runtime", futures_dropped),
    ("futures dropped, and the runtime continues", futures_dropped_and_on),
    ("tasks dropped with the runtime", tasks_dropped),
    ("tasks aborted", tasks_aborted),
    ("a panic out of the program", panic_in_program),
    ("a panic in a task", panic_in_task),
    ("the end of a thread", thread_ends),
];

#[test]
fn the_kernel_writes_to_nothing_that_was_freed() {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    require!(kernel::direct_io(root.path()));
    let path = root.path().join("f");
    std::fs::write(&path, vec![0x55; READS * BLOCK_BYTES]).unwrap();
    std::fs::File::open(&path).unwrap().sync_all().unwrap();
    check(DriverChoice::Threads, root.path());

    require!(kernel::io_uring());
    alloc::start();
    raw::read_into_freed_memory().unwrap();
    assert_eq!(alloc::stop(), (1, 1), "the quarantine must detect a late write of the kernel");
    check(DriverChoice::Ring, root.path());
}

fn check(driver: DriverChoice, root: &Path) {
    for (name, way) in SCENARIOS {
        alloc::start();
        to_the_last_read(root, || way(driver, root));
        let (freed, written) = alloc::stop();
        assert_eq!(
            written, 0,
            "{driver:?}, {name}: {written} of {freed} blocks were written to after they were freed"
        );
        assert_eq!(freed, READS, "{driver:?}, {name}: buffers were not freed");
    }
    let taken = to_the_last_read(root, || arena_is_taken_again(driver, root));
    let written = taken.iter().filter(|buffer| buffer.iter().step_by(512).any(|byte| *byte != 0xAA)).count();
    assert_eq!(written, 0, "{driver:?}: buffers were written to that had another owner");
    alloc::start();
    let in_flight = forgotten(driver, root);
    let (freed, _) = alloc::stop();
    assert_eq!(
        freed,
        READS - in_flight,
        "{driver:?}: a leaked runtime freed memory that the kernel writes to"
    );
}

/// Runs `program`, which opens the file once, and waits until the kernel has finished all its reads. Each read holds a
/// reference to the open file, and inotify reports when the last one is gone.
fn to_the_last_read<T>(root: &Path, program: impl FnOnce() -> T) -> T {
    let events = inotify::init(inotify::CreateFlags::CLOEXEC).unwrap();
    inotify::add_watch(&events, root.join("f"), inotify::WatchFlags::CLOSE_NOWRITE).unwrap();
    let output = program();
    wait_until("the file is released", || rustix::io::ioctl_fionread(&events).unwrap() > 0);
    output
}

/// Runs one turn of the event loop, which passes the reads to the kernel. A yield does not.
async fn submit(world: &UringProviders) {
    world.time().timeout(Duration::ZERO, pending::<()>()).await.unwrap_err();
}

fn runtime(driver: DriverChoice, root: &Path) -> (Runtime, UringProviders) {
    let runtime = Runtime::builder().driver(driver).shutdown_patience(HANG_TIMEOUT).build().unwrap();
    let world = runtime.providers(root, 1).unwrap();
    (runtime, world)
}

async fn open(world: &UringProviders) -> UringFile {
    world.storage().open(Path::new("f"), OpenOptions::read_only().direct()).await.unwrap()
}

/// Starts reads, and returns their futures.
fn begin(file: &UringFile) -> Vec<Read> {
    let begin = |number: usize| {
        let buf = AlignedBuf::zeroed(BLOCK_BYTES, 4096);
        let mut read: Read = Box::pin(file.read_at(buf, (number * BLOCK_BYTES) as u64));
        assert!(read.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        read
    };
    (0..READS).map(begin).collect()
}

fn futures_dropped(driver: DriverChoice, root: &Path) {
    let (runtime, world) = runtime(driver, root);
    runtime.block_on(async {
        let reads = begin(&open(&world).await);
        // The reads are dropped while the kernel works.
        submit(&world).await;
        drop(reads);
    });
    drop(world);
    runtime.shutdown().unwrap();
}

fn futures_dropped_and_on(driver: DriverChoice, root: &Path) {
    let (runtime, world) = runtime(driver, root);
    runtime.block_on(async {
        let file = open(&world).await;
        let reads = begin(&file);
        submit(&world).await;
        drop(reads);
        // Waits for all operations in flight on the file.
        file.close().await.unwrap();
    });
}

fn tasks(world: &UringProviders, file: &UringFile) -> Vec<impl JoinHandle<()> + use<>> {
    let reads = begin(file).into_iter();
    reads
        .map(|read| {
            world.task().spawn("reader", async move {
                let _ = read.await;
            })
        })
        .collect()
}

fn tasks_dropped(driver: DriverChoice, root: &Path) {
    let (runtime, world) = runtime(driver, root);
    let handles = runtime.block_on(async {
        let handles = tasks(&world, &open(&world).await);
        submit(&world).await;
        handles
    });
    drop(runtime);
    drop(handles);
}

fn tasks_aborted(driver: DriverChoice, root: &Path) {
    let (runtime, world) = runtime(driver, root);
    runtime.block_on(async {
        let handles = tasks(&world, &open(&world).await);
        submit(&world).await;
        for handle in handles {
            handle.abort();
            // The task may have ended before.
            let _ = handle.await;
        }
    });
}

fn panic_in_program(driver: DriverChoice, root: &Path) {
    let (runtime, world) = runtime(driver, root);
    let unwound = catch_unwind(AssertUnwindSafe(move || {
        runtime.block_on(async {
            let _reads = begin(&open(&world).await);
            submit(&world).await;
            panic!("on purpose");
        });
    }));
    unwound.unwrap_err();
}

fn panic_in_task(driver: DriverChoice, root: &Path) {
    let (runtime, world) = runtime(driver, root);
    runtime.block_on(async {
        let task = {
            let world = world.clone();
            world.clone().task().spawn("panics", async move {
                let _reads = begin(&open(&world).await);
                submit(&world).await;
                panic!("on purpose");
            })
        };
        task.await.unwrap_err();
    });
}

fn thread_ends(driver: DriverChoice, root: &Path) {
    thread_local! {
        static HELD: std::cell::RefCell<Option<(Vec<Read>, Runtime)>> = const { std::cell::RefCell::new(None) };
    }
    let root = root.to_owned();
    #[expect(clippy::disallowed_methods, reason = "the test ends a thread")]
    let thread = std::thread::spawn(move || {
        let (runtime, world) = runtime(driver, &root);
        let reads = runtime.block_on(async {
            let reads = begin(&open(&world).await);
            submit(&world).await;
            reads
        });
        // Dropped when the thread ends, first the futures and then the runtime.
        HELD.set(Some((reads, runtime)));
    });
    thread.join().unwrap();
}

/// Leaks a runtime, and returns the number of reads that it had in flight.
fn forgotten(driver: DriverChoice, root: &Path) -> usize {
    let (runtime, world) = runtime(driver, root);
    let file = runtime.block_on(open(&world));
    let others = runtime.stats().operations_in_flight;
    runtime.block_on(async {
        let reads = begin(&file);
        submit(&world).await;
        drop(reads);
    });
    let in_flight = runtime.stats().operations_in_flight - others;
    std::mem::forget((runtime, world, file));
    in_flight
}

/// Drops the futures of reads into the arena while the kernel works. Their memory may be allocated again only when the
/// kernel has finished with it. So the test allocates all free memory at once, fills it and returns it.
fn arena_is_taken_again(driver: DriverChoice, root: &Path) -> Vec<DmaBuffer> {
    let builder = Runtime::builder().driver(driver).dma_arena(READS * BLOCK_BYTES, HugePages::None);
    let runtime = builder.shutdown_patience(HANG_TIMEOUT).build().unwrap();
    // The limit on locked memory may make the arena smaller.
    drop(runtime.alloc_dma(1));
    let bytes = runtime.info().arena().bytes / READS;
    let world = runtime.providers(root, 1).unwrap();
    let file = runtime.block_on(async {
        let file = open(&world).await;
        let reads: Vec<ReadArena> = (0..READS)
            .map(|number| {
                let buf = world.storage().alloc_dma(bytes);
                assert!(buf.is_in_arena());
                let mut read: ReadArena = Box::pin(file.read_at(buf, (number * BLOCK_BYTES) as u64));
                assert!(read.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
                read
            })
            .collect();
        submit(&world).await;
        drop(reads);
        file
    });
    let mut taken = Vec::new();
    let mut take = |runtime: &Runtime| {
        loop {
            let mut buffer = runtime.alloc_dma(bytes);
            if !buffer.is_in_arena() {
                return;
            }
            buffer.fill(0xAA);
            taken.push(buffer);
        }
    };
    take(&runtime);
    // Some reads end here, and their memory is allocated, too.
    runtime.block_on(submit(&world));
    take(&runtime);
    runtime.block_on(file.close()).unwrap();
    take(&runtime);
    drop(world);
    // Buffers stay valid after the runtime is gone.
    runtime.shutdown().unwrap();
    assert_eq!(taken.len(), READS, "all of the arena can be allocated again");
    taken
}

/// The smallest arena has this many pages.
const READS: usize = 16;
