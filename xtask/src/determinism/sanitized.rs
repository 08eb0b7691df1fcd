//! Runs tests with a sanitizer. `RUSTC_BOOTSTRAP` lets a stable compiler accept its flags.

use std::env;
use std::error::Error;
use std::process::{Command, ExitCode};

use crate::process::{exit_code, status};
use crate::workspace::{cargo, root};

/// A kind of bug, and the sanitizer that finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sanitizer {
    /// Two threads access the same memory without synchronization, and at least one writes.
    Thread,
    /// Memory is used after it was freed, or past its end.
    Address,
}

impl Sanitizer {
    /// The option of the lane binary for this sanitizer.
    pub(super) fn flag(self) -> &'static str {
        match self {
            Self::Thread => "--race",
            Self::Address => "--asan",
        }
    }

    /// Runs the tests of crates with their own threads, and with memory that a kernel writes to. The simulated ring in
    /// uring-rt's tests writes to a buffer when its operation completes, so a buffer that is freed too early is found.
    pub(super) fn run_tests(self) -> Result<ExitCode, Box<dyn Error>> {
        // An allocation that is too large returns null, as it does without a sanitizer.
        let (name, options) = match self {
            Self::Thread => ("thread", ("TSAN_OPTIONS", "halt_on_error=1:allocator_may_return_null=1")),
            Self::Address => ("address", ("ASAN_OPTIONS", "detect_leaks=0:allocator_may_return_null=1")),
        };
        let tested = if self == Self::Thread { &TESTED[..1] } else { &TESTED[..] };
        eprintln!("running the tests of {} ({name} sanitizer)", tested.join(", "));
        let mut command = cargo();
        if self == Self::Thread {
            // The sanitizer must see how the locks of the standard library order threads. Otherwise it reports every
            // use of them as a race.
            command.arg("-Zbuild-std");
        }
        command.arg("test").args(tested.iter().map(|package| format!("--package={package}")));
        command.args(["--target", &host()?, "--lib", "--test=it"]);
        if self == Self::Thread {
            command.args(["--", "--skip", SKIPPED_UNDER_TSAN]);
        }
        command
            .env("RUSTC_BOOTSTRAP", "1")
            .env(ENCODED_FLAGS_KEY, flags(name))
            .env("CARGO_TARGET_DIR", root().join("target").join(format!("sanitizer-{name}")))
            // The long mode runs all cases without a sanitizer, which would make them take hours.
            .env_remove("SAMESTEP_LONG")
            .env("PROPTEST_CASES", PROPTEST_CASES)
            .env(options.0, options.1);
        Ok(exit_code(status(&mut command)?))
    }
}

/// The user's compiler flags, followed by those of the sanitizer. The configuration of this workspace sets none.
#[expect(clippy::disallowed_methods, reason = "a command: it reads its environment")]
fn flags(sanitizer: &str) -> String {
    let encode = |flags: &str| flags.split_whitespace().collect::<Vec<_>>().join("\u{1f}");
    let own =
        env::var(ENCODED_FLAGS_KEY).unwrap_or_else(|_| encode(&env::var("RUSTFLAGS").unwrap_or_default()));
    // This turns off uring-rt's pool of task memory, which would hide a use after free.
    let pool = if sanitizer == "address" { "--cfg=samestep_asan" } else { "" };
    let added = encode(&format!(
        "-Zsanitizer={sanitizer} {pool} -Cdebuginfo=1 -Cstrip=none -Cunsafe-allow-abi-mismatch=sanitizer"
    ));
    if own.is_empty() { added } else { format!("{own}\u{1f}{added}") }
}

/// The default target of the compiler. If the target is named, cargo builds build scripts without the sanitizer.
fn host() -> Result<String, Box<dyn Error>> {
    let output = Command::new("rustc").arg("-vV").output()?;
    let version = String::from_utf8(output.stdout)?;
    let host = version.lines().find_map(|line| line.strip_prefix("host: "));
    Ok(host.ok_or("`rustc -vV` does not name its host")?.to_owned())
}

const ENCODED_FLAGS_KEY: &str = "CARGO_ENCODED_RUSTFLAGS";
/// Crates whose tests run with AddressSanitizer. Only the first has threads, and runs with ThreadSanitizer too.
const TESTED: [&str; 2] = ["samestep-uring-rt", "samestep-lmdb-log"];
/// This test needs a signal that interrupts a certain function. ThreadSanitizer delays signals, so they interrupt
/// others.
const SKIPPED_UNDER_TSAN: &str = "stalled_task_is_reported_with_its_stack";
/// The default is 256, but each case takes ten times as long.
const PROPTEST_CASES: &str = "32";
