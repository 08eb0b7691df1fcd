//! Describes the machine of a measurement.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fmt, fs};

/// Facts that a reader needs to compare figures. A fact that the system does not report is "unknown".
#[derive(Clone, Debug)]
pub struct Machine {
    /// The CPU's model name.
    pub cpu: String,
    /// Number of cores that this process may use.
    pub cores: usize,
    /// The kernel's name and release.
    pub kernel: String,
    /// Type of the file system that is measured.
    pub file_system: String,
    /// Version of the `rustc` in `PATH`.
    pub compiler: String,
    /// The checked-out commit, with a note if a crate has uncommitted changes.
    pub commit: String,
    /// The contents of `/proc/loadavg`.
    pub load: String,
}

impl Machine {
    /// Collects the facts. `dir` is a directory on the file system that is measured.
    pub fn detect(dir: &Path) -> Self {
        Self {
            cpu: cpu().unwrap_or_else(unknown),
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            kernel: output("uname", &["-sr"]).unwrap_or_else(unknown),
            file_system: file_system(dir).unwrap_or_else(unknown),
            compiler: output("rustc", &["--version"]).unwrap_or_else(unknown),
            commit: commit().unwrap_or_else(unknown),
            load: fs::read_to_string("/proc/loadavg").unwrap_or_else(|_| unknown()).trim().to_owned(),
        }
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "CPU:         {}, {} cores", self.cpu, self.cores)?;
        writeln!(f, "Kernel:      {}", self.kernel)?;
        writeln!(f, "File system: {}", self.file_system)?;
        writeln!(f, "Compiler:    {}", self.compiler)?;
        writeln!(f, "Commit:      {}", self.commit)?;
        write!(f, "Load:        {}", self.load)
    }
}

fn cpu() -> Option<String> {
    let info = fs::read_to_string("/proc/cpuinfo").ok()?;
    let line = info.lines().find(|line| line.starts_with("model name"))?;
    Some(line.split_once(':')?.1.trim().to_owned())
}

/// Type of the file system of `dir`. Of the mount points above `dir`, the longest path counts.
fn file_system(dir: &Path) -> Option<String> {
    let dir = dir.canonicalize().ok()?;
    let mounts = fs::read_to_string("/proc/self/mounts").ok()?;
    let mut best: Option<(PathBuf, String)> = None;
    for line in mounts.lines() {
        let mut words = line.split_whitespace().skip(1);
        let (Some(point), Some(kind)) = (words.next(), words.next()) else { continue };
        let is_better = best.as_ref().is_none_or(|(best, _)| Path::new(point).starts_with(best));
        if dir.starts_with(point) && is_better {
            best = Some((point.into(), kind.to_owned()));
        }
    }
    best.map(|(_, kind)| kind)
}

fn commit() -> Option<String> {
    let commit = output("git", &["rev-parse", "--short=12", "HEAD"])?;
    let is_clean = output("git", &["status", "--porcelain", "--", "../../crates"])?.is_empty();
    Some(if is_clean { commit } else { format!("{commit}, with changes") })
}

fn output(program: &str, args: &[&str]) -> Option<String> {
    let here = env!("CARGO_MANIFEST_DIR");
    let output = Command::new(program).args(args).current_dir(here).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn unknown() -> String {
    "unknown".to_owned()
}
