//! The same programs on this machine and on a node, which must see the same.
//!
//! A program records only facts that hold on each Linux, for root and for other users.

mod attributes;
mod entries;
mod files;
mod io;
mod machine;
mod mappings;
mod ports;
mod sockets;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io::Error;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, fs, thread};

use samestep_test_support::{child, require};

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
        pub(super) const PARTS: &[super::Part] = &[$($name),*];

        mod same_as_linux {
            $(
                #[test]
                fn $name() {
                    crate::conformance::assert_same(super::$name, || crate::conformance::run_on_node(super::$name));
                }
            )*
        }
    };
}
use conformance;

/// Whether this process is the program on the node.
static IS_SIMULATED: AtomicBool = AtomicBool::new(false);

/// On the node, lets simulated time pass until all other threads wait and all events have arrived.
fn settle() {
    if IS_SIMULATED.load(Ordering::Relaxed) {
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

/// On Linux, each part has a process of its own, because it may change limits, descriptors and the umask.
fn assert_same(part: Part, on_node: fn()) {
    child::enter(|| print_report(part));
    require!(crate::node::support());
    let directory = tempfile::tempdir().unwrap();
    let output = child::command().current_dir(&directory).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let texts = [String::from_utf8(output.stdout).unwrap(), crate::node::lines(1, on_node).join("\n")];
    let [linux, node] =
        texts.each_ref().map(|text| text.lines().filter(|line| line.starts_with(MARK)).collect::<Vec<_>>());
    let differing: Vec<_> = linux.iter().zip(&node).filter(|(linux, node)| linux != node).collect();
    assert!(differing.is_empty(), "Linux, and the node: {differing:#?}");
    assert!(linux.len() == node.len() && !linux.is_empty(), "Linux: {linux:#?}, the node: {node:#?}");
}

const MARK: &str = "= ";

#[test]
fn each_call_of_the_table_is_compared_with_linux() {
    /// These start, end, signal or suspend a process. Other tests of this crate have them.
    const ELSEWHERE: [&str; 9] =
        ["clone", "clone3", "fork", "vfork", "exit", "exit_group", "pause", "rt_sigsuspend", "kill"];
    const MODULES: [&[Part]; 8] = [
        attributes::PARTS,
        entries::PARTS,
        files::PARTS,
        io::PARTS,
        mappings::PARTS,
        ports::PARTS,
        sockets::PARTS,
        machine::PARTS,
    ];
    require!(crate::node::support());
    let program = samestep_guest::Program::new(|| MODULES.concat().into_iter().for_each(run_on_node));
    let (result, lines) = crate::node::run(1, program.strace());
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
        calls.iter().filter(|(call, _)| !made.contains(call) && !ELSEWHERE.contains(call)).collect();
    assert!(missing.is_empty(), "no conformance test makes these calls: {missing:?}");
}
