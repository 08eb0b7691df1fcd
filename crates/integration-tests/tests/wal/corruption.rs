//! Corrupt logs: flipped bits, torn tails, and moved, swapped or missing files.

use std::fmt::Write as _;

use samestep_wal::{
    CommitPolicy, DamageKind, FileName, Index, LogId, OpenError, OpenOutcome, Options, ReadError, SegmentId,
    TailFound, TailModel, Wal,
};

use crate::model::{ByIndex, Call, Model, contents, options, run};
use crate::sample::{defaults, log, read_all};
use crate::support::disk::{Image, SimDisk};

fn name(segment: u64) -> String {
    FileName::Segment(SegmentId::new(segment)).to_string()
}

/// Without `wal.meta`, the closing mark still proves that the last record of a closed log was durable.
#[test]
fn a_closed_log_without_meta_notices_every_flipped_bit_of_its_tail() {
    let (mut image, model) = log(true);
    image.remove("wal.meta");
    let newest = name(5);
    assert_eq!(read_all(&image, &defaults()).unwrap(), model);
    let mut evidence = defaults();
    evidence.tail = TailModel::Evidence;
    let end = image[&newest].iter().rposition(|&byte| byte != 0).unwrap() - 40;
    for bit in 4096 * 8..end * 8 {
        let mut flipped = image.clone();
        flipped.get_mut(&newest).unwrap()[bit / 8] ^= 1 << (bit % 8);
        if let Ok(found) = read_all(&flipped, &evidence) {
            assert_eq!(found, model, "bit {bit}");
        }
    }
}

/// A prune was interrupted after it had removed the oldest file, and `wal.meta` is lost. All entries of the next file
/// are truncated, and a later one has those that replaced them.
#[test]
fn a_log_without_meta_begins_with_its_oldest_entry() {
    let disk = SimDisk::from_image(&Image::new());
    let (wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, None)).unwrap();
    for _ in 0..9 {
        wal.append(b"pruned").unwrap();
    }
    wal.rotate().unwrap();
    wal.append(b"truncated").unwrap();
    wal.truncate_suffix(Index::new(8)).unwrap();
    for _ in 0..4 {
        wal.append(b"live").unwrap();
    }
    wal.close().unwrap();
    let mut image = disk.image();
    image.remove(&name(1));
    image.remove("wal.meta");
    let (wal, _) = Wal::open_on(SimDisk::from_image(&image), defaults()).unwrap();
    assert_eq!((wal.first_index(), wal.next_index()), (Some(Index::new(8)), Index::new(12)));
    assert_eq!(wal.read(Index::new(8)).unwrap().payload, b"live".as_slice());
}

/// Cuts the last segment at every byte, followed by zeros. All records before the cut are kept. At worst, the sector
/// model refuses the log.
#[test]
fn a_tail_torn_at_any_byte_keeps_all_before_it() {
    let disk = SimDisk::from_image(&Image::new());
    let mut lenient = options(CommitPolicy::NoSync, None);
    lenient.tail = TailModel::Evidence;
    let (mut wal, _) = Wal::open_on(disk.clone(), lenient.clone()).unwrap();
    for seed in 1..=6 {
        run(&mut wal, Call::Append { seed, len: 10 + usize::from(seed) * 30 }).unwrap();
    }
    wal.flush().unwrap();
    let image = disk.image();
    let end = image[&name(1)].iter().rposition(|&byte| byte != 0).unwrap() + 1;
    let mut outcomes = String::new();
    let mut kept_before = 0;
    for cut in 4096..=end {
        let mut torn = image.clone();
        torn.get_mut(&name(1)).unwrap()[cut..].fill(0);
        let kept = read_all(&torn, &lenient).unwrap().entries.len();
        assert!(kept >= kept_before, "a longer tail keeps no less");
        if kept > kept_before {
            write!(outcomes, "{kept}@{cut} ").unwrap();
            kept_before = kept;
        }
        let mut strict = lenient.clone();
        strict.tail = TailModel::Sector;
        if let Ok(found) = read_all(&torn, &strict) {
            assert_eq!(found.entries.len(), kept, "cut {cut}");
        }
    }
    // Frame n ends at 4096 plus the sum of 40 + (10 + 30 i), each rounded up to 8.
    assert_eq!(outcomes, "1@4176 2@4286 3@4428 4@4602 5@4808 6@5038 ");
}

/// An error about acknowledged data has the segment, the offset and the record, and is the same each time.
#[test]
fn corruption_error_names_the_record() {
    let (mut image, _) = log(true);
    let newest = name(5);
    let end = image[&newest].iter().rposition(|&byte| byte != 0).unwrap();
    // The closing mark has 40 bytes, and the last payload has 11 bytes in 16.
    image.get_mut(&newest).unwrap()[end - 40 - 10] ^= 0xff;
    for _ in 0..2 {
        let opened = Wal::open_on(SimDisk::from_image(&image), defaults());
        let Err(OpenError::Corrupt(corruption)) = opened else { panic!("corruption must be refused") };
        assert_eq!((corruption.kind, corruption.identity), (DamageKind::Payload, Some((Index::new(8), 12))));
        assert!(corruption.proven_end.is_some());
    }
}

/// A corrupt payload in an older segment does not prevent opening the log. Reading it returns the record's identity,
/// and other records can still be read.
#[test]
fn bit_rot_in_a_sealed_segment_is_detected_on_read() {
    let (mut image, _) = log(true);
    image.get_mut(&name(1)).unwrap()[4096 + 41] ^= 1;
    let (wal, _) = Wal::open_on(SimDisk::from_image(&image), defaults()).unwrap();
    let Err(ReadError::Corrupt(corruption)) = wal.read(Index::new(1)) else {
        panic!("bit rot must be noticed")
    };
    assert_eq!(corruption.identity, Some((Index::new(1), 1)));
    wal.read(Index::new(2)).unwrap();
    let mut reader = wal.reader(Index::new(1)).unwrap();
    for _ in 0..2 {
        assert!(matches!(reader.next_entry(), Err(ReadError::Corrupt(_))), "the same error comes again");
    }
}

/// Swapped, moved and missing files, and files of another log.
#[test]
fn swapped_moved_and_missing_files_are_refused() {
    let (image, _) = log(true);
    let refuse = |what: &str, change: &dyn Fn(&mut Image)| {
        let mut changed = image.clone();
        change(&mut changed);
        read_all(&changed, &defaults()).expect_err(what)
    };
    let swapped = refuse("swapped", &|image| {
        let (one, two) = (image[&name(1)].clone(), image[&name(2)].clone());
        image.insert(name(1), two);
        image.insert(name(2), one);
    });
    assert_eq!(swapped, "segment 1: header belongs elsewhere at byte 0");
    for missing in 1..=5 {
        let error = refuse("missing", &|image| drop(image.remove(&name(missing))));
        assert_eq!(error, format!("segment {missing}: file is missing at byte 0"));
    }
    let newest = refuse("cut", &|image| image.get_mut(&name(5)).unwrap().truncate(5000));
    assert_eq!(newest, "segment 5: wrong file length at byte 5000");
    refuse("cut", &|image| image.get_mut(&name(2)).unwrap().truncate(4100));
    refuse("no header", &|image| image.get_mut(&name(5)).unwrap()[..4096].fill(0));
    refuse("no header and no meta", &|image| {
        image.remove("wal.meta");
        image.get_mut(&name(5)).unwrap()[..4096].fill(0);
    });
}

#[test]
fn a_segment_of_a_foreign_log_is_refused() {
    let (image, _) = log(true);
    let disk = SimDisk::from_image(&Image::new());
    let (wal, _) = Wal::open_on(disk.clone(), Options::create(LogId::new([9; 16]))).unwrap();
    wal.close().unwrap();
    for file in [name(1), "wal.meta".to_owned()] {
        let mut mixed = image.clone();
        mixed.insert(file.clone(), disk.image()[&file].clone());
        let opened = Wal::open_on(SimDisk::from_image(&mixed), Options::create(crate::public::LOG));
        assert!(matches!(opened, Err(OpenError::WrongLog { .. })), "{file}");
    }
}

/// Sidecars are only caches. All reads return the same if they are missing, corrupt or swapped.
#[test]
fn sidecars_are_never_trusted() {
    let (image, model) = log(true);
    let sidecars: Vec<String> = image.keys().filter(|name| name.contains(".idx")).cloned().collect();
    assert_eq!(sidecars.len(), 4);
    let check = |what: &str, change: &dyn Fn(&mut Image, &String)| {
        let mut changed = image.clone();
        for sidecar in &sidecars {
            change(&mut changed, sidecar);
        }
        assert_eq!(read_all(&changed, &defaults()).unwrap(), model, "{what}");
    };
    check("deleted", &|image, name| drop(image.remove(name)));
    check("empty", &|image, name| image.get_mut(name).unwrap().clear());
    for len in 0..image[&sidecars[0]].len() {
        check("truncated", &|image, name| image.get_mut(name).unwrap().truncate(len));
    }
    check("of another segment", &|changed, name| {
        let other = sidecars.iter().find(|other| *other != name).unwrap();
        let bytes = image[other].clone();
        changed.insert(name.clone(), bytes);
    });
    // Sidecars with wrong offsets and a valid checksum.
    for lie in [512_u32, 513, 530, u32::MAX] {
        check("lying", &|image, name| {
            let bytes = image.get_mut(name).unwrap();
            let end = bytes.len() - 4;
            for at in (64..end).step_by(4) {
                bytes[at..at + 4].copy_from_slice(&lie.to_le_bytes());
            }
            let checksum = crc32fast::hash(&bytes[..end]);
            bytes[end..].copy_from_slice(&checksum.to_le_bytes());
        });
    }
}

/// `wal.meta` has only lower bounds. Without it, or without one of its slots, the log is the same.
#[test]
fn meta_is_rebuilt() {
    let (image, model) = log(true);
    let mut without = image.clone();
    without.remove("wal.meta");
    assert_eq!(read_all(&without, &defaults()).unwrap(), model);
    for slot in 0..2 {
        let mut corrupt = image.clone();
        corrupt.get_mut("wal.meta").unwrap()[slot * 4096..][..4096].fill(0x55);
        assert_eq!(read_all(&corrupt, &defaults()).unwrap(), model);
        let disk = SimDisk::from_image(&corrupt);
        let (wal, report) = Wal::open_on(disk.clone(), defaults()).unwrap();
        assert!(report.is_meta_rebuilt);
        wal.close().unwrap();
        let (_, report) = Wal::open_on(disk, defaults()).unwrap();
        assert!(!report.is_meta_rebuilt);
    }
}

/// A directory may list its files in any order. Segments are sorted by number.
#[test]
fn segments_are_ordered_by_number() {
    let disk = SimDisk::from_image(&Image::new());
    let (mut wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, Some(1))).unwrap();
    let mut model = Model::new();
    for seed in 1..=105 {
        run(&mut wal, Call::Append { seed, len: 3 }).unwrap();
        model.apply(Call::Append { seed, len: 3 });
    }
    assert_eq!(wal.segment_count(), 105);
    wal.close().unwrap();
    disk.0.borrow_mut().lists_in_reverse = true;
    let (mut wal, _) = Wal::open_on(disk, defaults()).unwrap();
    assert_eq!(contents(&mut wal, ByIndex::Too).unwrap(), model);
}

/// Changes the predecessor in the frame at `offset` of segment `id`, and corrects the header checksum.
fn forge_predecessor(image: &mut Image, id: u64, offset: usize) {
    let bytes = image.get_mut(&name(id)).unwrap();
    bytes[offset + 28] ^= 0x40;
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(crate::public::LOG.as_bytes());
    hasher.update(&id.to_le_bytes());
    hasher.update(&(offset as u64).to_le_bytes());
    hasher.update(&bytes[offset + 4..offset + 40]);
    bytes[offset..offset + 4].copy_from_slice(&hasher.finalize().to_le_bytes());
}

/// An old frame of the same log at the right offset, but with another predecessor.
#[test]
fn a_frame_out_of_its_chain_is_refused() {
    let (image, _) = log(true);
    // The newest segment has a state of 9 bytes, then the last entry.
    let mut newest = image.clone();
    forge_predecessor(&mut newest, 5, 4096 + 56);
    let opened = Wal::open_on(SimDisk::from_image(&newest), defaults());
    let Err(OpenError::Corrupt(corruption)) = opened else { panic!("a broken chain must be refused") };
    assert_eq!((corruption.kind, corruption.offset), (DamageKind::Chain, 4096 + 56));
    // In an older segment, the chain is checked when it is read.
    let mut older = image;
    forge_predecessor(&mut older, 1, 4096);
    let (wal, _) = Wal::open_on(SimDisk::from_image(&older), defaults()).unwrap();
    let error = wal.reader(Index::new(1)).unwrap().next_entry().unwrap_err();
    let ReadError::Corrupt(corruption) = error else { panic!("a broken chain must be refused") };
    assert_eq!((corruption.kind, corruption.offset), (DamageKind::Chain, 4096));
}

#[test]
fn a_renamed_segment_is_refused() {
    let disk = SimDisk::from_image(&Image::new());
    Wal::open_on(disk.clone(), crate::support::small()).unwrap().0.close().unwrap();
    let mut image = disk.image();
    image.remove("wal.meta");
    let bytes = image.remove(&name(1)).unwrap();
    image.insert(name(2), bytes);
    let opened = Wal::open_on(SimDisk::from_image(&image), defaults());
    let Err(OpenError::Corrupt(corruption)) = opened else { panic!("a renamed segment must be refused") };
    assert_eq!((corruption.kind, corruption.segment), (DamageKind::Order, SegmentId::new(2)));
}

/// A segment of the same log with the same number but another history, as from an old backup. Opening notices it
/// without reading the frames.
#[test]
fn segment_of_a_divergent_history_is_refused() {
    let (image, _) = log(true);
    let disk = SimDisk::from_image(&Image::new());
    let (mut wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, Some(1))).unwrap();
    for seed in 0..4 {
        run(&mut wal, Call::Append { seed, len: 500 }).unwrap();
    }
    wal.close().unwrap();
    let mut mixed = image.clone();
    mixed.insert(name(3), disk.image()[&name(3)].clone());
    let mut cut = image;
    cut.get_mut(&name(3)).unwrap().truncate(4100);
    for (image, kind) in [(mixed, DamageKind::Order), (cut, DamageKind::Length)] {
        let opened = Wal::open_on(SimDisk::from_image(&image), defaults());
        let Err(OpenError::Corrupt(corruption)) = opened else { panic!("it must be refused: {kind}") };
        assert_eq!(corruption.kind, kind);
    }
}

/// The same, but only the last record differs. All frames form a valid chain, and only the header of the next segment
/// shows the difference.
#[test]
fn segment_whose_last_record_diverges_is_refused() {
    let pasts = [9, 10].map(|last| {
        let disk = SimDisk::from_image(&Image::new());
        let (mut wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, Some(2))).unwrap();
        for seed in [1, last, 3, 4] {
            run(&mut wal, Call::Append { seed, len: 30 }).unwrap();
        }
        wal.close().unwrap();
        disk.image()
    });
    let [mut image, other] = pasts;
    image.insert(name(1), other[&name(1)].clone());
    image.retain(|name, _| !name.contains(".idx"));
    let (wal, _) = Wal::open_on(SimDisk::from_image(&image), defaults()).unwrap();
    let mut reader = wal.reader(Index::new(1)).unwrap();
    let mut returned = 0;
    let error = loop {
        match reader.next_entry() {
            Ok(entry) => {
                returned += u64::from(entry.expect("the reader ends with an error").index.get() == 1);
            }
            Err(error) => break error,
        }
    };
    let ReadError::Corrupt(corruption) = error else { panic!("it must be refused: {error}") };
    assert_eq!((corruption.kind, corruption.segment, returned), (DamageKind::Chain, SegmentId::new(1), 1));
}

/// The tail is torn within a sector, or has a foreign sector. Nothing proves that the record was acknowledged, so both
/// models drop it. The old segment keeps the bytes.
#[test]
fn an_unproven_tail_is_dropped_and_reported() {
    let (image, model) = log(false);
    let end = image[&name(5)].iter().rposition(|&byte| byte != 0).unwrap();
    for (filler, tail) in [(0, TailModel::Sector), (0xee, TailModel::Sector), (0, TailModel::Evidence)] {
        let mut image = image.clone();
        image.get_mut(&name(5)).unwrap()[end - 5..].fill(filler);
        let before = image[&name(5)].clone();
        let disk = SimDisk::from_image(&image);
        let (wal, report) = Wal::open_on(disk.clone(), defaults().tail(tail)).unwrap();
        assert_eq!(wal.next_index().get(), model.next - 1);
        let found = if tail == TailModel::Sector { TailFound::Unexplained } else { TailFound::Torn };
        assert_eq!((report.outcome, report.tail), (OpenOutcome::Recovered, found));
        let after = disk.image()[&name(5)].clone();
        assert!(
            before[after.len()..].iter().all(|&byte| byte == 0) && before.starts_with(&after),
            "evidence stays"
        );
    }
}

/// A crash may keep any sectors of a record. With small numbers, a missing sector had only one or a few set bits.
#[test]
fn a_record_of_small_numbers_may_be_torn_anywhere() {
    let image_with = |payload: &[u8]| {
        let disk = SimDisk::from_image(&Image::new());
        let (wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, None)).unwrap();
        wal.append(b"acknowledged").unwrap();
        if !payload.is_empty() {
            wal.append(payload).unwrap();
        }
        disk.image()
    };
    let (before, start) = (image_with(&[]), 4096 + 40 + 16);
    let mut opened = 0;
    for (len, ones) in [(900, 1), (900, 2), (1400, 1), (470, 1), (450, 1)] {
        for offset in (0..len).step_by(8).chain(len - 8..len) {
            let mut payload = vec![0; len];
            payload[offset] = 1;
            payload[len / 2] |= ones >> 1;
            let after = image_with(&payload);
            for sector in start / 512..(start + 40 + len).div_ceil(512) {
                let mut image = after.clone();
                let torn = sector * 512..(sector + 1) * 512;
                image.get_mut(&name(1)).unwrap()[torn.clone()].copy_from_slice(&before[&name(1)][torn]);
                let found =
                    read_all(&image, &defaults()).unwrap_or_else(|error| panic!("{len}, {offset}: {error}"));
                assert!((2..=3).contains(&found.next));
                opened += 1;
            }
        }
    }
    assert!(opened > 1000);
}

/// The last record of a log that was not closed contains a sector of zeros, and one of its bits is flipped. Both a torn
/// write and a flipped bit explain this, so it is refused and not dropped.
#[test]
fn a_flipped_bit_beside_a_zero_sector_is_refused() {
    let disk = SimDisk::from_image(&Image::new());
    let (wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, None)).unwrap();
    let mut payload = vec![0; 1500];
    payload[..40].fill(0xa7);
    wal.append(&payload).unwrap();
    let mut image = disk.image();
    image.get_mut(&name(1)).unwrap()[4096 + 40 + 7] ^= 0x10;
    let opened = Wal::open_on(SimDisk::from_image(&image), defaults());
    assert!(matches!(opened, Err(OpenError::AmbiguousTail { .. })), "{opened:?}");
}

/// A crash during the creation of a segment. Its disk space still has the first block of a pruned segment, or of
/// another log.
#[test]
fn an_unfinished_segment_with_an_old_block_is_discarded() {
    let disk = SimDisk::from_image(&Image::new());
    let (mut wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, Some(2))).unwrap();
    for seed in 1..=7 {
        run(&mut wal, Call::Append { seed, len: 30 }).unwrap();
    }
    let pruned = disk.image()[&name(1)].clone();
    run(&mut wal, Call::Prune { front: 3 }).unwrap();
    let (image, model) = (disk.image(), contents(&mut wal, ByIndex::Too).unwrap());
    let other = SimDisk::from_image(&Image::new());
    let foreign = Options::create(LogId::new([9; 16])).segment_bytes(8192);
    drop(Wal::open_on(other.clone(), foreign).unwrap());
    let foreign = other.image()[&name(1)].clone();
    for (old, bytes) in [(&pruned, 4096), (&pruned, pruned.len()), (&foreign, 4096)] {
        let mut image = image.clone();
        let mut unfinished = vec![0; 8192];
        unfinished[..bytes].copy_from_slice(&old[..bytes]);
        image.insert(name(5), unfinished);
        let disk = SimDisk::from_image(&image);
        let (mut wal, report) = Wal::open_on(disk, defaults()).unwrap();
        assert_eq!(report.discarded_segment, Some(SegmentId::new(5)));
        assert_eq!(contents(&mut wal, ByIndex::Too).unwrap(), model);
    }
}

/// Copies a complete or partial backup over a newer log. Either no record is missing, or opening fails. If nothing of
/// the newer log is left, the backup opens normally.
#[test]
fn an_older_copy_over_a_newer_log_is_refused() {
    let mut refused = 0;
    for (before, len) in (0..14).map(|before| (before, 600)).chain([(0, 30), (3, 30), (3, 6000)]) {
        for is_closed in [true, false] {
            let disk = SimDisk::from_image(&Image::new());
            let mut backup = Image::new();
            let options = options(CommitPolicy::StrictSync, None);
            for count in [before, 40] {
                let (mut wal, _) = Wal::open_on(disk.clone(), options.clone()).unwrap();
                for seed in 0..count {
                    run(&mut wal, Call::Append { seed, len }).unwrap();
                }
                if is_closed {
                    wal.close().unwrap();
                } else {
                    disk.kill(wal);
                }
                backup = if backup.is_empty() { disk.image() } else { backup };
            }
            for only in [None, Some("wal.meta"), Some("seg-")] {
                let mut image = disk.image();
                let copied = backup.iter().filter(|(name, _)| only.is_none_or(|only| name.starts_with(only)));
                image.extend(copied.map(|(name, bytes)| (name.clone(), bytes.clone())));
                let newer = if image == backup { 0 } else { 40 };
                match read_all(&image, &defaults()) {
                    Ok(found) => assert_eq!(found.entries.len(), usize::from(before) + newer),
                    Err(_) => refused += 1,
                }
            }
        }
    }
    assert!(refused > 20, "a segment that was not full lacks records: {refused}");
}
