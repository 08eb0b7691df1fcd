//! A project in a temporary directory.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use samestep_test_support::{Capability, Missing};
use tempfile::TempDir;

pub(crate) struct Project(TempDir);

impl Project {
    pub(crate) fn new(compose: &str) -> Result<Self, Missing> {
        samestep_guest::check_support().map_err(|error| Capability::Guest.missing(error))?;
        let project = Self(TempDir::with_prefix("project").unwrap());
        project.write("compose.yaml", compose);
        Ok(project)
    }

    /// Copies a directory of this package.
    pub(crate) fn copy_of(directory: &str) -> Result<Self, Missing> {
        let project = Self::new("")?;
        for entry in fs::read_dir(directory).unwrap().map(Result::unwrap).filter(|it| it.path().is_file()) {
            fs::copy(entry.path(), project.path(entry.file_name())).unwrap();
        }
        Ok(project)
    }

    pub(crate) fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub(crate) fn script(&self, name: &str, text: &str) {
        self.write(name, &format!("#!/bin/sh\nset -e\n{text}\n"));
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o755)).unwrap();
    }

    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_samestep"));
        command.args(shlex::split(arguments).unwrap()).current_dir(&self.0).stdin(Stdio::null());
        command.env("SAMESTEP_CACHE", concat!(env!("CARGO_TARGET_TMPDIR"), "/cache"));
        command
    }

    /// Runs `samestep`, and checks its exit code, its wording, and that its output has `text`. Returns standard output.
    #[track_caller]
    pub(crate) fn expect(&self, arguments: &str, code: i32, text: &str) -> String {
        let output = self.command(arguments).output().unwrap();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        let all = stderr + &stdout;
        assert!(
            output.status.code() == Some(code) && all.contains(text),
            "expected {code} and {text:?}, got {}:\n{all}",
            output.status
        );
        assert!(!all.contains('\x1b'), "{all:?}");
        for wrong in
            [" 1 runs", " 1 seeds", " 1 checks", " 1 attempts", "SIM_", "`Test::", "`Program::", "`Chaos::"]
        {
            assert!(!all.contains(wrong), "{wrong:?} in {all}");
        }
        stdout
    }
}

/// The options of a search for a bug in installed programs. Their builds decide which run fails first, so it has runs to spare.
pub(crate) const UNTIL_FOUND: &str = "--fail-fast --runs 1024 --shrink 0";
