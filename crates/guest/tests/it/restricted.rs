//! Other tests of this binary once more, with fewer privileges: as an ordinary user, and in a container.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use samestep_test_support::{child, docker, is_long, require};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
    TargetArch,
};

use crate::node::support;

/// One test for each thing that `guest` needs from the host: fixed addresses, threads, signals, timers and symbols.
const SAMPLE: [&str; 8] = [
    "executables::a_pipeline_runs_in_the_time_of_its_node",
    "executables::a_seed_decides_addresses_clocks_and_random_bytes",
    "termination::a_crash_of_the_process_is_a_signal",
    "termination::a_loop_without_system_calls_is_named",
    "durability::a_power_cut_leaves_only_the_durable_files",
    "signals::a_service_shuts_down_gracefully",
    "start::a_program_gets_its_arguments_and_inherits_nothing",
    "threads::a_seed_determines_the_run",
];

/// Runs the [`SAMPLE`]. The long mode runs all tests but those of this module and of [`cleanup`](crate::cleanup).
fn check_others(mut command: Command) {
    let expected = if is_long() {
        command.args(["--skip", "restricted::", "--skip", "cleanup::"]);
        "test result: ok".to_owned()
    } else {
        command.arg("--exact").args(SAMPLE);
        format!("test result: ok. {} passed", SAMPLE.len())
    };
    // Some comparisons with Linux change their user on the host.
    let output = command.env("SAMESTEP_REQUIRE", "all").env("SAMESTEP_OPTIONAL", "root").output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.contains(&expected), "{said}");
}

/// Copies the test binary to `directory`. Another process writes the copy, because a child of another test could
/// inherit a descriptor of this one. The copy would then fail to start with `ETXTBSY`.
pub(crate) fn copy_binary(directory: &Path) -> PathBuf {
    let binary = directory.join("tests");
    assert!(
        Command::new("cp").arg(std::env::current_exe().unwrap()).arg(&binary).status().unwrap().success()
    );
    fs::set_permissions(&binary, PermissionsExt::from_mode(0o755)).unwrap();
    binary
}

#[test]
fn ordinary_users_can_run_programs() {
    require!(support());
    let dir = tempfile::tempdir_in("/tmp").unwrap();
    fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o777)).unwrap();
    let mut command = Command::new(copy_binary(dir.path()));
    command.current_dir(dir.path()).env("TMPDIR", dir.path());
    if rustix::process::geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    check_others(command);
}

/// Runs `check` in a child process with these rules.
fn run_under<const N: usize>(rules: impl Fn() -> [SeccompFilter; N], check: impl Fn()) {
    child::enter(|| {
        for filter in rules() {
            let program = BpfProgram::try_from(filter).unwrap();
            seccompiler::apply_filter_all_threads(&program).unwrap();
        }
        let status = fs::read_to_string("/proc/self/status").unwrap();
        assert!(status.contains("Seccomp:\t2"), "no filter: {status}");
        check();
    });
    let output = child::command().output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn programs_run_under_dockers_seccomp_rules() {
    require!(support());
    run_under(docker::rules, || check_others(Command::new("/proc/self/exe")));
}

/// The answer of qemu-user, and of Linux before 5.11.
fn without_dispatch() -> [SeccompFilter; 1] {
    const SET_SYSCALL_USER_DISPATCH: u64 = 59;
    let is_option =
        SeccompCondition::new(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, SET_SYSCALL_USER_DISPATCH);
    let rule = SeccompRule::new(vec![is_option.unwrap()]).unwrap();
    let invalid = SeccompAction::Errno(libc::EINVAL.cast_unsigned());
    let rules = BTreeMap::from([(libc::SYS_prctl, vec![rule])]);
    [SeccompFilter::new(rules, SeccompAction::Allow, invalid, TargetArch::x86_64).unwrap()]
}

#[test]
fn missing_syscall_user_dispatch_is_reported_in_one_line() {
    run_under(without_dispatch, || {
        let unsupported = samestep_guest::check_support().unwrap_err().to_string();
        assert!(unsupported.contains("syscall user dispatch; use "), "{unsupported}");
        assert_eq!(unsupported.lines().count(), 1);
    });
}

const NOBODY: u32 = 65_534;
