//! Builds the lanes in several ways and compares all with one lock file: a compiler's choices must not change a
//! transcript.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use crate::build::project::{Project, cargo};
use crate::build::{Forwarded, rustflags};
use crate::run::process::WORD_SEPARATOR;
use crate::stdout::print;

/// A way to build the lanes.
struct Build {
    name: &'static str,
    /// Below the target directory. A build with its own settings needs its own directory.
    dir: &'static str,
    profile: Profile,
    environment: &'static [(&'static str, &'static str)],
    /// Compiler flags in addition to the project's.
    flags: &'static [&'static str],
    /// Another architecture, run in an emulator.
    emulated: Option<Emulated>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Profile {
    Dev,
    Release,
}

/// An architecture that this machine does not have.
struct Emulated {
    target: &'static str,
    /// The program that runs binaries of this architecture.
    emulator: &'static str,
    linker: &'static str,
    /// The directory of that architecture's C library.
    sysroot: &'static str,
    packages: &'static str,
}

/// Runs the lanes of every build. Fails after the last one if the lanes of any build failed. `program` is the running
/// program.
pub(crate) fn run(project: &Project, program: &Path, forwarded: &Forwarded) -> io::Result<ExitCode> {
    let (mut failed, mut skipped, mut codes) = (Vec::new(), Vec::new(), Vec::new());
    for build in BUILDS {
        print(&format!("== {}\n", build.name));
        if let Some(missing) = build.emulated.as_ref().and_then(Emulated::missing) {
            print(&format!("skipped: {missing}\n"));
            skipped.push(build.name);
        } else {
            let code = build.run(project, program, forwarded)?;
            if code != ExitCode::SUCCESS {
                failed.push(build.name);
            }
            codes.push(code);
        }
    }
    let passed = BUILDS.len() - failed.len() - skipped.len();
    print(&format!("builds: {passed} passed, {} failed, {} skipped\n", failed.len(), skipped.len()));
    for name in &failed {
        print(&format!("failed: {name}\n"));
    }
    if !skipped.is_empty() && is_all_required() {
        print(&format!("SAMESTEP_REQUIRE=all is set, but these were skipped: {}\n", skipped.join(", ")));
        return Ok(ExitCode::FAILURE);
    }
    Ok(summarize(&codes))
}

/// The exit code for all builds: 1 if lanes failed in any of them, and otherwise 2 if any could not run.
fn summarize(codes: &[ExitCode]) -> ExitCode {
    let could_not_run = ExitCode::from(2);
    if codes.iter().any(|code| *code != ExitCode::SUCCESS && *code != could_not_run) {
        ExitCode::FAILURE
    } else if codes.contains(&could_not_run) {
        could_not_run
    } else {
        ExitCode::SUCCESS
    }
}

impl Build {
    fn run(&self, project: &Project, native: &Path, forwarded: &Forwarded) -> io::Result<ExitCode> {
        let mut command = cargo();
        command.current_dir(&project.root).env("CARGO_TARGET_DIR", project.target.join(self.dir));
        command.envs(self.environment.iter().copied()).arg("build");
        if !self.flags.is_empty() {
            command.env(rustflags::KEY, rustflags::extend(cargo(), &project.root, self.flags)?);
        }
        if self.profile == Profile::Release {
            command.arg("--release");
        }
        if let Some(Emulated { target, linker, .. }) = &self.emulated {
            let key = format!("CARGO_TARGET_{}_LINKER", target.to_uppercase().replace('-', "_"));
            command.env("CARGO_BUILD_TARGET", target).env(key, linker);
        }
        let Some(program) = project.build(&mut command, Stdio::inherit())? else {
            return Ok(ExitCode::from(2));
        };
        let kept = project.target.join("determinism");
        let mut forwarded = Forwarded { args: self.args(&forwarded.args, &kept), ..forwarded.clone() };
        let Some(emulated) = &self.emulated else {
            return forwarded.run(&mut Command::new(program), ITERATIONS, TIMEOUT_SECONDS);
        };
        // The native program runs the check, with workers of the other architecture.
        let program = program.display().to_string();
        let words = [emulated.emulator, "-L", emulated.sysroot, program.as_str()];
        let worker = words.join(&WORD_SEPARATOR.to_string());
        forwarded.args.extend(["--worker".into(), worker.into()]);
        forwarded.run(&mut emulating(native), ITERATIONS, TIMEOUT_EMULATED_SECONDS)
    }

    /// The arguments for this build. Only the first build blesses; if each did, a difference between two builds would
    /// stay unnoticed. The others add their name to their reports, as in `report-debug.html`. They keep transcripts in
    /// a subdirectory, because the files of all builds have the same names. `kept` is the default directory.
    fn args(&self, args: &[OsString], kept: &Path) -> Vec<OsString> {
        if self.name == BUILDS[0].name {
            return args.to_vec();
        }
        let mut renamed: Vec<OsString> = Vec::new();
        let mut keeps = false;
        for arg in args.iter().filter(|arg| *arg != "--bless") {
            let option = renamed.last().and_then(|last| last.to_str());
            let set = arg.to_str().and_then(|arg| arg.split_once('='));
            let arg: OsString = match (option, set) {
                (Some("--report"), _) => self.report(Path::new(arg)).into(),
                (Some("--keep"), _) => Path::new(arg).join(self.short_name()).into(),
                (_, Some(("--report", path))) => {
                    format!("--report={}", self.report(Path::new(path)).display()).into()
                }
                (_, Some(("--keep", path))) => format!("--keep={path}/{}", self.short_name()).into(),
                _ => arg.clone(),
            };
            keeps |= arg == "--keep" || matches!(set, Some(("--keep", _)));
            renamed.push(arg);
        }
        if !keeps {
            renamed.extend(["--keep".into(), kept.join(self.short_name()).into()]);
        }
        renamed
    }

    fn report(&self, path: &Path) -> PathBuf {
        let part = |part: Option<&OsStr>| part.unwrap_or_default().to_string_lossy().into_owned();
        let build = self.short_name();
        path.with_file_name(format!("{}-{build}.{}", part(path.file_stem()), part(path.extension())))
    }

    /// The name up to its first punctuation mark.
    fn short_name(&self) -> &'static str {
        self.name.split([':', ',']).next().unwrap_or_default()
    }
}

/// The program at `native`, to start workers in an emulator. Emulators lack some system calls, such as those of
/// io_uring, so a lane that needs one may be skipped. The native builds have run it.
fn emulating(native: &Path) -> Command {
    let mut command = Command::new(native);
    command.env_remove(REQUIRE_KEY);
    command
}

impl Emulated {
    /// The missing part, and the command that installs it.
    fn missing(&self) -> Option<String> {
        let Self { target, emulator, linker, sysroot, packages, .. } = self;
        let is_there = in_path(emulator) && in_path(linker) && Path::new(sysroot).is_dir();
        if !is_there {
            return Some(format!("{emulator}, {linker} or {sysroot} is missing: apt-get install {packages}"));
        }
        let output =
            Command::new("rustc").args(["--print", "target-libdir", "--target", target]).output().ok()?;
        let libraries = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        let has_std = fs::read_dir(libraries).is_ok_and(|mut entries| entries.next().is_some());
        (!has_std).then(|| format!("no standard library for {target}: rustup target add {target}"))
    }
}

fn in_path(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_else(|| OsStr::new("").to_owned());
    env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

fn is_all_required() -> bool {
    env::var(REQUIRE_KEY).is_ok_and(|value| value == "all")
}

const BUILDS: &[Build] = &[
    Build {
        name: "release",
        dir: "",
        profile: Profile::Release,
        environment: &[],
        flags: &[],
        emulated: None,
    },
    Build { name: "debug", dir: "", profile: Profile::Dev, environment: &[], flags: &[], emulated: None },
    Build {
        name: "small: one codegen unit, thin LTO, optimised for size",
        dir: "builds/small",
        profile: Profile::Release,
        environment: &[
            ("CARGO_PROFILE_RELEASE_OPT_LEVEL", "s"),
            ("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "1"),
            ("CARGO_PROFILE_RELEASE_LTO", "thin"),
        ],
        flags: &[],
        emulated: None,
    },
    Build {
        name: "native: with all features of this CPU",
        dir: "builds/native",
        profile: Profile::Release,
        environment: &[("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "32")],
        flags: &["-Ctarget-cpu=native"],
        emulated: None,
    },
    Build {
        name: "aarch64, emulated",
        dir: "builds/aarch64",
        profile: Profile::Release,
        environment: &[],
        flags: &[],
        emulated: Some(Emulated {
            target: "aarch64-unknown-linux-gnu",
            emulator: "qemu-aarch64",
            linker: "aarch64-linux-gnu-gcc",
            sysroot: "/usr/aarch64-linux-gnu",
            packages: "qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross",
        }),
    },
];

/// With the value `all`, a lane or build that is skipped counts as failed.
const REQUIRE_KEY: &str = "SAMESTEP_REQUIRE";
/// Few iterations: the builds differ, not the runs.
const ITERATIONS: &str = "4";
const TIMEOUT_SECONDS: &str = "60";
const TIMEOUT_EMULATED_SECONDS: &str = "600";

#[cfg(test)]
mod tests {
    use std::ffi::{OsStr, OsString};
    use std::path::Path;
    use std::process::ExitCode;

    use super::{BUILDS, Emulated, Profile, emulating, summarize};

    const EMULATED: Emulated = Emulated {
        target: "x86_64-unknown-none",
        emulator: "sh",
        linker: "sh",
        sysroot: "/",
        packages: "one two",
    };

    #[test]
    fn missing_tools_are_named_with_install_advice() {
        let missing = |emulated: Emulated| emulated.missing().unwrap_or_default();
        let no_emulator = missing(Emulated { emulator: "no-such-emulator", ..EMULATED });
        assert_eq!(no_emulator, "no-such-emulator, sh or / is missing: apt-get install one two");
        let no_sysroot = missing(Emulated { sysroot: "/no/such/dir", ..EMULATED });
        assert!(no_sysroot.starts_with("sh, sh or /no/such/dir is missing"), "{no_sysroot}");
        let no_std = missing(Emulated { target: "wasm32-unknown-none-such", ..EMULATED });
        assert!(
            no_std.starts_with("no standard library for wasm32-unknown-none-such: rustup target add"),
            "{no_std}"
        );
    }

    /// With `SAMESTEP_REQUIRE=all`, each lane that needs io_uring would fail.
    #[test]
    fn lanes_in_an_emulator_may_be_skipped() {
        let command = emulating(Path::new("lanes"));
        assert!(command.get_envs().any(|set| set == (OsStr::new("SAMESTEP_REQUIRE"), None)));
    }

    #[test]
    fn one_build_blesses_and_each_has_its_own_files() {
        let args = |build: usize, line: &str| {
            let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            BUILDS[build].args(&args, Path::new("kept")).join(OsStr::new(" ")).into_string().unwrap()
        };
        let line = "determinism --bless --report out/r.html --lane a/b --report=r.json";
        assert_eq!(args(0, line), line);
        assert_eq!(
            args(1, line),
            "determinism --report out/r-debug.html --lane a/b --report=r-debug.json --keep kept/debug"
        );
        assert_eq!(
            args(4, line),
            "determinism --report out/r-aarch64.html --lane a/b --report=r-aarch64.json --keep kept/aarch64"
        );
        assert_eq!(args(1, "--keep out --lane=a/b"), "--keep out/debug --lane=a/b");
        assert_eq!(args(2, "--keep=out"), "--keep=out/small");
    }

    /// A corrupt lock file is not a failed lane.
    #[test]
    fn the_exit_code_is_that_of_a_check() {
        let (passed, failed, could_not_run) = (ExitCode::SUCCESS, ExitCode::FAILURE, ExitCode::from(2));
        for (codes, expected) in [
            ([passed, passed], passed),
            ([could_not_run, passed], could_not_run),
            ([could_not_run, failed], failed),
            ([ExitCode::from(101), passed], failed),
        ] {
            assert_eq!(summarize(&codes), expected, "{codes:?}");
        }
    }

    /// Two builds that differ in settings only would overwrite each other in one directory.
    #[test]
    fn builds_with_settings_have_dirs_of_their_own() {
        let target = |build: &super::Build| (Path::new(build.dir), build.profile == Profile::Dev);
        for (at, build) in BUILDS.iter().enumerate() {
            assert!(BUILDS[..at].iter().all(|other| target(other) != target(build)), "{}", build.name);
            assert!(build.environment.is_empty() || !build.dir.is_empty(), "{}", build.name);
        }
    }
}
