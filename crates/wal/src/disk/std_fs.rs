//! The driver for the file system. It uses positional reads and writes, advisory locks, and real syncs.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Component, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use samestep_provider_traits::IoBuf;

use crate::disk::Disk;
use crate::disk::blocks::{Direct, parts};
use crate::disk::directory::{Directory, DirectoryLock, LazyDirectory, create_private_with_parents};
use crate::disk::huge_page::BounceBuffer;
use crate::disk::links::{self, NameCheck};
use crate::disk::mmap::Maps;
use crate::disk::owner::OwnerProcess;
use crate::disk::recent_files::{RecentFiles, is_kept, lacks_descriptor, outdated_by};
use crate::format::{BLOCK_BYTES, HeaderRead, SegmentHeader, to_usize};
use crate::id::{LogId, SegmentId};
use crate::op::{FileName, Op, ZERO_WRITE_BYTES};

mod blocks;
mod prefetch;

use prefetch::Prefetch;

/// A [`Disk`] for one directory of a file system. Unix only.
///
/// The first operation opens the directory. From then on, the disk and its readers use that directory, even if it is
/// renamed or the process changes its working directory.
///
/// Durability relies on the kernel. When `fdatasync` returns, the file's data and length must be on the
/// medium. When `fsync` of a directory returns, its directory entries must be on the medium, too.
///
/// On Linux, durable groups are written with `O_DIRECT`, if the file system accepts that. They use `O_DSYNC`
/// on file systems that are known to honour it, and are followed by `fdatasync` on others. A [`Disk`] that
/// wraps this one gets plain writes and syncs, and its log recycles no files.
#[derive(Debug)]
pub struct StdDisk {
    directory: LazyDirectory,
    lock: Option<(DirectoryLock, OwnerProcess)>,
    files: BTreeMap<FileName, Handle>,
    shared: Arc<Shared>,
    /// [`Disk::reader`] has created this handle.
    is_reader: bool,
    /// Number of directories that were created for this path. The names of all of them must be made durable.
    created: usize,
    /// The log may be created, so the directory may be empty.
    may_create: bool,
    bounce: BounceBuffer,
}

/// The state that a handle shares with its readers.
#[derive(Debug, Default)]
struct Shared {
    maps: Maps,
    readers: Mutex<ReadFiles>,
}

#[derive(Debug, Default)]
struct ReadFiles {
    /// The segments that readers have open. All readers of a segment use one descriptor.
    segments: BTreeMap<SegmentId, Weak<File>>,
    recent: RecentFiles<ReadFile>,
}

#[derive(Clone, Debug)]
struct ReadFile {
    file: Arc<File>,
    /// The length when the file was opened.
    len: u64,
    prefetch: Arc<Prefetch>,
}

impl Shared {
    fn readers(&self) -> MutexGuard<'_, ReadFiles> {
        self.readers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stops keeping `file` open for later readers. The last close of a removed file is slow, so it needs no lock.
    fn evict(&self, file: FileName) {
        let _closed = self.readers().recent.evict(file);
    }
}

#[derive(Debug)]
struct Handle {
    file: Arc<File>,
    is_writable: bool,
    /// `None` for a file that a reader has opened, which is never synced.
    name: Option<(CString, NameCheck)>,
    /// With the descriptor, whether its writes include their sync.
    direct: Direct<(File, bool)>,
    /// Only for a file that readers share.
    prefetch: Option<Arc<Prefetch>>,
}

impl Handle {
    fn unchecked(file: Arc<File>, is_writable: bool, prefetch: Option<Arc<Prefetch>>) -> Self {
        Self { file, is_writable, name: None, direct: Direct::Refused, prefetch }
    }

    /// A handle to `file`, which was just opened as `name`. Each sync checks that name.
    fn checked(directory: &Directory, name: String, file: File, is_writable: bool) -> io::Result<Self> {
        let name = CString::new(name)?;
        let check = NameCheck::new(&links::fstat(&file)?, &links::look_up(directory, &name));
        let name = Some((name, check));
        Ok(Self { file: Arc::new(file), is_writable, name, direct: Direct::Untried, prefetch: None })
    }

    /// Fails if the file was removed, moved away, replaced or truncated.
    fn verify_name(&self, directory: &Directory) -> io::Result<()> {
        let Some((name, check)) = &self.name else { return Ok(()) };
        let found = links::look_up(directory, name);
        if check.is_intact(&found) && !(check.needs_links() && check.has_lost(links::link_count(&self.file)))
        {
            return Ok(());
        }
        check.verify(&found, &links::fstat(&self.file)?)
    }
}

impl StdDisk {
    /// Uses the directory `dir`, which may not exist yet. The directory is not accessed before the first operation.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self::in_directory(LazyDirectory::new(dir.into()), Arc::default(), false)
    }

    fn in_directory(directory: LazyDirectory, shared: Arc<Shared>, is_reader: bool) -> Self {
        Self {
            directory,
            lock: None,
            files: BTreeMap::new(),
            shared,
            is_reader,
            created: 0,
            may_create: false,
            bounce: BounceBuffer::default(),
        }
    }

    /// The mapped segments.
    pub(crate) fn maps(&self) -> &Maps {
        &self.shared.maps
    }

    /// Opens a segment like a reader, so that it is not recycled while the result exists.
    pub(crate) fn open_to_map(&mut self, id: SegmentId) -> io::Result<Arc<File>> {
        self.open_shared(FileName::Segment(id))?;
        Ok(self.files.remove(&FileName::Segment(id)).expect("the segment must be open").file)
    }

    fn file(&self, file: FileName) -> io::Result<&File> {
        let handle = self.files.get(&file).map(|handle| &*handle.file);
        handle.ok_or_else(|| io::Error::other(format!("{file} is not open")))
    }

    /// The file, for a write or a sync. If it is open for reading only, this returns a clear error, because the
    /// kernel's own error does not mention permissions.
    fn file_to_write(&self, file: FileName) -> io::Result<&File> {
        if self.files.get(&file).is_some_and(|handle| !handle.is_writable) {
            let reason = "this user may only read the file: change the owner or the mode of the file";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
        }
        self.file(file)
    }

    fn create_dir(&mut self) -> io::Result<u64> {
        let dir = self.directory.path();
        let missing = dir.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists());
        let created = missing.count();
        create_private_with_parents(dir)?;
        self.created = created;
        self.may_create = true;
        self.directory.get()?;
        Ok(0)
    }

    /// Makes the directory entries of the whole path durable: a killed process may have created any of them. An
    /// ancestor that existed before may be unreadable for this user, or on a file system that cannot sync. That is
    /// accepted.
    fn sync_parent(&mut self) -> io::Result<u64> {
        let created = std::mem::take(&mut self.created);
        let levels =
            self.directory.path().components().filter(|part| matches!(part, Component::Normal(_))).count();
        let mut directory = self.directory.get()?.clone();
        for level in 0..levels.max(1) {
            let synced = directory.parent().and_then(|parent| {
                directory = parent;
                directory.sync()
            });
            match synced {
                Err(error) if level >= created && error.kind() == io::ErrorKind::PermissionDenied => {}
                Err(_) if level >= created.max(1) => {}
                outcome => outcome?,
            }
        }
        Ok(0)
    }

    fn lock(&mut self) -> io::Result<u64> {
        let directory = self.directory.get()?;
        // Without this check, a wrong path would leave a lock file in a directory that has no log.
        if !self.may_create && !directory.names()?.iter().any(|name| FileName::parse(name).is_some()) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let lock = DirectoryLock::take(directory, &FileName::Lock.to_string())?;
        directory.check_writable()?;
        self.lock = Some((lock, OwnerProcess::current()));
        self.shared.readers().recent.set_enabled(true);
        Ok(0)
    }

    fn unlock(&mut self) {
        // In a forked child, a thread that no longer exists may hold the mutex.
        if self.lock.take().is_some_and(|(_, owner)| owner.is_current()) {
            let _closed = self.shared.readers().recent.set_enabled(false);
        }
    }

    /// Opens a file for reading and writing. If the file is read-only, as mapped segments are, opens it for reading.
    fn open(&mut self, file: FileName) -> io::Result<u64> {
        if is_kept(file) && self.is_reader && self.lock.is_none() {
            return self.open_shared(file);
        }
        let (directory, name) = (self.directory.get()?, file.to_string());
        let (opened, is_writable) = match directory.open_file(&name, true) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                (directory.open_file(&name, false)?, false)
            }
            outcome => (outcome?, true),
        };
        if matches!(file, FileName::Free(_)) {
            blocks::check_reusable(&opened)?;
        }
        let (len, handle) = if self.lock.is_some() {
            let handle = Handle::checked(directory, name, opened, is_writable)?;
            (handle.name.as_ref().map_or(0, |(_, check)| check.len_min), handle)
        } else {
            (opened.metadata()?.len(), Handle::unchecked(Arc::new(opened), is_writable, None))
        };
        self.files.insert(file, handle);
        Ok(len)
    }

    /// Opens a segment or a sidecar for a reader, unless it is open already.
    fn open_shared(&mut self, name: FileName) -> io::Result<u64> {
        let recent = self.shared.readers().recent.get(name);
        let ReadFile { file, len, prefetch } = recent.map_or_else(|| self.open_and_keep(name), Ok)?;
        self.files.insert(name, Handle::unchecked(file, false, Some(prefetch)));
        Ok(len)
    }

    /// Holds no lock during a system call, so that other readers do not wait.
    fn open_and_keep(&mut self, name: FileName) -> io::Result<ReadFile> {
        let segment = if let FileName::Segment(id) = name { Some(id) } else { None };
        let find = |readers: &ReadFiles| readers.segments.get(&segment?)?.upgrade();
        let readers = self.shared.readers();
        let generation = readers.recent.generation();
        // The segment may be removed by now, so only a new descriptor may be kept.
        if let Some(file) = find(&readers) {
            drop(readers);
            return links::len(&file).map(|len| ReadFile { file, len, prefetch: Arc::default() });
        }
        drop(readers);
        let opened = Arc::new(self.directory.get()?.open_file(&name.to_string(), false)?);
        let len = links::len(&opened)?;
        let mut readers = self.shared.readers();
        let file = find(&readers).unwrap_or_else(|| Arc::clone(&opened));
        readers.segments.retain(|_, file| file.strong_count() > 0);
        readers.segments.extend(segment.map(|id| (id, Arc::downgrade(&file))));
        let file = ReadFile { file, len, prefetch: Arc::default() };
        let _evicted = readers.recent.insert(name, file.clone(), generation);
        drop(readers);
        Ok(file)
    }

    /// Creates a file and replaces an existing one. But it never replaces a segment with a valid header, because only
    /// another writer can have created that.
    fn create(&mut self, file: FileName) -> io::Result<u64> {
        let (directory, name) = (self.directory.get()?, file.to_string());
        let handle = match directory.create_new(&name) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                if matches!(file, FileName::Segment(_)) {
                    check_no_segment(&directory.open_file(&name, false)?)?;
                }
                directory.remove(&name)?;
                directory.create_new(&name)?
            }
            outcome => outcome?,
        };
        self.files.insert(file, Handle::checked(directory, name, handle, true)?);
        Ok(0)
    }

    fn read_at(&self, name: FileName, offset: u64, buf: &mut [u8]) -> io::Result<u64> {
        let file = self.file(name)?;
        // A reader asks only for frames, which are written.
        if !self.is_reader && buf.len() >= HOLE_BYTES && is_hole(file, offset, buf.len()) {
            buf.fill(0);
            return Ok(buf.len() as u64);
        }
        let mut read = 0;
        while read < buf.len() {
            match file.read_at(&mut buf[read..], offset + read as u64) {
                Ok(0) => break,
                Ok(bytes) => read += bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if let Some(prefetch) = self.files[&name].prefetch.as_ref().filter(|_| read < RANDOM_READ_BYTES) {
            prefetch.handle_read(file, offset + read as u64);
        }
        Ok(read as u64)
    }

    /// Writes zeros through the page cache.
    fn write_zeros(&self, file: FileName, range: Range<u64>) -> io::Result<()> {
        let file = self.file_to_write(file)?;
        let zeros = vec![0; to_usize(ZERO_WRITE_BYTES.min(range.end - range.start))];
        parts(range, ZERO_WRITE_BYTES).try_for_each(|(offset, len)| file.write_all_at(&zeros[..len], offset))
    }

    /// Makes later syncs of the file fail if it is shorter than `len`.
    fn expect_len(&mut self, file: FileName, len: u64) {
        if let Some((_, check)) = self.files.get_mut(&file).and_then(|handle| handle.name.as_mut()) {
            check.len_min = len;
        }
    }

    fn sync_data(&mut self, file: FileName) -> io::Result<()> {
        self.file_to_write(file)?.sync_data()?;
        self.files[&file].verify_name(self.directory.get()?)
    }

    fn perform_once(&mut self, op: &mut Op) -> io::Result<u64> {
        match op {
            Op::CreateDir => self.create_dir(),
            Op::SyncParent => self.sync_parent(),
            Op::SyncDir => self.directory.get()?.sync().map(|()| 0),
            Op::Lock => self.lock(),
            Op::List { names } => {
                *names = self.directory.get()?.names()?;
                Ok(0)
            }
            Op::Open { file } => self.open(*file),
            Op::Create { file } => self.create(*file),
            Op::ReadAt { file, offset, buf } => self.read_at(*file, *offset, buf),
            Op::WriteAt { file, offset, buf } => {
                self.file_to_write(*file)?.write_all_at(buf, *offset).map(|()| buf.len() as u64)
            }
            Op::SetLen { file, len } => {
                // A failed call may still have shortened the file.
                self.expect_len(*file, 0);
                self.file_to_write(*file)?.set_len(*len)?;
                self.expect_len(*file, *len);
                Ok(0)
            }
            Op::WriteZeros { file, len, may_be_hole: false } => {
                self.write_zeros(*file, 0..*len)?;
                self.expect_len(*file, *len);
                Ok(*len)
            }
            Op::WriteBlocks { file, offset, buf, start } => {
                let page = self.bounce.fill(buf, *start);
                let written =
                    self.write_blocks(*file, *offset, page.as_ref().map_or(&buf[*start..], IoBuf::as_bytes));
                self.bounce.put_back(page);
                written.map(|()| 0)
            }
            Op::FillZeros { file, offset, len } => {
                self.fill_zeros(*file, *offset..*offset + *len).map(|()| 0)
            }
            Op::Allocate { file, len } | Op::WriteZeros { file, len, may_be_hole: true } => {
                self.allocate(*file, *len).map(|()| 0)
            }
            Op::Recycle { id, kept } => self.recycle(*id, *kept),
            Op::Rename { from, to } => self.rename(*from, *to).map(|()| 0),
            Op::SyncData { file } => self.sync_data(*file).map(|()| 0),
            Op::Remove { file } => {
                self.files.remove(file);
                if let FileName::Segment(id) = file {
                    self.shared.maps.remove(*id);
                }
                self.directory.get()?.remove(&file.to_string()).map(|()| 0)
            }
            Op::Close { file: FileName::Lock } => {
                self.unlock();
                Ok(0)
            }
            Op::Close { file } => {
                self.files.remove(file);
                Ok(0)
            }
        }
    }
}

impl Drop for StdDisk {
    fn drop(&mut self) {
        self.unlock();
    }
}

impl Disk for StdDisk {
    fn perform(&mut self, op: &mut Op) -> io::Result<u64> {
        let mut outcome = self.perform_once(op);
        if lacks_descriptor(op, &outcome) && !self.shared.readers().recent.clear().is_empty() {
            outcome = self.perform_once(op);
        }
        if let Some(file) = outdated_by(op, self.is_reader) {
            self.shared.evict(file);
        }
        outcome
    }

    fn reader(&self) -> Self {
        Self::in_directory(self.directory.clone(), Arc::clone(&self.shared), true)
    }

    fn in_memory(&self, segment: SegmentId) -> Option<Bytes> {
        self.shared.maps.get(segment)
    }

    fn total_bytes(&mut self) -> Option<u64> {
        self.directory.get().and_then(Directory::space).ok().map(|space| space.total)
    }

    fn has_block_ops(&self) -> bool {
        true
    }
}

/// Fails if a file that is about to be replaced has a valid header.
fn check_no_segment(file: &File) -> io::Result<()> {
    let reason = "the segment already exists, so another process writes to this log: stop that process";
    if is_segment(file)? { Err(io::Error::new(io::ErrorKind::AlreadyExists, reason)) } else { Ok(()) }
}

/// Whether the file begins with a segment header.
fn is_segment(file: &File) -> io::Result<bool> {
    let mut block = [0; BLOCK_BYTES];
    match file.read_exact_at(&mut block, 0) {
        Ok(()) => {
            Ok(matches!(SegmentHeader::decode(&block), HeaderRead::Valid(_) | HeaderRead::Newer { .. }))
        }
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether the next `len` bytes exist in the file but were never written. Then they are zeros, and need not be copied
/// from the kernel. Returns `false` if the file system cannot answer this.
#[cfg(target_os = "linux")]
fn is_hole(file: &File, offset: u64, len: usize) -> bool {
    let end = offset.saturating_add(len as u64);
    match rustix::fs::seek(file, rustix::fs::SeekFrom::Data(offset)) {
        Ok(data) => data >= end,
        // There is no data up to the end of the file, so compare with its length.
        Err(rustix::io::Errno::NXIO) => file.metadata().is_ok_and(|metadata| metadata.len() >= end),
        Err(_) => false,
    }
}

#[cfg(not(target_os = "linux"))]
fn is_hole(_file: &File, _offset: u64, _len: usize) -> bool {
    false
}

impl LogId {
    /// Returns a random identity from the kernel's random device `/dev/urandom`. Unix only.
    ///
    /// # Errors
    ///
    /// If the device cannot be read, for example in a jail without `/dev`. In that case, pass 16 random bytes from
    /// another source to [`LogId::new`].
    pub fn random() -> io::Result<Self> {
        let mut bytes = [0; 16];
        io::Read::read_exact(&mut File::open("/dev/urandom")?, &mut bytes)?;
        Ok(Self::new(bytes))
    }
}

/// Minimum size in bytes of a read that first checks for a hole.
const HOLE_BYTES: usize = 64 << 10;
/// A read of fewer bytes counts as a random read.
const RANDOM_READ_BYTES: usize = 64 << 10;
