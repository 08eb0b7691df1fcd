//! Replaces the inode numbers and times of real files, which differ from run to run.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::time::{Duration, SystemTime};

use samestep_provider_traits::{FileKind, Metadata, TimeProvider as _};

use crate::node::providers::Clock;

/// The files that the node has seen.
pub(super) struct Inodes {
    clock: Clock,
    /// The real time at which the run's directory was created.
    run_created: SystemTime,
    /// By device and inode number.
    known: RefCell<BTreeMap<(u64, u64), Inode>>,
    count: Cell<u64>,
    /// Permutes the numbers. They fit into 32 bits, as some formats require.
    mask: u32,
}

#[derive(Clone, Copy)]
struct Inode {
    /// Files are numbered in the order in which the node first sees them.
    number: u64,
    modified: SystemTime,
}

impl Inodes {
    pub(super) fn new(clock: Clock, run_created: SystemTime, seed: u32) -> Self {
        let mask = seed.wrapping_mul(0x9E37_79B1) >> 1;
        Self { clock, run_created, known: RefCell::default(), count: Cell::new(0), mask }
    }

    /// The metadata that the node sees.
    pub(super) fn describe(&self, real: &fs::Metadata, is_writable: bool) -> Metadata {
        let Inode { number, modified } = self.inode(real);
        let mut metadata = Metadata::new(kind(real.file_type()), real.len());
        // Other processes change the directories of this machine during the check.
        let time = Some(if real.is_dir() && !is_writable { SystemTime::UNIX_EPOCH } else { modified });
        metadata.modified = time;
        metadata.accessed = time;
        // The run has made its writable files itself, so their real change and birth times differ from run to run.
        let exact =
            |real: Option<SystemTime>| real.filter(|real| !is_writable && self.is_old(*real)).or(time);
        metadata.created = exact(real.created().ok());
        metadata.changed = exact(change_time(real).filter(|_| !real.is_dir()));
        metadata.mode = Some(real.mode() & 0o7777);
        metadata.id = Some(number);
        metadata.links = Some(if real.is_dir() { 1 } else { real.nlink() });
        metadata
    }

    /// Records a new file. The machine may have reused the inode of a removed one.
    pub(super) fn handle_creation(&self, real: &fs::Metadata) {
        self.known.borrow_mut().remove(&key(real));
        self.handle_change(real, None);
    }

    /// Gives a private copy the number and the time of its original.
    pub(super) fn handle_copy(&self, original: &fs::Metadata, copy: &fs::Metadata) {
        let inode = self.inode(original);
        let modified = if original.is_dir() { SystemTime::UNIX_EPOCH } else { inode.modified };
        self.known.borrow_mut().insert(key(copy), Inode { modified, ..inode });
    }

    /// Sets the modification time of a file. `None` is the present time.
    pub(super) fn handle_change(&self, real: &fs::Metadata, time: Option<SystemTime>) {
        let inode = Inode { modified: time.unwrap_or_else(|| self.clock.wall_clock()), ..self.inode(real) };
        self.known.borrow_mut().insert(key(real), inode);
    }

    fn inode(&self, real: &fs::Metadata) -> Inode {
        *self.known.borrow_mut().entry(key(real)).or_insert_with(|| {
            let index = self.count.replace(self.count.get() + 1);
            Inode {
                number: (index ^ u64::from(self.mask)) + 1,
                modified: real.modified().ok().filter(|time| self.is_old(*time)).unwrap_or(self.clock.start),
            }
        })
    }

    /// Whether the node may see a real time. `make` warns about files from the future.
    fn is_old(&self, time: SystemTime) -> bool {
        time < self.run_created.min(self.clock.start)
    }
}

fn change_time(real: &fs::Metadata) -> Option<SystemTime> {
    let since_1970 = Duration::new(real.ctime().try_into().ok()?, real.ctime_nsec().try_into().ok()?);
    SystemTime::UNIX_EPOCH.checked_add(since_1970)
}

pub(super) fn kind(real: fs::FileType) -> FileKind {
    match real {
        _ if real.is_file() => FileKind::File,
        _ if real.is_dir() => FileKind::Directory,
        _ if real.is_symlink() => FileKind::Symlink,
        _ if real.is_fifo() => FileKind::Fifo,
        // A node cannot open a socket, and must not open a device of this machine.
        _ => FileKind::Socket,
    }
}

fn key(real: &fs::Metadata) -> (u64, u64) {
    (real.dev(), real.ino())
}
