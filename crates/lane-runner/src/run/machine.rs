//! Finds out which factors this machine can vary.
#![expect(clippy::disallowed_methods, reason = "a driver: it reads its environment")]

use std::env;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::plan::capabilities::{Capabilities, OTHER_FILE_SYSTEM_KEY};
use crate::plan::variation::{LOCALES, NODE_LOCALES};
use crate::run::locales;
use crate::run::worker::cpu_count;

/// The things that this machine can vary.
pub(crate) fn capabilities() -> Capabilities {
    let missing = missing_locales();
    Capabilities {
        cpu_count: cpu_count(),
        missing_locales: missing.iter().filter(|name| LOCALES.contains(&name.as_str())).cloned().collect(),
        locale_stand_ins: locales::source().map(|_| missing),
        fills_heap: cfg!(any(target_env = "gnu", target_os = "macos")),
        other_file_system: other_file_system(),
        is_pairwise: true,
    }
}

/// Runs the C library's `locale` tool. Without the tool, no locale is installed either.
fn missing_locales() -> Vec<String> {
    let output = Command::new("locale").arg("-a").stdin(Stdio::null()).stderr(Stdio::null()).output();
    let list = output.map_or_default(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    // The tool prints `en_US.utf8` for the locale `en_US.UTF-8`.
    let bare = |name: &str| name.to_lowercase().replace('-', "");
    let is_there = |name: &str| name == "C" || list.lines().any(|line| bare(line.trim()) == bare(name));
    LOCALES.iter().chain(&NODE_LOCALES).filter(|name| !is_there(name)).map(ToString::to_string).collect()
}

fn other_file_system() -> Option<PathBuf> {
    if let Some(chosen) = env::var_os(OTHER_FILE_SYSTEM_KEY) {
        return (!chosen.is_empty()).then(|| PathBuf::from(chosen));
    }
    let usual = device(&env::temp_dir());
    let is_fit = |dir: &&&str| {
        let dir = Path::new(**dir);
        let has_free_space =
            rustix::fs::statvfs(dir).is_ok_and(|stat| stat.f_bavail * stat.f_frsize >= FREE_BYTES_MIN);
        has_free_space && device(dir) != usual && tempfile::tempdir_in(dir).is_ok()
    };
    DIRS.iter().find(is_fit).map(PathBuf::from)
}

fn device(dir: &Path) -> Option<u64> {
    dir.metadata().ok().map(|metadata| metadata.dev())
}

/// A file system in memory comes first, because temporary files are usually on a disk.
const DIRS: [&str; 2] = ["/dev/shm", "/var/tmp"];
/// Containers often have less space there, and a lane could fail for lack of it.
const FREE_BYTES_MIN: u64 = 1 << 30;
