//! Checks that reports are those of all shards of one search, and that each has a verdict.

use std::collections::{BTreeMap, BTreeSet};

use samestep_sim::command::Doubt;

use super::Input;
use crate::report::Verdict;

/// Returns a sentence for each reason against a pass. Sorts the reports, and removes the copies among them.
pub(super) fn check(inputs: &mut Vec<Input>) -> Vec<String> {
    inputs.sort_by_key(|(path, report)| (report.shard.as_ref().map_or(usize::MAX, |it| it.number), *path));
    let mut votes = BTreeMap::<_, usize>::new();
    for shard in inputs.iter().flat_map(|(_, report)| &report.shard) {
        *votes.entry((shard.search.clone(), shard.count)).or_default() += usize::from(shard.search.is_some());
    }
    let ((search, count), _) = votes.into_iter().max_by_key(|(_, votes)| *votes).unwrap_or_default();
    let (mut problems, mut paths, mut seen) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
    inputs.retain(|(path, report)| {
        let name = path.display();
        let Some(shard) = &report.shard else {
            problems.push(format!("{name} is from an older release, and does not name its shard"));
            return true;
        };
        let number = shard.number;
        let is_own = shard.count == count && (1..=count).contains(&number) && (shard.search == search || (shard.search.is_none() && shard.doubt.is_some()));
        if !is_own {
            problems.push(format!("{name} belongs to another search: its services, images, known causes, --seed or number of shards differ"));
        } else if let Some(first) = paths.insert(number, *path) {
            problems.push(format!("shard {number} of {count} is there twice: {} and {name}", first.display()));
        } else if matches!(report.reason_kind, Some(Doubt::UnusedFault(_))) {
            // One shard is enough to try a fault, so the sum decides.
        } else if shard.doubt.is_some() || (report.verdict == Verdict::Inconclusive && !shard.strict) {
            let reason = shard.doubt.as_deref().or(report.reason.as_deref()).unwrap_or("it is inconclusive");
            problems.push(format!("shard {number} of {count} ({name}): {reason}"));
        }
        seen.insert((shard.search.clone(), number, report.master_seed.clone(), report.runs, report.failed_runs))
    });
    let missing: Vec<String> =
        (1..=count).filter(|it| !paths.contains_key(it)).take(LISTED_MAX).map(|it| it.to_string()).collect();
    match count - paths.len() {
        0 => {}
        1 => problems.push(format!("shard {} of {count} is missing", missing[0])),
        total => problems.push(format!(
            "{total} of {count} shards are missing: {}{}",
            missing.join(", "),
            if total > LISTED_MAX { ", .." } else { "" }
        )),
    }
    problems
}

const LISTED_MAX: usize = 10;
