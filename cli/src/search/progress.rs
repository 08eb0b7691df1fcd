//! The messages with which a search begins.

#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "real time only selects messages")]

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use samestep_compose::Project;
use samestep_sim::command::{Listener, Obstacle, Pace};

use crate::terminal::{counted, note};

/// The roles of the services, and the course of the run without faults. Without `--verbose`, they are printed only if
/// the system does not start, or keeps the user waiting.
#[derive(Clone)]
pub(crate) struct StartupLog {
    silent_until: Instant,
    withheld: Arc<Mutex<Vec<String>>>,
}

impl StartupLog {
    pub(crate) fn new(is_verbose: bool) -> Self {
        Self {
            silent_until: Instant::now() + if is_verbose { Duration::ZERO } else { SILENCE_MAX },
            withheld: Arc::default(),
        }
    }

    pub(crate) fn add(&self, line: String) {
        if let Ok(mut withheld) = self.withheld.lock() {
            withheld.push(line);
        }
        if Instant::now() >= self.silent_until {
            self.print_withheld();
        }
    }

    /// A line that differs from an earlier one only in numbers is left out.
    pub(crate) fn listener(&self) -> Listener {
        self.add("  the run without faults comes first:".to_owned());
        let (startup_log, seen) = (self.clone(), Mutex::new(BTreeSet::new()));
        Listener::new(move |line| {
            if line.node != Project::NARRATOR {
                return;
            }
            let (subject, rest) = line.text.split_once(' ').unwrap_or((line.text, ""));
            let shape = (subject.to_owned(), rest.replace(char::is_numeric, ""));
            if seen.lock().is_ok_and(|mut seen| seen.insert(shape)) {
                startup_log.add(format!("  {:>8.3}s  {}", line.time.as_secs_f64(), line.text));
            }
        })
    }

    pub(crate) fn print_withheld(&self) {
        self.withheld.lock().iter_mut().flat_map(|lines| lines.drain(..)).for_each(|line| note(&line));
    }
}

/// Says how long a search of `runs` runs will take, or how many runs its `time` allows.
pub(crate) fn print_estimate(name: &str, runs: usize, time: Option<Duration>, pace: Pace<'_>) {
    // A signal has cut the measured runs short.
    if crate::signals::is_received() {
        return;
    }
    let Pace { full_time, short_time, obstacle, jobs, skips_start_up, .. } = pace;
    let cost = if skips_start_up { COST_AFTER_START_UP } else { COST_OF_FAULTS };
    let per_run = short_time.map_or(full_time, |short| (full_time + short) / 3).as_secs_f64() * cost;
    let count = |number: usize| f64::from(u32::try_from(number).unwrap_or(u32::MAX));
    let total = per_run * count(runs.div_ceil(jobs));
    let forecast = match time.map(|time| time.as_secs_f64() * count(jobs) / per_run) {
        Some(runs) => format!("the time allows about {:.0} runs", runs.max(2.0)),
        None if total < 100.0 => format!("{} will take about {:.0} s", counted(runs, "run"), total.ceil()),
        None => format!("{} will take about {:.0} min", counted(runs, "run"), total / 60.0),
    };
    let seconds = full_time.as_secs_f64();
    note(&format!("{name}: the run without faults took {seconds:.1} s, so {forecast}, {jobs} at a time"));
    note(match obstacle {
        Some(Obstacle::IgnoredLength) => {
            "  each run has the full duration. If the clients worked for $SAMESTEP_FAULT_SECONDS, most could be short"
        }
        Some(Obstacle::NeedsMoreTime) => {
            "  each run has the full duration, because the clients fail or do too little in a shorter one"
        }
        None => return,
    });
}

const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The cost of a run in a search, with its restarts and its share of repetitions, per cost of the run without faults.
const COST_OF_FAULTS: f64 = 1.2;
/// The same if most runs skip the start-up of a test runner.
const COST_AFTER_START_UP: f64 = 0.4;
