//! The program as users run it: files on standard input, signals, and digests on standard output.
#![cfg(target_os = "linux")]

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// SHA-256 of "one\n" and "two\n", by sha256sum.
const ONE: &str = "2c8b08da5ce60398e1f19af0e5dccc744df274b826abe585eaba68c525434806";
const TWO: &str = "27dd8ed44a83ff94d557f9fd0412ed5a8cbca69ea04922d88c01184a07300a5a";

fn start(arguments: &[&str]) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_job-runner"));
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().unwrap()
}

fn name(child: &mut Child, files: &[&Path]) {
    for file in files {
        // Some editors end lines like this.
        write!(child.stdin.as_mut().unwrap(), "{}\r\n", file.display()).unwrap();
    }
}

fn signal(child: &Child, signal: Signal) {
    kill_process(Pid::from_child(child), signal).unwrap();
}

fn pipe(dir: &TempDir, name: &str) -> PathBuf {
    let path = dir.path().join(name);
    assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
    path
}

#[test]
fn each_file_is_given_to_the_command() {
    let dir = tempfile::tempdir().unwrap();
    let [one, two, missing] = ["one", "t\two", "missing"].map(|name| dir.path().join(name));
    fs::write(&one, "one\n").unwrap();
    fs::write(&two, "two\n").unwrap();
    let mut child = start(&["--jobs", "2", "cat", "--"]);
    name(&mut child, &[&one, &missing, &two]);
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, [format!("{TWO} {two:?}"), format!("{ONE} {one:?}")]);
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(errors.contains(&format!("{missing:?}: cat ended with exit status: 1")), "{errors}");
    assert!(!output.status.success(), "one job failed");
}

/// Two names that are not text must not look the same.
#[test]
fn a_name_that_is_not_text_is_printed_with_its_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join(OsStr::from_bytes(b"one\xff"));
    fs::write(&file, "one\n").unwrap();
    let mut child = start(&["cat"]);
    child.stdin.as_mut().unwrap().write_all(file.as_os_str().as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(text, format!("{ONE} {file:?}\n"));
    assert!(text.contains(r"one\xFF"), "{text}");
}

/// After one signal, the running job finishes and no other starts.
#[test]
fn one_signal_starts_no_more_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let (slow, late) = (pipe(&dir, "slow"), dir.path().join("late"));
    fs::write(&late, "two\n").unwrap();
    let mut child = start(&["--jobs", "1", "cat"]);
    name(&mut child, &[&slow, &late]);
    // The open completes when the job reads the pipe.
    let mut writer = File::create(&slow).unwrap();
    signal(&child, Signal::USR1);
    let mut errors = BufReader::new(child.stderr.take().unwrap()).lines();
    assert_eq!(errors.next().unwrap().unwrap(), "0 jobs succeeded, 0 failed");
    signal(&child, Signal::INT);
    assert_eq!(
        errors.next().unwrap().unwrap(),
        "no more jobs start; send the signal again to kill the running ones"
    );
    writer.write_all(b"one\n").unwrap();
    drop(writer);
    let output = child.wait_with_output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("{ONE} {slow:?}\n"));
    assert!(output.status.success());
}

/// A second signal kills the running jobs.
#[test]
fn two_signals_kill_the_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let endless = pipe(&dir, "endless");
    let mut child = start(&["cat"]);
    name(&mut child, &[&endless]);
    let _writer = File::create(&endless).unwrap();
    let mut errors = BufReader::new(child.stderr.take().unwrap());
    signal(&child, Signal::TERM);
    errors.read_line(&mut String::new()).unwrap();
    signal(&child, Signal::TERM);
    let mut rest = String::new();
    errors.read_to_string(&mut rest).unwrap();
    assert!(rest.contains("cat ended with signal: 9"), "{rest}");
    assert!(!child.wait().unwrap().success());
}

/// The shell waits for a process that it has started. Both are killed.
#[test]
fn two_signals_kill_all_processes_of_a_job() {
    let dir = tempfile::tempdir().unwrap();
    let endless = pipe(&dir, "endless");
    let mut child = start(&["sh", "-c", r#"(cat < "$0"; echo alive >&2) & wait"#]);
    name(&mut child, &[&endless]);
    let writer = File::create(&endless).unwrap();
    let mut errors = BufReader::new(child.stderr.take().unwrap());
    signal(&child, Signal::TERM);
    errors.read_line(&mut String::new()).unwrap();
    signal(&child, Signal::TERM);
    let (mut line, mut rest) = (String::new(), String::new());
    errors.read_line(&mut line).unwrap();
    assert!(line.contains("sh ended with signal: 9"), "{line}");
    drop(writer);
    errors.read_to_string(&mut rest).unwrap();
    assert_eq!(rest, "");
    assert!(!child.wait().unwrap().success());
}

/// The job closes its output and runs on.
#[test]
fn two_signals_kill_a_job_without_output() {
    let dir = tempfile::tempdir().unwrap();
    let silent = pipe(&dir, "silent");
    let mut child = start(&["sh", "-c", r#"exec >&-; : < "$0"; exec sleep 600"#]);
    name(&mut child, &[&silent]);
    // The open completes when the job has closed its output.
    drop(File::create(&silent).unwrap());
    let mut errors = BufReader::new(child.stderr.take().unwrap());
    signal(&child, Signal::TERM);
    errors.read_line(&mut String::new()).unwrap();
    signal(&child, Signal::TERM);
    let mut rest = String::new();
    errors.read_to_string(&mut rest).unwrap();
    assert!(rest.contains("sh ended with signal: 9"), "{rest}");
    assert!(!child.wait().unwrap().success());
}
