//! The ways in which a program ends.

use std::process::ExitCode;
use std::sync::{Barrier, Mutex};
use std::thread;
use std::time::Duration;

use samestep_guest::{Program, RunError};
use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, TimeProvider};
use samestep_test_support::require;

use crate::node::{failure, run, support};

fn panic_in_main() {
    panic!("the till is empty");
}

#[test]
fn the_text_of_a_panic_is_in_the_error() {
    require!(support());
    let error = failure(panic_in_main);
    let RunError::Exited { code: 101, errors } = &error else { panic!("{error:?}") };
    assert!(errors.contains("thread 'main'") && errors.contains("the till is empty"), "{errors}");
    assert!(error.to_string().contains("the till is empty"), "{error}");
}

#[test]
fn a_panic_prints_a_backtrace_on_request() {
    require!(support());
    let error = run(1, Program::new(panic_in_main).env("RUST_BACKTRACE", "1")).0.unwrap_err().to_string();
    assert!(error.contains("stack backtrace:") && error.contains("termination::panic_in_main"), "{error}");
}

fn survive_a_panic() {
    let cook = thread::Builder::new().name("cook".to_owned()).spawn(|| panic!("no pears"));
    assert!(cook.unwrap().join().is_err());
}

fn survive_a_panic_with_a_silent_hook() {
    std::panic::set_hook(Box::new(|_| ()));
    survive_a_panic();
}

#[test]
fn a_survived_panic_fails_unless_only_the_exit_counts() {
    require!(support());
    for main in [survive_a_panic, survive_a_panic_with_a_silent_hook] {
        run(1, Program::new(main).judged_by_exit()).0.unwrap();
        let error = run(1, Program::new(main)).0.unwrap_err();
        let RunError::Panicked { thread, location, .. } = &error else { panic!("{error:?}") };
        assert!(thread == "cook" && location.contains("termination.rs:"), "{error:?}");
    }
}

#[test]
fn a_failed_open_names_its_path() {
    require!(support());
    let error = failure(|| std::fs::read("config/shop.toml").map(drop)).to_string();
    assert!(error.contains(r#"could not open "config/shop.toml""#), "{error}");
}

fn fail() -> Result<(), String> {
    Err("no stock".to_owned())
}

fn exit_with_3() -> ExitCode {
    ExitCode::from(3)
}

fn exit_in_a_thread() {
    let thread = thread::spawn(|| {
        print!("unfinished");
        std::process::exit(4)
    });
    thread.join().unwrap();
}

#[test]
fn exit_codes_are_those_of_linux() {
    require!(support());
    let exits: [(Program, u8); 3] =
        [(Program::new(fail), 1), (Program::new(exit_with_3), 3), (Program::new(exit_in_a_thread), 4)];
    for (program, expected) in exits {
        let (result, lines) = run(1, program);
        assert!(matches!(result, Err(RunError::Exited { code, .. }) if code == expected), "{result:?}");
        assert_eq!(lines, [&["Error: \"no stock\""][..], &[], &["unfinished"]][usize::from(expected) / 2]);
    }
}

fn abort() {
    eprintln!("giving up");
    std::process::abort();
}

#[test]
fn an_abort_is_a_signal() {
    require!(support());
    let error = failure(abort);
    assert!(matches!(&error, RunError::Signal { signal: 6, errors } if errors == "giving up\n"), "{error:?}");
}

fn recurse_forever() {
    fn recurse(depth: u64) -> u64 {
        let frame = std::hint::black_box([depth; 512]);
        if depth == u64::MAX { 0 } else { recurse(depth + 1) + frame[1] }
    }
    println!("{}", recurse(0));
}

#[test]
fn a_crash_of_the_process_is_a_signal() {
    require!(support());
    let error = failure(recurse_forever);
    assert!(matches!(error, RunError::Signal { signal: 11, .. }), "{error:?}");
    assert!(error.to_string().contains("overflowed its stack"), "{error}");
}

fn lock_in_two_orders() {
    static STOCK: Mutex<u32> = Mutex::new(1);
    static TILL: Mutex<u32> = Mutex::new(1);
    static BOTH: Barrier = Barrier::new(2);
    let clerk = thread::Builder::new().name("clerk".to_owned()).spawn(|| {
        let _stock = STOCK.lock().unwrap();
        BOTH.wait();
        let _till = TILL.lock().unwrap();
    });
    let _till = TILL.lock().unwrap();
    BOTH.wait();
    let _stock = STOCK.lock().unwrap();
    clerk.unwrap().join().unwrap();
}

#[test]
fn a_deadlock_names_threads_and_locks() {
    require!(support());
    let error = failure(lock_in_two_orders);
    let RunError::Deadlock { threads } = &error else { panic!("{error:?}") };
    let found: Vec<_> =
        threads.iter().map(|thread| (&*thread.thread, &*thread.operation, thread.lock)).collect();
    assert_eq!(found, [("main", "mutex::lock", 1), ("clerk", "mutex::lock", 2)]);
    assert!(threads.iter().all(|thread| thread.caller.contains("tests/it/termination.rs:")), "{threads:#?}");
}

fn change_the_root() {
    let _result = rustix::process::pivot_root("/", "/");
}

#[test]
fn a_missing_system_call_is_named_with_its_caller() {
    require!(support());
    let error = failure(change_the_root);
    let RunError::NotImplemented { call, caller } = &error else { panic!("{error:?}") };
    assert_eq!(call, "pivot_root");
    assert!(caller.contains("change_the_root"), "{caller}");
}

fn spin() {
    while std::hint::black_box(true) {
        std::hint::spin_loop();
    }
}

#[test]
fn a_loop_without_system_calls_is_named() {
    require!(support());
    let limit = Duration::from_millis(50);
    let error = run(1, Program::new(spin).compute_limit(limit)).0.unwrap_err();
    assert!(matches!(&error, RunError::Stuck { caller, .. } if caller.contains("spin")), "{error:?}");
}

#[test]
fn a_program_may_compute_without_a_limit() {
    require!(support());
    let (result, lines) = run(1, Program::new(exit_in_a_thread).compute_limit(Duration::MAX));
    assert!(matches!(result, Err(RunError::Exited { code: 4, .. })), "{result:?}");
    assert_eq!(lines, ["unfinished"]);
}

fn count_seconds() {
    for second in 0..=i32::MAX {
        println!("{second}");
        thread::sleep(Duration::from_secs(1));
    }
}

#[test]
fn a_dropped_program_is_killed() {
    require!(support());
    let lines = std::rc::Rc::new(std::cell::Cell::new(0));
    let program = Program::new(count_seconds).on_line({
        let lines = std::rc::Rc::clone(&lines);
        move |_| lines.set(lines.get() + 1)
    });
    let killed = MemoryWorld::new(1).block_on(|providers| async move {
        let run = program.run(providers.clone());
        providers.time().timeout(Duration::from_millis(4500), run).await.is_err()
    });
    assert!(killed);
    assert_eq!(lines.get(), 5);
}
