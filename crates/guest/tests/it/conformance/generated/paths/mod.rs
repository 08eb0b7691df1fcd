//! Calls on paths and descriptors, on each of a node's three file systems.
//!
//! On Linux, a sequence cannot leave its temporary directory. It works in `outer/inner/work`, without capabilities:
//!
//! - `outer` and `inner` are read-only again after each step, and no step names `inner` or `work`. So all links are in `work`.
//! - A link has `..` only at its start, so it leads at most to `inner`. A path has one `..`, so it leads at most to `outer`.
//! - A descriptor or a working directory outside of `work` is given up at once, so the next path begins in `work` too.

mod descriptors;
mod entries;
mod sandbox;
mod step;

use std::path::Path;
use std::{env, fs};

use samestep_guest::service::{Bind, Service};
use samestep_guest::{Container, Program, RunError};
use samestep_provider_traits::SeededRandom;

use self::sandbox::Sandbox;
use self::step::Step;
use super::{Difference, Generator, Results, compare};
use crate::conformance::is_simulated;
use crate::node::run;

#[test]
fn on_the_disk() {
    compare::<Paths<DISK>>();
}

#[test]
fn in_shared_memory() {
    compare::<Paths<MEMORY>>();
}

/// `samestep flaky` and `samestep crash` show the user's files in this way.
#[test]
fn in_a_root_directory() {
    compare::<Paths<ROOT>>();
}

struct Paths<const FILE_SYSTEM: u8>;

impl<const FILE_SYSTEM: u8> Generator for Paths<FILE_SYSTEM> {
    type Step = Step;
    const NAME: &str = "paths";
    const SEQUENCES: (u64, u64) = (150, 5000);
    const BATCH: u64 = 100;

    fn draw(random: &SeededRandom) -> Vec<Step> {
        step::draw(&samestep_provider_traits::RandomProvider::fork(random, &FILE_SYSTEM.to_string()))
    }

    fn perform(steps: &[Step], results: &Results) {
        let start = env::current_dir().unwrap();
        let parent = match FILE_SYSTEM {
            MEMORY if is_simulated() => Path::new("/dev/shm"),
            ROOT if is_simulated() => Path::new(BOUND),
            _ => &start,
        };
        let outer = parent.join(results.case.to_string());
        if !outer.exists() {
            sandbox::fill(&outer);
        }
        let mut sandbox = Sandbox::enter(&outer);
        for (index, step) in steps.iter().enumerate() {
            results.record(index, sandbox.perform(step));
        }
        results.record(steps.len(), sandbox.leave());
        env::set_current_dir(&start).unwrap();
        // Each entry of `/dev/shm` takes a descriptor of the host.
        if FILE_SYSTEM == MEMORY {
            fs::remove_dir_all(outer).unwrap();
        }
    }

    fn simulate(program: &dyn Fn() -> Program) -> (Result<(), RunError>, Vec<String>) {
        if FILE_SYSTEM != ROOT {
            return run(1, program());
        }
        let directory = tempfile::tempdir().unwrap();
        let outer = directory.path().join("outer");
        sandbox::fill(&outer);
        let copies =
            (0..Self::BATCH).map(|case| (format!("{BOUND}/{case}").into(), Bind::Own(outer.clone())));
        let system = ["/lib".into(), "/lib64".into(), "/usr".into(), env::current_exe().unwrap()];
        let system = system.into_iter().filter(|it| it.exists()).map(|it| (it.clone(), Bind::System(it)));
        // Otherwise `/tmp` would belong to root if the test binary is below it.
        let binds = copies.chain(system).chain([("/tmp".into(), Bind::Empty(0o1777))]).collect();
        // With a container, a node has users.
        run(1, program().service(Service { binds, ..Service::default() }).container(&Container::new()))
    }
}

/// Whether the step is one of these calls, and fails on both sides.
pub(super) fn both_fail(difference: &Difference, calls: &[&str]) -> bool {
    calls.iter().any(|call| difference.step.starts_with(call))
        && [&difference.linux, &difference.node].iter().all(|result| result.starts_with('E'))
}

/// Whether an earlier step with one of these texts has succeeded.
pub(super) fn has_done(difference: &Difference, texts: &[&str]) -> bool {
    successes(difference).any(|step| texts.iter().any(|text| step.contains(text)))
}

/// Whether an earlier step has opened a file with one of these flags.
pub(super) fn has_opened(difference: &Difference, flags: i32) -> bool {
    let flags_of = |step: &str| i32::from_str_radix(step.rsplit_once("0o")?.1.strip_suffix(')')?, 8).ok();
    successes(difference).any(|step| step.starts_with("Open") && flags_of(step).unwrap() & flags != 0)
}

/// Whether a path of the step is a descriptor itself.
pub(super) fn names_descriptor(difference: &Difference) -> bool {
    difference.step.contains(") \"\"")
}

fn successes(difference: &Difference) -> impl Iterator<Item = &str> {
    difference.before.iter().filter(|(_, result)| !result.starts_with('E')).map(|(step, _)| &**step)
}

const DISK: u8 = 0;
const MEMORY: u8 = 1;
const ROOT: u8 = 2;
/// The directory of a node that has a copy of the initial files for each sequence of a batch.
const BOUND: &str = "/sequences";
