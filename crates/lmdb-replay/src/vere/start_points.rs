//! States from which a log can be replayed.

use std::path::Path;

use samestep_noun::{CueError, CueLimits};

use crate::rock::{self, Rock, RockError};
use crate::vere::survey::{SnapshotFiles, Survey};

/// Whether the log of the pier at `root` can be replayed to its end from some state: from nothing if the log has event
/// 1, from a snapshot of the runtime, or from a rock.
pub(crate) fn has_start(root: &Path, survey: &Survey) -> bool {
    let oldest = survey.epochs.first().map(|epoch| epoch.number.saturating_add(1));
    let first = survey.first().or(oldest).unwrap_or(1);
    first <= 1 || has_state_for(root, survey, first)
}

/// Whether the pier has a snapshot or rock from which a replay needs no event before `first`.
pub(crate) fn has_state_for(root: &Path, survey: &Survey, first: u64) -> bool {
    // A replay can start from a state if the log has the event after it.
    let leads_on = |event: u64| event.saturating_add(1) >= first;
    // For some layouts the event is unknown here, but the runtime knows it.
    let is_start = |files: &SnapshotFiles| files.is_whole() && files.event.is_none_or(leads_on);
    survey.epochs.iter().any(|epoch| is_start(&epoch.snapshot))
        || is_start(&survey.snapshot)
        || rock::list(root).is_ok_and(|rocks| {
            rocks.iter().rev().any(|(number, _)| leads_on(*number) && is_rock(root, *number))
        })
}

/// Whether the state after event `number` can be replayed from an earlier one: from nothing, from the snapshot of an
/// earlier epoch, or from a rock.
pub(crate) fn leads_to(root: &Path, survey: &Survey, number: u64) -> bool {
    // The first event of the gapless sequence up to `number`, across epochs.
    let mut first = number.saturating_add(1);
    let mut states = Vec::new();
    for epoch in survey.epochs.iter().rev().filter(|epoch| epoch.number < number) {
        let bounds = epoch.data.as_ref().ok().and_then(|data| data.bounds);
        let Some((begin, _)) = bounds.filter(|(_, end)| end.saturating_add(1) >= first) else { break };
        first = begin.min(first);
        if epoch.snapshot.is_whole() {
            states.push(epoch.snapshot.event.unwrap_or(epoch.number));
        }
    }
    let is_between = |event: &u64| *event < number && event.saturating_add(1) >= first;
    first <= 1
        || states.iter().any(is_between)
        || rock::list(root).is_ok_and(|rocks| {
            rocks.iter().any(|(event, _)| {
                *event <= number && event.saturating_add(1) >= first && is_rock(root, *event)
            })
        })
}

/// Whether the file of rock `number` contains a rock. A kernel that is too large to decode here counts as one.
pub(crate) fn is_rock(root: &Path, number: u64) -> bool {
    let Ok(jam) = rock::read(root, number) else { return false };
    matches!(
        Rock::decode(&jam, &CueLimits::default()),
        Ok(_) | Err(RockError::Cue(CueError::MemoryLimit { .. }))
    )
}
