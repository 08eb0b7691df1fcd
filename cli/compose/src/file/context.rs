//! The state of one load: its variables, its warnings and errors, and the budget that bounds its time and memory.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::error::{FileError, Location, Result, quote, quote_path};
use super::scalars::clean_path;

pub(super) struct Context {
    pub(super) variables: BTreeMap<String, String>,
    /// See [`Selection::is_of_failure`](super::Selection::is_of_failure).
    pub(super) is_of_failure: bool,
    /// The names that were looked up in `variables`.
    used: RefCell<BTreeSet<String>>,
    /// The values that the Compose file does not spell out, each with the name of its variable.
    pub(super) outside_values: RefCell<BTreeMap<String, String>>,
    expanded_bytes: Cell<usize>,
    /// Each message, with the first location that caused it.
    warnings: RefCell<BTreeMap<String, Location>>,
    /// The errors after which the load has gone on.
    errors: RefCell<Vec<FileError>>,
    /// The lines with a value that could not be expanded. Their other errors would only follow from that.
    unexpanded: RefCell<BTreeSet<String>>,
}

impl Context {
    pub(super) fn new(variables: BTreeMap<String, String>) -> Self {
        Self {
            variables,
            is_of_failure: false,
            used: RefCell::default(),
            outside_values: RefCell::default(),
            expanded_bytes: Cell::new(0),
            warnings: RefCell::default(),
            errors: RefCell::default(),
            unexpanded: RefCell::default(),
        }
    }

    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.used.borrow_mut().insert(name.to_owned());
        self.variables.get(name).map(String::as_str)
    }

    /// The value of a variable in the line `at`.
    pub(super) fn variable_at<'a>(&'a self, name: &str, at: &'a Location) -> Option<&'a str> {
        self.variable(name)
            .or_else(|| at.defaults.get(name).map(String::as_str))
            .inspect(|value| self.note_outside_value(name, value))
    }

    pub(super) fn note_outside_value(&self, name: &str, value: &str) {
        samestep_secrets::add_value(&mut self.outside_values.borrow_mut(), name, value);
    }

    /// Whether a variable is true, as Go reads a boolean.
    pub(super) fn is_on(&self, name: &str) -> bool {
        matches!(self.variable(name), Some("1" | "t" | "T" | "true" | "TRUE" | "True"))
    }

    /// Adds the variables that have no value yet.
    pub(super) fn add_defaults(&mut self, defaults: BTreeMap<String, String>) {
        for (name, value) in defaults {
            self.variables.entry(name).or_insert(value);
        }
    }

    /// Keeps an error, so that the load can go on and find others. Fails if the budget or the limit on errors is reached.
    pub(super) fn report(&self, error: FileError) -> Result<()> {
        let mut errors = self.errors.borrow_mut();
        if self.expanded_bytes.get() > EXPANDED_BYTES_MAX || errors.len() == ERRORS_MAX {
            return Err(error);
        }
        if !errors.contains(&error) && !self.unexpanded.borrow().contains(&error.location) {
            errors.push(error);
        }
        Ok(())
    }

    /// [Reports](Self::report) the error of an interpolation.
    pub(super) fn report_unexpanded(&self, error: FileError) -> Result<()> {
        let location = error.location.clone();
        self.unexpanded.borrow_mut().remove(&location);
        self.report(error)?;
        self.unexpanded.borrow_mut().insert(location);
        Ok(())
    }

    /// [Reports](Self::report) the error of `result`, if it has one.
    pub(super) fn recover<T>(&self, result: Result<T>) -> Result<Option<T>> {
        result.map(Some).or_else(|error| self.report(error).map(|()| None))
    }

    pub(super) fn or_default<T: Default>(&self, result: Result<T>) -> Result<T> {
        self.recover(result).map(Option::unwrap_or_default)
    }

    pub(super) fn error_count(&self) -> usize {
        self.errors.borrow().len()
    }

    /// All errors in the order of their lines, and then the one that has ended the load.
    pub(super) fn take_errors(&self, last: Option<FileError>) -> Vec<FileError> {
        let mut errors = self.errors.take();
        errors.sort_by_cached_key(|error| {
            let (file, line) = error.location.rsplit_once(':').unwrap_or_default();
            (file.to_owned(), line.parse::<usize>().ok())
        });
        errors.extend(last.filter(|last| !errors.contains(last)));
        errors
    }

    /// The variables that were looked up so far, with their present values.
    pub(super) fn used_variables(&self) -> BTreeMap<String, Option<String>> {
        self.used.borrow().iter().map(|name| (name.clone(), self.variables.get(name).cloned())).collect()
    }

    /// Accounts for `bytes` that are about to be read or copied.
    pub(super) fn charge(&self, bytes: usize, at: &Location) -> Result<()> {
        self.expanded_bytes.set(self.expanded_bytes.get() + bytes);
        if self.expanded_bytes.get() > EXPANDED_BYTES_MAX {
            return Err(at.error(format!(
                "the files expand beyond the limit of {} MiB; repeat less through aliases, variables, `extends` \
                 and `env_file`",
                EXPANDED_BYTES_MAX >> 20
            )));
        }
        Ok(())
    }

    pub(super) fn warn(&self, at: &Location, message: impl Into<String>) {
        self.warnings.borrow_mut().entry(message.into()).or_insert_with(|| at.clone());
    }

    pub(super) fn take_warnings(&self) -> Vec<String> {
        let mut warnings: Vec<_> = self.warnings.take().into_iter().collect();
        warnings.sort_by(|(_, left), (_, right)| (&left.path, left.line).cmp(&(&right.path, right.line)));
        warnings.into_iter().map(|(message, at)| at.error(message).to_string()).collect()
    }

    /// Makes a path of the machine absolute.
    pub(super) fn path(&self, text: &str, at: &Location) -> Result<PathBuf> {
        if text.is_empty() {
            return Err(at.error("the path is empty; name a file or a directory"));
        }
        let path = match Path::new(text).strip_prefix("~").map(|rest| (self.variable("HOME"), rest)) {
            Ok((Some(home), rest)) => at.base.join(home).join(rest),
            Ok((None, _)) => return Err(at.error(format!("{} needs the variable HOME; set it", quote(text)))),
            Err(_) => at.base.join(text),
        };
        self.charge(path.as_os_str().len(), at)?;
        Ok(clean_path(&path))
    }

    pub(super) fn existing_path(&self, text: &str, at: &Location) -> Result<PathBuf> {
        let path = self.path(text, at)?;
        path.metadata().map_err(|error| at.error(unreadable(&path, &error)))?;
        Ok(path)
    }

    /// Reads the text of `file`, with `\n` as its only line break. `origin` is the line that names the file.
    pub(super) fn read(&self, file: &Location, origin: &Location) -> Result<String> {
        let bytes = read_bounded(&file.path).map_err(|error| origin.error(unreadable(&file.path, &error)))?;
        if bytes.len() > FILE_BYTES_MAX {
            return Err(
                file.error(format!("the file exceeds the limit of {} MiB; split it", FILE_BYTES_MAX >> 20))
            );
        }
        self.charge(bytes.len().max(FILE_CHARGE_BYTES_MIN), origin)?;

        let (text, _, has_errors) = encoding_rs::UTF_8.decode(&bytes);
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let is_wrong = |c: char| {
            (c.is_control() && !matches!(c, '\n' | '\t')) || (has_errors && c == char::REPLACEMENT_CHARACTER)
        };
        let Some((offset, c)) = text.char_indices().find(|&(_, c)| is_wrong(c)) else {
            return Ok(text);
        };
        let at = file.with_line(1 + text[..offset].matches('\n').count());
        Err(match c {
            '\0' | char::REPLACEMENT_CHARACTER => {
                at.error("the line is not valid text; save the file as UTF-8")
            }
            _ => at.error(format!("the line has the control character {c}; remove it")),
        })
    }
}

fn unreadable(path: &Path, error: &io::Error) -> String {
    format!("cannot read {}: {error}; check the path", quote_path(path))
}

fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe blocks until it has a writer.
    if !path.metadata()?.is_file() && path != Path::new("/dev/null") {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The limit on nested collections, nested variables, and chains of `extends` and `include`.
pub(super) const DEPTH_MAX: usize = 64;
const ERRORS_MAX: usize = 100;
const FILE_BYTES_MAX: usize = 1 << 20;
const FILE_CHARGE_BYTES_MIN: usize = 1 << 10;
const EXPANDED_BYTES_MAX: usize = 16 << 20;
