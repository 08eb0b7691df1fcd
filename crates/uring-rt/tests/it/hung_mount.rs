//! No call on a file stalls the shard, if the file system waits for a server.
//!
//! A FUSE server answers a request only after a task of the shard has run. So a call that blocks the shard gets no answer.
//! The server lets the kernel cache the name of its one file, so that the path is tried without the ring.

use std::fs::File as StdFile;
use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use rustix::process::{getegid, geteuid};
use samestep_provider_traits::{
    Access, File, OpenOptions, Providers, StorageProvider, TaskProvider, TimeProvider,
};
use samestep_test_support::{Capability, HANG_TIMEOUT, Missing, require};
use samestep_uring_rt::UringProviders;

use crate::machine::drivers;

#[test]
fn no_call_waits_for_a_server_on_the_shard() {
    let root = tempfile::tempdir().unwrap();
    let target = root.path().join("fuse");
    std::fs::create_dir(&target).unwrap();
    let device = require!(mount_fuse(&target));
    let mounted = Mounted(&target);
    let gate = Arc::<Gate>::default();
    #[expect(clippy::disallowed_methods, reason = "the kernel needs a server that runs beside the shard")]
    let server = thread::spawn({
        let gate = Arc::clone(&gate);
        move || serve(&device, &gate)
    });
    for machine in drivers() {
        // The mount is the storage's root, or it is below a local root.
        for (root, path) in [(&*target, "file"), (root.path(), "fuse/file")] {
            let runtime = machine.runtime();
            let world = runtime.providers(root, 1).unwrap();
            let answered = gate.answered.load(Ordering::Relaxed);
            gate.state.lock().unwrap().is_closed = true;
            runtime.block_on(async {
                drop(world.task().spawn("ticks", tick(world.clone(), Arc::clone(&gate))));
                use_file(&world, path.as_ref()).await;
            });
            gate.state.lock().unwrap().is_closed = false;
            gate.changed.notify_all();
            runtime.shutdown().unwrap();
            assert_eq!(gate.state.lock().unwrap().stalled_opcode, None, "{machine:?}, {path}");
            assert!(gate.answered.load(Ordering::Relaxed) > answered + 10, "{machine:?}, {path}");
        }
    }
    drop(mounted);
    server.join().unwrap();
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
        let state = gate.state.lock().unwrap();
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
            FLUSH | RELEASE | RELEASEDIR => (0, Vec::new()),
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

struct Mounted<'a>(&'a Path);

impl Drop for Mounted<'_> {
    fn drop(&mut self) {
        unmount(self.0, UnmountFlags::FORCE | UnmountFlags::DETACH).unwrap();
    }
}

const CONTENTS: &[u8] = b"remote";
const LOOKUP: u32 = 1;
const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const STATFS: u32 = 17;
const RELEASE: u32 = 18;
const FLUSH: u32 = 25;
const INIT: u32 = 26;
const OPENDIR: u32 = 27;
const RELEASEDIR: u32 = 29;
const INTERRUPT: u32 = 36;
const POLL: u32 = 40;
const BATCH_FORGET: u32 = 42;
