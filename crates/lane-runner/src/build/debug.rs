//! Builds the lanes without optimization and with debug information, so that a report can name source lines.

use std::env;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::OnceLock;

use crate::build::project::{Project, cargo};
use crate::build::rustflags;
use crate::files::lock_file::workspace_root;
use crate::run::sources::Code;

/// The source code of this program. It looks nothing up until a lane has failed.
#[derive(Debug)]
pub(crate) struct OwnCode {
    here: PathBuf,
    /// Whether the workers run this program. Another program cannot be built again.
    is_worker: bool,
    project: OnceLock<Option<(PathBuf, Project)>>,
    root: OnceLock<PathBuf>,
    built: OnceLock<Option<PathBuf>>,
}

impl OwnCode {
    pub(crate) fn new(here: PathBuf, is_worker: bool) -> Self {
        Self { here, is_worker, project: OnceLock::new(), root: OnceLock::new(), built: OnceLock::new() }
    }

    /// This program and its project.
    fn project(&self) -> Option<&(PathBuf, Project)> {
        let find = || {
            let program = env::current_exe().and_then(|program| program.canonicalize()).ok()?;
            Project::find(&program, &self.here).map(|project| (program, project))
        };
        self.project.get_or_init(find).as_ref()
    }
}

impl Code for OwnCode {
    fn root(&self) -> &Path {
        self.root.get_or_init(|| {
            self.project().map_or_else(|| workspace_root(&self.here), |(_, it)| it.root.clone())
        })
    }

    fn debug_build(&self, announce: &dyn Fn()) -> Option<&Path> {
        let (program, project) = self.project().filter(|_| self.is_worker)?;
        let built = self.built.get_or_init(|| {
            announce();
            build(project, &project.profile(program)).ok().flatten()
        });
        built.as_deref()
    }
}

/// Builds in the lanes' own profile, so that assertions and overflow checks stay as they are.
fn build(project: &Project, profile: &str) -> io::Result<Option<PathBuf>> {
    let mut command = cargo();
    command.current_dir(&project.root).env("CARGO_TARGET_DIR", project.target.join(DIRECTORY));
    // Flags come last on the compiler's command line, so they also override the settings of single packages.
    command.env(rustflags::KEY, rustflags::extend(cargo(), &project.root, FLAGS)?);
    command.args(["build", "--profile", profile]);
    for setting in SETTINGS {
        command.args(["--config", &format!("profile.{profile}.{setting}")]);
    }
    project.build(&mut command, Stdio::inherit())
}

/// Below the target directory. Other flags would replace the user's own build.
const DIRECTORY: &str = "builds/lines";
const FLAGS: &[&str] = &["-Copt-level=0", "-Cdebuginfo=1", "-Cstrip=none"];
const SETTINGS: [&str; 3] = ["opt-level=0", "lto=\"off\"", "split-debuginfo=\"off\""];
