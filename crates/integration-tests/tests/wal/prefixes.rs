//! A write may be short, and a kill may follow it. With default options, the log opens after each prefix.

use samestep_test_support::size;
use samestep_wal::{Index, NewRecord, Op, Options, Wal};

use crate::support::disk::SimDisk;
use crate::support::small;

/// Appends `record` after a durable one, and opens the log after each prefix of that write.
fn check_prefixes(record: NewRecord<'_>, skipped_bytes: usize) {
    let disk = SimDisk::default();
    let (wal, _) = Wal::open_on(disk.clone(), small().segment_bytes(16 << 10)).unwrap();
    wal.append(b"durable").unwrap();
    let before = disk.image();
    let options = Options::default().segment_bytes(16 << 10);
    disk.take_trace();
    wal.append(record).unwrap();
    let Op::WriteAt { file, offset, buf } = disk.take_trace().remove(0) else {
        panic!("the append writes first")
    };
    for len in skipped_bytes..buf.len() {
        let torn = SimDisk::from_image(&before);
        torn.apply(&mut Op::WriteAt { file, offset, buf: buf[..len].to_vec() }).unwrap();
        let (wal, _) =
            Wal::open_on(torn, options.clone()).unwrap_or_else(|error| panic!("{len} bytes: {error}"));
        let is_whole = buf[len..].iter().all(|byte| *byte == 0);
        assert_eq!(wal.next_index().get(), 2 + u64::from(is_whole), "{len} bytes");
        assert_eq!(wal.read(Index::new(1)).unwrap().payload, "durable");
    }
}

/// The payloads have few set bits, so that many prefixes lack only one.
#[test]
fn the_log_opens_after_each_prefix_of_a_write() {
    for seed in 0..size(6_u32, 400) {
        let hash = crc32fast::hash(&seed.to_le_bytes());
        let mut payload = vec![0; hash as usize % 160];
        for step in 1..=seed % 4 {
            let at = hash.rotate_left(7 * step) as usize;
            if let Some(byte) = payload.iter_mut().rev().nth(at % 20) {
                *byte = 1 << (at / 20 % 8);
            }
        }
        check_prefixes(NewRecord::new(&payload).with_slot(1 << (seed % 16) >> 1), 0);
    }
}

/// CRC-32 is linear, so four lost bytes can change the checksum like the flip of any earlier bit. In a long
/// payload, that happens by chance.
#[test]
fn lost_bytes_that_resemble_a_flip_are_a_torn_write() {
    let mut flipped = vec![0xa5; 5000];
    flipped[17] ^= 4;
    let mut payload = vec![0xa5; 5000];
    let crc = |bytes: &[u8]| crc32fast::hash(bytes);
    payload.extend_from_slice(&(crc(&payload) ^ crc(&flipped)).to_le_bytes());
    flipped.extend_from_slice(&[0; 4]);
    assert_eq!(crc(&payload), crc(&flipped));
    check_prefixes(NewRecord::new(&payload), 5038);
}
