//! io_uring. The results are sorted by submission, because the order of completions is free.

mod chains;
mod choices;
mod files;
mod hostile;
mod lifetimes;
mod ring;
mod sockets;

use samestep_guest::Program;
use samestep_test_support::{child, kernel, require};

use super::{Part, compare, run_on_node};
use crate::node::{itself, run, support};

macro_rules! on_rings {
    ($($module:ident::$name:ident),* $(,)?) => {
        pub(super) const PARTS: &[Part] = &[$($module::$name),*];
        $(
            #[test]
            fn $name() {
                let programs = [Program::new(|| run_on_node($module::$name)), itself()];
                compare($module::$name, programs.into_iter().map(Program::io_uring), kernel::io_uring);
            }
        )*
    };
}

on_rings!(
    chains::links,
    chains::timeouts,
    chains::polls,
    chains::full_queues,
    chains::invalid_entries,
    files::transfers,
    files::refused_transfers,
    files::polled_files,
    files::fifos,
    files::paths,
    files::registered_files,
    lifetimes::references,
    lifetimes::ended_submitter,
    lifetimes::deferred_work,
    sockets::connections,
    sockets::messages,
    sockets::passed_descriptors,
    sockets::broken_pipes,
    sockets::provided_buffers,
);

#[test]
fn processes() {
    compare(lifetimes::processes, [itself().io_uring()].into_iter(), kernel::io_uring);
}

#[test]
fn each_opcode_is_compared_with_linux() {
    child::enter(|| PARTS.iter().copied().for_each(run_on_node));
    require!(support());
    let (result, lines) = run(2, itself().io_uring().strace());
    result.unwrap();
    let ring = lines.iter().filter(|line| line.contains("] io_uring #") && line.contains(") = "));
    let completed: std::collections::BTreeSet<_> =
        ring.filter_map(|line| line.split([' ', '(']).nth(3)).filter(|name| *name != "UNKNOWN").collect();
    let (_, offered) = run(1, Program::new(print_offered_count).io_uring());
    assert_eq!(offered, [completed.len().to_string()], "{completed:?}");
}

fn print_offered_count() {
    let mut probe = [[0_u8; 8]; 2 + 256];
    ring::Ring::new(0).register(ring::REGISTER_PROBE, &mut probe, 256).unwrap();
    println!("{}", probe[2..].iter().filter(|opcode| opcode[2] == 1).count());
}

#[test]
fn rings_are_refused_by_default() {
    require!(support());
    let print_error = || println!("{:?}", ring::Ring::open(8, 0).err().and_then(|it| it.raw_os_error()));
    assert!(crate::node::lines(1, print_error).contains(&format!("Some({})", libc::ENOSYS)));
}
