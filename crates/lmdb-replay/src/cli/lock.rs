//! `lock`: the process that has a pier.

use std::io::Write;

use serde_json::json;

use super::{Failed, Outcome, Output, PierArgs, print_json, warn_if_newer};
use crate::vere::{Access, Pier, PierError};
use samestep_lmdb_log::lock::{Evidence, Holder, LockError, LockState, ProcessIds};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    pier: PierArgs,
}

pub(super) fn run(args: &Args) -> Result<Outcome, Failed> {
    let ids = if args.pier.force { ProcessIds::Ignore } else { ProcessIds::Honour };
    // Opening for reading checks every lock, and releases its own at once.
    let found = match Pier::open(&args.pier.pier, Access::Read, ids) {
        Ok(pier) => {
            warn_if_newer(&pier);
            pier.stale_lock().cloned().map_or(LockState::Free, LockState::Stale)
        }
        Err(
            PierError::Lock(LockError::InUse { holder, .. }) | PierError::EnvironmentInUse { holder, .. },
        ) => LockState::Held(holder),
        Err(error) => return Err(error.into()),
    };
    let outcome = if matches!(found, LockState::Held(_)) { Outcome::InUse } else { Outcome::Sound };
    if args.pier.json {
        print_json(&match &found {
            LockState::Free => json!({ "state": "free" }),
            LockState::Stale(stale) => json!({ "state": "stale", "why": stale.to_string() }),
            LockState::Held(holder) => {
                json!({ "state": "held", "pid": holder.pid, "evidence": evidence(holder) })
            }
            other => json!({ "state": format!("{other:?}") }),
        })?;
        return Ok(outcome);
    }
    match &found {
        LockState::Free => writeln!(Output, "free")?,
        LockState::Stale(stale) => writeln!(Output, "free; .vere.lock is stale: {stale}")?,
        LockState::Held(holder) => {
            let pid = match (holder.pid, holder.evidence) {
                (Some(pid), _) => format!("process {pid}"),
                (None, Evidence::DirectoryLock) => "another process".to_owned(),
                (None, _) => "a process on another machine or in another container".to_owned(),
            };
            writeln!(Output, "held by {pid}: {}", evidence(holder))?;
        }
        other => writeln!(Output, "{other:?}")?,
    }
    Ok(outcome)
}

fn evidence(holder: &Holder) -> &'static str {
    match holder.evidence {
        Evidence::RecordLock => "it holds a record lock on .vere.lock",
        Evidence::ProcessId => "its id stands in .vere.lock and it lives",
        Evidence::Environment => "it has an LMDB environment of the log open",
        Evidence::DirectoryLock => "it holds an flock on .urb/log",
        _ => "it has the log",
    }
}
