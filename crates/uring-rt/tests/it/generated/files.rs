//! The model of a file: each block is a register, and a call takes effect between its first poll and its end.
//!
//! A dropped call may take effect later, or never. A close ends all calls of its open file, and a sync the writes
//! that began before it. Holes and missing blocks read as zeros.

use std::cell::{Cell, RefCell};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};
use samestep_uring_rt::{UringFile, UringProviders, UringStorage};
use tempfile::TempPath;

use super::programs::{Call, Operation};

pub(super) struct TestedFile {
    storage: UringStorage,
    path: TempPath,
    options: OpenOptions,
    handle: Option<UringFile>,
    /// The number of times that the file was opened.
    opens: u32,
    history: Rc<History>,
}

#[derive(Default)]
struct History {
    clock: Cell<u64>,
    changes: RefCell<Vec<Change>>,
    reads: RefCell<Vec<Reading>>,
}

/// The block, the interval of the read, and the bytes.
type Reading = (usize, Range<u64>, Vec<u8>);

#[derive(Debug)]
struct Change {
    open: u32,
    blocks: Range<usize>,
    /// Each write has a byte of its own. The other changes store zeros.
    byte: u8,
    interval: Range<u64>,
    is_confirmed: bool,
}

impl TestedFile {
    pub(super) async fn create(world: &UringProviders, root: &Path, is_direct: bool) -> Self {
        let path = tempfile::NamedTempFile::new_in(root).unwrap().into_temp_path();
        let options = if is_direct { OpenOptions::read_write().direct() } else { OpenOptions::read_write() };
        let (storage, history) = (world.storage().clone(), Rc::<History>::default());
        let empty = Change { open: 0, blocks: 0..BLOCKS, byte: 0, interval: 0..0, is_confirmed: true };
        history.changes.borrow_mut().push(empty);
        let mut file = Self { storage, path, options, handle: None, opens: 0, history };
        file.reopen(world).await;
        file
    }

    pub(super) async fn reopen(&mut self, world: &UringProviders) {
        self.drop_handle();
        let name = Path::new(self.path.file_name().unwrap());
        self.handle = Some(world.storage().open(name, self.options).await.unwrap());
        self.opens += 1;
    }

    pub(super) fn drop_handle(&mut self) {
        self.handle = None;
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn call(&self, operation: Operation) -> Option<Call> {
        let (file, history, open) = (self.handle.clone()?, Rc::clone(&self.history), self.opens);
        let mut buffer = self.storage.alloc_dma(BLOCK_BYTES);
        let offset = |block: usize| (block * BLOCK_BYTES) as u64;
        Some(Box::pin(async move {
            let start = history.tick();
            let byte = u8::try_from(history.changes.borrow().len()).unwrap();
            buffer.fill(byte);
            match operation {
                Operation::Read(block) => {
                    let (read, buffer) = file.read_at(buffer, offset(block)).await;
                    if let Some(count) = unless_closed(read) {
                        let read = (block, start..history.tick(), buffer[..count].to_vec());
                        history.reads.borrow_mut().push(read);
                    }
                }
                Operation::Write(block) => {
                    let write = async { file.write_all_at(buffer, offset(block)).await.0 };
                    history.change(open, block..block + 1, byte, write).await;
                }
                Operation::WriteAndSync(block) => {
                    let write = async { file.write_all_and_sync(buffer, offset(block)).await.0 };
                    history.change(open, block..block + 1, byte, write).await;
                }
                Operation::SetLen(block) => {
                    history.change(open, block..BLOCKS, 0, file.set_len(offset(block))).await;
                }
                Operation::Deallocate(block) => {
                    let hole = file.deallocate(offset(block)..offset(block + 1));
                    history.change(open, block..block + 1, 0, hole).await;
                }
                Operation::Allocate(block) => _ = unless_closed(file.allocate(offset(block)).await),
                Operation::Sync => {
                    if unless_closed(file.sync_data().await).is_some() {
                        history.end_changes(|change| {
                            change.open == open && change.byte > 0 && change.interval.start < start
                        });
                    }
                }
                Operation::Close => {
                    unless_closed(file.close().await);
                    history.end_changes(|change| change.open == open);
                }
            }
        }))
    }

    /// Checks each read, and the final contents.
    pub(super) fn judge(self) {
        let (mut reads, changes) = (self.history.reads.take(), self.history.changes.take());
        let contents = std::fs::read(&self.path).unwrap();
        let mut blocks = contents.chunks(BLOCK_BYTES);
        let now = self.history.tick();
        reads.extend((0..BLOCKS).map(|block| (block, now..now, blocks.next().unwrap_or_default().to_vec())));
        for (block, read, mut bytes) in reads {
            let changes = || changes.iter().filter(|change| change.blocks.contains(&block));
            let is_overwritten = |old: &Change| {
                let is_between = |new: &Range<u64>| old.interval.end < new.start && new.end < read.start;
                changes().any(|new| new.is_confirmed && is_between(&new.interval))
            };
            let visible =
                changes().filter(|change| change.interval.start < read.end && !is_overwritten(change));
            let allowed: Vec<u8> = visible.map(|change| change.byte).collect();
            bytes.resize(BLOCK_BYTES, 0);
            bytes.dedup();
            let history: Vec<_> = changes().collect();
            assert!(
                bytes.iter().all(|byte| allowed.contains(byte)),
                "the read of block {block} during {read:?} returned {bytes:?}, after {history:?}"
            );
        }
    }
}

impl History {
    fn tick(&self) -> u64 {
        self.clock.set(self.clock.get() + 1);
        self.clock.get()
    }

    async fn change(
        &self,
        open: u32,
        blocks: Range<usize>,
        byte: u8,
        call: impl Future<Output = io::Result<()>>,
    ) {
        let index = self.changes.borrow().len();
        let change = Change { open, blocks, byte, interval: self.tick()..u64::MAX, is_confirmed: false };
        self.changes.borrow_mut().push(change);
        let is_confirmed = unless_closed(call.await).is_some();
        let change = &mut self.changes.borrow_mut()[index];
        change.interval.end = change.interval.end.min(self.tick());
        change.is_confirmed = is_confirmed;
    }

    fn end_changes(&self, has_ended: impl Fn(&Change) -> bool) {
        for change in self.changes.borrow_mut().iter_mut().filter(|change| has_ended(change)) {
            change.interval.end = change.interval.end.min(self.tick());
        }
    }
}

/// The only expected errors are those of a closed file, and of a file system without holes.
fn unless_closed<T>(result: io::Result<T>) -> Option<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::Unsupported => None,
        Err(error) if error.kind() == ErrorKind::InvalidInput && error.raw_os_error().is_none() => None,
        result => Some(result.unwrap()),
    }
}

pub(super) const BLOCKS: usize = 3;
const BLOCK_BYTES: usize = 4096;
