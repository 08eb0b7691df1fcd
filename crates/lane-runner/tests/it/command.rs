//! Runs the fixture program in its own directory.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use tempfile::TempDir;

/// A directory for runs of the fixture. An empty `Cargo.lock` marks it as a workspace.
pub(crate) struct Workspace {
    dir: TempDir,
}

/// The result of a run of the fixture.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Workspace {
    pub(crate) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("Cargo.lock"), "").unwrap();
        Self { dir }
    }

    /// Runs the fixture with `line`, split at spaces, as its arguments.
    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> Ran {
        self.run_with(line, &[])
    }

    /// Runs the fixture with further environment variables.
    #[track_caller]
    pub(crate) fn run_with(&self, line: &str, environment: &[(&str, &str)]) -> Ran {
        self.run_all(line.split_whitespace(), environment)
    }

    /// Runs the fixture with arguments that may contain spaces.
    #[track_caller]
    pub(crate) fn run_words(&self, words: &[&str]) -> Ran {
        self.run_all(words.iter().copied(), &[])
    }

    #[track_caller]
    fn run_all<'a>(&self, words: impl Iterator<Item = &'a str>, environment: &[(&str, &str)]) -> Ran {
        let program = fixture();
        let output = Command::new(&program)
            .args(words)
            .env_remove("SAMESTEP_REQUIRE")
            .env_remove("CARGO_TARGET_DIR")
            // With this variable, a failed lane would find our workspace, and build it with debug information.
            .env_remove("CARGO_MANIFEST_DIR")
            .env("PATH", path_without_simulator())
            .env("SAMESTEP_COMMAND", "lanes")
            .envs(environment.iter().copied())
            .current_dir(self.path())
            .output()
            .unwrap_or_else(|error| {
                panic!(
                    "{}: {error}: a plain `cargo test` builds it, --all-targets and --test do not",
                    program.display()
                )
            });
        Ran::from(output)
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn lock(&self) -> String {
        fs::read_to_string(self.path().join("determinism.lock")).unwrap()
    }
}

impl From<Output> for Ran {
    fn from(output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).expect("it prints text");
        Self { code: output.status.code(), stdout: text(output.stdout), stderr: text(output.stderr) }
    }
}

impl Ran {
    /// Checks that the program could not run as requested, and that its error contains `text`.
    #[track_caller]
    pub(crate) fn check_refused(&self, text: &str) {
        assert!(self.code == Some(2) && self.stderr.contains(text), "{text:?} is not the error of\n{self}");
    }

    /// Checks the exit code, and that standard output contains each of these texts.
    #[track_caller]
    pub(crate) fn check(&self, code: i32, texts: &[&str]) {
        assert_eq!(self.code, Some(code), "{self}");
        for text in texts {
            assert!(self.stdout.contains(text), "{text:?} is not in\n{self}");
        }
    }
}

impl std::fmt::Display for Ran {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "exit code {:?}\n-- stdout\n{}\n-- stderr\n{}", self.code, self.stdout, self.stderr)
    }
}

/// An installed `samestep` or `samestep-check` would change the diagnoses.
#[expect(clippy::disallowed_methods, reason = "the lanes need the tools of the machine")]
fn path_without_simulator() -> OsString {
    let inherited = std::env::var_os("PATH").unwrap();
    let paths = std::env::split_paths(&inherited).filter(|directory| {
        !["samestep", "samestep-check"].iter().any(|name| directory.join(name).is_file())
    });
    std::env::join_paths(paths).unwrap()
}

/// No variable names the path of an example, but it has the profile of the tests.
pub(crate) fn fixture() -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let profile =
        test.ancestors().find(|it| it.join(".cargo-lock").exists()).expect("cargo builds the tests");
    profile.join("examples/lane-runner-fixture")
}
