//! Finds compare-and-sets that have succeeded on a value that the primary no longer had.

use super::versions::{Role, Sources, Step, Version};
use crate::checkers::evidence::Tally;

/// Adds such calls to `outdated`, and removes their expected values from the `steps` of a key.
pub(super) fn remove_outdated(steps: &mut Vec<Step>, sources: &Sources, outdated: &mut Tally) {
    let mut swaps: Vec<Step> = steps.extract_if(.., |step| step.role.is_expectation()).collect();
    if swaps.is_empty() {
        return;
    }
    remove_overwritten(&mut swaps, sources, outdated);
    let value = |swap: &Step| swap.version.map(|_| swap.value);
    swaps.sort_unstable_by_key(|swap| (value(swap), swap.span.end));
    for of_value in swaps.chunk_by(|left, right| value(left) == value(right)) {
        // Each write can be replaced once, and so can the empty register.
        let mut winners = Vec::new();
        for swap in of_value {
            if swap.role == (Role::Expected { is_replaced: true }) {
                if let Some(&winner) = winners.last().filter(|_| winners.len() >= swap.candidates) {
                    let calls = swap.version.map(|version| version.write.id).into_iter().chain([winner]);
                    outdated.add(
                        swap.span.id,
                        calls,
                        format_args!("replaces the same value as {winner} did"),
                    );
                    continue;
                }
                winners.push(swap.span.id);
            }
            steps.push(*swap);
        }
    }
}

/// A value is overwritten if each of its writes is older than a version that was visible before the swap began.
fn remove_overwritten(swaps: &mut Vec<Step>, sources: &Sources, outdated: &mut Tally) {
    swaps.sort_unstable_by_key(|swap| swap.span.begin);
    let mut versions: Vec<Version> = sources.versions().collect();
    versions.sort_unstable_by_key(|version| version.visible.end);
    let mut versions = versions.into_iter().peekable();
    let mut newest: Option<Version> = None;
    swaps.retain(|swap| {
        while let Some(version) = versions.next_if(|version| version.visible.precedes(swap.span)) {
            newest = newest.filter(|newest| newest.write.id > version.write.id).or(Some(version));
        }
        let is_newer = |newest: &Version| swap.version.is_none_or(|own| own.visible.precedes(newest.write));
        let Some(newer) = newest.filter(is_newer) else { return true };
        let calls = swap.version.into_iter().chain([newer]).flat_map(|it| [it.write.id, it.visible.id]);
        outdated.add(
            swap.span.id,
            calls,
            format_args!("expects an older value than {} wrote", newer.write.id),
        );
        false
    });
}
