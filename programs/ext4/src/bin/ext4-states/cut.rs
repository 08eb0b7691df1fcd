//! Builds the disks that a power cut could have left of a recording, and prints the table of their states.
//!
//! The disk has a volatile cache. A flush makes all completed writes durable. Of the later ones, any pages survive.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::process::Command;

use ext4_states::{NAMES, Pattern, Phase, Table, describe, patterns};

use crate::{FILE_SYSTEM_BYTES, PAGE_BYTES, RECENT_ROUNDS, directory_of};

/// A request that the disk has completed.
enum Request<'a> {
    Flush,
    Write { offset: usize, bytes: &'a [u8] },
}

/// The disk after some requests.
struct Disk<'a> {
    durable: Vec<u8>,
    /// The pages since the last flush, with their offsets.
    cached: Vec<(usize, &'a [u8])>,
    /// The patterns that have begun, by round and index.
    phases: BTreeMap<(usize, usize), Phase>,
}

/// Each recording is a directory with the disk before the work, and the log of its writes.
pub(crate) fn run(recordings: &[&str]) -> io::Result<()> {
    let (patterns, mut table, mut cuts) = (patterns(), Table::default(), 0);
    for recording in recordings.iter().map(Path::new) {
        let log = fs::read(recording.join("writes"))?;
        let mut disk = Disk {
            durable: fs::read(recording.join("before"))?,
            cached: Vec::new(),
            phases: BTreeMap::new(),
        };
        for request in requests(&log) {
            match request {
                Request::Write { offset, bytes } => disk.write(offset, bytes),
                Request::Flush => {
                    for survivors in disk.survivors() {
                        disk.inspect(recording, &survivors, &patterns, &mut table)?;
                        cuts += 1;
                    }
                    disk.flush();
                }
            }
        }
        eprintln!("{cuts} power cuts so far");
    }
    print!("# {cuts} power cuts.\n\n{}\n", table.to_string().trim_end());
    Ok(())
}

/// Parses the format of Linux's `dm-log-writes`: a sector with the counts, and a sector before the data of each request.
fn requests(log: &[u8]) -> Vec<Request<'_>> {
    const SECTOR_BYTES: usize = 512;
    const FLUSH: usize = 1;
    const DISCARD: usize = 4;
    let word =
        |offset: usize| usize::from_le_bytes(*log[offset..].first_chunk().expect("the log must be whole"));
    let (mut requests, mut next) = (Vec::new(), SECTOR_BYTES);
    for _ in 0..word(16) {
        let [sector, sectors, flags] = [0, 8, 16].map(|field| word(next + field));
        next += SECTOR_BYTES;
        if flags & FLUSH != 0 {
            requests.push(Request::Flush);
        } else if flags & DISCARD == 0 {
            let bytes = &log[next..][..sectors * SECTOR_BYTES];
            requests.push(Request::Write { offset: sector * SECTOR_BYTES, bytes });
            next += bytes.len();
        }
    }
    requests
}

impl<'a> Disk<'a> {
    fn write(&mut self, offset: usize, bytes: &'a [u8]) {
        if offset < FILE_SYSTEM_BYTES {
            return self.cached.extend((offset..).step_by(PAGE_BYTES).zip(bytes.chunks(PAGE_BYTES)));
        }
        let mark = String::from_utf8_lossy(bytes);
        let words: Vec<&str> = mark.split_whitespace().collect();
        let [round, pattern] =
            [1, 2].map(|index| words[index].parse().expect("a mark must have two numbers"));
        self.phases.insert((round, pattern), if words[0] == "after" { Phase::After } else { Phase::During });
    }

    fn flush(&mut self) {
        for (offset, page) in self.cached.drain(..) {
            self.durable[offset..][..page.len()].copy_from_slice(page);
        }
    }

    /// Samples of the cached pages that survive a power cut right before the next flush: none, and a random half.
    fn survivors(&self) -> Vec<Vec<(usize, &'a [u8])>> {
        if self.phases.is_empty() {
            return Vec::new();
        }
        let half = || self.cached.iter().copied().filter(|_| fastrand::bool()).collect();
        [Vec::new()].into_iter().chain((self.cached.len() > 1).then(half)).collect()
    }

    /// Lets this machine's ext4 recover the disk, and adds the states of the recent rounds.
    fn inspect(
        &self,
        recording: &Path,
        survivors: &[(usize, &[u8])],
        patterns: &[Pattern],
        table: &mut Table,
    ) -> io::Result<()> {
        let [image, root] = ["image", "root"].map(|name| recording.join(name));
        let file = File::options().write(true).create(true).truncate(false).open(&image)?;
        file.write_all_at(&self.durable, 0)?;
        survivors.iter().try_for_each(|(offset, page)| file.write_all_at(page, *offset as u64))?;
        fs::create_dir_all(&root)?;
        succeed(Command::new("mount").args(["-t", "ext4", "-o", "loop,noatime"]).args([&image, &root]))?;
        let last_round = self.phases.keys().next_back().map_or(0, |(round, _)| *round);
        let first_round = (last_round + 1).saturating_sub(RECENT_ROUNDS);
        for ((round, index), phase) in self.phases.range((first_round, 0)..) {
            let directory = root.join(directory_of(*round, *index));
            let read = |name| {
                let path = directory.join(name);
                let mode = path.metadata().ok()?.mode();
                Some((name, mode, fs::read(path).expect("a recovered file must be readable")))
            };
            table.add(patterns[*index].name, describe(NAMES.into_iter().filter_map(read)), *phase);
        }
        succeed(Command::new("umount").arg(&root))
    }
}

fn succeed(command: &mut Command) -> io::Result<()> {
    if command.status()?.success() { Ok(()) } else { Err(io::Error::other(format!("{command:?} failed"))) }
}
