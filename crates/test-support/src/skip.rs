//! Skipping a test because the machine lacks a capability.

use std::collections::BTreeSet;
use std::fmt;
use std::io::Write as _;
use std::sync::{Mutex, PoisonError};

use crate::network::DUAL_STACK;
use crate::variable;

/// Declares [`Capability`] together with the names that `SAMESTEP_OPTIONAL` accepts.
macro_rules! capabilities {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// Something that a correct machine may lack. Nothing else justifies a skip.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Capability {
            $($(#[$doc])* $variant,)*
        }

        impl Capability {
            const ALL: &[Self] = &[$(Self::$variant),*];

            fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

capabilities! {
    /// Chromium or Chrome.
    Browser = "browser",
    /// At least two CPUs that a process may choose from.
    Cpus = "cpus",
    /// A file system that accepts `O_DIRECT`.
    DirectIo = "direct-io",
    /// The program `gdb`.
    Gdb = "gdb",
    /// A kernel and an architecture on which `guest` runs programs.
    Guest = "guest",
    /// Histories with known verdicts, in the directory that `SAMESTEP_HISTORIES` names.
    Histories = "histories",
    /// A kernel that has io_uring and allows its use.
    IoUring = "io-uring",
    /// The system's LMDB library and its header.
    Liblmdb = "liblmdb",
    /// The permission to run without `CAP_IPC_LOCK` and with an `RLIMIT_MEMLOCK` of 8 MiB.
    LockedMemory = "locked-memory",
    /// The permission to mount a file system in a namespace.
    Mount = "mount",
    /// The sources of the standard library, for a build with the options of a nightly compiler.
    Nightly = "nightly",
    /// Piers that Vere wrote, in the directory that `SAMESTEP_PIERS` names.
    Piers = "piers",
    /// The permission to give files to other users, and to become them.
    Root = "root",
    /// A server or an interpreter that `programs/servers/install` installs.
    Server = "server",
    /// The programs `bash` and `curl`, and `openssl` 3.
    ShellTools = "shell-tools",
    /// A file system that accepts `O_TMPFILE`.
    UnnamedFiles = "unnamed-files",
    /// The program `valgrind`.
    Valgrind = "valgrind",
}

impl Capability {
    /// States that this capability is missing. `evidence` says how the test knows, such as the error of a probe.
    pub fn missing(self, evidence: impl fmt::Display) -> Missing {
        Missing { name: self.name(), evidence: evidence.to_string() }
    }
}

/// A capability that this machine lacks. Pass it to [`skip`] or [`require!`](crate::require).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a missing capability must be passed to `skip`"]
pub struct Missing {
    pub(crate) name: &'static str,
    pub(crate) evidence: String,
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "needs {}: {}", self.name, self.evidence.trim().replace('\n', "; "))
    }
}

/// Unwraps a `Result<T, Missing>`. On an error, calls [`skip`] and returns from the enclosing function.
#[macro_export]
macro_rules! require {
    ($probe:expr) => {
        match $probe {
            Ok(value) => value,
            Err(missing) => return $crate::skip(&missing),
        }
    };
}

/// Reports that the current test, or a part of it, does not run.
///
/// Writes one line that begins with `SKIPPED` to the standard error of the process, which the test harness does not
/// capture. A test that skips several parts for one reason gets one line.
///
/// # Panics
///
/// If `SAMESTEP_REQUIRE` is `all`, unless the comma-separated list in `SAMESTEP_OPTIONAL` names the capability. Also
/// if either variable has an unknown value.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "the harness names each thread after its test")]
pub fn skip(missing: &Missing) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

    assert!(!is_required(missing.name), "SAMESTEP_REQUIRE=all forbids a skip, and this test {missing}");
    let thread = std::thread::current();
    let caller = std::panic::Location::caller().file();
    let test = thread.name().filter(|name| *name != "main").unwrap_or(caller);
    let line = format!("SKIPPED {test} {missing}\n");
    if PRINTED.lock().unwrap_or_else(PoisonError::into_inner).insert(line.clone()) {
        std::io::stderr().write_all(line.as_bytes()).expect("a skip must be visible");
    }
}

fn is_required(capability: &str) -> bool {
    let optional = variable("SAMESTEP_OPTIONAL");
    let optional: Vec<&str> = optional.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    let known: Vec<&str> = Capability::ALL.iter().map(|it| it.name()).chain([DUAL_STACK]).collect();
    for name in &optional {
        assert!(known.contains(name), "SAMESTEP_OPTIONAL has {name:?}: expected one of {}", known.join(", "));
    }
    match variable("SAMESTEP_REQUIRE").as_str() {
        "" => false,
        "all" => !optional.contains(&capability),
        other => panic!("SAMESTEP_REQUIRE is {other:?}: expected `all`, or an unset variable"),
    }
}
