//! Calls of a storage and its files, on a few paths that collide in every way.

use std::path::Path;
use std::time::Duration;

use samestep_provider_traits::{
    File, FileKind, Metadata, OpenOptions, Providers, RandomProvider, SeededRandom, StorageProvider,
};

use crate::{describe, pick, remove};

/// A call. Its number chooses among the files or locks that are open.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Open(&'static str, Access, Creation),
    CreateDirAll(&'static str),
    Rename(&'static str, &'static str),
    Remove(&'static str),
    RemoveDir(&'static str),
    List(&'static str),
    Metadata(&'static str),
    SyncDir(&'static str),
    Lock(&'static str),
    Unlock(usize),
    Write {
        file: usize,
        offset: u64,
        len: usize,
    },
    Read {
        file: usize,
        offset: u64,
    },
    SetLen(usize, u64),
    Allocate(usize, u64),
    Sync(usize),
    FileMetadata(usize),
    /// Closes the file through another handle, and keeps this one.
    Close(usize),
    Drop(usize),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Access {
    Read,
    Write,
    Append,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Creation {
    Never,
    IfMissing,
    New,
    Empty,
}

struct State<S: StorageProvider> {
    storage: S,
    files: Vec<S::File>,
    locks: Vec<S::Lock>,
}

impl crate::Step for Step {
    fn draw(random: &SeededRandom) -> Vec<Self> {
        fn of<T: Copy>(random: &SeededRandom, items: &[T]) -> T {
            items[random.random_range(0..items.len())]
        }
        let (path, file) = (|| of(random, &PATHS), || random.random_range(0..6_usize));
        let offset = || of(random, &[0, 0, 1, 7, 4095, 9000]);
        let mut steps = vec![Self::CreateDirAll("d"), Self::Open("a", Access::Write, Creation::New)];
        steps.extend((0..random.random_range(4..24)).map(|_| match random.random_range(0..25) {
            0..4 => {
                let access = of(random, &[Access::Read, Access::Write, Access::Write, Access::Append]);
                let creations = [Creation::Never, Creation::IfMissing, Creation::New, Creation::Empty];
                Self::Open(path(), access, of(random, &creations))
            }
            4 => Self::CreateDirAll(path()),
            5..8 => Self::Rename(path(), path()),
            8 => Self::Remove(path()),
            9 => Self::RemoveDir(path()),
            10 => Self::List(path()),
            11 => Self::Metadata(path()),
            12 => Self::SyncDir(path()),
            13 => Self::Lock(path()),
            14 => Self::Unlock(file()),
            15 | 16 => Self::Write { file: file(), offset: offset(), len: of(random, &[0, 3, 5000]) },
            17 | 18 => Self::Read { file: file(), offset: offset() },
            19 => Self::SetLen(file(), offset()),
            20 => Self::Allocate(file(), offset()),
            21 => Self::Sync(file()),
            22 => Self::FileMetadata(file()),
            23 => Self::Close(file()),
            _ => Self::Drop(file()),
        }));
        steps.extend([Self::List(""), Self::List("d"), Self::Read { file: 0, offset: 0 }]);
        steps
    }

    async fn run<P: Providers>(world: P, steps: Vec<Self>, _: Option<Duration>) -> Vec<String> {
        let mut state = State { storage: world.storage().clone(), files: Vec::new(), locks: Vec::new() };
        let mut results = Vec::new();
        for (byte, step) in (1..).zip(steps) {
            results.push(state.perform(step, byte).await.unwrap_or_default());
        }
        results
    }
}

impl<S: StorageProvider> State<S> {
    /// Returns `None` if the step has nothing to act on. A write repeats `byte`.
    async fn perform(&mut self, step: Step, byte: u8) -> Option<String> {
        let (storage, at) = (&self.storage, Path::new);
        // The length of a directory depends on the file system.
        let shape = |metadata: Metadata| (metadata.kind == FileKind::File).then_some(metadata.len);
        Some(match step {
            Step::Open(path, access, creation) => describe(
                storage.open(at(path), options(access, creation)).await.map(|file| self.files.push(file)),
            ),
            Step::CreateDirAll(path) => describe(storage.create_dir_all(at(path)).await),
            Step::Rename(from, to) => describe(storage.rename(at(from), at(to)).await),
            Step::Remove(path) => describe(storage.remove(at(path)).await),
            Step::RemoveDir(path) => describe(storage.remove_dir(at(path)).await),
            Step::List(path) => describe(storage.list(at(path)).await),
            Step::Metadata(path) => describe(storage.metadata(at(path)).await.map(shape)),
            Step::SyncDir(path) => describe(storage.sync_dir(at(path)).await),
            Step::Lock(path) => describe(storage.lock(at(path)).await.map(|lock| self.locks.push(lock))),
            Step::Unlock(lock) => describe(Ok(drop(remove(&mut self.locks, lock)?))),
            Step::Write { file, offset, len } => {
                describe(pick(&self.files, file)?.write_all_at(vec![byte; len], offset).await.0)
            }
            Step::Read { file, offset } => describe(read_to_end(pick(&self.files, file)?, offset).await),
            Step::SetLen(file, len) => describe(pick(&self.files, file)?.set_len(len).await),
            Step::Allocate(file, len) => describe(pick(&self.files, file)?.allocate(len).await),
            Step::Sync(file) => describe(pick(&self.files, file)?.sync_data().await),
            Step::FileMetadata(file) => {
                let file = pick(&self.files, file)?;
                describe(file.metadata().await.map(|metadata| (shape(metadata), file.link_count())))
            }
            Step::Close(file) => describe(pick(&self.files, file)?.clone().close().await),
            Step::Drop(file) => describe(Ok(drop(remove(&mut self.files, file)?))),
        })
    }
}

fn options(access: Access, creation: Creation) -> OpenOptions {
    let options = match access {
        Access::Read => OpenOptions::read_only(),
        Access::Write => OpenOptions::read_write(),
        Access::Append => OpenOptions::read_write().append(),
    };
    match creation {
        Creation::Never => options,
        Creation::IfMissing => options.create(),
        Creation::New => options.create_new(),
        Creation::Empty => options.create_empty(),
    }
}

/// Returns each run of equal bytes, with its length.
async fn read_to_end(file: &impl File, offset: u64) -> std::io::Result<Vec<(u8, usize)>> {
    let mut bytes = Vec::new();
    loop {
        let (count, buffer) = file.read_at(vec![0; 1 << 14], offset + bytes.len() as u64).await;
        match count? {
            0 => return Ok(bytes.chunk_by(u8::eq).map(|run| (run[0], run.len())).collect()),
            count => bytes.extend_from_slice(&buffer[..count]),
        }
    }
}

const PATHS: [&str; 14] = ["a", "a", "a", "b", "b", "d", "d", "d/a", "d/e", "a/x", "b/x", "", "./a", "a/"];
