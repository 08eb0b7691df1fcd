//! Performs the patterns on the ext4 of the virtual machine.
//!
//! A round runs each pattern in a thread of its own, with random pauses. So the syncs of one pattern commit the journal
//! at any step of the others.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::thread;
use std::time::Duration;

use ext4_states::{CHANGED_MODE, Pattern, Step, WAIT_SECONDS, patterns};
use rustix::fs::{FallocateFlags, OFlags};

use crate::{FILE_SYSTEM_BYTES, PAGE_BYTES, RECENT_ROUNDS, directory_of};

pub(crate) fn run(device: &Path, root: &Path, rounds: usize) -> io::Result<()> {
    let device =
        OpenOptions::new().write(true).custom_flags(OFlags::DIRECT.bits().cast_signed()).open(device)?;
    let patterns = patterns();
    for round in 0..rounds {
        for (index, pattern) in patterns.iter().enumerate() {
            let directory = root.join(directory_of(round, index));
            fs::create_dir_all(&directory)?;
            pattern.setup.iter().try_for_each(|step| perform(&directory, step))?;
        }
    }
    // The second sync commits the extents that the first has written.
    rustix::fs::sync();
    rustix::fs::sync();
    thread::scope(|scope| {
        for round in 0..rounds {
            // No power cut would look at an earlier round when its wait ends.
            let may_wait = round + RECENT_ROUNDS >= rounds;
            for (index, pattern) in patterns.iter().enumerate() {
                if may_wait || !pattern.steps.contains(&Step::Wait) {
                    let device = &device;
                    scope
                        .spawn(move || run_pattern(device, root, round, index, pattern).expect(pattern.name));
                }
            }
            thread::sleep(ROUND_TIME);
        }
    });
    Ok(())
}

fn run_pattern(device: &File, root: &Path, round: usize, index: usize, pattern: &Pattern) -> io::Result<()> {
    let directory = root.join(directory_of(round, index));
    thread::sleep(ROUND_TIME * fastrand::u32(..100) / 100);
    mark(device, &format!("during {round} {index}"))?;
    for (number, step) in pattern.steps.iter().enumerate() {
        if number > 0 {
            pause();
        }
        perform(&directory, step)?;
    }
    mark(device, &format!("after {round} {index}"))
}

fn perform(directory: &Path, step: &Step) -> io::Result<()> {
    let path = |name: &str| directory.join(name);
    let open = |name: &str| OpenOptions::new().write(true).create(true).truncate(false).open(path(name));
    match step {
        Step::Create(name) => open(name).map(drop),
        Step::Write { name, offset, bytes } => open(name)?.write_all_at(bytes, *offset),
        Step::Append(name, bytes) => OpenOptions::new().append(true).open(path(name))?.write_all(bytes),
        Step::Rewrite(name, bytes) => File::create(path(name)).inspect(|_| pause())?.write_all(bytes),
        Step::Resize(name, length) => open(name)?.set_len(*length),
        Step::Allocate(name, length) => {
            Ok(rustix::fs::fallocate(open(name)?, FallocateFlags::empty(), 0, *length)?)
        }
        Step::Rename(from, to) => fs::rename(path(from), path(to)),
        Step::Link(original, name) => fs::hard_link(path(original), path(name)),
        Step::Remove(name) => fs::remove_file(path(name)),
        Step::Chmod(name) => fs::set_permissions(path(name), Permissions::from_mode(CHANGED_MODE)),
        Step::Fsync(name) => open(name)?.sync_all(),
        Step::Fdatasync(name) => open(name)?.sync_data(),
        Step::SyncDirectory => File::open(directory)?.sync_all(),
        Step::Wait => {
            thread::sleep(Duration::from_secs(WAIT_SECONDS));
            Ok(())
        }
    }
}

fn pause() {
    if fastrand::bool() {
        thread::sleep(Duration::from_millis(fastrand::u64(..PAUSE_MILLIS_MAX)));
    }
}

/// Writes a line after the end of the file system, without the page cache. So it has its place in the log of the disk's writes.
fn mark(device: &File, text: &str) -> io::Result<()> {
    #[repr(align(4096))]
    struct Page([u8; PAGE_BYTES]);
    let mut page = Page([b'\n'; PAGE_BYTES]);
    page.0[..text.len()].copy_from_slice(text.as_bytes());
    device.write_all_at(&page.0, FILE_SYSTEM_BYTES as u64)
}

const ROUND_TIME: Duration = Duration::from_millis(400);
const PAUSE_MILLIS_MAX: u64 = 80;
