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

use samestep_secrets::{
    Names, certain_values, declare, in_arguments, is_plain_word, mask, names_of, variables,
};
use samestep_sim::command::new_seed;
use serde_json::{Value, json};

use crate::Result;
use crate::args::RESULTS;
use crate::replay::Verdict;
use crate::terminal::note;
use machine::mount_points;
use template::Filled;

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
    /// [`FORMAT`], or that of a saved failure. A replay gives the command the surroundings of its search.
    pub(crate) format: u64,
    /// The paths of results, which the command does not see.
    pub(crate) hidden: Vec<PathBuf>,
    /// The value of `PATH`. Other variables may be secrets, so a replay uses its own.
    pub(crate) searched: String,
    /// The day on which the clock begins.
    pub(crate) date: String,
    /// `None` until it is known whether the command reads its standard input.
    pub(crate) input: Option<Vec<u8>>,
    /// In a replay, the variables whose values were cut from the saved command.
    pub(crate) filled: Filled,
    /// In a replay, the saved record. The record of a new failure gets its templates, and not the values that were filled in.
    pub(crate) saved: Value,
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
            format: FORMAT,
            hidden,
            directory,
            searched: own_path(),
            date: tomorrow.split('T').next().unwrap_or_default().to_owned(),
            input: None,
            filled: Filled::new(),
            saved: Value::Null,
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

    /// A text that is equal for two searches of `subcommand` only if they have the same command. A search replaces the
    /// failures with its identity.
    ///
    /// Its hash must not reveal a secret. So a search with a secret in its command gets an identity of its own: that secret
    /// may be the only difference between two tests.
    pub(crate) fn identity(&self, subcommand: &str) -> Result<String> {
        let record = &self.record(&self.directory)?["crash"];
        let identity =
            json!([subcommand, record["directory"], record["command"], record["check"]]).to_string();
        let is_ambiguous =
            self.filled.is_empty() && (record["command"].is_array() || record["check"].is_array());
        Ok(if is_ambiguous { format!("{identity} {}", new_seed()) } else { identity })
    }

    /// The variables that the saved command needs, and that are not set. `None` if there are none.
    fn unset_secrets(&self) -> Option<String> {
        let names: Vec<&str> =
            self.filled.iter().filter(|(_, is_set)| !**is_set).map(|it| it.0.as_str()).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    pub(crate) fn warn_of_placeholders(&self) {
        if let Some(names) = self.unset_secrets() {
            note(&format!(
                "warning: the saved command gets a placeholder for each secret that is not set: {names}"
            ));
        }
    }

    /// The error of a replay whose command fails without any fault, if a placeholder may be the reason.
    pub(crate) fn error_of_placeholders(&self) -> Option<String> {
        let names = self.unset_secrets()?;
        Some(format!("the saved command omits secrets that it may need: set {names} as in the search"))
    }

    /// Turns a pass into no confirmation if a value was cut from the saved command. That value may have selected the test, and
    /// no file has a hash with which to compare it.
    pub(crate) fn qualify(&self, verdict: Verdict, subcommand: &str) -> Verdict {
        match verdict {
            Verdict::Passed(_) if !self.filled.is_empty() => Verdict::NotConfirmed(format!(
                "the saved command omits the value of {}, so this replay may have run another test. To check the fix, run \
                 `samestep {subcommand}` with the original command. Pass secrets in the environment to avoid this",
                self.filled.keys().map(String::as_str).collect::<Vec<_>>().join(", ")
            )),
            verdict => verdict,
        }
    }

    /// The record for the failures in `output`.
    pub(crate) fn record(&self, output: &Path) -> Result<Value> {
        let texts = |paths: &[PathBuf]| paths.iter().map(|path| path.to_string_lossy()).collect::<Value>();
        let words = shlex::split(&self.command).unwrap_or_default();
        let mut names = certain_values(&variables(&self.directory));
        names.retain(|value, name| !is_plain_word(name, value));
        let check = self.check.iter().flat_map(|script| ["--check".to_owned(), script.clone()]);
        for (value, name) in in_arguments(&words.iter().cloned().chain(check).collect::<Vec<_>>()) {
            // A replay fills in each name with one value.
            let numbered = (2..=names.len() + 2).map(|number| format!("{name}{number}"));
            let free =
                [name.clone()].into_iter().chain(numbered).find(|it| names.values().all(|used| used != it));
            names.entry(value).or_insert(free.expect("there must be more numbers than names"));
        }
        let names = without_results(names, &self.hidden);
        let saved = |text: &str| template::of(text, &names, &self.directory, str::to_owned);
        // The quotes of the whole command can split a value.
        let words: Vec<Value> = words.iter().map(|word| saved(word)).collect();
        let input = self.input.as_deref().map_or_default(latin_1);
        let mut record = json!({
            "version": 1,
            "hidden": texts(&self.hidden),
            "crash": {
                "format": self.format,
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
        });
        for key in ["command", "check", "input"].into_iter().filter(|key| self.saved[key].is_array()) {
            record["crash"][key] = self.saved[key].clone();
        }
        Ok(record)
    }

    /// `None` if the record is corrupt.
    pub(crate) fn of_record(record: &Value, failure: &Path) -> Option<Self> {
        let mut record = record.clone();
        let directory = directory_of(&record["crash"], failure)?;
        let (saved, variables) = (&mut record["crash"], variables(&directory));
        let (mut filled, templates) = (Filled::new(), saved.clone());
        let mut fill =
            |it: &Value, encode: template::Encoding| template::fill(it, &variables, encode, &mut filled);
        if let Some(words) = saved["command"].as_array() {
            let words = words.iter().map(|it| Some(quoted(fill(it, str::to_owned)?.as_ref())));
            saved["command"] = words.collect::<Option<Vec<_>>>()?.join(" ").into();
        }
        saved["check"] = fill(&saved["check"], str::to_owned).into();
        saved["input"] = fill(&saved["input"], |value| latin_1(value.as_bytes())).into();
        Some(Self { filled, saved: templates, ..Self::of_plain_record(&record, directory)? })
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
            format: record["crash"]["format"].as_u64().unwrap_or(1),
            hidden,
            searched: path_for_replay(
                env::split_paths(&text("path")?).map(|it| moved(&it)).collect(),
                &own_path(),
            )?,
            date: text("date")?,
            input: Some(
                text("input")?.chars().map(|letter| u8::try_from(letter).ok()).collect::<Option<_>>()?,
            ),
            filled: Filled::new(),
            saved: Value::Null,
            directory,
        })
    }
}

fn own_path() -> String {
    env::var("PATH").unwrap_or_else(|_| "/usr/local/bin:/usr/bin:/bin".to_owned())
}

/// The `saved` directories of `PATH`, with those that only `own` has. Those take the position of the first saved directory
/// that is gone, because the tools have probably moved from there. Otherwise they come last.
fn path_for_replay(mut saved: Vec<PathBuf>, own: &str) -> Option<String> {
    let own: Vec<PathBuf> = env::split_paths(own).collect();
    let gone = saved.iter().position(|it| !it.exists() && !own.contains(it)).unwrap_or(saved.len());
    let added: Vec<PathBuf> = own.into_iter().filter(|it| !saved.contains(it)).collect();
    saved.splice(gone..gone, added);
    Some(env::join_paths(saved).ok()?.to_string_lossy().into_owned())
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

/// A record without the key `format` has format 1. Since format 3, its texts can be [templates](template). Since
/// format 4, its crash counts the files outside of the directory too, and Node.js has no compile cache.
pub(crate) const FORMAT: u64 = 4;
