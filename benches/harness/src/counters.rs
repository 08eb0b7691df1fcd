//! Counts instructions and allocations with valgrind's callgrind, and system calls with strace.
//!
//! Count at two sizes: the difference does not contain the start-up, and does not depend on the machine's load.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, io, process, thread};

/// Counts of one process in user space, in all its threads.
#[derive(Clone, Copy, Debug)]
pub struct Counts {
    /// Number of instructions.
    pub instructions: f64,
    /// Number of calls of `malloc` and the like.
    pub allocations: f64,
}

impl Counts {
    /// Returns the counts per operation, if `more` did `operations` operations more than `fewer`.
    pub fn per_operation(fewer: Self, more: Self, operations: f64) -> Self {
        Self {
            instructions: (more.instructions - fewer.instructions) / operations,
            allocations: (more.allocations - fewer.allocations) / operations,
        }
    }
}

/// Whether `program` is in `PATH`.
pub fn is_installed(program: &str) -> bool {
    Command::new(program).arg("--version").output().is_ok()
}

/// Runs `command` under callgrind, and kills it after `timeout`.
pub fn callgrind(command: &Command, timeout: Option<Duration>) -> io::Result<Counts> {
    let path = report_path("callgrind");
    let mut valgrind = Command::new("valgrind");
    valgrind.arg("--tool=callgrind").arg(format!("--callgrind-out-file={}", path.display()));
    let report = run(valgrind, command, timeout, path)?;
    parse_callgrind(&report).ok_or_else(|| io::Error::other("callgrind wrote no totals"))
}

/// Runs `command` under strace, and kills it after `timeout`. Returns the number of system calls of all its threads.
pub fn system_calls(command: &Command, timeout: Option<Duration>) -> io::Result<f64> {
    let path = report_path("strace");
    let mut strace = Command::new("strace");
    strace.args(["-f", "-c", "-q", "-o"]).arg(&path);
    let report = run(strace, command, timeout, path)?;
    parse_strace(&report).ok_or_else(|| io::Error::other("strace wrote no total"))
}

fn report_path(tool: &str) -> PathBuf {
    env::temp_dir().join(format!("{tool}.{}", process::id()))
}

/// Runs `tool` on the program, arguments and environment of `command`. Returns the tool's report and removes its file.
fn run(
    mut tool: Command,
    command: &Command,
    timeout: Option<Duration>,
    report: PathBuf,
) -> io::Result<String> {
    tool.arg(command.get_program()).args(command.get_args());
    tool.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let name = tool.get_program().to_string_lossy().into_owned();
    let mut child = tool.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let started = Instant::now();
    while let Some(timeout) = timeout
        && child.try_wait()?.is_none()
    {
        if started.elapsed() > timeout {
            child.kill()?;
            child.wait()?;
            return Err(io::Error::other(format!("{name}: timed out after {} s", timeout.as_secs())));
        }
        thread::sleep(Duration::from_millis(20));
    }
    let output = child.wait_with_output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim())));
    }
    let text = fs::read_to_string(&report)?;
    fs::remove_file(report)?;
    Ok(text)
}

/// Reads the number of calls from the last line. Its columns are share, seconds, microseconds per call, calls, and
/// errors if there were any.
fn parse_strace(table: &str) -> Option<f64> {
    let total = table.lines().find(|line| line.trim_end().ends_with(" total"))?;
    total.split_whitespace().nth(3)?.parse().ok()
}

/// Parses callgrind's format, which replaces a name by a number after its first use.
fn parse_callgrind(profile: &str) -> Option<Counts> {
    let mut names = BTreeMap::new();
    let (mut is_allocation, mut allocations, mut instructions) = (false, 0.0, None);
    for line in profile.lines() {
        if let Some(function) = line.strip_prefix("fn=").or_else(|| line.strip_prefix("cfn=")) {
            let (number, name) = function.split_once(' ').unwrap_or((function, ""));
            if !name.is_empty() {
                names.insert(number, name);
            }
            is_allocation = names.get(number).is_some_and(|name| ALLOCATORS.contains(name));
        } else if let Some(calls) = line.strip_prefix("calls=")
            && is_allocation
        {
            allocations += calls.split(' ').next()?.parse::<f64>().ok()?;
        } else if let Some(totals) = line.strip_prefix("totals: ") {
            instructions = totals.trim().parse().ok();
        }
    }
    Some(Counts { instructions: instructions?, allocations })
}

const ALLOCATORS: [&str; 5] = ["malloc", "calloc", "realloc", "posix_memalign", "aligned_alloc"];

#[cfg(test)]
mod tests {
    use super::{parse_callgrind, parse_strace};

    #[test]
    fn allocator_calls_are_counted() {
        let profile = "fn=(1) main\n1 5\ncfn=(2) malloc\ncalls=3 0\n2 90\ncfn=(3) free\ncalls=7 0\n3 70\n\
                       fn=(4) other\ncfn=(2)\ncalls=4 0\n2 120\ntotals: 1234\n";
        let counts = parse_callgrind(profile).unwrap();
        assert!((counts.allocations - 7.0).abs() < 0.1 && (counts.instructions - 1234.0).abs() < 0.1);
    }

    #[test]
    fn system_calls_are_the_fourth_column_of_the_total() {
        let table = "% time     seconds  usecs/call     calls    errors syscall\n\
                     ------ ----------- ----------- --------- --------- ----------------\n\
                     100.00    0.000012           0        34           io_uring_enter\n\
                     ------ ----------- ----------- --------- --------- ----------------\n\
                     100.00    0.000012           0        36         2 total\n";
        assert_eq!(parse_strace(table), Some(36.0));
    }
}
