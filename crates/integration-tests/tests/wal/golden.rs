//! Compares the log with the example in `docs/wal-format.md`, byte for byte. Another program in another language made
//! these bytes from the specification. This test never writes them.

use std::fmt::Write as _;

use samestep_wal::{Disk, FileName, Index, NewRecord, Op, OpenOutcome, Options, StateRecord, Wal};

use crate::support::disk::{Image, SimDisk};
use crate::support::hooked::Hooked;

/// Formats rows of 16 bytes, without rows of zeros.
fn dump(label: &str, bytes: &[u8]) -> String {
    let mut out = String::new();
    for (row, bytes) in bytes.chunks(16).enumerate().filter(|(_, bytes)| bytes.iter().any(|&byte| byte != 0))
    {
        let hex: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        writeln!(out, "{label} {:04x}  {}", row * 16, hex.join(" ")).unwrap();
    }
    out
}

#[test]
fn written_bytes_match_the_example_of_the_format_page() {
    let disk = SimDisk::from_image(&Image::new());
    let (wal, _) = Wal::open_on(disk.clone(), crate::support::small()).unwrap();
    wal.append(NewRecord::new(b"a").with_aux(3)).unwrap();
    wal.put_state(1, &StateRecord { index: Index::new(2), aux: 5, payload: b"vote".to_vec() }).unwrap();
    wal.append_batch(&["bc".into(), "d".into()]).unwrap();
    wal.close().unwrap();
    let image = disk.image();
    let names: Vec<&String> = image.keys().collect();
    assert_eq!(names, ["LOCK", "seg-00000000000000000001.wal", "wal.meta"]);
    assert_eq!([image[names[0]].len(), image[names[1]].len(), image[names[2]].len()], [0, 8192, 8192]);
    let written = dump("seg", &image[names[1]]) + &dump("meta", &image[names[2]]);
    let page = include_str!("../../../wal/docs/wal-format.md");
    let example = page.split("```hex\n").nth(1).unwrap().split("```").next().unwrap();
    assert_eq!(written, example);
}

/// Writes a log of several segments, with a prune, truncations within and across segments, states and sidecars.
fn write_golden(disk: SimDisk) {
    let mut options = crate::support::small();
    options.force_rotate_every = Some(4);
    let (wal, _) = Wal::open_on(disk, options).unwrap();
    for number in 1..=9_u64 {
        let payload = vec![b'a' + number.to_le_bytes()[0]; usize::try_from(number * 5).unwrap()];
        wal.append(NewRecord::new(&payload).with_aux(number / 3)).unwrap();
    }
    wal.put_state(1, &StateRecord { index: Index::new(9), aux: 3, payload: b"vote".to_vec() }).unwrap();
    wal.put_state(7, &StateRecord { index: Index::new(2), aux: 1, payload: Vec::new() }).unwrap();
    wal.truncate_suffix(Index::new(9)).unwrap();
    wal.append_batch(&["again".into(), "".into(), "batch".into()]).unwrap();
    wal.truncate_suffix(Index::new(7)).unwrap();
    wal.append(NewRecord::new(b"seven").with_aux(4)).unwrap();
    wal.append(NewRecord::new(b"eight").with_aux(4)).unwrap();
    wal.prune_through(Index::new(5)).unwrap();
    wal.close().unwrap();
}

/// Continues the log of version 1 with recycled segments. Returns its files after a kill, with their stale bytes.
fn continue_golden(disk: &SimDisk) -> Image {
    let (wal, _) = Wal::open_on(disk.clone(), crate::support::small().force_rotate_every(3)).unwrap();
    for number in 9..=22_u8 {
        wal.append(NewRecord::new(&vec![number; usize::from(23 - number) * 8]).with_aux(5)).unwrap();
        wal.prune_through(Index::new(u64::from(number) - 4)).unwrap();
    }
    assert!(disk.0.borrow().recycled >= 3);
    disk.image()
}

pub(crate) fn golden_files(name: &str) -> Image {
    let dir = format!("{}/../wal/tests/golden/{name}", env!("CARGO_MANIFEST_DIR"));
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let logs = files.filter(|path| path.extension().is_none_or(|extension| extension != "txt"));
    logs.map(|path| (path.file_name().unwrap().to_str().unwrap().to_owned(), std::fs::read(&path).unwrap()))
        .collect()
}

/// Released files must always be readable. `golden/read.py` produced the expected contents from the specification,
/// without this crate.
#[test]
fn files_of_each_version_are_read() {
    assert_eq!(read("v1", OpenOutcome::Clean), include_str!("../../../wal/tests/golden/v1/expected.txt"));
    // Without an end stamp, the stale bytes after the last record may be the trace of a write.
    assert_eq!(read("v2", OpenOutcome::Recovered), include_str!("../../../wal/tests/golden/v2/expected.txt"));
    for name in ["v2-stamps", "v2-checks"] {
        assert_eq!(read(name, OpenOutcome::Clean), include_str!("../../../wal/tests/golden/v2/expected.txt"));
    }
    let expected = include_str!("../../../wal/tests/golden/v2-reserve/expected.txt");
    assert_eq!(read("v2-reserve", OpenOutcome::Recovered), expected);
}

/// Release 0.3.0 wrote this log on ext4, and was killed. It has `wal.reserve`, and a stamp without a group check.
#[test]
fn a_killed_log_of_0_3_0_continues_on_a_full_disk() {
    let disk = SimDisk::from_image(&golden_files("v2-reserve"));
    let reserve = golden_files("v2-reserve").remove("wal.reserve").unwrap();
    let shared = disk.clone();
    // As with copy on write, no write succeeds while the old reserve exists.
    let mut is_full = true;
    let full = Hooked::wrap(disk, move |disk, op| {
        is_full &= !matches!(op, Op::Remove { file: FileName::Reserve });
        let is_refused = is_full && matches!(op, Op::WriteAt { .. });
        if is_refused { Err(std::io::ErrorKind::StorageFull.into()) } else { disk.perform(op) }
    });
    let wal = full.open(Options::default().segment_bytes(4 * reserve.len() as u64));
    let index = wal.append(b"next").unwrap();
    wal.close().unwrap();
    assert_eq!(Wal::open_on(shared, Options::default()).unwrap().0.last_index(), Some(index));
}

fn read(name: &str, outcome: OpenOutcome) -> String {
    let image = golden_files(name);
    assert!(image.len() > 4, "the files are there");
    let (wal, report) =
        Wal::open_on(SimDisk::from_image(&image), Options::default().segment_bytes(8192)).unwrap();
    assert_eq!(report.outcome, outcome);
    let mut found = String::new();
    let hex = |bytes: &[u8]| bytes.iter().fold(String::new(), |hex, byte| hex + &format!("{byte:02x}"));
    let mut reader = wal.reader(Index::new(0)).unwrap();
    while let Some(entry) = reader.next_entry().unwrap() {
        writeln!(found, "entry {} {} {}", entry.index, entry.aux, hex(entry.payload)).unwrap();
    }
    for (slot, state) in wal.states() {
        writeln!(found, "state {slot} {} {} {}", state.index, state.aux, hex(&state.payload)).unwrap();
    }
    found
}

/// This version still writes the same bytes.
#[test]
fn files_of_each_version_are_written() {
    let disk = SimDisk::from_image(&Image::new());
    write_golden(disk.clone());
    assert!(disk.image() == golden_files("v1"), "the bytes of version 1 are frozen");
    let image = continue_golden(&disk);
    assert!(image == golden_files("v2-checks"), "the bytes of version 2 are frozen");
}
