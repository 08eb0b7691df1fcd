//! Images whose checksums are right, but whose parts do not belong together. Each reader gets each image.

use std::num::NonZeroUsize;
use std::ops::ControlFlow;

use samestep_wal::verify::{Depth, Finding, Problem, Verify};
use samestep_wal::{DamageKind, Disk, Index, OpenError, ReadError, TailModel, Wal};

use crate::support::disk::{Image, SimDisk};
use crate::support::small;

/// A change, the corruption that it is, and whether opening finds it. Otherwise a read does.
type Row = (&'static str, fn(&mut Forger), DamageKind, bool);

const ROWS: [Row; 22] = [
    ("a sealed frame follows another", |log| log.frame(2, 1, PREV, 1), DamageKind::Chain, false),
    ("a newest frame follows another", |log| log.frame(3, 1, PREV, 1), DamageKind::Chain, true),
    ("a sealed frame has another payload", |log| log.frame(2, 1, PAYLOAD_CRC, 1), DamageKind::Payload, false),
    ("a newest frame has another payload", |log| log.frame(3, 1, PAYLOAD_CRC, 1), DamageKind::Payload, true),
    ("a sealed frame skips an index", |log| log.frame(2, 1, INDEX, 1), DamageKind::Sequence, false),
    ("a newest frame skips an index", |log| log.frame(3, 1, INDEX, 1), DamageKind::Sequence, true),
    ("a sealed frame is of another position", |log| log.swap_frames(2), DamageKind::FrameHeader, false),
    ("a newest frame is of another position", |log| log.swap_frames(3), DamageKind::FrameHeader, true),
    ("a segment is of another history", |log| log.diverge(2), DamageKind::Chain, false),
    ("an untrimmed one is", |log| (log.diverge(2), log.resize(2, log.capacity)).1, DamageKind::End, true),
    (
        "an empty one is",
        |log| (log.header(1, PREV_CHAIN, 1), log.resize(1, log.capacity)).1,
        DamageKind::End,
        true,
    ),
    ("a header has another position", |log| log.header(3, BASE_LSN, 8), DamageKind::Order, true),
    ("a header has another number", |log| log.header(2, ID, 7), DamageKind::Order, true),
    ("the first segment has a predecessor", Forger::shift, DamageKind::Order, true),
    ("a header has another capacity", |log| log.header(3, CAPACITY, 8), DamageKind::Length, true),
    ("a sealed segment is short", |log| log.resize(2, 4096 + FRAME_BYTES), DamageKind::Length, true),
    ("a sealed segment is missing", |log| drop(log.image.remove(&name(2))), DamageKind::Missing, true),
    ("a sealed header has unknown flags", |log| log.header(2, FLAGS, 1), DamageKind::SegmentHeader, true),
    ("a header has the checksum of another", |log| log.file(2)[124] ^= 1, DamageKind::SegmentHeader, true),
    ("wal.meta names a later segment", |log| log.meta(HIGHEST, 1), DamageKind::Missing, true),
    ("wal.meta is durable inside a frame", |log| log.meta(DURABLE, -8), DamageKind::Promise, true),
    ("wal.meta has pruned beyond the end", |log| log.meta(LIVE_FIRST, 99), DamageKind::Sequence, true),
];

#[test]
fn each_reader_reports_each_mismatch() {
    // Recovery has a faster path for a closed segment above 256 KiB.
    for capacity in [8 << 10, 264 << 10] {
        let sound = Forger::new(capacity);
        assert_eq!((verify(&sound.image), read(&sound.image)), (vec![], [const { None }; 4]));
        for (case, forge, kind, is_found_at_open) in ROWS {
            let mut log = sound.clone();
            forge(&mut log);
            assert_eq!(read(&log.image), [Some((kind, is_found_at_open)); 4], "{case}, in {capacity} bytes");
            // A check of all frames sees the broken chain after missing records.
            let kind = if kind == DamageKind::End { DamageKind::Chain } else { kind };
            let found = verify(&log.image);
            assert!(found.contains(&kind), "{case}, in {capacity} bytes: `verify` finds {found:?}");
        }
    }
}

#[test]
fn a_sidecar_of_another_history_or_with_a_wrong_checksum_is_reported() {
    for (at, is_sealed) in [(SIDECAR_CHAIN, true), (SIDECAR_CHAIN + 4, false)] {
        let mut image = Forger::new(8 << 10).image;
        let sidecar = image.get_mut(&format!("{}.idx", name(2))).unwrap();
        sidecar[at] ^= 1;
        if is_sealed {
            let end = sidecar.len() - 4;
            seal(sidecar, end);
        }
        assert!(matches!(&findings(&image)[..], [Finding { problem: Problem::Sidecar, .. }]), "byte {at}");
        assert_eq!(read(&image), [const { None }; 4]);
    }
}

/// After a corrupt frame, a search for the next one may meet a header by chance. So it also checks the payload.
#[test]
fn a_frame_behind_a_gap_counts_only_with_its_payload() {
    let mut log = Forger::new(8 << 10);
    log.frame(2, 1, PAYLOAD_CRC, 1);
    log.file(2)[4096] ^= 1;
    assert_eq!(verify(&log.image), [DamageKind::FrameHeader]);

    // The last frame alone would prove that the lost one before it was durable.
    let mut log = Forger::new(8 << 10);
    log.image.remove("wal.meta");
    log.frame(3, 2, PAYLOAD_CRC, 1);
    log.file(3)[4096 + FRAME_BYTES..][..FRAME_BYTES].fill(0);
    log.file(3)[4096 + 3 * FRAME_BYTES..].fill(0);
    let (wal, _) = Wal::open_on(SimDisk::from_image(&log.image), small().tail(TailModel::Evidence)).unwrap();
    assert_eq!(wal.last_index(), Some(Index::new(4)));
}

/// One flipped bit in the last frame is corruption, but only if the corrected frame follows the one before it.
#[test]
fn a_flipped_bit_is_not_corrected_into_a_foreign_frame() {
    let outcomes = [0, 1].map(|delta| {
        let mut log = Forger::new(8 << 10);
        log.image.remove("wal.meta");
        log.frame(3, 2, PREV, delta);
        log.file(3)[4096 + 2 * FRAME_BYTES + AUX] ^= 1;
        log.file(3)[4096 + 3 * FRAME_BYTES..].fill(0);
        Wal::open_on(SimDisk::from_image(&log.image), small()).map(drop)
    });
    assert!(matches!(outcomes, [Err(OpenError::Corrupt(_)), Ok(())]), "{outcomes:?}");
}

/// A closed log. Segment 1 is empty, and the segments 2 and 3 have three entries each.
#[derive(Clone)]
struct Forger {
    image: Image,
    capacity: usize,
}

impl Forger {
    fn new(capacity: usize) -> Self {
        let (disk, options) = (SimDisk::default(), small().segment_bytes(capacity as u64));
        let open = || Wal::open_on(disk.clone(), options.clone()).unwrap().0;
        // The recovery moves the first entry, because nothing proves that it is durable.
        let killed = open();
        killed.append(b"an entry").unwrap();
        disk.kill(killed);
        let wal = open();
        for number in 2..=6 {
            wal.append(b"an entry").unwrap();
            if number == 3 {
                wal.rotate().unwrap();
            }
        }
        wal.close().unwrap();
        Self { image: disk.image(), capacity }
    }

    /// Adds `delta` to a field of frame `number`. All later frames and headers follow the changed frame.
    fn frame(&mut self, segment: u64, number: usize, field: usize, delta: i32) {
        let at = 4096 + number * FRAME_BYTES;
        add(&mut self.file(segment)[at + field..], delta);
        let chain = self.chain_from(segment, at);
        if segment == 2 {
            for at in [PREV_CHAIN, 4096 + PREV] {
                self.file(3)[at..at + 4].copy_from_slice(&chain);
            }
            seal(self.file(3), 124);
            self.chain_from(3, 4096);
        }
    }

    /// Changes the last frame of a sealed segment. The next segment follows the old one.
    fn diverge(&mut self, segment: u64) {
        let at = 4096 + 2 * FRAME_BYTES;
        add(&mut self.file(segment)[at + AUX..], 1);
        self.chain_from(segment, at);
    }

    /// Corrects the checksums of the frames from offset `at` on, and returns the last one.
    fn chain_from(&mut self, segment: u64, mut at: usize) -> [u8; 4] {
        let file = self.file(segment);
        loop {
            let key = [&b"samestep-wal-tst"[..], &segment.to_le_bytes(), &(at as u64).to_le_bytes()].concat();
            let checksum = crc32fast::hash(&[&key, &file[at + 4..at + 40]].concat()).to_le_bytes();
            file[at..at + 4].copy_from_slice(&checksum);
            at += FRAME_BYTES;
            if file.get(at + KIND).is_none_or(|kind| *kind == 0) {
                return checksum;
            }
            file[at + PREV..][..4].copy_from_slice(&checksum);
        }
    }

    fn swap_frames(&mut self, segment: u64) {
        self.file(segment)[4096..][..2 * FRAME_BYTES].rotate_left(FRAME_BYTES);
    }

    /// Moves all positions of the log.
    fn shift(&mut self) {
        (1..=3).for_each(|segment| self.header(segment, BASE_LSN, 8));
        self.meta(DURABLE, 8);
    }

    fn header(&mut self, segment: u64, field: usize, delta: i32) {
        add(&mut self.file(segment)[field..], delta);
        seal(self.file(segment), 124);
    }

    fn meta(&mut self, field: usize, delta: i32) {
        for slot in self.image.get_mut("wal.meta").unwrap().chunks_mut(4096) {
            add(&mut slot[field..], delta);
            seal(slot, 124);
        }
    }

    fn resize(&mut self, segment: u64, bytes: usize) {
        self.file(segment).resize(bytes, 0);
    }

    fn file(&mut self, segment: u64) -> &mut Vec<u8> {
        self.image.get_mut(&name(segment)).unwrap()
    }
}

/// The corruption that each reader meets, and whether it does so at the open. The readers are a `Wal` and a read-only
/// one, each in order and in parallel.
fn read(image: &Image) -> [Option<(DamageKind, bool)>; 4] {
    [(false, false), (false, true), (true, false), (true, true)].map(|(is_read_only, is_parallel)| {
        let disk = SimDisk::from_image(image);
        let wal = match if is_read_only { Wal::open_read_only_on(disk) } else { Wal::open_on(disk, small()) }
        {
            Err(OpenError::Corrupt(damage)) => return Some((damage.kind, true)),
            opened => opened.unwrap().0,
        };
        let read = if is_parallel {
            wal.replay_parallel(Index::new(1), NonZeroUsize::MIN, |_| ControlFlow::<()>::Continue(()))
                .map(drop)
        } else {
            wal.entries(Index::new(1)..wal.next_index(), u64::MAX).map(drop)
        };
        match read {
            Err(ReadError::Corrupt(damage)) => Some((damage.kind, false)),
            read => read.map(|()| None).unwrap(),
        }
    })
}

fn verify(image: &Image) -> Vec<DamageKind> {
    let kind = |finding: Finding| {
        if let Problem::Damage(damage) = finding.problem { Some(damage.kind) } else { None }
    };
    findings(image).into_iter().filter_map(kind).collect()
}

fn findings(image: &Image) -> Vec<Finding> {
    let (mut disk, mut verify) = (SimDisk::from_image(image), Verify::new(Depth::Frames, TailModel::Sector));
    while let Some(mut op) = verify.poll_op() {
        let outcome = disk.perform(&mut op);
        verify.handle_completion(op, outcome).unwrap();
    }
    std::iter::from_fn(|| verify.poll_finding()).collect()
}

fn add(field: &mut [u8], delta: i32) {
    let field = field.first_chunk_mut().unwrap();
    *field = u32::from_le_bytes(*field).wrapping_add_signed(delta).to_le_bytes();
}

/// Stores the checksum of the bytes before `at` there.
fn seal(bytes: &mut [u8], at: usize) {
    let checksum = crc32fast::hash(&bytes[..at]);
    bytes[at..at + 4].copy_from_slice(&checksum.to_le_bytes());
}

fn name(segment: u64) -> String {
    format!("seg-{segment:020}.wal")
}

const FRAME_BYTES: usize = 48;
// The offsets of docs/wal-format.md in a frame.
const INDEX: usize = 8;
const AUX: usize = 16;
const PAYLOAD_CRC: usize = 24;
const PREV: usize = 28;
const KIND: usize = 36;
// In a segment's header.
const FLAGS: usize = 12;
const ID: usize = 32;
const BASE_LSN: usize = 40;
const PREV_CHAIN: usize = 64;
const CAPACITY: usize = 72;
// In wal.meta.
const HIGHEST: usize = 48;
const LIVE_FIRST: usize = 56;
const DURABLE: usize = 64;
const SIDECAR_CHAIN: usize = 56;
