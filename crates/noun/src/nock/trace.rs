//! Keeps the hints around the current formula, so that an error can show them.

use std::fmt;

use crate::noun::Noun;

/// The clues of the active hints, outermost first.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    /// The number of frames when the hint began. When there are fewer, the hint has ended.
    depth: usize,
    tag: Noun,
    clue: Noun,
}

impl Trace {
    pub(crate) fn clear(&mut self) {
        self.entries = Vec::new();
    }

    /// Memory of the entries, in bytes, without that of their nouns.
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Entry>()
    }

    /// Records the start of a hint. Ignores hints that do not describe a location in the source.
    ///
    /// In a loop of tail calls, hints begin and never end. Of the hints at one depth, only the last [`PER_DEPTH_MAX`]
    /// are kept.
    pub(crate) fn enter(&mut self, depth: usize, tag: Noun, clue: Noun) {
        if !TAGS.iter().any(|known| tag.is_cord(known)) {
            return;
        }
        if let Some(first) = self.entries.len().checked_sub(PER_DEPTH_MAX)
            && self.entries[first].depth == depth
        {
            self.entries.remove(first);
        }
        self.entries.push(Entry { depth, tag, clue });
    }

    /// Removes the hints that have ended, when only `depth` frames are left.
    #[inline]
    pub(crate) fn unwind(&mut self, depth: usize) {
        while self.entries.last().is_some_and(|entry| entry.depth > depth) {
            self.entries.pop();
        }
    }

    /// The tags and clues, innermost first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Noun, &Noun)> {
        self.entries.iter().rev().map(|entry| (&entry.tag, &entry.clue))
    }

    pub(crate) fn report(&self) -> TraceReport {
        let shown = self.iter().take(REPORT_MAX);
        TraceReport {
            entries: shown.map(|(tag, clue)| TraceEntry::new(tag, clue)).collect(),
            omitted_count: self.entries.len().saturating_sub(REPORT_MAX),
        }
    }
}

/// The trace of a failure, as text. It consists of the hints of the formulas that were being evaluated, for example
/// locations in the source code.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TraceReport {
    /// The hints, innermost first. At most 64.
    pub entries: Vec<TraceEntry>,
    /// Number of hints that did not fit into `entries`. They are the outermost ones.
    pub omitted_count: usize,
}

/// A line of a [`TraceReport`]: a hint of a formula that was being evaluated when the failure happened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TraceEntry {
    /// The tag of the hint: `mean`, `spot`, `hunk` or `lose`.
    pub tag: String,
    /// The clue of the hint: a location in the source such as `/sys/arvo/hoon:<[12 3].[12 40]>`, a text, or a noun.
    pub text: String,
}

impl TraceEntry {
    fn new(tag: &Noun, clue: &Noun) -> Self {
        let text = spot(clue).or_else(|| leaf(clue)).unwrap_or_else(|| clue.to_string());
        Self { tag: tag.to_cord().unwrap_or_default(), text }
    }
}

/// Writes one line per hint, each after a line break.
impl fmt::Display for TraceReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for entry in &self.entries {
            write!(f, "\n  at {entry}")?;
        }
        if self.omitted_count > 0 {
            write!(f, "\n  outermost hints that are not shown: {}", self.omitted_count)?;
        }
        Ok(())
    }
}

impl fmt::Display for TraceEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "%{} {}", self.tag, self.text)
    }
}

/// Formats `[path [line column] line column]`, a location in the source.
fn spot(clue: &Noun) -> Option<String> {
    let [path, start, end_line, end_column] = clue.as_tuple()?;
    let (line, column) = start.as_pair()?;
    let mut text = String::new();
    let mut items = path.items();
    for knot in items.by_ref().take(PATH_MAX) {
        text.push('/');
        text.push_str(&printable(knot, 1)?);
    }
    let numbers = [line, column, end_line, end_column].map(Noun::as_u64);
    let [Some(line), Some(column), Some(end_line), Some(end_column)] = numbers else { return None };
    items.is_proper().then(|| format!("{text}:<[{line} {column}].[{end_line} {end_column}]>"))
}

/// Formats a cord or `[%leaf tape]`.
fn leaf(clue: &Noun) -> Option<String> {
    match clue.as_pair() {
        // A clue of one byte is more likely a number.
        None => printable(clue, 2),
        Some((tag, tape)) if tag.is_cord("leaf") => tape
            .items()
            .take(TEXT_MAX)
            .map(|item| item.as_u64().and_then(|byte| u8::try_from(byte).ok()))
            .map(|byte| byte.map(char::from).filter(|char| char.is_ascii_graphic() || *char == ' '))
            .collect(),
        Some(_) => None,
    }
}

/// The text of an atom, if it has printable characters only, and at least `bytes_min` of them.
fn printable(noun: &Noun, bytes_min: usize) -> Option<String> {
    let bytes = noun.as_atom()?.as_le_bytes();
    let is_text = (bytes_min..=TEXT_MAX).contains(&bytes.len())
        && bytes.iter().all(|byte| byte.is_ascii_graphic() || *byte == b' ');
    is_text.then(|| bytes.iter().copied().map(char::from).collect())
}

const TAGS: [&str; 4] = ["mean", "spot", "hunk", "lose"];
const PER_DEPTH_MAX: usize = 16;
const REPORT_MAX: usize = 64;
const TEXT_MAX: usize = 200;
const PATH_MAX: usize = 16;
