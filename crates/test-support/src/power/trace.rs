//! Stops a process before each of its calls on files.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::{fmt, fs};

use tempfile::TempDir;

use crate::{HANG_TIMEOUT, c};

/// Runs processes with a library that reports their calls of the C library. It misses raw system calls.
#[derive(Debug)]
pub struct Tracer {
    preloaded: PathBuf,
    _directory: TempDir,
}

/// A call that a process is about to make.
#[derive(Clone, Debug)]
pub struct Call {
    /// The effect of the call.
    pub kind: Kind,
    /// The name of the function.
    pub name: String,
    /// The file or directory. The path is relative if the process passed it so.
    pub path: PathBuf,
}

/// The effect of a [`Call`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Reads the metadata of a file.
    Status,
    /// Opens or reads a file or directory.
    Read,
    /// Changes a file or directory.
    Change,
    /// Syncs the file or directory with this inode.
    Sync(u64),
}

/// The fate of a [`Call`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The process makes the call.
    Run,
    /// The call has no effect, and fails with this `errno`.
    Fail(u8),
    /// The process is killed before the call.
    Kill,
}

/// The end of a process.
#[derive(Debug)]
pub struct Ended {
    /// The exit code or signal.
    pub status: ExitStatus,
    /// Standard output and standard error.
    pub output: String,
}

impl Tracer {
    /// Compiles the library.
    pub fn compile() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let preloaded = c::compile_preload(directory.path(), "trace", include_str!("trace.c"));
        Self { preloaded, _directory: directory }
    }

    /// Runs `command` in the directory `root`. `decide` gets each call below `root`, while the calling thread waits.
    pub fn run(&self, mut command: Command, root: &Path, mut decide: impl FnMut(&Call) -> Verdict) -> Ended {
        let root = fs::canonicalize(root).unwrap();
        let (socket, of_child) = UnixStream::pair().unwrap();
        socket.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
        let mut output = tempfile::tempfile().unwrap();
        command.current_dir(&root).env("LD_PRELOAD", &self.preloaded).stdin(OwnedFd::from(of_child));
        command.stdout(output.try_clone().unwrap()).stderr(output.try_clone().unwrap());
        let mut child = command.spawn().unwrap();
        drop(command);
        // If the process exits while a thread waits for its reply, the connection is reset.
        for line in BufReader::new(&socket).lines().map_while(Result::ok) {
            let call = Call::parse(&line);
            let is_below = call.path.is_relative() || call.path.starts_with(&root);
            let errno = match if is_below { decide(&call) } else { Verdict::Run } {
                Verdict::Run => 0,
                Verdict::Fail(errno) => errno,
                Verdict::Kill => break,
            };
            let _may_have_exited = (&socket).write_all(&[errno]);
        }
        // This also ends a process that hangs. One that has closed the socket by its exit keeps its status.
        child.kill().unwrap();
        Ended { status: child.wait().unwrap(), output: read_all(&mut output) }
    }
}

impl Call {
    fn parse(line: &str) -> Self {
        let [kind, inode, name, path] = line.splitn(4, ' ').collect::<Vec<_>>().try_into().unwrap();
        let kind = match kind {
            "status" => Kind::Status,
            "read" => Kind::Read,
            "change" => Kind::Change,
            "sync" => Kind::Sync(inode.parse().unwrap()),
            _ => panic!("unknown call: {line}"),
        };
        Self { kind, name: name.to_owned(), path: path.into() }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.name, self.path.display())
    }
}

fn read_all(file: &mut File) -> String {
    let mut bytes = Vec::new();
    file.rewind().and_then(|()| file.read_to_end(&mut bytes)).unwrap();
    String::from_utf8_lossy(&bytes).into_owned()
}
