//! Processes for programs, from the test process's side.

use std::cell::{Cell, RefCell};
use std::io::{self, BufRead, BufReader, IoSlice, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::rc::{Rc, Weak};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use samestep_provider_traits::simulator;

use crate::error::Unsupported;
use crate::linux::affinity::SharedProcessor;
use crate::linux::counters::Counters;
use crate::linux::link::Link;
use crate::linux::patch::Table;
use crate::linux::sys::{
    REQUEST_BYTES, Request, SERVER_ARGUMENT, SERVER_VARIABLE, add_to_own_llvm_counters, check_dispatch,
    is_own_binary_instrumented, layout,
};
use crate::linux::usage;
use crate::linux::wire::{Code, Reply, SnapshotRequest, Start, Turn};

/// Checks whether this machine can run programs on simulated nodes. To skip a test on machines that cannot, call this
/// function first, and return early if it fails.
///
/// # Errors
///
/// [`Unsupported`] with the reason in one line.
pub fn check_support() -> Result<(), Unsupported> {
    with_server(|_| ())
}

/// A process that runs a program. Dropping it kills the process, and returns when it is gone.
#[derive(Debug)]
pub(crate) struct Process(Rc<Handle>);

#[derive(Debug)]
struct Handle {
    link: RefCell<Link>,
    /// 0 once it is killed.
    id: Cell<i32>,
    /// Number of its snapshots.
    snapshots: Cell<usize>,
    /// The children that hold those snapshots.
    keepers: RefCell<Vec<i32>>,
    /// `false` in a branch, if the process belongs to the snapshot. The next restore then needs it.
    is_own: Cell<bool>,
    processor: SharedProcessor,
    /// `None` for a function of a binary that is not instrumented.
    counters: Option<Counters>,
}

thread_local! {
    static PROCESSES: RefCell<Vec<Weak<Handle>>> = const { RefCell::new(Vec::new()) };
}

/// `None` until its first use.
static SERVER: Mutex<Option<Result<UnixStream, Unsupported>>> = Mutex::new(None);

impl Process {
    pub(crate) fn start(start: &Start, table: Option<&Table>, is_of_server: bool) -> io::Result<Self> {
        let may_count = matches!(start.code, Code::Executable { .. }) || is_own_binary_instrumented();
        let counters = may_count.then(|| Counters::new(is_of_server)).transpose()?;
        let (link, theirs) = Link::pair()?;
        let files = counters.iter().map(|it| &it.file).chain(table.map(|it| &it.file));
        let descriptors: Vec<_> = theirs.iter().map(AsFd::as_fd).chain(files.map(AsFd::as_fd)).collect();
        let id = request(Request::Start, &descriptors).or_else(|_| request(Request::Start, &descriptors))?;
        if id <= 0 {
            return Err(io::Error::from_raw_os_error(-id));
        }
        drop(theirs);
        let handle = Rc::new(Handle {
            link: link.into(),
            id: id.into(),
            snapshots: Cell::new(0),
            keepers: RefCell::default(),
            is_own: Cell::new(true),
            processor: SharedProcessor::new(),
            counters,
        });
        PROCESSES.with_borrow_mut(|all| {
            all.retain(|other| other.strong_count() > 0);
            all.push(Rc::downgrade(&handle));
        });
        handle.processor.take(id);
        handle.link.borrow_mut().send(start)?;
        Ok(Self(handle))
    }

    /// Blocks the thread until the program has nothing more to do at this time.
    pub(crate) fn receive(&mut self) -> io::Result<Turn> {
        self.0.link.borrow_mut().receive()
    }

    /// See [`Link::receive_while`].
    pub(crate) fn receive_while(&self, goes_on: impl FnMut() -> bool) -> io::Result<Turn> {
        self.0.link.borrow_mut().receive_while(goes_on)
    }

    /// The ids of the host's processes that run executables of this node.
    pub(crate) fn hosts(&self) -> Vec<i32> {
        let mut ids = usage::children(self.0.id.get());
        ids.retain(|id| !self.0.keepers.borrow().contains(id));
        ids
    }

    pub(crate) fn send(&mut self, reply: &Reply) -> io::Result<()> {
        self.0.link.borrow_mut().send(reply)
    }

    /// Kills the process, and returns how it ended if it did so before.
    pub(crate) fn kill(&mut self) -> io::Result<ExitStatus> {
        request(Request::Kill(self.0.id.take()), &[]).map(ExitStatus::from_raw)
    }
}

impl Handle {
    /// The process waits for a reply whenever no task is in one of its turns.
    fn ask(&self, request: SnapshotRequest) -> Result<(), String> {
        let link = &mut *self.link.borrow_mut();
        let answer = link.send(&Reply::Snapshot(request)).and_then(|()| link.receive());
        answer.unwrap_or_else(|error| Err(format!("a process of a node has died: {error}")))
    }

    fn kill_if_own(&self) {
        if self.is_own.get() && self.id.get() != 0 {
            // If the server is gone, so are its processes.
            let _gone = request(Request::Kill(self.id.take()), &[]);
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.kill_if_own();
        if let Some(counters) = &self.counters {
            counters.collect(add_to_own_llvm_counters);
        }
    }
}

/// Adds a snapshot to each process of this thread.
pub(super) fn save_all() -> Result<(), String> {
    all().iter().try_for_each(|process| {
        // Each branch inherits the counts so far with the memory of this process.
        if let Some(counters) = &process.counters {
            counters.collect(add_to_own_llvm_counters);
            counters.clear();
        }
        process.snapshots.update(|count| count + 1);
        process.keepers.replace(usage::children(process.id.get()));
        process.ask(SnapshotRequest::Save)
    })
}

/// Returns each process to its latest snapshot. Returns whether all have succeeded.
pub(super) fn restore_all(processor: Option<usize>) -> bool {
    let request =
        |process: &Handle| SnapshotRequest::Restore { index: process.snapshots.get() - 1, processor };
    all().iter().all(|process| {
        let is_restored = process.ask(request(process)).is_ok();
        process.counters.iter().for_each(Counters::clear);
        is_restored
    })
}

/// Leaves the processes so far to the parent of this fork.
pub(super) fn disown_all() {
    for process in all() {
        process.is_own.set(false);
    }
}

pub(super) fn kill_own() {
    for process in all() {
        process.kill_if_own();
    }
}

fn all() -> Vec<Rc<Handle>> {
    PROCESSES.with_borrow(|all| all.iter().filter_map(Weak::upgrade).collect())
}

pub(super) fn has_server() -> bool {
    server().is_some()
}

/// Leaves the server to the parent of this fork.
pub(super) fn forget_server() {
    *server() = None;
}

fn server() -> MutexGuard<'static, Option<Result<UnixStream, Unsupported>>> {
    SERVER.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts the server at the first call.
fn with_server<T>(body: impl FnOnce(&mut UnixStream) -> T) -> Result<T, Unsupported> {
    let start = || {
        // An emulator may not be able to start the server at all.
        check_dispatch()?;
        match start_server() {
            Ok((control, reason)) if reason.is_empty() => Ok(control),
            Ok((_, reason)) => Err(reason),
            Err(error) => Err(format!("the test binary could not start itself a second time: {error}")),
        }
    };
    let mut server = server();
    let started = server.get_or_insert_with(|| start().map_err(|reason| Unsupported { reason }));
    started.as_mut().map(body).map_err(|unsupported| unsupported.clone())
}

/// Returns the control socket, and the first line of the server.
fn start_server() -> io::Result<(UnixStream, String)> {
    // Each running program takes up to three descriptors, and the usual soft limit is only 1,024.
    let limit = getrlimit(Resource::Nofile);
    let tripled = limit.current.map(|soft| soft.saturating_mul(3).min(limit.maximum.unwrap_or(soft)));
    let _raised = setrlimit(Resource::Nofile, Rlimit { current: tripled, ..limit });
    let (ours, theirs) = UnixStream::pair()?;
    let server = Command::new("/proc/self/exe")
        .arg(SERVER_ARGUMENT)
        .env(SERVER_VARIABLE, "1")
        .stdin(Stdio::from(OwnedFd::from(theirs)))
        .stdout(Table::own(layout())?.file.try_clone()?)
        .spawn()?;
    // Not waited for: it ends after this process, when its socket closes.
    drop(server);
    // The buffer takes no later message, because the server then waits for a request.
    let line = BufReader::new(&ours).lines().next().ok_or(io::ErrorKind::UnexpectedEof)??;
    Ok((ours, line))
}

fn request(request: Request, descriptors: &[BorrowedFd<'_>]) -> io::Result<i32> {
    with_server(|server| exchange(server, request, descriptors))
        .map_err(|unsupported| io::Error::new(io::ErrorKind::Unsupported, unsupported))?
        // The host has killed the server. The next program gets a new one.
        .inspect_err(|_| forget_server())
}

fn exchange(server: &mut UnixStream, request: Request, descriptors: &[BorrowedFd<'_>]) -> io::Result<i32> {
    let message = request.encode();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(4))];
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
