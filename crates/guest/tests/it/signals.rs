//! Signals, and the gentle end of a service.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use samestep_guest::{Program, RunError};
use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, TimeProvider};
use samestep_test_support::require;
use signal_hook::consts::{SIGTERM, SIGUSR1};
use tokio::signal::unix::{SignalKind, signal};

use crate::node::{failure, lines, support};

/// Runs a program, asks it to stop after 5 seconds, and returns its result, its lines, and the seconds that it ran.
fn stop(program: Program) -> (Result<(), RunError>, Vec<String>, f64) {
    let lines = std::rc::Rc::new(std::cell::RefCell::new(Vec::new()));
    let seen = std::rc::Rc::clone(&lines);
    let (result, seconds) = MemoryWorld::new(1).block_on(|providers| async move {
        let time = providers.time().clone();
        let stop = time.sleep(Duration::from_secs(5));
        let program = program.on_line(move |line| seen.borrow_mut().push(line.to_owned()));
        let result = program.stop_when(stop).grace(Duration::from_secs(3)).run(providers).await;
        (result, time.now().as_secs_f64())
    });
    (result, lines.take(), seconds)
}

fn serve_with_tokio() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        let mut stop = signal(SignalKind::terminate()).unwrap();
        let listener = tokio::net::TcpListener::bind("0.0.0.0:80").await.unwrap();
        tokio::select! {
            _ = stop.recv() => println!("stopping"),
            connection = listener.accept() => panic!("{connection:?}"),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        println!("stopped");
    });
}

fn serve_until_flag() {
    let stops = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(SIGTERM, Arc::clone(&stops)).unwrap();
    while !stops.load(Ordering::Relaxed) {
        thread::sleep(Duration::from_millis(500));
    }
    println!("stopping");
    thread::sleep(Duration::from_secs(1));
    println!("stopped");
}

#[test]
fn a_service_shuts_down_gracefully() {
    require!(support());
    for service in [serve_with_tokio, serve_until_flag] {
        let (result, lines, seconds) = stop(Program::new(service));
        result.unwrap();
        assert_eq!(lines, ["stopping", "stopped"]);
        assert!((6.0..6.6).contains(&seconds), "it ended after {seconds} s");
    }
}

fn sleep_for_an_hour() {
    thread::sleep(Duration::from_secs(3600));
}

#[test]
fn sigterm_ends_a_program_without_a_handler() {
    require!(support());
    let (result, _, seconds) = stop(Program::new(sleep_for_an_hour));
    result.unwrap();
    assert!((5.0..5.1).contains(&seconds), "it ended after {seconds} s");
}

fn ignore_the_request() {
    signal_hook::flag::register(SIGTERM, Arc::default()).unwrap();
    eprintln!("busy");
    thread::sleep(Duration::from_secs(3600));
}

#[test]
fn a_program_is_killed_after_its_grace_period() {
    require!(support());
    let (result, _, seconds) = stop(Program::new(ignore_the_request));
    let error = result.unwrap_err();
    assert!(matches!(&error, RunError::Killed { errors, .. } if errors == "busy\n"), "{error:?}");
    assert!((8.0..8.1).contains(&seconds), "it ended after {seconds} s");
}

fn signal_itself() {
    let seen = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(SIGUSR1, Arc::clone(&seen)).unwrap();
    signal_hook::low_level::raise(SIGUSR1).unwrap();
    println!("raised: {}", seen.swap(false, Ordering::Relaxed));
    rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::USR1).unwrap();
    println!("killed: {}", seen.swap(false, Ordering::Relaxed));
    let start = Instant::now();
    let sleeper = thread::spawn(|| thread::sleep(Duration::from_secs(2)));
    sleeper.join().unwrap();
    println!("{:?}", start.elapsed());
}

#[test]
fn a_program_handles_its_own_signals() {
    require!(support());
    let lines = lines(1, signal_itself);
    assert_eq!(lines, ["raised: true", "killed: true", "2s"]);
}

fn end_itself() {
    signal_hook::low_level::raise(SIGTERM).unwrap();
}

#[test]
fn a_signal_without_a_handler_ends_the_program() {
    require!(support());
    let error = failure(end_itself);
    assert!(matches!(error, RunError::Signal { signal: SIGTERM, .. }), "{error:?}");
}

fn start_a_child() {
    let _status = Command::new("true").status();
}

fn start_a_child_by_fork() {
    let mut command = Command::new("true");
    std::os::unix::process::CommandExt::uid(&mut command, 1000);
    let _status = command.status();
}

#[test]
fn child_processes_are_refused_with_their_call_site() {
    require!(support());
    for program in [start_a_child, start_a_child_by_fork] {
        let error = failure(program);
        let RunError::ChildProcess { caller, .. } = &error else { panic!("{error:?}") };
        assert!(caller.contains("start_a_child"), "{caller}");
        assert!(error.to_string().contains("`Program::executable`"), "{error}");
    }
}
