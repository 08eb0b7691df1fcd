//! Performs the steps that have a path.

use std::ffi::CString;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;

use libc::{AT_FDCWD, AT_SYMLINK_NOFOLLOW};
use rustix::fs::AtFlags;

use super::sandbox::{Sandbox, read_link};
use super::step::{At, Bits, Follow, Start, Step, Times};
use crate::raw::{call, fd, owned};

impl Sandbox {
    /// A result that begins with `E` is an error.
    pub(super) fn call(&mut self, step: &Step) -> io::Result<String> {
        let flags = |follow: &Follow| if *follow == Follow::Yes { 0 } else { AT_SYMLINK_NOFOLLOW };
        // Makes a call whose first arguments are a directory and a path.
        macro_rules! at {
            ($number:ident, $at:expr $(, $argument:expr)*) => {{
                let (directory, path) = self.at($at);
                call!($number, directory, path.as_c_str() $(, $argument)*)
            }};
        }
        match step {
            Step::Open(slot, at, Bits(flags)) => {
                // Otherwise a FIFO would wait for its other end.
                let file = owned(Ok(at!(SYS_openat, at, flags | libc::O_NONBLOCK, 0o666)?));
                self.slots[*slot] = Some(file);
                return self.call(&Step::On(*slot, super::step::Call::Stat));
            }
            Step::Stat(at, follow) => return self.stat(at, flags(follow)),
            Step::Access(at, Bits(mode), Follow::Yes) => at!(SYS_faccessat, at, *mode),
            Step::Access(at, Bits(mode), Follow::No) => at!(SYS_faccessat2, at, *mode, AT_SYMLINK_NOFOLLOW),
            Step::ReadLink(at) => {
                let (directory, path) = self.at(at);
                return read_link(directory, &path).map(|target| format!("to {}", self.relative(&target)));
            }
            Step::MakeDirectory(at, Bits(mode)) => at!(SYS_mkdirat, at, *mode),
            Step::MakeNode(at, Bits(mode)) => at!(SYS_mknodat, at, *mode),
            Step::Symlink(target, at) => {
                let ((directory, path), target) = (self.at(at), CString::new(*target).unwrap());
                call!(SYS_symlinkat, target.as_c_str(), directory, path.as_c_str())
            }
            Step::Link(from, to, follow) => {
                let (directory, path) = self.at(to);
                let flags = if *follow == Follow::Yes { libc::AT_SYMLINK_FOLLOW } else { 0 };
                at!(SYS_linkat, from, directory, path.as_c_str(), flags)
            }
            Step::Unlink(at) => at!(SYS_unlinkat, at),
            Step::RemoveDirectory(at) => at!(SYS_unlinkat, at, libc::AT_REMOVEDIR),
            Step::Rename(from, to, flags) => {
                let (directory, path) = self.at(to);
                at!(SYS_renameat2, from, directory, path.as_c_str(), *flags)
            }
            Step::Truncate(at, length) => {
                call!(SYS_truncate, self.alone(at).as_c_str(), *length)?;
                // File systems differ in whether the time changes if the length stays.
                call!(SYS_utimensat, AT_FDCWD, self.alone(at).as_c_str())
            }
            Step::ChangeMode(at, Bits(mode)) => at!(SYS_fchmodat, at, *mode),
            Step::ChangeOwner(at, follow) => {
                at!(SYS_fchownat, at, -1, -1, flags(follow) | libc::AT_EMPTY_PATH)
            }
            Step::SetTimes(at, follow, times) => at!(SYS_utimensat, at, &times.to_timespecs(), flags(follow)),
            Step::Watch(at, follow) => {
                let instance: OwnedFd = owned(call!(SYS_inotify_init1));
                let mask = libc::IN_MODIFY | if *follow == Follow::Yes { 0 } else { libc::IN_DONT_FOLLOW };
                call!(SYS_inotify_add_watch, fd(&instance), self.alone(at).as_c_str(), mask)
            }
            Step::FileSystem(at) => call!(SYS_statfs, self.alone(at).as_c_str(), &mut [0_u64; 15]),
            Step::ChangeDirectory(at) => call!(SYS_chdir, self.alone(at).as_c_str()),
            Step::WorkingDirectory => {
                return std::env::current_dir().map(|path| self.relative(path.as_os_str().as_bytes()));
            }
            Step::Pipe(reader, writer) => {
                let mut ends = [0_i32; 2];
                call!(SYS_pipe2, &mut ends, libc::O_NONBLOCK)?;
                for (slot, end) in [reader, writer].into_iter().zip(ends) {
                    self.slots[*slot] = Some(owned(Ok(end.into())));
                }
                Ok(0)
            }
            Step::Close(slot) => Ok(self.slots[*slot].take().map_or(0, |_| 1)),
            Step::Duplicate(from, to) => {
                self.slots[*to] = Some(owned(Ok(call!(SYS_dup, self.fd(*from))?)));
                Ok(0)
            }
            Step::On(slot, call) => return self.call_on(*slot, call),
            Step::Transfer(kind, from, to, length) => return self.transfer(*kind, *from, *to, *length),
        }
        .map(|_| "ok".to_owned())
    }

    fn stat(&self, at: &At, flags: i32) -> io::Result<String> {
        let flags = AtFlags::from_bits_retain(flags.cast_unsigned()) | AtFlags::EMPTY_PATH;
        let directory = match at.0 {
            Start::Descriptor(slot) => self.slots[slot].as_ref().ok_or(rustix::io::Errno::BADF)?.as_fd(),
            _ => rustix::fs::CWD,
        };
        let stat = rustix::fs::statat(directory, self.at(at).1, flags)?;
        // The mode and the length of a link in `/proc` say nothing about the file.
        let is_in_proc =
            matches!(at.0, Start::Proc(_)) && at.1.is_empty() && flags.contains(AtFlags::SYMLINK_NOFOLLOW);
        Ok(if is_in_proc { "ok".to_owned() } else { self.describe(&stat) })
    }

    /// The path for a call that takes no directory.
    fn alone(&self, at: &At) -> CString {
        let start = if let Start::Descriptor(slot) = at.0 { Start::Proc(slot) } else { at.0 };
        let (directory, path) = self.at(&At(start, at.1.clone()));
        assert_eq!(directory, AT_FDCWD);
        path
    }
}

impl Times {
    pub(super) fn to_timespecs(self) -> [[i64; 2]; 2] {
        match self {
            Self::Now => [[0, libc::UTIME_NOW]; 2],
            Self::Omitted => [[0, libc::UTIME_OMIT]; 2],
            Self::Modified(seconds, nanos) => [[0, libc::UTIME_OMIT], [seconds, nanos]],
        }
    }
}
