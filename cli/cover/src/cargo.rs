//! Runs Cargo with the wrapper.

use std::env;
use std::ffi::OsString;
use std::process::{Command, ExitCode, ExitStatus};

use crate::Result;

/// `arguments` are the options, `cargo`, and its arguments.
pub(crate) fn run(mut arguments: &[OsString]) -> Result<ExitCode> {
    if !cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        return Err("only Linux on x86-64 is supported".into());
    }
    let mut packages = Vec::new();
    while let [option, name, rest @ ..] = arguments
        && (option == "-p" || option == "--package")
    {
        let is_name = |name: &&str| name.chars().all(|it| it.is_alphanumeric() || "-_@.+".contains(it));
        packages.push(
            name.to_str().filter(is_name).ok_or(format!("{} is no name of a package", name.display()))?,
        );
        arguments = rest;
    }
    let Some((_, arguments)) = arguments.split_first().filter(|(program, _)| *program == "cargo") else {
        return Err(
            "expected `cargo` after the options, as in `samestep-cover --package NAME cargo test`".into()
        );
    };
    // Cargo ignores the `--config` before a subcommand if one follows it, so ours go beside the user's.
    let own = || arguments.iter().map(|it| it.as_encoded_bytes()).take_while(|it| *it != b"--");
    let is_toolchain = own().next().is_some_and(|first| first.starts_with(b"+"));
    let (before, arguments) =
        arguments.split_at(own().position(|it| it.starts_with(b"--config")).unwrap_or(is_toolchain.into()));
    let (mut cargo, wrapper) = (Command::new("cargo"), env::current_exe()?);
    // Cargo keeps the results of this wrapper apart from ordinary ones, and shares all other dependencies between both.
    cargo.env("RUSTC_WORKSPACE_WRAPPER", &wrapper).env(PACKAGES_VARIABLE, packages.join(",")).args(before);
    for package in &packages {
        // Cargo does not track that wrapper, so a package that it changes needs settings of its own.
        cargo.env("RUSTC_WRAPPER", &wrapper);
        for profile in ["dev", "release"] {
            cargo
                .arg("--config")
                .arg(format!("profile.{profile}.package.{package:?}.codegen-units={CODEGEN_UNITS}"));
        }
    }
    Ok(exit_code(cargo.args(arguments).status().map_err(|error| format!("cannot run cargo: {error}"))?))
}

pub(crate) fn exit_code(status: ExitStatus) -> ExitCode {
    status.code().and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from)
}

/// The selected packages, with commas between them. If it is empty, all members of the workspace are selected.
pub(crate) const PACKAGES_VARIABLE: &str = "SAMESTEP_COVER_PACKAGES";
/// A number that no profile is likely to have.
pub(crate) const CODEGEN_UNITS: &str = "19";
