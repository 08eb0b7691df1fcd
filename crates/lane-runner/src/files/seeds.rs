//! The file of seeds that failed once. It has one lane and seed per line. Commit it, and `soak` runs the seeds every
//! time.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use samestep_replay_traits::Seed;

use crate::files::lines::{content, excerpt, marker, words};
use crate::files::text::{DecodeError, decode};
use crate::files::update::update;

/// Default name of the file.
pub(crate) const SEEDS_FILE_NAME: &str = "determinism.seeds";

/// The file of saved seeds. It may not exist yet.
#[derive(Debug)]
pub(crate) struct SeedsFile {
    path: PathBuf,
    seeds: Vec<(String, Seed)>,
}

impl SeedsFile {
    /// Reads the file at `path`.
    pub(crate) fn open(path: PathBuf) -> Result<Self, SeedsFileError> {
        let seeds = match fs::read(&path) {
            Ok(bytes) => decode(&bytes).map_err(ParseSeedsError::from).and_then(|text| parse(&text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(source) => return Err(SeedsFileError::Read { path, source }),
        };
        match seeds {
            Ok(seeds) => Ok(Self { path, seeds }),
            Err(source) => Err(SeedsFileError::Parse { path, source }),
        }
    }

    /// Adds a seed to the current content of the file. Returns `false` if the file has it already.
    pub(crate) fn save(&mut self, lane: &str, seed: Seed) -> Result<bool, SeedsFileError> {
        let entry = (lane.to_owned(), seed);
        if self.seeds.contains(&entry) {
            return Ok(false);
        }
        let mut is_new = true;
        let written = update(&self.path, |before| {
            let text = before.map(decode).transpose().map_err(ParseSeedsError::from)?;
            let text = text.filter(|text| !text.trim().is_empty());
            let mut text = text.unwrap_or_else(|| HEADER.to_owned());
            is_new = !parse(&text)?.contains(&entry);
            if is_new {
                if !text.is_empty() && !text.ends_with('\n') {
                    text.push('\n');
                }
                writeln!(text, "{lane} {seed}").expect("writing to a String must not fail");
            }
            Ok(text)
        });
        match written {
            Ok(()) => self.seeds.push(entry),
            Err(SaveError::Parse(source)) => {
                return Err(SeedsFileError::Parse { path: self.path.clone(), source });
            }
            Err(SaveError::Write(source)) => {
                return Err(SeedsFileError::Write { path: self.path.clone(), source });
            }
        }
        Ok(is_new)
    }

    /// Path of the file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The lanes and their seeds, oldest first.
    pub(crate) fn seeds(&self) -> &[(String, Seed)] {
        &self.seeds
    }
}

/// The lanes and seeds in the text, once each.
fn parse(text: &str) -> Result<Vec<(String, Seed)>, ParseSeedsError> {
    let (mut seeds, mut known) = (Vec::new(), BTreeSet::new());
    for (line_number, line) in (1..).zip(text.lines()) {
        if marker(line).is_some() {
            return Err(ParseSeedsError::Conflict { line_number });
        }
        let Some(content) = content(line) else { continue };
        let words: Vec<&str> = words(content).collect();
        let entry = match words[..] {
            [lane, seed] if lane.contains('/') => seed.parse().ok().map(|seed| (lane.to_owned(), seed)),
            _ => None,
        };
        let entry =
            entry.ok_or_else(|| ParseSeedsError::Malformed { line_number, found: excerpt(content) })?;
        if known.insert(entry.clone()) {
            seeds.push(entry);
        }
    }
    Ok(seeds)
}

/// Saved seeds could not be read, or a new one could not be saved.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SeedsFileError {
    #[error("cannot read the saved seeds in {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot save a seed in {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    /// A line of the file is corrupt. Correct the line.
    #[error("{} is not a valid list of seeds", path.display())]
    Parse { path: PathBuf, source: ParseSeedsError },
}

/// A text is not a valid list of seeds.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ParseSeedsError {
    #[error(transparent)]
    NoText(#[from] DecodeError),
    #[error("line {line_number}: expected `lane seed`, found {found:?}")]
    Malformed { line_number: usize, found: String },
    #[error(
        "line {line_number} is a conflict marker of a merge: keep the lines of both sides, and remove the markers"
    )]
    Conflict { line_number: usize },
}

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
enum SaveError {
    Parse(#[from] ParseSeedsError),
    Write(#[from] io::Error),
}

const HEADER: &str = "\
# Seeds with which a lane once failed. `soak` runs them before it draws new ones. Commit this file with the fix.
# Remove a line when its lane is removed.
#
# lane seed
";

#[cfg(test)]
mod tests {
    use std::fs;

    use samestep_replay_traits::Seed;

    use super::{ParseSeedsError, SeedsFile, SeedsFileError};

    fn saved(text: &[u8]) -> Result<(SeedsFile, tempfile::TempDir), SeedsFileError> {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("seeds"), text).unwrap();
        Ok((SeedsFile::open(dir.path().join("seeds"))?, dir))
    }

    /// Files saved by different editors: each has the same two seeds.
    #[test]
    fn every_form_of_the_file_is_read() {
        let text = "a/b 3\nc/d 4\n";
        let utf16 = |swap: bool| -> Vec<u8> {
            let units = format!("\u{feff}{text}").encode_utf16().collect::<Vec<_>>();
            units.iter().flat_map(|unit| if swap { unit.to_be_bytes() } else { unit.to_le_bytes() }).collect()
        };
        let forms: [&[u8]; 8] = [
            text.as_bytes(),
            b"\xef\xbb\xbfa/b 3\nc/d 4\n",
            b"a/b 3\r\nc/d 4\r\n",
            b"a/b 3\rc/d 4",
            b"  # one\n\n a/b\t3 # two\nc/d 4\nc/d 4",
            "a/b\u{a0}3\n\u{feff}c/d 4\u{200b}".as_bytes(),
            &utf16(false),
            &utf16(true),
        ];
        for form in forms {
            let (file, _dir) = saved(form).unwrap_or_else(|error| panic!("{error:?} in {form:?}"));
            let seeds = [("a/b".to_owned(), Seed::new(3)), ("c/d".to_owned(), Seed::new(4))];
            assert_eq!(file.seeds(), seeds, "{form:?}");
        }
    }

    #[test]
    fn parse_errors_report_the_line() {
        let conflict = ParseSeedsError::Conflict { line_number: 2 };
        let malformed = |found: &str| ParseSeedsError::Malformed { line_number: 2, found: found.into() };
        for (text, expected) in [
            (&b"a/b 3\n<<<<<<< HEAD\na/b 4\n"[..], conflict),
            (b"a/b 3\na/b 4c/d 5", malformed("a/b 4c/d 5")),
            (b"a/b 3\na/b", malformed("a/b")),
        ] {
            match saved(text).err() {
                Some(SeedsFileError::Parse { source, .. }) => assert_eq!(source, expected),
                other => panic!("{other:?}"),
            }
        }
        let error = saved(b"a/b 3\n# caf\xe9\n").err();
        let Some(SeedsFileError::Parse { source, .. }) = error else { panic!("{error:?}") };
        assert_eq!(
            source.to_string(),
            "line 2 is not text: save the file as UTF-8, or restore an earlier version"
        );
    }

    /// The last line may lack its line break or have a comment, and another run may have saved a seed in the meantime.
    #[test]
    fn a_saved_seed_has_a_line_of_its_own() {
        let (mut file, dir) = saved(b"a/b 3 # the first").unwrap();
        let mut other = SeedsFile::open(dir.path().join("seeds")).unwrap();
        assert!(other.save("a/b", Seed::new(5)).unwrap());
        assert!(file.save("a/b", Seed::new(4)).unwrap());
        assert!(!file.save("a/b", Seed::new(5)).unwrap() && !file.save("a/b", Seed::new(3)).unwrap());
        let text = fs::read_to_string(file.path()).unwrap();
        assert_eq!(text, "a/b 3 # the first\na/b 5\na/b 4\n");

        let (mut file, _dir) = saved(b"a/b 3\r\n").unwrap();
        file.save("a/b", Seed::new(4)).unwrap();
        assert_eq!(fs::read(file.path()).unwrap(), b"a/b 3\r\na/b 4\r\n");
    }
}
