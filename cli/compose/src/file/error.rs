//! Locations in files, and the messages that begin with them.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::Path;
use std::rc::Rc;

/// The reason why a file was refused. It is displayed as `FILE:LINE: MESSAGE`, without control characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileError {
    pub(super) location: String,
    message: String,
}

impl Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.location, self.message)
    }
}

impl std::error::Error for FileError {}

pub(super) type Result<T, E = FileError> = std::result::Result<T, E>;

#[derive(Clone, Debug)]
pub(super) struct Location {
    pub(super) path: Rc<Path>,
    pub(super) line: usize,
    /// The directory at which the file's relative paths start.
    pub(super) base: Rc<Path>,
    /// The variables of an included project. Those of the main project override them.
    pub(super) defaults: Rc<BTreeMap<String, String>>,
}

impl Location {
    pub(super) fn start(path: &Path, base: &Path) -> Self {
        Self { path: path.into(), line: 1, base: base.into(), defaults: Rc::default() }
    }

    /// The start of a file that this line names.
    pub(super) fn in_file(&self, path: &Path, base: &Path) -> Self {
        Self { defaults: Rc::clone(&self.defaults), ..Self::start(path, base) }
    }

    pub(super) fn with_line(&self, line: usize) -> Self {
        Self { line, ..self.clone() }
    }

    pub(super) fn error(&self, message: impl AsRef<str>) -> FileError {
        FileError { location: self.to_string(), message: escape(message.as_ref()) }
    }
}

impl Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", escape(&self.path.to_string_lossy()), self.line)
    }
}

/// Puts a user's text in backticks, and truncates it if it is long.
pub(super) fn quote(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((end, _)) => format!("`{}..`", &text[..end]),
        None => format!("`{text}`"),
    }
}

pub(super) fn quote_path(path: &Path) -> String {
    quote(&path.to_string_lossy())
}

/// Proposes the name in `known` that `word` may be a typo of, or else returns `fallback`.
pub(super) fn suggest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>, fallback: &str) -> String {
    let distances =
        known.into_iter().take(CANDIDATES_MAX).filter_map(|name| Some((typos(word, name)?, name)));
    distances.min().map_or_else(|| fallback.to_owned(), |(_, name)| format!("did you mean {}?", quote(name)))
}

/// Returns the edit distance between two words, if it is small enough for a typo.
pub(super) fn typos(word: &str, name: &str) -> Option<usize> {
    if word.len() > WORD_BYTES_MAX || word.len().abs_diff(name.len()) > 2 {
        return None;
    }
    let distance = strsim::osa_distance(&word.to_lowercase(), &name.to_lowercase());
    (distance <= if name.len() > 4 { 2 } else { 1 }).then_some(distance)
}

fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        if c.is_ascii_graphic() {
            escaped.push(c);
        } else {
            escaped.extend(c.escape_debug());
        }
    }
    escaped
}

const QUOTED_CHARS_MAX: usize = 200;
const CANDIDATES_MAX: usize = 1000;
const WORD_BYTES_MAX: usize = 64;
