//! A [`Machine`] whose kernel runs in another process.

use std::fmt;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command as Program, Stdio};

use samestep_noun::{CueError, CueLimits, Noun};

use crate::ipc::message::MessageError;
use crate::ipc::newt::{Decoder, FrameError, write_frame};
use crate::ipc::serf::{Command, PROTOCOL, Reply};
use crate::machine::{FailureKind, Machine, Reclaim};
use crate::rock::{self, RockError};

/// Describes how to start a serf, the process of Vere 3.x that runs the kernel.
///
/// The command line is that of Vere: `PROGRAM serf PIER KEY WAG HAP LOOM EVE EPH TOSS PER`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SerfProcess {
    /// The program to start: Vere 3.x, or another program with version 1 of the protocol between king and serf.
    pub program: PathBuf,
    /// A directory for the serf's own state. The directory must not be the pier whose log is replayed. In its
    /// subdirectory `.urb`, this process and the serf exchange rocks, which are then removed.
    pub folder: PathBuf,
    /// Memory of the serf: 2 to the power of this number, in bytes. Range: 20 to 34. Default: 31, which is 2 GiB.
    pub loom_bits: u32,
    /// Maximum size of a frame from the serf, in bytes. Default: 256 MiB.
    pub frame_bytes_max: u32,
}

impl SerfProcess {
    /// Creates the description of a serf with the default limits.
    pub fn new(program: impl Into<PathBuf>, folder: impl Into<PathBuf>) -> Self {
        Self { program: program.into(), folder: folder.into(), loom_bits: 31, frame_bytes_max: 1 << 28 }
    }

    /// Sets the memory of the serf to 2 to the power of `bits`, in bytes. Range: 20 to 34. Default: 31, which is 2 GiB.
    #[must_use]
    pub fn loom_bits(mut self, bits: u32) -> Self {
        self.loom_bits = bits;
        self
    }

    /// Sets the maximum size of a frame from the serf, in bytes. Default: 256 MiB.
    #[must_use]
    pub fn frame_bytes_max(mut self, bytes: u32) -> Self {
        self.frame_bytes_max = bytes;
        self
    }

    /// Starts the process from rock `rock`, or from its own state if `rock` is 0.
    fn start(&self, rock: u64) -> Result<Running, ClientError> {
        let mut program = Program::new(&self.program);
        program.arg("serf").arg(&self.folder).args(["0:0:0:0", "0", "0"]);
        program.args([self.loom_bits.to_string(), rock.to_string()]).args(["0", "0", "0"]);
        // Standard error is inherited, for text. Frames use only the pipes.
        let spawned = program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child =
            spawned.map_err(|source| ClientError::Start { program: self.program.clone(), source })?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (stdin, stdout) = pipes.expect("a child with piped input and output must have both pipes");
        let decoder = Decoder::new(self.frame_bytes_max);
        let mut running = Running {
            child,
            stdin: Some(stdin),
            stdout: Some(stdout),
            decoder,
            event: 0,
            mug: 0,
            limit: self.frame_bytes_max,
        };
        match running.reply(&mut |_| {})? {
            Reply::Ripe { protocol: PROTOCOL, event, mug, .. } => {
                (running.event, running.mug) = (event, mug);
                Ok(running)
            }
            Reply::Ripe { protocol, .. } => Err(ClientError::Protocol { found: protocol }),
            reply => Err(unexpected("the start", &reply)),
        }
    }
}

/// A text that the serf sends for the user. It is not the reply to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Slog {
    /// The priority of the text. Usually 0.
    pub priority: u64,
    /// The text, as a cord (an atom with the bytes of the text) or a tank (Hoon's tree of texts and line breaks).
    pub text: Noun,
}

/// A [`Machine`] whose kernel runs in another process: a serf of Vere 3.x, or of another program with the same
/// protocol.
///
/// Snapshots are rocks, which the serf writes to its directory. To restore one, the machine starts the serf again. It
/// cannot undo an event, so [`Machine::revert`] returns `false`.
pub struct SerfMachine {
    process: SerfProcess,
    running: Running,
    slog: Box<dyn FnMut(Slog)>,
}

impl SerfMachine {
    /// Starts the serf's process and waits until it is ready, which it reports with `%ripe`.
    ///
    /// # Errors
    ///
    /// [`ClientError`].
    pub fn start(process: SerfProcess) -> Result<Self, ClientError> {
        let running = process.start(0)?;
        Ok(Self { process, running, slog: Box::new(|_| {}) })
    }

    /// Sets the callback for texts that the serf sends for the user. Default: they are dropped.
    pub fn with_slog(mut self, slog: impl FnMut(Slog) + 'static) -> Self {
        self.slog = Box::new(slog);
        self
    }

    /// The last event that the serf's state includes.
    pub fn event(&self) -> u64 {
        self.running.event
    }

    fn play(&mut self, event: u64, list: Vec<Noun>) -> Result<(), ClientError> {
        let end = event + list.len() as u64 - 1;
        match self.ask(&Command::Play { event, list })? {
            Reply::PlayDone { mug } => {
                (self.running.event, self.running.mug) = (end, mug);
                Ok(())
            }
            Reply::PlayBail { event, mug, goof } => {
                (self.running.event, self.running.mug) = (event, mug);
                let mote = goof.as_pair().and_then(|(mote, _)| mote.to_cord()).unwrap_or_default();
                Err(ClientError::Bail { event, mote, goof: goof.to_string() })
            }
            reply => Err(unexpected("%play", &reply)),
        }
    }

    fn cue(&self, payload: &[u8]) -> Result<Noun, ClientError> {
        let limits = self.running.cue_limits();
        Noun::cue_within(payload, &limits).map_err(|source| ClientError::Payload { source })
    }

    /// Removes a rock that this process or the serf has read. Otherwise, each saved state would stay on the disk.
    fn remove_rock(&self, event: u64) {
        // A rock that stays does no harm, except for the space.
        let _removed = fs::remove_file(rock::path(&self.process.folder, event));
    }

    fn ask_live(&mut self, command: &Command) -> Result<(), ClientError> {
        match self.ask(command)? {
            Reply::Live => Ok(()),
            reply => Err(unexpected("%live", &reply)),
        }
    }

    fn ask(&mut self, command: &Command) -> Result<Reply, ClientError> {
        let stdin = self.running.stdin.as_mut().ok_or(ClientError::Ended)?;
        write_frame(stdin, &command.to_noun().jam())?;
        self.running.reply(&mut self.slog)
    }
}

impl Machine for SerfMachine {
    type Error = ClientError;

    fn boot(&mut self, payloads: &[Vec<u8>]) -> Result<(), ClientError> {
        if self.running.event != 0 {
            return Err(ClientError::NotNew { event: self.running.event });
        }
        let list = payloads.iter().map(|payload| self.cue(payload)).collect::<Result<Vec<_>, _>>()?;
        if list.is_empty() { Ok(()) } else { self.play(1, list) }
    }

    fn poke(&mut self, number: u64, payload: &[u8]) -> Result<(), ClientError> {
        let event = self.cue(payload)?;
        self.play(number, vec![event])
    }

    fn mug(&mut self) -> u32 {
        self.running.mug
    }

    fn snapshot(&mut self) -> Result<Vec<u8>, ClientError> {
        let event = self.running.event;
        self.ask_live(&Command::Cram { event })?;
        let state = rock::read(&self.process.folder, event)?;
        self.remove_rock(event);
        Ok(state)
    }

    fn restore(&mut self, number: u64, state: &[u8]) -> Result<(), ClientError> {
        rock::write(&self.process.folder, number, state)?;
        self.running.end();
        let started = self.process.start(number);
        self.remove_rock(number);
        self.running = started?;
        let found = self.running.event;
        if found == number { Ok(()) } else { Err(ClientError::WrongEvent { expected: number, found }) }
    }

    fn reclaim(&mut self, how: Reclaim) -> Result<(), ClientError> {
        self.ask_live(match how {
            Reclaim::Pack => &Command::Pack,
            Reclaim::Meld => &Command::Meld,
        })
    }

    fn failure_kind(error: &ClientError) -> FailureKind {
        match error {
            ClientError::Bail { mote, .. } => match mote.as_str() {
                "meme" => FailureKind::Memory,
                "intr" => FailureKind::Interrupt,
                "alrm" => FailureKind::Deadline,
                _ => FailureKind::Crash,
            },
            ClientError::Payload { .. } => FailureKind::Unreadable,
            _ => FailureKind::Lost,
        }
    }
}

impl fmt::Debug for SerfMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SerfMachine").field("process", &self.process).finish_non_exhaustive()
    }
}

/// The process of a serf, and its state.
struct Running {
    child: Child,
    /// `None` after the exit command was sent.
    stdin: Option<ChildStdin>,
    /// `None` after the exit command was sent.
    stdout: Option<ChildStdout>,
    decoder: Decoder,
    event: u64,
    mug: u32,
    limit: u32,
}

impl Running {
    /// A noun may take a hundred times the memory of the largest frame. The events that boot a ship can need more than
    /// the default limit.
    fn cue_limits(&self) -> CueLimits {
        let bytes = (self.limit as usize).saturating_mul(100);
        CueLimits::new(bytes.max(CueLimits::default().memory_bytes_max))
    }

    /// The next reply. Slogs before it go to `slog`.
    fn reply(&mut self, slog: &mut dyn FnMut(Slog)) -> Result<Reply, ClientError> {
        loop {
            let stdout = self.stdout.as_mut().ok_or(ClientError::Ended)?;
            let jam = self.decoder.read_frame(stdout)?.ok_or(ClientError::Ended)?;
            let noun = Noun::cue_within(&jam, &self.cue_limits()).map_err(MessageError::from)?;
            match Reply::from_noun(&noun)? {
                Reply::Slog { priority, tank } => slog(Slog { priority, text: tank }),
                Reply::Flog { cord } => slog(Slog { priority: 0, text: cord }),
                reply => return Ok(reply),
            }
        }
    }

    /// Asks the process to exit and waits for it. It may have ended already, so a failed write is ignored.
    fn end(&mut self) {
        if let Some(mut stdin) = self.stdin.take() {
            let _sent = write_frame(&mut stdin, &Command::Exit { code: 0 }.to_noun().jam());
            drop(stdin);
            // After an error of the stream, the process may wait until the rest of its output is read.
            self.stdout = None;
            let _ended = self.child.wait();
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.end();
    }
}

fn unexpected(asked: &'static str, reply: &Reply) -> ClientError {
    let noun = reply.to_noun();
    let kind = noun.as_pair().and_then(|(tag, _)| tag.to_cord()).unwrap_or_default();
    ClientError::Unexpected { asked, found: kind }
}

/// Why a call of a [`SerfMachine`] failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The program cannot be started.
    #[error("the serf program {} cannot be started; check that it exists and is executable", program.display())]
    Start {
        /// The program.
        program: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The program has another version of the protocol. Vere 4.x, for example, replays its own log, and this crate
    /// cannot drive it.
    #[error("the serf speaks protocol {found}, which has no replay: use Vere 3.x, which speaks protocol 1")]
    Protocol {
        /// The version of the serf's protocol.
        found: u64,
    },
    /// The process of the serf ended.
    #[error("the serf's process ended without a reply: its messages on standard error may say why")]
    Ended,
    /// The stream from or to the serf is broken.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// A frame from the serf contains no valid message.
    #[error(transparent)]
    Message(#[from] MessageError),
    /// The serf sent a reply of the wrong kind for the command.
    #[error("the serf sent %{found} after {asked}, which is not the expected reply")]
    Unexpected {
        /// The command that was sent.
        asked: &'static str,
        /// The kind of reply.
        found: String,
    },
    /// An event failed. The serf keeps the state before the event.
    #[error("the serf failed to apply event {}, with the code %{mote}: {goof}", event.saturating_add(1))]
    Bail {
        /// The last event that the state includes.
        event: u64,
        /// Vere's code for the kind of failure, such as `exit` for a crash or `meme` if memory ran out.
        mote: String,
        /// The kind and the trace of the failure, as the text of a noun. A long text is truncated.
        goof: String,
    },
    /// The payload of an event is not a valid jam, which is Urbit's encoding of a noun.
    #[error("the event is not a valid noun")]
    Payload {
        /// The problem with the jam.
        source: CueError,
    },
    /// The serf already has a state, so it cannot boot.
    #[error(
        "the serf cannot boot, because its directory has the state after event {event}: use an empty directory"
    )]
    NotNew {
        /// The last event that the serf's state includes.
        event: u64,
    },
    /// The serf started, but without the state of the requested rock.
    #[error("the serf did not load the rock of event {expected}: its state is that after event {found}")]
    WrongEvent {
        /// The last event that the requested rock includes.
        expected: u64,
        /// The last event that the serf's state includes.
        found: u64,
    },
    /// A rock cannot be written or read.
    #[error(transparent)]
    Rock(#[from] RockError),
}
