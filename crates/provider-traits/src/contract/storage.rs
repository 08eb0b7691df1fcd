//! Tests for every [`StorageProvider`] and [`File`].

use std::cell::Cell;
use std::io::ErrorKind;
use std::path::Path;
use std::pin::Pin;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::task::{Context, Waker};

use super::{Case, Harness, Outcome, bounded, case, poll_once, settle};
use crate::{
    AlignedBuf, DirEntry, File, FileKind, GuardedBuf, IoBufMut, OpenOptions, Providers, StorageProvider,
    TaskProvider,
};

/// The test cases for storage. Pass them to [`check`](super::check).
pub fn cases<H: Harness>() -> Vec<Case<H>> {
    vec![
        case!(what_is_written_is_read),
        case!(reads_end_at_the_end),
        case!(a_gap_reads_as_zeros),
        case!(a_read_keeps_to_its_slice),
        case!(many_writes_may_be_under_way),
        case!(clones_are_one_file),
        case!(a_buffer_comes_back_from_a_failure),
        case!(a_buffer_that_came_back_is_left_alone),
        case!(a_dropped_write_lands_before_a_sync_and_its_buffer_lives_until_then),
        case!(a_dropped_read_changes_nothing),
        case!(creation_says_whether_a_file_must_be_there),
        case!(lengths_are_set),
        case!(allocated_bytes_are_zeros),
        case!(folders_are_made_and_listed_in_order),
        case!(a_rename_replaces),
        case!(a_removed_file_lives_while_it_is_open),
        case!(what_is_missing_is_not_found),
        case!(paths_stay_below_the_root),
        case!(a_lock_has_one_holder),
        case!(no_change_outlives_its_lock),
        case!(a_file_that_is_open_twice_is_not_exclusive),
        case!(a_file_tells_its_alignment),
        case!(there_is_room),
        case!(a_removed_file_has_no_link),
        power_cut!(synced_bytes_survive, write_and_sync, synced_bytes_are_there),
        power_cut!(a_linked_write_and_sync_survives, write_linked, linked_bytes_are_there),
        power_cut!(
            a_dropped_write_survives_a_sync,
            drop_a_write_and_sync,
            dropped_write_is_there_or_was_not_seen
        ),
        power_cut!(a_synced_rename_survives, rename_and_sync, the_new_name_is_there),
        power_cut!(an_unsynced_rename_leaves_one_name, rename_without_sync, old_or_new_is_there),
    ]
}

/// The test cases for [`OpenOptions::append`]. They are separate, because implementations may predate this option.
pub fn append_cases<H: Harness>() -> Vec<Case<H>> {
    vec![case!(appended_bytes_go_to_the_end), case!(no_file_is_both_direct_and_for_appending)]
}

/// The test cases for [`StorageProvider::remove_dir`], for implementations that have this method.
pub fn folder_removal_cases<H: Harness>() -> Vec<Case<H>> {
    vec![
        case!(an_empty_folder_is_removed),
        case!(a_folder_with_entries_is_not_removed),
        case!(a_folder_replaces_an_empty_one),
        power_cut!(a_synced_removal_of_a_folder_survives, remove_dir_and_sync, the_dir_is_gone),
        power_cut!(
            an_unsynced_removal_of_a_folder_is_whole,
            remove_dir_without_sync,
            the_dir_is_there_or_gone
        ),
    ]
}

/// A case in two parts with a power cut between them.
macro_rules! power_cut {
    ($name:ident, $before:ident, $after:ident) => {
        Case {
            name: stringify!($name),
            run: |harness: &H| harness.run_across_power_cut($before::<H::Providers>, $after::<H::Providers>),
        }
    };
}
use power_cut;

async fn new_file<P: Providers>(world: &P, path: &str) -> <P::Storage as StorageProvider>::File {
    let options = OpenOptions::read_write().create_new();
    bounded(world, "open", world.storage().open(Path::new(path), options)).await.unwrap()
}

async fn write<F: File>(file: &F, bytes: &[u8], offset: u64) {
    let (outcome, buf) = file.write_all_at(bytes.to_vec(), offset).await;
    outcome.unwrap();
    assert_eq!(buf, bytes, "a write changed its buffer");
}

/// All bytes of `file`.
async fn contents<F: File>(file: &F) -> Vec<u8> {
    let len = usize::try_from(file.metadata().await.unwrap().len).unwrap();
    let (outcome, buf) = file.read_exact_at(vec![0; len].into_boxed_slice(), 0).await;
    outcome.unwrap();
    buf.into_vec()
}

/// All bytes of the file at `path`, or `None` if there is none.
async fn contents_at<P: Providers>(world: &P, path: &str) -> Option<Vec<u8>> {
    match world.storage().open(Path::new(path), OpenOptions::read_only()).await {
        Ok(file) => Some(contents(&file).await),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => panic!("cannot open {path}: {error}"),
    }
}

async fn what_is_written_is_read<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    let bytes: Vec<u8> = (0..=250).cycle().take(200_000).collect();
    write(&file, &bytes, 0).await;
    assert_eq!(contents(&file).await, bytes);
    write(&file, b"over", 100_000).await;
    file.sync_data().await.unwrap();
    file.sync_all().await.unwrap();
    file.close().await.unwrap();
    let read = contents_at(&world, "f").await.unwrap();
    assert_eq!(&read[99_998..100_006], [&bytes[99_998..100_000], b"over", &bytes[100_004..100_006]].concat());
    assert_eq!(read.len(), bytes.len());
}

async fn reads_end_at_the_end<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    write(&file, b"abc", 0).await;
    let (count, buf) = file.read_at(Vec::with_capacity(64), 1).await;
    assert_eq!((count.unwrap(), buf), (2, b"bc".to_vec()));
    for offset in [3, 4, 1 << 40] {
        let (count, buf) = file.read_at(Vec::with_capacity(64), offset).await;
        assert_eq!(
            (count.unwrap(), buf),
            (0, vec![]),
            "a read at offset {offset} of a file with 3 bytes must return no bytes"
        );
    }
    let (count, _) = file.read_at(Vec::new(), 0).await;
    assert_eq!(count.unwrap(), 0);
    let (outcome, _) = file.read_exact_at(vec![0; 4], 0).await;
    assert_eq!(outcome.unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

async fn a_gap_reads_as_zeros<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    write(&file, b"z", 9000).await;
    assert_eq!(contents(&file).await, [&[0; 9000][..], b"z"].concat());
}

async fn a_read_keeps_to_its_slice<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    write(&file, b"abcdef", 0).await;
    let buf = vec![b'.'; 6].into_boxed_slice().slice_mut(2..4);
    let (outcome, buf) = file.read_exact_at(buf, 1).await;
    outcome.unwrap();
    assert_eq!(&*buf.into_inner(), b"..bc..");
}

async fn many_writes_may_be_under_way<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    let writers: Vec<_> = (0..16_u8)
        .map(|number| {
            let file = file.clone();
            world.task().spawn("writer", async move {
                let (outcome, _) = file.write_all_at(vec![number; 1000], u64::from(number) * 1000).await;
                outcome
            })
        })
        .collect();
    for writer in writers {
        bounded(&world, "a writer", writer).await.unwrap().unwrap();
    }
    let read = contents(&file).await;
    assert_eq!(read.len(), 16_000);
    for (number, chunk) in (0..16).zip(read.chunks(1000)) {
        assert!(
            chunk.iter().all(|byte| *byte == number),
            "another writer overwrote the bytes of writer {number}"
        );
    }
}

async fn clones_are_one_file<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    let clone = file.clone();
    write(&file, b"one", 0).await;
    drop(file);
    assert_eq!(contents(&clone).await, b"one");
    clone.sync_data().await.unwrap();
}

async fn a_buffer_comes_back_from_a_failure<P: Providers>(world: P) {
    drop(new_file(&world, "f").await);
    let file = world.storage().open(Path::new("f"), OpenOptions::read_only()).await.unwrap();
    let (outcome, buf) = file.write_at(b"kept".to_vec(), 0).await;
    assert_eq!(outcome.unwrap_err().kind(), ErrorKind::PermissionDenied);
    assert_eq!(buf, b"kept");
}

async fn a_buffer_that_came_back_is_left_alone<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    write(&file, &[1; 4096], 0).await;
    let (count, mut buf) = file.read_at(vec![0; 4096], 0).await;
    assert_eq!(count.unwrap(), 4096);
    buf.fill(2);
    settle(&world).await;
    assert!(
        buf.iter().all(|byte| *byte == 2),
        "`read_at` returned its buffer too early: the read still changed it"
    );

    let (count, mut buf) = file.write_at(vec![3; 4096], 0).await;
    assert_eq!(count.unwrap(), 4096);
    buf.fill(4);
    settle(&world).await;
    assert!(
        contents(&file).await.iter().all(|byte| *byte == 3),
        "`write_at` returned its buffer too early: a later change to the buffer reached the file"
    );
}

async fn a_dropped_write_lands_before_a_sync_and_its_buffer_lives_until_then<P: Providers>(world: P) {
    const LEN: usize = 4096;
    let file = new_file(&world, "f").await;
    let freed_count = Rc::new(Cell::new(0));
    for number in 0..24_u8 {
        let buf = GuardedBuf::new(LEN, number + 1, &freed_count);
        let dropped = Box::pin(file.write_at(buf, u64::from(number) * LEN as u64));
        if number % 2 == 0 {
            let mut dropped = dropped;
            if let Poll::Ready((outcome, _)) = poll_once(dropped.as_mut()).await {
                outcome.unwrap();
            }
        }
    }
    file.sync_data().await.unwrap();
    let synced = contents(&file).await;
    settle(&world).await;
    assert_eq!(
        contents(&file).await,
        synced,
        "a dropped write changed the file after `sync_data`, which must wait for it"
    );
    for (number, chunk) in (1..=24).zip(synced.chunks(LEN)) {
        let is_from_its_write = chunk.iter().all(|byte| *byte == number || *byte == 0);
        assert!(
            is_from_its_write,
            "write {number} stored bytes that were not in its buffer when the write began"
        );
        let is_polled = number % 2 == 1;
        assert!(
            is_polled || chunk.iter().all(|byte| *byte == 0),
            "write {number} changed the file, although its future was never polled"
        );
    }
    file.close().await.unwrap();
    assert_eq!(freed_count.get(), 24, "a buffer was never freed");
}

async fn a_dropped_read_changes_nothing<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    write(&file, b"abc", 0).await;
    for _ in 0..8 {
        let mut dropped = Box::pin(file.read_at(vec![0; 4096], 0));
        let _ = poll_once(dropped.as_mut()).await;
    }
    assert_eq!(contents(&file).await, b"abc");
    file.close().await.unwrap();
}

async fn creation_says_whether_a_file_must_be_there<P: Providers>(world: P) {
    let path = Path::new("f");
    let open = |options| world.storage().open(path, options);
    let kind = |outcome: std::io::Result<_>| outcome.map(|_| ()).unwrap_err().kind();
    assert_eq!(kind(open(OpenOptions::read_write()).await), ErrorKind::NotFound);
    assert_eq!(kind(open(OpenOptions::read_only()).await), ErrorKind::NotFound);
    write(&open(OpenOptions::read_write().create()).await.unwrap(), b"abc", 0).await;
    assert_eq!(kind(open(OpenOptions::read_write().create_new()).await), ErrorKind::AlreadyExists);
    assert_eq!(contents(&open(OpenOptions::read_write().create()).await.unwrap()).await, b"abc");
    assert_eq!(contents(&open(OpenOptions::read_write().create_empty()).await.unwrap()).await, b"");
}

async fn lengths_are_set<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    write(&file, b"abcdef", 0).await;
    file.set_len(2).await.unwrap();
    assert_eq!(contents(&file).await, b"ab");
    file.set_len(4).await.unwrap();
    assert_eq!(contents(&file).await, b"ab\0\0", "truncated bytes reappeared when the file grew");
    let metadata = world.storage().metadata(Path::new("f")).await.unwrap();
    assert_eq!((metadata.kind, metadata.len), (FileKind::File, 4));
    assert_eq!(file.metadata().await.unwrap(), metadata);
}

async fn allocated_bytes_are_zeros<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    write(&file, b"abc", 0).await;
    file.allocate(10_000).await.unwrap();
    assert_eq!(contents(&file).await, [b"abc", &[0; 9997][..]].concat());
    file.allocate(5).await.unwrap();
    assert_eq!(
        file.metadata().await.unwrap().len,
        10_000,
        "`allocate` with a smaller length truncated the file"
    );
}

async fn appended_bytes_go_to_the_end<P: Providers>(world: P) {
    let (storage, path) = (world.storage(), Path::new("lines"));
    let options = OpenOptions::read_write().create().append();
    let one = storage.open(path, options).await.unwrap();
    let other = storage.open(path, options).await.unwrap();
    for (file, line, offset) in [(&one, "first ", 0), (&other, "second ", 0), (&one, "third", 99)] {
        file.write_all_at(line, offset).await.0.unwrap();
    }
    other.sync_data().await.unwrap();
    assert_eq!(contents(&one).await.escape_ascii().to_string(), "first second third");
    let (outcome, buf) = one.read_exact_at(vec![0; 6], 6).await;
    outcome.unwrap();
    assert_eq!(buf, b"second", "a read ignored its offset, because the file was opened for appending");
}

async fn no_file_is_both_direct_and_for_appending<P: Providers>(world: P) {
    let options = OpenOptions::read_write().create().append().direct();
    let refused = world.storage().open(Path::new("f"), options).await.map(|_| ()).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Unsupported, "{refused}");
}

async fn folders_are_made_and_listed_in_order<P: Providers>(world: P) {
    let storage = world.storage();
    storage.create_dir_all(Path::new("a/b/c")).await.unwrap();
    storage.create_dir_all(Path::new("a/b")).await.unwrap();
    for name in ["a/z", "a/B", "a/10", "a/9"] {
        drop(new_file(&world, name).await);
    }
    let expected = [
        ("10", FileKind::File),
        ("9", FileKind::File),
        ("B", FileKind::File),
        ("b", FileKind::Directory),
        ("z", FileKind::File),
    ]
    .map(|(name, kind)| DirEntry { name: name.into(), kind });
    assert_eq!(storage.list(Path::new("a")).await.unwrap(), expected);
    let create =
        |path: &str| storage.create_entry(Path::new(path), crate::NewEntry::Directory { mode: 0o700 });
    create("a/b/private").await.unwrap();
    let mode = storage.metadata(Path::new("a/b/private")).await.unwrap().mode;
    assert!(mode.is_none_or(|mode| mode & 0o777 == 0o700), "a new directory must get its mode, not {mode:?}");
    assert_eq!(create("a/b").await.unwrap_err().kind(), ErrorKind::AlreadyExists);
    assert_eq!(create("x/y").await.unwrap_err().kind(), ErrorKind::NotFound);
    let root = storage.list(Path::new("")).await.unwrap();
    assert_eq!(root, [DirEntry { name: "a".into(), kind: FileKind::Directory }]);
    assert_eq!(storage.metadata(Path::new("a/b")).await.unwrap().kind, FileKind::Directory);
    storage.sync_dir(Path::new("a")).await.unwrap();
    storage.sync_dir(Path::new("")).await.unwrap();
}

async fn a_rename_replaces<P: Providers>(world: P) {
    write(&new_file(&world, "old").await, b"old", 0).await;
    write(&new_file(&world, "new").await, b"new", 0).await;
    world.storage().create_dir_all(Path::new("d")).await.unwrap();
    world.storage().rename(Path::new("new"), Path::new("old")).await.unwrap();
    assert_eq!(contents_at(&world, "old").await.unwrap(), b"new");
    assert_eq!(contents_at(&world, "new").await, None);
    world.storage().rename(Path::new("old"), Path::new("d/moved")).await.unwrap();
    assert_eq!(contents_at(&world, "d/moved").await.unwrap(), b"new");
}

async fn a_removed_file_lives_while_it_is_open<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    write(&file, b"abc", 0).await;
    world.storage().remove(Path::new("f")).await.unwrap();
    assert_eq!(contents_at(&world, "f").await, None);
    write(&new_file(&world, "f").await, b"other", 0).await;
    assert_eq!(contents(&file).await, b"abc");
}

async fn an_empty_folder_is_removed<P: Providers>(world: P) {
    let storage = world.storage();
    storage.create_dir_all(Path::new("a/b")).await.unwrap();
    write(&new_file(&world, "a/b/f").await, b"abc", 0).await;
    storage.remove(Path::new("a/b/f")).await.unwrap();
    storage.remove_dir(Path::new("a/b")).await.unwrap();
    assert_eq!(storage.list(Path::new("a")).await.unwrap(), []);
    assert_eq!(storage.remove_dir(Path::new("a/b")).await.unwrap_err().kind(), ErrorKind::NotFound);
    // The name is free, for a file too.
    write(&new_file(&world, "a/b").await, b"file", 0).await;
    assert_eq!(contents_at(&world, "a/b").await.unwrap(), b"file");
}

async fn a_folder_with_entries_is_not_removed<P: Providers>(world: P) {
    let storage = world.storage();
    storage.create_dir_all(Path::new("a/b")).await.unwrap();
    drop(new_file(&world, "f").await);
    let kind = storage.remove_dir(Path::new("a")).await.unwrap_err().kind();
    assert_eq!(kind, ErrorKind::DirectoryNotEmpty);
    assert_eq!(storage.remove_dir(Path::new("f")).await.unwrap_err().kind(), ErrorKind::NotADirectory);
    assert_eq!(storage.list(Path::new("a")).await.unwrap().len(), 1);
}

async fn a_folder_replaces_an_empty_one<P: Providers>(world: P) {
    let storage = world.storage();
    for dir in ["full", "empty"] {
        storage.create_dir_all(Path::new(dir)).await.unwrap();
    }
    drop(new_file(&world, "full/f").await);
    let kind_of = |result: std::io::Result<()>| result.unwrap_err().kind();
    let onto_full = storage.rename(Path::new("empty"), Path::new("full")).await;
    assert_eq!(kind_of(onto_full), ErrorKind::DirectoryNotEmpty);
    let onto_file = storage.rename(Path::new("empty"), Path::new("full/f")).await;
    assert_eq!(kind_of(onto_file), ErrorKind::NotADirectory);
    storage.rename(Path::new("full"), Path::new("empty")).await.unwrap();
    assert_eq!(storage.list(Path::new("empty")).await.unwrap().len(), 1);
    assert_eq!(storage.list(Path::new("")).await.unwrap().len(), 1);
}

async fn what_is_missing_is_not_found<P: Providers>(world: P) {
    let (storage, gone) = (world.storage(), Path::new("gone"));
    assert_eq!(storage.remove(gone).await.unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(storage.list(gone).await.unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(storage.metadata(gone).await.unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(storage.sync_dir(gone).await.unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(storage.rename(gone, Path::new("f")).await.unwrap_err().kind(), ErrorKind::NotFound);
    let in_missing_dir = storage.open(Path::new("gone/f"), OpenOptions::read_write().create()).await;
    assert_eq!(in_missing_dir.map(|_| ()).unwrap_err().kind(), ErrorKind::NotFound);
}

async fn paths_stay_below_the_root<P: Providers>(world: P) {
    for path in ["/etc/passwd", "..", "../f", "a/../../f", "a/.."] {
        let path = Path::new(path);
        let opened = world.storage().open(path, OpenOptions::read_write().create()).await;
        assert_eq!(opened.map(|_| ()).unwrap_err().kind(), ErrorKind::InvalidInput, "{}", path.display());
        let listed = world.storage().list(path).await;
        assert_eq!(listed.unwrap_err().kind(), ErrorKind::InvalidInput, "{}", path.display());
        let made = world.storage().create_dir_all(path).await;
        assert_eq!(made.unwrap_err().kind(), ErrorKind::InvalidInput, "{}", path.display());
    }
    drop(new_file(&world, "./f").await);
    assert!(contents_at(&world, "f").await.is_some());
}

async fn a_lock_has_one_holder<P: Providers>(world: P) {
    let lock = || world.storage().lock(Path::new("LOCK"));
    let held = lock().await.unwrap();
    for _ in 0..2 {
        assert_eq!(lock().await.map(|_| ()).unwrap_err().kind(), ErrorKind::WouldBlock);
    }
    drop(held);
    let held = lock().await.unwrap();
    drop(world.storage().lock(Path::new("OTHER")).await.unwrap());
    drop(held);
    assert_eq!(contents_at(&world, "LOCK").await.unwrap(), b"", "the lock file must be empty");
}

/// The holder drops its futures after their first polls. Whatever its successor then finds must stay.
async fn no_change_outlives_its_lock<P: Providers>(world: P) {
    let storage = world.storage();
    for round in 0..24_u8 {
        let held = storage.lock(Path::new("LOCK")).await.unwrap();
        let name = format!("f{round}");
        let (file, moved) = (new_file(&world, &name).await, format!("g{round}"));
        let mut changes: Vec<Pin<Box<dyn Future<Output = ()>>>> = Vec::new();
        for part in 0..8 {
            let write = file.write_at(vec![1; 64 << 10], part << 16);
            changes.push(Box::pin(async { drop(write.await) }));
        }
        let (resize, rename) = (file.allocate(1 << 20), storage.rename(name.as_ref(), moved.as_ref()));
        changes.push(Box::pin(async { drop(resize.await) }));
        changes.push(Box::pin(async { drop(rename.await) }));
        changes.rotate_left(usize::from(round) % 10);
        for mut change in changes {
            let _may_be_done = change.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        }
        drop(held);
        let _held = storage.lock(Path::new("LOCK")).await.unwrap();
        let look =
            async || (file.metadata().await.unwrap().len, storage.metadata(moved.as_ref()).await.is_ok());
        let first = look().await;
        file.write_all_at(vec![2; 1], 7 << 16).await.0.unwrap();
        file.sync_data().await.unwrap();
        assert_eq!(look().await, (first.0.max((7 << 16) + 1), first.1));
        assert_eq!(file.read_exact_at(vec![0; 1], 7 << 16).await.1, [2]);
    }
}

async fn a_file_that_is_open_twice_is_not_exclusive<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    let reader = world.storage().open(Path::new("f"), OpenOptions::read_only()).await.unwrap();
    world.storage().rename(Path::new("f"), Path::new("g")).await.unwrap();
    assert!(!file.is_exclusive() && !reader.is_exclusive());
}

async fn a_file_tells_its_alignment<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    assert!(!file.is_direct());
    for options in [OpenOptions::read_write().direct(), OpenOptions::read_write()] {
        let file = match world.storage().open(Path::new("f"), options).await {
            Ok(file) => file,
            Err(error) => {
                assert!(options.is_direct(), "{error}");
                assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
                continue;
            }
        };
        assert_eq!(file.is_direct(), options.is_direct());
        let alignment = file.alignment();
        assert!(alignment.memory_bytes.is_power_of_two() && alignment.offset_bytes.is_power_of_two());
        let len = usize::try_from(alignment.offset_bytes).unwrap().max(4096);
        let mut buf = AlignedBuf::zeroed(len, alignment.memory_bytes);
        buf.fill(7);
        let (outcome, _) = file.write_all_at(buf, len as u64).await;
        outcome.unwrap();
        file.sync_data().await.unwrap();
        let (outcome, buf) =
            file.read_exact_at(AlignedBuf::zeroed(len, alignment.memory_bytes), len as u64).await;
        outcome.unwrap();
        assert!(buf.iter().all(|byte| *byte == 7));
    }
}

async fn a_removed_file_has_no_link<P: Providers>(world: P) {
    let file = new_file(&world, "file").await;
    let before = file.link_count();
    assert!(matches!(before, None | Some(1)), "a new file has {before:?} links");
    world.storage().remove(Path::new("file")).await.unwrap();
    assert_eq!(file.link_count(), before.map(|_| 0));
}

async fn there_is_room<P: Providers>(world: P) {
    let space = world.storage().space().await.unwrap();
    assert!(space.available <= space.total, "{space:?}");
    assert!(space.total > 0);
}

async fn write_and_sync<P: Providers>(world: P) {
    world.storage().create_dir_all(Path::new("d")).await.unwrap();
    let file = new_file(&world, "d/f").await;
    write(&file, b"synced", 0).await;
    file.sync_data().await.unwrap();
    world.storage().sync_dir(Path::new("d")).await.unwrap();
    world.storage().sync_dir(Path::new("")).await.unwrap();
    write(&file, b"SYNCED, and longer", 0).await;
}

async fn synced_bytes_are_there<P: Providers>(world: P) {
    let bytes = contents_at(&world, "d/f")
        .await
        .expect("the entry of a file is lost, although its directory was synced");
    assert!(bytes.len() >= 6, "synced bytes are lost: the file has only \"{}\"", bytes.escape_ascii());
    assert_eq!(bytes[..6].to_ascii_lowercase(), b"synced");
}

async fn write_linked<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    world.storage().sync_dir(Path::new("")).await.unwrap();
    let (outcome, _) = file.write_all_and_sync(b"linked".to_vec(), 0).await;
    outcome.unwrap();
}

async fn linked_bytes_are_there<P: Providers>(world: P) {
    assert_eq!(contents_at(&world, "f").await.as_deref(), Some(&b"linked"[..]));
}

async fn drop_a_write_and_sync<P: Providers>(world: P) {
    let file = new_file(&world, "f").await;
    {
        let mut dropped = pin!(file.write_at(vec![b'x'; 4096], 0));
        let _ = poll_once(dropped.as_mut()).await;
    }
    file.sync_data().await.unwrap();
    // The file's name records its length, because the name is durable even if the tested sync does nothing.
    let len = contents(&file).await.len();
    drop(new_file(&world, &format!("seen-{len}")).await);
    world.storage().sync_dir(Path::new("")).await.unwrap();
}

async fn dropped_write_is_there_or_was_not_seen<P: Providers>(world: P) {
    let names = world.storage().list(Path::new("")).await.unwrap();
    let seen = names.iter().find_map(|entry| entry.name.to_str()?.strip_prefix("seen-")).unwrap();
    let file = contents_at(&world, "f").await.unwrap();
    assert!(
        file.len().to_string() == seen,
        "the file had {seen} bytes after the sync, and has {} after the power cut",
        file.len()
    );
    assert!(file.iter().all(|byte| *byte == b'x'));
}

async fn remove_dir_without_sync<P: Providers>(world: P) {
    let storage = world.storage();
    storage.create_dir_all(Path::new("a/b")).await.unwrap();
    let file = new_file(&world, "a/b/f").await;
    write(&file, b"abc", 0).await;
    file.sync_all().await.unwrap();
    for dir in ["a/b", "a", ""] {
        storage.sync_dir(Path::new(dir)).await.unwrap();
    }
    storage.create_dir_all(Path::new("c")).await.unwrap();
    storage.sync_dir(Path::new("")).await.unwrap();
    storage.rename(Path::new("a/b/f"), Path::new("c/f")).await.unwrap();
    storage.remove_dir(Path::new("a/b")).await.unwrap();
}

async fn remove_dir_and_sync<P: Providers>(world: P) {
    remove_dir_without_sync(world.clone()).await;
    world.storage().sync_dir(Path::new("a")).await.unwrap();
}

async fn the_dir_is_gone<P: Providers>(world: P) {
    assert_eq!(contents_at(&world, "c/f").await.unwrap(), b"abc");
    assert_eq!(world.storage().list(Path::new("a")).await.unwrap(), []);
}

async fn the_dir_is_there_or_gone<P: Providers>(world: P) {
    let candidates = [contents_at(&world, "c/f").await, contents_at(&world, "a/b/f").await];
    assert_eq!(
        candidates.iter().flatten().collect::<Vec<_>>(),
        [b"abc"],
        "after a rename, the file must have either the old or the new name"
    );
}

async fn rename_and_sync<P: Providers>(world: P) {
    rename_without_sync(world.clone()).await;
    world.storage().sync_dir(Path::new("")).await.unwrap();
}

async fn the_new_name_is_there<P: Providers>(world: P) {
    assert_eq!(contents_at(&world, "name").await.as_deref(), Some(&b"new"[..]));
    assert_eq!(contents_at(&world, "name.tmp").await, None);
}

async fn rename_without_sync<P: Providers>(world: P) {
    for (path, bytes) in [("name", b"old"), ("name.tmp", b"new")] {
        let file = new_file(&world, path).await;
        write(&file, bytes, 0).await;
        file.sync_data().await.unwrap();
    }
    world.storage().sync_dir(Path::new("")).await.unwrap();
    world.storage().rename(Path::new("name.tmp"), Path::new("name")).await.unwrap();
}

async fn old_or_new_is_there<P: Providers>(world: P) {
    let bytes =
        contents_at(&world, "name").await.expect("the old or the new file must survive the power cut");
    assert!(
        bytes == b"old" || bytes == b"new",
        "the file has neither the old nor the new content: {}",
        bytes.escape_ascii()
    );
}
