//! Results of a soak so far.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use crate::verdict::Verdict;

/// Counts seeds, faults by family, and failures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    seeds: u64,
    failures: u64,
    skipped: u64,
    faults: BTreeMap<String, u64>,
}

impl Count {
    /// Counts a seed of `lane` whose run wrote `transcript`.
    pub(crate) fn handle_seed(&mut self, lane: &str, verdict: &Verdict, transcript: &str) {
        self.seeds += 1;
        match verdict {
            Verdict::Failed(_) => self.failures += 1,
            Verdict::Skipped { .. } => self.skipped += 1,
            Verdict::Passed { .. } | Verdict::Caught { .. } => {}
        }
        for line in transcript.lines() {
            let mut fields = line.split('|');
            if fields.next() == Some("fault") {
                // A fault without a family counts for the lane.
                let family = fields.next().and_then(|field| field.strip_prefix("family=")).unwrap_or(lane);
                let times = fields.next().and_then(|field| field.strip_prefix("times="));
                let times = times.and_then(|times| times.parse().ok()).unwrap_or(1);
                if times > 0 {
                    *self.faults.entry(family.to_owned()).or_default() += times;
                }
            }
        }
    }

    /// Whether any seed ran, and none failed.
    pub(crate) fn has_passed(&self) -> bool {
        self.failures == 0 && self.seeds > self.skipped
    }

    /// The reason if no seed ran and none failed.
    pub(crate) fn why_no_seed_ran(&self) -> Option<&'static str> {
        match (self.seeds, self.skipped) {
            (0, _) => Some("no seed is saved, and `--for` left no time to draw one"),
            (seeds, skipped) if seeds == skipped => Some("every seed was skipped"),
            _ => None,
        }
    }

    /// The counts in one line, `elapsed` after the start. `left` is the remaining time.
    pub(crate) fn render(&self, elapsed: Duration, left: Option<Duration>) -> String {
        let rate = u32::try_from(self.seeds).map_or(0.0, f64::from) / elapsed.as_secs_f64().max(0.001);
        let mut text = format!("soak: {} seeds, {rate:.1} a second, {} failures", self.seeds, self.failures);
        if self.skipped > 0 {
            write!(text, ", {} skipped", self.skipped).expect(WRITES);
        }
        if !self.faults.is_empty() {
            let faults: Vec<String> =
                self.faults.iter().map(|(family, count)| format!("{family} {count}")).collect();
            write!(text, "; faults: {}", faults.join(", ")).expect(WRITES);
        }
        if let Some(left) = left {
            write!(text, "; {} s to go", left.as_secs()).expect(WRITES);
        }
        text
    }
}

const WRITES: &str = "writing to a String must not fail";

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use expect_test::expect;

    use super::Count;
    use crate::verdict::{Finding, Verdict};

    #[test]
    fn faults_are_counted_by_family() {
        let mut count = Count::default();
        assert!(!count.has_passed() && count.why_no_seed_ran().is_some(), "nothing was tried");
        let skipped = Verdict::Skipped { reason: String::new() };
        count.handle_seed("a/b", &skipped, "");
        assert!(!count.has_passed() && count.why_no_seed_ran().is_some(), "nothing was run");
        let text = "fault|family=torn-write|at=3\nfaulty|family=no\nfault|at=3\nfault\n\
                    fault|family=torn-write|times=40\nfault|family=pause|times=0\nfault|family=torn-write|times=x\n";
        count.handle_seed("a/b", &Verdict::Caught { transcript_count: 2 }, text);
        assert!(count.has_passed() && count.why_no_seed_ran().is_none());
        count.handle_seed("a/b", &Verdict::Failed(Finding::Empty), "");
        assert!(!count.has_passed());
        expect![
            "soak: 3 seeds, 1.5 a second, 1 failures, 1 skipped; faults: a/b 2, torn-write 42; 9 s to go"
        ]
        .assert_eq(&count.render(Duration::from_secs(2), Some(Duration::from_secs(9))));
    }
}
