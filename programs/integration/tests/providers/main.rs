//! Generated programs on each implementation of the provider traits. tokio-providers on the real kernel is the judge of
//! sim, memory-providers and uring-rt. On the real kernel, a program uses only its own directory and its own port.
#![cfg(target_os = "linux")]

mod known;
mod network;
mod storage;

use std::fmt::Debug;
use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, SeededRandom};
use samestep_sim::SimWorld;
use samestep_test_support::{kernel, size, skip};
use samestep_tokio_providers::{TokioProviders, TokioRuntime};
use samestep_uring_rt::{DriverChoice, Runtime};

use crate::known::Difference;

/// One call of a program.
trait Step: Copy + Debug + 'static {
    /// Draws a program.
    fn draw(random: &SeededRandom) -> Vec<Self>;

    /// Performs the steps, and returns the result of each. If a step may wait forever, it is given up after `patience`.
    /// Without that, it is given up after a few turns of the event loop.
    async fn run<P: Providers>(world: P, steps: Vec<Self>, patience: Option<Duration>) -> Vec<String>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    Sim,
    Memory,
    Ring,
    Threads,
}

struct Runtimes {
    tokio: TokioRuntime,
    ring: Option<Runtime>,
    threads: Runtime,
}

#[test]
fn the_networks_agree_with_linux() {
    compare::<network::Step>(size(120, 10_000));
}

#[test]
fn the_storages_agree_with_linux() {
    compare::<storage::Step>(size(150, 20_000));
}

fn compare<S: Step>(programs: u64) {
    let runtime = |driver| Runtime::builder().driver(driver).build().unwrap();
    let ring = kernel::io_uring().inspect_err(skip).ok().map(|()| runtime(DriverChoice::Ring));
    let runtimes =
        Runtimes { tokio: TokioRuntime::new().unwrap(), ring, threads: runtime(DriverChoice::Threads) };
    let subjects = [Subject::Sim, Subject::Memory, Subject::Threads, Subject::Ring];
    for seed in 0..programs {
        let steps = S::draw(&SeededRandom::new(seed));
        let linux = runtimes.judge(&steps, None);
        for subject in subjects.into_iter().filter(|it| *it != Subject::Ring || runtimes.ring.is_some()) {
            // A busy machine can be late. So a difference counts only if it stays when each step has much time.
            let differs = |steps: &[S], patience| {
                Difference::of(
                    subject,
                    steps,
                    &runtimes.judge(steps, patience),
                    &runtimes.run(subject, steps, patience),
                )
            };
            let confirmed =
                |steps: &[S]| PATIENCES.iter().try_fold(None, |_, it| differs(steps, Some(*it)).map(Some))?;
            if Difference::of(subject, &steps, &linux, &runtimes.run(subject, &steps, None)).is_some()
                && let Some(difference) = confirmed(&steps)
            {
                let small = shrink(steps.clone(), |steps| differs(steps, Some(PATIENCES[0])).is_some());
                panic!("seed {seed}: {}", confirmed(&small).unwrap_or(difference));
            }
        }
    }
}

/// Removes steps for as long as the program still `differs`.
fn shrink<S: Step>(mut steps: Vec<S>, differs: impl Fn(&[S]) -> bool) -> Vec<S> {
    for index in (0..steps.len()).rev().chain((0..steps.len()).rev()) {
        let shorter = steps.iter().enumerate().filter(|(other, _)| *other != index).map(|(_, step)| *step);
        let shorter: Vec<S> = shorter.collect();
        if shorter.len() < steps.len() && differs(&shorter) {
            steps = shorter;
        }
    }
    steps
}

impl Runtimes {
    fn judge<S: Step>(&self, steps: &[S], patience: Option<Duration>) -> Vec<String> {
        let root = scratch();
        self.tokio.block_on(S::run(TokioProviders::new(root.path(), 1), steps.to_vec(), patience))
    }

    fn run<S: Step>(&self, subject: Subject, steps: &[S], patience: Option<Duration>) -> Vec<String> {
        let (steps, simulated) = (steps.to_vec(), Some(Duration::from_secs(1)));
        match subject {
            Subject::Sim => {
                let world = SimWorld::new();
                let node = world.add_node("node", Ipv4Addr::new(10, 0, 0, 1).into());
                let mut task =
                    world.spawn(Some(node), "steps", S::run(world.providers(node), steps, simulated));
                world.block_on(&mut task).unwrap().unwrap()
            }
            Subject::Memory => {
                let world = MemoryWorld::new(1);
                world.block_on(|providers| S::run(providers, steps, simulated))
            }
            Subject::Ring | Subject::Threads => {
                let runtime =
                    self.ring.as_ref().filter(|_| subject == Subject::Ring).unwrap_or(&self.threads);
                let root = scratch();
                runtime.block_on(S::run(runtime.providers(root.path(), 1).unwrap(), steps, patience))
            }
        }
    }
}

/// A directory in memory if there is one, because the programs sync and need no durability.
fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

/// The value, or the kind of the error.
fn describe(result: io::Result<impl Debug>) -> String {
    result.map_or_else(|error| format!("error {:?}", error.kind()), |value| format!("{value:?}"))
}

/// The item that a step names by `number`, if there is any.
fn pick<T>(items: &[T], number: usize) -> Option<&T> {
    items.get(number.checked_rem(items.len())?)
}

fn remove<T>(items: &mut Vec<T>, number: usize) -> Option<T> {
    Some(items.remove(number.checked_rem(items.len())?))
}

const PATIENCES: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(100)];
