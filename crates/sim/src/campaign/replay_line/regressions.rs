//! A file with runs that failed before. They are run before all others.
//!
//! Each line has one run in the format of [`Saved`]. Users should commit the file.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use samestep_secrets::Masked;

use crate::campaign::replay_line::saved::{Saved, without_comment};
use crate::campaign::replay_line::{Replay, ReplayParseError, text};
use crate::report::replace::replace_file;

/// A regression file could not be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum RegressionsError {
    /// The file could not be read or written.
    #[error("the regression file could not be read or written: check its path and permissions")]
    Io(#[from] io::Error),
    /// The file is neither UTF-8, nor UTF-16 with a byte-order mark.
    #[error("the regression file is not valid text: save it as UTF-8")]
    NoText,
    /// A line is not a replay line.
    #[error("line {line} of the regression file is not a replay line: correct or remove it")]
    Line {
        /// The number of the line, from 1.
        line: usize,
        /// The reason.
        source: ReplayParseError,
    },
}

/// Reads the runs in the file. Returns an empty list if the file does not exist.
pub(crate) fn read_lines(path: &Path) -> Result<Vec<Saved>, RegressionsError> {
    let text = read_text(path)?.unwrap_or_default();
    let runs = (1..).zip(text.lines()).filter_map(|(line, text)| {
        let replay = without_comment(text);
        let parsed = || Saved::parse(text).map_err(|source| RegressionsError::Line { line, source });
        (!replay.is_empty()).then(parsed)
    });
    runs.collect()
}

fn read(path: &Path) -> Result<Vec<Replay>, RegressionsError> {
    Ok(read_lines(path)?.into_iter().map(|saved| saved.replay).collect())
}

/// Adds a run if the file does not contain it. Returns whether it was added.
pub(crate) fn add(path: &Path, saved: &Saved) -> Result<bool, RegressionsError> {
    let _alone = exclude_others(path)?;
    if read(path)?.contains(&saved.replay) {
        return Ok(false);
    }
    let mut text = read_text(path)?.unwrap_or_else(|| HEAD.to_owned());
    if !text.ends_with('\n') {
        text.push('\n');
    }
    text.push_str(&line_of(saved, &text));
    replace_file(path, &Masked::record(text))?;
    Ok(true)
}

/// Replaces the run that was added with the shrunk run.
pub(in crate::campaign) fn replace(
    path: &Path,
    before: &Replay,
    saved: &Saved,
) -> Result<(), RegressionsError> {
    let _alone = exclude_others(path)?;
    let is_known = *before != saved.replay && read(path)?.contains(&saved.replay);
    // The line can be from another file.
    let Some(text) = read_text(path)? else { return Ok(()) };
    let mut replaced = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        if without_comment(line).parse().is_ok_and(|run: Replay| run == *before) {
            if !is_known {
                replaced.push_str(&line_of(saved, &text));
            }
        } else {
            replaced.push_str(line);
        }
    }
    Ok(replace_file(path, &Masked::record(replaced))?)
}

/// Creates the file's directory, and keeps other threads and processes from changing the file.
fn exclude_others(path: &Path) -> io::Result<impl Sized> {
    let of_threads = CHANGES.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = path.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."));
    fs::create_dir_all(directory)?;
    Ok((of_threads, fs::File::open(directory).ok().filter(|file| file.lock().is_ok())))
}

/// The text of the file, or `None` if there is no file. Its lines end with LF or CRLF.
fn read_text(path: &Path) -> Result<Option<String>, RegressionsError> {
    let text = match text::read_text(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        Err(error) if error.kind() == ErrorKind::InvalidData => return Err(RegressionsError::NoText),
        text => text?,
    };
    // Any other line break would hide the next run in a comment.
    let lines = text.split("\r\n");
    let lines: Vec<_> =
        lines.map(|line| line.replace(['\r', '\u{85}', '\u{2028}', '\u{2029}'], "\n")).collect();
    Ok(Some(lines.join("\r\n")))
}

/// A new line for the file with `text`.
fn line_of(saved: &Saved, text: &str) -> String {
    format!("{saved}{}", if text.contains("\r\n") { "\r\n" } else { "\n" })
}

/// Held while a file is read and written, because the tests of a process can share one.
static CHANGES: Mutex<()> = Mutex::new(());

const HEAD: &str = "# Runs that failed once, and are run before all others. Commit this file.\n";

#[cfg(test)]
mod tests {
    use super::{RegressionsError, Saved, add, read, replace};
    use crate::campaign::replay_line::Replay;
    use crate::campaign::replay_line::inputs::Inputs;
    use crate::failure::Failure;

    fn saved(replay: &Replay, name: &str) -> Saved {
        Saved::new(
            replay.clone(),
            Inputs::default(),
            &Failure::Check { name: name.into(), message: "hunter2".into() },
            None,
        )
    }

    #[test]
    fn runs_are_added_once_and_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new").join("echo.txt");
        assert_eq!(read(&path).unwrap(), []);
        let runs: [Replay; 2] = ["7@00000000000000ab:node.1.0=2".parse().unwrap(), Replay::of_seed(8)];
        for run in runs.iter().chain(&runs) {
            add(&path, &saved(run, "acked stays: key 7 # is gone\nand more")).unwrap();
        }
        assert_eq!(read(&path).unwrap(), runs);
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.starts_with("# Runs"), "{text}");
        assert_eq!(text.lines().count(), 3, "{text}");
        std::fs::write(&path, text + "seven\n").unwrap();
        assert!(matches!(read(&path), Err(RegressionsError::Line { line: 4, .. })));
        assert!(matches!(read(dir.path()), Err(RegressionsError::Io(_))));
    }

    #[test]
    fn each_form_of_text_is_extended_and_other_bytes_are_refused() {
        let text = "# caf\u{e9}\n7 # lost\n8\n";
        let marked = format!("\u{feff}{text}");
        let utf16 =
            |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<_>>();
        let forms = [
            marked.clone().into_bytes(),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            "\u{a0}7\t\n\n\u{feff}8\u{200b}".into(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ];
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("edited.txt");
        for form in forms {
            std::fs::write(&path, &form).unwrap();
            add(&path, &saved(&Replay::of_seed(9), "a\rb\u{2028}c")).unwrap();
            assert_eq!(read(&path).unwrap(), [7, 8, 9].map(Replay::of_seed), "{form:?}");
        }
        let utf32 = |unit: fn(u32) -> [u8; 4]| marked.chars().flat_map(|it| unit(it.into())).collect();
        for form in [
            b"# caf\xe9\n7\n8".to_vec(),
            utf16("7\n", u16::to_le_bytes),
            utf16("# 7\n", u16::to_be_bytes),
            utf32(u32::to_le_bytes),
            utf32(u32::to_be_bytes),
        ] {
            std::fs::write(&path, &form).unwrap();
            let error = add(&path, &saved(&Replay::of_seed(9), "lost"));
            assert!(matches!(error, Err(RegressionsError::NoText)), "{form:?}");
            assert_eq!(std::fs::read(&path).unwrap(), form);
        }
    }

    #[test]
    fn tests_that_share_a_file_keep_the_runs_of_each_other() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("shared.txt");
        std::thread::scope(|scope| {
            for test in 0..8 {
                let path = &path;
                scope.spawn(move || {
                    for seed in 0..20 {
                        assert!(add(path, &saved(&Replay::of_seed(100 * test + seed), "lost")).unwrap());
                    }
                });
            }
        });
        assert_eq!(read(&path).unwrap().len(), 160);
    }

    #[test]
    fn the_shrunk_run_replaces_the_original_and_its_comment() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("echo.txt");
        std::fs::write(&path, "3 # mine\n# a remark").unwrap();
        let (first, least) = (Replay::of_seed(8), "9:node.1.0=2".parse().unwrap());
        assert!(add(&path, &saved(&first, "5 are lost")).unwrap());
        replace(&path, &first, &saved(&least, "1 is lost")).unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(
            text,
            format!("3 # mine\n# a remark\n{least} # 1 is lost, cause {}\n", saved(&least, "1 is lost").key)
        );
        // If the file already has the shrunk run, the other run is removed.
        assert!(add(&path, &saved(&first, "5 are lost")).unwrap());
        replace(&path, &first, &saved(&least, "1 is lost")).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
