//! The node that the tests run programs on.

use std::cell::RefCell;
use std::process::Termination;
use std::rc::Rc;

use samestep_guest::{Program, RunError, check_support};
use samestep_memory_providers::MemoryWorld;
use samestep_test_support::{Capability, Missing, child};

/// Checks that this machine can run programs.
pub(crate) fn support() -> Result<(), Missing> {
    check_support().map_err(|unsupported| Capability::Guest.missing(unsupported))
}

/// The current test as an executable, up to its call of [`child::enter`].
pub(crate) fn itself() -> Program {
    let command = child::command();
    let program = Program::executable(std::env::current_exe().unwrap()).args(command.get_args());
    command.get_envs().fold(program, |program, (name, value)| program.env(name, value.unwrap_or_default()))
}

/// Runs a program on a new node, and returns its lines.
pub(crate) fn lines<T: Termination>(seed: u64, main: fn() -> T) -> Vec<String> {
    let (result, lines) = run(seed, Program::new(main));
    result.unwrap_or_else(|error| panic!("{error}; it wrote {lines:#?}"));
    lines
}

/// The same as [`lines`], for a program that fails.
pub(crate) fn failure<T: Termination>(main: fn() -> T) -> RunError {
    run(1, Program::new(main)).0.expect_err("the program fails")
}

/// Runs a program, and returns its result and its lines.
pub(crate) fn run(seed: u64, program: Program) -> (Result<(), RunError>, Vec<String>) {
    run_in(&MemoryWorld::new(seed), program)
}

/// The same as [`run`], on a node that has run other programs.
pub(crate) fn run_in(world: &MemoryWorld, program: Program) -> (Result<(), RunError>, Vec<String>) {
    let lines = Rc::new(RefCell::new(Vec::new()));
    let program = program.on_line({
        let lines = Rc::clone(&lines);
        move |line| lines.borrow_mut().push(line.to_owned())
    });
    let result = world.block_on(|providers| program.run(providers));
    (result, lines.take())
}
