//! A project in which `samestep-check` runs.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::command::Ran;

/// A directory with the subdirectories `project`, and `tmp` and `other` for temporary files.
pub(crate) struct Project(TempDir);

impl Project {
    pub(crate) fn new() -> Self {
        let this = Self(tempfile::tempdir().unwrap());
        for name in ["project", "tmp", "other"] {
            fs::create_dir(this.outside(name)).unwrap();
        }
        this
    }

    /// A project in which `script` has run.
    #[track_caller]
    pub(crate) fn after(script: &str) -> Self {
        let this = Self::new();
        this.shell(script).check(0, &[]);
        this
    }

    /// A Git repository whose one commit has the files that `script` creates.
    #[track_caller]
    pub(crate) fn repository(script: &str) -> Self {
        Self::after(&format!("git init -q .\n{script}\n{COMMIT}"))
    }

    /// A path beside the project.
    pub(crate) fn outside(&self, name: &str) -> PathBuf {
        self.0.path().canonicalize().unwrap().join(name)
    }

    /// A shell in the project, in which `samestep-check` is a command and `$OUTSIDE` the parent of the project.
    #[expect(clippy::disallowed_methods, reason = "the commands need the tools of the machine")]
    pub(crate) fn command(&self, script: &str) -> Command {
        let programs = PathBuf::from(env!("CARGO_BIN_EXE_samestep-check")).with_file_name("");
        let inherited = std::env::var_os("PATH").unwrap();
        let paths = [self.outside("bin"), programs].into_iter().chain(std::env::split_paths(&inherited));
        let mut command = Command::new("sh");
        command.args(["-ec", script]).current_dir(self.outside("project")).stdin(Stdio::null());
        command.env("PATH", std::env::join_paths(paths).unwrap()).env("OUTSIDE", self.outside(""));
        command.env("TMPDIR", self.outside("tmp")).env("SAMESTEP_OTHER_TMPDIR", self.outside("other"));
        for key in ["CARGO_TARGET_DIR", "GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE"] {
            command.env_remove(key);
        }
        command
    }

    /// Runs `script`, and checks that it leaves no temporary file.
    #[track_caller]
    pub(crate) fn shell(&self, script: &str) -> Ran {
        let ran = Ran::from(self.command(script).output().unwrap());
        assert!(self.is_clean(), "temporary files are left of\n{ran}");
        ran
    }

    /// Runs a check of two iterations. `arguments` are in the syntax of the shell.
    #[track_caller]
    pub(crate) fn check(&self, arguments: &str) -> Ran {
        self.shell(&format!("samestep-check --iterations 2 {arguments}"))
    }

    /// Prints the transcript of one run.
    #[track_caller]
    pub(crate) fn show(&self, arguments: &str) -> Ran {
        self.shell(&format!("samestep-check --show 0 {arguments}"))
    }

    /// Whether there are no temporary files.
    pub(crate) fn is_clean(&self) -> bool {
        ["tmp", "other"].iter().all(|name| fs::read_dir(self.outside(name)).unwrap().next().is_none())
    }
}

/// Commits all files.
pub(crate) const COMMIT: &str =
    "git add -A; git -c user.name=a -c user.email=a@example.org -c commit.gpgsign=false commit -qm files";
