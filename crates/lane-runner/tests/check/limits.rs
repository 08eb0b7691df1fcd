//! A hang, endless output and signals end a check, and leave no process and no file.

use std::process::Stdio;

use samestep_test_support::wait_until;

use crate::command::Ran;
use crate::project::Project;

#[test]
fn hang_ends_at_the_timeout() {
    Project::new()
        .shell("samestep-check --variation 0 --timeout 0.2 -- sleep 600")
        .check(1, &["timed out after 0.2 s and was killed"]);
}

#[test]
fn endless_output_ends_at_the_limit() {
    Project::new().check("-- yes").check(1, &["wrote more than 64 MiB to standard output", "| y\n"]);
}

/// The files are sparse, so the test writes nothing.
#[test]
fn large_files_end_at_the_limit() {
    let project = Project::new();
    let too_large = "-- dd if=/dev/null of=big bs=1048576 seek=2049";
    project.check(too_large).check(1, &["beyond the limit of 2 GiB"]);
    let ignoring = format!("trap '' XFSZ; samestep-check --iterations 2 {too_large}");
    project.shell(&ignoring).check(1, &["beyond the limit of 2 GiB"]);
    project.shell("dd if=/dev/null of=big bs=1048576 seek=1025").check(0, &[]);
    project.check("-- true").check_refused("has more than 1 GiB");
    project.show("--exclude big -- true").check(0, &[]);
}

/// Starts a daemon without the environment, the process group and the parent of the command. It keeps the output open.
#[cfg(target_os = "linux")]
const DAEMON: &str = "(cd / && env -i setsid sh -c \"echo \\$\\$ >$OUTSIDE/pid; exec sleep 600\" &); \
                      until [ -s $OUTSIDE/pid ]; do sleep 0.01; done";

#[cfg(target_os = "linux")]
fn has_daemon(project: &Project) -> bool {
    let pid = std::fs::read_to_string(project.outside("pid")).unwrap_or_default();
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.trim())).unwrap_or_default();
    pid.ends_with('\n') && !stat.is_empty() && !stat.contains(") Z ")
}

#[test]
#[cfg(target_os = "linux")]
fn daemon_ends_with_its_run() {
    let project = Project::new();
    project
        .show(&format!("-- sh -c '{DAEMON}; trap \"\" TERM; kill 0; echo done'"))
        .check(0, &["stdout| done\n"]);
    assert!(project.outside("pid").exists() && !has_daemon(&project));
}

#[test]
#[cfg(target_os = "linux")]
fn signal_ends_the_check_and_its_daemons() {
    use std::os::unix::process::ExitStatusExt as _;

    use rustix::process::{Pid, Signal, kill_process};

    for signal in [Signal::INT, Signal::TERM, Signal::KILL] {
        let project = Project::new();
        let mut command = project.command(&format!("exec samestep-check -- sh -c '{DAEMON}; sleep 600'"));
        let check = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        wait_until("the daemon runs", || has_daemon(&project));
        kill_process(Pid::from_child(&check), signal).unwrap();
        let output = check.wait_with_output().unwrap();
        assert_eq!(output.status.signal(), Some(signal.as_raw()));
        let is_clean = || project.is_clean() && !has_daemon(&project);
        if signal == Signal::KILL {
            wait_until("the reaper has cleaned up", is_clean);
        } else {
            let ran = Ran::from(output);
            assert!(is_clean() && ran.stderr.contains("interrupted"), "{ran}");
        }
    }
}
