//! Runs diffoscope, which unpacks and compares many more formats, if it is installed.

use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::run::process::finish;

/// The first lines of its report on two files. Its temporary files go to the directory `scratch`.
pub(super) fn run(files: &[PathBuf; 2], scratch: &Path) -> io::Result<Vec<String>> {
    let mut report: File = tempfile::tempfile_in(scratch)?;
    let mut command = Command::new("diffoscope");
    command.args(["--exclude-directory-metadata=yes", &format!("--max-text-report-size={REPORT_BYTES_MAX}")]);
    command.args(files).env("TMPDIR", scratch).process_group(0);
    let child = command.stdin(Stdio::null()).stdout(report.try_clone()?).stderr(Stdio::null()).spawn()?;
    // It exits with 1 if the files differ, and also if Python cannot start it.
    let code = finish(child, TIMEOUT)?.and_then(|status| status.code());
    if code != Some(1) || report.metadata()?.len() == 0 {
        return Ok(vec![format!("diffoscope failed, or needed more than {} s", TIMEOUT.as_secs())]);
    }
    let mut bytes = Vec::new();
    report.rewind()?;
    report.take(REPORT_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    // The names of the two samples mean nothing to the user.
    let is_about_content = |line: &&str| !line.contains(&*scratch.to_string_lossy());
    let lines = text.lines().filter(is_about_content).take(LINES_MAX);
    let lines = lines.map(|line| format!("  {}", line.chars().take(LINE_CHARACTERS_MAX).collect::<String>()));
    Ok(["the first lines of diffoscope's report:".to_owned()].into_iter().chain(lines).collect())
}

const TIMEOUT: Duration = Duration::from_secs(60);
const REPORT_BYTES_MAX: u64 = 64 << 10;
const LINES_MAX: usize = 40;
const LINE_CHARACTERS_MAX: usize = 200;
