//! Performs operations when they are due.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use samestep_provider_traits::{Access, Creation, OpenOptions, Space};
use xxhash_rust::xxh3::xxh3_64;

use super::faults::DiskFault;
use super::operation::{Operation, Request, Response};
use super::tree::InodeId;
use super::write::{Demand, Write};
use super::{Disk, FileId, LockId};
use crate::disk::choice_site::ChoiceSite;
use crate::disk::fault_budget::CorruptionMap;
use crate::kernel::Kernel;
use crate::kernel::changes::FileClass;
use crate::kernel::fault_log::{FaultEvent, FaultFamily};
use crate::kernel::trace::{NO_FILE, Traced};
use crate::random::choice::ChoiceFamily;

impl Disk {
    /// Performs the operation, records it in the trace, and releases its file.
    pub(super) fn perform<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        operation: &mut Operation,
    ) -> io::Result<Response> {
        self.tree.user = operation.user.map(|user| Arc::clone(&self.users[user.0 as usize]));
        let action = self.journal_before(kernel, corruption, &operation.request);
        let earlier_time = self.time_before(&operation.request);
        let creates = kernel.faults.is_keeping() && self.creates(&operation.request);
        let before = self.recorder.is_some().then(|| self.before_call(operation));
        let outcome = self.operate(kernel, corruption, operation);
        self.tree.user = None;
        self.journal_after(kernel.now, &operation.request, action.filter(|_| outcome.is_ok()));
        if let Some(time) = earlier_time.filter(|_| outcome.is_ok()) {
            self.journal_time(kernel.now, time);
        }
        record(kernel, operation, &outcome);
        if let Some(before) = before {
            self.record_call(kernel.now, operation, before, &outcome);
        }
        if kernel.faults.is_keeping() {
            if !operation.is_interrupted {
                self.log_call(kernel.now, operation, creates, Some(&outcome));
            }
            let event = kernel.trace.count() - 1;
            kernel
                .faults
                .disk_paths
                .extend(self.track_path(&operation.request, &outcome).map(|path| (event, path)));
        }
        if let Some(file) = operation.request.file() {
            self.release(kernel, corruption, file.handle);
        }
        outcome
    }

    /// Returns the path of an operation for reports, and keeps those of the open files current.
    fn track_path(&mut self, request: &Request, outcome: &io::Result<Response>) -> Option<Arc<str>> {
        let [Some(path), second] = request.paths().map(|path| path.map(Path::to_string_lossy)) else {
            return self.handle_mut(request.file()?)?.path.clone();
        };
        if let Ok(Response::File(file)) = outcome {
            self.handle_mut(*file)?.path = Some(path.as_ref().into());
        }
        let Some(second) = second else { return Some(if path.is_empty() { "/" } else { &path }.into()) };
        let open = self.handles.iter_mut().flatten().filter_map(|handle| handle.path.as_mut());
        for moved in open.filter(|open| outcome.is_ok() && Path::new(&***open).starts_with(&*path)) {
            *moved = moved.replacen(&*path, &second, 1).into();
        }
        Some(format!("{path} to {second}").into())
    }

    fn operate<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        operation: &mut Operation,
    ) -> io::Result<Response> {
        if let Request::Write { file, offset } = &mut operation.request
            && self.handle_mut(*file).expect("a file must stay open while it is in use").is_append
        {
            *offset = self.tree.file(self.inode_of(*file)).contents.len();
        }
        match &operation.request {
            Request::Open { path, options } => {
                if options.is_direct() && options.is_append() {
                    let message = "a file cannot be opened for both appending and direct I/O: choose one";
                    return Err(io::Error::new(ErrorKind::Unsupported, message));
                }
                let inode = self.find_to_open(path, *options)?;
                self.tree.use_file(inode)?;
                return Ok(Response::File(self.add_handle(inode, *options, FileClass::of(path))));
            }
            Request::OpenUnnamed { path, options } => return self.open_unnamed(path, *options),
            Request::Lock { path } => return self.take_lock(kernel, corruption, path),
            Request::CreateDirAll { path } => self.tree.create_dir_all(path)?,
            Request::Rename { from, to } => {
                self.tree.rename(from, to)?;
                if corruption.has_corruption() {
                    corruption.renamed(self.node, from, to);
                }
            }
            Request::Exchange { a, b } => self.exchange(corruption, a, b)?,
            Request::CreateEntry { path, entry } => self.tree.create_entry(path, entry)?,
            Request::ReadLink { path } => return self.tree.read_link(path).map(Response::Path),
            Request::SetAttributes { path, attributes } => {
                self.tree.set_attributes(self.tree.find(path)?, *attributes);
            }
            Request::SetFileAttributes { file, attributes } => {
                self.tree.set_attributes(self.inode_of(*file), *attributes);
            }
            Request::Remove { path } => self.tree.remove(path)?,
            Request::RemoveDir { path } => self.tree.remove_dir(path)?,
            Request::List { path } => return self.tree.list(path).map(Response::List),
            Request::Metadata { path } => {
                let inode = self.tree.find(path)?;
                return Ok(Response::Metadata(self.tree.metadata(inode)));
            }
            Request::SyncDir { path } => {
                self.tree.find(path)?;
                if self.faults.sync_failure.acts(self.node, kernel.now, &mut kernel.choices) {
                    let path = path.clone();
                    kernel.fault(FaultFamily::SyncFailure, Some(self.node), || {
                        format!("entries of directory {}", path.display())
                    });
                    return Err(io::Error::other(DiskFault::Sync));
                }
                self.tree.sync_dir(path)?;
            }
            Request::Space => {
                let total = self.capacity_bytes;
                let used = if self.is_filled(kernel.now) { total } else { self.tree.used_bytes() };
                return Ok(Response::Space(Space::new(total, total.saturating_sub(used))));
            }
            Request::Read { file, offset, bytes } => {
                let (file, offset, bytes) = (*file, *offset, *bytes);
                return self
                    .read(kernel, corruption, file, offset, bytes, &mut operation.buffer)
                    .map(Response::Count);
            }
            Request::Write { file, offset } => {
                let write = Write { file: *file, offset: *offset, number: operation.write_number };
                let written = self.write(kernel, &write, &operation.buffer);
                self.land_late_writes(kernel, corruption, self.inode_of(write.file));
                return written.map(Response::Count);
            }
            Request::Sync { file, range, .. } => {
                self.sync(kernel, corruption, *file, operation.write_number, range.as_ref())?;
            }
            Request::Allocate { file, length, keeps_len } => {
                self.allocate(kernel, *file, *length, *keeps_len, operation.write_number)?;
            }
            Request::SetLen { file, length } => {
                self.check_writable(*file)?;
                check_length(*length, 0)?;
                let inode = self.inode_of(*file);
                let contents = &mut self.tree.file_mut(inode).contents;
                contents.set_len(*length, operation.write_number, &mut self.pool);
                self.tree.touch(inode);
            }
            Request::FileMetadata { file } => {
                return Ok(Response::Metadata(self.tree.metadata(self.inode_of(*file))));
            }
            Request::Close { file } => {
                let handle = self.handle_mut(*file).expect("a file must stay open while it is in use");
                handle.is_closed = true;
                if let Some(error) = handle.dropped_error.take() {
                    return Err(error);
                }
            }
        }
        Ok(Response::Done)
    }

    fn take_lock<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        path: &Path,
    ) -> io::Result<Response> {
        let inode = self.find_to_open(path, OpenOptions::read_write().create())?;
        let file = self.tree.use_file(inode)?;
        if self.late.is_fenced(inode, kernel.now) || std::mem::replace(&mut file.is_locked, true) {
            self.tree.unuse_file(inode);
            return Err(ErrorKind::WouldBlock.into());
        }
        self.land_late_writes(kernel, corruption, inode);
        Ok(Response::Lock(LockId { node: self.node, boot: self.boot, inode }))
    }

    fn exchange(&mut self, corruption: &mut CorruptionMap, a: &Path, b: &Path) -> io::Result<()> {
        self.tree.exchange(a, b)?;
        // No request has an absolute path.
        let aside = Path::new("/");
        for (from, to) in [(a, aside), (b, a), (aside, b)] {
            corruption.renamed(self.node, from, to);
        }
        Ok(())
    }

    fn allocate<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        file: FileId,
        length: u64,
        keeps_len: bool,
        write: u64,
    ) -> io::Result<()> {
        self.check_writable(file)?;
        check_length(length, 0)?;
        let inode = self.inode_of(file);
        if self.reserve_space(kernel, inode, &(0..length), Demand::Preallocation) < length {
            return Err(ErrorKind::StorageFull.into());
        }
        let contents = &mut self.tree.file_mut(inode).contents;
        contents.reserve(length);
        if length > contents.len() && !keeps_len {
            contents.set_len(length, write, &mut self.pool);
            self.tree.touch(inode);
        }
        Ok(())
    }

    fn open_unnamed(&mut self, label: &Path, options: OpenOptions) -> io::Result<Response> {
        let inode = self.tree.create_unnamed(label, options.mode_bits())?;
        self.tree.use_file(inode)?;
        Ok(Response::File(self.add_handle(inode, options, FileClass::of(label))))
    }

    fn find_to_open(&mut self, path: &Path, options: OpenOptions) -> io::Result<InodeId> {
        match (self.tree.find(path), options.creation()) {
            (Ok(_), Creation::New) => Err(ErrorKind::AlreadyExists.into()),
            (Ok(inode), Creation::Never | Creation::IfMissing) => {
                self.tree.permit_open(inode, options).map(|()| inode)
            }
            (Ok(inode), Creation::Empty) => {
                self.tree.permit_open(inode, options)?;
                self.tree.touch(inode);
                let file = self.tree.use_file(inode)?;
                file.write_count += 1;
                file.contents.set_len(0, file.write_count, &mut self.pool);
                self.tree.unuse_file(inode);
                Ok(inode)
            }
            (Err(error), Creation::IfMissing | Creation::New | Creation::Empty)
                if error.kind() == ErrorKind::NotFound =>
            {
                self.tree.create(path, options.mode_bits())
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Draws a length of at least one `unit` that is shorter than `count`.
    pub(super) fn shorter<E>(
        &self,
        kernel: &mut Kernel<E>,
        site: ChoiceSite,
        count: usize,
        unit: usize,
    ) -> usize {
        let units = (count.div_ceil(unit) - 1) as u64;
        let fewer = kernel.choices.pick(ChoiceFamily::Disk, site.of(self.node), units);
        usize::try_from(units - fewer).expect("at most a buffer") * unit
    }

    pub(super) fn check_writable(&mut self, file: FileId) -> io::Result<()> {
        match self.handle_mut(file).expect("a file must stay open while it is in use").access {
            Access::ReadWrite => Ok(()),
            Access::Read => Err(ErrorKind::PermissionDenied.into()),
        }
    }

    pub(super) fn check_aligned(&self, file: FileId, offset: u64, bytes: usize) -> io::Result<()> {
        let unit = self.unit(file);
        if offset.is_multiple_of(unit as u64) && bytes.is_multiple_of(unit) {
            return Ok(());
        }
        let message = format!(
            "direct I/O cannot access {bytes} bytes at offset {offset}: use multiples of {unit} for both"
        );
        Err(io::Error::new(ErrorKind::InvalidInput, message))
    }

    /// The number that lengths and offsets must be multiples of.
    pub(super) fn unit(&self, file: FileId) -> usize {
        let handle =
            self.handles[file.handle as usize].as_ref().expect("a file must stay open while it is in use");
        if handle.is_direct { self.sector_bytes } else { 1 }
    }

    pub(super) fn may_corrupt(
        &self,
        corruption: &mut CorruptionMap,
        inode: InodeId,
        range: &Range<u64>,
    ) -> bool {
        !corruption.is_limited() || corruption.admit(self.node, &self.tree.path_of(inode), range)
    }

    pub(super) fn mark_corrupt(&self, corruption: &mut CorruptionMap, inode: InodeId, range: &Range<u64>) {
        if corruption.is_limited() {
            corruption.mark_corrupt(self.node, &self.tree.path_of(inode), range);
        }
    }

    /// Logs a fault that acted on bytes of a file.
    pub(super) fn log_fault<E>(
        &self,
        kernel: &mut Kernel<E>,
        family: FaultFamily,
        inode: InodeId,
        range: &Range<u64>,
    ) {
        let tree = &self.tree;
        kernel.fault(family, Some(self.node), || FaultEvent::file_detail(&tree.path_of(inode), range));
    }

    pub(super) fn sector_range(&self, sector: u64) -> Range<u64> {
        super::contents::sector_range(sector, self.sector_bytes)
    }
}

fn record<E>(kernel: &mut Kernel<E>, operation: &Operation, outcome: &io::Result<Response>) {
    let (mut offset, mut bytes) = (0, 0);
    let digest = match &operation.request {
        Request::Read { offset: at, .. } | Request::Write { offset: at, .. } => {
            offset = *at;
            digest_of_moved(&operation.buffer, outcome, &mut bytes)
        }
        Request::Allocate { length, .. } | Request::SetLen { length, .. } => {
            offset = *length;
            0
        }
        request => {
            let [path, to] = request.paths().map(|path| path.map_or(0, digest_of_path));
            path ^ to.rotate_left(1)
        }
    };
    let kind = operation.request.kind();
    let file = operation.inode.map_or(NO_FILE, u64::from);
    let ok = outcome.is_ok();
    let word = u64::from(b'd') | u64::from(ok) << 8 | (kind as u64) << 16 | bytes << 24;
    kernel.record([word, file, offset, digest], || Traced::Disk {
        operation: kind,
        file,
        offset,
        bytes,
        digest,
        ok,
    });
    let moved = usize::try_from(bytes).unwrap_or(0);
    kernel.record_payload(operation.buffer.get(..moved).unwrap_or_default());
    for path in operation.request.paths().into_iter().flatten() {
        kernel.record_payload(path.as_os_str().as_encoded_bytes());
    }
}

/// The digest of the bytes that the operation moved. Stores their number in `bytes`.
fn digest_of_moved(buffer: &[u8], outcome: &io::Result<Response>, bytes: &mut u64) -> u64 {
    let Ok(Response::Count(count)) = outcome else { return 0 };
    *bytes = *count as u64;
    xxh3_64(&buffer[..*count])
}

fn digest_of_path(path: &Path) -> u64 {
    xxh3_64(path.as_os_str().as_encoded_bytes())
}

/// The end of `bytes` from `offset`. Fails if it exceeds the maximum length of a file.
pub(super) fn check_length(offset: u64, bytes: u64) -> io::Result<u64> {
    offset
        .checked_add(bytes)
        .filter(|end| *end <= FILE_BYTES_MAX)
        .ok_or_else(|| ErrorKind::FileTooLarge.into())
}

/// The maximum length of a file on ext4.
const FILE_BYTES_MAX: u64 = 16 << 40;
