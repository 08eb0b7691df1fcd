//! The wrapper of rustc. It adds the probes to a crate, and passes the list of sources on to the crate's dependents.

#![expect(clippy::disallowed_methods, reason = "Cargo describes a crate through variables")]

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs};

use crate::cargo::{CODEGEN_UNITS, exit_code};
use crate::source::{Crate, Sources};
use crate::{Result, binary};

/// The arguments of rustc, in the form in which Cargo passes them.
struct Arguments(Vec<String>);

/// `command` is rustc with its arguments. If the wrapper is set twice, its own path comes first for a member of the workspace.
pub(crate) fn run(command: &[OsString], packages: &str) -> Result<ExitCode> {
    let is_twice = Path::new(&command[0]) == env::current_exe()?;
    let [program, given @ ..] = &command[is_twice.into()..] else { return Err("expected rustc".into()) };
    let mut rustc = Command::new(program);
    rustc.args(given);
    let arguments = Arguments::new(given)?;
    let (Some(stem), true) = (arguments.stem(), arguments.makes_code()) else {
        return Ok(exit_code(rustc.status()?));
    };
    let package = [env::var("CARGO_PKG_NAME")?, env::var("CARGO_PKG_VERSION")?].join("@");
    let is_selected = |package: &str| {
        let is_named = |name| package == name || package.split('@').next() == Some(name);
        packages.is_empty() || packages.split(',').any(is_named)
    };
    // A member has probes even if it is not selected, because it instantiates the generic code of those that are.
    let has_probes = is_twice || is_selected(&package);
    if has_probes
        && !is_twice
        && !packages.is_empty()
        && arguments.option("codegen-units") != Some(CODEGEN_UNITS)
    {
        // Cargo would take the result for an ordinary build.
        return Err(format!(
            "`--package` has not reached the build of {package}: use `cargo test` or `cargo build`"
        )
        .into());
    }
    let mut crates = arguments.crates_of_dependencies();
    if has_probes {
        // Cargo sets that variable only for integration tests and benchmarks.
        let is_test = env::var_os("CARGO_TARGET_TMPDIR").is_some();
        crates.insert(Crate {
            package,
            directory: env::current_dir()?,
            dep_info: suffixed(&stem, ".d"),
            is_test,
        });
    }
    // Cargo starts the dependents before rustc ends.
    fs::write(list_of(&stem), serde_json::to_vec(&crates)?)?;
    let is_executable = has_probes && arguments.makes_executable();
    if has_probes {
        add_probes(&mut rustc, &arguments, &stem, is_executable)?;
    }
    let status = rustc.status()?;
    if status.success() && is_executable {
        let workspace = env::current_dir()?;
        let sources = Sources::read(crates.iter().filter(|it| is_selected(&it.package)), &workspace)?;
        binary::connect_probes(&stem, Some(sources), &workspace)
            .map_err(|error| format!("cannot instrument {}: {error}", stem.display()))?;
    }
    Ok(exit_code(status))
}

fn add_probes(rustc: &mut Command, arguments: &Arguments, stem: &Path, is_executable: bool) -> Result<()> {
    // The optimizer merges branches, so a line that never ran could count.
    rustc.args(["-Copt-level=0", "-Cstrip=none", "-Csplit-debuginfo=off", "-Cdebuginfo=line-tables-only"]);
    if arguments.option("opt-level").is_some_and(|level| level != "0")
        && arguments.option("debug-assertions").is_none()
    {
        rustc.arg("-Cdebug-assertions=off");
    }
    rustc.args(["-Cpasses=sancov-module", &format!("-Cllvm-args={SANITIZER_COVERAGE}")]);
    let (source, object) = (suffixed(stem, ".cover.s"), suffixed(stem, ".cover.o"));
    fs::write(&source, binary::runtime_source(is_executable))?;
    run_tool(Command::new("cc").arg("-c").arg(&source).arg("-o").arg(&object))?;
    if is_executable {
        let mut link = OsString::from("-Clink-arg=");
        link.push(&object);
        rustc.arg(link).arg("-Clink-arg=-Wl,--wrap=_Unwind_RaiseException");
    } else {
        // A library contains the probe, so that doctests and build scripts can link it without the wrapper.
        let archive = suffixed(stem, ".cover.a");
        run_tool(Command::new("ar").arg("crs").arg(&archive).arg(&object))?;
        let (directory, name) = archive.parent().zip(archive.file_name()).ok_or("the output has no name")?;
        rustc.arg("-L").arg(directory).arg(format!("-lstatic:+verbatim={}", name.display()));
    }
    Ok(())
}

fn run_tool(command: &mut Command) -> Result<()> {
    let name = command.get_program().display().to_string();
    let output = command
        .output()
        .map_err(|error| format!("cannot run `{name}`: {error}; install gcc and binutils"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("`{name}` has failed: {}", String::from_utf8_lossy(&output.stderr)).into())
}

impl Arguments {
    /// Cargo passes very many arguments in a file, as `@FILE`.
    fn new(given: &[OsString]) -> Result<Self> {
        let mut all = Vec::new();
        for argument in given.iter().map(|it| it.to_string_lossy()) {
            match argument.strip_prefix('@') {
                Some(path) => all.extend(fs::read_to_string(path)?.lines().map(str::to_owned)),
                None => all.push(argument.into_owned()),
            }
        }
        Ok(Self(all))
    }

    fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().enumerate().filter_map(move |(index, argument)| match argument.strip_prefix(name)? {
            "" => self.0.get(index + 1).map(String::as_str),
            rest if name.starts_with("--") => rest.strip_prefix('='),
            rest => Some(rest),
        })
    }

    /// The value of a codegen option.
    fn option(&self, name: &str) -> Option<&str> {
        let value = |option| match str::strip_prefix(option, name)? {
            "" => Some(""),
            rest => rest.strip_prefix('='),
        };
        self.values("-C").filter_map(value).last()
    }

    /// The path of the output, without a prefix and an extension.
    fn stem(&self) -> Option<PathBuf> {
        let name = [self.values("--crate-name").next()?, self.option("extra-filename").unwrap_or_default()];
        Some(Path::new(self.values("--out-dir").next()?).join(name.concat()))
    }

    /// Whether the result is code that a program under test may have.
    fn makes_code(&self) -> bool {
        self.values("--emit").any(|kinds| kinds.split(',').any(|kind| kind == "link"))
            && !self.values("--crate-type").any(|kind| kind == "proc-macro")
            && !self.values("--crate-name").any(|name| name.starts_with("build_script_"))
            && self
                .values("--target")
                .all(|target| target.starts_with("x86_64-") && target.contains("-linux-"))
    }

    /// A test has no type of crate.
    fn makes_executable(&self) -> bool {
        self.values("--crate-type").all(|kind| kind == "bin")
    }

    fn crates_of_dependencies(&self) -> BTreeSet<Crate> {
        let list = |dependency: &str| {
            let library = Path::new(dependency.split_once('=')?.1);
            let stem = library.with_file_name(library.file_stem()?.to_str()?.strip_prefix("lib")?);
            serde_json::from_slice::<Vec<Crate>>(&fs::read(list_of(&stem)).ok()?).ok()
        };
        self.values("--extern").filter_map(list).flatten().collect()
    }
}

/// The file that lists a crate, if it has probes, and all its dependencies that have them.
fn list_of(stem: &Path) -> PathBuf {
    suffixed(stem, ".cover.json")
}

fn suffixed(stem: &Path, suffix: &str) -> PathBuf {
    let mut path = stem.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

/// Each block and each critical edge gets a probe, even if its count would follow from others.
const SANITIZER_COVERAGE: &str =
    "-sanitizer-coverage-level=3 -sanitizer-coverage-trace-pc -sanitizer-coverage-prune-blocks=0";
