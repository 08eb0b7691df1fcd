//! Runs the lanes with a sanitizer, to find data races and invalid memory accesses.
//!
//! First, a small program with a planted bug runs with the sanitizer, which must report it. Otherwise a sanitizer that
//! finds nothing at all would look like success.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use crate::build::project::Project;
use crate::build::{Forwarded, cannot_run, rustflags};
use crate::stdout::print;

/// A kind of bug, and the sanitizer that finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sanitizer {
    /// Two threads access the same memory without synchronization, and at least one writes.
    Thread,
    /// Memory is used after it was freed, or past its end.
    Address,
}

impl Sanitizer {
    /// Checks that the sanitizer finds the planted bug, then builds and runs the lanes.
    pub(crate) fn run(self, project: &Project, forwarded: &Forwarded) -> Result<ExitCode, SanitizerError> {
        let mut toolchains =
            [Channel::Nightly, Channel::Own].into_iter().filter_map(Toolchain::find).peekable();
        toolchains.peek().ok_or(SanitizerError::NoCompiler)?;
        let toolchain = toolchains.find(|toolchain| self == Self::Address || toolchain.has_source());
        let toolchain = toolchain.ok_or(SanitizerError::NoSource)?;
        let dir = project.target.join(format!("sanitizer-{}", self.name()));
        eprintln!("building a test program with a planted bug, and the lanes ({} sanitizer)", self.name());
        let flags = self.flags(&toolchain, &project.root)?;
        let report = self.check_planted(self.cargo(&toolchain, &dir, &flags), &dir)?;
        print(&format!("caught   a planted bug  {report}, as expected\n"));
        let mut command = self.cargo(&toolchain, &dir, &flags);
        command.arg("build").current_dir(&project.root);
        let Some(program) = project.build(&mut command, Stdio::inherit())? else {
            return Ok(ExitCode::from(2));
        };
        let mut lanes = Command::new(program);
        Ok(forwarded.run(self.quiet(&mut lanes), ITERATIONS, TIMEOUT_SECONDS)?)
    }

    /// Runs the planted bug and returns the sanitizer's name for it. Any other report is an error.
    fn check_planted(self, mut command: Command, dir: &Path) -> Result<&'static str, SanitizerError> {
        let (bug, report) = match self {
            Self::Thread => ("race", "ThreadSanitizer: data race"),
            Self::Address => ("use_after_free", "AddressSanitizer: heap-use-after-free"),
        };
        let package = dir.join("planted");
        fs::create_dir_all(package.join("src"))?;
        fs::write(package.join("Cargo.toml"), MANIFEST)?;
        fs::write(package.join("src/bugs.rs"), BUGS)?;
        let main = format!(
            "#![allow(warnings, unsafe_code, missing_docs)]\nmod bugs;\nfn main() {{\n    bugs::{bug}();\n}}\n"
        );
        fs::write(package.join("src/main.rs"), main)?;

        command.args(["run", "--quiet"]).current_dir(&package);
        let output = self.quiet(&mut command).output().map_err(|error| cannot_run(&command, &error))?;
        let text = String::from_utf8_lossy(&output.stderr);
        // The summary line names the source location, so another bug does not count.
        let is_it = |line: &str| {
            line.starts_with("SUMMARY: ") && line.contains(report) && line.contains("src/bugs.rs")
        };
        if text.lines().any(is_it) {
            return Ok(report);
        }
        Err(SanitizerError::NotCaught { flag: self.flag(), text: text.into_owned() })
    }

    /// The project's compiler flags, followed by those of the sanitizer.
    fn flags(self, toolchain: &Toolchain, root: &Path) -> io::Result<String> {
        // The flags do not affect the standard library unless it is built too. The compiler needs a flag to confirm
        // that this is accepted. Reports name source lines, even if the project's profile has no debug info and Cargo
        // would strip it.
        let sanitizer = format!("-Zsanitizer={}", self.name());
        let mut cargo = toolchain.channel.command("cargo");
        cargo.env("CARGO_BUILD_TARGET", &toolchain.host);
        rustflags::extend(
            cargo,
            root,
            &[&sanitizer, "-Cdebuginfo=1", "-Cstrip=none", "-Cunsafe-allow-abi-mismatch=sanitizer"],
        )
    }

    /// A cargo that builds with the sanitizer.
    fn cargo(self, toolchain: &Toolchain, dir: &Path, flags: &str) -> Command {
        let mut command = toolchain.channel.command("cargo");
        if self == Self::Thread {
            // The sanitizer must see how locks and atomics of the standard library order threads. Otherwise it reports
            // every use of them as a race.
            command.arg("-Zbuild-std");
        }
        command.env(rustflags::KEY, flags).env("CARGO_TARGET_DIR", dir);
        command.env("CARGO_BUILD_TARGET", &toolchain.host);
        command
    }

    /// Stops a process at the first finding. Does not look for leaks: the runner leaks memory on purpose, to shuffle
    /// the heap.
    fn quiet(self, command: &mut Command) -> &mut Command {
        // An allocation that is too large returns null, as it does without a sanitizer.
        match self {
            Self::Thread => command.env("TSAN_OPTIONS", "halt_on_error=1:allocator_may_return_null=1"),
            Self::Address => command.env("ASAN_OPTIONS", "detect_leaks=0:allocator_may_return_null=1"),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Thread => "thread",
            Self::Address => "address",
        }
    }

    /// The option that selects this sanitizer.
    pub(crate) fn flag(self) -> &'static str {
        match self {
            Self::Thread => "--race",
            Self::Address => "--asan",
        }
    }
}

/// A compiler that accepts the unstable flags of the sanitizers.
#[derive(Debug)]
struct Toolchain {
    channel: Channel,
    /// The compiler's default target.
    host: String,
    sysroot: PathBuf,
}

#[derive(Clone, Copy, Debug)]
enum Channel {
    /// The nightly toolchain of rustup. Its sanitizers support the most targets.
    Nightly,
    /// The project's own toolchain, even a stable one.
    Own,
}

impl Toolchain {
    fn find(channel: Channel) -> Option<Self> {
        let ask = |arguments: &[&str]| {
            let output = channel.command("rustc").args(arguments).output().ok()?;
            output.status.success().then(|| String::from_utf8(output.stdout).ok())?
        };
        let version = ask(&["-vV"])?;
        let host = version.lines().find_map(|line| line.strip_prefix("host: "))?.to_owned();
        Some(Self { channel, host, sysroot: PathBuf::from(ask(&["--print", "sysroot"])?.trim()) })
    }

    fn has_source(&self) -> bool {
        self.sysroot.join("lib/rustlib/src/rust/library/Cargo.lock").is_file()
    }
}

impl Channel {
    /// Runs a program of this toolchain.
    fn command(self, program: &str) -> Command {
        if matches!(self, Self::Own) {
            let mut command = Command::new(program);
            command.env("RUSTC_BOOTSTRAP", "1");
            return command;
        }
        let mut command = Command::new("rustup");
        command.args(["run", "nightly", program]).env("RUSTUP_AUTO_INSTALL", "0");
        // An outer cargo has set these for its own toolchain.
        for key in ["CARGO", "RUSTC", "RUSTDOC", "RUSTUP_TOOLCHAIN"] {
            command.env_remove(key);
        }
        command
    }
}

/// The reason that lanes did not run under a sanitizer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SanitizerError {
    #[error("a sanitizer needs a new build, but `rustc` cannot be run: put the Rust toolchain into `PATH`")]
    NoCompiler,
    #[error("--race needs the source of the standard library: run `rustup component add rust-src`")]
    NoSource,
    /// The sanitizer missed a planted bug, because the compiler or the machine does not support it.
    #[error(
        "the sanitizer missed a planted bug, so {flag} would miss real bugs too; output of the test program:\n{text}"
    )]
    NotCaught { flag: &'static str, text: String },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The test fixture uses the same bugs.
const BUGS: &str = include_str!("../../tests/fixture/memory/bugs.rs");
const MANIFEST: &str =
    "[package]\nname = \"planted-bug\"\nversion = \"0.1.0\"\nedition = \"2024\"\n\n[workspace]\n";
/// A sanitizer makes a run about ten times slower, and one run is enough to report a bug.
const ITERATIONS: &str = "2";
const TIMEOUT_SECONDS: &str = "1800";
