//! `stats`: events and bytes by kind of event.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::Write;
use std::ops::ControlFlow;

use samestep_noun::CueError;
use serde_json::json;

use super::play::chain;
use super::walk::for_each_event;
use super::{
    Failed, Outcome, Output, PierArgs, human_bytes, print_json, print_message, progress_bar, survey_of,
};
use crate::vere::{Job, JobError, StoredEvent};
use samestep_lmdb_log::Event;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    pier: PierArgs,
    /// The number of elements of a wire to group by.
    #[arg(long, default_value_t = 2)]
    depth: usize,
    /// The number of groups to print.
    #[arg(long, default_value_t = 20)]
    top: usize,
}

/// Events of one wire and tag.
#[derive(Clone, Copy, Debug, Default)]
struct Group {
    events: u64,
    bytes: u64,
}

pub(super) fn run(args: &Args) -> Result<Outcome, Failed> {
    let pier = args.pier.open_for_inspection()?;
    let survey = survey_of(&pier)?;
    let life = survey.identity().map_or(0, |identity| identity.life.into());
    let bar = progress_bar(survey.last().unwrap_or(0));
    let mut groups: BTreeMap<(String, String), Group> = BTreeMap::new();
    let mut total = Group::default();
    let outcome = for_each_event(&pier, None, &mut |event| {
        let event = match event {
            Ok(event) => event,
            Err(error) => {
                bar.suspend(|| print_message(chain(error)));
                return Ok(ControlFlow::Continue(()));
            }
        };
        let group = groups.entry(key(event, life, args.depth)).or_default();
        for group in [group, &mut total] {
            group.events += 1;
            group.bytes += event.value.len() as u64;
        }
        if event.number.is_multiple_of(1024) {
            bar.set_position(event.number);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    bar.finish_and_clear();
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by_key(|(_, group)| Reverse(group.bytes));
    if args.pier.json {
        let groups = groups.iter().take(args.top).map(|((wire, tag), group)| {
            json!({ "wire": wire, "tag": tag, "events": group.events, "bytes": group.bytes })
        });
        let groups: Vec<_> = groups.collect();
        print_json(&json!({ "events": total.events, "bytes": total.bytes, "groups": groups }))?;
        return Ok(outcome);
    }
    let mut out = Output;
    let largest = groups.first().map_or(1, |(_, group)| group.bytes.max(1));
    for ((wire, tag), group) in groups.iter().take(args.top) {
        let bar = bar_of(group.bytes, largest);
        let name = format!("{wire} {tag}");
        writeln!(out, "{name:<40} {:>10} {:>12}  {bar}", group.events, human_bytes(group.bytes))?;
    }
    let name = format!("all {} groups", groups.len());
    writeln!(out, "{name:<40} {:>10} {:>12}", total.events, human_bytes(total.bytes))?;
    Ok(outcome)
}

/// The first `depth` elements of the wire, and the tag. Boot events, corrupt events and those that are too large to
/// decode have groups of their own.
fn key(event: Event<'_>, life: u64, depth: usize) -> (String, String) {
    if event.number <= life {
        return ("boot".to_owned(), String::new());
    }
    let job = match StoredEvent::decode(event.value).map(|stored| Job::cue(stored.jam)) {
        Ok(Ok(job)) => job,
        // The event may be sound.
        Ok(Err(JobError::Cue(CueError::MemoryLimit { .. }))) => {
            return ("too large to decode".to_owned(), String::new());
        }
        _ => return ("corrupt".to_owned(), String::new()),
    };
    let wire = job.wire_text();
    let cut = wire.match_indices('/').nth(depth).map_or(wire.len(), |(at, _)| at);
    (wire[..cut].to_owned(), format!("%{}", job.tag_text()))
}

/// A bar in proportion to the largest group, never empty.
fn bar_of(bytes: u64, largest: u64) -> String {
    let eighths = (u128::from(bytes) * 8 * BAR_CELLS / u128::from(largest)).max(1);
    let whole = usize::try_from(eighths / 8).expect("the length of a bar must fit in `usize`");
    let rest = usize::try_from(eighths % 8).expect("a remainder by 8 must fit in `usize`");
    format!("{}{}", "█".repeat(whole), SLIVERS[rest])
}

const BAR_CELLS: u128 = 30;
const SLIVERS: [&str; 8] = ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"];
