//! Uses arbitrary bytes as the files of a log. The fuzz targets and a property test share this entry point.

use samestep_wal::verify::{Depth, Verify};
use samestep_wal::{Disk, Index, Op, Options, TailModel, Wal};

use crate::support::disk::{Image, SimDisk};
use crate::support::hooked::Hooked;

/// Whether the checksums of header blocks, sidecars and first frames are corrected before the files are used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Checksums {
    /// The checksums stay as they are.
    AsTheyAre,
    /// The checksums are corrected.
    Fixed,
}

/// Splits `data` into files, and verifies, opens and reads them. It must not panic or read beyond the end of a file.
pub(crate) fn survive(data: &[u8], checksums: Checksums) {
    let files = files(data, checksums);
    let mut disk = bounded(&files);
    let mut verify = Verify::new(Depth::Frames, TailModel::Sector);
    while let Some(mut op) = verify.poll_op() {
        if let Op::ReadAt { file, buf, .. } = &op {
            let bytes = disk.disk.len_of(*file);
            assert!(buf.len() <= bytes, "a read of {} bytes in a file of {bytes}", buf.len());
        }
        let outcome = disk.perform(&mut op);
        verify.handle_completion(op, outcome).expect("listing succeeds");
        while verify.poll_finding().is_some() {}
    }
    let mut options = Options::default();
    options.segment_bytes = 8192;
    for tail in [TailModel::Sector, TailModel::Evidence] {
        options.tail = tail;
        let disk = bounded(&files);
        let Ok((wal, _)) = Wal::open_on(disk, options.clone()) else { continue };
        if let Ok(mut reader) = wal.reader(Index::new(0)) {
            while let Ok(Some(_)) = reader.next_entry() {}
        }
    }
}

/// The first byte sets the number of segments. The rest is divided among the files in equal parts.
fn files(data: &[u8], checksums: Checksums) -> Image {
    let (count, rest) = data.split_first().map_or((0, data), |(count, rest)| (usize::from(count % 3), rest));
    let mut names = vec!["wal.meta".to_owned()];
    for id in 1..=count + 1 {
        names.push(format!("seg-{id:020}.wal"));
        names.push(format!("seg-{id:020}.wal.idx"));
    }
    let part = rest.len().div_ceil(names.len()).max(1);
    let mut parts = rest.chunks(part);
    let mut files = Image::new();
    for (number, name) in names.into_iter().enumerate() {
        let mut bytes = parts.next().unwrap_or_default().to_vec();
        if checksums == Checksums::Fixed {
            fix_checksums(&name, (number as u64).div_ceil(2), &mut bytes);
        }
        files.insert(name, bytes);
    }
    files
}

/// Writes the constant fields and corrects the checksums.
fn fix_checksums(name: &str, id: u64, bytes: &mut Vec<u8>) {
    if name.contains(".idx") {
        bytes.resize(bytes.len().max(72), 0);
        bytes[..8].copy_from_slice(b"\x89WAX\r\n\x1a\x01");
        bytes[8..12].copy_from_slice(&[1, 0, 0, 0]);
        bytes[16..32].fill(0);
        let end = bytes.len() - 4;
        let checksum = crc32fast::hash(&bytes[..end]);
        bytes[end..].copy_from_slice(&checksum.to_le_bytes());
        return;
    }
    let frames = bytes.split_off(bytes.len().min(128));
    bytes.resize(8192, 0);
    let magic = if name == "wal.meta" { b"\x89WAM\r\n\x1a\x01" } else { b"\x89WAL\r\n\x1a\x01" };
    bytes[..8].copy_from_slice(magic);
    bytes[8..16].copy_from_slice(&[1, 0, 1, 0, 0, 0, 0, 0]);
    bytes[16..32].fill(0);
    if name == "wal.meta" {
        bytes[32] &= !1;
    } else {
        bytes[32..40].copy_from_slice(&id.to_le_bytes());
        bytes[68..80].copy_from_slice(&[8, 0, 0, 0, 0, 32, 0, 0, 0, 0, 0, 0]);
        fix_frames(&frames, id, bytes);
    }
    let checksum = crc32fast::hash(&bytes[..124]);
    bytes[124..128].copy_from_slice(&checksum.to_le_bytes());
}

/// Writes `data` as a chain of frames with short payloads and valid checksums.
fn fix_frames(data: &[u8], id: u64, bytes: &mut [u8]) {
    let mut at = 4096;
    let mut chain: [u8; 4] = bytes[64..68].try_into().expect("4 bytes");
    for part in data.chunks(48) {
        let len = part.first().map_or(0, |byte| usize::from(byte % 32));
        let frame = (40 + len).next_multiple_of(8);
        if at + frame > bytes.len() {
            return;
        }
        bytes[at..at + part.len().min(frame)].copy_from_slice(&part[..part.len().min(frame)]);
        bytes[at + 4..at + 8].copy_from_slice(&u32::try_from(len).expect("below 32").to_le_bytes());
        bytes[at + 10..at + 16].fill(0);
        let payload = crc32fast::hash(&bytes[at + 40..at + 40 + len]);
        bytes[at + 24..at + 28].copy_from_slice(&payload.to_le_bytes());
        bytes[at + 28..at + 32].copy_from_slice(&chain);
        bytes[at + 36] = (bytes[at + 36] % 7).max(1);
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&[0; 16]);
        hasher.update(&id.to_le_bytes());
        hasher.update(&(at as u64).to_le_bytes());
        hasher.update(&bytes[at + 4..at + 40]);
        chain = hasher.finalize().to_le_bytes();
        bytes[at..at + 4].copy_from_slice(&chain);
        at += frame;
    }
}

/// A disk with `files`, which panics if a read is longer than its file.
fn bounded(files: &Image) -> Hooked {
    Hooked::wrap(SimDisk::from_image(files), |disk, op| {
        if let Op::ReadAt { file, buf, .. } = op {
            let bytes = disk.len_of(*file);
            // Two header blocks may be requested before the length is known. All other reads are limited by it.
            assert!(buf.len() <= bytes.max(2 * 4096), "a read of {} bytes in a file of {bytes}", buf.len());
        }
        disk.apply(op)
    })
}
