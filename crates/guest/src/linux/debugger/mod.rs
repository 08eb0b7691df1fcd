//! Serves gdb's remote protocol for the program of one node, through all its boots.
//!
//! gdb sees one process with one thread: the one that runs. A breakpoint is an offset in a file, so it applies to each
//! process that maps the file. gdb can only read, and no simulated time passes during a stop.
//!
//! ptrace(2) would need a permission that many machines refuse. It would also take the kernel's own single steps for
//! the debugger's, and lose the program at each crash.

mod connection;
mod target;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::linux::launcher::Process;
use crate::linux::wire::{DebuggerCommand, Pace, Reply, Step, Stop, StopCause, Turn, Watch};
use connection::{Connection, PACKET_BYTES_MAX, hex, pair, part};
use target::Libraries;

/// The remote target of one gdb.
#[derive(Debug)]
pub struct Debugger(Mutex<Server>);

#[derive(Debug)]
struct Server {
    connection: Connection,
    /// The monotonic time of the first stop.
    start: Duration,
    /// Whether gdb has seen the first stop.
    is_attached: bool,
    is_stepping: bool,
    /// The list that gdb has, or is about to read.
    libraries: Libraries,
    /// The files in which gdb has had the chance to set its current breakpoints.
    known_files: BTreeSet<Vec<u8>>,
    /// Each is a file, and an offset in it.
    breakpoints: BTreeSet<(Vec<u8>, u64)>,
}

/// A process that waits for the debugger.
struct Stopped<'a> {
    stop: &'a Stop,
    process: &'a mut Process,
}

impl Debugger {
    /// gdb writes to `input` and reads `output`. The program first stops when it runs at or after the time `start`.
    pub fn new(input: File, output: File, start: Duration) -> Self {
        Self(Mutex::new(Server {
            connection: Connection::new(input, output),
            start,
            is_attached: false,
            is_stepping: false,
            libraries: Libraries::new(),
            known_files: BTreeSet::new(),
            breakpoints: BTreeSet::new(),
        }))
    }

    /// Shows `text` in gdb, and ends its session with an exit code. Returns `false` if the program has never stopped.
    pub fn finish(&self, text: &str, code: u8) -> bool {
        let server = &mut *self.server();
        if server.is_attached {
            let connection = &mut server.connection;
            let _has_quit = connection.print(text).and_then(|()| connection.send(format!("W{code:02x}")));
        }
        server.is_attached
    }

    /// Returns when the process may continue. Fails if gdb has quit.
    pub(crate) fn handle(&self, stop: &Stop, process: &mut Process) -> io::Result<Reply> {
        let server = &mut *self.server();
        let pace = server.handle(&mut Stopped { stop, process })?;
        server.known_files.extend(stop.code.iter().map(|code| code.path.clone()));
        let watch = Watch {
            breakpoints: server.breakpoints.iter().cloned().collect(),
            known_files: server.known_files.iter().cloned().collect(),
            poll_time: if server.is_attached { stop.time + POLL_INTERVAL } else { server.start },
        };
        Ok(Reply::Debugger(DebuggerCommand::Resume(watch, pace)))
    }

    fn server(&self) -> MutexGuard<'_, Server> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Server {
    fn handle(&mut self, stopped: &mut Stopped<'_>) -> io::Result<Pace> {
        let stop = stopped.stop;
        if !self.is_attached {
            if stop.time < self.start {
                return Ok(Pace::Unchanged);
            }
            self.is_attached = true;
            self.libraries = target::libraries(&stop.code);
            self.known_files.clear();
            return self.answer_until_resumed(stopped);
        }
        let (signal, reason) = match stop.cause {
            StopCause::Poll if self.connection.take_interrupt()? => (SIGINT, ""),
            StopCause::Poll if stop.is_stepping => return Ok(Pace::Unchanged),
            StopCause::Poll => {
                if stop.code.iter().any(|code| !self.known_files.contains(&code.path)) {
                    self.update_libraries(stopped)?;
                }
                return Ok(if self.is_stepping { Pace::Step } else { Pace::Unchanged });
            }
            StopCause::Breakpoint => (SIGTRAP, "swbreak:;"),
            StopCause::Step => (SIGTRAP, ""),
            StopCause::Crash(signal) => (target::signal_number(signal), ""),
            StopCause::Unwritable(errno) => {
                let error = io::Error::from_raw_os_error(errno);
                self.connection.print(&format!(
                    "cannot write a breakpoint through /proc/self/mem: {error}. Delete the breakpoints, and use `--at` \
                     and single steps\n"
                ))?;
                self.breakpoints.clear();
                (SIGINT, "")
            }
        };
        self.update_libraries(stopped)?;
        let pace = self.report(stopped, signal, reason)?;
        // gdb removes a breakpoint before it continues from there. It forgets those of a library that leaves the list.
        if stop.cause == StopCause::Breakpoint
            && let Some(forgotten) = stopped.locate(stop.instruction_pointer)
        {
            self.breakpoints.remove(&forgotten);
        }
        Ok(pace)
    }

    /// Gives gdb the libraries of the stopped process. gdb sets its breakpoints in them, and resumes by itself.
    fn update_libraries(&mut self, stopped: &mut Stopped<'_>) -> io::Result<()> {
        let new = target::libraries(&stopped.stop.code);
        // gdb 12 does not notice that a library has another address, unless one list lacks it.
        let kept = self.libraries.intersection(&new).cloned().collect();
        for list in [kept, new] {
            if list != self.libraries {
                self.libraries = list;
                self.report(stopped, SIGTRAP, "library:;")?;
            }
        }
        Ok(())
    }

    fn report(&mut self, stopped: &mut Stopped<'_>, signal: u8, reason: &str) -> io::Result<Pace> {
        self.connection.send(format!("T{signal:02x}thread:1;{reason}"))?;
        self.answer_until_resumed(stopped)
    }

    fn answer_until_resumed(&mut self, stopped: &mut Stopped<'_>) -> io::Result<Pace> {
        loop {
            let packet = self.connection.receive()?;
            match packet.as_bytes().first() {
                // A breakpoint with a false condition may come before each poll.
                Some(b'c' | b'C' | b's' | b'S') if self.connection.take_interrupt()? => {
                    self.connection.send(format!("T{SIGINT:02x}thread:1;"))?;
                    continue;
                }
                // The signal in `C` and `S` is that of a crash, which happens anyway.
                Some(letter @ (b'c' | b'C' | b's' | b'S')) => {
                    self.is_stepping = letter.eq_ignore_ascii_case(&b's');
                    return Ok(if self.is_stepping { Pace::Step } else { Pace::Continue });
                }
                Some(b'D') => return self.connection.send("OK").and(Err(ErrorKind::UnexpectedEof.into())),
                Some(b'k') => return Err(ErrorKind::UnexpectedEof.into()),
                _ => {}
            }
            let reply = self.answer(&packet, stopped).unwrap_or_else(|| "E01".into());
            self.connection.send(reply)?;
            self.connection.acknowledges &= packet != "QStartNoAckMode";
        }
    }

    /// `None` is an error. The reply to an unknown packet is empty.
    fn answer(&mut self, packet: &str, stopped: &mut Stopped<'_>) -> Option<Vec<u8>> {
        if let Some(range) = packet.strip_prefix("qXfer:features:read:target.xml:") {
            return part(target::DESCRIPTION, range);
        }
        if let Some(request) = packet.strip_prefix("qXfer:libraries-svr4:read:") {
            return part(&target::library_list(&self.libraries), request.rsplit(':').next()?);
        }
        let name = packet.split([':', ',']).next()?;
        let reply = match (name, packet.split_at_checked(1)?) {
            ("qSupported", _) => format!("PacketSize={PACKET_BYTES_MAX:x};{FEATURES}"),
            ("QStartNoAckMode", _) | (_, ("H" | "T", _)) => "OK".to_owned(),
            ("?", _) => format!("T{SIGTRAP:02x}thread:1;"),
            ("qAttached", _) => "0".to_owned(),
            ("qfThreadInfo", _) => {
                // gdb asks at each stop that its user sees. The user may then add a breakpoint in any file.
                self.known_files.clear();
                "m1".to_owned()
            }
            ("qsThreadInfo", _) => "l".to_owned(),
            ("qRcmd", _) => hex(stopped.describe().as_bytes()),
            ("g", _) => target::registers(stopped.stop),
            ("Z0", (_, rest)) => {
                self.breakpoints.insert(stopped.locate(pair(rest.get(2..)?)?.0)?);
                "OK".to_owned()
            }
            ("z0", (_, rest)) => {
                if let Some(breakpoint) = stopped.locate(pair(rest.get(2..)?)?.0) {
                    self.breakpoints.remove(&breakpoint);
                }
                "OK".to_owned()
            }
            (_, ("m", range)) => hex(&stopped.read(pair(range)?)?),
            // A write would change the run.
            (_, ("G" | "M" | "P" | "X", _)) => return None,
            _ => String::new(),
        };
        Some(reply.into())
    }
}

impl Stopped<'_> {
    /// The file and the offset of the code at an address.
    fn locate(&self, address: u64) -> Option<(Vec<u8>, u64)> {
        let code = self.stop.code.iter().find(|code| code.memory.contains(&address))?;
        Some((code.path.clone(), address.wrapping_sub(code.base)))
    }

    /// At least one byte.
    fn read(&mut self, (address, length): (u64, usize)) -> Option<Vec<u8>> {
        let length = length.min(PACKET_BYTES_MAX / 2);
        self.process.send(&Reply::Debugger(DebuggerCommand::Read { address, length })).ok()?;
        match self.process.receive() {
            Ok(Turn { step: Step::Memory(bytes), .. }) if !bytes.is_empty() => Some(bytes),
            _ => None,
        }
    }

    fn describe(&self) -> String {
        let Stop { time, process, process_name, thread, .. } = self.stop;
        let (seconds, name) = (time.as_secs_f64(), process_name.escape_debug());
        format!("[{seconds:.6}s: process {process} ({name}), thread {thread}]\n")
    }
}

const FEATURES: &str = "QStartNoAckMode+;swbreak+;qXfer:features:read+;qXfer:libraries-svr4:read+";
/// The simulated time after which a running program notices Ctrl-C.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const SIGINT: u8 = 2;
const SIGTRAP: u8 = 5;
