//! Segments in the files of pruned ones, direct writes, and the newest groups in memory.

use std::sync::{Arc, Mutex};

use samestep_test_support::size;
use samestep_wal::{Disk, FileName, Index, Op, OpenError, OpenOutcome, Options, SegmentId, Wal};

use crate::model::{ByIndex, contents};
use crate::support::disk::{Fault, FaultOn, Image, SimDisk, Tear, crash_images};
use crate::support::hooked::Hooked;
use crate::support::small;

/// Fills segment 1 with `old`, prunes it, and begins segment 3 in its file.
fn recycle(disk: &SimDisk, old: &[u8]) -> Wal<SimDisk> {
    let wal = prune(disk, old);
    wal.rotate().unwrap();
    assert_eq!(disk.0.borrow().recycled, 1);
    wal
}

fn prune(disk: &SimDisk, old: &[u8]) -> Wal<SimDisk> {
    let (wal, _) = Wal::open_on(disk.clone(), small().segment_bytes(16 << 10)).unwrap();
    wal.append(old).unwrap();
    wal.rotate().unwrap();
    wal.append(b"second").unwrap();
    wal.prune_through(Index::new(1)).unwrap();
    wal
}

fn third() -> String {
    FileName::Segment(SegmentId::new(3)).to_string()
}

fn open(image: &Image) -> Result<Wal<SimDisk>, OpenError> {
    Wal::open_on(SimDisk::from_image(image), Options::default()).map(|(wal, _)| wal)
}

/// A frame for `offset` in `segment` of version 1, which says that everything before it is durable.
fn forge(segment: u64, offset: u64) -> Vec<u8> {
    let mut frame = vec![0; 40];
    frame[32..37].copy_from_slice(&[0xff, 0xff, 0xff, 0xff, 5]);
    let covered =
        [&b"samestep-wal-tst"[..], &segment.to_le_bytes(), &offset.to_le_bytes(), &frame[4..]].concat();
    frame[..4].copy_from_slice(&crc32fast::hash(&covered).to_le_bytes());
    frame
}

#[test]
fn frames_that_are_forged_in_old_payloads_prove_nothing() {
    let forged =
        |segment| (0..200).flat_map(move |number| forge(segment, 4136 + 40 * number)).collect::<Vec<_>>();
    let disk = SimDisk::default();
    let wal = recycle(&disk, &forged(3));
    let crashed = disk.image();
    assert_eq!(open(&crashed).unwrap().next_index(), wal.next_index());

    // The forgery is good: in a segment of version 1, it would keep the log from opening.
    let disk = SimDisk::default();
    let (_wal, _) = Wal::open_on(disk.clone(), small().segment_bytes(16 << 10)).unwrap();
    let mut image = disk.image();
    image.get_mut(&FileName::Segment(SegmentId::FIRST).to_string()).unwrap()[4136..][..8000]
        .copy_from_slice(&forged(1));
    assert!(matches!(open(&image), Err(OpenError::Corrupt(_))));
}

/// One sector of the new record is lost, and the old one differs from it in one bit. The append then takes effect.
#[test]
fn a_stale_sector_that_resembles_a_flip_is_corrected() {
    for bit in (0..512 * 8).step_by(size(397, 1)) {
        let (disk, mut payload) = (SimDisk::default(), vec![0xa5; 984]);
        let wal = recycle(&disk, &payload);
        let before = disk.image();
        payload[472 + bit / 8] ^= 1 << (bit % 8);
        wal.append(&payload).unwrap();
        let mut torn = disk.image();
        torn.get_mut(&third()).unwrap()[4608..5120].copy_from_slice(&before[&third()][4608..5120]);
        assert_eq!(open(&torn).unwrap().read(Index::new(3)).unwrap().payload, payload, "bit {bit}");
    }
}

/// The stale sector differs in one bit, and in a multiple of the polynomial of CRC-32, which that checksum cannot see.
#[test]
fn a_torn_record_whose_checksum_resembles_a_flip_is_dropped() {
    let (disk, mut payload) = (SimDisk::default(), vec![0xa5; 984]);
    let wal = recycle(&disk, &payload);
    let (before, checksum) = (disk.image(), crc32fast::hash(&payload));
    payload[600..].iter_mut().zip(0x1_db71_0641_u64.to_le_bytes()).for_each(|(byte, mask)| *byte ^= mask);
    assert_eq!(crc32fast::hash(&payload), checksum);
    payload[500] ^= 1;
    wal.append(&payload).unwrap();
    let mut torn = disk.image();
    torn.get_mut(&third()).unwrap()[4608..5120].copy_from_slice(&before[&third()][4608..5120]);
    assert_eq!(open(&torn).unwrap().next_index().get(), 3);
}

/// The second record is staged while the first is being written, so its frame does not prove that one durable.
#[test]
fn a_flip_in_the_group_before_the_last_is_reported() {
    let disk = SimDisk::default();
    recycle(&disk, b"old").close().unwrap();
    let (handle, tickets) = (Arc::new(Mutex::new(None::<Wal<Hooked>>)), Arc::new(Mutex::new(Vec::new())));
    let (appender, kept) = (Arc::clone(&handle), Arc::clone(&tickets));
    let hooked = Hooked::wrap(disk.clone(), move |disk, op| {
        if let Some(wal) = appender.lock().unwrap().take_if(|_| matches!(op, Op::WriteAt { .. })) {
            kept.lock().unwrap().push(wal.append_ticket(b"second").unwrap());
        }
        disk.perform(op)
    });
    let wal = hooked.open(small());
    *handle.lock().unwrap() = Some(wal.clone());
    wal.append(&[0xa5; 3000]).unwrap();
    wal.sync().unwrap();
    assert_eq!(std::mem::take(&mut *tickets.lock().unwrap()).len(), 1);
    let mut image = disk.image();
    image.get_mut(&third()).unwrap()[5500] ^= 1;
    assert!(matches!(open(&image), Err(OpenError::Corrupt(_))));
}

#[test]
fn a_prune_removes_the_free_files_that_an_earlier_one_has_kept() {
    let disk = SimDisk::default();
    let (wal, _) = Wal::open_on(disk.clone(), small().force_rotate_every(1)).unwrap();
    (0..12).for_each(|_| _ = wal.append(b"entry").unwrap());
    let free_files = [9, 9, 11].map(|through| {
        wal.prune_through(Index::new(through)).unwrap();
        disk.image().keys().filter(|name| name.starts_with("free-")).count()
    });
    assert_eq!(free_files, [9, 9, 3]);
}

/// The write stops within the sector of its header, after which the old record differs in one bit.
#[test]
fn a_write_that_stops_before_its_stamp_is_torn() {
    let (disk, mut payload) = (SimDisk::default(), vec![0xa5; 96]);
    let wal = recycle(&disk, &payload);
    let mut torn = disk.image();
    payload[90] ^= 1;
    wal.append(&payload).unwrap();
    torn.get_mut(&third()).unwrap()[..4200].copy_from_slice(&disk.image()[&third()][..4200]);
    assert_eq!(open(&torn).unwrap().next_index().get(), 3);
}

/// Each run of bytes in the last record is garbled, up to its whole sector.
#[test]
fn garbled_bytes_are_corruption_or_count_as_dropped() {
    let disk = SimDisk::default();
    let wal = recycle(&disk, &[0xa5; 11_000]);
    wal.append(&[1; 472]).unwrap();
    wal.append(&[2; 96]).unwrap();
    for (start, len) in (4608..4744).step_by(8).flat_map(|start| [2, 32, 512].map(|len| (start, len))) {
        let mut image = disk.image();
        let end = 5120.min(start + len);
        image.get_mut(&third()).unwrap()[start..end].iter_mut().for_each(|byte| *byte ^= 0x5b);
        let has_stamp = end <= 4744;
        match Wal::open_on(SimDisk::from_image(&image), Options::default()) {
            Ok((_, report)) => assert!(!has_stamp && report.dropped_bytes > 0, "{start}..{end}: {report:?}"),
            Err(error) => {
                assert!(has_stamp && matches!(error, OpenError::Corrupt(_)), "{start}..{end}: {error}");
            }
        }
    }
}

#[test]
fn no_pruned_byte_outlasts_the_close_after_a_torn_write() {
    let disk = SimDisk::default();
    let wal = recycle(&disk, &b"secret".repeat(1900));
    let before = disk.image();
    wal.append_batch(&[(&[1; 700]).into(), (&[2; 2000]).into()]).unwrap();
    for landed in 0..64 {
        let mut torn = before.clone();
        for sector in
            (8..14).filter(|sector| landed >> (sector - 8) & 1 == 1).map(|at| at * 512..at * 512 + 512)
        {
            torn.get_mut(&third()).unwrap()[sector.clone()].copy_from_slice(&disk.image()[&third()][sector]);
        }
        let cut = SimDisk::from_image(&torn);
        let (wal, report) = Wal::open_on(cut.clone(), small()).unwrap();
        assert_eq!(report.next_index.get() == 5, landed == 63);
        wal.close().unwrap();
        assert!(
            !cut.image().values().any(|file| file.windows(6).any(|bytes| bytes == b"secret")),
            "{landed:b}"
        );
    }
}

#[test]
fn corruption_of_a_proven_record_is_reported() {
    let disk = SimDisk::default();
    let wal = recycle(&disk, &[0xa5; 11_000]);
    let stale = disk.image()[&third()].clone();
    wal.append(&[0xa5; 984]).unwrap();
    wal.append(b"proof").unwrap();
    let crashed = disk.image();
    let flips = (4096 * 8..5120 * 8)
        .step_by(size(61, 1))
        .map(|bit| (bit / 8, vec![crashed[&third()][bit / 8] ^ 1 << (bit % 8)]));
    for (at, bytes) in flips.chain([(4096, stale[4096..4608].to_vec())]) {
        let mut image = crashed.clone();
        image.get_mut(&third()).unwrap()[at..][..bytes.len()].copy_from_slice(&bytes);
        assert!(matches!(open(&image), Err(OpenError::Corrupt(_))), "byte {at}");
    }
}

/// `wal.meta` is older than the segment, so only its frames show that it was in use.
#[test]
fn a_lost_header_before_acknowledged_records_is_reported() {
    let disk = SimDisk::default();
    let wal = prune(&disk, b"first");
    let mut image = disk.image();
    wal.rotate().unwrap();
    wal.append(b"third").unwrap();
    image.insert(third(), [&[0; 4096], &disk.image()[&third()][4096..]].concat());
    assert!(matches!(open(&image), Err(OpenError::Corrupt(_))));
}

#[test]
fn no_pruned_byte_outlasts_a_close() {
    let has_secret =
        |disk: &SimDisk| disk.image().values().any(|file| file.windows(6).any(|bytes| bytes == b"secret"));
    for kills in [false, true] {
        let disk = SimDisk::default();
        let mut wal = recycle(&disk, &b"secret".repeat(1900));
        wal.append(b"third").unwrap();
        assert!(has_secret(&disk));
        if kills {
            disk.kill(wal);
            (wal, _) = Wal::open_on(disk.clone(), Options::default().segment_bytes(16 << 10)).unwrap();
        }
        wal.close().unwrap();
        assert!(!has_secret(&disk));
        assert_eq!(Wal::open_on(disk, small()).unwrap().1.outcome, OpenOutcome::Clean);
    }
}

/// The kill comes after the rotation, and before the old segment is cut to its end.
#[test]
fn an_open_cuts_the_stale_bytes_off_a_sealed_segment() {
    let disk = SimDisk::default();
    let wal = recycle(&disk, &[0xa5; 11_000]);
    wal.append(b"third").unwrap();
    let uncut = disk.image()[&third()].clone();
    wal.rotate().unwrap();
    let mut image = disk.image();
    let cut = image.insert(third(), uncut).unwrap();
    let killed = SimDisk::from_image(&image);
    let _opened = Wal::open_on(killed.clone(), small()).unwrap();
    assert!(killed.image()[&third()] == cut);
}

/// A direct write syncs only its own bytes.
#[test]
fn a_sync_after_a_flush_covers_both_groups() {
    let disk = SimDisk::default();
    let (wal, _) = Wal::open_on(disk.clone(), small().segment_bytes(16 << 10)).unwrap();
    // The next direct write repeats only the last block of this record.
    let _flushed = wal.append_ticket(&[7; 5000]).unwrap();
    wal.flush().unwrap();
    assert!(wal.reader(Index::new(1)).unwrap().next_entry().unwrap().is_none(), "it is not durable yet");
    assert!(wal.follow(Index::new(1)).next_entry(&wal).unwrap().is_none());
    wal.append(b"synced").unwrap();
    let seen = disk.image();
    assert_eq!(crash_images(&disk.0.borrow(), Tear::Sectors, 9), [seen]);
}

#[test]
fn free_files_go_at_an_open_or_on_a_full_disk() {
    let free = |disk: &SimDisk| disk.image().keys().filter(|name| name.starts_with("free-")).count();
    let disk = SimDisk::default();
    let (wal, _) = Wal::open_on(disk.clone(), small().force_rotate_every(1)).unwrap();
    for _ in 0..6 {
        wal.append(b"entry").unwrap();
    }
    wal.prune_through(Index::new(4)).unwrap();
    assert_eq!(free(&disk), 4);

    let killed = SimDisk::from_image(&disk.image());
    let _opened = Wal::open_on(killed.clone(), small()).unwrap();
    assert_eq!(free(&killed), 0);

    let kind = std::io::ErrorKind::StorageFull;
    disk.set_fault(Some(Fault { on: FaultOn::Write, at: 0, more: 0, kind, lands: 0 }));
    wal.append(b"in their space").unwrap();
    assert_eq!(free(&disk), 0);
}

/// The groups have all sizes around the limits of the buffers, and pass through recycled files.
#[test]
fn a_follower_at_the_end_reads_no_file() {
    let disk = SimDisk::default();
    let (mut wal, _) = Wal::open_on(disk.clone(), small().segment_bytes(4 << 20)).unwrap();
    let (mut follower, mut held) = (wal.follow(Index::new(1)), Vec::new());
    for number in 0..size(40_u8, 250) {
        let len = (1 << (number % 21)) - usize::from(number % 3 * 20).min(1 << (number % 21));
        let index = wal.append(&vec![number; len]).unwrap();
        wal.prune_through(Index::new(index.get() - 1)).unwrap();
        disk.take_trace();
        held.push((follower.next_entry_owned(&wal).unwrap().unwrap().payload, vec![number; len]));
        assert!(disk.take_trace().iter().all(|op| matches!(op, Op::Close { .. })), "{len} bytes");
    }
    assert!(held.iter().all(|(read, written)| read == written), "no buffer is reused while it is held");
    let on_disk = contents(&mut open(&disk.image()).unwrap(), ByIndex::No).unwrap();
    assert_eq!(contents(&mut wal, ByIndex::Too).unwrap(), on_disk);
}

#[test]
fn a_growing_log_writes_zeros_only_while_its_groups_are_small() {
    for (bytes, wants_zeros) in [(30 << 10, true), (300 << 10, false)] {
        let (fills, filled) = std::sync::mpsc::channel();
        let mut disk = Hooked::new(move |op| {
            if let Op::FillZeros { file, .. } | Op::Allocate { file, .. } = op
                && *file == FileName::Segment(SegmentId::new(3))
            {
                fills.send(matches!(op, Op::FillZeros { .. })).unwrap();
            }
            Ok(())
        });
        disk.has_block_ops = true;
        let wal = disk.open(small().segment_bytes(1 << 20));
        for _ in 0..(5 << 19) / bytes {
            wal.append(&vec![1; bytes]).unwrap();
        }
        assert_eq!(filled.try_iter().collect::<std::collections::BTreeSet<_>>(), [wants_zeros].into());
    }
}
