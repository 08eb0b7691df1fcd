//! A storage provider that records the operations of `AsyncWal`.
//!
//! It replaces a ring or a file system, so it sees each single write, directory sync and unlock. It records only
//! successful operations, each as the matching operation of the model disk.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{
    Alignment, BufResult, Creation, DirEntry, File, IoBuf, IoBufMut, Metadata, NewEntry, OpenOptions,
    Providers, Space, StorageProvider,
};
use samestep_wal::{AsyncWal, Error, FileName, Index, NewRecord, Op, Options, SnapshotError, StateRecord};

use crate::model::{Call, Model, payload};
use crate::support::disk::Image;

/// The directory of the log. It is two levels deep, so that more than one name above it must be made durable.
const DIR: &str = "a/log";

/// The recorded operations.
#[derive(Clone, Debug, Default)]
struct SharedRecording(Rc<RefCell<Recording>>);

#[derive(Debug, Default)]
struct Recording {
    ops: Vec<Op>,
    /// The directories above the log that were synced since the log's directory was created.
    synced: BTreeSet<PathBuf>,
    fails_closes: bool,
    /// The names that files have got since they were opened.
    new_names: BTreeMap<FileName, FileName>,
}

impl SharedRecording {
    fn push(&self, op: Op) {
        self.0.borrow_mut().ops.push(op);
    }

    /// Records the sync of a directory. The name of the log is durable after all directories above it were synced.
    fn push_sync(&self, path: &Path) {
        if path == Path::new(DIR) {
            self.push(Op::SyncDir);
            return;
        }
        let mut taped = self.0.borrow_mut();
        taped.synced.insert(path.to_owned());
        if Path::new(DIR).ancestors().skip(1).all(|above| taped.synced.contains(above)) {
            taped.ops.push(Op::SyncParent);
        }
    }

    fn len(&self) -> usize {
        self.0.borrow().ops.len()
    }
}

/// The log's file at `path`.
fn name(path: &Path) -> FileName {
    assert_eq!(path.parent(), Some(Path::new(DIR)), "the log stays in its directory");
    FileName::parse(path.file_name().unwrap().to_str().unwrap()).unwrap()
}

/// Records the successful operations on `inner`.
#[derive(Clone)]
struct Recorder<S> {
    inner: S,
    tape: SharedRecording,
}

#[derive(Clone)]
struct RecordedFile<F> {
    inner: F,
    file: FileName,
    tape: SharedRecording,
}

/// Records the unlock when it is dropped.
struct RecordedLock<L> {
    _inner: L,
    tape: SharedRecording,
}

impl<L> Drop for RecordedLock<L> {
    fn drop(&mut self) {
        self.tape.push(Op::Close { file: FileName::Lock });
    }
}

impl<S: StorageProvider> StorageProvider for Recorder<S> {
    type File = RecordedFile<S::File>;
    type Lock = RecordedLock<S::Lock>;

    fn open(
        &self,
        path: &Path,
        options: OpenOptions,
    ) -> impl Future<Output = io::Result<Self::File>> + use<S> {
        let (file, tape) = (name(path), self.tape.clone());
        let opened = self.inner.open(path, options);
        async move {
            let inner = opened.await?;
            match options.creation() {
                Creation::Never => {}
                Creation::Empty => tape.push(Op::Create { file }),
                other => panic!("the log does not open files so: {other:?}"),
            }
            Ok(RecordedFile { inner, file, tape })
        }
    }

    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<S> {
        self.inner.create_dir_all(path)
    }

    fn create_entry(&self, path: &Path, entry: NewEntry) -> impl Future<Output = io::Result<()>> + use<S> {
        assert_eq!(path, Path::new(DIR));
        let (done, tape) = (self.inner.create_entry(path, entry), self.tape.clone());
        async move {
            done.await?;
            tape.push(Op::CreateDir);
            Ok(())
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> impl Future<Output = io::Result<()>> + use<S> {
        let (done, from, to, tape) = (self.inner.rename(from, to), name(from), name(to), self.tape.clone());
        async move {
            done.await?;
            tape.push(Op::Rename { from, to });
            tape.0.borrow_mut().new_names.insert(from, to);
            Ok(())
        }
    }

    fn remove(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<S> {
        let (done, file, tape) = (self.inner.remove(path), name(path), self.tape.clone());
        async move {
            done.await?;
            tape.push(Op::Remove { file });
            Ok(())
        }
    }

    fn list(&self, path: &Path) -> impl Future<Output = io::Result<Vec<DirEntry>>> + use<S> {
        self.inner.list(path)
    }

    fn metadata(&self, path: &Path) -> impl Future<Output = io::Result<Metadata>> + use<S> {
        self.inner.metadata(path)
    }

    fn sync_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<S> {
        let (done, path, tape) = (self.inner.sync_dir(path), path.to_owned(), self.tape.clone());
        async move {
            done.await?;
            tape.push_sync(&path);
            Ok(())
        }
    }

    fn lock(&self, path: &Path) -> impl Future<Output = io::Result<Self::Lock>> + use<S> {
        assert_eq!(name(path), FileName::Lock);
        let (locked, tape) = (self.inner.lock(path), self.tape.clone());
        async move {
            let inner = locked.await?;
            tape.push(Op::Lock);
            Ok(RecordedLock { _inner: inner, tape })
        }
    }

    fn space(&self) -> impl Future<Output = io::Result<Space>> + use<S> {
        self.inner.space()
    }
}

impl<F> RecordedFile<F> {
    fn name(&self) -> FileName {
        self.tape.0.borrow().new_names.get(&self.file).copied().unwrap_or(self.file)
    }
}

impl<F: File> File for RecordedFile<F> {
    fn read_at<B: IoBufMut>(
        &self,
        buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<usize, B>> + use<F, B> {
        self.inner.read_at(buf, offset)
    }

    fn write_at<B: IoBuf>(
        &self,
        buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<usize, B>> + use<F, B> {
        let (file, tape) = (self.name(), self.tape.clone());
        let written = self.inner.write_at(buf, offset);
        async move {
            let (outcome, buf) = written.await;
            if let Ok(count) = outcome {
                tape.push(Op::WriteAt { file, offset, buf: buf.as_bytes()[..count].to_vec() });
            }
            (outcome, buf)
        }
    }

    fn sync_data(&self) -> impl Future<Output = io::Result<()>> + use<F> {
        let (done, file, tape) = (self.inner.sync_data(), self.name(), self.tape.clone());
        async move {
            done.await?;
            tape.push(Op::SyncData { file });
            Ok(())
        }
    }

    fn sync_all(&self) -> impl Future<Output = io::Result<()>> + use<F> {
        self.sync_data()
    }

    fn allocate(&self, len: u64) -> impl Future<Output = io::Result<()>> + use<F> {
        self.set_len(len)
    }

    fn set_len(&self, len: u64) -> impl Future<Output = io::Result<()>> + use<F> {
        let (done, file, tape) = (self.inner.set_len(len), self.name(), self.tape.clone());
        async move {
            done.await?;
            tape.push(Op::SetLen { file, len });
            Ok(())
        }
    }

    fn metadata(&self) -> impl Future<Output = io::Result<Metadata>> + use<F> {
        self.inner.metadata()
    }

    fn close(self) -> impl Future<Output = io::Result<()>> + use<F> {
        let (closed, fails) = (self.inner.close(), self.tape.0.borrow().fails_closes);
        async move { closed.await.and(if fails { Err(io::ErrorKind::Other.into()) } else { Ok(()) }) }
    }

    fn alignment(&self) -> Alignment {
        self.inner.alignment()
    }

    fn is_exclusive(&self) -> bool {
        self.inner.is_exclusive()
    }

    fn is_direct(&self) -> bool {
        self.inner.is_direct()
    }
}

/// Opens the log in `image` with `AsyncWal`, checks that its contents are `model`, and runs `calls`. After each call,
/// passes to `after` the number of operations before and after it, and whether everything is durable. Returns all
/// operations.
pub(crate) fn record(
    image: &Image,
    model: &Model,
    options: &Options,
    calls: &[Call],
    mut after: impl FnMut(usize, usize, bool),
) -> Vec<Op> {
    MemoryWorld::new(1).block_on(|providers| async move {
        let inner = providers.storage().clone();
        put(&inner, image).await;
        let tape = SharedRecording::default();
        let storage = Recorder { inner, tape: tape.clone() };
        let (mut wal, _) = AsyncWal::open(storage, DIR, options.clone()).await.unwrap();
        assert_eq!(wal.next_index().get(), model.next, "both APIs recover alike");
        for &call in calls {
            let before = tape.len();
            try_run(&mut wal, call).await.unwrap();
            after(before, tape.len(), !wal.has_unsynced());
        }
        std::mem::take(&mut tape.0.borrow_mut().ops)
    })
}

/// Writes the files of `image` into the log's directory and makes them durable. Does not create the directory if there
/// are no files.
async fn put<S: StorageProvider>(storage: &S, image: &Image) {
    if image.is_empty() {
        return;
    }
    storage.create_dir_all(Path::new(DIR)).await.unwrap();
    for (name, bytes) in image {
        let options = OpenOptions::read_write().create_empty();
        let file = storage.open(&Path::new(DIR).join(name), options).await.unwrap();
        file.write_all_and_sync(bytes.clone(), 0).await.0.unwrap();
    }
    for dir in Path::new(DIR).ancestors() {
        storage.sync_dir(dir).await.unwrap();
    }
}

/// Runs `call` on `AsyncWal`, like `crate::model::run` on `Wal`.
pub(crate) async fn try_run<S: StorageProvider>(wal: &mut AsyncWal<S>, call: Call) -> Result<(), Error> {
    match call {
        Call::Append { seed, len } => {
            let bytes = payload(seed, len);
            wal.append(NewRecord::new(&bytes).with_aux(seed.into())).await?;
        }
        Call::Batch { seed, lens } => {
            let seeds = [0, 1, 2].map(|at: u8| seed.wrapping_add(at));
            let bytes: Vec<Vec<u8>> = seeds.iter().zip(lens).map(|(&seed, len)| payload(seed, len)).collect();
            let records = bytes.iter().zip(seeds);
            let records: Vec<NewRecord<'_>> =
                records.map(|(bytes, seed)| NewRecord::new(bytes).with_aux(seed.into())).collect();
            wal.append_batch(&records).await?;
        }
        Call::State { slot, seed } => {
            let record = StateRecord { index: Index::new(3), aux: 4, payload: payload(seed, 9) };
            wal.put_state(slot, &record).await?;
        }
        Call::Truncate { back } => {
            let first = wal.first_index().unwrap_or(wal.next_index());
            let from = wal.next_index().get().saturating_sub(back).max(first.get());
            wal.truncate_suffix(Index::new(from)).await?;
        }
        Call::Prune { front } => {
            let first = wal.first_index().unwrap_or(wal.next_index());
            let Some(through) = (first.get() + front).checked_sub(1) else { return Ok(()) };
            wal.prune_through(Index::new(through)).await?;
        }
        Call::Mark { back, seed } => {
            let index = Index::new(wal.next_index().get().wrapping_sub(1 + back));
            match wal.mark_snapshot(index, seed.into(), &payload(seed, 9)).await {
                Ok(()) | Err(SnapshotError::NotInLog { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Call::Restart { ahead } => {
            wal.restart_at(Index::new(wal.next_index().get() + ahead)).await?;
        }
        Call::Rotate => wal.rotate().await?,
        Call::Sync => wal.sync().await?,
    }
    Ok(())
}

/// The contents of an `AsyncWal`, like `crate::model::contents` for `Wal`.
pub(crate) async fn contents<S: StorageProvider>(wal: &mut AsyncWal<S>) -> Model {
    let mut entries = BTreeMap::new();
    let mut reader = wal.reader(Index::new(0)).await.unwrap();
    while let Some(entry) = reader.next_entry().await.unwrap() {
        entries.insert(entry.index.get(), (entry.aux, entry.payload.to_vec()));
    }
    let next = wal.next_index().get();
    let first = wal.first_index().map_or(next, Index::get);
    let states = wal.states().map(|(slot, record)| (slot, record.payload.clone())).collect();
    let mark = wal.snapshot().map(|mark| (mark.index.get(), mark.aux, mark.payload.clone()));
    Model { first, entries, next, states, mark }
}

#[test]
fn a_close_fails_if_a_file_cannot_be_closed() {
    MemoryWorld::new(1).block_on(|providers| async move {
        let tape = SharedRecording::default();
        let storage = Recorder { inner: providers.storage().clone(), tape: tape.clone() };
        let (wal, _) = AsyncWal::open(storage, DIR, crate::support::small()).await.unwrap();
        tape.0.borrow_mut().fails_closes = true;
        assert!(Error::from(wal.close().await.unwrap_err()).is_poisoned());
    });
}
