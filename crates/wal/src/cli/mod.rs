//! The command `samestep-wal`.
//!
//! Each command is a thin driver: it parses arguments, reads or opens the log, and prints. `inspect`, `verify`, `dump`
//! and `export` never write, lock or create anything in the log's directory.

use std::fmt::Write as _;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Parser, Subcommand};

use crate::blocking::read_only::{Opened, dry_open};
use crate::disk::read_only::ReadOnlyDisk;
use crate::error::OpenError;
use crate::op::{DiskError, FileName};
use crate::verify::Finding;

mod bench;
mod dump;
mod export;
mod inspect;
mod privacy;
mod repair;
mod survey;
mod verify;

use survey::{Survey, survey};

/// Runs the command `samestep-wal` with the arguments of this process.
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
        Command::Inspect(args) => inspect::run(&args),
        Command::Verify(args) => verify::run(&args),
        Command::Dump(args) => dump::run(&args),
        Command::Repair(args) => repair::run(&args),
        Command::Export(args) => export::run(&args),
        Command::Bench(args) => bench::run(&args),
    };
    match outcome {
        Ok(outcome) => ExitCode::from(outcome as u8),
        Err(Failed::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(failed) => {
            eprintln!("samestep-wal: {}", failed.chain());
            ExitCode::from(failed.outcome() as u8)
        }
    }
}

/// Inspects, verifies, repairs and copies write-ahead logs.
#[derive(Debug, Parser)]
#[command(name = "samestep-wal", version, max_term_width = 100, after_help = EXIT_CODES)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

const EXIT_CODES: &str = "\
Exit codes:
  0  success; the log is sound, or will be recovered by the next open
  1  wrong usage, or the command refused the request
  2  findings: corruption, or a file that needs attention
  3  another process has the log open, and the command needs exclusive access
  5  a disk operation failed

inspect, verify, dump and export change nothing in DIR: no byte, no lock file, no timestamp.";

#[derive(Debug, Subcommand)]
enum Command {
    /// Shows the segments, indices and states of a log, and the steps that recovery would take.
    #[command(
        after_help = "Examples:\n  samestep-wal inspect /var/lib/db/log\n  samestep-wal inspect --json log | jq .opening"
    )]
    Inspect(inspect::Args),
    /// Reads every byte, and reports each problem with its location, the loss and the remedy.
    #[command(
        after_help = "Examples:\n  samestep-wal verify /var/lib/db/log && echo sound\n  samestep-wal verify --json log | jq -r '.findings[].what'"
    )]
    Verify(verify::Args),
    /// Prints the records, one per line, even from a corrupt log.
    #[command(
        after_help = "Examples:\n  samestep-wal dump log --from 100 --to 120\n  samestep-wal dump log --kind state\n  samestep-wal dump --json log | jq -r .payload_hex"
    )]
    Dump(dump::Args),
    /// Removes the corrupt part of a log, after copying it to quarantine/.
    ///
    /// By default, it keeps the part before the first corruption. With --keep newest, it keeps the segments after the
    /// last corruption.
    ///
    /// Without --apply, it only shows its plan. It never drops more bytes than --loss-budget. It drops
    /// acknowledged records only with --accept-damage.
    #[command(
        after_help = "Examples:\n  samestep-wal repair log --loss-budget 0            shows what would be lost\n  samestep-wal repair log --loss-budget 4096 --apply\n  samestep-wal repair log --loss-budget 1000000 --accept-damage --apply\n  samestep-wal repair log --keep newest --loss-budget 1000000 --accept-damage --apply"
    )]
    Repair(repair::Args),
    /// Copies a log to a new directory, up to its durable end, even while the log is in use.
    #[command(
        after_help = "Examples:\n  samestep-wal export /var/lib/db/log /backup/log-2031-05-01\n  samestep-wal verify /backup/log-2031-05-01"
    )]
    Export(export::Args),
    /// Measures appends in a new directory, and compares them with plain writes of the same size.
    #[command(
        after_help = "Examples:\n  samestep-wal bench /mnt/disk/try --records 2000 --bytes 256\n  samestep-wal bench /mnt/disk/try --no-sync --records 1000000"
    )]
    Bench(bench::Args),
}

/// The result of a command. Its value is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Sound = 0,
    Usage = 1,
    Findings = 2,
    InUse = 3,
    Disk = 5,
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
enum Failed {
    #[error("{0}")]
    Refused(String),
    #[error("the log is open in another process: close it there first")]
    InUse,
    #[error("the log cannot be opened (run `samestep-wal verify` for details)")]
    Corrupt(#[source] OpenError),
    #[error("cannot access {}", path.display())]
    Path { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("cannot read or write a file, or print the output")]
    Io(#[from] io::Error),
}

impl Failed {
    /// The reason for which a call of an open log failed. If it was a disk operation, this names it.
    fn of_call(error: &dyn std::error::Error) -> Self {
        match error.source().and_then(|cause| cause.downcast_ref::<DiskError>()) {
            Some(cause) => Self::Disk(cause.clone()),
            None => Self::Refused(error.to_string()),
        }
    }

    fn outcome(&self) -> Outcome {
        match self {
            Self::Refused(_) => Outcome::Usage,
            Self::InUse => Outcome::InUse,
            Self::Corrupt(OpenError::Disk(_) | OpenError::NoSpace(_)) => Outcome::Disk,
            Self::Corrupt(_) => Outcome::Findings,
            Self::Path { source, .. } if source.kind() == io::ErrorKind::NotFound => Outcome::Usage,
            Self::Path { .. } | Self::Disk(_) | Self::Io(_) => Outcome::Disk,
        }
    }

    /// The message with its causes.
    fn chain(&self) -> String {
        let mut out = self.to_string();
        let mut cause = std::error::Error::source(self);
        let mut is_forbidden = false;
        while let Some(error) = cause {
            // Writing to a string cannot fail.
            let _grown = write!(out, ": {error}");
            let shared = error.downcast_ref::<Arc<io::Error>>().map(AsRef::as_ref);
            let reason = error.downcast_ref::<io::Error>().or(shared);
            is_forbidden |= reason.is_some_and(|it| it.kind() == io::ErrorKind::PermissionDenied);
            cause = error.source();
        }
        if is_forbidden {
            out.push_str("; run the command as the user that owns the log");
        }
        out
    }
}

/// Stdout of a command whose work or exit code matters. If the reader has gone, as with `| head`, the output is lost,
/// and the command continues.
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

/// Opens the directory of a log for reading. Fails if it has no file of a log.
fn open_for_reading(dir: &Path) -> Result<ReadOnlyDisk, Failed> {
    let failed = |source| Failed::Path { path: dir.to_owned(), source };
    let mut names = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(failed)? {
        names.push(entry.map_err(failed)?.file_name());
    }
    let is_of_log = |name: &std::ffi::OsString| {
        let file = name.to_str().and_then(FileName::parse);
        matches!(file, Some(FileName::Meta | FileName::Segment(_)))
    };
    if names.iter().any(is_of_log) {
        return Ok(ReadOnlyDisk::new(dir));
    }
    Err(Failed::Refused(format!(
        "there is no log in {}: pass the directory with the seg-*.wal files",
        dir.display()
    )))
}

/// A finding as JSON.
fn finding_json(finding: &Finding) -> serde_json::Value {
    serde_json::json!({
        "severity": finding.severity().to_string(),
        "file": finding.file.map(|file| file.to_string()),
        "offset": finding.offset,
        "what": finding.problem.to_string(),
        "lost": finding.loss(),
        "advice": finding.advice(),
    })
}

#[cfg(test)]
mod tests {
    use super::{DiskError, Failed, OpenError, Outcome, io};
    use crate::error::SyncError;
    use crate::op::Op;

    /// A full disk is neither corruption nor wrong usage.
    #[test]
    fn a_failed_disk_operation_has_its_own_exit_code() {
        let full = || DiskError::new(&Op::SyncDir, io::ErrorKind::StorageFull.into());
        for failed in [
            Failed::Corrupt(OpenError::NoSpace(full())),
            Failed::Corrupt(OpenError::Disk(full())),
            Failed::of_call(&SyncError::NoSpace(full())),
        ] {
            assert_eq!(failed.outcome(), Outcome::Disk, "{failed}");
        }
        assert_eq!(Failed::of_call(&SyncError::Closed).outcome(), Outcome::Usage);
    }
}
