//! A pruned file becomes a later segment, unless someone can still read it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use samestep_wal::{Error, FollowError, Index, OpenOutcome, ReadError, SyncError, Wal};

use super::handles::{Handle, Kind};
use super::{ALL, Bench, check, payload};
use crate::support::small;

/// In this suite, `SendWal` has the disk of a user.
const RECYCLING: [Kind; 3] = [Kind::Threads, Kind::Local, Kind::Async];

impl Bench {
    pub(super) fn files(&self) -> Vec<PathBuf> {
        let mut files: Vec<_> =
            fs::read_dir(self.root.join("log")).unwrap().map(|entry| entry.unwrap().path()).collect();
        files.sort();
        files
    }

    /// Whether a file of the log is `file`. A descriptor keeps its number to itself.
    #[cfg(target_os = "linux")]
    fn uses(&self, file: &fs::File) -> bool {
        use std::os::unix::fs::MetadataExt;
        self.files().iter().any(|path| path.metadata().unwrap().ino() == file.metadata().unwrap().ino())
    }

    pub(super) fn contents(&self) -> Vec<Vec<u8>> {
        self.files().iter().map(|path| fs::read(path).unwrap()).collect()
    }
}

/// Prunes all but the newest entry and fills a segment, `count` times.
async fn turn(wal: &Handle, count: usize) {
    for _ in 0..count {
        wal.prune(wal.next_index() - 2).await.unwrap();
        for _ in 0..3 {
            wal.append(payload(wal.next_index())).await.unwrap();
        }
    }
}

#[test]
#[cfg(target_os = "linux")]
fn pruned_files_are_reused_and_a_close_leaves_equal_bytes() {
    let closed = std::cell::RefCell::new(Vec::new());
    check(&ALL, async |bench| {
        let wal = bench.open(8).await;
        // This keeps the file's number, but does not open it.
        let first = rustix::fs::open(bench.segment(1), rustix::fs::OFlags::PATH, rustix::fs::Mode::empty())
            .unwrap()
            .into();
        turn(&wal, 9).await;
        assert_eq!(bench.uses(&first), RECYCLING.contains(&bench.kind));
        assert_eq!(bench.next_index_on_disk(), 36);
        assert!(bench.files().len() <= 9, "{:?}", bench.files());
        wal.close().await.unwrap();
        closed.borrow_mut().push(bench.contents());
        let (wal, outcome) = bench.open_with(small()).await;
        assert_eq!(outcome, OpenOutcome::Clean);
        assert_eq!(wal.entries(35..36).await.unwrap()[0].payload, payload(35));
    });
    let closed = closed.into_inner();
    assert!(closed.iter().all(|contents| *contents == closed[0]));
}

#[test]
#[cfg(target_os = "linux")]
fn a_file_with_another_link_or_without_the_right_to_write_is_not_reused() {
    let protections: [fn(&Bench); 3] = [
        |bench| fs::hard_link(bench.segment(1), bench.root.join("backup")).unwrap(),
        |bench| fs::set_permissions(bench.segment(1), fs::Permissions::from_mode(0o444)).unwrap(),
        |bench| {
            fs::rename(bench.segment(1), bench.root.join("elsewhere")).unwrap();
            std::os::unix::fs::symlink(bench.root.join("elsewhere"), bench.segment(1)).unwrap();
        },
    ];
    for protect in protections {
        check(&RECYCLING, async |bench| {
            let wal = bench.open(8).await;
            protect(bench);
            let first =
                rustix::fs::open(bench.segment(1), rustix::fs::OFlags::PATH, rustix::fs::Mode::empty());
            turn(&wal, 5).await;
            assert!(!bench.uses(&first.unwrap().into()));
        });
    }
}

/// Another program opens or links the file before its prune, or only under the name that it has afterwards.
#[test]
#[cfg(target_os = "linux")]
fn a_file_that_another_program_can_read_keeps_its_bytes() {
    for (is_pruned, links) in [(false, false), (true, false), (true, true)] {
        check(&RECYCLING, async |bench| {
            let (wal, mut path) = (bench.open(8).await, bench.segment(1));
            if is_pruned {
                wal.prune(3).await.unwrap();
                path = bench.root.join(format!("log/free-{:020}", 1));
            }
            let (before, link) = (fs::read(&path).unwrap(), bench.root.join("backup"));
            let open = if links {
                fs::hard_link(&path, &link).map(|()| None)
            } else {
                fs::File::open(&path).map(Some)
            };
            turn(&wal, 5).await;
            let mut after = Vec::new();
            let mut file = open.unwrap().unwrap_or_else(|| fs::File::open(link).unwrap());
            std::io::Read::read_to_end(&mut file, &mut after).unwrap();
            assert!(after == before);
        });
    }
}

/// The entries are larger than a read, so the follower needs its file again.
#[test]
fn a_reader_in_a_pruned_file_never_sees_its_next_segment() {
    let large = |index: u64| payload(index).repeat(500);
    let options = || small().segment_bytes(1792 << 10);
    let append = async |wal: &Handle, count| {
        for _ in 0..count {
            wal.append(large(wal.next_index())).await.unwrap();
        }
    };
    // If the log is opened again, it does not know the reader.
    for reopens in [false, true] {
        check(&RECYCLING, async |bench| {
            let (wal, _) = bench.open_with(options()).await;
            // The first segment is small, so the second one has the entries 2 to 4.
            append(&wal, 5).await;
            wal.close().await.unwrap();
            let (mut wal, _) = bench.open_with(options()).await;
            let (other_process, _) = Wal::open_read_only(bench.root.join("log")).unwrap();
            let mut outside = other_process.reader(Index::new(2)).unwrap();
            assert_eq!(outside.next_entry().unwrap().unwrap().payload, large(2));
            let mut inside = wal.reader(2).await;
            assert_eq!(inside.next_index().await, 2);
            if reopens {
                wal.close().await.unwrap();
                (wal, _) = bench.open_with(options()).await;
            }
            wal.prune(4).await.unwrap();
            append(&wal, 9).await;
            match inside.next().await {
                Ok(entry) => assert_eq!(entry.unwrap().payload, large(3)),
                Err(Error::Read(ReadError::Pruned { .. }) | Error::Follow(FollowError::Pruned { .. })) => {}
                Err(error) => {
                    assert!(reopens && matches!(error, Error::Sync(SyncError::Closed)), "{error:?}");
                }
            }
            assert!(matches!(outside.next_entry(), Err(ReadError::Pruned { first }) if first.get() == 5));
        });
    }
}
