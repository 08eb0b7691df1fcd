//! Turns the output and the files of a command into transcript lines.
//!
//! A line of content is `LABEL| text`, and any other fact is `LABEL: fact`. Escapes keep different bytes different.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::fs::{self, File, Metadata};
use std::io::{self, BufRead, BufReader, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use regex_lite::{NoExpand, Regex};
use samestep_replay_traits::Transcript;
use xxhash_rust::xxh3::Xxh3;

/// Patterns of text that may differ.
#[derive(Debug)]
pub(crate) struct Masks(Vec<Regex>);

impl Masks {
    pub(crate) fn new(patterns: &[String]) -> Result<Self, MaskError> {
        let compile = |pattern: &String| {
            Regex::new(pattern).map_err(|source| MaskError { pattern: pattern.clone(), source })
        };
        patterns.iter().map(compile).collect::<Result<_, _>>().map(Self)
    }

    /// Replaces each match with [`MASKED`]. A match cannot include bytes that are not UTF-8.
    fn apply<'a>(&self, line: &'a [u8]) -> Cow<'a, [u8]> {
        if self.0.is_empty() {
            return Cow::Borrowed(line);
        }
        let mut masked = Vec::new();
        for chunk in line.utf8_chunks() {
            let mut text = Cow::Borrowed(chunk.valid());
            for mask in &self.0 {
                if let Cow::Owned(replaced) = mask.replace_all(&text, NoExpand(MASKED)) {
                    text = Cow::Owned(replaced);
                }
            }
            masked.extend_from_slice(text.as_bytes());
            masked.extend_from_slice(chunk.invalid());
        }
        Cow::Owned(masked)
    }
}

/// A mask is not a regular expression.
#[derive(Debug, thiserror::Error)]
#[error("the mask {pattern:?} is not a valid regular expression")]
pub(crate) struct MaskError {
    pattern: String,
    source: regex_lite::Error,
}

/// Writes the transcript of one run.
pub(super) struct Transcriber<'a> {
    pub(super) transcript: &'a mut Transcript,
    masks: Masks,
    /// The streams and files in the transcript, each with its label.
    pub(super) contents: Vec<(String, Content)>,
}

/// The source of some lines of a transcript.
#[derive(Debug)]
pub(crate) enum Content {
    Stream(Vec<u8>),
    File(PathBuf),
}

impl<'a> Transcriber<'a> {
    pub(super) fn new(transcript: &'a mut Transcript, masks: Masks) -> Self {
        Self { transcript, masks, contents: Vec::new() }
    }

    /// Writes the lines of an output stream.
    pub(super) fn stream(&mut self, label: &str, bytes: Vec<u8>) -> io::Result<()> {
        self.content(label, &bytes[..])?;
        self.contents.push((label.to_owned(), Content::Stream(bytes)));
        Ok(())
    }

    /// Writes the lines of `content`. Beyond [`TEXT_BYTES_MAX`], a digest replaces the remaining lines.
    fn content(&mut self, label: &str, mut content: impl BufRead) -> io::Result<()> {
        let mut rest: Option<(u64, Xxh3)> = None;
        let mut line = Vec::new();
        for number in 1.. {
            line.clear();
            if content.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
                break;
            }
            let has_newline = line.pop_if(|byte| *byte == b'\n').is_some();
            let masked = self.masks.apply(&line);
            if rest.is_none() && self.transcript.text().len() + masked.len() <= TEXT_BYTES_MAX {
                self.transcript.line(&format!("{label}| {}", escape(&masked)));
                if !has_newline {
                    self.transcript.line(&format!("{label}: no newline"));
                }
            } else {
                let (_, hasher) = rest.get_or_insert_with(|| (number, Xxh3::new()));
                hasher.update(&masked);
                hasher.update(if has_newline { b"\n" } else { b"" });
            }
        }
        if let Some((number, hasher)) = rest {
            self.transcript
                .line(&format!("{label}: from line {number} on, digest {:032x}", hasher.digest128()));
        }
        Ok(())
    }

    /// Writes a file, or a directory tree in the order of names. Returns the number of entries that are no directories.
    ///
    /// Times and permissions are left out, except for the executable bit, because the runner varies them.
    pub(super) fn entry(&mut self, name: &Path, path: &Path, metadata: &Metadata) -> io::Result<usize> {
        let label = format!("./{}", self.path_text(name));
        let named = |error: io::Error| {
            io::Error::new(error.kind(), format!("cannot read the output {label}: {error}"))
        };
        if metadata.is_dir() {
            self.transcript.line(&format!("{label}: directory"));
            let mut entries =
                fs::read_dir(path).and_then(Iterator::collect::<io::Result<Vec<_>>>).map_err(named)?;
            entries.sort_by_cached_key(fs::DirEntry::file_name);
            let write = |entry: &fs::DirEntry| {
                self.entry(&name.join(entry.file_name()), &entry.path(), &entry.metadata()?)
            };
            return entries.iter().map(write).sum();
        }
        if metadata.is_file() {
            let kind = if metadata.mode() & 0o100 == 0 { "file" } else { "executable file" };
            self.transcript.line(&format!("{label}: {kind}"));
            File::open(path).and_then(|file| self.content(&label, BufReader::new(file))).map_err(named)?;
            self.contents.push((label, Content::File(path.to_owned())));
        } else if metadata.is_symlink() {
            let target = self.path_text(&fs::read_link(path).map_err(named)?);
            self.transcript.line(&format!("{label}: link to {target}"));
        } else {
            self.transcript.line(&format!("{label}: special file"));
        }
        Ok(1)
    }

    /// A path as a part of a line. It cannot imitate the end of a label.
    pub(super) fn path_text(&self, path: &Path) -> String {
        escape(&self.masks.apply(path.as_os_str().as_encoded_bytes()))
            .replace('|', r"\x7c")
            .replace(": ", r"\x3a ")
    }
}

/// The bytes as text without control characters, except for tabs.
pub(crate) fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character == '\\' || character.is_control() && character != '\t' {
                text.extend(character.escape_debug());
            } else {
                text.push(character);
            }
        }
        write!(text, "{}", chunk.invalid().escape_ascii()).expect("writing to a String must not fail");
    }
    text
}

const MASKED: &str = "<masked>";
/// The runner keeps several transcripts in memory.
const TEXT_BYTES_MAX: usize = 16 << 20;
/// Longer lines are read in parts, and a mask cannot match across parts.
const LINE_BYTES_MAX: u64 = 64 << 20;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use samestep_replay_traits::Transcript;

    use super::{Masks, TEXT_BYTES_MAX, Transcriber};

    fn transcribe(content: &[u8], masks: &[String]) -> String {
        let mut transcript = Transcript::new();
        Transcriber::new(&mut transcript, Masks::new(masks).unwrap()).content("out", content).unwrap();
        transcript.text().to_owned()
    }

    #[test]
    fn different_bytes_have_different_transcripts() {
        let contents: [&[u8]; 11] = [
            b"",
            b"\n",
            b"a",
            b"a\n",
            b"a\r\n",
            b"a\\r\n",
            b"\xff",
            b"\xfe",
            b"\\xff",
            "\u{fffd}".as_bytes(),
            b"a\n\n",
        ];
        let transcripts: BTreeSet<String> = contents.iter().map(|content| transcribe(content, &[])).collect();
        assert_eq!(transcripts.len(), contents.len());
    }

    #[test]
    fn masks_apply_beside_invalid_bytes() {
        let masks = [r"\d+ ms$".to_owned()];
        assert_eq!(transcribe(b"\xff\x1b took 15 ms\n", &masks), "out| \\xff\\u{1b} took <masked>\n");
    }

    #[test]
    fn content_beyond_the_limit_still_counts() {
        let long = |end: &[u8]| transcribe(&[b"first\n", &vec![b'x'; TEXT_BYTES_MAX][..], end].concat(), &[]);
        assert!(long(b"1").starts_with("out| first\nout: from line 2 on, digest "));
        assert_ne!(long(b"1"), long(b"2"));
    }
}
