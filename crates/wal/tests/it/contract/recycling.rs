//! A pruned file becomes a later segment, unless someone can still read it.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;

use samestep_wal::{Error, FollowError, Index, OpenOutcome, ReadError, SyncError, Wal};

use super::handles::{Handle, Kind};
use super::{ALL, Bench, check, payload};
use crate::support::small;

/// In this suite, `SendWal` has the disk of a user.
const RECYCLING: [Kind; 3] = [Kind::Threads, Kind::Local, Kind::Async];

impl Bench {
    fn files(&self) -> Vec<PathBuf> {
        let mut files: Vec<_> =
            fs::read_dir(self.root.join("log")).unwrap().map(|entry| entry.unwrap().path()).collect();
        files.sort();
        files
    }

    /// Whether a file of the log is `file`. An open file keeps its number to itself.
    fn uses(&self, file: &fs::File) -> bool {
        self.files().iter().any(|path| path.metadata().unwrap().ino() == file.metadata().unwrap().ino())
    }

    fn contents(&self) -> Vec<Vec<u8>> {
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
fn pruned_files_are_reused_and_a_close_leaves_equal_bytes() {
    let closed = std::cell::RefCell::new(Vec::new());
    check(&ALL, async |bench| {
        let wal = bench.open(8).await;
        let first = fs::File::open(bench.segment(1)).unwrap();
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
            let (first, before) =
                (fs::File::open(bench.segment(1)).unwrap(), fs::read(bench.segment(1)).unwrap());
            turn(&wal, 5).await;
            let mut after = Vec::new();
            std::io::Read::read_to_end(&mut &first, &mut after).unwrap();
            assert!(after == before && !bench.uses(&first));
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
            append(&wal, 4).await;
            wal.close().await.unwrap();
            let (mut wal, _) = bench.open_with(options()).await;
            let (other_process, _) = Wal::open_read_only(bench.root.join("log")).unwrap();
            let mut outside = other_process.reader(Index::new(1)).unwrap();
            assert_eq!(outside.next_entry().unwrap().unwrap().payload, large(1));
            let mut inside = wal.reader(1).await;
            assert_eq!(inside.next_index().await, 1);
            if reopens {
                wal.close().await.unwrap();
                (wal, _) = bench.open_with(options()).await;
            }
            let first = fs::File::open(bench.segment(1)).unwrap();
            wal.prune(3).await.unwrap();
            append(&wal, 9).await;
            assert!(bench.uses(&first) || !reopens);
            match inside.next().await {
                Ok(entry) => assert_eq!(entry.unwrap().payload, large(2)),
                Err(Error::Read(ReadError::Pruned { .. }) | Error::Follow(FollowError::Pruned { .. })) => {}
                Err(Error::Read(ReadError::Disk(_))) if reopens && bench.kind == Kind::Async => {}
                Err(error) => {
                    assert!(reopens && matches!(error, Error::Sync(SyncError::Closed)), "{error:?}");
                }
            }
            assert!(matches!(outside.next_entry(), Err(ReadError::Pruned { first }) if first.get() == 4));
        });
    }
}
