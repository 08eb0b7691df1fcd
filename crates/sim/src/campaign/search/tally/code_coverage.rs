//! Sums the counters of instrumented programs over a search, and writes the files of the result.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use samestep_coverage::{Ending, Summary};
use samestep_secrets::{Masked, mask};

use crate::campaign::CampaignReport;
use crate::campaign::parallel::run_in_order;
use crate::campaign::policy::TestPolicy;
use crate::campaign::search::Campaign;
use crate::failure::limit::is_stop_requested;
use crate::failure::note::NoteKind::{Detail, Warning};
use crate::kernel::fault_log::FaultFamily;
use crate::report::replace::{create_private, replace_file};
use crate::run::request::{Outcome, Request};

impl Campaign<'_> {
    /// Adds a run of the search.
    pub(in crate::campaign::search) fn count_code(&mut self, outcome: &Outcome) {
        let cause = outcome.cause();
        let ending = match &cause {
            _ if outcome.abandoned().is_some() => Ending::Other,
            Some(cause) => Ending::Failed(cause),
            None if outcome.report.diagnostics.known.failures().next().is_some() => Ending::Other,
            None => Ending::Passed,
        };
        let has_faults = FaultFamily::ALL.iter().any(|family| outcome.report.faults.count(*family) > 0)
            || outcome.checks.has_buggify_fired();
        self.code.add(&outcome.counts, ending, has_faults);
    }

    /// Adds the summary, the rankings and the raw profiles to the report.
    pub(in crate::campaign::search) fn report_code(&mut self) {
        if self.code.has_blocks() && self.report.failed.is_empty() {
            self.count_runs_without_faults();
        }
        self.report.code_coverage = self.code.summary();
        self.report.rankings = self.code.rankings();
        self.report.notes.extend(self.code.problems().map(|problem| Warning.note(problem)));
        for (executable, profile) in self.code.profiles() {
            match profile {
                Ok(bytes) => self.report.raw_profiles.push((executable, bytes)),
                Err(reason) => {
                    let text =
                        format!("{} has no profile of its coverage, because {reason}", executable.display());
                    self.report.notes.push(Warning.note(text));
                }
            }
        }
    }

    /// Shows which code needs no fault. The search of a Compose file has made such a run already.
    fn count_runs_without_faults(&mut self) {
        let (plan, scenario) = (self.plan, self.scenario);
        let (calm, all) = self.code.runs_without_faults();
        let is_needed =
            plan.only.is_none() && !TestPolicy::of(self.report.kind).judges_baseline && !is_stop_requested();
        if !is_needed || calm == all {
            return;
        }
        let count = all.div_ceil(RUNS_PER_CALM_RUN).min(CALM_RUNS_MAX).saturating_sub(calm);
        let run = |number| {
            scenario.run(&Request {
                is_baseline: true,
                finishes_baseline: true,
                ..Request::of_seed(plan.seed(number))
            })
        };
        run_in_order(usize::try_from(count).unwrap_or(0), plan.jobs, run, |_, outcome| {
            self.code.add_reference(&outcome.counts);
            std::ops::ControlFlow::Continue(())
        });
    }
}

impl CampaignReport {
    /// Writes the files of the coverage. Adds a note for each raw profile and each error, and returns the path of the LCOV file.
    pub(crate) fn write_coverage(&mut self, directory: Option<&Path>) -> Option<PathBuf> {
        for (executable, bytes) in std::mem::take(&mut self.raw_profiles) {
            let name = executable.display();
            self.notes.push(match write_raw_profile(&executable, &bytes, directory) {
                Ok(path) => Detail.note(format!("the raw profile of {name} is {}", path.display())),
                Err(error) => Warning.note(format!("cannot write the raw profile of {name}: {error}")),
            });
        }
        let (summary, directory) = self.code_coverage.as_ref().zip(directory)?;
        let warn = |error| {
            self.notes.push(Warning.note(format!("cannot write to {}: {error}", directory.display())));
        };
        write_summary(summary, directory).map_err(warn).ok()
    }

    /// The lines about the coverage. After a failure, they only name the file. `setting` makes the search longer.
    pub(crate) fn coverage_text(&self, lcov: Option<&Path>, setting: &str) -> String {
        let Some(summary) = &self.code_coverage else { return String::new() };
        let text = if self.failed.is_empty() { summary.text(setting) } else { "coverage:\n".to_owned() };
        mask(&(text + &lcov.map_or_default(|path| format!("  lcov: {}\n", path.display()))))
    }
}

fn write_summary(summary: &Summary, directory: &Path) -> io::Result<PathBuf> {
    let lcov = directory.join("coverage.lcov");
    create_private(directory)?;
    replace_file(
        &directory.join("coverage.json"),
        &Masked::compact_json(serde_json::to_value(summary)?, &[]),
    )?;
    replace_file(&lcov, &Masked::text(&summary.lcov()))?;
    Ok(lcov)
}

/// Writes a profile where `LLVM_PROFILE_FILE` says, or else to `directory`. With that variable, each search adds a file.
#[expect(clippy::disallowed_methods, reason = "no run sees this variable")]
fn write_raw_profile(executable: &Path, bytes: &[u8], directory: Option<&Path>) -> io::Result<PathBuf> {
    let name = executable.file_name().unwrap_or_default().to_string_lossy();
    let Some(pattern) = std::env::var("LLVM_PROFILE_FILE").ok().filter(|pattern| !pattern.is_empty()) else {
        let directory = directory.ok_or_else(|| io::Error::other("set LLVM_PROFILE_FILE or SIM_OUTPUT"))?;
        let path = directory.join(format!("{name}.profraw"));
        return create_private(directory).and_then(|()| fs::write(&path, bytes)).map(|()| path);
    };
    let first = PathBuf::from(expand(&pattern, &name));
    first.parent().map_or(Ok(()), fs::create_dir_all)?;
    let numbered = (2_u64..).map(|number| first.with_extension(format!("{number}.profraw")));
    for path in [first.clone()].into_iter().chain(numbered) {
        match File::create_new(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            file => return file?.write_all(bytes).map(|()| path),
        }
    }
    unreachable!("a directory must have a free name")
}

/// Replaces the placeholders of LLVM's runtime. `%m` stands for the executable, and the others only make a name unique.
fn expand(pattern: &str, executable: &str) -> String {
    let mut parts = pattern.split('%');
    let mut path = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let mut rest = part.trim_start_matches(|it: char| it.is_ascii_digit()).chars();
        path += match rest.next() {
            Some('m' | 'b') => executable,
            Some('c') => "",
            _ => "samestep",
        };
        path += rest.as_str();
    }
    path
}

const RUNS_PER_CALM_RUN: u64 = 16;
const CALM_RUNS_MAX: u64 = 16;
