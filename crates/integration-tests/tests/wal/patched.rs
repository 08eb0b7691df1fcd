//! Overwrites parts of a valid log. A fuzz target and a property test share this entry point.
//!
//! Random bytes rarely pass a checksum. A valid log with a few changes is valid almost everywhere, so it reaches all
//! branches of the readers.

use std::sync::LazyLock;

use samestep_wal::verify::{Depth, Severity, Verify};
use samestep_wal::{Disk, TailModel};

use crate::model::{ByIndex, Model};
use crate::sample;
use crate::support::disk::{Image, SimDisk};

/// Changes a closed or crashed log according to `data`, then verifies, opens and reads it with both tail models. It
/// must not panic.
///
/// Unless a checksum was corrected, the log is refused with a typed error, or has its contents after one of its calls:
/// no invented records, and no partial batch. If it is refused, `verify` has a finding.
pub(crate) fn survive(data: &[u8]) {
    let (&choice, patches) = data.split_first().unwrap_or((&0, &[]));
    let mut image = LOGS[usize::from(choice & 1)].clone();
    let mut is_forged = false;
    let mut rest = patches;
    while let Some((patch, behind)) = rest.split_first_chunk::<5>() {
        rest = behind;
        let [file, low, high, what, len] = *patch;
        let count = image.len();
        let bytes = image.values_mut().nth(usize::from(file) % count).expect("there is a file");
        let at = usize::from(u16::from_le_bytes([low, high])) % bytes.len().max(1);
        let end = bytes.len().min(at + usize::from(len));
        match what % 8 {
            0 | 1 => {
                let taken = rest.len().min(end - at);
                bytes[at..at + taken].copy_from_slice(&rest[..taken]);
                rest = &rest[taken..];
            }
            2 => bytes.truncate(at),
            3 => bytes.resize(bytes.len() + usize::from(len), 0),
            4 => {
                let from = at / 512 * 512;
                let to = bytes.len().min(from + 512);
                bytes[from..to].fill(0);
            }
            5 => bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= len),
            6 => {
                is_forged = true;
                forge_block(bytes, at);
            }
            _ => {
                is_forged = true;
                forge_frame(u64::from(file) % 8, bytes, at / 8 * 8);
            }
        }
    }
    let corruptions = corruptions(&image);
    for tail in [TailModel::Sector, TailModel::Evidence] {
        let mut options = sample::defaults();
        options.tail = tail;
        let by_index = if choice & 2 == 0 { ByIndex::No } else { ByIndex::Too };
        match sample::read_on(SimDisk::from_image(&image), &options, by_index) {
            Ok(found) => assert!(is_forged || MODELS.contains(&found), "{found:#?}"),
            Err(error) => assert!(corruptions > 0, "refused, and `verify` finds nothing: {error}"),
        }
    }
}

/// The number of corruptions that `verify` finds in `image`.
fn corruptions(image: &Image) -> usize {
    let mut disk = SimDisk::from_image(image);
    let mut verify = Verify::new(Depth::Frames, TailModel::Sector);
    let mut corruptions = 0;
    while let Some(mut op) = verify.poll_op() {
        let outcome = disk.perform(&mut op);
        verify.handle_completion(op, outcome).expect("listing succeeds");
        while let Some(finding) = verify.poll_finding() {
            corruptions += usize::from(finding.severity() == Severity::Damage);
        }
    }
    corruptions
}

/// Corrects the checksum of the header block around `at`, in a segment or in `wal.meta`.
fn forge_block(bytes: &mut [u8], at: usize) {
    let start = at / 4096 * 4096;
    if let Some(block) = bytes.get_mut(start..start + 128) {
        let checksum = crc32fast::hash(&block[..124]);
        block[124..].copy_from_slice(&checksum.to_le_bytes());
    }
}

/// Corrects the checksums of the frame at `at`, if its payload ends within the file.
fn forge_frame(segment: u64, bytes: &mut [u8], at: usize) {
    let Some(frame) = bytes.get_mut(at..).filter(|rest| rest.len() >= 40) else { return };
    let len = u32::from_le_bytes(frame[4..8].try_into().expect("4 bytes")) as usize;
    if let Some(payload) = frame[40..].get(..len) {
        let checksum = crc32fast::hash(payload);
        frame[24..28].copy_from_slice(&checksum.to_le_bytes());
    }
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(b"samestep-wal-tst");
    hasher.update(&segment.to_le_bytes());
    hasher.update(&(at as u64).to_le_bytes());
    hasher.update(&frame[4..40]);
    let checksum = hasher.finalize();
    frame[..4].copy_from_slice(&checksum.to_le_bytes());
}

static LOGS: LazyLock<[Image; 2]> = LazyLock::new(|| [true, false].map(|is_closed| sample::log(is_closed).0));

/// The contents of the log before its first call and after each call.
static MODELS: LazyLock<Vec<Model>> = LazyLock::new(|| {
    let mut models = vec![Model::new()];
    for call in sample::CALLS {
        let mut model = models.last().expect("there is one").clone();
        model.apply(call);
        models.push(model);
    }
    models
});
