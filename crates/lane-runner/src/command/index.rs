//! Runs Git to read the index of the original, and to adapt that of a copy.
//!
//! Git may be missing, and a repository may be corrupt. The command then gets the copy as it is.

use std::ffi::OsStr;
use std::io::{Seek as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The untracked entries below `directory` that Git ignores, or that have one of `extensions`. `None` outside a
/// repository.
pub(super) fn ignored(directory: &Path, extensions: &[&str]) -> Option<Vec<PathBuf>> {
    let patterns = extensions.iter().map(|extension| format!("--exclude=*.{extension}"));
    list_untracked(directory, ["--ignored".to_owned()].into_iter().chain(patterns))
}

/// The untracked entries below `directory` that Git does not ignore. `None` outside a repository.
pub(super) fn unignored(directory: &Path) -> Option<Vec<PathBuf>> {
    list_untracked(directory, [])
}

fn list_untracked(directory: &Path, options: impl IntoIterator<Item = String>) -> Option<Vec<PathBuf>> {
    let names =
        stdout_of(git(directory).args(["ls-files", "-z", "--others", "--exclude-standard"]).args(options))?;
    let names = names.split(|byte| *byte == 0).filter(|name| !name.is_empty());
    Some(names.map(|name| OsStr::from_bytes(name).into()).collect())
}

/// Makes the copied work tree at `directory` as clean as its original. The copy lacks the entries `omitted`.
pub(super) fn refresh(directory: &Path, omitted: &[&Path]) {
    let in_copy = || {
        let mut command = git(directory);
        // Neither a search nor `core.worktree` may lead Git out of the copy.
        command.args(["--git-dir=.git", "--work-tree=.", "--literal-pathspecs"]);
        command
    };
    let update = || {
        let mut missing = tempfile::tempfile().ok()?;
        if !omitted.is_empty() {
            let names = stdout_of(in_copy().args(["ls-files", "-z", "--deleted", "--"]).args(omitted))?;
            missing.write_all(&names).and_then(|()| missing.rewind()).ok()?;
        }
        // The index has the inodes and times of the original files, and `git diff-index` trusts those.
        let refresh = ["update-index", "-q", "--unmerged", "--ignore-submodules", "--refresh"];
        stdout_of(in_copy().args(refresh).args(["--skip-worktree", "-z", "--stdin"]).stdin(missing))
    };
    update();
}

fn git(directory: &Path) -> Command {
    let mut command = Command::new("git");
    command.current_dir(directory).stdin(Stdio::null());
    command.args(["-c", "core.hooksPath=/dev/null", "-c", "core.fsmonitor="]);
    for key in LOCATION_KEYS {
        command.env_remove(key);
    }
    command
}

fn stdout_of(command: &mut Command) -> Option<Vec<u8>> {
    command.output().ok().filter(|output| output.status.success()).map(|output| output.stdout)
}

/// The variables that would lead Git to another repository than that of its current directory.
pub(super) const LOCATION_KEYS: [&str; 5] =
    ["GIT_DIR", "GIT_COMMON_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_OBJECT_DIRECTORY"];
