//! Runs a command to its end, collects its output, and kills the processes that it leaves.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use std::sync::Arc;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{
    Pid, Resource, Rlimit, Signal, WaitOptions, WaitStatus, getpid, getrlimit, setrlimit, wait,
};
use samestep_replay_traits::LaneError;

use crate::run::descendants::kill_descendants;
use crate::run::simulator::is_on_node;
use crate::run::worker::CommandError;

/// The result of a command.
#[derive(Debug)]
pub(super) struct Finished {
    /// The exit code or the signal, to follow "iteration 3".
    pub(super) end: String,
    pub(super) is_success: bool,
    pub(super) stdout: Vec<u8>,
    pub(super) stderr: Vec<u8>,
}

/// Runs `command`, and writes both of its streams to `log` as they arrive. The runner enforces the timeout.
///
/// Only a worker may call this function: it waits for all children of the process.
pub(super) fn execute(command: &mut Command, log: &mut File) -> Result<Finished, LaneError> {
    // A node has neither subreapers nor quotas. Its daemons end with it.
    if !is_on_node() {
        adopt_orphans(command)?;
        let limit = getrlimit(Resource::Fsize);
        let current = Some(limit.current.map_or(FILE_BYTES_MAX, |bytes| bytes.min(FILE_BYTES_MAX)));
        setrlimit(Resource::Fsize, Rlimit { current, ..limit })?;
        // Python ignores this signal, and a child inherits that. A handler gives the command the default action.
        signal_hook::flag::register(Signal::XFSZ.as_raw(), Arc::default())?;
    }
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().map_err(|error| {
        CommandError::Aborted(format!("could not start {}: {error}", command.get_program().display()))
    })?;
    let mut streams = [
        Stream::new("standard output", child.stdout.take().map(OwnedFd::from)),
        Stream::new("standard error", child.stderr.take().map(OwnedFd::from)),
    ];
    let status = collect(Pid::from_child(&child), &mut streams, log);
    // Without children there are no descendants, and the search through all processes is unnecessary.
    if !matches!(wait(WaitOptions::NOHANG), Err(Errno::CHILD)) {
        kill_descendants(getpid());
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
    }
    let status = status?;
    while read_ready(&mut streams, log, &Timespec::default())? {}

    // A shell reports the signal of its child as 128 plus its number.
    let too_large = Signal::XFSZ.as_raw();
    if status.terminating_signal() == Some(too_large) || status.exit_status() == Some(128 + too_large) {
        return Err(CommandError::Aborted(
            "wrote a file beyond the limit of 2 GiB and was killed".to_owned(),
        )
        .into());
    }
    let end = match status.exit_status() {
        Some(code) => format!("exited with {code}"),
        None => format!("was killed by signal {}", status.terminating_signal().unwrap_or_default()),
    };
    let [stdout, stderr] = streams.map(|stream| stream.bytes);
    Ok(Finished { end, is_success: status.exit_status() == Some(0), stdout, stderr })
}

/// Reads the streams until `child` exits. A daemon may keep them open for longer.
fn collect(child: Pid, streams: &mut [Stream; 2], log: &mut File) -> Result<WaitStatus, LaneError> {
    loop {
        let is_open = streams.iter().any(|stream| stream.pipe.is_some());
        match wait(if is_open { WaitOptions::NOHANG } else { WaitOptions::empty() }) {
            Ok(Some((pid, status))) if pid == child => return Ok(status),
            Ok(Some(_)) | Err(Errno::INTR) => {}
            Ok(None) => drop(read_ready(streams, log, &EXIT_POLL)?),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Reads once from each stream that becomes ready within `timeout`. Returns whether any did.
fn read_ready(streams: &mut [Stream; 2], log: &mut File, timeout: &Timespec) -> Result<bool, LaneError> {
    let pipes = streams.iter().filter_map(|stream| stream.pipe.as_ref());
    let mut polled: Vec<_> = pipes.map(|pipe| PollFd::new(pipe, PollFlags::IN)).collect();
    rustix::io::retry_on_intr(|| poll(&mut polled, Some(timeout)))?;
    let ready: Vec<bool> = polled.iter().map(|pipe| !pipe.revents().is_empty()).collect();
    for (stream, is_ready) in streams.iter_mut().filter(|stream| stream.pipe.is_some()).zip(&ready) {
        if *is_ready {
            stream.read(log)?;
        }
    }
    Ok(ready.contains(&true))
}

struct Stream {
    name: &'static str,
    /// `None` after its end.
    pipe: Option<File>,
    bytes: Vec<u8>,
}

impl Stream {
    fn new(name: &'static str, pipe: Option<OwnedFd>) -> Self {
        Self { name, pipe: pipe.map(File::from), bytes: Vec::new() }
    }

    fn read(&mut self, log: &mut File) -> Result<(), LaneError> {
        let mut buffer = [0; 16 * 1024];
        let count = self.pipe.as_mut().map_or(Ok(0), |pipe| pipe.read(&mut buffer))?;
        if count == 0 {
            self.pipe = None;
        }
        self.bytes.extend_from_slice(&buffer[..count]);
        log.write_all(&buffer[..count])?;
        if self.bytes.len() > STREAM_BYTES_MAX {
            let what = format!(
                "wrote more than 64 MiB to {} and was killed: write long output to a file, and compare that",
                self.name
            );
            return Err(CommandError::Aborted(what).into());
        }
        Ok(())
    }
}

/// Makes this process the parent of the command's daemons, so that they can be found.
#[cfg(target_os = "linux")]
fn adopt_orphans(command: &mut Command) -> io::Result<()> {
    use std::os::unix::process::CommandExt as _;

    rustix::process::set_child_subreaper(Some(getpid()))?;
    // If the check is killed, the reaper needs this process alive to find its descendants.
    rustix::process::set_parent_process_death_signal(None)?;
    // Scripts end their background jobs with `kill 0`, which must not reach the worker.
    command.process_group(0);
    Ok(())
}

/// The command stays in the worker's process group, which the runner kills.
#[cfg(not(target_os = "linux"))]
#[expect(clippy::unnecessary_wraps, reason = "this function can fail on Linux")]
fn adopt_orphans(_: &mut Command) -> io::Result<()> {
    Ok(())
}

const STREAM_BYTES_MAX: usize = 64 << 20;
const FILE_BYTES_MAX: u64 = 2 << 30;
/// The delay in noticing an exit while another process keeps the streams open.
const EXIT_POLL: Timespec = Timespec { tv_sec: 0, tv_nsec: 5_000_000 };
