//! The report as plain text for a terminal.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::files::lock::Entry;
use crate::plan::variation::differences;
use crate::record::Choice;
use crate::report::{Judged, LaneReport, Setting, Summary, WRITES, cause};
use crate::stdout::escape_controls;
use crate::verdict::compare::{Excerpt, differing_field};
use crate::verdict::{Divergence, Finding, Group, LockCheck, MISSING, RunFailure, Verdict};

/// The whole report: each lane, the times and the summary.
pub(crate) fn render(judged: &Judged<'_>) -> String {
    let mut text: String = judged.lanes.iter().map(|lane| lane.render(&judged.setting)).collect();
    text.push_str(&judged.render_end());
    text
}

impl Judged<'_> {
    /// The part after the lanes: the times and the summary.
    pub(crate) fn render_end(&self) -> String {
        let mut text = render_times(self);
        for line in self.record.compared() {
            writeln!(text, "{line}").expect(WRITES);
        }
        for line in self.record.not_varied() {
            writeln!(text, "not varied: {line}").expect(WRITES);
        }
        escape_controls(&text) + &self.summary.render(self.record.choice(), self.record.wall())
    }
}

/// The time of the slowest lanes. Lanes below a fiftieth of the total are combined.
fn render_times(judged: &Judged<'_>) -> String {
    let whole = judged.record.busy();
    let job_count: usize = judged.record.parts.iter().map(|part| part.machine.job_count).sum();
    let mut lanes: Vec<_> = judged.lanes.iter().map(|lane| (lane.busy(), lane.name.as_str())).collect();
    lanes.sort_unstable_by(|left, right| right.cmp(left));
    let slow_count = lanes.iter().take_while(|(busy, _)| *busy * SHARE_SHOWN > whole).count();
    let (slow, rest) = lanes.split_at(slow_count);
    let mut text =
        format!("time per lane: {:.1} s in total, {job_count} runs in parallel\n", whole.as_secs_f64());
    let mut write = |busy: Duration, name: &str| {
        let percent = 100.0 * busy.as_secs_f64() / whole.as_secs_f64().max(f64::MIN_POSITIVE);
        writeln!(text, "  {:>8.1} s  {percent:>3.0} %  {name}", busy.as_secs_f64()).expect(WRITES);
    };
    for (busy, name) in slow {
        write(*busy, name);
    }
    if !rest.is_empty() {
        write(rest.iter().map(|(busy, _)| *busy).sum(), &format!("{} others", rest.len()));
    }
    text
}

impl LaneReport {
    /// The lane in one line, then the details of a failure. Control characters of the lane's own texts are escaped,
    /// because a terminal obeys them.
    pub(crate) fn render(&self, setting: &Setting) -> String {
        escape_controls(&self.render_raw(setting))
    }

    fn render_raw(&self, setting: &Setting) -> String {
        let Self { name, run_count, seed, .. } = self;
        let each = format!("{run_count} runs, {} each", Milliseconds(self.run_mean));
        match &self.verdict {
            Verdict::Passed { entry: Entry { line_count, digest, .. }, compared } => {
                let lock = match compared {
                    LockCheck::Equal | LockCheck::Unlocked => String::new(),
                    LockCheck::Blessed => ", to be written to the lock file".to_owned(),
                    LockCheck::OtherSeed { locked } => {
                        format!("; NOT compared with the lock file: seed {seed} here, {locked} there")
                    }
                };
                format!("passed   {name}  {each}, {line_count} lines, digest {digest}{lock}\n")
            }
            Verdict::Caught { transcript_count } => {
                format!(
                    "caught   {name}  {each}, {transcript_count} different transcripts, as a canary must have\n"
                )
            }
            Verdict::Skipped { reason } => format!("skipped  {name}  {reason}\n"),
            Verdict::Failed(finding) => {
                let mut text = format!("FAILED   {name}  {}\n", headline(finding));
                writeln!(text, "  seed {seed}, {each}").expect(WRITES);
                self.details(finding, setting, &mut text);
                for (at, path) in self.kept.paths.iter().enumerate() {
                    let label = if at == 0 { "kept:" } else { "" };
                    writeln!(text, "  {label:<8}{}", path.display()).expect(WRITES);
                }
                if let Some(why) = &self.kept.failure {
                    writeln!(text, "  not kept (`--keep DIR` chooses another directory): {why}")
                        .expect(WRITES);
                }
                text
            }
        }
    }

    fn details(&self, finding: &Finding, setting: &Setting, text: &mut String) {
        let write_reproduce = |text: &mut String, variations: &[u32]| {
            writeln!(text, "  reproduce: {}", setting.reproduce_command(&self.name, self.seed, variations))
                .expect(WRITES);
        };
        match finding {
            Finding::Diverged(divergence) => {
                write_divergence(divergence, text);
                text.extend(divergence.inspection.as_deref());
                match cause::explain(divergence, self, setting) {
                    Some(cause) => text.push_str(&cause),
                    None => write_conditions(
                        divergence.first.variation,
                        divergence.second.variation,
                        setting,
                        text,
                    ),
                }
                write_reproduce(text, &[divergence.first.variation, divergence.second.variation]);
            }
            Finding::NotAsLocked { found, locked, .. } => {
                let lock_path = &setting.lock_path;
                write_entry("locked", locked, text);
                write_entry("found", found, text);
                let advice =
                    "All runs agree with each other, so the lane is not flaky. Its behaviour has changed";
                writeln!(text, "  {advice}\n  since {} was reviewed.", lock_path.display()).expect(WRITES);
                let bless = setting.bless(&self.name);
                writeln!(text, "  if the change is intended: {bless}").expect(WRITES);
            }
            Finding::NotLocked { found } => {
                write_entry("found", found, text);
                let path = setting.lock_path.display();
                writeln!(text, "  to add it to {path}: {}", setting.bless(&self.name)).expect(WRITES);
            }
            Finding::Run { variation, failure: RunFailure { output_tail, .. } } => {
                if output_tail.is_empty() {
                    text.push_str("  it printed no output\n");
                } else {
                    text.push_str("  the last lines of its output:\n");
                    output_tail.lines().for_each(|line| writeln!(text, "    | {line}").expect(WRITES));
                }
                write_reproduce(text, &[*variation]);
            }
            Finding::SkippedInSome { variation, ran_variation, reason, .. } => {
                writeln!(text, "  reason: {reason}").expect(WRITES);
                write_conditions(*ran_variation, *variation, setting, text);
                write_reproduce(text, &[*ran_variation, *variation]);
            }
            Finding::SkipRefused { .. }
            | Finding::Empty
            | Finding::CanaryAgreed { .. }
            | Finding::Missing
            | Finding::NoRun => {}
        }
    }
}

impl Summary {
    /// All counts in one line, then notes about them.
    pub(crate) fn render(&self, choice: Choice, time: Duration) -> String {
        let Self { passed, failed, skipped, caught, not_compared, gap } = self;
        let mut text = format!(
            "{}: {passed} passed, {failed} failed, {skipped} skipped, {caught} canaries \
             caught, in {:.1} s\n",
            if self.has_passed(choice) { "ok" } else { "NOT OK" },
            time.as_secs_f64(),
        );
        if *not_compared > 0 {
            writeln!(text, "note: {not_compared} lanes were not compared with the lock file").expect(WRITES);
        }
        if let Some(gap) = gap {
            writeln!(text, "error: {gap}").expect(WRITES);
        }
        if *caught == 0 {
            text.push_str("note: no canary was caught, so the check may miss differences\n");
        }
        text
    }
}

/// A note if the kernel gives all processes the same address layout, or `None` if it does not.
pub(crate) fn layout_note(randomize_va_space: Option<&str>, personality: Option<&str>) -> Option<String> {
    let cause = if randomize_va_space.map(str::trim) == Some("0") {
        "/proc/sys/kernel/randomize_va_space is 0"
    } else if personality.and_then(|hex| u32::from_str_radix(hex.trim(), 16).ok())? & ADDR_NO_RANDOMIZE != 0 {
        "this process was started with ADDR_NO_RANDOMIZE"
    } else {
        return None;
    };
    Some(format!(
        "note: {cause}, so address layouts vary less between runs \
         (each heap is still shuffled before the lane runs)"
    ))
}

/// The failure in one line.
pub(crate) fn headline(finding: &Finding) -> String {
    match finding {
        Finding::Diverged(_) => "two runs wrote different transcripts".to_owned(),
        Finding::NotAsLocked { .. } => "the transcript is not the one in the lock file".to_owned(),
        Finding::NotLocked { .. } => "the lock file has no line for it".to_owned(),
        Finding::Run { variation, failure } => format!("iteration {variation} {}", failure.what),
        Finding::Empty => "the transcript is empty, so the lane proves nothing".to_owned(),
        Finding::CanaryAgreed { run_count } => {
            format!("all {run_count} runs of this canary agree: the comparison or the canary is broken")
        }
        Finding::SkippedInSome { skipped_count, variation, ran_variation, .. } => format!(
            "{skipped_count} runs were skipped (first: iteration {variation}), others ran (first: iteration \
             {ran_variation})"
        ),
        Finding::SkipRefused { reason } => format!("skipped, but SAMESTEP_REQUIRE=all forbids it: {reason}"),
        Finding::Missing => MISSING.to_owned(),
        Finding::NoRun => "no run was made".to_owned(),
    }
}

fn write_divergence(divergence: &Divergence, text: &mut String) {
    let Divergence { first, second, difference, rest_count, .. } = divergence;
    let (Group { variation: left, run_count: left_count, .. }, Group { variation: right, .. }) =
        (first, second);
    let right_count = second.run_count;
    let kind = if divergence.simulated().is_some() { "simulated " } else { "" };
    if divergence.simulated().is_none() {
        write!(text, "  {left_count} runs match iteration {left}, {right_count} match iteration {right}")
            .expect(WRITES);
        writeln!(text, ", {rest_count} match neither").expect(WRITES);
    }
    let field = differing_field([&first.text, &second.text], *difference);
    let field = field.map_or_default(|key| format!(", in the field `{key}`"));
    writeln!(text, "  the first line that differs is line {}{field}:", difference.line_number).expect(WRITES);
    for group in [first, second] {
        let excerpt = Excerpt::new(&group.text, *difference);
        write!(text, "  {kind}iteration {}\n{excerpt}", group.variation).expect(WRITES);
    }
}

fn write_conditions(left: u32, right: u32, setting: &Setting, text: &mut String) {
    let [left_drawn, right_drawn] = [left, right].map(|number| setting.surroundings(number));
    writeln!(text, "  differences between the processes (iteration {left} / iteration {right})")
        .expect(WRITES);
    for line in differences(&left_drawn, &right_drawn) {
        writeln!(text, "    {line}").expect(WRITES);
    }
    text.push_str(
        "    and between any two processes: hash seeds, addresses, process ids, directory names, wall time\n",
    );
}

fn write_entry(label: &str, entry: &Entry, text: &mut String) {
    let Entry { seed, line_count, digest } = entry;
    writeln!(text, "  {label:<8}seed {seed}, {line_count} lines, digest {digest}").expect(WRITES);
}

/// The file for the transcript or output of an iteration.
pub(crate) fn kept_path(dir: &Path, lane: &str, variation: u32, what: &str) -> PathBuf {
    dir.join(lane).join(format!("iteration-{variation}.{what}.txt"))
}

struct Milliseconds(Duration);

impl std::fmt::Display for Milliseconds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:.1} ms", self.0.as_secs_f64() * 1e3)
    }
}

/// The flag of Linux's personality(2) that turns address randomization off.
const ADDR_NO_RANDOMIZE: u32 = 0x0004_0000;

/// Lanes with less than this fraction of the total time are combined.
const SHARE_SHOWN: u32 = 50;

#[cfg(test)]
mod tests;
