//! Iterates over all readable events of a log, across gaps and corruption.

use std::ops::ControlFlow;

use samestep_lmdb_log::{Event, Index, LogError};

use super::{Failed, Outcome, of_log};
use crate::vere::Pier;
use crate::vere::maintain::refuse_unknown;
use crate::vere::versions::has_unknown_format;

/// Calls `visit` for each event from `from` on, and for each gap and each corruption between them.
///
/// If there was any, returns [`Outcome::Findings`] or [`Outcome::Disk`].
pub(super) fn for_each_event(
    pier: &Pier,
    from: Option<u64>,
    visit: &mut Visit<'_>,
) -> Result<Outcome, Failed> {
    let log = pier.corrupt_log()?;
    let Some(first) = log.first() else { return Ok(Outcome::Sound) };
    let mut reader = log.reader(from.map_or(first, Index::new))?;
    let mut outcome = Outcome::Sound;
    loop {
        let error = match reader.next_event() {
            Ok(None) => return Ok(outcome),
            Ok(Some(event)) => {
                if visit(Ok(event))?.is_break() {
                    return Ok(outcome);
                }
                continue;
            }
            Err(error) => error,
        };
        refuse_if_newer(pier, &error)?;
        // An error of the disk is more urgent than corruption, and than the gap that it leaves.
        if outcome != Outcome::Disk {
            outcome = of_log(&error);
        }
        if visit(Err(&error))?.is_break() || !reader.skip(&error) {
            return Ok(outcome);
        }
    }
}

/// Fails with the version if `error` is about a file of a newer version. Such a file may be sound.
pub(super) fn refuse_if_newer(pier: &Pier, error: &LogError) -> Result<(), Failed> {
    if let LogError::Open { path, .. }
    | LogError::Read { path, .. }
    | LogError::NoTable { path, .. }
    | LogError::Gap { path, .. }
    | LogError::EarlyEvent { path, .. }
    | LogError::EpochStart { path, .. } = error
        && path.ancestors().take_while(|dir| dir.starts_with(pier.log_dir())).any(has_unknown_format)
    {
        refuse_unknown(&pier.log_dir())?;
    }
    Ok(())
}

/// A callback for each event and for each error that hides events.
type Visit<'v> = dyn FnMut(Result<Event<'_>, &LogError>) -> Result<ControlFlow<()>, Failed> + 'v;
