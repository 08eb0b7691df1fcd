//! Finds, reads and updates the lock file.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::files::lock::{LOCK_FILE_NAME, Lock, ParseLockError};
use crate::files::text::decode;
use crate::files::update::update;

/// The lock file of a suite. It may not exist yet.
#[derive(Debug)]
pub(crate) struct LockFile {
    path: PathBuf,
    lock: Option<Lock>,
}

impl LockFile {
    /// Reads the file at `path`. Without a path, it reads the nearest lock file in `start` or a directory above. If
    /// there is none, a new one will be created at the root of the workspace.
    pub(crate) fn open(path: Option<&Path>, start: &Path, purpose: Purpose) -> Result<Self, LockFileError> {
        let path = path.map_or_else(|| find(start), ToOwned::to_owned);
        let parse = match purpose {
            Purpose::Compare => Lock::parse,
            Purpose::Bless => Lock::parse_to_bless,
        };
        let lock = match fs::read(&path) {
            Ok(bytes) => match decode(&bytes).map_err(ParseLockError::from).and_then(|text| parse(&text)) {
                Ok(lock) => Some(lock),
                Err(source) => return Err(LockFileError::Parse { path, source }),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(LockFileError::Read { path, source }),
        };
        Ok(Self { path, lock })
    }

    /// Writes `entries` into the current content of the file and keeps everything else. Returns whether the file
    /// changed.
    pub(crate) fn bless(&self, entries: &Lock) -> Result<bool, LockFileError> {
        let path = &self.path;
        let mut has_changed = true;
        let written = update(path, |before| {
            let text = before.map(decode).transpose().map_err(ParseLockError::from)?;
            let after = entries.write_into(text.as_deref())?;
            has_changed = text.as_ref() != Some(&after);
            Ok(after)
        });
        written.map(|()| has_changed).map_err(|error| match error {
            BlessError::Parse(source) => LockFileError::Parse { path: path.clone(), source },
            BlessError::Write(source) => LockFileError::Write { path: path.clone(), source },
        })
    }

    /// Path of the file, which may not exist.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The entries, or `None` if the file does not exist.
    pub(crate) fn lock(&self) -> Option<&Lock> {
        self.lock.as_ref()
    }
}

/// The reason for opening a lock file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To compare transcripts with its entries.
    Compare,
    /// To write new entries. The file may have the lines of two branches.
    Bless,
}

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
enum BlessError {
    Parse(#[from] ParseLockError),
    Write(#[from] io::Error),
}

/// A lock file could not be read or written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LockFileError {
    /// A line of the file is corrupt. Correct the line.
    #[error("{} is not a valid lock file", path.display())]
    Parse { path: PathBuf, source: ParseLockError },
    #[error("cannot read the lock file {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write the lock file {}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

/// The nearest lock file in `start` or a directory above, or the path for a new one. The search ends at the root of the
/// workspace, because a file above it belongs to another project.
fn find(start: &Path) -> PathBuf {
    let root = workspace_root(start);
    let dirs = start.ancestors().take_while(|dir| dir.starts_with(&root));
    let mut files = dirs.map(|dir| dir.join(LOCK_FILE_NAME));
    files.find(|file| file.is_file()).unwrap_or_else(|| root.join(LOCK_FILE_NAME))
}

/// The nearest directory from `start` upwards that is the root of a workspace, or `start` itself.
pub(crate) fn workspace_root(start: &Path) -> PathBuf {
    let is_root = |dir: &&Path| {
        let has_workspace = || {
            let manifest = fs::read_to_string(dir.join("Cargo.toml")).unwrap_or_default();
            manifest.lines().any(|line| line.trim_start().starts_with("[workspace"))
        };
        dir.join("Cargo.lock").is_file() || has_workspace()
    };
    start.ancestors().find(is_root).unwrap_or(start).to_owned()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use samestep_replay_traits::Seed;

    use super::{LockFile, LockFileError, Purpose};
    use crate::files::lock::{Entry, Lock};

    fn lock(names: &[&str]) -> Lock {
        let mut lock = Lock::default();
        for name in names {
            lock.insert(name, Entry::of(Seed::new(1), "a\n"));
        }
        lock
    }

    #[test]
    fn the_nearest_one_upwards_is_found_and_changed() {
        let root = tempfile::tempdir().unwrap();
        let deep = root.path().join("crates/one");
        fs::create_dir_all(&deep).unwrap();
        fs::write(root.path().join("Cargo.lock"), "").unwrap();
        let open = || LockFile::open(None, &deep, Purpose::Compare).unwrap();
        let file = open();
        assert_eq!((file.path(), file.lock()), (root.path().join("determinism.lock").as_path(), None));
        assert!(file.bless(&lock(&["a/b"])).unwrap());
        assert_eq!(open().lock(), Some(&lock(&["a/b"])));
        assert!(!open().bless(&lock(&["a/b"])).unwrap(), "the file does not change");
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 3, "no temporary file is left");
    }

    /// Two runs bless at the same time: each read the file before the other wrote it.
    #[test]
    fn no_blessing_undoes_another() {
        let root = tempfile::tempdir().unwrap();
        let open = || LockFile::open(None, root.path(), Purpose::Bless).unwrap();
        let files: Vec<_> = (0..8).map(|_| open()).collect();
        let names: Vec<String> = (0..8).map(|at| format!("a/b{at}")).collect();
        std::thread::scope(|scope| {
            for (file, name) in files.iter().zip(&names) {
                scope.spawn(move || file.bless(&lock(&[name])).unwrap());
            }
        });
        assert_eq!(open().lock(), Some(&lock(&names.iter().map(String::as_str).collect::<Vec<_>>())));
    }

    /// A project inside another one, like examples and vendored code.
    #[test]
    fn a_nested_project_has_a_lock_file_of_its_own() {
        for (mark, text) in [("Cargo.lock", ""), ("Cargo.toml", "[package]\nname = \"x\"\n\n[workspace]\n")] {
            let root = tempfile::tempdir().unwrap();
            let nested = root.path().join("nested");
            fs::create_dir_all(nested.join("lanes")).unwrap();
            fs::write(root.path().join("Cargo.lock"), "").unwrap();
            fs::write(root.path().join("determinism.lock"), "").unwrap();
            fs::write(nested.join(mark), text).unwrap();
            let file = LockFile::open(None, &nested.join("lanes"), Purpose::Bless).unwrap();
            assert_eq!(file.path(), nested.join("determinism.lock"));
        }
    }

    #[test]
    fn text_is_read_with_each_mark_and_line_ending_and_other_bytes_are_refused() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("other.lock");
        let expected = lock(&["a/b", "c/d"]);
        for (mark, ending) in ["", "\u{feff}"].into_iter().flat_map(|it| [(it, "\n"), (it, "\r\n")]) {
            let text = format!("{mark}# café\n{}", expected.write_into(None).unwrap()).replace('\n', ending);
            let code_points = || text.chars().map(u32::from);
            let latin_1 = text.chars().filter_map(|character| u8::try_from(character).ok());
            let forms: [(Vec<u8>, bool); 6] = [
                (text.clone().into_bytes(), true),
                (text.encode_utf16().flat_map(u16::to_le_bytes).collect(), !mark.is_empty()),
                (text.encode_utf16().flat_map(u16::to_be_bytes).collect(), !mark.is_empty()),
                (code_points().flat_map(u32::to_le_bytes).collect(), false),
                (code_points().flat_map(u32::to_be_bytes).collect(), false),
                (latin_1.collect(), false),
            ];
            for (bytes, is_text) in forms {
                fs::write(&path, &bytes).unwrap();
                match LockFile::open(Some(&path), root.path(), Purpose::Compare) {
                    Ok(file) => assert!(is_text && file.lock() == Some(&expected), "{bytes:?}"),
                    Err(error) => {
                        let cause = std::error::Error::source(&error).unwrap().to_string();
                        assert!(!is_text && cause.starts_with("line 1 is not text"), "{cause}: {bytes:?}");
                        assert!(error.to_string().contains("other.lock"), "{error}");
                    }
                }
            }
        }
    }

    #[test]
    fn corrupt_and_missing_files_are_distinguished() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("other.lock");
        let open = || LockFile::open(Some(&path), root.path(), Purpose::Compare);
        assert!(open().unwrap().lock().is_none());
        for text in [&b"nonsense\n"[..], b"# caf\xe9\n"] {
            fs::write(&path, text).unwrap();
            let error = open().err();
            assert!(matches!(error, Some(LockFileError::Parse { .. })), "{error:?}");
        }
    }
}
