//! Runs a C compiler with probes.

use std::env;
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};

use crate::cargo::exit_code;
use crate::{Result, binary};

/// `command` is the compiler with its arguments.
pub(crate) fn run(command: &[OsString]) -> Result<ExitCode> {
    let mut cc = Command::new(&command[0]);
    // The optimizer merges branches, so a line that never ran could count.
    cc.args(&command[1..]).args(["-O0", "-g", "-fsanitize-coverage=trace-pc"]);
    if command[0] == "clang" {
        cc.arg("-fsanitize-coverage=no-prune");
    }
    let value =
        |option: &str| Some(&command[1 + command[..command.len() - 1].iter().rposition(|it| it == option)?]);
    let is_given = |options: &[&str]| command.iter().any(|it| options.iter().any(|option| it == option));
    if is_given(&[
        "-c",
        "-S",
        "-E",
        "-M",
        "-MM",
        "-shared",
        "--version",
        "-v",
        "-dumpversion",
        "-dumpmachine",
    ]) {
        return Ok(exit_code(cc.status()?));
    }
    let output = Path::new(value("-o").map_or("a.out".as_ref(), OsString::as_os_str));
    let runtime = output.with_added_extension("cover.s");
    fs::write(&runtime, binary::runtime_source(true))?;
    let status = cc.args(["-x", "assembler"]).arg(&runtime).status();
    fs::remove_file(&runtime)?;
    let status = status?;
    if status.success() {
        binary::connect_probes(output, None, &env::current_dir()?)
            .map_err(|error| format!("cannot instrument {}: {error}", output.display()))?;
    }
    Ok(exit_code(status))
}
