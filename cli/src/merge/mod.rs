//! `samestep merge`.

pub(crate) mod digests;
mod shards;
pub(crate) mod sum;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Component, Path, PathBuf};

use samestep_sim::command::{Doubt, Effect, NoteKind, save};

use crate::Result;
use crate::args::MergeArgs;
use crate::ending::Ending;
use crate::files::{read_json, way_from};
use crate::report::{Cause, Report, VERSION, Verdict};
use crate::terminal::{counted, note};

/// A report with the path of its file.
type Input<'a> = (&'a Path, Report);

/// Returns the exit code.
pub(crate) fn run(args: &MergeArgs) -> Result<u8> {
    let outputs: Vec<PathBuf> = args.report.iter().flat_map(fs::canonicalize).collect();
    if let Some(both) = args.reports.iter().find(|it| it.canonicalize().is_ok_and(|it| outputs.contains(&it)))
    {
        return Err(format!("{} is also an input: choose another name for --report", both.display()).into());
    }
    Ending { reports: &args.report, is_verbose: args.verbose }.conduct(Report::new(), || merge_files(args))
}

fn merge_files(args: &MergeArgs) -> Result<Report> {
    let (mut inputs, mut problems) = (Vec::new(), Vec::new());
    for path in &args.reports {
        // A lost machine must not hide the finds of the others.
        match read(path) {
            Ok(report) => inputs.push((path.as_path(), report)),
            Err(error) => problems.push(format!("cannot read {}: {error}", path.display())),
        }
    }
    if inputs.is_empty() {
        return Err(problems.join("\n").into());
    }
    note(&format!("merging {}", counted(inputs.len(), "report")));
    let regressions = args.regressions.clone().unwrap_or_else(|| default_regressions(&inputs));
    let mut merged = merge(inputs, problems, args.strict);
    save_regressions(&mut merged, &regressions);
    Ok(merged)
}

/// `problems` has the reasons against a pass that are known so far.
fn merge(mut inputs: Vec<Input>, mut problems: Vec<String>, is_strict: bool) -> Report {
    problems.extend(shards::check(&mut inputs));
    problems.extend(digests::conflicts(&inputs));
    let mut merged = sum::of(&inputs);
    for (path, mut cause) in sum::causes(&inputs) {
        cause.directory = find_directory(path, &cause);
        cause.command = merged.command_of(&cause);
        merged.causes.push(cause);
    }
    let doubt = problems.first().map(|first| match problems.len() - 1 {
        0 => first.clone(),
        more => format!("{first}; and {}", counted(more, "other problem")),
    });
    merged.notes.extend(problems.iter().map(|problem| NoteKind::Warning.note(problem)));
    let reports = || inputs.iter().map(|(_, report)| report);
    merged.is_strict = is_strict || reports().flat_map(|it| &it.shard).any(|shard| shard.strict);
    merged.verdict = Verdict::provisional(reports().any(Report::has_failed));
    merged.reason = doubt.filter(|_| !merged.has_failed());
    if merged.reason.is_none() && !merged.has_failed() {
        let runs_with =
            |effect: Effect| merged.faults.values().filter_map(|it| it.get(effect.name())).max().copied();
        merged.set_doubt(Doubt::of_requested_faults(runs_with));
    }
    merged
}

fn read(path: &Path) -> Result<Report> {
    const ADVICE: &str = "name the files that `samestep test --report FILE.json` has written";
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > BYTES_MAX {
        return Err(format!("it is not a file of at most {} MiB; {ADVICE}", BYTES_MAX >> 20).into());
    }
    let text = samestep_sim::command::read_text(path)?;
    let report = Report::from_json(&text).map_err(|error| format!("{error}; {ADVICE}"))?;
    match report.version {
        _ if report.master_seed.is_empty() => {
            Err(format!("it is not a report from `samestep test`; {ADVICE}").into())
        }
        VERSION => Ok(report),
        other => {
            Err(format!("it has version {other}; use the release of Samestep that has written it").into())
        }
    }
}

/// The directory of a cause after the files of its shard were gathered, relative to the working directory.
fn find_directory(report: &Path, cause: &Cause) -> Option<String> {
    let beside = report.with_file_name("");
    let parts: Vec<Component> = Path::new(cause.directory.as_ref()?).components().collect();
    let ends = (0..parts.len()).map(|start| parts[start..].iter().collect::<PathBuf>());
    let mut candidates = cause
        .directory_from_report
        .iter()
        .map(|it| beside.join(it))
        .chain(ends.flat_map(|end| [beside.join(&end), end]));
    let found = candidates
        .find(|it| read_json(&it.join("report.json")).is_ok_and(|saved| saved["replay"] == cause.replay))?;
    way_from(Path::new("."), &found)
}

/// The path that the shards have used. A report cannot name a file outside of the working directory.
fn default_regressions(inputs: &[Input]) -> PathBuf {
    let mut paths = inputs.iter().flat_map(|(_, it)| &it.shard).map(|shard| Path::new(&shard.regressions));
    let (path, name) = paths
        .find_map(|path| Some((path, path.file_name()?)))
        .unwrap_or((Path::new(""), "compose.txt".as_ref()));
    let project = path.ancestors().nth(2).filter(|it| {
        it.is_dir() && it.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
    });
    if path.parent().is_some_and(|it| it.ends_with(OF_FLAKY)) {
        return Path::new(OF_FLAKY).join(name);
    }
    project.unwrap_or(Path::new("")).join("sim-regressions").join(name)
}

fn save_regressions(merged: &mut Report, path: &Path) {
    let lines: Vec<&String> = merged.causes.iter().flat_map(|cause| &cause.regression).collect();
    if !lines.is_empty() {
        merged.notes.push(match lines.iter().try_for_each(|line| save(line, path)) {
            Ok(()) => NoteKind::SavedFailure.note(format!(
                "saved {} in {}: commit that file",
                counted(lines.len(), "failure"),
                path.display()
            )),
            Err(error) => NoteKind::Warning.note(format!("{}: {error}", path.display())),
        });
    }
}

const OF_FLAKY: &str = "sim-regressions/flaky";
const BYTES_MAX: u64 = 512 << 20;
