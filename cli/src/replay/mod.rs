//! `samestep replay`.

mod evidence;
mod gdb;
mod verdict;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use samestep_compose::{Exec, Project};
use samestep_sim::command::{
    ExplainedRun, FixSearch, Output, SAVED_FILE, read_text, replay, subject_of_failure,
};

use crate::Result;
use crate::args::{DEFAULT_RUNS, RESULTS, ReplayArgs};
use crate::files::{Files, read_json};
use crate::recheck::{failure_text, pass_text};
use crate::terminal::{files_text, log_printer, note, print, word};
pub(crate) use verdict::Verdict;
use verdict::verdict_of_pass;

/// Returns the exit code.
pub(crate) fn run(args: ReplayArgs) -> Result<u8> {
    let (files, line, directory) = find(&args)?;
    let project = if args.serve_gdb { files.load_quietly() } else { files.load() }?;
    if let Some(directory) = &args.export {
        return evidence::export((&files, &project), (args.failure.as_ref(), &line), directory, args.at)
            .map(|()| 0);
    }
    if args.looks_inside() {
        return inspect(args, project, &line);
    }
    let replayer = format!("samestep replay{} {}", files.options(), word(args.failure.as_ref()));
    let searcher = format!("samestep test{}", files.options());
    let output = files.output(&project, directory)?;
    Ok(repeat(&args, &project, &line, &output, [&replayer, &searcher], None)?.conclude())
}

/// Repeats the run of a line with the option that [looks inside it](ReplayArgs::looks_inside). Returns the exit code.
pub(crate) fn inspect(args: ReplayArgs, project: Project, line: &str) -> Result<u8> {
    if let Some(service) = &args.gdb {
        return if args.serve_gdb {
            gdb::serve(&project, line, service, args.at)
        } else {
            gdb::start(project, service, &args.command)
        };
    }
    if let Some(service) = &args.strace {
        return evidence::strace(&project, line, service, args.at, args.logs);
    }
    let service = args.exec.expect("an option must look inside the run");
    // The run of the command ends early, so only a whole one has the saved hash.
    evidence::first_run(&project, line, None)?;
    project.exec(line, &Exec { at: args.at, service, words: args.command }, note)
}

/// Repeats the run of a line, and checks its fix. The commands are those that repeat this replay, and that search again.
pub(crate) fn repeat(
    args: &ReplayArgs,
    project: &Project,
    line: &str,
    output: &Output,
    [replayer, searcher]: [&str; 2],
    delay_max: Option<Duration>,
) -> Result<Verdict> {
    let search = FixSearch {
        search_runs: DEFAULT_RUNS.get(),
        similar_runs: args.runs.or(args.logs.then_some(0)),
        other_saved_failures: other_saved_failures(line, &output.directory),
        has_short_runs: project.has_short_runs(),
        jobs: args.jobs.map(NonZeroUsize::get),
        snapshots: Project::SNAPSHOTS,
    };
    let (run, check) =
        replay(line, output, args.logs.then(log_printer), &search, &|test| project.define(test))?;
    run.changes.iter().for_each(|warning| note(&warning.to_string()));
    print(&format!("{}{}", run.text, files_text(run.directory.as_ref())));
    let has_saved_cause = line.contains('#');
    let Some(check) = check else {
        return Ok(match run.failure {
            Some(_) => verdict_of_failure(&run, "the replayed run"),
            None if run.has_fewer_tests => Verdict::Inconclusive(
                "the saved run passes with fewer tests than a run without delays, so the failed test may skip itself when it is late"
                    .to_owned(),
            ),
            None if run.is_of_older_line && (search.similar_runs == Some(0) || !has_saved_cause) => {
                Verdict::NotConfirmed(
                    "the replayed run passes, but its line is from an older release. No other run was made"
                        .to_owned(),
                )
            }
            None if search.similar_runs == Some(0) || !has_saved_cause => {
                Verdict::Passed("the replayed run. No other run was made".to_owned())
            }
            None => Verdict::NotConfirmed("the saved failure is still there, as a known one".to_owned()),
        });
    };
    if let Some(limit) = delay_max {
        print(&format!("Each similar run could have delays of up to {limit:?} in all, which --delay sets."));
    }
    if run.failure.is_some() {
        print(&failure_text(&check, &run, has_saved_cause));
        return Ok(verdict_of_failure(&run, "a new run"));
    }
    print(&pass_text(&check, replayer, searcher));
    if check.has_fewer_tests {
        return Ok(Verdict::NotConfirmed(SKIPS.to_owned()));
    }
    Ok(verdict_of_pass(&check.recheck))
}

fn verdict_of_failure(run: &ExplainedRun, which: &str) -> Verdict {
    if run.is_abandoned {
        Verdict::Inconclusive(format!("{which} was abandoned"))
    } else {
        Verdict::Failed(which.to_owned())
    }
}

/// The saved lines of the failures in `directory` and in its fellow shards that have the subject of `line`, if that is one
/// of them. Each search replaces the failures of its subject, so they are those of one search.
fn other_saved_failures(line: &str, directory: &Path) -> Vec<String> {
    let directory = directory.canonicalize().unwrap_or_default();
    let shards = directory
        .parent()
        .filter(|_| number(&directory, "shard-").is_some())
        .map(|it| numbered(it, "shard-"));
    let failures = shards.unwrap_or_else(|| vec![directory]).into_iter().flat_map(|it| numbered(&it, ""));
    let all: Vec<_> =
        failures.filter_map(|it| Some((subject_of_failure(&it), saved_in(&it).ok()?.0))).collect();
    let own = all.iter().find(|(_, it)| it.split(" #").next() == line.split(" #").next());
    all.iter().filter(|it| own.is_some_and(|own| own.0 == it.0)).map(|(_, line)| line.clone()).collect()
}

/// The entries of `parent` whose name is `prefix` and a number, in the order of those numbers.
fn numbered(parent: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(parent).into_iter().flatten().flatten();
    let mut paths: Vec<_> = entries.map(|it| it.path()).filter(|it| number(it, prefix).is_some()).collect();
    paths.sort_by_key(|path| number(path, prefix));
    paths
}

fn number(path: &Path, prefix: &str) -> Option<u64> {
    path.file_name()?.to_str()?.strip_prefix(prefix)?.parse().ok()
}

/// Names the failures that the user may have meant by the `missing` path.
fn saved_beside(missing: &Path) -> String {
    let parents = missing.parent().into_iter().chain([Path::new(RESULTS)]);
    match parents.map(|parent| numbered(parent, "")).find(|all| !all.is_empty()).as_deref() {
        Some([only]) => format!("the only saved failure is {}", only.display()),
        Some([first, .., last]) => {
            format!("the saved failures are {} to {}", first.display(), last.display())
        }
        _ => "no failure is saved here. A search replaces the earlier failures of the same command or Compose files".to_owned(),
    }
}

/// The saved line in the directory of a failure, and the directory for the files of its replay.
pub(crate) fn saved_in(path: &Path) -> Result<(String, PathBuf)> {
    if !path.exists() {
        return Err(format!("{} does not exist: {}", path.display(), saved_beside(path)).into());
    }
    let report = read_json(&path.join("report.json"))?;
    let [line, message] =
        [&report["replay"], &report["failure"]["message"]].map(|it| it.as_str().unwrap_or_default());
    // Releases did not write that file.
    let saved = read_text(&path.join(SAVED_FILE)).ok().filter(|saved| saved.starts_with(line));
    let line = saved.unwrap_or_else(|| format!("{line} # {message}"));
    let parent = path.parent().filter(|it| path.file_name().is_some() && *it != Path::new(""));
    Ok((line, parent.map_or_else(|| path.join(".."), Into::into)))
}

/// The regression file of a flaky test that has this replay line.
fn flaky_file_with(line: &str) -> Option<PathBuf> {
    let without_comment = |line: &str| line.split(" #").next().map(str::to_owned);
    let has_line = |text: String| text.lines().any(|it| without_comment(it) == without_comment(line));
    let files = std::fs::read_dir("sim-regressions/flaky").ok()?.flatten().map(|it| it.path());
    files.filter(|path| read_text(path).is_ok_and(has_line)).min()
}

/// The project, the replay line, and the directory for the files of the replay.
fn find(args: &ReplayArgs) -> Result<(Files, String, PathBuf)> {
    let path = Path::new(&args.failure);
    if path.is_file() {
        return Err(format!(
            "{} is a file: name the directory of a failure, or pass one replay line in quotes",
            path.display()
        )
        .into());
    }
    if path.is_dir() || !args.failure.starts_with(|letter: char| letter.is_ascii_digit()) {
        let (line, directory) = saved_in(path)?;
        return Ok((Files::of_failure(path, args.project.selection(&[]))?, line, directory));
    }
    if let Some(file) = flaky_file_with(&args.failure) {
        return Err(format!(
            "this line is from {}, which does not have its test command. Run `samestep flaky -- COMMAND` with the command \
             that found it: that search repeats the line first",
            file.display()
        )
        .into());
    }
    let meant = Path::new(RESULTS).join(path);
    let files = Files::find(args.project.selection(&[])).map_err(|error| {
        if meant.is_dir() {
            format!(
                "a number is a seed for a Compose file. For the failure, run: samestep replay {}",
                word(&meant)
            )
            .into()
        } else {
            error
        }
    })?;
    let directory = files.default_output();
    if args.failure.parse::<u64>().is_ok() && directory.join(path).is_dir() {
        note(&format!(
            "note: this runs the seed {}, and not the failure in {}",
            args.failure,
            directory.join(path).display()
        ));
    }
    // A report prints a line without its cause and its rate, which the regression file has.
    let regressions = read_text(&files.regressions()).unwrap_or_default();
    let saved =
        regressions.lines().find(|it| it.split_once(" #").is_some_and(|(line, _)| line == args.failure));
    Ok((files, saved.unwrap_or(&args.failure).to_owned(), directory))
}

const SKIPS: &str = "some similar runs passed with fewer tests, so the failed test may skip itself when it is late. If another \
                     test does that, run `samestep flaky` with only the failed one";
