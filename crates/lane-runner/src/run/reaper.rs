//! A process that cleans up after a check, however the check ends.
//!
//! Workers are in their own process groups, so the terminal's interrupt does not reach them. Processes that a lane has
//! started may outlive its worker. A check that is interrupted or killed cannot end them or remove their directories.
//! So it reports each run to the reaper. When the check ends, the reaper's standard input closes, and the reaper kills
//! the processes and removes the directories that are left.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io::{self, BufRead, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};

use crate::run::descendants::kill_descendants;

/// The check's handle on its reaper.
#[derive(Debug)]
pub(crate) struct Reaper {
    child: Child,
    /// `None` while the handle is dropped.
    input: Mutex<Option<ChildStdin>>,
}

impl Reaper {
    /// Starts `program` as a reaper, which runs [`reap`].
    pub(crate) fn start(program: &Path) -> io::Result<Self> {
        let mut command = Command::new(program);
        command.arg(REAPER_COMMAND).current_dir("/").process_group(0);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let input = Mutex::new(child.stdin.take());
        Ok(Self { child, input })
    }

    /// Registers a directory in which no process runs, to be removed.
    pub(crate) fn handle_dir(&self, dir: &Path) {
        self.notify(NO_GROUP, dir);
    }

    /// Registers the process group that runs in `dir`, to be killed.
    pub(crate) fn handle_start(&self, group: u32, dir: &Path) {
        self.notify(&group.to_string(), dir);
    }

    /// Removes a run that has ended and left nothing.
    pub(crate) fn handle_end(&self, dir: &Path) {
        self.notify(END, dir);
    }

    fn notify(&self, group: &str, dir: &Path) {
        let mut input = self.input.lock().unwrap_or_else(PoisonError::into_inner);
        // If the reaper was killed, the check continues without it.
        let _ = input.as_mut().map(|input| input.write_all(&message(group, dir)));
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        self.input.lock().unwrap_or_else(PoisonError::into_inner).take();
        let _ = self.child.wait();
    }
}

/// A message to the reaper: the group, the bytes of the directory's path, and a zero byte, which no path contains.
fn message(group: &str, dir: &Path) -> Vec<u8> {
    [group.as_bytes(), b" ", dir.as_os_str().as_bytes(), &[MESSAGE_END]].concat()
}

/// Runs a reaper: reads until `input` ends, then kills all registered process groups and removes all registered
/// directories.
pub(crate) fn reap(mut input: impl BufRead) {
    let mut runs: BTreeMap<PathBuf, Option<Pid>> = BTreeMap::new();
    let mut bytes = Vec::new();
    // A message without its end is torn, and its path may be that of a directory above.
    while input.read_until(MESSAGE_END, &mut bytes).is_ok() && bytes.pop() == Some(MESSAGE_END) {
        let mut parts = bytes.splitn(2, |byte| *byte == b' ');
        if let (Some(group), Some(dir)) = (parts.next(), parts.next()) {
            let dir = PathBuf::from(OsStr::from_bytes(dir));
            if group == END.as_bytes() {
                runs.remove(&dir);
            } else {
                let group = str::from_utf8(group).ok().and_then(|group| group.parse().ok());
                runs.insert(dir, group.and_then(Pid::from_raw));
            }
        }
        bytes.clear();
    }
    runs.values().flatten().copied().for_each(kill_descendants);
    // A group may start a process while it is killed, so try again.
    for _ in 0..TRIES {
        for group in runs.values().flatten() {
            let _ = kill_process_group(*group, Signal::KILL);
        }
        let is_gone = |dir: &PathBuf| fs::remove_dir_all(dir).is_ok() || !dir.exists();
        if runs.keys().filter(|dir| !is_gone(dir)).count() == 0 {
            return;
        }
        // A lane may have left directories without write permission.
        for dir in runs.keys() {
            make_writable(dir);
        }
        thread::sleep(PAUSE);
    }
}

/// Gives the owner all permissions for the directory and those below it. Does not follow links.
pub(crate) fn make_writable(dir: &Path) {
    let _ = fs::set_permissions(dir, Permissions::from_mode(0o700));
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            make_writable(&entry.path());
        }
    }
}

/// The hidden command that starts a lane binary as a reaper.
const REAPER_COMMAND: &str = "reaper";
/// Instead of a group: no process has started yet.
const NO_GROUP: &str = "0";
/// Instead of a group: the run has ended.
const END: &str = "end";
const MESSAGE_END: u8 = 0;
const TRIES: usize = 20;
const PAUSE: Duration = Duration::from_millis(25);

#[cfg(test)]
pub(super) mod tests {
    use std::ffi::OsStr;
    use std::fs::{self, Permissions};
    use std::os::unix::ffi::OsStrExt as _;
    use std::os::unix::fs::PermissionsExt as _;

    use super::{END, NO_GROUP, message, reap};

    /// `TMPDIR` may be any directory. Its name may have line breaks, or bytes that are not UTF-8.
    #[test]
    fn only_the_dirs_that_are_left_are_removed() {
        // The file systems of macOS accept UTF-8 only.
        let latin_1: &[u8] = if cfg!(target_os = "linux") { b"caf\xe9" } else { b"cafe" };
        for name in [&b"a"[..], b"a b", b"a\nb", latin_1] {
            let root = tempfile::tempdir().unwrap();
            // A reader of lines would take this directory for the first half of `a\nb`.
            let other = root.path().join("a");
            fs::create_dir(&other).unwrap();
            let temporary = root.path().join(OsStr::from_bytes(name));
            fs::create_dir_all(&temporary).unwrap();
            let [left, ended, torn] = ["left", "ended", "torn"].map(|run| temporary.join(run));
            for dir in [&left, &ended, &torn] {
                fs::create_dir(dir).unwrap();
            }
            let messages = [(NO_GROUP, &left), (NO_GROUP, &ended), (END, &ended), (NO_GROUP, &torn)];
            let mut input: Vec<u8> = messages.iter().flat_map(|(group, dir)| message(group, dir)).collect();
            input.pop();
            reap(&input[..]);
            assert!(!left.exists(), "{name:?}");
            assert!(ended.exists() && torn.exists() && other.exists(), "{name:?}");
        }
    }

    /// Drops the capabilities of this thread on Linux, so that file permissions also apply to root.
    pub(crate) fn obey_permissions() {
        #[cfg(target_os = "linux")]
        {
            let mut sets = rustix::thread::capabilities(None).unwrap();
            sets.effective = rustix::thread::CapabilitySet::empty();
            rustix::thread::set_capabilities(None, sets).unwrap();
        }
    }

    #[test]
    fn a_run_with_a_read_only_dir_is_removed() {
        obey_permissions();
        let root = tempfile::tempdir().unwrap();
        let run = root.path().join("run");
        let locked = run.join("scratch/locked");
        fs::create_dir_all(locked.join("below")).unwrap();
        fs::set_permissions(locked, Permissions::from_mode(0o500)).unwrap();
        fs::remove_dir_all(&run).unwrap_err();
        reap(&message(NO_GROUP, &run)[..]);
        assert!(!run.exists());
    }
}
