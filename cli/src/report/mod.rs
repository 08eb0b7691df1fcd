//! The result of a search, or of several shards. Its fields are the keys of the JSON report, and each other format
//! follows from them.

mod crash;
mod findings;
mod html;
mod junit;
mod markdown;
mod plot;
pub(crate) mod refusals;
mod stored;
mod text;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use samestep_secrets::Masked;
use samestep_sim::command::{
    self, Abandoned, CodeCoverage, Doubt, Effect, Evidence, KnownCause, Note, NoteKind, Property,
    PropertyStatus, Ranking, TestKind,
};
use serde::{Deserialize, Serialize};

use crate::Result;
use crate::files::way_from;
use crate::terminal::{counted, printable};
pub(crate) use crash::{CrashCause, CrashSummary, Tally};

/// Reports of releases lack some keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub(crate) version: u32,
    pub(crate) project: String,
    /// The day of UTC on which the search began.
    pub(crate) date: String,
    /// The id of each image, by its name.
    pub(crate) images: BTreeMap<String, String>,
    /// The reports of a merge.
    pub(crate) shards: Vec<ShardSummary>,
    pub(crate) verdict: Verdict,
    /// The reason why it is inconclusive.
    pub(crate) reason: Option<String>,
    /// `None` if the reason is not one of a single search.
    pub(crate) reason_kind: Option<Doubt>,
    /// Many readers of JSON round numbers above 2^53.
    pub(crate) master_seed: String,
    pub(crate) runs: usize,
    pub(crate) saved_runs: usize,
    /// The saved failures whose own runs pass.
    pub(crate) saved_results: Vec<command::SavedResult>,
    pub(crate) failed_runs: usize,
    pub(crate) fails_without_faults: bool,
    pub(crate) causes: Vec<Cause>,
    pub(crate) abandoned: Vec<Abandoned>,
    pub(crate) known: Vec<KnownCause>,
    pub(crate) evidence: Evidence,
    /// For a pass of `samestep flaky`, the tests of its run without faults.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tests: Option<samestep_compose::Counts>,
    pub(crate) properties: Vec<Property>,
    /// The servers that died before any fault, each with its signal.
    pub(crate) signalled: BTreeMap<String, i32>,
    pub(crate) combinations: Option<Combinations>,
    /// By service and kind, the number of runs in which a fault acted.
    pub(crate) faults: BTreeMap<String, BTreeMap<String, usize>>,
    pub(crate) strategies: Vec<Strategy>,
    /// Numbers of runs, each with the number of behaviours that they reached.
    pub(crate) behaviours: Vec<[usize; 2]>,
    /// The coverage of the executables that samestep-cover has built.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) coverage: Option<CodeCoverage>,
    /// The file to which the search has written that coverage.
    #[serde(skip)]
    pub(crate) lcov: Option<PathBuf>,
    #[serde(rename = "typed_notes")]
    pub(crate) notes: Vec<Note>,
    /// `None` for a merge, and for a report of a release.
    pub(crate) shard: Option<Shard>,
    /// The command that takes a replay line as its last argument.
    pub(crate) replayer: String,
    #[serde(skip)]
    pub(crate) kind: TestKind,
    #[serde(skip)]
    pub(crate) is_strict: bool,
    #[serde(flatten, skip_deserializing)]
    pub(crate) crash: Option<CrashSummary>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verdict {
    Passed,
    Failed,
    #[default]
    Inconclusive,
}

/// One report within a merge.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ShardSummary {
    /// Such as `2/4`.
    shard: String,
    date: String,
    master_seed: String,
    runs: usize,
    failed_runs: usize,
    verdict: Verdict,
}

/// The facts that only a merge needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Shard {
    pub(crate) number: usize,
    pub(crate) count: usize,
    /// Equal for the shards of one search. `None` if the search has not begun.
    pub(crate) search: Option<String>,
    pub(crate) strict: bool,
    /// The reason why it is inconclusive even without `--strict`, or has ended early.
    pub(crate) doubt: Option<String>,
    /// The path of its regression file.
    pub(crate) regressions: String,
    /// The digests of the mounted files that its runs have read.
    pub(crate) files: BTreeMap<String, u32>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Cause {
    pub(crate) id: Option<String>,
    pub(crate) message: String,
    pub(crate) runs: usize,
    pub(crate) first_run: usize,
    pub(crate) faults: usize,
    /// Empty if there are too many causes.
    pub(crate) story: String,
    pub(crate) replay: String,
    pub(crate) command: String,
    pub(crate) directory: Option<String>,
    /// The same, relative to the directory of the report's file.
    pub(crate) directory_from_report: Option<String>,
    pub(crate) known_entry: Option<String>,
    /// The line that the regression file has gained.
    pub(crate) regression: Option<String>,
    /// The five functions that are most correlated with it, if the search has coverage.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) correlated: Option<Ranking>,
    /// The further keys of `samestep crash`, whose failures have no timeline.
    #[serde(flatten, skip_deserializing)]
    pub(crate) crash: Option<CrashCause>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Combinations {
    pub(crate) tried: usize,
    pub(crate) total: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Strategy {
    pub(crate) name: String,
    pub(crate) runs: usize,
    pub(crate) failed_runs: usize,
    pub(crate) events: u64,
    pub(crate) simulated_seconds: u64,
}

impl Verdict {
    /// The verdict before [`Report::judge`].
    pub(crate) const fn provisional(has_failed: bool) -> Self {
        if has_failed { Self::Failed } else { Self::Inconclusive }
    }
}

impl Report {
    /// The report of a search without any run.
    #[expect(clippy::disallowed_methods, reason = "no run sees this date")]
    pub(crate) fn new() -> Self {
        let date = humantime::format_rfc3339(std::time::SystemTime::now()).to_string()[..10].to_owned();
        Self { version: VERSION, date, project: "samestep".to_owned(), ..Self::default() }
    }

    pub(crate) fn set_doubt(&mut self, doubt: Option<Doubt>) {
        self.reason = doubt.map(|it| it.to_string());
        self.reason_kind = doubt;
    }

    /// Sets the verdict. Before, `verdict` says only whether a run has failed, and `reason` has any doubt about a pass.
    pub(crate) fn judge(&mut self) {
        if let Some(shard) = &mut self.shard {
            shard.doubt.clone_from(&self.reason);
        }
        if self.has_failed() {
            self.reason_kind = None;
            let doubt = self.reason.take().map(|doubt| NoteKind::Warning.note(doubt));
            self.notes.extend(doubt.filter(|doubt| !self.notes.contains(doubt)));
            return;
        }
        let is_unreached = self.properties.iter().any(|it| it.status == PropertyStatus::Unreached);
        let of_strict = (self.is_strict && is_unreached)
            .then(|| "an assertion or a test command was never reached, and --strict is set".to_owned());
        self.reason = self.reason.take().or(of_strict);
        self.verdict = if self.reason.is_some() { Verdict::Inconclusive } else { Verdict::Passed };
    }

    pub(crate) fn summary(&self) -> ShardSummary {
        ShardSummary {
            shard: self.shard.as_ref().map_or_default(|it| format!("{}/{}", it.number, it.count)),
            date: self.date.clone(),
            master_seed: self.master_seed.clone(),
            runs: self.runs,
            failed_runs: self.failed_runs,
            verdict: self.verdict,
        }
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.verdict == Verdict::Failed
    }

    pub(crate) const fn exit_code(&self) -> u8 {
        match self.verdict {
            Verdict::Passed => 0,
            Verdict::Failed => 1,
            Verdict::Inconclusive => INCONCLUSIVE,
        }
    }

    /// Writes each file in the format of its extension. An error of one file does not stop the others.
    pub(crate) fn write(&mut self, paths: &[PathBuf]) -> Result<()> {
        let error_of = |path: &PathBuf| {
            Some(format!("cannot write the report {}: {}", path.display(), self.write_one(path).err()?))
        };
        let errors: Vec<String> = paths.iter().filter_map(error_of).collect();
        if errors.is_empty() { Ok(()) } else { Err(errors.join("; ").into()) }
    }

    fn write_one(&mut self, path: &Path) -> Result<()> {
        let parent = Path::new(".").join(path).with_file_name("");
        fs::create_dir_all(&parent)?;
        for cause in &mut self.causes {
            cause.directory_from_report =
                cause.directory.as_ref().and_then(|it| way_from(&parent, it.as_ref()));
        }
        let text = match path.extension().and_then(|it| it.to_str()) {
            Some("xml") => Masked::markup(&self.junit()),
            Some("html") => Masked::markup(&self.html()),
            Some("md") => Masked::text(&self.markdown()),
            Some("lcov") => Masked::text(&self.coverage.as_ref().map_or_default(CodeCoverage::lcov)),
            _ => self.to_json(),
        };
        Ok(command::replace_file(path, &text)?)
    }

    /// Whether `samestep flaky` has made the runs.
    const fn is_of_lone_command(&self) -> bool {
        matches!(self.kind, TestKind::Lone { .. })
    }

    /// The noun for the things that `runs` counts.
    const fn unit(&self) -> &'static str {
        if self.crash.is_some() { "state" } else { "run" }
    }

    /// The verdict in capitals, and the rest of its line.
    fn conclusion(&self) -> (&'static str, String) {
        let runs = self.crash.as_ref().map_or_else(|| counted(self.runs, "run"), CrashSummary::extent);
        match self.verdict {
            Verdict::Inconclusive if self.reason_kind == Some(Doubt::Stopped) => {
                ("INCONCLUSIVE", format!("{}, after {runs}", Doubt::Stopped))
            }
            Verdict::Inconclusive => ("INCONCLUSIVE", self.reason.clone().unwrap_or_default()),
            Verdict::Failed => ("FAILED", format!("{} of {runs}", self.failed_runs)),
            Verdict::Passed => {
                if let Some(crash) = &self.crash {
                    return ("PASSED", format!("{runs}. In each state {}, {}", crash.model(), crash.rule));
                }
                if let Some(micros) = self.evidence.delay_micros {
                    let delayed: usize =
                        self.faults.values().filter_map(|it| it.get(Effect::Stall.name())).sum();
                    let extent = match delayed {
                        0 => "none with a delay".to_owned(),
                        _ => format!(
                            "{delayed} of them with delays of up to {} in all",
                            command::delay_text(micros)
                        ),
                    };
                    let tests = self.tests.map_or_default(|it| format!(". In a run without delays, {it}"));
                    let whole = match self.evidence.branched_runs {
                        0 => String::new(),
                        count => format!(
                            ". {} began at the start of the command, with new hash seeds and random numbers, and the others after its start-up",
                            counted(self.runs.saturating_sub(count), "run")
                        ),
                    };
                    return ("PASSED", format!("{runs}, {extent}{whole}{tests}"));
                }
                let mut checks = self.evidence.checks();
                checks.retain(|(_, runs)| *runs > 0);
                let most = checks.iter().map(|(_, runs)| *runs).max().unwrap_or(0);
                let runs = if most < self.runs { format!("{most} of {runs}") } else { runs };
                let name = |(name, runs): (String, usize)| {
                    if runs < most { format!("{name} (in {runs})") } else { name }
                };
                let saved = match self.saved_runs {
                    0 => String::new(),
                    count => format!("; {count} of them repeated saved failures"),
                };
                (
                    "PASSED",
                    format!(
                        "{runs} checked {}{saved}",
                        checks.into_iter().map(name).collect::<Vec<_>>().join(", ")
                    ),
                )
            }
        }
    }

    /// The notes, with those that follow from the other fields, in the order of their kinds.
    pub(crate) fn remarks(&self) -> Vec<Note> {
        let mut notes = self.notes.clone();
        notes.extend(crate::recheck::notes(&self.saved_results, !self.is_of_lone_command()));
        for Property { kind, name, .. } in
            self.properties.iter().filter(|it| it.status == PropertyStatus::Unreached)
        {
            notes.push(NoteKind::NotChecked.note(match kind.as_str() {
                "command" => format!("the test command {name} ended in no run"),
                _ => format!("the assertion {name:?} never held in any run"),
            }));
        }
        for (name, _) in
            self.evidence.checks().iter().filter(|(_, runs)| *runs == 0 && self.verdict != Verdict::Failed)
        {
            notes.push(NoteKind::NotChecked.note(format!("{name}, because of a known failure in each run")));
        }
        notes.extend(self.combinations.map(|Combinations { tried, total }| {
            let had = format!("the runs had {tried} of {total} combinations of `vary`");
            if tried < total {
                NoteKind::NotTried.note(format!("some settings, because {had}"))
            } else {
                NoteKind::Detail.note(had)
            }
        }));
        notes.sort_by_key(|note| note.kind);
        notes
    }

    /// A line for each remark of the wanted kinds, and for each known cause.
    fn lines(&self, is_wanted: impl Fn(NoteKind) -> bool) -> Vec<String> {
        let known = self.known.iter().map(KnownCause::to_string);
        self.remarks().iter().filter(|note| is_wanted(note.kind)).map(Note::to_string).chain(known).collect()
    }

    /// The lines about the coverage. Empty if the search has none.
    fn coverage_text(&self) -> String {
        let lcov = self.lcov.as_ref().map_or_default(|path| format!("  lcov: {}\n", path.display()));
        self.coverage.as_ref().map_or_default(|coverage| coverage.text("--runs or --time") + &lcov)
    }

    /// The sentence about the longest outage of a search that has passed, if it had one.
    fn outage_text(&self) -> Option<String> {
        crate::recheck::outage_text(self.evidence.outage_millis).filter(|_| self.verdict == Verdict::Passed)
    }

    /// The kinds of faults, and then a row for each service. Empty if the search has made no run.
    fn fault_table(&self) -> Vec<Vec<String>> {
        if let Some(crash) = &self.crash {
            return crash.table();
        }
        let mut kinds =
            Vec::from_iter(self.faults.values().flat_map(BTreeMap::keys).collect::<BTreeSet<_>>());
        if self.is_of_lone_command() {
            return Vec::new();
        }
        kinds.sort_by_key(|kind| {
            Effect::OF_PRESETS.iter().position(|it| it.name() == *kind).unwrap_or(usize::MAX)
        });
        let row = |name: &str, cell: &dyn Fn(&String) -> String| {
            [printable(name)].into_iter().chain(kinds.iter().map(|kind| cell(kind))).collect()
        };
        let head = (!kinds.is_empty()).then(|| row("", &String::clone));
        head.into_iter()
            .chain(
                self.faults
                    .iter()
                    .map(|(name, counts)| row(name, &|kind| counts.get(kind).unwrap_or(&0).to_string())),
            )
            .collect()
    }

    /// Each cause and each reason for abandoned runs: its number of runs, its headline and its command.
    fn entries(&self) -> impl Iterator<Item = (usize, String, String)> {
        let abandoned = |it: &Abandoned| {
            (it.runs, format!("abandoned: {}", headline(&it.message)), self.command_of_line(&it.replay))
        };
        self.causes
            .iter()
            .map(|it| (it.runs, headline(&it.message), it.command.clone()))
            .chain(self.abandoned.iter().map(abandoned))
    }

    pub(crate) fn command_of(&self, cause: &Cause) -> String {
        let of_directory = cause
            .directory
            .as_ref()
            .map(|it| format!("samestep replay {}", crate::terminal::word(it.as_ref())));
        of_directory.unwrap_or_else(|| self.command_of_line(&cause.replay))
    }

    fn command_of_line(&self, line: &str) -> String {
        if self.replayer.is_empty() || self.is_of_lone_command() {
            return String::new();
        }
        if line.len() > command::TYPED_BYTES_MAX {
            return "(the replay line is too long for a command)".to_owned();
        }
        format!("{} '{}'", self.replayer, line.replace('\'', ""))
    }
}

fn headline(message: &str) -> String {
    printable(message.lines().next().unwrap_or_default())
}

pub(crate) const INCONCLUSIVE: u8 = 3;
/// Raised when a key is removed or changes its meaning.
pub(crate) const VERSION: u32 = 1;
