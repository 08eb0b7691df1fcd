//! A flipped bit in the last group of a killed log is reported or corrected, in fresh and in recycled segments.

use std::fs;

use samestep_test_support::size;
use samestep_wal::{OpenError, TailFound};

use super::handles::Handle;
use super::{ALL, Bench, check};
use crate::support::small;

/// The payloads of the last group. Each has sectors with and without a header, and the last has neither.
const GROUPS: [&[usize]; 3] = [&[96], &[5, 300, 41, 200], &[30, 1700, 60, 1300]];

/// Leaves the files of a killed log whose newest segment has one earlier record, and then `group`.
async fn write(bench: &Bench, is_recycled: bool, group: &[usize]) -> u64 {
    let _may_be_missing = fs::remove_dir_all(bench.root.join("log"));
    let wal = bench.open(if is_recycled { 6 } else { 0 }).await;
    if is_recycled {
        wal.prune(3).await.unwrap();
    }
    wal.append(vec![0xa5; 420]).await.unwrap();
    let first = wal.append_batch(group.iter().map(|len| vec![0xa5; *len]).collect()).await.unwrap();
    let killed = bench.snapshot();
    wal.close().await.unwrap();
    bench.restore(&killed);
    first.get()
}

impl Bench {
    fn snapshot(&self) -> Vec<(std::path::PathBuf, Vec<u8>)> {
        self.files().into_iter().zip(self.contents()).collect()
    }

    fn restore(&self, files: &[(std::path::PathBuf, Vec<u8>)]) {
        self.files().iter().for_each(|path| fs::remove_file(path).unwrap());
        for (path, bytes) in files {
            fs::write(path, bytes).unwrap();
        }
    }
}

#[test]
fn each_flipped_bit_of_the_last_group_is_reported_or_corrected() {
    check(&ALL, async |bench| {
        for (is_recycled, group) in GROUPS.into_iter().flat_map(|group| [(false, group), (true, group)]) {
            let first = write(bench, is_recycled, group).await;
            let (killed, path) = (bench.snapshot(), bench.segment(if is_recycled { 3 } else { 1 }));
            let sound = fs::read(&path).unwrap();
            assert_eq!(sound[12] & 32 != 0, is_recycled);
            // The layout is that of the format's page.
            let (mut end, mut used, mut checksums) = (4096 + 464, Vec::new(), Vec::new());
            for len in group {
                used.extend(end..end + 40 + len);
                checksums.extend([end, end + 28]);
                end += (40 + len).next_multiple_of(8);
            }
            checksums.push(end);
            let bits = used.iter().flat_map(|byte| byte * 8..byte * 8 + 8);
            for bit in bits.step_by(size((used.len() / 3) | 1, 1)) {
                let mut flipped = sound.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                fs::write(&path, flipped).unwrap();
                let may_be_stale = is_recycled && checksums.iter().all(|at| at / 512 != bit / 8 / 512);
                match Handle::open(bench.kind, &bench.root, &bench.control, small()).await {
                    Err(OpenError::Corrupt(_)) => assert!(!may_be_stale, "bit {bit} of {group:?}"),
                    Err(error) => panic!("bit {bit} of {group:?}: {error}"),
                    Ok((wal, report)) => {
                        assert!(may_be_stale, "bit {bit} of {group:?} is not reported: {report:?}");
                        assert_eq!((report.tail, report.dropped_bytes), (TailFound::CorrectedBit, 0));
                        let entries = wal.entries(first..wal.next_index()).await.unwrap();
                        let payloads = entries.iter().map(|entry| entry.payload.to_vec());
                        assert!(payloads.eq(group.iter().map(|len| vec![0xa5; *len])), "bit {bit}");
                        wal.close().await.unwrap();
                        bench.restore(&killed);
                    }
                }
            }
        }
    });
}
