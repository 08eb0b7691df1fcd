//! The command that `crash` or `flaky` tests, and the record from which a replay gets it again.

#![expect(clippy::disallowed_methods, reason = "the command gets the variables and the date of its user")]

pub(crate) mod machine;
mod template;

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf, absolute};
use std::time::{Duration, SystemTime};
use std::{env, fs};

use samestep_secrets::{Names, certain_values, declare, mask, names_of, variables};
use serde_json::{Value, json};

use crate::Result;
use crate::args::RESULTS;
use machine::mount_points;

#[derive(Clone)]
pub(crate) struct Subject {
    /// Absolute, and without links.
    pub(crate) directory: PathBuf,
    /// In the syntax of the shell.
    pub(crate) command: String,
    pub(crate) check: Option<String>,
    pub(crate) shares: Vec<PathBuf>,
    /// A rename across one of these fails with `EXDEV`, as on the machine of the search.
    pub(crate) mounts: Vec<PathBuf>,
    /// `false` for a saved failure of format 1.
    pub(crate) unbuffers_python: bool,
    /// The paths of results, which the command does not see.
    pub(crate) hidden: Vec<PathBuf>,
    /// The value of `PATH`. Other variables may be secrets, so a replay uses its own.
    pub(crate) searched: String,
    /// The day on which the clock begins.
    pub(crate) date: String,
    /// `None` until it is known whether the command reads its standard input.
    pub(crate) input: Option<Vec<u8>>,
}

impl Subject {
    /// A command in the current directory, which does not see the paths of `results`.
    pub(crate) fn of_command(
        words: &[impl AsRef<OsStr>],
        shares: &[PathBuf],
        results: impl Iterator<Item = PathBuf>,
    ) -> Result<Self> {
        let directory =
            fs::canonicalize(".").map_err(|error| format!("cannot open the current directory: {error}"))?;
        let results = results.chain([RESULTS.into()]);
        let hidden: Vec<PathBuf> = results.map(|it| resolved(&it)).collect::<Result<_>>()?;
        declare(&without_results(names_of(&variables(&directory)), &hidden));
        let tomorrow =
            humantime::format_rfc3339(SystemTime::now() + Duration::from_secs(24 * 3600)).to_string();
        Ok(Self {
            command: words.iter().map(|word| quoted(word.as_ref())).collect::<Vec<_>>().join(" "),
            check: None,
            shares: shares.iter().map(absolute).collect::<std::io::Result<_>>()?,
            mounts: mount_points(&directory, shares),
            unbuffers_python: true,
            hidden,
            directory,
            searched: env::var("PATH").unwrap_or_else(|_| "/usr/local/bin:/usr/bin:/bin".to_owned()),
            date: tomorrow.split('T').next().unwrap_or_default().to_owned(),
            input: None,
        })
    }

    /// The command for a report. A shell has put the values of variables into its words, whose quotes can split a value.
    pub(crate) fn shown_command(&self) -> String {
        let words = shlex::split(&self.command).unwrap_or_default();
        let masked: Vec<String> = words.iter().map(|word| mask(word)).collect();
        if masked == words {
            return self.command.clone();
        }
        masked.iter().map(|word| quoted(word.as_ref())).collect::<Vec<_>>().join(" ")
    }

    /// The directory as a path of the node's disk.
    pub(crate) fn top(&self) -> &Path {
        self.directory.strip_prefix("/").unwrap_or(&self.directory)
    }

    /// A path of the node's disk, as the user would type it. It has one line.
    pub(crate) fn show(&self, path: &Path) -> String {
        let path = path.strip_prefix(self.top()).map_or_else(|_| Path::new("/").join(path), Path::to_owned);
        match path.to_str() {
            Some("") => ".".to_owned(),
            Some(text) => text.replace('\n', "\\n"),
            None => path.as_os_str().as_bytes().escape_ascii().to_string(),
        }
    }

    /// A text that is equal for two searches of `subcommand` with the same command. Its hash must not reveal a password.
    pub(crate) fn identity(&self, subcommand: &str) -> Result<String> {
        let record = &self.record(&self.directory)?["crash"];
        Ok(json!([subcommand, record["directory"], record["command"], record["check"]]).to_string())
    }

    /// The command with the names of its secrets instead of their values. A command without a secret stays as it is.
    pub(crate) fn command_without_secrets(&self) -> Result<String> {
        let command = self.record(&self.directory)?["crash"]["command"].take();
        Ok(if command.is_string() { self.command.clone() } else { command.to_string() })
    }

    /// The record for the failures in `output`.
    pub(crate) fn record(&self, output: &Path) -> Result<Value> {
        let texts = |paths: &[PathBuf]| paths.iter().map(|path| path.to_string_lossy()).collect::<Value>();
        let names = without_results(certain_values(&variables(&self.directory)), &self.hidden);
        let saved = |text: &str| template::of(text, &names, &self.directory, str::to_owned);
        // The quotes of the whole command can split a value.
        let words: Vec<Value> =
            shlex::split(&self.command).iter().flatten().map(|word| saved(word)).collect();
        let input = self.input.as_deref().map_or_default(latin_1);
        Ok(json!({
            "version": 1,
            "hidden": texts(&self.hidden),
            "crash": {
                "format": FORMAT,
                "directory": self.directory.to_string_lossy(),
                "output": resolved(output)?.strip_prefix(&self.directory).ok().map(Path::to_string_lossy),
                "command": if words.iter().all(Value::is_string) { json!(self.command) } else { words.into() },
                "check": self.check.as_deref().map(saved),
                "shares": texts(&self.shares),
                "mounts": texts(&self.mounts),
                "path": self.searched,
                "date": self.date,
                "input": template::of(&input, &names, &self.directory, |value| latin_1(value.as_bytes())),
            },
        }))
    }

    /// `None` if the record is corrupt. Fails if a variable is unset whose value the command needs.
    pub(crate) fn of_record(record: &Value, failure: &Path) -> Result<Option<Self>> {
        let mut record = record.clone();
        let Some(directory) = directory_of(&record["crash"], failure) else { return Ok(None) };
        let (saved, variables) = (&mut record["crash"], variables(&directory));
        if let Some(words) = saved["command"].as_array() {
            let word =
                |it| Ok(template::fill(it, &variables, str::to_owned)?.map(|word| quoted(word.as_ref())));
            let words: Option<Vec<String>> = words.iter().map(word).collect::<Result<_>>()?;
            saved["command"] = words.map(|words| words.join(" ")).into();
        }
        saved["check"] = template::fill(&saved["check"], &variables, str::to_owned)?.into();
        saved["input"] =
            template::fill(&saved["input"], &variables, |value| latin_1(value.as_bytes()))?.into();
        Ok(Self::of_plain_record(&record, directory))
    }

    fn of_plain_record(record: &Value, directory: PathBuf) -> Option<Self> {
        let text = |key: &str| record["crash"][key].as_str().map(str::to_owned);
        let paths = |list: &Value| {
            list.as_array()?.iter().map(|it| it.as_str().map(PathBuf::from)).collect::<Option<Vec<_>>>()
        };
        let recorded = PathBuf::from(text("directory")?);
        let moved = |path: &PathBuf| {
            path.strip_prefix(&recorded).map_or_else(|_| path.clone(), |rest| directory.join(rest))
        };
        let hidden: Vec<PathBuf> = paths(&record["hidden"])?.iter().map(moved).collect();
        declare(&without_results(names_of(&variables(&directory)), &hidden));
        Some(Self {
            command: text("command")?,
            check: text("check"),
            shares: paths(&record["crash"]["shares"])?.iter().map(moved).collect(),
            mounts: paths(&record["crash"]["mounts"]).iter().flatten().map(moved).collect(),
            unbuffers_python: record["crash"]["format"].as_u64() > Some(1),
            hidden,
            searched: env::join_paths(env::split_paths(&text("path")?).map(|it| moved(&it)))
                .ok()?
                .to_string_lossy()
                .into_owned(),
            date: text("date")?,
            input: Some(
                text("input")?.chars().map(|letter| u8::try_from(letter).ok()).collect::<Option<_>>()?,
            ),
            directory,
        })
    }
}

/// The directory of a `saved` command. It may have moved with the `failure`, or the failure may come from another machine.
fn directory_of(saved: &Value, failure: &Path) -> Option<PathBuf> {
    let output = failure.canonicalize().ok()?.parent()?.to_owned();
    let around = saved["output"]
        .as_str()
        .filter(|it| output.ends_with(it))
        .and_then(|it| output.ancestors().nth(Path::new(it).iter().count()));
    let recorded = Path::new(saved["directory"].as_str()?);
    around.into_iter().chain([recorded, Path::new(".")]).find_map(|it| it.canonicalize().ok())
}

/// Refuses a `program` that a command in `directory` would not find. `searched` is the value of `PATH`.
pub(crate) fn require_program(program: &str, directory: &Path, searched: &str) -> Result<()> {
    let mut directories = env::split_paths(if program.contains('/') { "" } else { searched });
    if directories.any(|it| directory.join(it).join(program).is_file()) {
        return Ok(());
    }
    let advice = if program.contains(char::is_whitespace) {
        "no shell reads the command, so remove the quotes, or write `-- sh -c '..'`"
    } else if program.contains('=') {
        "no shell reads the command, so set a variable with `-- env NAME=VALUE ..`"
    } else {
        "check its name, and PATH"
    };
    Err(format!("cannot find the program {:?}: {advice}", mask(program)).into())
}

/// The command gets all variables, so any can be a secret, except the parts of the paths of `results`.
fn without_results(mut names: Names, results: &[PathBuf]) -> Names {
    names.retain(|value, _| !results.iter().any(|path| path.to_string_lossy().contains(value)));
    names
}

/// One character for each byte.
fn latin_1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// Resolves the links in the part of `path` that exists.
fn resolved(path: &Path) -> Result<PathBuf> {
    let path = absolute(path)?;
    let found = path
        .ancestors()
        .find_map(|top| Some(top.canonicalize().ok()?.iter().chain(path.strip_prefix(top).ok()?).collect()));
    Ok(found.unwrap_or(path))
}

/// A word for the shell. Bytes that are no UTF-8 come from `printf`, so that the text fits into JSON.
pub(crate) fn quoted(word: &OsStr) -> String {
    let mut text = String::new();
    for chunk in word.as_bytes().utf8_chunks() {
        text += &shlex::try_quote(chunk.valid()).expect("an argument must have no zero byte");
        for byte in chunk.invalid() {
            let _ = write!(text, "\"$(printf '\\{byte:o}')\"");
        }
    }
    if text.is_empty() { "''".to_owned() } else { text }
}

/// A record without the key `format` has format 1. Since format 3, its texts can be [templates](template).
pub(crate) const FORMAT: u64 = 3;
