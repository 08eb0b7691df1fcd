//! Passes on the output of a run while it happens.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::kernel::fault_log::incident::{Incident, OnIncident};

/// Receives each line of each node's log.
#[derive(Clone)]
pub struct Listener {
    on_line: Arc<dyn Fn(LogLine<'_>) + Send + Sync>,
    /// Number of lines so far. A run that starts again repeats them.
    count: Arc<AtomicU64>,
}

/// A line of a node's log.
#[derive(Clone, Copy, Debug)]
pub struct LogLine<'a> {
    /// The time since the start of the run.
    pub time: Duration,
    /// The name of the node.
    pub node: &'a str,
    /// The line as the program wrote it.
    pub text: &'a str,
}

impl Listener {
    /// `on_line` must not use the simulator.
    pub fn new(on_line: impl Fn(LogLine<'_>) + Send + Sync + 'static) -> Self {
        Self { on_line: Arc::new(on_line), count: Arc::default() }
    }

    /// The hook for a run whose nodes have these names.
    pub(super) fn hook(&self, nodes: Vec<String>) -> OnIncident {
        let Self { on_line, count } = self.clone();
        let mut seen = 0;
        OnIncident(Box::new(move |incident: &Incident| {
            let node = incident.node.and_then(|node| nodes.get(node.0 as usize));
            let Some((node, text)) = node.zip(incident.what.log_text()) else { return };
            seen += 1;
            if count.fetch_max(seen, Ordering::Relaxed) < seen {
                on_line(LogLine { time: incident.time.since_start(), node, text });
            }
        }))
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener").finish_non_exhaustive()
    }
}
