//! Executables: their view of the machine, their failures, and their determinism.

use std::collections::{BTreeSet, HashSet};
use std::net::ToSocketAddrs;
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Barrier, Mutex};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, thread};

use samestep_guest::{Program, RunError};
use samestep_test_support::{c, child, require};

use crate::node::{itself, run, support};
use crate::raw;

pub(crate) fn shell(script: &str) -> Program {
    Program::executable("/bin/sh").args(["-c", script])
}

/// The lines of a program that succeeds, without those of the test harness.
pub(crate) fn output(seed: u64, program: Program) -> Vec<String> {
    let (result, lines) = run(seed, program);
    result.unwrap_or_else(|error| panic!("{error}; it wrote {lines:#?}"));
    let own = |line: &str| {
        line.rsplit(" ... ").next().filter(|it| !it.is_empty() && *it != "running 1 test").map(str::to_owned)
    };
    lines.iter().filter_map(|line| own(line)).collect()
}

pub(crate) fn failure(program: Program) -> String {
    run(1, program).0.expect_err("the program fails").to_string()
}

/// A library takes an address of sanitizers in the first starts of the server, as randomization can.
#[test]
fn the_server_starts_again_until_the_addresses_of_sanitizers_are_free() {
    const OCCUPY: &str = r#"
        #include <stdlib.h>
        #include <sys/mman.h>
        __attribute__((constructor)) static void occupy(void) {
            char *starts = getenv("SAMESTEP_GUEST_SERVER");
            if (starts && atoi(starts) < 6) mmap((void *)0x610000000000, 1, 0, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        }"#;
    const RESERVE: &str = "#include <sys/mman.h>
        int main(void) {
            return mmap((void *)0x600000000000, 1, 0, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) == MAP_FAILED;
        }";
    child::enter(|| _ = output(1, Program::executable(fs::canonicalize("reserve").unwrap())));
    require!(support());
    let directory = tempfile::tempdir().unwrap();
    c::compile(directory.path(), "reserve", RESERVE, &[]);
    let library = c::compile_preload(directory.path(), "occupy", OCCUPY);
    let child = child::command().current_dir(&directory).env("LD_PRELOAD", library).output().unwrap();
    assert!(child.status.success(), "{}", String::from_utf8_lossy(&child.stderr));
}

#[test]
fn a_pipeline_runs_in_the_time_of_its_node() {
    require!(support());
    let script = "start=$(date +%s); sleep 86400; echo $(($(date +%s) - start)) | tr 0 o >file; cat file";
    assert_eq!(output(1, shell(script)), ["864oo"]);
}

#[test]
fn the_program_ends_with_its_first_process() {
    require!(support());
    let ended = run(1, shell("(sleep 10; echo late) & echo early >&2; exit 3"));
    assert!(
        matches!(&ended, (Err(RunError::Exited { code: 3, .. }), lines) if *lines == ["early"]),
        "{ended:?}"
    );
    assert!(failure(shell("seq 9; false")).ends_with("after it wrote: 5\n6\n7\n8\n9"));
}

#[test]
fn a_request_to_stop_reaches_the_first_process() {
    require!(support());
    let (send, receive) = tokio::sync::oneshot::channel();
    let (mut send, world) = (Some(send), samestep_memory_providers::MemoryWorld::new(1));
    let program = shell("trap 'exit 7' TERM; echo ready; sleep 1000 & wait")
        .on_line(move |_| _ = send.take().map(|send| send.send(())));
    let ended = world.block_on(|providers| program.stop_when(async { _ = receive.await }).run(providers));
    assert!(matches!(ended, Err(RunError::Exited { code: 7, .. })), "{ended:?}");
}

#[test]
fn the_machine_is_read_only_and_hidden_beyond_its_shares() {
    require!(support());
    let directory = tempfile::tempdir().unwrap();
    let [shared, hidden] = ["shared", "hidden"].map(|name| directory.path().join(name));
    fs::create_dir(&shared).and_then(|()| fs::write(shared.join("file"), "pears\n")).unwrap();
    fs::write(&hidden, "secret\n")
        .and_then(|()| std::os::unix::fs::symlink(&hidden, shared.join("link")))
        .unwrap();
    let _socket = std::os::unix::net::UnixListener::bind(shared.join("socket")).unwrap();
    let script = "cat file; ls; for try in 'cat link' 'cat ../hidden' 'tee file' 'touch new' 'rm file' 'mkdir new' \
                  'mv file new' 'chmod 777 file' 'ln file /new' 'touch /usr/new' 'kill -0 1'; do \
                  ($try) 2>/dev/null && echo could $try; done; true";
    let program = shell(script).share(&shared).current_dir(&shared);
    assert_eq!(output(1, program), ["pears", "file", "link"]);
    assert_eq!(
        (fs::read_dir(&shared).unwrap().count(), fs::read(shared.join("file")).unwrap()),
        (3, b"pears\n".to_vec())
    );
    let beside = shell("echo own >$0/own && cat $0/own").arg(directory.path()).share(&shared);
    assert_eq!((output(1, beside), directory.path().join("own").exists()), (vec!["own".to_owned()], false));
    assert!(matches!(run(1, shell("true").share("/")).0, Err(RunError::Setup { .. })));
    assert!(matches!(run(1, shell("true").copy(&hidden, "/usr/hidden")).0, Err(RunError::Setup { .. })));
}

#[test]
fn an_append_to_a_file_of_the_image_keeps_its_lines() {
    require!(support());
    let lines = output(
        1,
        shell("echo '10.0.0.9 extra' >>/etc/hosts; cat /etc/hosts; echo new >/etc/group; cat /etc/group"),
    );
    assert_eq!(
        (lines[0].as_str(), &lines[lines.len() - 2..]),
        ("127.0.0.1\tlocalhost", &["10.0.0.9 extra", "new"].map(String::from)[..])
    );
}

#[test]
fn a_file_that_cannot_be_run_gets_one_clear_error() {
    require!(support());
    let (directory, elf) = (tempfile::tempdir().unwrap(), fs::read("/bin/sh").unwrap());
    let arm = [&elf[..18], &[183], &elf[19..]].concat();
    for (name, bytes, mode, reason) in [
        ("text", &b"echo hello\n"[..], 0o755, "neither an ELF file nor a script"),
        ("empty", b"", 0o755, "neither an ELF file nor a script"),
        ("script", b"#!/no/python\n", 0o755, "its interpreter \"/no/python\" cannot be run: No such file"),
        ("windows", b"#!/bin/sh\r\n", 0o755, "its interpreter \"/bin/sh\\r\" cannot be run"),
        ("dos", b"#!/bin/sh\r\n", 0o755, "save the script with LF line endings"),
        ("header", &elf[..40], 0o755, "truncated"),
        ("half", &elf[..elf.len() / 2], 0o755, "truncated"),
        ("arm", &arm, 0o755, "another architecture"),
        ("private", &elf, 0o644, "have the execute bit"),
        ("folder", b"#!/usr\n", 0o755, "Permission denied (os error 13); it must be a regular file"),
    ] {
        let path = directory.path().join(name);
        fs::write(&path, bytes)
            .and_then(|()| fs::set_permissions(&path, PermissionsExt::from_mode(mode)))
            .unwrap();
        let error = failure(Program::executable(&path));
        assert!(
            error.contains(name) && error.contains(reason) && error.lines().count() == 1,
            "{name}: {error}"
        );
    }
    assert!(failure(Program::executable("no-such-server")).contains("no directory of PATH has it"));
    assert!(failure(Program::executable("./missing")).contains("No such file"));
}

#[test]
fn the_first_line_of_a_script_loses_blanks_and_keeps_a_carriage_return() {
    require!(support());
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("script");
    for (line, code) in [("#! /usr/bin/env \t sh \t\n", 7), ("#!/usr/bin/env sh\r\n", 127)] {
        fs::write(&path, format!("{line}exit 7\n"))
            .and_then(|()| fs::set_permissions(&path, PermissionsExt::from_mode(0o755)))
            .unwrap();
        let error = failure(Program::executable(&path));
        assert!(error.contains(&format!("exited with code {code}")), "{line:?}: {error}");
    }
}

#[test]
fn a_seed_decides_addresses_clocks_and_random_bytes() {
    child::enter(|| {
        let (heap, order) = (Box::new(0), (0..9).collect::<HashSet<u8>>());
        let stack = thread::spawn(|| format!("{:p}", &raw::time_stamp())).join().unwrap();
        println!("{heap:p} {:p} {stack} {order:?} {:?} {}", &heap, SystemTime::now(), raw::time_stamp());
    });
    require!(support());
    let [first, again, other] = [1, 1, 2].map(|seed| output(seed, itself()));
    assert_eq!(first, again);
    assert_ne!(first, other);
}

#[test]
fn names_are_looked_up_by_dns() {
    child::enter(|| {
        println!("{:?}", ["localhost:1", "nowhere:1"].map(|name| name.to_socket_addrs().is_ok()));
    });
    require!(support());
    let lines = output(1, itself().strace());
    assert!(
        lines.contains(&"[true, false]".to_owned()) && lines.iter().any(|line| line.contains("recvfrom")),
        "{lines:?}"
    );
}

#[test]
fn a_thread_is_preempted_between_a_load_and_a_store() {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    child::enter(|| {
        let add = || COUNT.store(COUNT.load(SeqCst) + 1, SeqCst);
        thread::scope(|scope| _ = [scope.spawn(add), scope.spawn(add)]);
        println!("{}", COUNT.load(SeqCst));
    });
    require!(support());
    let mut outcomes = BTreeSet::new();
    let found = (0..200).any(|seed| outcomes.insert(output(seed, itself())) && outcomes.len() == 2);
    assert!(found, "{outcomes:?}");
}

#[test]
fn a_loop_without_calls_lets_others_run_at_an_exact_time() {
    static FLAG: AtomicU32 = AtomicU32::new(0);
    child::enter(|| {
        let start = Instant::now();
        thread::spawn(|| {
            thread::sleep(Duration::from_millis(5));
            FLAG.store(1, SeqCst);
        });
        raw::spin_until(&FLAG);
        println!("{:?}", start.elapsed());
    });
    require!(support());
    let first = output(1, itself());
    assert!(first[0].ends_with("ms") && (0..3).all(|_| output(1, itself()) == first), "{first:?}");
}

#[test]
fn the_timer_of_the_machine_does_not_stall_a_loop_with_a_site() {
    static FLAG: AtomicU32 = AtomicU32::new(0);
    child::enter(|| {
        let start = Instant::now();
        thread::spawn(|| {
            thread::sleep(Duration::from_millis(500));
            FLAG.store(1, SeqCst);
        });
        // A thread that has computed alone traps seldom.
        let count = AtomicU64::new(0);
        while count.fetch_add(1, SeqCst) < 300_000 {}
        while FLAG.load(SeqCst) == 0 {
            // Subnormal numbers are slow, so the timer expires between two traps.
            for _ in 0..8 {
                std::hint::black_box(std::hint::black_box(f64::MIN_POSITIVE) / 3.0);
            }
        }
        println!("{:?}", start.elapsed());
    });
    require!(support());
    let first = output(1, itself());
    assert!((0..2).all(|_| output(1, itself()) == first), "{first:?}");
}

#[test]
fn a_loop_that_counts_is_stuck_at_its_line() {
    child::enter(|| {
        let count = AtomicU64::new(0);
        loop {
            raw::increment(&count);
        }
    });
    require!(support());
    let ended = run(1, itself().compute_limit(Duration::from_millis(200))).0;
    assert!(
        matches!(&ended, Err(RunError::Stuck { caller, .. }) if caller.contains("tests/it/")),
        "{ended:?}"
    );
}

#[test]
fn a_crash_names_its_line() {
    child::enter(|| _ = raw::peek(16));
    require!(support());
    let error = failure(itself());
    assert!(error.starts_with("signal 11") && error.contains("it/raw.rs:"), "{error}");
}

#[test]
fn a_deadlock_names_the_lines_of_its_threads() {
    static LOCKS: [Mutex<()>; 2] = [Mutex::new(()), Mutex::new(())];
    static BOTH: Barrier = Barrier::new(2);
    child::enter(|| {
        let take = |first: usize| {
            let _held = (LOCKS[first].lock(), BOTH.wait(), LOCKS[1 - first].lock());
        };
        thread::spawn(move || take(0));
        take(1);
    });
    require!(support());
    let error = failure(itself());
    assert_eq!(error.matches("lock, called by it::executables::").count(), 2, "{error}");
    assert!(error.contains("it/executables.rs:"), "{error}");
}

#[test]
fn a_panic_that_the_program_survives_is_noticed() {
    child::enter(|| {
        _ = thread::Builder::new().name("cashier".into()).spawn(|| panic!("no change")).unwrap().join();
    });
    require!(support());
    let ended = run(1, itself()).0;
    let is_it = |error: &RunError| matches!(error, RunError::Panicked { thread, message, .. } if thread == "cashier" && message == "no change");
    assert!(ended.as_ref().is_err_and(is_it), "{ended:?}");
}
