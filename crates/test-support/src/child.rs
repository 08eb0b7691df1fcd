//! Running a part of a test in a child process.
//!
//! The test calls [`enter`] first, with the code of the child. It then starts any number of children with [`command`].

use std::path::Path;
use std::process::Command;

/// A command that runs the current test in a new process, up to its call of [`enter`].
pub fn command() -> Command {
    // A child with another user id can follow this link, even if it cannot search the directories of the binary.
    if cfg!(target_os = "linux") {
        command_of(Path::new("/proc/self/exe"))
    } else {
        command_of(&std::env::current_exe().unwrap())
    }
}

/// Like [`command`], for a copy of the test binary.
pub fn command_of(binary: &Path) -> Command {
    let mut command = Command::new(binary);
    command.args(["--exact", &test_name(), "--test-threads=1", "--nocapture"]).env(KEY, test_name());
    command
}

/// In a process that [`command`] started, runs `main` and exits with 0. Otherwise does nothing.
pub fn enter(main: impl FnOnce()) {
    if crate::variable(KEY) == test_name() {
        main();
        std::process::exit(0);
    }
}

#[expect(clippy::disallowed_methods, reason = "the harness names each thread after its test")]
fn test_name() -> String {
    std::thread::current().name().expect("call this on the thread of the test").to_owned()
}

/// Holds the name of the test in its child processes.
const KEY: &str = "SAMESTEP_TEST_CHILD";
