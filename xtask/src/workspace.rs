//! Finds the workspace, and runs programs in it.

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The root of the workspace that this program was built in.
pub(crate) fn root() -> PathBuf {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    dir.parent().expect("xtask is a directory in the root of its workspace").to_owned()
}

/// The cargo that started this program, or the first one in the path.
pub(crate) fn cargo() -> Command {
    #[expect(clippy::disallowed_methods, reason = "cargo passes its path to child processes")]
    let cargo = std::env::var_os("CARGO");
    let mut command = Command::new(cargo.unwrap_or_else(|| OsString::from("cargo")));
    remove_cargo_variables(&mut command);
    command
}

/// Removes the variables that `cargo xtask` has set. The build script of ring watches them, and would run again after each
/// other use of Cargo.
pub(crate) fn remove_cargo_variables(command: &mut Command) {
    for (key, _) in std::env::vars_os() {
        if key == "CARGO"
            || ["CARGO_MANIFEST_", "CARGO_PKG_"].iter().any(|start| key.to_string_lossy().starts_with(start))
        {
            command.env_remove(key);
        }
    }
}

/// Prints a line to stdout. If the reader has gone, as with `| head`, the line is lost, and the task goes on.
pub(crate) fn print_line(line: impl Display) -> io::Result<()> {
    match writeln!(io::stdout(), "{line}") {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}
