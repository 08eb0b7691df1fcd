//! `samestep replay --gdb`.
//!
//! The command replaces itself with gdb, which starts it again as its remote target. gdb gives that process a session
//! of its own, so Ctrl-C reaches only gdb.

use std::fs::File;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, io};

use samestep_compose::Project;

use super::evidence::{conclusion, first_run};
use crate::Result;
use crate::terminal::{note, printable, word};

/// Returns only an error. gdb gets `arguments` after the commands that connect it.
pub(crate) fn start(project: Project, service: &str, arguments: &[String]) -> Result<u8> {
    let (name, images) = project.container(service)?;
    let own = env::args_os().skip(1).take_while(|argument| argument != "--");
    let words: Vec<String> =
        [env::current_exe()?.into()].into_iter().chain(own).map(|it| word(Path::new(&it))).collect();
    let mut gdb = Command::new("gdb");
    gdb.arg("-quiet");
    for setting in SETTINGS {
        gdb.args(["-ex", setting]);
    }
    if !images.is_empty() {
        let own: Vec<String> =
            images.iter().map(|image| format!("{}/usr/lib/debug", image.display())).collect();
        gdb.args(["-ex", &format!("set debug-file-directory {}:/usr/lib/debug", own.join(":"))]);
    }
    let connect = format!("target remote | exec {} --serve-gdb", words.join(" "));
    gdb.args(["-ex", &connect, "-ex", "sharedlibrary", "-ex", "frame"]).args(arguments);
    note(&format!(
        "note: gdb sees the programs of {name} as libraries, and warns that it has no executable. `monitor where` prints \
         the time of a stop"
    ));
    // It has temporary files.
    drop(project);
    let error = gdb.exec();
    Err(format!("cannot start gdb: {error}; install it, or add its directory to PATH").into())
}

/// Speaks gdb's remote protocol on standard input and output.
pub(crate) fn serve(project: &Project, line: &str, service: &str, at: Option<Duration>) -> Result<u8> {
    let [input, output] =
        [io::stdin().as_fd().try_clone_to_owned()?, io::stdout().as_fd().try_clone_to_owned()?];
    let replay = first_run(project, line, at)?;
    replay.debug(service, at.unwrap_or_default(), [input, output].map(File::from), |end| {
        let (text, code) = conclusion(&replay, end);
        (printable(&text), code)
    })?;
    Ok(0)
}

const SETTINGS: [&str; 6] = [
    // The first reply comes only after the run has reached its time.
    "set remotetimeout 1000000",
    // The target names files of this machine.
    "set sysroot /",
    // A later process may load the code.
    "set breakpoint pending on",
    "set can-use-hw-watchpoints 0",
    // These two refuse a change with a clear message.
    "set may-write-registers off",
    "set may-call-functions off",
];
