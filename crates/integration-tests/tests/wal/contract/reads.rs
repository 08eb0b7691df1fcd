//! Reads by index keep a bounded number of files open, and no pruned one.

use std::fs;

use samestep_wal::{Error, ReadError};

use super::{ALL, Bench, check, payload};
use crate::support::small;

impl Bench {
    /// The targets of this process's descriptors in the log's directory.
    #[cfg(target_os = "linux")]
    fn open_files(&self) -> Vec<String> {
        let targets =
            fs::read_dir("/proc/self/fd").unwrap().filter_map(|fd| fs::read_link(fd.ok()?.path()).ok());
        let inside = targets.filter(|target| target.starts_with(self.root.canonicalize().unwrap()));
        inside
            .map(|target| target.to_string_lossy().into_owned())
            .filter(|name| name.contains("/seg-") || name.contains("/free-"))
            .collect()
    }
}

#[test]
fn a_second_read_of_a_segment_opens_no_file() {
    check(&ALL, async |bench| {
        bench.open(8).await.close().await.unwrap();
        let wal = bench.open(0).await;
        assert_eq!(wal.read(2).await.unwrap().payload, payload(2));
        fs::remove_file(bench.segment(1)).unwrap();
        fs::remove_file(bench.segment(1).with_extension("wal.idx")).unwrap();
        assert_eq!(wal.read(3).await.unwrap().payload, payload(3));
        assert_eq!(wal.entries(1..4).await.unwrap().len(), 3);
    });
}

#[test]
#[cfg(target_os = "linux")]
fn few_files_stay_open_and_none_after_its_prune_or_a_close() {
    check(&ALL, async |bench| {
        let (wal, _) = bench.open_with(small().force_rotate_every(1)).await;
        for index in 1..=80 {
            wal.append(payload(index)).await.unwrap();
        }
        wal.close().await.unwrap();
        let wal = bench.open(0).await;
        for index in 1..=80 {
            assert_eq!(wal.read(index).await.unwrap().payload, payload(index));
        }
        let open = bench.open_files();
        assert!((64..=66).contains(&open.len()), "{open:?}");
        wal.prune(70).await.unwrap();
        let open = bench.open_files();
        assert!(open.len() <= 12 && open.iter().all(|name| name.contains(".wal")), "{open:?}");
        wal.restart(100).await.unwrap();
        assert!(bench.open_files().iter().all(|name| name.ends_with("81.wal")), "{:?}", bench.open_files());
        wal.append(payload(100)).await.unwrap();
        wal.read(100).await.unwrap();
        let _keeps_the_directory = wal.reader(101).await;
        wal.close().await.unwrap();
        assert_eq!(bench.open_files(), [""; 0]);
    });
}

#[test]
fn the_aux_of_an_entry_needs_no_intact_payload() {
    check(&ALL, async |bench| {
        let wal = bench.open(0).await;
        for index in 1..=8 {
            wal.append_with_aux(100 + index, payload(index)).await.unwrap();
        }
        wal.close().await.unwrap();
        let mut bytes = fs::read(bench.segment(1)).unwrap();
        bytes[4096 + 1240 + 500] ^= 1;
        fs::write(bench.segment(1), bytes).unwrap();
        let wal = bench.open(0).await;
        assert!(matches!(wal.read(2).await, Err(Error::Read(ReadError::Corrupt(_)))));
        for index in 1..=8 {
            assert_eq!(wal.aux(index).await.unwrap(), 100 + index);
        }
        assert!(matches!(wal.aux(0).await, Err(Error::Read(ReadError::Pruned { .. }))));
        for index in [9, u64::MAX] {
            assert!(matches!(wal.aux(index).await, Err(Error::Read(ReadError::NotWritten { .. }))));
        }
    });
}

#[test]
fn the_size_on_disk_is_that_of_the_files() {
    check(&ALL, async |bench| {
        let wal = bench.open(20).await;
        for through in [0, 7, 19] {
            // A prune also finishes the files of the last rotation.
            wal.prune(through).await.unwrap();
            let bytes: u64 = bench.files().iter().map(|path| path.metadata().unwrap().len()).sum();
            assert_eq!(wal.disk_bytes(), bytes, "{:?}", bench.files());
        }
    });
}
