//! The beginning of a program: arguments, environment and statics.

use std::env;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicU32, Ordering};

use samestep_guest::{Program, RunError};
use samestep_test_support::require;

use crate::node::{lines, run, support};

fn print_arguments() {
    println!("{:?}", env::args().collect::<Vec<_>>());
    println!("{:?}", env::vars().collect::<Vec<_>>());
}

#[test]
fn a_program_gets_its_arguments_and_inherits_nothing() {
    require!(support());
    let program = Program::new(print_arguments).arg("--replica").arg("2").env("ZONE", "north");
    let (result, lines) = run(1, program);
    result.unwrap();
    assert_eq!(lines, [r#"["program", "--replica", "2"]"#, r#"[("ZONE", "north")]"#]);
    let (_, lines) = run(1, Program::new(print_arguments));
    assert_eq!(lines, [r#"["program"]"#, "[]"]);
}

#[test]
fn the_limit_of_arguments_is_exact() {
    require!(support());
    let program =
        |count: usize| (0..count).fold(Program::new(print_arguments), |program, _| program.arg("x"));
    let (result, lines) = run(1, program(255));
    result.unwrap();
    assert_eq!(lines[0].matches("\"x\"").count(), 255);
    let (result, _) = run(1, program(256));
    assert!(matches!(result, Err(RunError::TooManyArguments { count: 256, limit: 255 })), "{result:?}");
}

#[test]
fn invalid_arguments_and_variables_are_refused() {
    require!(support());
    let program = || Program::new(print_arguments);
    let refused = [
        program().arg("three\0pears"),
        program().env("ZONE=north", ""),
        program().env("", "north"),
        program().env("ZO\0NE", "north"),
        program().env("ZONE", "no\0rth"),
    ];
    for program in refused {
        let (result, _) = run(1, program);
        let is_invalid = |error: &std::io::Error| error.kind() == ErrorKind::InvalidInput;
        assert!(matches!(&result, Err(RunError::Process(error)) if is_invalid(error)), "{result:?}");
    }
}

static STARTS: AtomicU32 = AtomicU32::new(0);

fn count_starts() {
    println!("{}", STARTS.fetch_add(1, Ordering::Relaxed));
}

#[test]
fn each_run_begins_with_fresh_statics() {
    require!(support());
    STARTS.store(7, Ordering::Relaxed);
    for _ in 0..2 {
        let lines = lines(1, count_starts);
        assert_eq!(lines, ["0"]);
    }
}
