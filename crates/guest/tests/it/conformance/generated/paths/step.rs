//! The steps, and the distribution of their arguments.

use std::fmt;

use libc::{
    O_APPEND, O_CREAT, O_DIRECTORY, O_EXCL, O_NOFOLLOW, O_PATH, O_RDONLY, O_RDWR, O_TMPFILE, O_TRUNC,
    O_WRONLY,
};
use samestep_provider_traits::{RandomProvider, SeededRandom};

/// The index of a descriptor that the sequence has opened. It may be empty.
pub(super) type Slot = usize;

#[derive(Clone, Debug)]
pub(super) enum Step {
    Open(Slot, At, Bits),
    Stat(At, Follow),
    Access(At, Bits, Follow),
    ReadLink(At),
    MakeDirectory(At, Bits),
    MakeNode(At, Bits),
    Symlink(&'static str, At),
    Link(At, At, Follow),
    Unlink(At),
    RemoveDirectory(At),
    Rename(At, At, u32),
    Truncate(At, i64),
    ChangeMode(At, Bits),
    ChangeOwner(At, Follow),
    SetTimes(At, Follow, Times),
    Watch(At, Follow),
    FileSystem(At),
    ChangeDirectory(At),
    WorkingDirectory,
    Pipe(Slot, Slot),
    Close(Slot),
    Duplicate(Slot, Slot),
    On(Slot, Call),
    Transfer(Transfer, (Slot, Option<i64>), (Slot, Option<i64>), usize),
}

/// A call on one descriptor. An offset of `None` is the position of the file.
#[derive(Clone, Debug)]
pub(super) enum Call {
    Stat,
    Name,
    Flags,
    Append,
    Read(usize, Option<i64>),
    Write(usize, Option<i64>, Bits),
    Seek(i64, i32),
    FindHoles(i64),
    Available,
    Poll,
    List,
    Enter,
    Truncate(i64),
    Allocate(Bits, i64, i64),
    Advise(i32),
    Sync,
    ChangeMode(Bits),
    ChangeOwner,
    SetTimes(Times),
    Map { is_shared: bool, writes: bool, offset: i64 },
    LockFile(i32),
    LockRange { command: i32, kind: i32, start: i64, length: i64 },
    SpliceMemory(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Transfer {
    SendFile,
    Splice,
    Tee,
    CopyRange,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Follow {
    Yes,
    No,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Times {
    Now,
    Omitted,
    Modified(i64, i64),
}

/// A path, and the place at which it begins.
#[derive(Clone)]
pub(super) struct At(pub(super) Start, pub(super) String);

#[derive(Clone, Copy, Debug)]
pub(super) enum Start {
    WorkingDirectory,
    /// The absolute path of `work`.
    Absolute,
    Descriptor(Slot),
    /// The link of a descriptor in `/proc/self/fd`.
    Proc(Slot),
}

/// Flags or a mode.
#[derive(Clone, Copy)]
pub(super) struct Bits(pub(super) i32);

impl fmt::Debug for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.1.replace(&long_name(), "LONG");
        match self.0 {
            Start::WorkingDirectory => write!(f, "{text:?}"),
            start => write!(f, "{start:?} {text:?}"),
        }
    }
}

impl fmt::Debug for Bits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#o}", self.0)
    }
}

pub(super) fn draw(random: &SeededRandom) -> Vec<Step> {
    // Steps interact only if they meet the same files, so each sequence has its favourites.
    let mut draw = Draw { random, favourites: Vec::new(), is_about_contents: random.random_bool(0.35) };
    let names: &[_] = if draw.is_about_contents { &["file", "file", "twin", "new", "fifo"] } else { &NAMES };
    draw.favourites = (0..3).map(|_| draw.pick(names)).collect();
    let first = (0..SLOTS).map(|slot| match draw.below(6) {
        0 if draw.is_about_contents => Step::Pipe(slot, draw.slot()),
        _ => Step::Open(slot, At(Start::WorkingDirectory, draw.name().into()), draw.open_flags()),
    });
    let about_descriptors = if draw.is_about_contents { 0.85 } else { 0.3 };
    let later = (0..STEPS)
        .map(|_| if random.random_bool(about_descriptors) { draw.on_descriptors() } else { draw.on_paths() });
    first.chain(later).collect()
}

struct Draw<'a> {
    random: &'a SeededRandom,
    favourites: Vec<&'static str>,
    is_about_contents: bool,
}

impl Draw<'_> {
    fn on_paths(&self) -> Step {
        let (at, follow) = (self.at(), self.pick(&[Follow::Yes, Follow::No]));
        match self.below(28) {
            0..=4 => Step::Open(self.slot(), at, self.open_flags()),
            5 | 6 => Step::Stat(at, follow),
            7 => Step::Access(at, Bits(self.pick(&[0, 1, 2, 4, 6])), follow),
            8 => Step::ReadLink(at),
            9 => Step::MakeDirectory(at, self.mode()),
            10 => Step::MakeNode(at, Bits(self.pick(&KINDS).cast_signed() | 0o666)),
            11 => Step::Symlink(self.pick(&TARGETS), at),
            12 => Step::Link(at, self.at(), follow),
            13 => Step::Unlink(at),
            14 | 15 => Step::RemoveDirectory(at),
            16..=18 => {
                Step::Rename(at, self.at(), self.pick(&[0, 0, libc::RENAME_NOREPLACE, libc::RENAME_EXCHANGE]))
            }
            19 => Step::Truncate(at, self.offset()),
            20 | 21 => Step::ChangeMode(at, self.mode()),
            22 => Step::ChangeOwner(at, follow),
            23 => Step::SetTimes(at, follow, self.times()),
            24 => self.pick(&[Step::Watch(at.clone(), follow), Step::FileSystem(at)]),
            25 | 26 => Step::ChangeDirectory(at),
            _ => Step::WorkingDirectory,
        }
    }

    fn on_descriptors(&self) -> Step {
        use libc::{FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE};
        let call = match self.below(40) {
            0 => return Step::Close(self.slot()),
            1 => return Step::Duplicate(self.slot(), self.slot()),
            2 => return Step::Pipe(self.slot(), self.slot()),
            3..=6 => {
                let kind =
                    self.pick(&[Transfer::SendFile, Transfer::Splice, Transfer::Tee, Transfer::CopyRange]);
                let end = || (self.slot(), self.position());
                return Step::Transfer(kind, end(), end(), self.length());
            }
            7..=9 => Call::Stat,
            10 => Call::Name,
            11 => self.pick(&[Call::Flags, Call::Append]),
            12..=14 => Call::Read(self.length(), self.position()),
            15..=18 => Call::Write(
                self.length(),
                self.position(),
                Bits(self.pick(&[0, 0, libc::RWF_APPEND, libc::RWF_DSYNC])),
            ),
            19 | 20 => {
                Call::Seek(self.offset(), self.pick(&[libc::SEEK_SET, libc::SEEK_CUR, libc::SEEK_END]))
            }
            21 => Call::FindHoles(self.offset()),
            22 => self.pick(&[Call::Available, Call::Poll]),
            23 => Call::List,
            24 => Call::Enter,
            25 => Call::Truncate(self.offset()),
            26 | 27 => {
                let mode = self.pick(&[0, FALLOC_FL_KEEP_SIZE, FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE]);
                Call::Allocate(Bits(mode), self.offset(), self.offset())
            }
            28 => self.pick(&[Call::Advise(libc::POSIX_FADV_DONTNEED), Call::Advise(99), Call::Sync]),
            29 => Call::ChangeMode(self.mode()),
            30 => self.pick(&[Call::ChangeOwner, Call::SetTimes(self.times())]),
            31 | 32 => Call::Map {
                is_shared: self.below(3) > 0,
                writes: self.below(2) > 0,
                offset: self.pick(&[0, 0, 4096, 1]),
            },
            33 | 34 => Call::LockFile(self.pick(&[libc::LOCK_SH, libc::LOCK_EX, libc::LOCK_UN])),
            35..=38 => Call::LockRange {
                command: self.pick(&[
                    libc::F_SETLK,
                    libc::F_OFD_SETLK,
                    libc::F_OFD_SETLK,
                    libc::F_GETLK,
                    libc::F_OFD_GETLK,
                ]),
                kind: self.pick(&[libc::F_RDLCK, libc::F_WRLCK, libc::F_WRLCK, libc::F_UNLCK]),
                start: self.pick(&[0, 2, 4]),
                length: self.pick(&[0, 2, 2, -2]),
            },
            _ => Call::SpliceMemory(self.length()),
        };
        Step::On(self.slot(), call)
    }

    /// The path has `..` at most once.
    fn at(&self) -> At {
        let start = match self.below(12) {
            0 => Start::Absolute,
            1 | 2 => Start::Descriptor(self.slot()),
            3 => Start::Proc(self.slot()),
            _ => Start::WorkingDirectory,
        };
        let [name, other] = [self.name(), self.name()];
        let text = match self.below(if self.is_about_contents { 80 } else { 30 }) {
            0..=2 if matches!(start, Start::Descriptor(_) | Start::Proc(_)) => String::new(),
            3 => self.pick(&["", ".", "..", "./"]).into(),
            4..=6 => format!("{name}/"),
            7 | 8 => format!("{name}/."),
            9 => format!("{name}/.."),
            10 => format!("{name}/../{other}"),
            11 => format!("../{name}"),
            12 => format!("./{name}//{other}/"),
            13..=15 => format!("{name}/{other}"),
            16 if self.below(4) == 0 => format!("{name}/{}", long_name()),
            _ => name.into(),
        };
        At(start, text)
    }

    fn open_flags(&self) -> Bits {
        let access = self.pick(if self.is_about_contents {
            &[O_RDWR, O_RDWR, O_RDWR, O_RDONLY, O_WRONLY]
        } else {
            &[O_RDONLY, O_RDONLY, O_RDONLY, O_WRONLY, O_RDWR]
        });
        let rare = if self.is_about_contents { 0.04 } else { 0.12 };
        let chances = [
            (O_CREAT, 0.25),
            (O_TRUNC, 0.12),
            (O_APPEND, 0.12),
            (O_EXCL, rare),
            (O_NOFOLLOW, rare),
            (O_PATH, rare),
            (O_DIRECTORY, rare),
            (O_TMPFILE, 0.01),
            (libc::O_ACCMODE, 0.02),
        ];
        let flags = chances
            .iter()
            .filter(|(_, chance)| self.random.random_bool(*chance))
            .fold(access, |all, (flag, _)| all | flag);
        // Before Linux 6.4, the two flags together could create a regular file.
        Bits(if flags & O_DIRECTORY == 0 { flags } else { flags & !O_CREAT })
    }

    fn name(&self) -> &'static str {
        self.pick(if self.is_about_contents || self.below(3) > 0 { &self.favourites } else { &NAMES })
    }

    fn mode(&self) -> Bits {
        Bits(self.pick(&[0, 0o100, 0o200, 0o300, 0o400, 0o500, 0o600, 0o777, 0o1777, 0o2755, 0o4755]))
    }

    fn times(&self) -> Times {
        self.pick(&[
            Times::Now,
            Times::Omitted,
            Times::Modified(77, 0),
            Times::Modified(78, 500_000_000),
            Times::Modified(79, -1),
        ])
    }

    fn position(&self) -> Option<i64> {
        (self.below(3) == 0).then(|| self.offset()).filter(|offset| *offset != -1)
    }

    fn offset(&self) -> i64 {
        self.pick(&[-2, 0, 0, 1, 3, 10, 4095, 4096, 8192, 20_000])
    }

    /// The lengths of a whole sequence fit into a pipe.
    fn length(&self) -> usize {
        self.pick(&[0, 1, 4, 4, 100, 2000])
    }

    fn slot(&self) -> Slot {
        self.below(SLOTS)
    }

    fn pick<T: Clone>(&self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    fn below(&self, bound: usize) -> usize {
        self.random.random_range(0..bound)
    }
}

fn long_name() -> String {
    "n".repeat(256)
}

pub(super) const SLOTS: usize = 3;
/// A pipe of Linux has 16 buffers, and each step can take one.
const STEPS: usize = 14;
const NAMES: [&str; 16] = [
    "file", "twin", "fifo", "socket", "new", "new", "dir", "dir", "dir/dir", "dir/file", "empty", "to-file",
    "to-dir", "to-new", "loop", "dir/up",
];
/// Only the start of a target may be `..`.
const TARGETS: [&str; 12] =
    ["", ".", "..", "../file", "../dir/", "file", "file/", "dir/.", "new", "new/", "to-dir/dir", "empty"];
const KINDS: [u32; 6] = [0, libc::S_IFREG, libc::S_IFIFO, libc::S_IFSOCK, libc::S_IFDIR, libc::S_IFLNK];
