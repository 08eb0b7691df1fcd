//! Builds the tests of `cargo test` and `go test` on this machine.
//!
//! Both tools can run their test binaries through another program. That program is this one, which only records how each
//! binary would run.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{self, Command, Stdio};
use std::time::Duration;
use std::{env, fs};

use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::{cargo, go};
use crate::Result;
use crate::subject::Subject;
use crate::terminal::note;

/// The programs that a command runs.
pub(super) struct Build {
    pub(super) programs: Vec<Program>,
    /// The tests of the command that are in no program.
    pub(super) untried: Option<&'static str>,
    /// Has the copies of the programs. Only the user can read it.
    _scratch: Option<TempDir>,
}

/// A command, or one of the test binaries that it builds.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Program {
    /// The file name, without a hash.
    pub(super) name: String,
    /// Identifies a test binary in later builds. Empty for a command that builds nothing.
    pub(super) id: String,
    /// The id that release 0.1.2 would give it: a directory, a name, and a number that depends on Cargo's hashes.
    pub(super) former_id: String,
    /// Not empty.
    pub(super) words: Vec<String>,
    pub(super) directory: PathBuf,
    /// The environment variables that the build tool has set.
    pub(super) variables: BTreeMap<String, String>,
    /// Further paths that the test may read.
    pub(super) shares: Vec<PathBuf>,
    /// The file that has the program, if the build tool has removed the original.
    pub(super) copy: Option<PathBuf>,
}

impl Build {
    pub(super) fn of(subject: &Subject, timeout: Duration) -> Result<Self> {
        let mut words =
            shlex::split(&subject.command).filter(|it| !it.is_empty()).ok_or("the command is empty")?;
        let tool = file_name(&words[0]).to_owned();
        if !BUILDERS.contains(&tool.as_str()) {
            let program =
                Program { name: tool, words, directory: subject.directory.clone(), ..Program::default() };
            return Ok(Self { programs: vec![program], untried: None, _scratch: None });
        }
        let after =
            1 + words.iter().position(|it| it == "test" || it == "t").ok_or_else(|| refusal(&tool))?;
        // The path of this program can have spaces, at which both tools would split it.
        let runner = format!("/proc/{}/exe record-test --", process::id());
        let own: Vec<&str> =
            words.iter().take_while(|it| *it != "--").filter_map(|it| it.split('=').next()).collect();
        if own.contains(&"--doc") {
            return Err("doctests cannot be searched: move the example into a test".into());
        }
        let has_doctests =
            tool == "cargo" && !own.iter().any(|word| CARGO_TARGETS.split(' ').any(|it| it == *word));
        let mut command = Command::new(&words[0]);
        command.current_dir(&subject.directory).env("PATH", &subject.searched);
        let added = if tool == "go" {
            // Go prints its goroutines at its own timeout.
            let timeout = format!("-timeout={}ms", timeout.as_millis() / 10 * 9);
            [vec![format!("-exec={runner}"), timeout], go::linker_flags(&words[0], subject)].concat()
        } else {
            cargo::remove_message_format(&mut words);
            has_doctests
                .then_some("--tests")
                .into_iter()
                .chain([cargo::MESSAGE_FORMAT])
                .map(str::to_owned)
                .collect()
        };
        // Go accepts `-C` only as its first flag.
        let after = after
            + match words.get(after) {
                Some(flag) if flag == "-C" && words.len() > after + 1 => 2,
                flag => flag.is_some_and(|it| it.starts_with("-C=")).into(),
            };
        words.splice(after..after, added);
        note(&format!("building the tests with {tool} on this machine"));
        let scratch = tempfile::Builder::new()
            .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700))
            .tempdir()?;
        command.args(&words[1..]).stdin(Stdio::null()).stderr(Stdio::inherit());
        command.env(SCRATCH, scratch.path()).envs(RUNNERS.map(|name| (name, &runner)));
        let output = command.output().map_err(|error| format!("cannot start {tool}: {error}"))?;
        let printed = String::from_utf8_lossy(&output.stdout);
        if !output.status.success() {
            printed.lines().filter(|line| tool == "go" || !line.starts_with('{')).for_each(note);
            return Err(format!(
                "`{}` cannot build the tests: fix the errors above",
                subject.shown_command()
            )
            .into());
        }
        let programs = recorded(scratch.path(), &subject.directory, &cargo::targets(&printed))?;
        Ok(Self { programs, untried: has_doctests.then_some("doctests"), _scratch: Some(scratch) })
    }

    /// The programs that can have had this id. A former id fits all binaries of one name in one directory.
    pub(super) fn fitting(&self, id: &str) -> Vec<&Program> {
        fn stem(id: &str) -> Option<&str> {
            id.rsplit_once('#').map(|(stem, _)| stem)
        }
        let fits = |it: &&Program| it.id == id || (stem(id).is_some() && stem(id) == stem(&it.former_id));
        self.programs.iter().filter(fits).collect()
    }
}

impl Program {
    /// Whether Go has built it. Its output then has a line for each test that runs.
    pub(super) const fn is_of_go(&self) -> bool {
        self.copy.is_some()
    }

    /// Whether the program only lists its tests.
    pub(super) fn only_lists(&self) -> bool {
        !self.id.is_empty()
            && self.words.iter().any(|word| word == "--list" || word.starts_with("-test.list"))
    }

    /// `files` are the executables of a run. A script can start a build tool, whose cache may even answer for the tests.
    pub(super) fn refuse_builders(&self, files: &BTreeSet<String>) -> Result<()> {
        let tool =
            files.iter().map(|it| file_name(it)).find(|it| BUILDERS.contains(it) && self.id.is_empty());
        tool.map_or(Ok(()), |tool| Err(refusal(tool).into()))
    }
}

/// Records the test binary that a build tool wants to run. Returns the exit code.
pub(crate) fn record_test(words: &[String]) -> Result<u8> {
    let scratch = PathBuf::from(env::var_os(SCRATCH).ok_or("only `samestep flaky` uses this subcommand")?);
    let own = tempfile::tempdir_in(scratch)?.keep();
    let (name, directory) = (file_name(&words[0]), env::current_dir()?);
    let variables =
        env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let mut program = Program { words: words.to_vec(), variables: variables.collect(), ..Program::default() };
    let binary = directory.join(&words[0]);
    let top = if let Some(package) = name.strip_suffix(".test") {
        // Go builds in a temporary directory, whose name would differ in a replay.
        fs::copy(&binary, program.copy.insert(own.join(name)))?;
        program.words[0] = format!("/samestep/{name}");
        program.words.retain(|word| !go::names_output(word) && !word.starts_with("-test.v="));
        // Otherwise the output does not show a skipped test.
        program.words.insert(1, "-test.v=true".to_owned());
        package.clone_into(&mut program.name);
        directory.ancestors().find(|it| it.join("go.mod").exists())
    } else {
        name.rsplit_once('-').map_or(name, |(stem, _)| stem).clone_into(&mut program.name);
        // The target directory also has the executables of the package, and its temporary files.
        let profile = binary.ancestors().find(|it| it.join(".cargo-lock").exists());
        program.shares.extend(profile.map_or(binary.parent(), Path::parent).map(Path::to_owned));
        directory.ancestors().find(|it| it.join("Cargo.lock").exists())
    };
    program.shares.push(top.unwrap_or(&directory).to_owned());
    fs::write(own.join(PROGRAM_FILE), serde_json::to_vec(&Program { directory, ..program })?)?;
    Ok(0)
}

/// The programs in an order that does not depend on the build. `targets` is from [`cargo::targets`].
fn recorded(scratch: &Path, top: &Path, targets: &BTreeMap<String, String>) -> Result<Vec<Program>> {
    let read = |entry: std::io::Result<fs::DirEntry>| -> Result<Program> {
        Ok(serde_json::from_slice(&fs::read(entry?.path().join(PROGRAM_FILE))?)?)
    };
    let mut programs: Vec<Program> = fs::read_dir(scratch)?.map(read).collect::<Result<_>>()?;
    programs.sort_by_key(|it| (it.directory.clone(), it.words.clone()));
    let mut counts = BTreeMap::<PathBuf, usize>::new();
    for program in &mut programs {
        let target = program.variables.get("CARGO_PKG_NAME").zip(targets.get(file_name(&program.words[0])));
        let id = target.map(|(package, target)| format!("{package}/{target}"));
        let is_ours = |name: &str| {
            name == SCRATCH || RUNNERS.contains(&name) || ["_", "SHLVL", "OLDPWD"].contains(&name)
        };
        // A replay has the recorded PATH, and can begin in another directory.
        program.variables.retain(|name, value| {
            name == "PATH" || (!is_ours(name) && env::var(name).ok().as_ref() != Some(value))
        });
        program.variables.insert("PWD".to_owned(), program.directory.display().to_string());
        // The library and the executable of a package can have one name.
        let path = program.directory.strip_prefix(top).unwrap_or(&program.directory).join(&program.name);
        program.former_id = format!(
            "{}#{}",
            path.display(),
            counts.entry(path.clone()).and_modify(|it| *it += 1).or_insert(1)
        );
        program.id = id.unwrap_or_else(|| program.former_id.clone());
    }
    programs.sort_by_key(|it| (it.directory.clone(), it.name.clone(), it.id.clone()));
    Ok(programs)
}

fn refusal(tool: &str) -> String {
    format!(
        "this command would simulate {tool} itself, and not only the tests: begin the command with `{tool} test`, or build the \
         test first and name its binary. Set any variables before `samestep`"
    )
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

const BUILDERS: [&str; 2] = ["cargo", "go"];
const RUNNERS: [&str; 2] =
    ["CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_RUNNER", "CARGO_TARGET_X86_64_UNKNOWN_LINUX_MUSL_RUNNER"];
/// The options with which Cargo runs no doctests.
const CARGO_TARGETS: &str =
    "--lib --bin --bins --test --tests --example --examples --bench --benches --all-targets";
/// The variable with the directory for the records.
const SCRATCH: &str = "__SAMESTEP_TESTS";
const PROGRAM_FILE: &str = "program.json";
