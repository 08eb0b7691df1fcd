//! The counters of a search, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use samestep_sim::command::{Effect, StrategyTally, Tally};
use serde_json::{Value, json};

use crate::terminal::printable;

/// A table with a row for each service. Empty if the search has made no run.
pub(crate) fn faults_text(tally: &Tally) -> String {
    let Some(kinds) = tally.faults.values().next() else { return String::new() };
    let name_width = tally.faults.keys().map(|name| printable(name).len()).max().unwrap_or(0);
    let digits = tally.faults.values().flat_map(BTreeMap::values).max().map_or(0, |it| it.to_string().len());
    let mut text = "\nruns in which each kind of fault acted:\n".to_owned();
    let mut add_row = |name: &str, cell: &dyn Fn(Effect) -> String| {
        let _ = write!(text, "  {name:name_width$}");
        for kind in kinds.keys() {
            let _ = write!(text, "  {:>1$}", cell(*kind), kind.name().len().max(digits));
        }
        text.push('\n');
    };
    add_row("", &|kind| kind.name().to_owned());
    for (name, counts) in &tally.faults {
        add_row(&printable(name), &|kind| counts.get(&kind).unwrap_or(&0).to_string());
    }
    text
}

pub(crate) fn faults_json(tally: &Tally) -> Value {
    let counts = |counts: &BTreeMap<Effect, usize>| {
        counts.iter().map(|(it, runs)| (it.name(), *runs)).collect::<Value>()
    };
    tally.faults.iter().map(|(service, it)| (service, counts(it))).collect()
}

pub(crate) fn strategies_json(tally: &Tally) -> Value {
    let entry = |(name, it): (&&str, &StrategyTally)| {
        json!({
            "name": name,
            "runs": it.runs,
            "failed_runs": it.failed_runs,
            "events": it.events,
            "simulated_seconds": it.time.as_secs(),
        })
    };
    tally.strategies.iter().map(entry).collect()
}
