//! The lock file: the digest that each lane's transcript must have, reviewed and committed.
//!
//! It is text with one line per lane, sorted by name: `name seed lines digest`. A `#` begins a comment.

use std::collections::BTreeMap;

use samestep_replay_traits::{Digest, Seed, Transcript};
use serde::{Deserialize, Serialize};

use crate::files::lines::{Marker, content, excerpt, marker, words};
use crate::files::text::DecodeError;

/// Default name of the lock file.
pub(crate) const LOCK_FILE_NAME: &str = "determinism.lock";
/// In the transcript of a command, this line precedes the files that it wrote besides its declared outputs. Runs must
/// agree on them, but a locked digest covers only the declared ones.
pub(crate) const UNLOCKED_HEADING: &str = "command: wrote these files, which determinism.lock does not cover";

/// The entries of a lock file, by lane name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lock {
    entries: BTreeMap<String, Entry>,
}

/// The expected transcript of one lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The seed of the run.
    #[serde(with = "crate::as_text")]
    pub(crate) seed: Seed,
    /// Number of lines of the transcript.
    #[serde(rename = "lines")]
    pub(crate) line_count: usize,
    /// Digest of the transcript.
    #[serde(with = "crate::as_text")]
    pub(crate) digest: Digest,
}

impl Entry {
    /// The entry for a lane that writes `text` with `seed`.
    pub(crate) fn of(seed: Seed, text: &str) -> Self {
        let mut transcript = Transcript::new();
        text.split_terminator('\n').for_each(|line| transcript.line(line));
        Self { seed, line_count: transcript.line_count(), digest: transcript.digest() }
    }

    /// The entry for the part of a transcript that the lock file covers: all lines before [`UNLOCKED_HEADING`].
    pub(crate) fn to_lock(seed: Seed, text: &str) -> Self {
        let end = text.find(&format!("\n{UNLOCKED_HEADING}\n")).map_or(text.len(), |newline| newline + 1);
        Self::of(seed, &text[..end])
    }
}

impl Lock {
    /// Reads the text of a lock file.
    pub(crate) fn parse(text: &str) -> Result<Self, ParseLockError> {
        let mut lock = Self::default();
        for (line_number, line) in (1..).zip(text.lines()) {
            if marker(line).is_some() {
                return Err(ParseLockError::Conflict { line_number });
            }
            let Some((name, entry)) = parse_line(line, line_number)? else { continue };
            if lock.entries.insert(name.to_owned(), entry).is_some() {
                return Err(ParseLockError::Duplicate { line_number, name: name.to_owned() });
            }
        }
        Ok(lock)
    }

    /// Reads a lock file that will be blessed. It may have the lines of two branches; then the first line of a lane
    /// counts.
    pub(crate) fn parse_to_bless(text: &str) -> Result<Self, ParseLockError> {
        let mut lock = Self::default();
        for (line_number, line) in merged_lines(text) {
            if let Some((name, entry)) = parse_line(line, line_number)? {
                lock.entries.entry(name.to_owned()).or_insert(entry);
            }
        }
        Ok(lock)
    }

    /// Adds an entry, or replaces the lane's old one.
    pub(crate) fn insert(&mut self, name: &str, entry: Entry) {
        self.entries.insert(name.to_owned(), entry);
    }

    /// The entry for the lane called `name`.
    pub(crate) fn entry(&self, name: &str) -> Option<Entry> {
        self.entries.get(name).copied()
    }

    /// The names of all entries, sorted.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.entries.keys().map(String::as_str)
    }

    /// Updates the text `before`, or a new lock file, with these entries. Other entries, comments and their order stay
    /// the same. A merge conflict is resolved, unless it is about other entries.
    pub(crate) fn write_into(&self, before: Option<&str>) -> Result<String, ParseLockError> {
        let mut written: BTreeMap<&str, Entry> = BTreeMap::new();
        let mut lines: Vec<String> = Vec::new();
        let before = before.filter(|text| !text.trim().is_empty());
        for (line_number, line) in merged_lines(before.unwrap_or(HEADER)) {
            let Some((name, found)) = parse_line(line, line_number)? else {
                lines.push(line.to_owned());
                continue;
            };
            let entry = self.entry(name).unwrap_or(found);
            let comment = line.find('#').map(|at| &line[at..]);
            match written.insert(name, entry) {
                None if entry == found => lines.push(line.to_owned()),
                None => {
                    let comment = comment.map_or_default(|comment| format!(" {comment}"));
                    lines.push(render_entry(name, entry) + &comment);
                }
                Some(first) if first == entry => lines.extend(comment.map(ToOwned::to_owned)),
                Some(_) => return Err(ParseLockError::Duplicate { line_number, name: name.to_owned() }),
            }
        }
        for (name, entry) in self.entries.iter().filter(|(name, _)| !written.contains_key(name.as_str())) {
            let at = insertion_index(&lines, name);
            lines.insert(at, render_entry(name, *entry));
        }
        Ok(lines.join("\n") + "\n")
    }
}

/// The index at which to insert the entry of `name`: before the first entry with a greater name, and before the
/// comments that belong to that entry.
fn insertion_index(lines: &[String], name: &str) -> usize {
    let name_of =
        |line: &String| content(line).and_then(|content| words(content).next().map(ToOwned::to_owned));
    let Some(next) = lines.iter().position(|line| name_of(line).is_some_and(|other| *other > *name)) else {
        let end = lines.iter().rposition(|line| !line.trim().is_empty());
        return end.map_or(0, |last| last + 1);
    };
    let is_comment = |line: &String| line.starts_with('#') && *line != COLUMNS;
    let first = lines[..next].iter().rposition(|line| !is_comment(line)).map_or(0, |before| before + 1);
    // Comments from the first line on belong to the file.
    if first == 0 { next } else { first }
}

/// The lines of both sides of each merge conflict, and all lines outside of conflicts, with their numbers. Omits the
/// markers and the lines of the common ancestor.
fn merged_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut side = Marker::End;
    let mut ours: Vec<&str> = Vec::new();
    (1..).zip(text.lines()).filter(move |(_, line)| {
        if let Some(marker) = marker(line) {
            if marker == Marker::Ours {
                ours.clear();
            }
            side = marker;
            return false;
        }
        match side {
            Marker::Ours => ours.push(line),
            Marker::Base => return false,
            // A line that both sides have is returned once.
            Marker::Theirs => return !ours.contains(line),
            Marker::End => {}
        }
        true
    })
}

/// A text is not a valid lock file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ParseLockError {
    #[error(transparent)]
    NoText(#[from] DecodeError),
    /// The line is corrupt, or badly merged. Correct it, or remove it and bless the lane again.
    #[error("line {line_number}: expected `name seed lines digest`, found {found:?}")]
    Malformed { line_number: usize, found: String },
    /// A lane has two entries after a bad merge. Keep the right line, or bless the lane again.
    #[error("line {line_number} is a second entry for {name}: remove one, or run that lane with `--bless`")]
    Duplicate { line_number: usize, name: String },
    /// The file has conflict markers, because two branches have blessed. Bless the lanes again.
    #[error(
        "line {line_number} is a conflict marker of a merge: run the lanes with `--bless` to resolve the conflict"
    )]
    Conflict { line_number: usize },
}

fn parse_line(line: &str, line_number: usize) -> Result<Option<(&str, Entry)>, ParseLockError> {
    let Some(content) = content(line) else { return Ok(None) };
    match parse_entry(content) {
        Some(found) => Ok(Some(found)),
        None => Err(ParseLockError::Malformed { line_number, found: excerpt(content) }),
    }
}

fn parse_entry(content: &str) -> Option<(&str, Entry)> {
    let mut words = words(content);
    let name = words.next()?;
    let seed = words.next()?.parse().ok()?;
    let line_count = words.next()?.parse().ok()?;
    let digest = words.next()?.parse().ok()?;
    (name.contains('/') && words.next().is_none()).then_some((name, Entry { seed, line_count, digest }))
}

fn render_entry(name: &str, Entry { seed, line_count, digest }: Entry) -> String {
    format!("{name} {seed} {line_count} {digest}")
}

const HEADER: &str = "\
# The digest that each determinism lane's transcript must have (XXH3-128), reviewed and committed.
# If a line changes, the lane behaves differently. If that is intended, run the lanes with `--bless` to update
# this file, and commit it with the change that caused it and the reason.
#
# lane seed lines digest
";
/// The last line of the header.
const COLUMNS: &str = "# lane seed lines digest";

#[cfg(test)]
mod tests {
    use samestep_replay_traits::Seed;

    use super::{Entry, Lock, ParseLockError};

    const DIGEST: &str = "99aa06d3014798d86001c324468d497f";

    #[test]
    fn lock_round_trips_in_sorted_order() {
        let mut lock = Lock::default();
        lock.insert("wal/recover", Entry::of(Seed::new(1), "a\nb\n"));
        lock.insert("sim/disk", Entry::of(Seed::new(7), ""));
        let text = lock.write_into(None).unwrap();
        assert_eq!(lock.write_into(Some(&text)).as_ref(), Ok(&text));
        assert_eq!(lock.write_into(Some("\n")).as_ref(), Ok(&text), "an empty file counts as missing");
        assert_eq!(Lock::parse(&text), Ok(lock));
        let entries: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(entries[0], format!("sim/disk 7 0 {DIGEST}"));
        assert!(entries[1].starts_with("wal/recover 1 2 "), "{text}");
    }

    #[test]
    fn comments_are_allowed_on_any_line() {
        let lock = Lock::parse(&format!("# x\n\n  # y\n\ta/b 1\u{a0}0 {DIGEST}\t# grew\n")).unwrap();
        assert_eq!(lock.names().collect::<Vec<_>>(), ["a/b"]);
    }

    #[track_caller]
    fn check_error(text: &str, expected: &ParseLockError) {
        assert_eq!(Lock::parse(text).as_ref(), Err(expected), "{text:?}");
    }

    #[test]
    fn parse_errors_report_the_line() {
        for line in
            ["a/b", "a/b 1 0", "a/b x 0 99", &format!("a/b 1 0 {DIGEST} more"), &format!("a 1 0 {DIGEST}")]
        {
            let found = line.to_owned();
            check_error(&format!("# x\n{line}\n"), &ParseLockError::Malformed { line_number: 2, found });
        }
        check_error("# x\n<<<<<<< HEAD\n", &ParseLockError::Conflict { line_number: 2 });
    }

    #[test]
    fn duplicate_lane_is_an_error() {
        let duplicate = ParseLockError::Duplicate { line_number: 2, name: "a/b".into() };
        check_error(&format!("a/b 1 0 {DIGEST}\na/b 2 0 {DIGEST}\n"), &duplicate);
    }

    /// Comments record a review, so they stay with their entries.
    #[test]
    fn blessing_changes_its_own_lines_only() {
        let before = format!(
            "# about the file\n# lane seed lines digest\n# why b\nb/b 1 0 {DIGEST} # since March\n\n# why d\nd/d 1 0 {DIGEST}\n# the end\n"
        );
        let mut lock = Lock::default();
        for name in ["a/a", "b/b", "c/c", "e/e"] {
            lock.insert(name, Entry::of(Seed::new(2), ""));
        }
        let expected = format!(
            "# about the file\n# lane seed lines digest\na/a 2 0 {DIGEST}\n# why b\nb/b 2 0 {DIGEST} # since March\n\n\
             c/c 2 0 {DIGEST}\n# why d\nd/d 1 0 {DIGEST}\n# the end\ne/e 2 0 {DIGEST}\n"
        );
        assert_eq!(lock.write_into(Some(&before)), Ok(expected));
    }

    /// Both sides have blessed, and one marker shows the ancestor's lines.
    #[test]
    fn blessing_settles_a_conflict() {
        let conflict = format!(
            "<<<<<<< HEAD\n# ours\na/a 1 0 {DIGEST}\nb/b 1 0 {DIGEST}\n||||||| base\na/a 7 0 {DIGEST}\n=======\n\
             # theirs\na/a 2 0 {DIGEST}\nb/b 1 0 {DIGEST}\nc/c 1 0 {DIGEST}\n>>>>>>> other\nd/d 1 0 {DIGEST}\n"
        );
        assert_eq!(Lock::parse_to_bless(&conflict).unwrap().entry("a/a").unwrap().seed, Seed::new(1));
        let mut lock = Lock::default();
        lock.insert("a/a", Entry::of(Seed::new(3), ""));
        let settled = lock.write_into(Some(&conflict)).unwrap();
        let expected = format!(
            "# ours\na/a 3 0 {DIGEST}\nb/b 1 0 {DIGEST}\n# theirs\nc/c 1 0 {DIGEST}\nd/d 1 0 {DIGEST}\n"
        );
        assert_eq!(settled, expected);

        // For a lane that did not run, the right line is unknown.
        let disputed = ParseLockError::Duplicate { line_number: 9, name: "a/a".into() };
        assert_eq!(Lock::default().write_into(Some(&conflict)), Err(disputed));
    }
}
