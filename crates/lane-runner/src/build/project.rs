//! Finds the Cargo workspace that this program was built in, and builds the program again.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::Deserialize;

use crate::build::{alias, cannot_run};

/// The source of the running program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Project {
    /// The root of the workspace.
    pub(crate) root: PathBuf,
    /// Cargo's target directory.
    pub(crate) target: PathBuf,
    pub(crate) package: String,
    pub(crate) binary: Binary,
}

/// The program's target within its package.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Binary {
    pub(crate) name: String,
    pub(crate) is_example: bool,
}

impl Project {
    /// Finds the workspace that `program` was built in, from `here` or from the package of the `cargo run` that started
    /// it.
    pub(crate) fn find(program: &Path, here: &Path) -> Option<Self> {
        let named = env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
        let dirs = [Some(here.to_owned()), named].into_iter().flatten();
        let has_manifest = |dir: &PathBuf| dir.ancestors().any(|dir| dir.join("Cargo.toml").is_file());
        dirs.filter(has_manifest).find_map(|dir| Self::read(program, &dir))
    }

    fn read(program: &Path, dir: &Path) -> Option<Self> {
        let mut command = cargo();
        command.args(["metadata", "--no-deps", "--format-version", "1"]).current_dir(dir);
        let output = command.stdin(Stdio::null()).stderr(Stdio::null()).output().ok()?;
        Self::choose(program, serde_json::from_slice(&output.stdout).ok()?)
    }

    /// Finds the package in `metadata` that has the program. The program must be in the target directory, because
    /// another project may have one with the same name.
    fn choose(program: &Path, metadata: Metadata) -> Option<Self> {
        let target = metadata.target_directory;
        let real_target = target.canonicalize().unwrap_or_else(|_| target.clone());
        let name = program.file_stem()?.to_str()?;
        let is_example = program.parent()?.ends_with("examples");
        let kind = if is_example { "example" } else { "bin" };
        let is_it = |target: &Target| target.name == name && target.kind.iter().any(|it| it == kind);
        let has_it = |package: &Package| package.targets.iter().any(is_it);
        let package =
            metadata.packages.into_iter().find(has_it).filter(|_| program.starts_with(real_target))?;
        let binary = Binary { name: name.to_owned(), is_example };
        Some(Self { root: metadata.workspace_root, target, package: package.name, binary })
    }

    /// The arguments that select the program in `cargo build` and `cargo run`.
    pub(crate) fn choice(&self) -> [&str; 4] {
        let kind = if self.binary.is_example { "--example" } else { "--bin" };
        ["--package", &self.package, kind, &self.binary.name]
    }

    /// Builds the program and returns its path. `command` is a `cargo build` with its environment. Returns `None` if
    /// the build fails; the compiler has then written its errors to `errors`.
    pub(crate) fn build(&self, command: &mut Command, errors: Stdio) -> io::Result<Option<PathBuf>> {
        command.args(["--quiet", "--message-format=json-render-diagnostics"]).args(self.choice());
        command.stdin(Stdio::null()).stderr(errors);
        let output = command.output().map_err(|error| cannot_run(command, &error))?;
        if !output.status.success() {
            return Ok(None);
        }
        let said = String::from_utf8_lossy(&output.stdout);
        let built = said.lines().filter_map(|line| serde_json::from_str::<Message>(line).ok());
        let mut programs = built.filter(|message| message.target.name == self.binary.name);
        match programs.find_map(|message| message.executable) {
            Some(program) => Ok(Some(program)),
            None => Err(io::Error::other(format!(
                "cargo built no program called {}: check the names of the package's programs",
                self.binary.name
            ))),
        }
    }

    /// The name of the profile in which `program` was built.
    pub(crate) fn profile(&self, program: &Path) -> String {
        let directory = program.ancestors().nth(if self.binary.is_example { 2 } else { 1 });
        let name = directory.and_then(Path::file_name).unwrap_or_default().to_string_lossy();
        if name == "debug" { "dev".to_owned() } else { name.into_owned() }
    }

    /// The command that builds `program` with the same profile and runs it, as typed in `here`. Uses an alias of the
    /// project if there is one.
    pub(crate) fn command(&self, program: &Path, here: &Path) -> String {
        let is_here = here.starts_with(&self.root);
        if is_here && let Some(alias) = alias::find(here, &self.package, &self.binary.name) {
            return format!("cargo {alias} determinism");
        }
        let profile = match &*self.profile(program) {
            "dev" => String::new(),
            "release" => " --release".to_owned(),
            other => format!(" --profile {other}"),
        };
        let manifest = self.root.join("Cargo.toml");
        let manifest = if is_here {
            String::new()
        } else {
            format!(" --manifest-path {}", shell_word(manifest.as_os_str()))
        };
        format!("cargo run --quiet{profile}{manifest} {} --", self.choice().join(" "))
    }
}

/// The text as one word of a shell command, for a report.
pub(crate) fn shell_word(text: &OsStr) -> String {
    shlex::try_quote(&text.to_string_lossy()).expect("an argument must have no zero byte").into_owned()
}

/// The cargo that started this program, or the first one in the path.
pub(crate) fn cargo() -> Command {
    Command::new(env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo")))
}

/// Output of `cargo metadata`.
#[derive(Debug, Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    target_directory: PathBuf,
    workspace_root: PathBuf,
}

#[derive(Debug, Deserialize)]
struct Package {
    name: String,
    targets: Vec<Target>,
}

#[derive(Debug, Deserialize)]
struct Target {
    name: String,
    #[serde(default)]
    kind: Vec<String>,
}

/// A message of `cargo build` about a target.
#[derive(Debug, Deserialize)]
struct Message {
    target: Target,
    executable: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Binary, Metadata, Project};

    fn choose(program: &str) -> Option<Project> {
        let metadata = r#"{
            "packages": [
                {"name": "bank", "targets": [{"name": "lanes", "kind": ["lib"]}]},
                {"name": "checks", "targets": [{"name": "lanes", "kind": ["bin"]}, {"name": "try", "kind": ["example"]}]}
            ],
            "target_directory": "/no/such/target",
            "workspace_root": "/no/such",
            "version": 1
        }"#;
        Project::choose(Path::new(program), serde_json::from_str::<Metadata>(metadata).unwrap())
    }

    /// Running an old build would reproduce an old bug.
    #[test]
    fn reproduce_command_builds_first() {
        for (program, here, expected) in [
            ("release/lanes", "/no/such/bank", "--release --package checks --bin lanes"),
            ("debug/lanes", "/no/such", "--package checks --bin lanes"),
            ("debug/examples/try", "/no/such", "--package checks --example try"),
            ("x86_64-any/small/lanes", "/no/such", "--profile small --package checks --bin lanes"),
            ("debug/lanes", "/", "--manifest-path /no/such/Cargo.toml --package checks --bin lanes"),
        ] {
            let program = Path::new("/no/such/target").join(program);
            let project = choose(program.to_str().unwrap()).unwrap();
            assert_eq!(
                project.command(&program, Path::new(here)),
                format!("cargo run --quiet {expected} --")
            );
        }
    }

    /// A shell splits the printed command at spaces.
    #[test]
    fn a_path_with_spaces_is_quoted() {
        let project =
            Project { root: "/bob's project".into(), ..choose("/no/such/target/debug/lanes").unwrap() };
        let command = project.command(Path::new("/no/such/target/debug/lanes"), Path::new("/"));
        assert!(command.contains(r#"--manifest-path "/bob's project/Cargo.toml" --package"#), "{command}");
    }

    #[test]
    fn a_program_is_found_in_its_own_workspace_only() {
        let binary = Binary { name: "lanes".into(), is_example: false };
        assert_eq!(choose("/no/such/target/debug/lanes").map(|project| project.binary), Some(binary));
        assert_eq!(choose("/elsewhere/target/debug/lanes"), None);
        assert_eq!(choose("/no/such/target/debug/other"), None);
    }
}
