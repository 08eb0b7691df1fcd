//! A test process leaves nothing behind, however it ends.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use samestep_guest::Program;
use samestep_memory_providers::MemoryWorld;
use samestep_test_support::{child, require, size, wait_until};
use signal_hook::consts::SIGINT;

use crate::node::support;
use crate::restricted::copy_binary;

/// Set in the process that this test starts and ends. The value is the way in which it ends.
const WAY: &str = "SAMESTEP_GUEST_TEST_END";

/// Has a port and a file, and never ends.
fn serve() {
    let _listener = std::net::TcpListener::bind("0.0.0.0:8080").unwrap();
    fs::write("orders", "pears").unwrap();
    println!("serving");
    loop {
        thread::sleep(Duration::from_micros(1));
    }
}

/// The same as an executable, with a child process and shared memory.
const SCRIPT: &str = "echo pears >orders; echo figs >/dev/shm/orders; sleep 1000000 & echo serving; while :; do : <orders; done";

/// Runs a function and an executable. If `panics`, the test panics in the middle of them.
fn run_until_ended(panics: bool) {
    let run = move |program: Program| {
        let program = program.on_line(move |line| {
            eprintln!("{line}");
            assert!(!panics, "the test fails");
        });
        MemoryWorld::new(1).block_on(|providers| program.run(providers)).unwrap();
    };
    thread::scope(|scope| {
        scope.spawn(move || run(Program::executable("/bin/sh").args(["-c", SCRIPT])));
        run(Program::new(serve));
    });
}

/// The processes that run this binary.
fn processes_of(binary: &Path) -> BTreeSet<i32> {
    let id = |entry: fs::DirEntry| {
        let is_of_binary = fs::read_link(entry.path().join("exe")).is_ok_and(|exe| exe.starts_with(binary));
        entry.file_name().to_str()?.parse().ok().filter(|_| is_of_binary)
    };
    fs::read_dir("/proc").unwrap().filter_map(|entry| id(entry.ok()?)).collect()
}

/// The sockets of processes that are not Unix sockets, which have no ports.
fn ports_of(processes: &BTreeSet<i32>) -> Vec<String> {
    let tables =
        ["tcp", "tcp6", "udp", "udp6"].map(|table| fs::read_to_string(format!("/proc/self/net/{table}")));
    let inodes: BTreeSet<String> = tables
        .into_iter()
        .flatten()
        .flat_map(|table| {
            table
                .lines()
                .filter_map(|line| line.split_whitespace().nth(9).map(ToOwned::to_owned))
                .collect::<Vec<_>>()
        })
        .collect();
    let descriptors = processes.iter().filter_map(|id| fs::read_dir(format!("/proc/{id}/fd")).ok()).flatten();
    let targets = descriptors.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    let sockets = targets
        .filter_map(|target| Some(target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.to_owned()));
    sockets.filter(|inode| inodes.contains(inode)).collect()
}

fn end(child: &Child, signal: Signal) {
    kill_process(Pid::from_child(child), signal).unwrap();
}

#[test]
fn runs_of_executables_leave_no_memory_and_no_descriptors() {
    require!(support());
    child::enter(|| {
        let run = |seeds: std::ops::Range<u64>| {
            for seed in seeds {
                let program =
                    Program::executable("/bin/sh").args(["-c", "echo pears | cat >/dev/shm/orders"]);
                MemoryWorld::new(seed).block_on(|providers| program.run(providers)).unwrap();
            }
            let processes = processes_of(&std::env::current_exe().unwrap());
            let used = |id: &i32| {
                let pages = fs::read_to_string(format!("/proc/{id}/statm")).unwrap();
                let data_pages: usize = pages.split(' ').nth(5).unwrap().parse().unwrap();
                (fs::read_dir(format!("/proc/{id}/fd")).unwrap().count(), data_pages)
            };
            processes.iter().map(used).collect::<Vec<_>>()
        };
        let (before, after) = (run(0..10), run(10..size(30, 1010)));
        println!("descriptors and pages of data, of the test and its server: {before:?}, then {after:?}");
        assert_eq!((before.len(), after.len()), (2, 2));
        assert!(
            before.iter().zip(after).all(|(before, after)| after.0 == before.0 && after.1 <= before.1 + 256)
        );
    });
    let directory = tempfile::tempdir().unwrap();
    let output = child::command_of(&copy_binary(directory.path())).output().unwrap();
    println!("{}", String::from_utf8_lossy(&output.stdout));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn no_process_no_file_and_no_port_is_left() {
    require!(support());
    child::enter(|| {
        // Shells let their background jobs ignore it, and this process inherits that.
        let is_default = Arc::new(AtomicBool::new(true));
        signal_hook::flag::register_conditional_default(SIGINT, is_default).unwrap();
        run_until_ended(std::env::var(WAY).unwrap() == "panic");
    });
    // Ctrl-C, a panic, and SIGKILL, which cannot be handled.
    for way in ["interrupt", "panic", "kill"] {
        let dir = tempfile::tempdir().unwrap();
        let binary = copy_binary(dir.path());
        let work = dir.path().join("work");
        fs::create_dir(&work).unwrap();
        let mut child = child::command_of(&binary)
            .env(WAY, way)
            .env("TMPDIR", &work)
            .current_dir(&work)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let started = lines.map_while(Result::ok).filter(|line| line == "serving").take(2).count();
        assert!(started == 2 || way == "panic", "{started} programs started");
        if way != "panic" {
            let processes = processes_of(&binary);
            // The test, the server, the function, and the executable's two processes with their supervisor.
            assert_eq!(processes.len(), 6, "{processes:?}");
            assert_eq!(ports_of(&processes), [] as [String; 0]);
            end(&child, if way == "kill" { Signal::KILL } else { Signal::INT });
        }
        let status = child.wait().unwrap();
        let signal = match way {
            "interrupt" => Some(2),
            "kill" => Some(9),
            _ => None,
        };
        assert_eq!(status.signal(), signal, "{way}: {status}");
        wait_until(&format!("no process is left after the {way}"), || processes_of(&binary).is_empty());
        assert_eq!(fs::read_dir(&work).unwrap().count(), 0, "{way}: files are left");
        assert!(!Path::new("/dev/shm/orders").exists());
    }
}
