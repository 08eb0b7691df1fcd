//! Another program removes, replaces or truncates the files of an open log.

use std::fs;
use std::path::{Path, PathBuf};

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, StorageProvider};
use samestep_wal::{AppendError, AsyncWal, CommitPolicy, SyncError, Wal};

use crate::support::small;

fn remove(dir: &Path) {
    fs::remove_dir_all(dir).unwrap();
}

fn replace_by_copies(dir: &Path) {
    let files: Vec<_> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    for file in files {
        fs::copy(&file, dir.join("copy")).unwrap();
        fs::rename(dir.join("copy"), file).unwrap();
    }
}

/// Gives each file a second link in the directory `backup`, as `cp -al` does, and returns their names.
fn link_to_backup(dir: &Path) -> Vec<PathBuf> {
    let files: Vec<_> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    fs::create_dir(dir.join("backup")).unwrap();
    for file in &files {
        fs::hard_link(file, dir.join("backup").join(file.file_name().unwrap())).unwrap();
    }
    files
}

fn move_away(dir: &Path) {
    link_to_backup(dir).iter().try_for_each(fs::remove_file).unwrap();
}

fn replace_after_a_backup(dir: &Path) {
    for file in link_to_backup(dir) {
        fs::copy(&file, dir.join("copy")).unwrap();
        fs::rename(dir.join("copy"), file).unwrap();
    }
}

/// As logrotate's `copytruncate` does.
fn truncate(dir: &Path) {
    for entry in fs::read_dir(dir).unwrap() {
        fs::write(entry.unwrap().path(), "").unwrap();
    }
}

#[test]
fn a_backup_and_a_renamed_directory_do_no_harm() {
    let root = tempfile::tempdir().unwrap();
    let (wal, _) = Wal::open(root.path().join("old"), small()).unwrap();
    link_to_backup(&root.path().join("old"));
    fs::rename(root.path().join("old"), root.path().join("new")).unwrap();
    wal.append(b"kept").unwrap();
    wal.close().unwrap();
}

#[test]
fn the_next_sync_poisons_the_log() {
    for unlink in [remove, replace_by_copies, move_away, replace_after_a_backup, truncate] {
        for commit in [CommitPolicy::StrictSync, CommitPolicy::NoSync] {
            let dir = tempfile::tempdir().unwrap();
            let (wal, _) = Wal::open(dir.path(), small().commit(commit)).unwrap();
            unlink(dir.path());
            assert_eq!(wal.append(b"lost").is_ok(), commit == CommitPolicy::NoSync);
            assert!(matches!(wal.sync(), Err(SyncError::Poisoned(_))));
            let error = wal.append(b"later").unwrap_err();
            assert!(matches!(error, AppendError::Poisoned(_)));
            assert!(error.to_string().starts_with("another program has"), "{error}");
        }
    }
}

#[test]
fn the_close_of_a_reopened_log_fails() {
    let dir = tempfile::tempdir().unwrap();
    Wal::open(dir.path(), small()).unwrap().0.close().unwrap();
    let (wal, _) = Wal::open(dir.path(), small()).unwrap();
    wal.append(b"lost").unwrap();
    remove(dir.path());
    assert!(matches!(wal.close(), Err(SyncError::Poisoned(_))));
}

#[test]
fn the_next_sync_poisons_an_async_log() {
    MemoryWorld::new(1).block_on(|world| async move {
        let storage = world.storage();
        let dir = Path::new("log");
        let (mut wal, _) = AsyncWal::open(storage.clone(), dir, small()).await.unwrap();
        for entry in storage.list(dir).await.unwrap() {
            storage.remove(&dir.join(entry.name)).await.unwrap();
        }
        let error = wal.append(b"lost").await.unwrap_err();
        assert!(matches!(error, AppendError::Poisoned(_)));
        assert!(error.to_string().starts_with("another program has"), "{error}");
    });
}
