//! The counters of a search, as JSON.

use samestep_sim::command::{StrategyTally, Tally};
use serde_json::{Value, json};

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
