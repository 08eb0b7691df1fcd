//! Processes for programs, from the test process's side.

use std::io::{self, IoSlice, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use samestep_provider_traits::simulator;

use crate::error::Unsupported;
use crate::linux::affinity::SharedProcessor;
use crate::linux::link::Link;
use crate::linux::patch::Table;
use crate::linux::sys::{
    CANNOT_MAP_CODE, REQUEST_BYTES, Request, SERVER_ARGUMENT, SERVER_VARIABLE, SUPPORTED, layout,
};
use crate::linux::wire::{Reply, Start, Turn};

/// Checks whether this machine can run programs on simulated nodes. To skip a test on machines that cannot, call this
/// function first, and return early if it fails.
///
/// # Errors
///
/// [`Unsupported`] with the reason in one line.
pub fn check_support() -> Result<(), Unsupported> {
    server().map(|_| ())
}

/// A process that runs a program. Dropping it kills the process, and returns when it is gone.
#[derive(Debug)]
pub(crate) struct Process {
    link: Link,
    id: i32,
    processor: SharedProcessor,
}

impl Process {
    pub(crate) fn start(start: &Start, table: Option<&Table>) -> io::Result<Self> {
        let (link, theirs) = Link::pair()?;
        let server =
            server().map_err(|unsupported| io::Error::new(io::ErrorKind::Unsupported, unsupported))?;
        let descriptors: Vec<_> =
            theirs.iter().map(AsFd::as_fd).chain(table.map(|it| it.file.as_fd())).collect();
        let id = request(server, Request::Start, &descriptors)?;
        if id <= 0 {
            return Err(io::Error::from_raw_os_error(-id));
        }
        drop(theirs);
        let mut process = Self { link, id, processor: SharedProcessor::new() };
        process.processor.take(id);
        process.link.send(start)?;
        Ok(process)
    }

    /// Blocks the thread until the program has nothing more to do at this time.
    pub(crate) fn receive(&mut self) -> io::Result<Turn> {
        self.link.receive()
    }

    pub(crate) fn send(&mut self, reply: &Reply) -> io::Result<()> {
        self.link.send(reply)
    }

    /// Kills the process, and returns how it ended if it did so before.
    pub(crate) fn kill(&mut self) -> io::Result<ExitStatus> {
        let status = request(server().map_err(io::Error::other)?, Request::Kill(self.id), &[])?;
        self.id = 0;
        Ok(ExitStatus::from_raw(status))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.id != 0
            && let Ok(server) = server()
        {
            // If the server is gone, so are its processes.
            let _gone = request(server, Request::Kill(self.id), &[]);
        }
    }
}

/// Starts the server at the first call.
fn server() -> Result<&'static Mutex<UnixStream>, Unsupported> {
    static SERVER: OnceLock<Result<Mutex<UnixStream>, Unsupported>> = OnceLock::new();
    let start = || match start_server() {
        Ok((control, SUPPORTED)) => Ok(Mutex::new(control)),
        Ok((_, CANNOT_MAP_CODE)) => Err("allow the test to map a memory file as code".to_owned()),
        Ok(_) => Err("use Linux 5.11 or newer, with syscall user dispatch".to_owned()),
        Err(error) => Err(format!("the test binary could not start itself a second time: {error}")),
    };
    SERVER.get_or_init(|| start().map_err(|reason| Unsupported { reason })).as_ref().map_err(Clone::clone)
}

fn start_server() -> io::Result<(UnixStream, u8)> {
    // Each running program takes two descriptors, and the usual soft limit is only 1,024.
    let limit = getrlimit(Resource::Nofile);
    let doubled = limit.current.map(|soft| soft.saturating_mul(2).min(limit.maximum.unwrap_or(soft)));
    let _raised = setrlimit(Resource::Nofile, Rlimit { current: doubled, ..limit });
    let (mut ours, theirs) = UnixStream::pair()?;
    let server = Command::new("/proc/self/exe")
        .arg(SERVER_ARGUMENT)
        .env(SERVER_VARIABLE, "1")
        .stdin(Stdio::from(OwnedFd::from(theirs)))
        .stdout(Table::own(layout())?.file.try_clone()?)
        .spawn()?;
    // Not waited for: it ends after this process, when its socket closes.
    drop(server);
    let mut answer = [0];
    ours.read_exact(&mut answer)?;
    Ok((ours, answer[0]))
}

fn request(server: &Mutex<UnixStream>, request: Request, descriptors: &[BorrowedFd<'_>]) -> io::Result<i32> {
    let mut server = server.lock().unwrap_or_else(PoisonError::into_inner);
    let message = request.encode();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() {
        ancillary.push(SendAncillaryMessage::ScmRights(descriptors));
    }
    let sent = sendmsg(&*server, &[IoSlice::new(&message)], &mut ancillary, SendFlags::NOSIGNAL)?;
    if sent < REQUEST_BYTES {
        server.write_all(&message[sent..])?;
    }
    let mut reply = [0; 4];
    server.read_exact(&mut reply)?;
    let mut cpu_micros = [0; 8];
    server.read_exact(&mut cpu_micros)?;
    if let Some(simulator) = simulator::current() {
        simulator.add_cpu_time(Duration::from_micros(u64::from_le_bytes(cpu_micros)));
    }
    Ok(i32::from_le_bytes(reply))
}
