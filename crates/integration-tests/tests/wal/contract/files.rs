//! Real files whose writes and syncs a test can hold or fail, as a `Disk` and as a `StorageProvider`.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use samestep_provider_traits::{
    Access, Alignment, BufResult, Creation, DirEntry, File, FileKind, IoBuf, IoBufMut, JoinError, JoinHandle,
    Metadata, OpenOptions, Space, StorageProvider, TaskProvider,
};
use samestep_wal::{Disk, FileName, Op, StdDisk};

use crate::support::hooked::Hooked;

/// An operation on a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Write,
    Sync,
}

/// Decides the fate of each write and sync of a segment. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Control(Arc<(Mutex<Rules>, Condvar)>);

#[derive(Debug, Default)]
struct Rules {
    holds: Option<Event>,
    is_holding: bool,
    fails: Option<(Event, ErrorKind)>,
    allocates_holes: bool,
}

impl Control {
    /// Blocks each `event` until the result is dropped.
    pub(super) fn hold(&self, event: Event) -> Hold {
        self.0.0.lock().unwrap().holds = Some(event);
        Hold(self.clone())
    }

    pub(super) fn fail(&self, fault: Option<(Event, ErrorKind)>) {
        self.0.0.lock().unwrap().fails = fault;
    }

    /// Lets the provider's `allocate` reserve no space, as on ZFS.
    #[cfg(target_os = "linux")]
    pub(super) fn allocate_holes(&self) {
        self.0.0.lock().unwrap().allocates_holes = true;
    }

    pub(super) fn disk(&self, dir: &Path) -> Hooked<StdDisk> {
        let control = self.clone();
        Hooked::wrap(StdDisk::new(dir), move |disk, op| {
            match op {
                Op::WriteAt { file: FileName::Segment(_), .. } => control.pass(Event::Write)?,
                Op::SyncData { file: FileName::Segment(_) } => control.pass(Event::Sync)?,
                Op::WriteBlocks { .. } => {
                    control.pass(Event::Write)?;
                    let written = disk.perform(op)?;
                    return control.pass(Event::Sync).map(|()| written).map_err(io::Error::other);
                }
                _ => {}
            }
            disk.perform(op)
        })
    }

    fn pass(&self, event: Event) -> io::Result<()> {
        let mut rules = self.0.0.lock().unwrap();
        while rules.holds == Some(event) {
            rules.is_holding = true;
            rules = self.0.1.wait(rules).unwrap();
        }
        rules.fails.filter(|(failing, _)| *failing == event).map_or(Ok(()), |(_, kind)| Err(kind.into()))
    }
}

pub(super) struct Hold(Control);

impl Hold {
    /// Returns once an operation is blocked.
    pub(super) async fn reached(&self) {
        super::until("an operation is held", || self.0.0.0.lock().unwrap().is_holding).await;
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut rules = self.0.0.0.lock().unwrap();
        rules.holds = None;
        rules.is_holding = false;
        self.0.0.1.notify_all();
    }
}

/// The files below `root`. Writes and syncs run on tokio's blocking threads.
#[derive(Clone)]
pub(super) struct Storage {
    pub(super) root: PathBuf,
    pub(super) control: Control,
}

#[derive(Clone)]
pub(super) struct StorageFile {
    file: Arc<fs::File>,
    /// Only segments are controlled.
    control: Control,
    allocates_holes: bool,
}

pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.unwrap()
}

fn metadata_of(found: &fs::Metadata) -> Metadata {
    let mut metadata =
        Metadata::new(if found.is_dir() { FileKind::Directory } else { FileKind::File }, found.len());
    metadata.id = Some(found.ino());
    metadata.links = Some(found.nlink());
    metadata.allocated = Some(found.blocks() * 512);
    metadata.mode = Some(found.mode() & 0o7777);
    metadata
}

impl StorageProvider for Storage {
    type File = StorageFile;
    type Lock = fs::File;

    fn open(
        &self,
        path: &Path,
        options: OpenOptions,
    ) -> impl Future<Output = io::Result<StorageFile>> + use<> {
        let creates = options.creation() == Creation::Empty;
        let mut open = fs::File::options();
        open.read(true).write(options.access() == Access::ReadWrite).create(creates).truncate(creates);
        let is_segment = path.extension().is_some_and(|extension| extension == "wal");
        let control = if is_segment { self.control.clone() } else { Control::default() };
        let path = self.root.join(path);
        let allocates_holes = self.control.0.0.lock().unwrap().allocates_holes;
        blocking(move || Ok(StorageFile { file: Arc::new(open.open(path)?), control, allocates_holes }))
    }

    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        std::future::ready(fs::create_dir_all(self.root.join(path)))
    }

    fn rename(&self, from: &Path, to: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        std::future::ready(fs::rename(self.root.join(from), self.root.join(to)))
    }

    fn remove(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        std::future::ready(fs::remove_file(self.root.join(path)))
    }

    fn list(&self, path: &Path) -> impl Future<Output = io::Result<Vec<DirEntry>>> + use<> {
        let entry = |entry: io::Result<fs::DirEntry>| {
            let entry = entry?;
            let kind = if entry.file_type()?.is_file() { FileKind::File } else { FileKind::Other };
            Ok(DirEntry { name: entry.file_name(), kind })
        };
        std::future::ready(
            fs::read_dir(self.root.join(path)).and_then(|entries| entries.map(entry).collect()),
        )
    }

    fn metadata(&self, path: &Path) -> impl Future<Output = io::Result<Metadata>> + use<> {
        std::future::ready(fs::metadata(self.root.join(path)).map(|found| metadata_of(&found)))
    }

    fn sync_dir(&self, _: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        std::future::ready(Ok(()))
    }

    fn lock(&self, path: &Path) -> impl Future<Output = io::Result<fs::File>> + use<> {
        let file = fs::File::create(self.root.join(path));
        std::future::ready(file.and_then(|file| Ok(file.try_lock().map(|()| file)?)))
    }

    fn space(&self) -> impl Future<Output = io::Result<Space>> + use<> {
        let space =
            statvfs(&self.root).map(|it| Space::new(it.f_blocks * it.f_frsize, it.f_bavail * it.f_frsize));
        std::future::ready(space.map_err(io::Error::from))
    }
}

impl File for StorageFile {
    fn read_at<B: IoBufMut>(
        &self,
        mut buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let mut bytes = vec![0; buf.bytes_total()];
        let read = self.file.read_at(&mut bytes, offset).map(|count| buf.fill_from(&bytes[..count]));
        std::future::ready((read, buf))
    }

    fn write_at<B: IoBuf>(&self, buf: B, offset: u64) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let (Self { file, control, .. }, bytes) = (self.clone(), buf.as_bytes().to_vec());
        async move {
            (
                blocking(move || control.pass(Event::Write).and_then(|()| file.write_at(&bytes, offset)))
                    .await,
                buf,
            )
        }
    }

    fn sync_data(&self) -> impl Future<Output = io::Result<()>> + use<> {
        let control = self.control.clone();
        blocking(move || control.pass(Event::Sync))
    }

    fn sync_all(&self) -> impl Future<Output = io::Result<()>> + use<> {
        self.sync_data()
    }

    fn allocate(&self, len: u64) -> impl Future<Output = io::Result<()>> + use<> {
        std::future::ready(if self.allocates_holes {
            self.file.metadata().and_then(|found| self.file.set_len(len.max(found.len())))
        } else {
            fallocate(&*self.file, FallocateFlags::empty(), 0, len).map_err(io::Error::from)
        })
    }

    fn set_len(&self, len: u64) -> impl Future<Output = io::Result<()>> + use<> {
        std::future::ready(self.file.set_len(len))
    }

    fn metadata(&self) -> impl Future<Output = io::Result<Metadata>> + use<> {
        std::future::ready(self.file.metadata().map(|found| metadata_of(&found)))
    }

    async fn close(self) -> io::Result<()> {
        Ok(())
    }

    fn alignment(&self) -> Alignment {
        Alignment::NONE
    }

    fn is_direct(&self) -> bool {
        false
    }

    fn is_exclusive(&self) -> bool {
        samestep_os_files::is_exclusive(&*self.file)
    }

    fn link_count(&self) -> Option<u64> {
        self.file.metadata().ok().map(|found| found.nlink())
    }
}

/// The tasks of a `LocalSet`. Each reading of the clock advances it by a microsecond.
#[derive(Clone, Default)]
pub(super) struct Tasks(std::rc::Rc<std::cell::Cell<Duration>>);

pub(super) struct Task<T>(tokio::task::JoinHandle<T>);

impl TaskProvider for Tasks {
    type JoinHandle<T: 'static> = Task<T>;

    fn spawn<F: Future<Output: 'static> + 'static>(&self, _: &str, future: F) -> Task<F::Output> {
        Task(tokio::task::spawn_local(future))
    }

    fn yield_now(&self) -> impl Future<Output = ()> + use<> {
        tokio::task::yield_now()
    }

    fn clock_now(&self) -> Option<Duration> {
        Some(self.0.replace(self.0.get() + Duration::from_micros(1)))
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T, JoinError>;

    fn poll(
        mut self: std::pin::Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Self::Output> {
        std::pin::Pin::new(&mut self.0).poll(cx).map(|output| Ok(output.unwrap()))
    }
}

impl<T: 'static> JoinHandle<T> for Task<T> {
    fn abort(&self) {
        self.0.abort();
    }

    fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}
