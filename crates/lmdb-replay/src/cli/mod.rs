//! The command `samestep-lmdb`.
//!
//! Each command is a thin driver: it parses arguments, calls the library, and prints. The commands that only inspect a
//! pier never write, lock or create anything.

use std::fmt::{self, Write as _};
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::vere::maintain::{MaintainError, Refusal, refuse_unknown};
use crate::vere::{Access, Pier, PierError, Survey};
use samestep_lmdb_log::LogError;
use samestep_lmdb_log::WriteError;
use samestep_lmdb_log::lock::{LockError, ProcessIds};
use samestep_lmdb_log::{OpenError, ReadError};

mod copy;
mod events;
mod info;
mod interpreter;
mod lock;
mod maintain;
mod play;
mod preflight;
mod progress;
mod rock;
mod snapshots;
mod stats;
mod verify;
mod walk;

/// Runs the command with this process's arguments.
pub fn main() -> ExitCode {
    let args = match Args::try_parse() {
        Ok(args) => args,
        Err(error) => {
            let is_asked_for = !error.use_stderr();
            let _printed = error.print();
            return ExitCode::from(if is_asked_for { 0 } else { Outcome::Usage as u8 });
        }
    };
    let outcome = match args.command {
        Command::Info(args) => info::run(&args),
        Command::Epochs(args) => info::run_epochs(&args),
        Command::Verify(args) => verify::run(&args),
        Command::Show(args) => events::run_show(&args),
        Command::Dump(args) => events::run_dump(&args),
        Command::Stats(args) => stats::run(&args),
        Command::Roll(args) => maintain::run_roll(&args),
        Command::Chop(args) => maintain::run_chop(&args),
        Command::Migrate(args) => maintain::run_migrate(&args),
        Command::Salvage(args) => copy::run_salvage(&args),
        Command::Export(args) => copy::run_export(&args),
        Command::Import(args) => copy::run_import(&args),
        Command::Play(args) => play::run(&args),
        Command::Rock(args) => rock::run(&args),
        Command::Lock(args) => lock::run(&args),
    };
    match outcome {
        Ok(outcome) => ExitCode::from(outcome as u8),
        Err(Failed::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(failed) => {
            print_message(failed.chain());
            ExitCode::from(failed.outcome() as u8)
        }
    }
}

/// Inspects, checks, maintains and copies the event log of an Urbit pier.
#[derive(Debug, Parser)]
#[command(name = "samestep-lmdb", version, max_term_width = 100, after_help = EXIT_CODES)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

const EXIT_CODES: &str = "\
Exit codes:
  0  done; the log is sound
  1  the command line is wrong, or the command refused to run
  2  it found corruption, or a state that needs attention
  3  another process has the pier
  4  a replay failed or was stopped
  5  a disk operation failed

info, epochs, verify, show, dump, stats and lock change nothing in PIER and create no lock file. If another process \
has the pier, info, epochs and stats read it without a lock, and so does export --live. All other commands exit \
with 3. No command ends a process that it has not started.";

#[derive(Debug, Subcommand)]
enum Command {
    /// Shows the ship's identity, the first and last event, the live snapshot and the data file.
    ///
    /// If a data file cannot be read, its events are not counted. The exit code is then 2, or 5 after an error of the
    /// disk. Only the first and the last event of each file are read. To check all events, use `verify`.
    #[command(after_help = "Examples:\n  samestep-lmdb info zod\n  samestep-lmdb info --json zod | jq .last")]
    Info(info::Args),
    /// Lists the epochs, oldest first: events, bytes, versions and snapshots.
    ///
    /// If a data file cannot be read, the exit code is 2, or 5 after an error of the disk.
    #[command(
        after_help = "Examples:\n  samestep-lmdb epochs zod\n  samestep-lmdb epochs --json zod | jq '.epochs[].data.bytes'"
    )]
    Epochs(info::Args),
    /// Checks every page and every event, and prints each problem with its location, loss and remedy.
    #[command(
        after_help = "Examples:\n  samestep-lmdb verify zod && echo sound\n  samestep-lmdb verify zod --replay --serf ./urbit\n  samestep-lmdb verify --json zod | jq -r '.findings[].what'"
    )]
    Verify(verify::Args),
    /// Shows one event.
    #[command(after_help = "Examples:\n  samestep-lmdb show zod 717")]
    Show(events::ShowArgs),
    /// Prints events, one per line.
    #[command(
        after_help = "Examples:\n  samestep-lmdb dump zod --from 100 --to 120\n  samestep-lmdb dump --json zod | jq -r .jam_hex"
    )]
    Dump(events::DumpArgs),
    /// Counts events and bytes by wire and tag, largest first.
    #[command(
        after_help = "Examples:\n  samestep-lmdb stats zod\n  samestep-lmdb stats zod --depth 1 --top 5"
    )]
    Stats(stats::Args),
    /// Starts a new epoch after the last event, from the live snapshot.
    #[command(after_help = "Examples:\n  samestep-lmdb roll zod --dry-run\n  samestep-lmdb roll zod")]
    Roll(maintain::RollArgs),
    /// Removes old epochs, if the remaining ones are sound and can be replayed without them.
    #[command(
        after_help = "Examples:\n  samestep-lmdb chop zod --dry-run\n  samestep-lmdb roll zod && samestep-lmdb chop zod --keep 1"
    )]
    Chop(maintain::ChopArgs),
    /// Converts the flat log of Vere up to 2.12 into epochs, and then starts a new epoch, as `roll` does.
    ///
    /// It also finishes an interrupted conversion. If the log has epochs already, the command only starts a new one.
    #[command(
        after_help = "Examples:\n  samestep-lmdb migrate old-pier --dry-run\n  samestep-lmdb migrate old-pier"
    )]
    Migrate(maintain::RollArgs),
    /// Copies the readable events of a corrupt pier into a new one.
    ///
    /// The corrupt pier is not changed. Events keep their numbers. Events that cannot be read are reported, and are
    /// missing in the new log.
    #[command(after_help = "Examples:\n  samestep-lmdb salvage broken-zod zod; samestep-lmdb verify zod")]
    Salvage(copy::SalvageArgs),
    /// Copies a pier's log, snapshots and rocks as one consistent state, and checks every page of the copy.
    #[command(
        after_help = "Examples:\n  samestep-lmdb export zod /backup/zod-2031-05-01\n  samestep-lmdb export --live zod /backup/zod-live"
    )]
    Export(copy::ExportArgs),
    /// Creates a pier from an exported copy, after checking every page and event of the copy.
    #[command(after_help = "Examples:\n  samestep-lmdb import /backup/zod-2031-05-01 zod")]
    Import(copy::ImportArgs),
    /// Replays the log, and checks the mug of every event. A real ship needs --serf.
    ///
    /// It writes nothing into the pier. If an event crashes, the replay ends with its trace; the event is neither
    /// skipped nor replaced.
    #[command(
        after_help = "Examples:\n  samestep-lmdb play zod --full --serf ./urbit\n  samestep-lmdb play zod -n 717 --state zod-state --snap-at 10000\n  samestep-lmdb play zod --soft-mugs --json | jq .first_divergence"
    )]
    Play(play::Args),
    /// Lists and writes rocks: saved kernels that every release of Vere can load.
    #[command(after_help = "Examples:\n  samestep-lmdb rock list zod\n  samestep-lmdb rock save zod -n 1000")]
    Rock(rock::Args),
    /// Shows which process has the pier.
    #[command(after_help = "Examples:\n  samestep-lmdb lock zod || echo 'stop the ship first'")]
    Lock(lock::Args),
}

/// The result of a command. Its value is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Sound = 0,
    Usage = 1,
    Findings = 2,
    InUse = 3,
    Replay = 4,
    Disk = 5,
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
enum Failed {
    #[error("{0}")]
    Usage(String),
    #[error(transparent)]
    Pier(#[from] PierError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Maintain(#[from] MaintainError),
    #[error("a file of the pier cannot be read, or the output cannot be written")]
    Io(#[from] io::Error),
}

impl Failed {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Usage(_) => Outcome::Usage,
            Self::Pier(error) => of_pier(error),
            Self::Log(error) => of_log(error),
            Self::Maintain(error) => of_maintain(error),
            Self::Io(_) => Outcome::Disk,
        }
    }

    /// The message with its causes.
    fn chain(&self) -> String {
        let mut out = self.to_string();
        let mut cause = std::error::Error::source(self);
        while let Some(error) = cause {
            // Writing to a string cannot fail.
            let _grown = write!(out, ": {error}");
            cause = error.source();
        }
        out
    }
}

fn of_pier(error: &PierError) -> Outcome {
    match error {
        PierError::NoLog { .. } => Outcome::Usage,
        PierError::Lock(LockError::InUse { .. }) | PierError::EnvironmentInUse { .. } => Outcome::InUse,
        PierError::Open { source, .. } => of_open(source),
        PierError::Read { source, .. } => of_read(source),
        PierError::NoVersion { .. } => Outcome::Findings,
        PierError::Log(error) => of_log(error),
        PierError::Lock(_) | PierError::Io { .. } => Outcome::Disk,
    }
}

fn of_log(error: &LogError) -> Outcome {
    match error {
        LogError::List { .. } => Outcome::Disk,
        LogError::BeforeFirst { .. } => Outcome::Usage,
        LogError::Open { source, .. } => of_open(source),
        LogError::Read { source, .. } => of_read(source),
        _ => Outcome::Findings,
    }
}

fn of_open(error: &OpenError) -> Outcome {
    match error {
        // A missing file is corruption of the log, not an error of the disk.
        OpenError::Io(source) if source.kind() != io::ErrorKind::NotFound => Outcome::Disk,
        _ => Outcome::Findings,
    }
}

fn of_read(error: &ReadError) -> Outcome {
    match error {
        ReadError::Io { .. } => Outcome::Disk,
        ReadError::Changed => Outcome::InUse,
        _ => Outcome::Findings,
    }
}

fn of_maintain(error: &MaintainError) -> Outcome {
    match error {
        MaintainError::Refused(Refusal::Damaged { .. })
        | MaintainError::BadCopy { .. }
        | MaintainError::Write(
            WriteError::Open { .. }
            | WriteError::Damaged { .. }
            | WriteError::NoTable { .. }
            | WriteError::Unsupported { .. },
        ) => Outcome::Findings,
        MaintainError::Refused(_) => Outcome::Usage,
        MaintainError::Pier(error) => of_pier(error),
        MaintainError::Write(WriteError::InUse { .. }) => Outcome::InUse,
        MaintainError::Write(_) | MaintainError::Io { .. } => Outcome::Disk,
    }
}

/// Arguments of every command on a pier.
#[derive(Debug, clap::Args)]
struct PierArgs {
    /// The pier's directory, which contains .urb.
    pier: PathBuf,
    /// Print JSON instead of text.
    #[arg(long)]
    json: bool,
    /// Ignore the process id in .vere.lock. Use it if another program has reused the id of a stopped ship.
    ///
    /// A process that holds the record lock on the file is still respected.
    #[arg(long)]
    force: bool,
}

impl PierArgs {
    fn open(&self, access: Access) -> Result<Pier, Failed> {
        let ids = if self.force { ProcessIds::Ignore } else { ProcessIds::Honour };
        let pier = Pier::open(&self.pier, access, ids)?;
        if let Some(stale) = pier.stale_lock() {
            print_message(format_args!("ignored .vere.lock, which is stale: {stale}"));
        }
        Ok(pier)
    }
}

impl PierArgs {
    /// Opens the pier for a command that only inspects it. If another process has the pier, opens it without a lock.
    fn open_for_inspection(&self) -> Result<Pier, Failed> {
        let pier = match self.open(Access::Read) {
            Err(failed) if failed.outcome() == Outcome::InUse => {
                print_message(format_args!("the pier is read without a lock: {}", failed.chain()));
                Pier::open_unlocked(&self.pier)?
            }
            opened => opened?,
        };
        warn_if_newer(&pier);
        Ok(pier)
    }
}

/// Prints a message if the log or an epoch has a newer version than this release supports.
fn warn_if_newer(pier: &Pier) {
    if let Err(MaintainError::Refused(newer)) = refuse_unknown(&pier.log_dir()) {
        print_message(format_args!("{newer}; the values are read as stored, and may be incomplete"));
    }
}

/// Surveys a pier. If a running ship changed it meanwhile, surveys it again.
fn survey_of(pier: &Pier) -> io::Result<Survey> {
    let is_whole =
        |survey: &Survey| survey.epochs.iter().all(|epoch| epoch.data.is_ok()) && survey.top.is_ok();
    for _ in 1..SURVEYS {
        let survey = Survey::of(pier)?;
        if pier.is_held() || is_whole(&survey) {
            return Ok(survey);
        }
    }
    Survey::of(pier)
}

/// Maximum number of surveys of a pier that changes.
const SURVEYS: usize = 20;

/// A progress bar over `len` events. Hidden unless standard error is a terminal.
fn progress_bar(len: u64) -> ProgressBar {
    let template = "{bar:40} event {pos}/{len} {per_sec} {eta}";
    let style = ProgressStyle::with_template(template).expect("the progress bar's template must be valid");
    let target =
        if io::stderr().is_terminal() { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    ProgressBar::with_draw_target(Some(len), target).with_style(style)
}

/// Formats a number with its noun, such as `1 epoch` or `2 epochs`.
fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Formats a size with a binary unit.
fn human_bytes(bytes: u64) -> String {
    indicatif::BinaryBytes(bytes).to_string()
}

/// Prints one JSON value, indented.
fn print_json(value: &serde_json::Value) -> Result<(), Failed> {
    writeln!(Output, "{value:#}")?;
    Ok(())
}

/// Stdout of a command whose work or exit code matters. If the reader has gone, as with `| head`, the output is lost,
/// and the command goes on.
#[derive(Debug)]
struct Output;

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match io::stdout().write(bytes) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(bytes.len()),
            written => written,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match io::stdout().flush() {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            flushed => flushed,
        }
    }
}

/// Prints a message to standard error. If that fails, because its reader has gone or a disk is full, the command goes
/// on.
fn print_message(message: impl fmt::Display) {
    let _printed = writeln!(io::stderr(), "samestep-lmdb: {message}");
}

/// Adds the path to an error of the operating system.
fn at<T>(path: &Path, outcome: io::Result<T>) -> Result<T, Failed> {
    outcome.map_err(|source| PierError::Io { path: path.to_owned(), source }.into())
}

/// Formats a path for JSON.
fn text_of(path: &Path) -> String {
    path.display().to_string()
}
