//! The same programs on this machine and on a node, as a function and as an executable. All must see the same.
//!
//! A program records only facts that hold on each Linux, for root and for other users.

mod attributes;
mod children;
mod entries;
mod epoll;
mod files;
mod generated;
mod interruptions;
mod io;
mod machine;
mod mappings;
mod options;
mod ports;
mod privileges;
mod processes;
mod rings;
mod signals;
mod sockets;
mod timers;
mod tmpfs;
mod transfers;
mod users;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io::Error;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, fs, thread};

use samestep_guest::Program;
use samestep_test_support::{Missing, child, require};

use crate::node::{itself, run};

/// Results as text: a value, or the number of an error.
#[derive(Default)]
struct Report(Vec<String>);

impl Report {
    fn add<T: Debug, E: Into<Error>>(&mut self, what: &str, result: Result<T, E>) {
        let result =
            result.map_err(Into::into).map_err(|error| error.raw_os_error().ok_or_else(|| error.kind()));
        self.0.push(format!("{what}: {result:?}"));
    }

    fn fact(&mut self, what: &str, value: impl Debug) {
        self.0.push(format!("{what}: {value:?}"));
    }
}

/// A program that fills a report. It gets its working directory, which is empty.
type Part = fn(&mut Report, &Path);

/// Makes a test of each [`Part`].
macro_rules! conformance {
    ($($name:ident),* $(,)?) => {
        conformance!(@ true, $($name),*);
    };
    (executables only: $($name:ident),* $(,)?) => {
        conformance!(@ false, $($name),*);
    };
    (@ $is_function_too:literal, $($name:ident),*) => {
        pub(super) const PARTS: &[super::Part] = &[$($name),*];

        mod same_as_linux {
            $(
                #[test]
                fn $name() {
                    let function: fn() = || crate::conformance::run_on_node(super::$name);
                    crate::conformance::assert_same(super::$name, $is_function_too.then_some(function));
                }
            )*
        }
    };
}
use conformance;

/// Whether this process is the program on the node.
static IS_SIMULATED: AtomicBool = AtomicBool::new(false);

fn is_simulated() -> bool {
    IS_SIMULATED.load(Ordering::Relaxed)
}

/// Whether a call has succeeded, or this machine's Linux is too old to have it.
fn works<T>(result: std::io::Result<T>, is_right: impl FnOnce(T) -> bool) -> bool {
    result.map_or_else(|error| error.raw_os_error() == Some(libc::ENOSYS) && !is_simulated(), is_right)
}

/// On the node, lets simulated time pass until all other threads wait and all events have arrived.
fn settle() {
    if is_simulated() {
        thread::sleep(Duration::from_millis(50));
    }
}

fn print_report(part: Part) {
    let mut report = Report::default();
    part(&mut report, &env::current_dir().unwrap());
    // The test harness has left its line unfinished.
    println!("\n{}", report.0.iter().map(|line| format!("{MARK}{line}")).collect::<Vec<_>>().join("\n"));
}

fn run_on_node(part: Part) {
    IS_SIMULATED.store(true, Ordering::Relaxed);
    fs::create_dir_all("/tmp/test").unwrap();
    env::set_current_dir("/tmp/test").unwrap();
    print_report(part);
    env::set_current_dir("/").unwrap();
    fs::remove_dir_all("/tmp/test").unwrap();
}

fn assert_same(part: Part, function: Option<fn()>) {
    compare(part, function.map(Program::new).into_iter().chain([itself()]), || Ok(()));
}

/// On Linux, each part has a process of its own, because it may change limits, descriptors and the umask.
fn compare(part: Part, programs: impl Iterator<Item = Program>, can_run: fn() -> Result<(), Missing>) {
    child::enter(|| if env::var_os(ON_NODE).is_some() { run_on_node(part) } else { print_report(part) });
    require!(crate::node::support());
    require!(can_run());
    let directory = tempfile::tempdir().unwrap();
    let output = child::command().current_dir(&directory).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let linux = String::from_utf8(output.stdout).unwrap();
    let linux: Vec<_> = linux.lines().filter(|line| line.starts_with(MARK)).collect();
    for program in programs {
        let kind = format!("{program:?}");
        // Some parts crash a child.
        let (result, mut node) = run(1, program.judged_by_exit().env(ON_NODE, "1"));
        result.unwrap_or_else(|error| panic!("{kind}: {error}"));
        node.retain(|line| line.starts_with(MARK));
        let differing: Vec<_> = linux.iter().zip(&node).filter(|(linux, node)| linux != node).collect();
        assert!(differing.is_empty(), "Linux, and {kind}: {differing:#?}");
        assert!(linux.len() == node.len() && !linux.is_empty(), "Linux: {linux:#?}, {kind}: {node:#?}");
    }
}

/// Set on the node.
const ON_NODE: &str = "SAMESTEP_GUEST_TEST_NODE";
const MARK: &str = "= ";

#[test]
fn each_call_of_the_table_is_compared_with_linux() {
    /// These do not return, so they have no line. Each test ends its threads and processes by them.
    const WITHOUT_LINE: [&str; 2] = ["exit", "exit_group"];
    const MODULES: [&[Part]; 20] = [
        attributes::PARTS,
        children::PARTS,
        options::PARTS,
        entries::PARTS,
        epoll::PARTS,
        files::PARTS,
        interruptions::PARTS,
        io::PARTS,
        mappings::PARTS,
        ports::PARTS,
        rings::PARTS,
        sockets::PARTS,
        processes::PARTS,
        signals::PARTS,
        machine::PARTS,
        users::PARTS,
        timers::PARTS,
        tmpfs::PARTS,
        transfers::PARTS,
        privileges::PARTS,
    ];
    child::enter(|| MODULES.concat().into_iter().for_each(run_on_node));
    require!(crate::node::support());
    let (result, lines) = run(1, itself().judged_by_exit().io_uring().strace());
    result.unwrap();
    let made: BTreeSet<&str> =
        lines.iter().filter_map(|line| Some(line.split_once("] ")?.1.split_once('(')?.0)).collect();
    let table = include_str!("../../../src/linux/sys/calls/table.rs").lines();
    let calls: Vec<_> =
        table.filter_map(|line| line.trim().strip_prefix("SYS_")?.split_once(" => ")).collect();
    assert!(
        calls.len() > 100 && calls.iter().all(|(call, handler)| format!("{call},") == *handler),
        "{calls:?}"
    );
    let missing: Vec<_> =
        calls.iter().filter(|(call, _)| !made.contains(call) && !WITHOUT_LINE.contains(call)).collect();
    assert!(missing.is_empty(), "no conformance test makes these calls: {missing:?}");
}
