//! Hosts with little memory, unusual limits, or missing system calls.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::thread;

use samestep_test_support::{Capability, require, skip};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, TargetArch};

use crate::project::Project;

#[test]
fn the_example_is_searched_with_1_gib_of_data() {
    for program in ["redis-server", "python3"] {
        if let Err(error) = Command::new(program).arg("--version").output() {
            return skip(&Capability::Server.missing(format!("{program}: {error}")));
        }
    }
    let project = require!(Project::copy_of("../examples/compose-orders"));
    let text = run_under(&project, "-d 1048576", "test --jobs 2 --fail-fast --shrink 0", 1);
    assert!(text.contains("was confirmed, and is lost"), "{text}");
}

#[test]
fn a_small_system_is_searched_with_1_gib_of_data() {
    let project = require!(Project::new(SLEEPERS));
    run_under(&project, "-d 1048576", "test --jobs 2 --runs 6", 0);
}

#[test]
fn a_refusal_by_the_host_reaches_no_program() {
    let project =
        require!(Project::new("services: {a: {command: dd if=/dev/null bs=2G}}\nx-samestep: {clients: [a]}"));
    let text = run_under(&project, "-d 1048576", "test", 3);
    assert!(text.contains("abandoned: a needed more memory than the host allows"), "{text}");
}

#[test]
fn a_search_passes_with_any_stack_limit() {
    let project = require!(Project::new(SLEEPERS));
    for limit in STACK_LIMITS {
        run_under(&project, limit, "test --jobs 2 --runs 3", 0);
    }
}

#[test]
fn the_stack_limit_does_not_change_a_run() {
    let project = require!(Project::new(
        "services: {a: {command: sh -c 'ulimit -s; cat /proc/self/maps; date +%N'}}\nx-samestep: {clients: [a]}"
    ));
    let usual = project.expect("up", 0, "8192");
    for limit in STACK_LIMITS {
        let text = run_under(&project, limit, "up", 0);
        assert!(text.ends_with(&usual), "ulimit {limit}:\n{text}\nexpected:\n{usual}");
    }
}

#[test]
fn a_limit_of_addresses_is_named_and_saves_no_failure() {
    let project = require!(Project::new(SLEEPERS));
    let text = run_under(&project, "-v 4194304", "test", 2);
    assert!(text.contains("the limit is 4096 MiB; run `ulimit -v unlimited`"), "{text}");
    assert!(!project.path("sim-regressions").exists());
}

#[test]
fn emulation_and_a_sandbox_are_named_before_a_missing_image() {
    let project = require!(Project::new("services: {a: {image: missing}}"));
    for (errno, remedy) in [(libc::EINVAL, "a full x86-64 virtual machine"), (libc::EPERM, "allow `prctl`")] {
        deny(libc::SYS_prctl, errno, || project.expect("test", 2, remedy));
    }
}

#[test]
fn a_search_notes_that_userfaultfd_is_denied() {
    let project = require!(Project::new(SLEEPERS));
    deny(libc::SYS_userfaultfd, libc::EPERM, || {
        project.expect("test -v --runs 1", 0, "userfaultfd is denied")
    });
}

/// Runs `samestep` after `ulimit`, and checks its exit code. Returns standard error, followed by standard output.
#[track_caller]
fn run_under(project: &Project, limit: &str, arguments: &str, code: i32) -> String {
    let samestep = project.command(arguments);
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("ulimit {limit} && exec \"$@\""), "sh"]);
    shell.arg(samestep.get_program()).args(samestep.get_args());
    shell.envs(samestep.get_envs().filter_map(|(key, value)| Some((key, value?))));
    let output = shell.current_dir(project.path("")).stdin(Stdio::null()).output().unwrap();
    let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "ulimit {limit}: {}\n{text}", output.status);
    text
}

/// Runs `body` on a thread whose child processes get `errno` from the system call `number`.
fn deny(number: i64, errno: i32, body: impl FnOnce() -> String + Send) {
    let rules = BTreeMap::from([(number, Vec::new())]);
    let error = SeccompAction::Errno(errno.cast_unsigned());
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, error, TargetArch::x86_64).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| {
            seccompiler::apply_filter(&BpfProgram::try_from(filter).unwrap()).unwrap();
            body()
        });
    });
}

const SLEEPERS: &str = "\
services: {server: {command: sleep 100000}, client: {command: sleep 2}}
x-samestep: {clients: [client], faults: none}";

/// The largest limit, which is usually `unlimited`, a small soft limit, and a small hard limit. The unit is KiB.
const STACK_LIMITS: [&str; 3] = ["-s $(ulimit -H -s)", "-S -s 64", "-s 64"];
