//! The faults of all tests, and the three things that a test can check.

use std::collections::BTreeSet;
use std::error::Error;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, fs};

use samestep_guest::Program;
use samestep_provider_traits::TimeProvider;
use samestep_sim::{Chaos, Check, Down, FaultFamily, Node, SimContext, Test};
use samestep_test_support::{Capability, Missing, child, docker, require, size};
use samestep_workloads::{Model, Workload};
use seccompiler::BpfProgram;

/// Programs and their clients. Each run has ext4-like disks, the faults that its seed draws, and one more crash.
pub(crate) struct Scenario {
    define: Box<Define>,
    runner: Runner,
    /// Minimum number of different lines that contain the runner's text.
    lines_min: usize,
}

type Define = dyn Fn(&mut Test, &Runner) + Send + Sync;

/// Runs programs, and records their output.
#[derive(Clone, Default)]
pub(crate) struct Runner {
    traces_calls: bool,
    expected_text: Option<&'static str>,
    output: Arc<Mutex<Output>>,
}

#[derive(Default)]
struct Output {
    /// Covers each line, with its node and its time.
    digest: DefaultHasher,
    expected_lines: BTreeSet<String>,
}

impl Scenario {
    pub(crate) fn new(define: impl Fn(&mut Test, &Runner) + Send + Sync + 'static) -> Self {
        Self { define: Box::new(define), runner: Runner::default(), lines_min: 0 }
    }

    /// Requires `count` different lines of output with `text`, in all runs together. They show that the runs reached
    /// the feature under test.
    pub(crate) fn expect_lines(mut self, count: usize, text: &'static str) -> Self {
        (self.lines_min, self.runner.expected_text) = (count, Some(text));
        self
    }

    /// Checks that 3 seeds pass, or 48 runs in the long mode. Those after the first 32 have stalls at code sites.
    pub(crate) fn assert_passes(self) {
        let check = Check::new().seeds(size(3, 48)).shrink_runs_max(shrink_runs_max());
        let report = check.without_regressions().without_process().report(|test| self.define(test));
        assert!(report.is_ok(), "{}", report.text());
        assert!(!report.text().contains("races inside executables are not searched"), "{}", report.text());
        let lines = &self.runner.output.lock().unwrap().expected_lines;
        let (count, text) = (self.lines_min, self.runner.expected_text);
        assert!(lines.len() >= count, "expected {count} lines with {text:?}, but found {lines:?}");
        println!("{} seeds passed, with {} crashes", report.runs(), report.acted(FaultFamily::Crash));
    }

    /// Checks that the search finds a failure that contains `text`, shrinks it, and prints a line that replays it.
    pub(crate) fn assert_finds(self, text: &str) {
        let check = own_check().seeds(32).stop_at_first_failure().shrink_runs_max(shrink_runs_max());
        let report = check.shrink_time_max(Duration::from_secs(3600)).report(|test| self.define(test));
        println!("{}", report.text());
        assert!(
            report.failures().any(|failure| failure.to_string().contains(text)),
            "the loss was not found"
        );
        let (line, choices) = report.replays().next().unwrap();
        assert!(choices.is_some(), "the failure was not shrunk");
        let replay = AssertUnwindSafe(|| samestep_sim::replay(&line, |test| self.define(test)));
        let panic = catch_unwind(replay).expect_err("the replay must fail");
        let message = panic.downcast_ref::<String>().unwrap();
        assert!(message.contains(text), "the replay has another failure: {message}");
    }

    fn define(&self, test: &mut Test) {
        (self.define)(test, &self.runner);
        test.ext4_disks();
        test.chaos(Chaos::datacenter().for_secs(8).without_first_start_crashes());
        test.inject("crash", |faults| async move {
            let servers: Vec<&str> = faults.servers().collect();
            if !servers.is_empty() && faults.sleep(Duration::from_millis(2_000 + faults.pick(2_000))).await {
                let server = servers[usize::try_from(faults.pick(servers.len() as u64))?];
                faults.reboot(server, Down::Crash, Duration::from_millis(500)).await;
            }
            Ok(())
        });
    }
}

/// Checks that one seed has the same events, output and system calls in 2 fresh processes, or 20 in the long mode. They
/// run as an ordinary user under Docker's seccomp rules, and each builds its own scenario.
pub(crate) fn assert_reproducible(scenario: impl Fn() -> Result<Scenario, Missing>) {
    child::enter(|| {
        for filter in docker::rules() {
            seccompiler::apply_filter_all_threads(&BpfProgram::try_from(filter).unwrap()).unwrap();
        }
        let mut scenario = require!(scenario());
        scenario.runner.traces_calls = true;
        let report =
            own_check().seeds(1).shrink_runs_max(0).allow_inconclusive().report(|test| scenario.define(test));
        assert!(report.is_ok(), "{}", report.text());
        println!(
            "\ndigests {:x?} {:x}",
            report.hashes(),
            scenario.runner.output.lock().unwrap().digest.finish()
        );
    });
    require!(can_ordinary_user_read());
    let mut digests = BTreeSet::new();
    for _ in 0..size(2, 20) {
        let output = as_ordinary_user(&mut child::command()).output().unwrap();
        let (stdout, stderr) =
            (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(output.status.success(), "{stdout}{stderr}");
        if let Some((_, reason)) = stderr.split_once("needs server: ") {
            require!(Err::<(), _>(Capability::Server.missing(reason)));
        }
        digests.insert(stdout.lines().find(|line| line.starts_with("digests")).expect(&stderr).to_owned());
    }
    assert_eq!(digests.len(), 1, "{digests:#?}");
}

/// Declares a module with both tests for each scenario.
macro_rules! tests {
    ($($scenario:ident),*) => {$(
        mod $scenario {
            use samestep_test_support::require;

            use super::$scenario;
            use crate::scenario::assert_reproducible;

            #[test]
            fn passes() {
                require!($scenario()).assert_passes();
            }

            #[test]
            fn a_seed_is_reproducible() {
                assert_reproducible($scenario);
            }
        }
    )*};
}
pub(crate) use tests;

impl Runner {
    /// Adds servers that run the result of `program`.
    pub(crate) fn servers<'a>(
        &self,
        test: &'a mut Test,
        name: &str,
        count: usize,
        program: impl Fn(&SimContext) -> Program + 'static,
    ) -> Node<'a> {
        let runner = self.clone();
        test.node(name, count, move |node| {
            runner.clone().run(program(&node).stop_when(node.shutdown().requested()), node)
        })
    }

    /// Runs `program` on `node`. The variable `SAMESTEP_SHOW` prints its `output`, or its `calls` too.
    pub(crate) async fn run(self, program: Program, node: SimContext) -> Result<(), Box<dyn Error>> {
        let show = env::var("SAMESTEP_SHOW").ok();
        let program =
            if self.traces_calls || show.as_deref() == Some("calls") { program.strace() } else { program };
        let providers = node.providers();
        let record = move |line: &str| {
            let (time, mut output) = (node.time().now(), self.output.lock().unwrap());
            (time, node.name(), line).hash(&mut output.digest);
            if self.expected_text.is_some_and(|text| line.contains(text)) {
                output.expected_lines.insert(line.to_owned());
            }
            if show.is_some() {
                println!("{time:.6?} {}: {line}", node.name());
            }
        };
        Ok(program.on_line(record).run(providers).await?)
    }
}

/// A workload in which each client makes up to 40 calls, since the client libraries are unoptimized.
pub(crate) fn workload<M: Model>(checker: M) -> Workload<M> {
    Workload::new(checker).pause(Duration::from_millis(200))
}

/// Starts a server as a container's entry point does: a shell runs `script`, and then becomes the server. In the
/// script, `$0` is the server's path.
pub(crate) fn after_script(script: &str, server: &Path) -> Program {
    let shell = Program::executable("/bin/sh").arg("-c").arg(format!(r#"{script}; exec "$0" "$@""#));
    shell.arg(server).share(server.ancestors().nth(2).unwrap())
}

/// Settings for a check whose runs must not depend on the environment or on the number of cores.
fn own_check() -> Check {
    Check::new().jobs(1).check_every(0).ignore_environment().without_regressions().without_process()
}

/// A checkout in root's home directory is hidden from other users.
fn can_ordinary_user_read() -> Result<(), Missing> {
    programs_support::guest_support()?;
    let paths = [env!("CARGO_MANIFEST_DIR"), env!("CARGO_BIN_EXE_counter")];
    let output = as_ordinary_user(Command::new("ls").args(paths)).output().unwrap();
    if output.status.success() {
        Ok(())
    } else {
        Err(Capability::Server.missing(String::from_utf8_lossy(&output.stderr)))
    }
}

fn as_ordinary_user(command: &mut Command) -> &mut Command {
    let is_root = fs::metadata("/proc/self").unwrap().uid() == 0;
    if is_root { command.uid(NOBODY).gid(NOBODY) } else { command }
}

/// A run of a database costs about a second of CPU time.
fn shrink_runs_max() -> u32 {
    size(12, 60)
}

const NOBODY: u32 = 65_534;
