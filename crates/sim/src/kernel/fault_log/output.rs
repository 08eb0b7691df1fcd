//! Bounds the output that a run keeps. A long log keeps its beginning and its end.

use std::collections::BTreeMap;

use super::FaultLog;
use super::incident::{Happened, Incident};
use crate::kernel::trace::{OUTPUT_BYTES_MAX, line_bytes};

impl FaultLog {
    pub(super) fn add_incident(&mut self, incident: Incident) {
        if let Happened::Output(line) = &incident.what {
            self.output_bytes += line_bytes(line);
        }
        self.incidents.push(incident);
        if self.output_bytes > OUTPUT_BYTES_MAX {
            self.shorten_logs();
        }
    }

    /// Gives each node an equal share of half the limit, so that a noisy service does not displace a quiet one.
    #[cold]
    fn shorten_logs(&mut self) {
        // For each node, the bytes before and after the current line.
        let mut sizes = BTreeMap::<_, (usize, usize)>::new();
        for incident in &self.incidents {
            if let Happened::Output(line) = &incident.what {
                sizes.entry(incident.node).or_default().1 += line_bytes(line);
            }
        }
        let share = OUTPUT_BYTES_MAX / 2 / sizes.len();
        let head = share / 4;
        self.output_bytes = 0;
        self.incidents.retain_mut(|incident| {
            let Happened::Output(line) = &mut incident.what else { return true };
            let (before, after) = sizes.entry(incident.node).or_default();
            let is_gap = line == GAP;
            let begins_in_head = *before <= head;
            *before += if is_gap { share } else { line_bytes(line) };
            let is_kept = *before <= head || *after <= share - head;
            *after -= line_bytes(line);
            if !is_kept && !begins_in_head {
                return false;
            }
            if !is_kept {
                GAP.clone_into(line);
            }
            self.output_bytes += line_bytes(line);
            true
        });
    }
}

const GAP: &str = "-- the middle of this long log is left out --";

#[cfg(test)]
mod tests {
    use super::{FaultLog, GAP, Happened, Incident, OUTPUT_BYTES_MAX};
    use crate::kernel::NodeId;
    use crate::kernel::time::SimTime;

    #[test]
    fn a_long_log_loses_its_middle_and_a_short_one_nothing() {
        let mut log = FaultLog::keeping();
        for event in 0..10_000 {
            let node = Some(NodeId((event % 1000 == 500).into()));
            let what = Happened::Output(format!("{event}{}", " ".repeat(10_000)));
            log.add_incident(Incident { time: SimTime::ZERO, event, node, what });
        }
        let [noisy, quiet] = [0, 1].map(|node| {
            let own = log.incidents.iter().filter(|it| it.node == Some(NodeId(node)));
            own.map(|it| it.what.log_text().unwrap().trim()).collect::<Vec<_>>()
        });
        assert_eq!((noisy[0], noisy[noisy.len() - 1], quiet.len()), ("0", "9999", 10));
        assert_eq!(noisy.iter().filter(|line| **line == GAP).count(), 1);
        assert!(noisy.len() * 10_000 < OUTPUT_BYTES_MAX);
    }
}
