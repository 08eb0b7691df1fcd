//! A node reads only those parts of a file that are mapped, and that are not holes.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::thread;
use std::time::{Duration, Instant};

use memmap2::{Mmap, MmapMut, MmapOptions, RemapOptions};
use samestep_guest::Program;
use samestep_sim::{Chaos, DiskFaultRates, FaultFamily, StorageConfiguration};
use samestep_test_support::require;

use crate::{customer, search, shop, sleep_secs, support};

#[test]
fn holes_and_unmapped_data_take_no_disk_time() {
    check(1, || {
        let file = create();
        file.write_all_at(&vec![1; 16 * MIB], 0).unwrap();
        file.write_all_at(b"end", 1000 * MIB as u64).unwrap();
        let all_data = simulated_time(|| assert_eq!(read(&file, 0, 16 * MIB)[0], 1));
        let part = simulated_time(|| assert_eq!(map(&file, 5 * MIB, 1)[0], 1));
        let hole = simulated_time(|| assert!(map(&file, 16 * MIB, 984 * MIB + 3).ends_with(b"\0end")));
        assert!(part.max(hole) < all_data / 4, "{part:?} and {hole:?} of {all_data:?}");
    });
}

#[test]
fn a_part_that_is_mapped_later_has_all_changes() {
    check(1, || {
        let file = create();
        let write = |bytes: &[u8], offset: usize| file.write_all_at(bytes, offset as u64).unwrap();
        write(b"synced", 2 * MIB - 3);
        file.sync_all().unwrap();
        write(b"cached", 4 * MIB);
        write(b"cut", 6 * MIB);
        let mut part = map(&file, MIB, 1);
        write(b"NC", 2 * MIB - 1);
        write(b"hole", 3 * MIB);
        file.set_len(4 * MIB as u64 + 2).unwrap();
        file.set_len(7 * MIB as u64).unwrap();
        // SAFETY: the file is long enough.
        unsafe { part.remap(2 * MIB, RemapOptions::new().may_move(true)) }.unwrap();
        part[MIB + 2] = b'D';
        assert_eq!(part[MIB - 3..][..6], *b"syNCeD");
        assert_eq!(read(&file, 2 * MIB - 3, 6), b"syNCeD");
        let whole = map(&file, 0, 7 * MIB);
        assert_eq!([3, 4, 6].map(|index| &whole[index * MIB..][..4]), [b"hole", b"ca\0\0", &[0; 4]]);
    });
}

#[test]
fn threads_map_and_unmap_while_others_write() {
    check(16, || {
        let shared = create();
        shared.write_all_at(&vec![0xFF; 3 * MIB], 0).unwrap();
        let work = |own: usize| {
            let writer = File::options().write(true).open("data").unwrap();
            for round in 0..6_u8 {
                let start = (own + usize::from(round)) % 3 * MIB;
                writer.write_all_at(&[round], (start + own) as u64).unwrap();
                let part = map(&shared, start, 4);
                assert_eq!([part[own], part[3]], [round, 0xFF]);
            }
        };
        thread::scope(|scope| {
            for own in 0..3 {
                scope.spawn(move || work(own));
            }
        });
    });
}

#[test]
fn a_read_error_is_not_the_end_of_the_file() {
    fn main() {
        let file = create();
        file.write_all_at(&[7; 9000], 0).unwrap();
        for _ in 0..100 {
            // SAFETY: the file does not change.
            match unsafe { Mmap::map(&file) } {
                Ok(bytes) => assert!(*bytes == [7; 9000]),
                Err(error) => assert_eq!(error.raw_os_error(), Some(EIO)),
            }
        }
        sleep_secs(100);
    }
    require!(support());
    let rates = DiskFaultRates::default().short_reads_per_second(10_000.0).read_errors_per_second(2_000.0);
    let storage = StorageConfiguration { rates, ..StorageConfiguration::default() };
    let report = search(2).without_process().report(|test| {
        shop(test, |_| Program::new(main));
        customer(test, || sleep_secs(2));
        test.chaos(Chaos::none().storage(storage.clone()).for_secs(1));
    });
    assert!(report.is_ok() && report.acted(FaultFamily::ReadError) > 0, "{}", report.text());
}

fn check(seeds: usize, main: fn()) {
    require!(support());
    search(seeds).without_process().run(|test| customer(test, main));
}

fn create() -> File {
    File::create_new("data").unwrap()
}

fn map(file: &File, offset: usize, length: usize) -> MmapMut {
    // SAFETY: no test changes or truncates bytes while it accesses them.
    unsafe { MmapOptions::new().offset(offset as u64).len(length).map_mut(file) }.unwrap()
}

fn read(file: &File, offset: usize, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    file.read_exact_at(&mut bytes, offset as u64).unwrap();
    bytes
}

fn simulated_time(f: impl FnOnce()) -> Duration {
    let start = Instant::now();
    f();
    start.elapsed()
}

const EIO: i32 = 5;
const MIB: usize = 1 << 20;
