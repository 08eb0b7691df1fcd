//! `samestep replay` with `--gdb` and `--strace`, on a C server that crashes after its restart.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use samestep_test_support::{Capability, Missing, c, require};

use crate::project::Project;

#[test]
fn gdb_stops_in_a_library_after_a_restart_and_the_run_keeps_its_hash() {
    require!(gdb());
    let (project, hash) = require!(failure());
    let commands = [
        "tbreak add if boot > 1 && amount == 3",
        "continue",
        "backtrace",
        "monitor where",
        "print total",
        "set var total = 99",
        "next",
        "print total",
        "finish",
        "continue",
        "backtrace",
        "continue",
    ];
    let arguments: Vec<String> = commands.iter().map(|command| format!("-ex '{command}'")).collect();
    let output = project.command(&format!("{GDB} -- -nx -batch {}", arguments.join(" "))).output().unwrap();
    let [text, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert_in_order(&errors, &["Cannot access memory", &format!("with hash {hash}, as it does unobserved")]);
    assert_in_order(
        &text,
        &[
            "#0  add (boot=",
            ", amount=3) at ",
            "libledger.so.c:4",
            " in work (",
            "$1 = 3",
            "$2 = 6",
            "Value returned is $3 = 6",
            "Program received signal SIGABRT",
            " in work (",
            "exited with code 01",
        ],
    );
}

#[test]
fn gdb_begins_at_a_time_and_follows_forks() {
    require!(gdb());
    let (project, hash) = require!(failure());
    let batch = "-- -nx -batch -ex 'monitor where'";
    project.expect(&format!("{GDB} --at 0.25s {batch}"), 0, "[0.3");
    // The steps go through a system call.
    let steps = "-ex 'tbreak count_boot' -ex c -ex 'stepi 80' -ex c -ex c";
    let text =
        project.expect(&format!("{GDB} {batch} {steps}"), 0, &format!("{hash}, as it does unobserved"));
    assert!(text.contains("count_boot () at "), "{text}");
    project.expect(&format!("{GDB} --at 1h {batch}"), 1, "choose an earlier `--at`");
    project.expect("replay sim-failures/1 --gdb other", 2, "use one of db");
    let without_gdb = project.command(GDB).env("PATH", "/nowhere").output().unwrap();
    assert!(String::from_utf8_lossy(&without_gdb.stderr).contains("cannot start gdb"));
}

#[test]
fn ctrl_c_stops_a_program_between_breakpoints_that_continue() {
    require!(gdb());
    let project = require!(Project::new(
        "services: {db: {command: /app/server, volumes: [.:/app:ro]}}\nx-samestep: {clients: [db], faults: none}"
    ));
    // gdb needs milliseconds for each round, and the run without gdb needs nanoseconds.
    c::compile(
        &project.path("."),
        "server",
        "volatile long count;\nint main(void) {\nfor (;count < 100000;)\ncount++;\n}",
        &["-g"],
    );
    let mut gdb = project
        .command("replay 1 --gdb db -- -nx -batch -ex 'dprintf 4,\"round\\n\"' -ex c")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(gdb.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line == "round"));
    assert!(Command::new("sh").args(["-c", &format!("kill -INT {}", gdb.id())]).status().unwrap().success());
    assert!(lines.filter(|line| line.contains("signal SIGINT")).count() > 0);
    gdb.wait().unwrap();
}

#[test]
fn strace_has_times_paths_and_bytes_and_the_run_keeps_its_hash() {
    let (project, hash) = require!(failure());
    let text = project.expect("replay sim-failures/1 --strace db", 1, "");
    assert_in_order(
        &text,
        &[
            r#"execve("/app/server", "#,
            r#"s  [3] write(3</data/boots>, "\x1b", 1) = 1"#,
            "s  [3] fsync(3</data/boots>) = 0",
            "-- boots again --",
            r#"write(3</data/boots>, "\x1b", 1) = 1"#,
            &format!("with hash {hash}, as it does unobserved"),
        ],
    );
    let late = project.expect("replay sim-failures/1 --strace db --at 0.25s", 1, "");
    assert!(late.starts_with("db              0.3") && text.ends_with(&late), "{late}");
}

/// A project with a failure, and the hash of its run.
fn failure() -> Result<(Project, String), Missing> {
    let project = Project::new(COMPOSE)?;
    let directory = project.path(".");
    c::compile(&directory, "libledger.so", LIBRARY, &["-g", "-shared", "-fPIC"]);
    let search_path = format!("-L{}", directory.display());
    c::compile(
        &directory,
        "server",
        SERVER,
        &["-g", "-pthread", &search_path, "-lledger", "-Wl,-rpath,/app,-z,now"],
    );
    project.expect("test --fail-fast --shrink 0 --jobs 1", 1, "signal 6");
    let report = project.expect("replay sim-failures/1", 1, "");
    let hash = report.split_once(" hash ").unwrap().1[..16].to_owned();
    Ok((project, hash))
}

fn gdb() -> Result<(), Missing> {
    Command::new("gdb").arg("--version").output().map(drop).map_err(|error| Capability::Gdb.missing(error))
}

#[track_caller]
fn assert_in_order(text: &str, parts: &[&str]) {
    parts
        .iter()
        .fold(text, |rest, part| rest.split_once(part).unwrap_or_else(|| panic!("no {part:?} in {text}")).1);
}

const GDB: &str = "replay sim-failures/1 --gdb db";

const COMPOSE: &str = "
services:
  db: {command: sh -c 'sleep 0.1; exec /app/server', volumes: [.:/app:ro, /data]}
x-samestep: {duration: 2s}";

const LIBRARY: &str = "static int total;

int add(int boot, int amount) {
  total += amount;
  return total;
}";

const SERVER: &str = r#"#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

int add(int boot, int amount);

static void count_boot(void) {
  int file = open("/data/boots", O_WRONLY | O_CREAT | O_APPEND, 0644);
  _exit(write(file, "\033", 1) != 1 || fsync(file));
}

static void *work(void *boot) {
  for (int amount = 1;; amount++) {
    if (add(*(int *)boot, amount) > 9 && *(int *)boot > 1) abort();
    usleep(100000);
  }
}

int main(void) {
  if (fork() == 0) count_boot();
  wait(NULL);
  struct stat boots;
  stat("/data/boots", &boots);
  int boot = boots.st_size;
  pthread_t worker;
  pthread_create(&worker, NULL, work, &boot);
  pthread_join(worker, NULL);
}"#;
