//! No call on a file stalls the shard, if the file system waits for a server.
//!
//! A FUSE server answers a request only after a task of the shard has run. So a call that blocks the shard gets no answer.
//! The server lets the kernel cache the name of its one file, so that the path is tried without the ring.

use std::fs::File as StdFile;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use rustix::fs::{CWD, OFlags, mkfifoat};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use rustix::process::{getegid, geteuid};
use samestep_provider_traits::{
    Access, File, OpenOptions, Providers, StorageProvider, TaskProvider, TimeProvider,
};
use samestep_test_support::{Capability, HANG_TIMEOUT, Missing, Mount, require, wait_until};
use samestep_uring_rt::{UringFile, UringProviders};

use crate::machine::{Machine, drivers};

#[test]
fn no_call_waits_for_a_server_on_the_shard() {
    let root = tempfile::tempdir().unwrap();
    let target = root.path().join("fuse");
    let server = require!(Server::start(&target));
    let gate = &server.gate;
    for machine in drivers() {
        // The mount is the storage's root, or it is below a local root.
        for (root, path) in [(&*target, "file"), (root.path(), "fuse/file")] {
            let runtime = machine.runtime();
            let world = runtime.providers(root, 1).unwrap();
            let answered = gate.answered.load(Ordering::Relaxed);
            gate.state.lock().unwrap().is_closed = true;
            runtime.block_on(async {
                drop(world.task().spawn("ticks", tick(world.clone(), Arc::clone(gate))));
                let spawn = |_| {
                    let world = world.clone();
                    world.clone().task().spawn("caller", async move { use_file(&world, path.as_ref()).await })
                };
                for caller in (0..CALLERS).map(spawn).collect::<Vec<_>>() {
                    caller.await.unwrap();
                }
            });
            gate.state.lock().unwrap().is_closed = false;
            gate.changed.notify_all();
            runtime.shutdown().unwrap();
            assert_eq!(gate.state.lock().unwrap().stalled_opcode, None, "{machine:?}, {path}");
            assert!(gate.answered.load(Ordering::Relaxed) > answered + 10, "{machine:?}, {path}");
        }
    }
}

/// Each kind of call has 100 callers on a server that does not answer. The local disk and another server still work.
#[test]
fn a_hung_mount_stalls_only_its_callers() {
    let root = tempfile::tempdir().unwrap();
    let hung = require!(Server::start(&root.path().join("hung")));
    let _other = require!(Server::start(&root.path().join("other")));
    std::os::unix::fs::symlink("hung", root.path().join("link")).unwrap();
    for machine in drivers() {
        let runtime = machine.runtime();
        let world = runtime.providers(root.path(), 1).unwrap();
        let (storage, rooted) = (world.storage(), runtime.providers(root.path().join("hung"), 1).unwrap());
        let mut callers = Vec::new();
        let outcome = runtime.block_on(async {
            let (path, options) = (Path::new("hung/file"), OpenOptions::read_write());
            let mut files = Vec::new();
            for _ in 0..4 * CALLERS {
                files.push(storage.open(path, options).await.unwrap());
            }
            hung.hang(true);
            let mut call = |future: Pin<Box<dyn Future<Output = ()>>>| {
                callers.push(world.task().spawn("caller", future));
            };
            for _ in 0..CALLERS {
                let [written, synced, closed, dropped] = [(); 4].map(|()| files.pop().unwrap());
                call(unit(storage.open(path, options)));
                call(unit(storage.open("link/file".as_ref(), options)));
                call(unit(rooted.storage().open("file".as_ref(), options)));
                call(unit(storage.metadata(path)));
                call(unit(storage.create_dir_all("hung/a/b".as_ref())));
                call(unit(storage.rename("local".as_ref(), "hung/a/b".as_ref())));
                call(unit(storage.remove(path)));
                call(unit(storage.sync_dir("hung".as_ref())));
                call(unit(storage.list("hung".as_ref())));
                call(unit(storage.lock(path)));
                call(unit(rooted.storage().space()));
                call(unit(written.read_at(vec![0; 6], 0)));
                call(unit(written.metadata()));
                call(unit(written.write_all_and_sync(CONTENTS, 0)));
                call(unit(synced.sync_data()));
                call(unit(closed.close()));
                drop(dropped);
            }
            let others = async {
                // The callers have then been polled, and most of them have found their file system.
                world.time().sleep(Duration::from_millis(50)).await;
                let file = storage.open("local".as_ref(), options.create_empty()).await.unwrap();
                file.write_all_and_sync(CONTENTS, 0).await.0.unwrap();
                file.close().await.unwrap();
                storage.unlock(storage.lock("local".as_ref()).await.unwrap());
                storage.sync_dir("".as_ref()).await.unwrap();
                storage.space().await.unwrap();
                assert_eq!(storage.list("".as_ref()).await.unwrap().len(), 4);
                use_file(&world, "other/file".as_ref()).await;
            };
            world.time().timeout(HANG_TIMEOUT, others).await
        });
        hung.hang(false);
        assert!(outcome.is_ok(), "{machine:?}");
        for caller in callers {
            runtime.block_on(caller).unwrap();
        }
        runtime.shutdown().unwrap();
    }
}

/// The kernel's workers serialize the writes to all files in one of 64 hash buckets. Among this many local files, some
/// share the bucket of the hung one.
#[test]
fn a_hung_write_stalls_no_local_write() {
    let root = tempfile::tempdir().unwrap();
    let hung = require!(Server::start(&root.path().join("hung")));
    for machine in drivers() {
        let runtime = machine.runtime();
        let world = runtime.providers(root.path(), 1).unwrap();
        let (storage, options) = (world.storage(), OpenOptions::read_write());
        let (outcome, writer) = runtime.block_on(async {
            let remote = storage.open("hung/file".as_ref(), options).await.unwrap();
            hung.hang(true);
            let writer = world.task().spawn("writer", async move { remote.write_at(CONTENTS, 0).await.0 });
            let local = async {
                for number in 0..1000 {
                    let file =
                        storage.open(number.to_string().as_ref(), options.create_empty()).await.unwrap();
                    file.write_all_at(CONTENTS, 0).await.0.unwrap();
                    file.allocate(4096).await.unwrap();
                }
            };
            (world.time().timeout(HANG_TIMEOUT, local).await, writer)
        });
        hung.hang(false);
        assert!(outcome.is_ok(), "{machine:?}");
        assert_eq!(runtime.block_on(writer).unwrap().unwrap(), CONTENTS.len());
        runtime.shutdown().unwrap();
    }
}

/// The shard opens a cached path on overlayfs itself, so the first slow open stalls it.
#[test]
fn a_slow_layer_below_overlayfs_stalls_the_shard_only_once() {
    let root = tempfile::tempdir().unwrap();
    let _layers = require!(Mount::new(&["-t", "tmpfs", "none"], root.path())).lazy();
    let [lower, upper, work, merged] =
        ["lower", "upper", "work", "merged"].map(|name| root.path().join(name));
    let server = require!(Server::start(&lower));
    for dir in [&upper, &work, &merged] {
        std::fs::create_dir(dir).unwrap();
    }
    let options =
        format!("lowerdir={},upperdir={},workdir={}", lower.display(), upper.display(), work.display());
    let _merged = require!(Mount::new(&["-t", "overlay", "overlay", "-o", &options], &merged)).lazy();
    for machine in drivers() {
        let runtime = machine.runtime();
        let world = runtime.providers(&merged, 1).unwrap();
        let open = || world.storage().open("file".as_ref(), OpenOptions::read_only());
        let _cached = runtime.block_on(open()).unwrap();
        server.hang(true);
        let _slow = thread::scope(|scope| {
            #[expect(
                clippy::disallowed_methods,
                reason = "the pause after this call exceeds the limit of a hang"
            )]
            scope.spawn(|| {
                thread::sleep(HANG_TIMEOUT / 100 + Duration::from_millis(100));
                server.hang(false);
            });
            runtime.block_on(open()).unwrap()
        });
        server.gate.state.lock().unwrap().is_closed = true;
        runtime.block_on(async {
            drop(world.task().spawn("ticks", tick(world.clone(), Arc::clone(&server.gate))));
            let read = |opened: io::Result<UringFile>| async {
                let file = opened.unwrap();
                assert_eq!(file.read_at(vec![0; 6], 0).await.1, CONTENTS);
                file.close().await.unwrap();
            };
            let spawn = |opened| world.task().spawn("caller", async move { read(opened.await).await });
            for caller in std::iter::repeat_with(open).take(CALLERS).map(spawn).collect::<Vec<_>>() {
                caller.await.unwrap();
            }
        });
        server.gate.state.lock().unwrap().is_closed = false;
        server.gate.changed.notify_all();
        assert_eq!(server.gate.state.lock().unwrap().stalled_opcode, None, "{machine:?}");
    }
}

/// Each open of a FIFO takes a thread until its other end is opened. The shard does not run meanwhile.
#[test]
fn the_threads_driver_starts_as_many_operations_as_it_has_callers() {
    let (root, runtime) = (tempfile::tempdir().unwrap(), Machine::Threads.runtime());
    let world = runtime.providers(root.path(), 1).unwrap();
    let names: Vec<_> = (0..64).map(|number| PathBuf::from(number.to_string())).collect();
    let open = |name: &PathBuf| {
        mkfifoat(CWD, root.path().join(name), 0o600.into()).unwrap();
        world.task().spawn("open", world.storage().open(name, OpenOptions::read_only().create()))
    };
    let opens: Vec<_> = names.iter().map(open).collect();
    runtime.block_on(world.time().sleep(Duration::from_millis(1)));
    runtime.block_on(world.task().yield_now());
    for name in names.iter().rev() {
        let other_end =
            || rustix::fs::open(root.path().join(name), OFlags::WRONLY | OFlags::NONBLOCK, 0.into());
        wait_until("a thread opens the FIFO", || other_end().is_ok());
    }
    for open in opens {
        runtime.block_on(open).unwrap().unwrap();
    }
}

fn unit(future: impl Future + 'static) -> Pin<Box<dyn Future<Output = ()>>> {
    Box::pin(async { drop(future.await) })
}

async fn use_file(world: &UringProviders, path: &Path) {
    let storage = world.storage();
    storage.look_up(&path.with_file_name("missing")).await.unwrap_err();
    for options in
        [OpenOptions::read_only(), OpenOptions::read_write(), OpenOptions::read_write().synchronous()]
    {
        assert_eq!(storage.look_up(path).await.unwrap().len, CONTENTS.len() as u64);
        assert_eq!(storage.metadata(path).await.unwrap().len, CONTENTS.len() as u64);
        let file = storage.open(path, options).await.unwrap();
        assert_eq!(file.metadata().await.unwrap().len, CONTENTS.len() as u64);
        for _ in 0..3 {
            assert_eq!(file.read_at(Vec::with_capacity(100), 0).await.1, CONTENTS);
        }
        if options.access() == Access::ReadWrite {
            file.write_all_and_sync(CONTENTS, 0).await.0.unwrap();
        }
        assert_eq!(file.link_count(), Some(1));
        file.close().await.unwrap();
        drop(storage.open(path, options).await.unwrap());
    }
    storage.sync_dir(path.parent().unwrap()).await.unwrap();
}

#[derive(Default)]
struct Gate {
    state: Mutex<GateState>,
    changed: Condvar,
    answered: AtomicU64,
}

#[derive(Default)]
struct GateState {
    is_closed: bool,
    /// The server answers nothing.
    hangs: bool,
    ticks: u64,
    stalled_opcode: Option<u32>,
}

async fn tick(world: UringProviders, gate: Arc<Gate>) {
    loop {
        gate.state.lock().unwrap().ticks += 1;
        gate.changed.notify_all();
        world.time().sleep(Duration::from_micros(200)).await;
    }
}

/// Answers requests until the mount is gone. The layouts are those of `<linux/fuse.h>`, version 7.31.
fn serve(mut device: &StdFile, gate: &Gate) {
    let mut request = vec![0; 1 << 17];
    while let Ok(len) = device.read(&mut request) {
        let opcode = u32::from_ne_bytes(request[4..8].try_into().unwrap());
        let node = u64::from_ne_bytes(request[16..24].try_into().unwrap());
        let state = gate.changed.wait_while(gate.state.lock().unwrap(), |state| state.hangs).unwrap();
        let ticks = state.ticks;
        let waits =
            |state: &mut GateState| state.is_closed && state.ticks == ticks && state.stalled_opcode.is_none();
        let (mut state, waited) = gate.changed.wait_timeout_while(state, HANG_TIMEOUT, waits).unwrap();
        state.stalled_opcode = state.stalled_opcode.or(waited.timed_out().then_some(opcode));
        drop(state);
        let (errno, body) = match opcode {
            FORGET | INTERRUPT | BATCH_FORGET => continue,
            INIT => (0, [words(&[7, 31, 0, 0, 0, 4096]), vec![0; 40]].concat()),
            // The name stays valid for an hour, and the attributes not at all.
            LOOKUP if &request[40..len] == b"file\0" => {
                (0, [longs(&[2, 0, 3600, 0, 0]), attributes(2)].concat())
            }
            LOOKUP => (libc::ENOENT, Vec::new()),
            GETATTR => (0, [longs(&[0, 0]), attributes(node)].concat()),
            OPEN | OPENDIR => (0, vec![0; 16]),
            READ => (0, CONTENTS.to_vec()),
            WRITE => (0, [&request[56..60], &[0; 4]].concat()),
            // After `ENOSYS`, the kernel would not ask again.
            POLL => (0, words(&[0xffff, 0])),
            STATFS => (0, vec![0; 80]),
            FLUSH | FSYNC | RELEASE | RELEASEDIR => (0, Vec::new()),
            _ => (libc::ENOSYS, Vec::new()),
        };
        let header = words(&[u32::try_from(16 + body.len()).unwrap(), (-errno).cast_unsigned()]);
        // The request may have been withdrawn.
        let _ = device.write(&[&header, &request[8..16], &body].concat());
        gate.answered.fetch_add(1, Ordering::Relaxed);
    }
}

/// Node 1 is the root directory.
fn attributes(node: u64) -> Vec<u8> {
    let mode = if node == 1 { libc::S_IFDIR } else { libc::S_IFREG } | 0o777;
    [longs(&[node, CONTENTS.len() as u64, 1, 0, 0, 0]), words(&[0, 0, 0, mode, 1, 0, 0, 0, 0, 0])].concat()
}

fn words(words: &[u32]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_ne_bytes()).collect()
}

fn longs(longs: &[u64]) -> Vec<u8> {
    longs.iter().flat_map(|long| long.to_ne_bytes()).collect()
}

fn mount_fuse(target: &Path) -> Result<StdFile, Missing> {
    let device = StdFile::options().read(true).write(true).open("/dev/fuse");
    let device = device.map_err(|error| Capability::Mount.missing(format!("/dev/fuse: {error}")))?;
    let (fd, user, group) = (device.as_raw_fd(), geteuid().as_raw(), getegid().as_raw());
    let options =
        std::ffi::CString::new(format!("fd={fd},rootmode=40000,user_id={user},group_id={group}")).unwrap();
    mount("test", target, "fuse", MountFlags::empty(), &*options)
        .map_err(|error| Capability::Mount.missing(format!("FUSE: {error}")))?;
    Ok(device)
}

/// A mount with its server, whose thread ends when the last file is closed.
struct Server {
    target: PathBuf,
    gate: Arc<Gate>,
}

impl Server {
    fn start(target: &Path) -> Result<Self, Missing> {
        std::fs::create_dir(target).unwrap();
        let (device, gate) = (mount_fuse(target)?, Arc::<Gate>::default());
        let shared = Arc::clone(&gate);
        #[expect(
            clippy::disallowed_methods,
            reason = "the kernel needs a server that runs beside the shard"
        )]
        thread::spawn(move || serve(&device, &shared));
        Ok(Self { target: target.to_owned(), gate })
    }

    fn hang(&self, hangs: bool) {
        self.gate.state.lock().unwrap().hangs = hangs;
        self.gate.changed.notify_all();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.hang(false);
        unmount(&self.target, UnmountFlags::FORCE | UnmountFlags::DETACH).unwrap();
    }
}

const CALLERS: usize = 100;
const CONTENTS: &[u8] = b"remote";
const LOOKUP: u32 = 1;
const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const STATFS: u32 = 17;
const RELEASE: u32 = 18;
const FSYNC: u32 = 20;
const FLUSH: u32 = 25;
const INIT: u32 = 26;
const OPENDIR: u32 = 27;
const RELEASEDIR: u32 = 29;
const INTERRUPT: u32 = 36;
const POLL: u32 = 40;
const BATCH_FORGET: u32 = 42;
