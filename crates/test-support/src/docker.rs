//! The system calls that Docker allows.

use std::collections::BTreeMap;

use seccompiler::{
    SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule, TargetArch,
};

/// The default profile of Docker for a container without capabilities, as docs.docker.com/engine/security/seccomp
/// describes it: a call that is not allowed fails with `EPERM`.
pub fn rules() -> [SeccompFilter; 2] {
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
