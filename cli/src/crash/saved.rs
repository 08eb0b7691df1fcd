//! Finds the crash of a saved failure in a new recording.
//!
//! A replay line has indices of steps and counts of blocks. In format 1, a call that sets a time was no step, and a write
//! into a hole needed no block.

use std::collections::BTreeMap;

use samestep_sim::crash::{Action, Fill, Step};
use serde_json::Value;

use super::baseline::Baseline;
use super::calls;
use super::points::{BLOCK_BYTES, Crash};

/// Returns the crash, and the reason why it may differ from the saved one. `saved` is the key `crash` of the record.
pub(super) fn locate(baseline: &Baseline, saved: &Value, crash: Crash) -> (Crash, Option<&'static str>) {
    if saved["format"].as_u64() > Some(1) {
        return (crash, (saved["calls"] != fingerprint(baseline)).then_some(OTHER_CALLS));
    }
    let steps = baseline.steps();
    let indices = steps_of_format_1(steps);
    let calls: String =
        indices.iter().map(|index| calls::describe(&steps[*index], baseline.subject())).collect();
    let change = (saved["calls"] != crc32fast::hash(calls.as_bytes())).then_some(OTHER_CALLS);
    let moved = |step: usize| indices[step.min(indices.len() - 1)];
    match crash {
        Crash::Kill { step } => (Crash::Kill { step: moved(step) }, change),
        Crash::PowerCut { step, losses, plan } => {
            (Crash::PowerCut { step: moved(step), losses, plan }, change)
        }
        Crash::FullDisk(fill) => {
            let (fill, is_same) = fill_of_format_1(steps, fill);
            (Crash::FullDisk(fill), change.or((!is_same).then_some(OTHER_MODEL)))
        }
    }
}

/// A hash of the calls in the run without faults. It numbers their paths, because names can be random.
pub(super) fn fingerprint(baseline: &Baseline) -> u32 {
    let (mut hasher, mut numbers) = (crc32fast::Hasher::new(), BTreeMap::new());
    for step in baseline.steps() {
        let mut words = vec![calls::kind(step).into(), step.blocks];
        match &step.action {
            Action::Write { offset, length, .. } => words.extend([*offset, *length as u64]),
            Action::Resize(length) | Action::Allocate { length, .. } => words.push(*length),
            Action::Sync { range: Some(range), .. } => words.extend([range.start, range.end]),
            _ => {}
        }
        for path in calls::paths(step) {
            let next = numbers.len() as u64;
            words.push(*numbers.entry(path.as_os_str()).or_insert(next));
            if baseline.old.contains_key(path) {
                hasher.update(path.file_name().unwrap_or_default().as_encoded_bytes());
            }
        }
        for word in words {
            hasher.update(&word.to_le_bytes());
        }
    }
    hasher.finalize()
}

/// The present index of each step that format 1 has counted.
fn steps_of_format_1(steps: &[Step]) -> Vec<usize> {
    let second_of_output = |step: &Step| (step.action == Action::Output).then_some(step.time.as_secs());
    let mut indices: Vec<usize> = Vec::new();
    for (index, step) in steps.iter().enumerate().filter(|(_, step)| step.action != Action::SetTime) {
        // Adjacent outputs within one second are one step.
        indices.pop_if(|last| {
            step.action == Action::Output && second_of_output(&steps[*last]) == second_of_output(step)
        });
        indices.push(index);
    }
    indices
}

/// The fill that ends the same call at the same offset, and whether the calls from there on need the same blocks.
fn fill_of_format_1(steps: &[Step], fill: Fill) -> (Fill, bool) {
    let appended_blocks = |step: &Step| {
        let end = match step.action {
            Action::Write { offset, length, .. } => offset + length as u64,
            Action::Allocate { length, .. } => length,
            _ => 0,
        };
        end.div_ceil(BLOCK_BYTES).saturating_sub(step.earlier_len.div_ceil(BLOCK_BYTES))
    };
    let (mut counted, mut used) = (0, 0);
    for (index, step) in steps.iter().enumerate() {
        counted += appended_blocks(step);
        used += step.blocks;
        if counted > fill.blocks {
            let blocks = used - step.blocks.min(counted - fill.blocks);
            return (
                Fill { blocks, ..fill },
                steps[index..].iter().all(|it| it.blocks == appended_blocks(it)),
            );
        }
    }
    (Fill { blocks: used, ..fill }, false)
}

const OTHER_CALLS: &str = "the command makes other calls than in the search";
const OTHER_MODEL: &str =
    "an earlier release saved this failure, in which a write into a hole succeeded on a full disk";
