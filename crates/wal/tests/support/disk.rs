//! A model of a disk.
//!
//! Reads see each write at once, but a write is durable only after a sync. Until then, a crash may keep any part of it:
//! - a write: nothing, everything, any set of its 512-byte sectors, or any prefix;
//! - a new file length: with any of its writes, or not at all;
//! - a created, changed or removed name: each one independently, until the directory is synced;
//! - the directory itself: nothing, until its parent is synced.
//!
//! A fault can be injected at a counted operation. If the sync of a file fails, the disk forgets the unsynced writes.
//! Reads still show them, but later syncs do not make them durable until they are written again.
//!
//! A direct write is recorded, counted and torn as a write and a sync.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use samestep_wal::{Disk, FileName, Op};

/// The files of a directory.
pub(crate) type Image = BTreeMap<String, Vec<u8>>;

/// A handle to a model disk. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct SimDisk(pub(crate) Shared);

/// State that threads share.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shared(Arc<Mutex<State>>);

impl Shared {
    pub(crate) fn new(state: State) -> Self {
        Self(Arc::new(Mutex::new(state)))
    }

    pub(crate) fn borrow(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub(crate) fn borrow_mut(&self) -> MutexGuard<'_, State> {
        self.borrow()
    }
}

#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent of each other")]
pub(crate) struct State {
    inodes: Vec<Inode>,
    /// The names that a reader sees.
    seen: BTreeMap<String, usize>,
    /// The durable names.
    durable: BTreeMap<String, usize>,
    /// The changes of names since the last sync of the directory.
    changes: Vec<Change>,
    exists: bool,
    is_durable: bool,
    locked: bool,
    /// All operations in order, if they are recorded.
    pub(crate) trace: Vec<Op>,
    pub(crate) fault: Option<Fault>,
    /// The number of operations that count for the fault.
    pub(crate) counted: usize,
    /// Lists the names in reverse order.
    pub(crate) lists_in_reverse: bool,
    /// Has no block operations, like a disk that a user has written.
    pub(crate) is_plain: bool,
    pub(crate) direct_writes: usize,
    /// The number of segments that have begun in the file of a pruned one.
    pub(crate) recycled: usize,
}

#[derive(Clone, Debug, Default)]
struct Inode {
    seen: Vec<u8>,
    durable: Vec<u8>,
    writes: Vec<Write>,
}

impl Inode {
    /// Makes all writes since the last sync durable, even if that sync failed.
    fn sync(&mut self) {
        for write in self.writes.drain(..) {
            match write {
                Write::Bytes { offset, bytes } => put(&mut self.durable, offset, &bytes),
                Write::Resize { len } => resize(&mut self.durable, len),
            }
        }
    }

    /// Forgets the writes since the last sync, except for the first `percent` of each.
    fn lose(&mut self, percent: usize) {
        for write in self.writes.drain(..) {
            if let Write::Bytes { offset, bytes } = write {
                let end = (offset + bytes.len() * percent / 100) / 512 * 512;
                if let Some(landed) = end.checked_sub(offset).filter(|&landed| landed > 0) {
                    put(&mut self.durable, offset, &bytes[..landed]);
                }
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Write {
    Bytes { offset: usize, bytes: Vec<u8> },
    Resize { len: usize },
}

#[derive(Clone, Debug)]
enum Change {
    Add { name: String, inode: usize },
    Remove { name: String },
    Rename { from: String, to: String, inode: usize },
}

/// The operation that fails, and how.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fault {
    pub(crate) on: FaultOn,
    /// The number of the operation that fails, from 0.
    pub(crate) at: usize,
    /// The number of further operations that fail after it.
    pub(crate) more: usize,
    pub(crate) kind: io::ErrorKind,
    /// The percentage of a failing write that is still written. For a failing sync, the percentage of each unsynced
    /// write that becomes durable, in whole sectors.
    pub(crate) lands: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultOn {
    Sync,
    Write,
    Any,
}

impl SimDisk {
    /// A disk after a restart, on which all of `image` is durable.
    pub(crate) fn from_image(image: &Image) -> Self {
        let mut state = State { exists: true, is_durable: true, ..State::default() };
        for (name, bytes) in image {
            let inode = Inode { seen: bytes.clone(), durable: bytes.clone(), writes: Vec::new() };
            state.seen.insert(name.clone(), state.inodes.len());
            state.inodes.push(inode);
        }
        state.durable = state.seen.clone();
        Self(Shared::new(state))
    }

    /// Takes the block operations away if `is_plain`.
    pub(crate) fn plain_if(self, is_plain: bool) -> Self {
        self.0.borrow_mut().is_plain = is_plain;
        self
    }

    /// An independent copy of the disk.
    pub(crate) fn fork(&self) -> Self {
        Self(Shared::new(self.0.borrow().clone()))
    }

    /// The files that a reader sees now.
    pub(crate) fn image(&self) -> Image {
        let state = self.0.borrow();
        state.seen.iter().map(|(name, &inode)| (name.clone(), state.inodes[inode].seen.clone())).collect()
    }

    /// The length of `file`, or 0 if it does not exist.
    pub(crate) fn len_of(&self, file: FileName) -> usize {
        let state = self.0.borrow();
        state.inode(file).map_or(0, |inode| state.inodes[inode].seen.len())
    }

    /// Performs `op` without recording it, and without injecting a fault.
    pub(crate) fn apply(&self, op: &mut Op) -> io::Result<u64> {
        self.0.borrow_mut().lower(op, State::apply)
    }

    /// Releases the lock, as the system does when a process ends.
    pub(crate) fn unlock(&self) {
        self.0.borrow_mut().locked = false;
    }

    /// Ends the process of `wal`. A plain drop would close the log.
    pub(crate) fn kill<T>(&self, wal: T) {
        let before = self.0.borrow().clone();
        drop(wal);
        *self.0.borrow_mut() = State { locked: false, ..before };
    }

    pub(crate) fn set_fault(&self, fault: Option<Fault>) {
        let mut state = self.0.borrow_mut();
        state.fault = fault;
        state.counted = 0;
    }

    pub(crate) fn take_trace(&self) -> Vec<Op> {
        std::mem::take(&mut self.0.borrow_mut().trace)
    }
}

impl Disk for SimDisk {
    fn perform(&mut self, op: &mut Op) -> io::Result<u64> {
        self.0.borrow_mut().lower(op, |state, op| {
            state.trace.push(op.clone());
            state.injected(op).map_or_else(|| state.apply(op), Err)
        })
    }

    fn has_block_ops(&self) -> bool {
        !self.0.borrow().is_plain
    }

    fn reader(&self) -> Self {
        self.clone()
    }
}

impl State {
    /// The total length of the files that a reader sees.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.seen.values().map(|&inode| self.inodes[inode].seen.len() as u64).sum()
    }

    /// Passes `op` to `perform`, or the plain operations with its effect.
    fn lower(
        &mut self,
        op: &mut Op,
        perform: impl Fn(&mut Self, &mut Op) -> io::Result<u64>,
    ) -> io::Result<u64> {
        match *op {
            Op::WriteBlocks { file, offset, ref buf, start } => {
                let blocks = &buf[start..];
                assert_eq!(
                    [blocks.as_ptr().addr(), blocks.len(), usize::try_from(offset).unwrap()]
                        .map(|n| n % 4096),
                    [0; 3]
                );
                assert!(self.inodes[self.inode(file)?].writes.is_empty(), "it syncs only its own bytes");
                self.direct_writes += 1;
                perform(self, &mut Op::WriteAt { file, offset, buf: blocks.to_vec() })?;
                perform(self, &mut Op::SyncData { file }).map_err(io::Error::other)
            }
            Op::FillZeros { file, offset, len } => {
                perform(self, &mut Op::WriteAt { file, offset, buf: vec![0; usize::try_from(len).unwrap()] })
            }
            Op::Allocate { file, len } => perform(self, &mut Op::SetLen { file, len }),
            Op::Recycle { id, .. } => {
                perform(self, &mut Op::Rename { from: FileName::Segment(id), to: FileName::Free(id) })?;
                self.apply(&mut Op::Open { file: FileName::Free(id) })
            }
            _ => perform(self, op),
        }
    }

    fn injected(&mut self, op: &Op) -> Option<io::Error> {
        let fault = self.fault?;
        let is_sync = matches!(op, Op::SyncData { .. } | Op::SyncDir | Op::SyncParent);
        let is_write = matches!(op, Op::WriteAt { .. } | Op::WriteZeros { .. } | Op::Create { .. });
        let counts = match fault.on {
            FaultOn::Sync => is_sync,
            FaultOn::Write => is_write,
            FaultOn::Any => !matches!(op, Op::Close { .. }),
        };
        if !counts {
            return None;
        }
        let number = self.counted;
        self.counted += 1;
        if number < fault.at || number > fault.at + fault.more {
            return None;
        }
        if let Op::WriteAt { file, offset, buf } = op {
            let landed = buf[..buf.len() * fault.lands / 100].to_vec();
            let mut part = Op::WriteAt { file: *file, offset: *offset, buf: landed };
            // This fails if the file could not be created.
            let _outcome = self.apply(&mut part);
        }
        if let (true, Some(file)) = (is_sync, op.file()) {
            let inode = self.inode(file).ok()?;
            self.inodes[inode].lose(fault.lands);
        }
        Some(fault.kind.into())
    }

    fn inode(&self, file: FileName) -> io::Result<usize> {
        self.seen.get(&file.to_string()).copied().ok_or(io::ErrorKind::NotFound.into())
    }

    fn apply(&mut self, op: &mut Op) -> io::Result<u64> {
        match op {
            Op::CreateDir => self.exists = true,
            _ if !self.exists => return Err(io::ErrorKind::NotFound.into()),
            Op::SyncParent => self.is_durable = true,
            Op::SyncDir => {
                self.durable = self.seen.clone();
                self.changes.clear();
            }
            Op::Lock => {
                if self.locked {
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                self.locked = true;
                if self.inode(FileName::Lock).is_err() {
                    self.add(FileName::Lock);
                }
            }
            Op::List { names } => {
                *names = self.seen.keys().cloned().collect();
                if self.lists_in_reverse {
                    names.reverse();
                }
            }
            Op::Open { file } => return Ok(self.inodes[self.inode(*file)?].seen.len() as u64),
            Op::Create { file } => self.add(*file),
            Op::ReadAt { file, offset, buf } => {
                let bytes = &self.inodes[self.inode(*file)?].seen;
                let rest = bytes.get(usize::try_from(*offset).unwrap()..).unwrap_or_default();
                let len = rest.len().min(buf.len());
                buf[..len].copy_from_slice(&rest[..len]);
                return Ok(len as u64);
            }
            Op::WriteAt { file, offset, buf } => {
                self.write(*file, usize::try_from(*offset).unwrap(), buf.clone())?;
            }
            Op::WriteZeros { file, len, .. } => {
                self.write(*file, 0, vec![0; usize::try_from(*len).unwrap()])?;
            }
            Op::SyncData { file } => {
                let inode = self.inode(*file)?;
                self.inodes[inode].sync();
            }
            Op::SetLen { file, len } => {
                let inode = self.inode(*file)?;
                let len = usize::try_from(*len).unwrap();
                resize(&mut self.inodes[inode].seen, len);
                self.inodes[inode].writes.push(Write::Resize { len });
            }
            Op::Remove { file } => {
                let name = file.to_string();
                self.seen.remove(&name).ok_or(io::ErrorKind::NotFound)?;
                self.changes.push(Change::Remove { name });
            }
            Op::Close { file } => {
                if *file == FileName::Lock {
                    self.locked = false;
                }
            }
            Op::Rename { from, to } => {
                self.recycled += usize::from(matches!(from, FileName::Free(_)));
                let (from, to) = (from.to_string(), to.to_string());
                let inode = self.seen.remove(&from).ok_or(io::ErrorKind::NotFound)?;
                self.seen.insert(to.clone(), inode);
                self.changes.push(Change::Rename { from, to, inode });
            }
            other => panic!("the model does not know {other:?}"),
        }
        Ok(0)
    }

    /// Truncates an existing file to length zero, like `O_TRUNC`.
    fn add(&mut self, file: FileName) {
        let name = file.to_string();
        if let Some(&inode) = self.seen.get(&name) {
            self.inodes[inode].seen.clear();
            self.inodes[inode].writes.push(Write::Resize { len: 0 });
            return;
        }
        let inode = self.inodes.len();
        self.inodes.push(Inode::default());
        self.seen.insert(name.clone(), inode);
        self.changes.push(Change::Add { name, inode });
    }

    fn write(&mut self, file: FileName, offset: usize, bytes: Vec<u8>) -> io::Result<()> {
        let inode = self.inode(file)?;
        let inode = &mut self.inodes[inode];
        put(&mut inode.seen, offset, &bytes);
        inode.writes.push(Write::Bytes { offset, bytes });
        Ok(())
    }
}

fn put(file: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    if file.len() < offset + bytes.len() {
        resize(file, offset + bytes.len());
    }
    file[offset..offset + bytes.len()].copy_from_slice(bytes);
}

/// Like `Vec::resize` with zeros, which writes one byte at a time in an unoptimized build.
fn resize(file: &mut Vec<u8>, len: usize) {
    file.extend_from_slice(&vec![0; len.saturating_sub(file.len())]);
    file.truncate(len);
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes == vec![0; bytes.len()]
}

/// The granularity of torn writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tear {
    Sectors,
    Bytes,
}

/// The images that a crash may leave now, without duplicates.
///
/// If there are more than `limit` combinations, it tries an even sample of `limit`.
pub(crate) fn crash_images(state: &State, tear: Tear, limit: usize) -> Vec<Image> {
    if !state.exists {
        return vec![Image::new()];
    }
    let mut choices: Vec<usize> = vec![2; state.changes.len()];
    let atoms: Vec<(usize, usize, usize)> = state
        .inodes
        .iter()
        .enumerate()
        .flat_map(|(at, inode)| (0..inode.writes.len()).map(move |write| (at, write)))
        .map(|(at, write)| (at, write, ways(&state.inodes[at].writes[write], tear)))
        .collect();
    choices.extend(atoms.iter().map(|atom| atom.2));
    let total: usize = choices.iter().fold(1, |total, &ways| total.saturating_mul(ways));
    let step = total.div_ceil(limit).max(1);
    // With an odd step, the sample covers all variants of each write.
    let step = if step > 1 { step | 1 } else { 1 };
    let mut images = BTreeSet::new();
    if !state.is_durable {
        images.insert(Image::new());
    }
    for number in (0..total).step_by(step).chain([total - 1]) {
        images.insert(build(state, &atoms, &choices, number, tear));
    }
    images.into_iter().collect()
}

fn build(
    state: &State,
    atoms: &[(usize, usize, usize)],
    choices: &[usize],
    mut number: usize,
    tear: Tear,
) -> Image {
    let mut take = |ways: usize| {
        let choice = number % ways;
        number /= ways;
        choice
    };
    let mut names = state.durable.clone();
    for (change, &ways) in state.changes.iter().zip(choices) {
        if take(ways) == 0 {
            continue;
        }
        match change {
            Change::Add { name, inode } => drop(names.insert(name.clone(), *inode)),
            Change::Remove { name } => drop(names.remove(name)),
            Change::Rename { from, to, inode } => {
                names.remove(from);
                names.insert(to.clone(), *inode);
            }
        }
    }
    let mut contents: Vec<Vec<u8>> = state.inodes.iter().map(|inode| inode.durable.clone()).collect();
    for &(at, write, ways) in atoms {
        land(&mut contents[at], &state.inodes[at].writes[write], take(ways), ways, tear);
    }
    names.into_iter().map(|(name, inode)| (name, contents[inode].clone())).collect()
}

/// The number of variants of a write after a crash: lost, complete, and torn.
fn ways(write: &Write, tear: Tear) -> usize {
    match (write, tear) {
        (Write::Resize { .. }, _) => 2,
        (Write::Bytes { bytes, .. }, _) if is_zero(bytes) => 3,
        (Write::Bytes { offset, bytes }, Tear::Sectors) => {
            let sectors = sectors_of(*offset, bytes.len()).len();
            // Lost, complete, each single sector missing, and each single sector present.
            if sectors > 1 { 2 + 2 * sectors.min(12) } else { 2 }
        }
        (Write::Bytes { bytes, .. }, Tear::Bytes) => bytes.len().min(140) + 1,
    }
}

fn land(file: &mut Vec<u8>, write: &Write, choice: usize, ways: usize, tear: Tear) {
    let (offset, bytes) = match (write, choice) {
        (_, 0) => return,
        (Write::Resize { len }, _) => {
            resize(file, *len);
            return;
        }
        (Write::Bytes { offset, bytes }, _) => (*offset, bytes),
    };
    let is_zero = is_zero(bytes);
    if choice == 1 && (is_zero || tear == Tear::Sectors) {
        put(file, offset, bytes);
    } else if is_zero {
        put(file, offset, &bytes[..bytes.len() / 2]);
    } else if tear == Tear::Bytes {
        // Every prefix of a short write. For a long one, the first 139 prefixes and the complete write.
        let len = if choice + 1 == ways { bytes.len() } else { choice };
        put(file, offset, &bytes[..len]);
    } else {
        let sectors = sectors_of(offset, bytes.len());
        let (number, is_missing) = ((choice - 2) / 2, choice.is_multiple_of(2));
        for (at, sector) in sectors.iter().enumerate() {
            if (at == number) != is_missing {
                put(file, sector.start, &bytes[sector.start - offset..sector.end - offset]);
            } else if file.len() < sector.end {
                // The file may have grown even if the bytes are lost.
                resize(file, sector.end);
            }
        }
    }
}

fn sectors_of(offset: usize, len: usize) -> Vec<std::ops::Range<usize>> {
    let end = offset + len;
    let mut sectors = Vec::new();
    let mut at = offset;
    while at < end {
        let next = ((at / 512 + 1) * 512).min(end);
        sectors.push(at..next);
        at = next;
    }
    sectors
}
