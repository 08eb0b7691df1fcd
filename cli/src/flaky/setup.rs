//! The settings of a search, the project that follows from them, and the record from which a replay gets them again.

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};
use std::time::Duration;

use samestep_compose::{Counts, LoneCommand, Project};
use samestep_guest::service::Bind;
use samestep_sim::command::{Note, NoteKind, Output, replace_file};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::build::Program;
use super::regressions::REGRESSIONS;
use crate::args::FlakyArgs;
use crate::files::{RECORD, create_for_failures, read_json, record_text};
use crate::subject::machine::Machine;
use crate::subject::{Subject, require_program};
use crate::terminal::{note, word};
use crate::variables::Variables;
use crate::{Result, variables};

#[derive(Clone)]
pub(super) struct Setup {
    pub(super) subject: Subject,
    pub(super) delay: Duration,
    pub(super) timeout: Duration,
    /// The least number of tests that the search has run. 0 if that is unknown.
    pub(super) tests: u64,
    /// The simulated time of the run without delays. `None` if that is unknown.
    duration: Option<Duration>,
    /// Whether that number leaves out the files without a test. Release 0.1.2 counted these.
    omits_empty_files: bool,
}

/// The key `flaky` of a failure's `project.json`.
#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    /// See [`Subject::record`].
    subject: Value,
    /// See [`Program::id`].
    program: String,
    delay_micros: u32,
    timeout_millis: u32,
    tests: u64,
    #[serde(default)]
    omits_empty_files: bool,
    #[serde(default)]
    duration_millis: Option<u64>,
    /// See [`variables::record`].
    variables: Value,
}

impl Setup {
    pub(super) fn new(args: &FlakyArgs, output: &Path) -> Result<Self> {
        let results = args.search.report.iter().flat_map(|it| samestep_sim::command::with_temporary_file(it));
        let subject = Subject::of_command(
            &args.command,
            &args.share,
            results.chain([output.into(), REGRESSIONS.into()]),
        )?;
        Ok(Self {
            subject,
            delay: args.delay,
            timeout: args.timeout,
            tests: 0,
            duration: None,
            omits_empty_files: true,
        })
    }

    /// Also returns the [id](Program::id) of the program that has failed.
    pub(super) fn of_failure(failure: &Path, prints_changes: bool) -> Result<(Self, String)> {
        let path = failure.join(RECORD);
        let saved = read_json(&path)?["flaky"].take();
        if saved["format"].as_u64() > Some(FORMAT.into()) {
            return Err(format!(
                "a later release of Samestep saved {}: upgrade to replay it",
                failure.display()
            )
            .into());
        }
        let corrupt = || format!("{} is corrupt: run `samestep flaky` again", path.display());
        let record: Record = serde_json::from_value(saved).map_err(|_| corrupt())?;
        if prints_changes {
            print_changes(record.variables);
        }
        let setup = Self {
            subject: Subject::of_record(&record.subject, failure).ok_or_else(corrupt)?,
            tests: record.tests,
            duration: record.duration_millis.map(Duration::from_millis),
            omits_empty_files: record.omits_empty_files,
            delay: Duration::from_micros(record.delay_micros.into()),
            timeout: Duration::from_millis(record.timeout_millis.into()),
        };
        Ok((setup, record.program))
    }

    /// The settings for a test whose run without delays now takes this `duration`. A longer sleep in place of a wait makes
    /// that run longer, and hides its race from the old limit on delays. A wait or a raised timeout does neither.
    pub(super) fn grown(&self, duration: Duration) -> Option<Self> {
        let growth =
            Duration::from_millis(duration.checked_sub(self.duration?)?.as_millis().try_into().ok()?)
                .min(GROWTH_MAX);
        // A delay can come after the added sleep, so the timeout allows both.
        (!self.delay.is_zero() && growth > self.delay / 100).then(|| Self {
            delay: (self.delay + growth).min(GROWTH_MAX),
            timeout: self.timeout + 2 * growth,
            duration: Some(duration),
            ..self.clone()
        })
    }

    /// The number of passed tests, counted as [`Self::tests`] was.
    pub(super) const fn comparable(&self, counts: Counts) -> u64 {
        if self.omits_empty_files || counts.passed == 0 {
            counts.passed
        } else {
            counts.passed.saturating_add(counts.empty_files)
        }
    }

    pub(super) fn project(&self, program: &Program) -> Result<Project> {
        let mut subject = self.subject.clone();
        subject.shares.extend_from_slice(&program.shares);
        let Machine { mut binds, variables, user_id, hard_links, .. } = Machine::new(&subject)?;
        let texts = variables
            .into_iter()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let mut environment: BTreeMap<_, _> = texts.filter(|(name, _)| !is_of_terminal(name)).collect();
        environment.extend(program.variables.clone());
        let first = &program.words[0];
        if let Some(copy) = &program.copy {
            binds.insert(first.into(), Bind::Project(copy.clone()));
        } else {
            require_program(first, &program.directory, &environment["PATH"])?;
        }
        Ok(Project::of_command(LoneCommand {
            name: program.name.clone(),
            words: program.words.clone(),
            directory: program.directory.clone(),
            environment,
            binds,
            hard_links,
            mount_points: subject.mounts,
            user_id,
            delay_max: self.delay,
            timeout: self.timeout,
        }))
    }

    /// Creates the directory for failures.
    pub(super) fn output(&self, program: &Program, directory: PathBuf) -> Result<Output> {
        create_for_failures(&directory)
            .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
        let record = Record {
            format: FORMAT,
            subject: self.subject.record(&directory)?,
            program: program.id.clone(),
            tests: self.tests,
            duration_millis: self.duration.map(|it| it.as_millis().try_into()).transpose()?,
            omits_empty_files: self.omits_empty_files,
            delay_micros: self.delay.as_micros().try_into()?,
            timeout_millis: self.timeout.as_millis().try_into()?,
            variables: variables::record(&own_variables()),
        };
        let text = record_text(&json!({ "version": 1, "flaky": record }));
        let subject = self.subject.identity("flaky")? + &program.id;
        Ok(Output { directory, subject, replayer: String::new(), files: vec![(RECORD.to_owned(), text)] })
    }

    /// The way to give the test a server, if it has found none at these `ports`.
    pub(super) fn advice_on_ports(&self, ports: &[u16]) -> Option<Note> {
        let names: Vec<String> = ports.iter().take(PORTS_MAX).map(|port| format!("port {port}")).collect();
        let text = format!(
            "the test's connections to {} were refused, because the simulated machine has none of your servers. Start the \
             server inside the command: samestep flaky -- sh -c 'SERVER >/dev/null & sleep 2; \"$@\"' sh {}",
            names.join(" and "),
            self.subject.shown_command()
        );
        (!ports.is_empty()).then(|| NoteKind::Warning.note(text))
    }

    pub(super) fn longer_search(&self) -> String {
        let shares: Vec<String> =
            self.subject.shares.iter().map(|path| format!(" --share {}", word(path))).collect();
        let Self { subject, delay, timeout, .. } = self;
        format!(
            "samestep flaky --runs 2000 --delay {delay:?} --timeout {timeout:?}{} -- {}",
            shares.concat(),
            subject.shown_command()
        )
    }
}

/// Adds the facts of the run without delays to the record of a failure. Without `tests`, a replay only requires one test.
pub(super) fn add_first_run(failure: &Path, tests: Option<u64>, duration: Option<Duration>) {
    let path = failure.join(RECORD);
    if let Ok(mut record) = read_json(&path)
        && let Some(own) = record.get_mut("flaky").filter(|it| it.is_object())
    {
        own["tests"] = tests.unwrap_or(0).into();
        own["duration_millis"] = duration.and_then(|it| u64::try_from(it.as_millis()).ok()).into();
        let _disk_may_be_full = replace_file(&path, &record_text(&record));
    }
}

/// The variables that a replay takes from its own environment.
fn own_variables() -> Variables {
    let all =
        env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok())));
    all.filter(|(name, _)| !is_of_terminal(name) && !["PATH", "PWD"].contains(&name.as_str())).collect()
}

fn print_changes(saved: Value) {
    let Value::Object(mut saved) = saved else { return };
    let mut now: Variables = saved.keys().map(|name| (name.clone(), None)).collect();
    now.extend(own_variables());
    for name in now.keys() {
        saved.entry(name).or_insert(Value::Null);
    }
    let changes = variables::changes(&saved.into(), &now);
    changes.iter().take(CHANGES_MAX).for_each(|warning| note(warning));
    if changes.len() > CHANGES_MAX {
        note(&format!("warning: in all, {} variables differ from those of the search", changes.len()));
    }
}

/// Whether a variable differs between two terminals of one user, or under gdb. It would move the memory of a replay.
fn is_of_terminal(name: &str) -> bool {
    const NAMES: &str = "_ OLDPWD SHLVL LINES COLUMNS TERM COLORTERM WINDOWID STY WINDOW GPG_TTY SSH_CLIENT SSH_CONNECTION SSH_TTY SSH_AUTH_SOCK";
    const PREFIXES: &str =
        "TERM_ TMUX XDG_SESSION_ GNOME_TERMINAL_ KONSOLE_ KITTY_ ALACRITTY_ WEZTERM_ VSCODE_ WT_ WSL_INTEROP";
    NAMES.split(' ').any(|it| it == name) || PREFIXES.split(' ').any(|it| name.starts_with(it))
}

const FORMAT: u32 = 1;
const GROWTH_MAX: Duration = Duration::from_secs(3600);
const CHANGES_MAX: usize = 3;
const PORTS_MAX: usize = 4;
