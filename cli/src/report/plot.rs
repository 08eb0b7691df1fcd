//! Plots the growth of a search. A flat curve does not show that no bug is left.

use std::fmt::Write as _;

use super::Report;

impl Report {
    /// HTML. Empty if the search has made no run.
    pub(super) fn plots(&self) -> String {
        let mut first_runs: Vec<usize> = self.causes.iter().map(|cause| cause.first_run).collect();
        first_runs.sort_unstable();
        let causes: Vec<[usize; 2]> = first_runs.into_iter().zip(1..).map(Into::into).collect();
        let runs = self.runs;
        if runs == 0 || self.crash.is_some() {
            return String::new();
        }
        let behaviours = plot("behaviours: checks and sequences of disk calls", &self.behaviours, runs);
        plot("causes", &causes, runs) + &behaviours
    }
}

/// A step function through `points`, each a number of runs with a total.
fn plot(title: &str, points: &[[usize; 2]], runs: usize) -> String {
    let top = points.iter().map(|[_, total]| *total).max().unwrap_or(0).max(1);
    let scale = |value: usize, max: usize, length: u128| value.min(max) as u128 * length / max as u128;
    let mut steps = String::new();
    for [run, total] in points {
        let _ = write!(steps, "H{}V{}", 44 + scale(*run, runs, 440), 120 - scale(*total, top, 96));
    }
    format!(
        r#"<svg viewBox="0 0 496 140" role="img" aria-label="{title}">
<text x="44" y="14">{title}</text><path d="M44 24V120H484"/><path class="curve" d="M44 120{steps}H484"/>
<g text-anchor="end"><text x="38" y="28">{top}</text><text x="38" y="124">0</text><text x="484" y="136">run {runs}</text></g>
</svg>"#
    )
}
