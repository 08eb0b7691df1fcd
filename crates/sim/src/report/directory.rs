//! The directories with the files of a test's failures.
//!
//! Each failure's directory has a manifest that lists the files written to it. Only these files are ever removed, and only
//! by a search of the same *subject*: the same command, or the same Compose files. The manifest begins with a hash of that.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use samestep_secrets::Masked;
use xxhash_rust::xxh3::xxh3_64;

use crate::report::counted;
use crate::report::replace::{create_private, replace_file};
use crate::report::words::file_name;

/// The directory of one test. It has a numbered subdirectory per failure.
#[derive(Debug)]
pub(crate) struct FailureDirectory {
    path: PathBuf,
    /// The first line of each manifest. `None` if no other subject uses the directory.
    subject: Option<String>,
    /// Precedes the number in the names of subdirectories.
    prefix: &'static str,
    /// Each process that will write there has a shared lock on the directory.
    lock: Option<File>,
    /// The number of earlier failures that were removed.
    removed: usize,
}

impl FailureDirectory {
    /// For the failures of a search. Removes the earlier failures of `subject`, unless another search still runs.
    pub(crate) fn for_search(path: PathBuf, subject: &str) -> Self {
        let directory = Self { lock: File::open(&path).ok(), ..Self::new(path, subject, "") };
        let is_in_use = directory
            .lock
            .as_ref()
            .is_some_and(|file| matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock)));
        let directory = if is_in_use { directory } else { directory.cleared() };
        let _unless_unsupported = directory.lock.as_ref().map(File::lock_shared);
        directory
    }

    /// For the failure of a single run. Removes that of the previous single run, and keeps those of the search.
    pub(crate) fn for_single_run(path: PathBuf, subject: &str) -> Self {
        Self::new(path, subject, "replay-").cleared()
    }

    fn new(path: PathBuf, subject: &str, prefix: &'static str) -> Self {
        let subject = (!subject.is_empty()).then(|| format!("{SUBJECT}{:016x}", xxh3_64(subject.as_bytes())));
        Self { path, subject, prefix, lock: None, removed: 0 }
    }

    /// Errors are ignored: a directory that remains only makes the next failure get a higher number.
    fn cleared(mut self) -> Self {
        for entry in fs::read_dir(&self.path).into_iter().flatten().flatten() {
            let is_directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
            if is_directory
                && entry.file_name().to_string_lossy().starts_with(self.prefix)
                && subject_of_failure(&entry.path()) == self.subject
            {
                let was_removed = remove_failure(&entry.path()).is_ok();
                let is_of_search = entry.file_name().to_string_lossy().parse::<u64>().is_ok();
                self.removed += usize::from(was_removed && is_of_search);
            }
        }
        self
    }

    /// Says that the failures of an earlier search are gone, if it had any.
    pub(crate) fn removal_note(&self) -> Option<String> {
        let failures = counted(self.removed, "failure", "failures");
        (self.removed > 0)
            .then(|| format!("note: removed {failures} of the previous search from {}", self.path.display()))
    }

    /// Writes the files of one failure, given by name and contents. Returns a line that says whether this worked.
    pub(crate) fn write(&self, files: &[(String, Masked)]) -> String {
        match self.try_write(files) {
            Ok(path) => format!("  files:          {}\n", path.display()),
            Err(error) => {
                format!("  cannot write the files of this failure to {}: {error}\n", self.path.display())
            }
        }
    }

    /// Returns the directory of the failure.
    pub(crate) fn try_write(&self, files: &[(String, Masked)]) -> io::Result<PathBuf> {
        let path = self.create_next()?;
        write_failure(&path, files).map(|()| path)
    }

    /// Creates the subdirectory with the lowest free number. Concurrent searches never get the same one.
    pub(crate) fn create_next(&self) -> io::Result<PathBuf> {
        create_private(&self.path)?;
        let mut number = 1_u64;
        loop {
            let path = self.path.join(format!("{}{number}", self.prefix));
            match fs::create_dir(&path) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
                result => {
                    result?;
                    let head = self.subject.as_ref().map_or_default(|it| format!("{it}\n"));
                    return fs::write(path.join(MANIFEST), head).map(|()| path);
                }
            }
        }
    }
}

/// Adds files to the directory of a failure, or replaces them. They are given by name and contents.
pub fn write_failure(directory: &Path, files: &[(String, Masked)]) -> io::Result<()> {
    let mut manifest = File::options().append(true).create(true).open(directory.join(MANIFEST))?;
    for (name, contents) in files {
        writeln!(manifest, "{name}")?;
        replace_file(&directory.join(name), contents)?;
    }
    Ok(())
}

/// A text that is equal for the failures of one subject. `None` for those of a Rust test, or of release 0.2.0 and earlier.
pub fn subject_of_failure(directory: &Path) -> Option<String> {
    let manifest = fs::read_to_string(directory.join(MANIFEST)).ok()?;
    manifest.lines().next().filter(|line| line.starts_with(SUBJECT)).map(str::to_owned)
}

/// Removes the files in the manifest, and then the directory if it is empty. Keeps a directory that the user renamed.
fn remove_failure(path: &Path) -> io::Result<()> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if name.trim_start_matches("replay-").parse::<u64>().is_err() {
        return Ok(());
    }
    let manifest = fs::read_to_string(path.join(MANIFEST))?;
    for name in manifest.lines().filter(|name| Path::new(name).file_name() == Some(name.as_ref())) {
        let _ = [name, &format!(".{name}.new")].map(|name| fs::remove_file(path.join(name)));
    }
    fs::remove_file(path.join(MANIFEST))?;
    fs::remove_dir(path)
}

/// The directory for the failures of all tests, in the target directory of cargo that holds `executable`.
pub(crate) fn default_root(executable: &Path, target_variable: Option<PathBuf>) -> Option<PathBuf> {
    // The variable can be relative to a directory that the test does not know, so the executable comes first.
    let is_profile = |path: &&Path| path.join(".cargo-lock").exists() || path.join(".fingerprint").exists();
    let target = executable.ancestors().skip(1).find(is_profile).and_then(Path::parent).map(Path::to_owned);
    Some(target.or(target_variable.filter(|path| path.is_absolute()))?.join("sim-failures"))
}

/// The name of a test's directory. Tests of different packages and executables can have the same name.
pub(crate) fn directory_name(package: Option<&str>, executable: &Path, test: Option<&str>) -> String {
    let stem = executable.file_stem().unwrap_or_default().to_string_lossy();
    let is_hash = |text: &str| text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let binary = stem.rsplit_once('-').filter(|(_, hash)| is_hash(hash)).map_or(&*stem, |(name, _)| name);
    let parts: Vec<&str> = [package, Some(binary), test].into_iter().flatten().collect();
    file_name(&parts.join(".").replace("::", "-"))
}

const MANIFEST: &str = ".written-files";
/// No file name has a slash.
const SUBJECT: &str = "subject/";

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::{FailureDirectory, default_root, directory_name};

    #[test]
    fn a_search_removes_only_the_files_that_an_earlier_one_wrote() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        let files = [("report.txt".to_owned(), super::Masked::text("text"))];
        let search = FailureDirectory::for_search(path(""), "own");
        for _ in 0..3 {
            search.write(&files);
        }
        fs::write(path("1/notes.txt"), "mine").unwrap();
        fs::rename(path("3"), path("kept")).unwrap();
        fs::create_dir(path("7")).unwrap();
        fs::write(path("7/report.txt"), "mine").unwrap();
        FailureDirectory::for_single_run(path(""), "own").write(&files);
        assert!(path("2/report.txt").exists() && path("replay-1/report.txt").exists());
        if cfg!(target_os = "linux") {
            drop(FailureDirectory::for_search(path(""), "own"));
            assert!(path("2/report.txt").exists(), "the first search still runs");
        }
        drop(search);
        drop([
            FailureDirectory::for_search(path(""), "other"),
            FailureDirectory::for_single_run(path(""), ""),
        ]);
        assert!(path("2/report.txt").exists() && path("replay-1/report.txt").exists());
        let search = FailureDirectory::for_search(path(""), "own");
        let exists = |name| path(name).exists();
        assert_eq!(["1/notes.txt", "7/report.txt", "kept/report.txt"].map(exists), [true; 3]);
        assert_eq!(["1/report.txt", "2", "replay-1"].map(exists), [false; 3]);
        assert!(search.write(&files).ends_with("2\n"));
    }

    #[test]
    fn the_default_is_in_the_target_directory_and_names_the_test() {
        let target = tempfile::tempdir().unwrap();
        let executable = target.path().join("debug/deps/it-0123456789abcdef");
        assert_eq!(default_root(&executable, Some("relative".into())), None);
        fs::create_dir_all(target.path().join("debug/.fingerprint")).unwrap();
        assert_eq!(default_root(&executable, None), Some(target.path().join("sim-failures")));
        assert_eq!(directory_name(Some("shop"), &executable, Some("a::b")), "shop.it.a-b");
        assert_eq!(directory_name(None, Path::new("my-tool"), None), "my-tool");
    }
}
