//! C programs and libraries for tests. A C compiler is a prerequisite of the workspace, so its absence is a failure.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::{Capability, Missing};

/// Compiles `source` to the program `name` in `directory`.
///
/// # Panics
///
/// If it does not compile.
#[track_caller]
pub fn compile(directory: &Path, name: &str, source: &str, flags: &[&str]) -> PathBuf {
    try_compile(directory, name, source, flags).unwrap_or_else(|errors| panic!("{name}.c: {errors}"))
}

/// Compiles `source` to a library for `LD_PRELOAD`.
///
/// # Panics
///
/// If it does not compile.
#[cfg(target_os = "linux")]
#[track_caller]
pub fn compile_preload(directory: &Path, name: &str, source: &str) -> PathBuf {
    compile(directory, name, source, &["-shared", "-fPIC", "-ldl"])
}

/// Compiles a library for `LD_PRELOAD` that kills its process before the call with the number in the variable `DIE_AT`.
/// Only calls that change a file or directory count, from 0.
#[cfg(target_os = "linux")]
pub fn compile_die_at(directory: &Path) -> PathBuf {
    compile_preload(directory, "die_at", include_str!("die_at.c"))
}

/// Checks that the header of the system's LMDB is installed. Writes temporary files to `directory`.
pub fn probe_liblmdb(directory: &Path) -> Result<(), Missing> {
    match try_compile(directory, "probe", "#include <lmdb.h>\n", &["-E"]) {
        Ok(_) => Ok(()),
        Err(_) => Err(Capability::Liblmdb.missing("the C compiler does not find lmdb.h")),
    }
}

fn try_compile(directory: &Path, name: &str, source: &str, flags: &[&str]) -> Result<PathBuf, String> {
    let (input, program) = (directory.join(format!("{name}.c")), directory.join(name));
    fs::write(&input, source).expect("the directory must be writable");
    let output = Command::new("cc").arg("-o").arg(&program).arg(&input).args(flags).output();
    let output = output.expect("the tests need a C compiler named `cc`");
    if output.status.success() {
        Ok(program)
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// A process that holds a lock until this value is dropped.
#[derive(Debug)]
pub struct Holding(Child);

impl Holding {
    /// Starts `command`, and waits until it prints `held`. The process must exit at the end of its input.
    pub fn start(command: &mut Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = [0; 5];
        child.stdout.as_mut().unwrap().read_exact(&mut line).unwrap();
        assert_eq!(&line, b"held\n");
        Self(child)
    }

    /// The id of the process.
    pub fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        self.0.wait().unwrap();
    }
}
