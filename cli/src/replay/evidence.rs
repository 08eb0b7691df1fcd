//! `samestep replay` with `--export` or `--strace`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::time::Duration;

use samestep_compose::{Project, Replay};
use samestep_sim::command::{Listener, LogLine, RunEnd};

use crate::Result;
use crate::files::{Files, hide_from_failure};
use crate::report::INCONCLUSIVE;
use crate::terminal::{note, print, print_log_line, word};

/// Makes the run without a look inside. `at` must be within it.
pub(crate) fn first_run(project: &Project, line: &str, at: Option<Duration>) -> Result<Replay> {
    let replay = project.replay(line)?;
    replay.original().warnings.iter().for_each(|warning| note(&warning.to_string()));
    let end = replay.original().end.time;
    if at.is_some_and(|at| at > end) {
        return Err(format!("the run ends at {}: choose an earlier `--at`", seconds(end)).into());
    }
    Ok(replay)
}

/// The text and the exit code for a repetition of the first run.
pub(crate) fn conclusion(replay: &Replay, end: &RunEnd) -> (String, u8) {
    let mut text = format!("the run ended at {} with hash {:016x}", seconds(end.time), end.hash);
    let expected = replay.original().end.hash;
    if end.hash == expected {
        text += ", as it does unobserved\n";
    } else {
        let _ = writeln!(
            text,
            "\nwarning: this replay differs from the unobserved run, whose hash is {expected:016x}"
        );
    }
    text += &end.failure.as_ref().map_or("it passes\n".to_owned(), |failure| format!("failure: {failure}\n"));
    (text, if end.is_abandoned { INCONCLUSIVE } else { end.failure.is_some().into() })
}

/// Prints the system calls of a service from `at` on. Returns the exit code.
pub(crate) fn strace(
    project: &Project,
    line: &str,
    service: &str,
    at: Option<Duration>,
    logs: bool,
) -> Result<u8> {
    let name = project.container(service)?.0.to_owned();
    let replay = first_run(project, line, at)?;
    let show = move |line: LogLine<'_>| {
        if line.time >= at.unwrap_or_default() {
            print_log_line(line);
        }
    };
    let listener = Listener::new(move |line| {
        if logs || line.node == name {
            show(line);
        }
    });
    let (text, code) = conclusion(&replay, &replay.trace(service, listener, show)?);
    print(&text);
    Ok(code)
}

/// Writes the files at `at`, or by default at the last crash. `failure` is the argument that named the run.
pub(crate) fn export(
    (files, project): (&Files, &Project),
    (failure, line): (&Path, &str),
    directory: &Path,
    at: Option<Duration>,
) -> Result<()> {
    let is_new = directory.symlink_metadata().is_err();
    if !is_new && !fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none()) {
        return Err(format!(
            "{} is not an empty directory: remove it, or name another one",
            directory.display()
        )
        .into());
    }
    let created =
        directory.ancestors().take_while(|it| *it != Path::new("") && it.symlink_metadata().is_err()).last();
    let replay = first_run(project, line, at)?;
    let original = replay.original();
    let time = at.or(original.crashes.last().map(|(time, _)| *time)).unwrap_or(original.end.time);
    let exported = replay.export(time, directory, files.directory())?;
    if let Some(created) = created {
        hide_from_failure(failure, created);
    }

    let mut text = format!("exported the files at {}, {}\n", seconds(time), moment(&replay, time));
    let paths: Vec<String> =
        exported.contents.iter().map(|(path, _)| one_line(&path.to_string_lossy())).collect();
    let width = paths.iter().map(String::len).max().unwrap_or(0);
    for (path, (_, meaning)) in paths.iter().zip(&exported.contents) {
        let _ = writeln!(text, "  {path:<width$}  {}", one_line(meaning));
    }
    text += "to start a service on them:\n";
    if let Some(script) = &exported.owners_script {
        let _ = writeln!(text, "  sudo sh {}", word(script));
    }
    let (options, last) = (files.options(), word(&exported.compose_override));
    print(&format!("{text}  docker compose{options} -f {last} up --no-deps SERVICE"));
    if at.is_none() {
        let last_crashes: BTreeMap<_, _> =
            original.crashes.iter().map(|(time, name)| (name, *time)).collect();
        for (name, earlier) in last_crashes.into_iter().filter(|(_, last)| *last < time) {
            note(&format!(
                "note: {name} has crashed earlier. For its files before recovery, add `--at {}`",
                seconds(earlier)
            ));
        }
    }
    exported.warnings.iter().for_each(|warning| note(&format!("warning: {}", one_line(warning))));
    Ok(())
}

fn moment(replay: &Replay, time: Duration) -> String {
    let original = replay.original();
    let crashed = original.crashes.iter().filter(|(at, _)| *at == time).map(|(_, name)| name.as_str());
    let crashed: Vec<&str> = crashed.collect();
    let next = original.crashes.iter().find(|(at, _)| *at > time);
    match next {
        _ if !crashed.is_empty() => format!("as the crash of {} left them", crashed.join(" and ")),
        Some((at, name)) => format!("with unsynced changes, before the crash of {name} at {}", seconds(*at)),
        None if time == original.end.time => "the end of the run, with unsynced changes".to_owned(),
        None => "with unsynced changes".to_owned(),
    }
}

/// In the form of `--at`.
fn seconds(time: Duration) -> String {
    format!("{}.{:09}s", time.as_secs(), time.subsec_nanos())
}

/// A program has chosen the names of its files.
fn one_line(text: &str) -> String {
    text.replace('\n', "\\n")
}
