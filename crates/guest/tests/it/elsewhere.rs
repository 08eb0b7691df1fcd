//! Other tests of this binary once more, in places that allow less: as an ordinary user, and in a container.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use samestep_test_support::{child, is_long, require};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
    TargetArch,
};

use crate::node::support;

/// One test for each thing that `guest` needs from the host: fixed addresses, threads, signals, timers and symbols.
const SAMPLE: [&str; 8] = [
    "executables::a_pipeline_runs_in_the_time_of_its_node",
    "executables::a_seed_decides_addresses_clocks_and_random_bytes",
    "endings::a_crash_of_the_process_is_a_signal",
    "endings::a_loop_without_system_calls_is_named",
    "files::a_power_cut_leaves_what_was_synced",
    "signals::a_service_ends_in_its_own_way",
    "start::a_program_gets_its_arguments_and_nothing_of_the_test",
    "threads::a_run_is_its_seed",
];

/// Runs the [`SAMPLE`]. The long mode runs all tests but those of this module and of [`leftovers`](crate::leftovers).
fn check_others(mut command: Command) {
    let expected = if is_long() {
        command.args(["--skip", "elsewhere::", "--skip", "leftovers::"]);
        "test result: ok".to_owned()
    } else {
        command.arg("--exact").args(SAMPLE);
        format!("test result: ok. {} passed", SAMPLE.len())
    };
    let output = command.env("SAMESTEP_REQUIRE", "all").env_remove("SAMESTEP_OPTIONAL").output().unwrap();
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
    let folder = tempfile::tempdir_in("/tmp").unwrap();
    fs::set_permissions(folder.path(), PermissionsExt::from_mode(0o777)).unwrap();
    let mut command = Command::new(copy_binary(folder.path()));
    command.current_dir(folder.path()).env("TMPDIR", folder.path());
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
fn programs_run_under_the_rules_of_docker() {
    require!(support());
    run_under(docker_rules, || check_others(Command::new("/proc/self/exe")));
}

/// The answer of Linux before 5.11.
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
fn a_kernel_without_the_mechanism_is_named_in_one_line() {
    run_under(without_dispatch, || {
        let unsupported = samestep_guest::check_support().unwrap_err().to_string();
        assert!(unsupported.contains("Linux 5.11 or newer"), "{unsupported}");
        assert_eq!(unsupported.lines().count(), 1);
    });
}

/// The default profile of Docker for a container without capabilities, as docs.docker.com/engine/security/seccomp
/// describes it: a call that is not allowed fails with `EPERM`.
fn docker_rules() -> [SeccompFilter; 2] {
    let is_refused = |call: &i64| REFUSED.contains(call);
    let mut allowed: BTreeMap<i64, Vec<SeccompRule>> = (0..=libc::SYS_rseq)
        .filter(|call| !is_refused(call))
        .chain(NEWER)
        .map(|call| (call, Vec::new()))
        .collect();
    let rule = |length, operator, value| {
        SeccompRule::new(vec![SeccompCondition::new(0, length, operator, value).unwrap()]).unwrap()
    };
    let personas = [0, 8, 0x2_0000, 0x2_0008, 0xFFFF_FFFF];
    let personas = personas.map(|value| rule(SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, value));
    allowed.insert(libc::SYS_personality, personas.into());
    // Without flags that make namespaces.
    let plain_clone = rule(SeccompCmpArgLen::Qword, SeccompCmpOp::MaskedEq(0x7E02_0000), 0);
    allowed.insert(libc::SYS_clone, vec![plain_clone]);
    let not_vsock = rule(SeccompCmpArgLen::Dword, SeccompCmpOp::Ne, 40);
    allowed.insert(libc::SYS_socket, vec![not_vsock]);
    let filter =
        |rules, otherwise, then| SeccompFilter::new(rules, otherwise, then, TargetArch::x86_64).unwrap();
    let not_permitted = SeccompAction::Errno(libc::EPERM.cast_unsigned());
    // The flags of clone3 cannot be seen, so programs are sent to clone.
    let missing = SeccompAction::Errno(libc::ENOSYS.cast_unsigned());
    let clone3 = BTreeMap::from([(libc::SYS_clone3, Vec::new())]);
    [filter(clone3, SeccompAction::Allow, missing), filter(allowed, not_permitted, SeccompAction::Allow)]
}

const REFUSED: [i64; 41] = [
    libc::SYS_acct,
    libc::SYS_add_key,
    libc::SYS_bpf,
    libc::SYS_clock_adjtime,
    libc::SYS_clock_settime,
    libc::SYS_delete_module,
    libc::SYS_fanotify_init,
    libc::SYS_finit_module,
    libc::SYS_get_mempolicy,
    libc::SYS_init_module,
    libc::SYS_ioperm,
    libc::SYS_iopl,
    libc::SYS_kcmp,
    libc::SYS_kexec_file_load,
    libc::SYS_kexec_load,
    libc::SYS_keyctl,
    libc::SYS_lookup_dcookie,
    libc::SYS_mbind,
    libc::SYS_mount,
    libc::SYS_move_pages,
    libc::SYS_nfsservctl,
    libc::SYS_open_by_handle_at,
    libc::SYS_perf_event_open,
    libc::SYS_pivot_root,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
    libc::SYS_ptrace,
    libc::SYS_quotactl,
    libc::SYS_reboot,
    libc::SYS_request_key,
    libc::SYS_set_mempolicy,
    libc::SYS_setns,
    libc::SYS_settimeofday,
    libc::SYS_swapoff,
    libc::SYS_swapon,
    libc::SYS_sysfs,
    libc::SYS__sysctl,
    libc::SYS_umount2,
    libc::SYS_unshare,
    libc::SYS_uselib,
    libc::SYS_userfaultfd,
];
/// Allowed system calls from 424 on, without those of io_uring.
const NEWER: [i64; 11] = [
    libc::SYS_pidfd_send_signal,
    libc::SYS_pidfd_open,
    libc::SYS_clone3,
    libc::SYS_close_range,
    libc::SYS_openat2,
    libc::SYS_faccessat2,
    libc::SYS_process_madvise,
    libc::SYS_epoll_pwait2,
    libc::SYS_landlock_create_ruleset,
    libc::SYS_memfd_secret,
    libc::SYS_futex_waitv,
];
const NOBODY: u32 = 65_534;
