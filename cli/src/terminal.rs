//! Text for people.

use std::io::{self, Write};
use std::path::Path;

/// Prints a result. If the reader has gone, the exit code and the files still have it.
pub(crate) fn print(text: &str) {
    let _closed = writeln!(io::stdout(), "{}", printable(text.trim_end()));
}

/// Prints progress, a warning or an error.
pub(crate) fn note(text: &str) {
    let _closed = writeln!(io::stderr(), "{}", printable(text.trim_end()));
}

/// Escapes the characters that control a terminal, or that XML forbids.
pub(crate) fn printable(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        let is_special =
            matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{fffe}' | '\u{ffff}');
        if is_special || (letter.is_control() && letter != '\n') {
            escaped.extend(letter.escape_default());
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

/// A path as a word of a shell command.
pub(crate) fn word(path: &Path) -> String {
    let text = path.to_string_lossy();
    shlex::try_quote(&text).map_or_else(|_| text.to_string(), Into::into)
}

/// Such as "1 run" or "2 runs".
pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Replaces the libraries' advice for Rust tests with that for a Compose file.
pub(crate) fn reworded(text: &str) -> String {
    ADVICE.iter().fold(text.to_owned(), |text, (for_rust, for_compose)| text.replace(for_rust, for_compose))
}

const ADVICE: &[(&str, &str)] = &[
    (
        "`Test::pick` or `Test::within`, in the test or its workload, adds to its minimum",
        "the test commands are chosen by",
    ),
    ("that the line is complete", "that the files and variables are those of the search"),
    ("raise SIM_SEEDS", "raise --runs or --time"),
    ("`Chaos::for_secs`", "`x-samestep.duration`"),
    ("make the chaos last longer", "raise `x-samestep.duration`, let clients time out and retry"),
    ("`Chaos::datacenter()`", "`faults: datacenter`"),
    ("run more seeds or correct", "raise --runs or --time, or correct"),
    ("call `Test::ext4_disks`", "set `disk: ext4`"),
    (
        "`Container::exec` waits until a program with `Program::container` runs",
        "a command waits until its service runs",
    ),
    ("No member is called", "No service is called"),
    ("`Test::setup`", "a `healthcheck`"),
    ("into the root directory, or use", "into the image or `volumes`, or use"),
    ("`Program::root` needs", "the service needs"),
    ("`Program::grace`", "`stop_grace_period`"),
    (", or raise `Program::compute_limit`", ""),
    (" of a Compose file, or in Rust with `samestep_workloads::Checker`", ""),
    ("the key type `()` or ", ""),
    ("`Program::share`", "`x-samestep.share`"),
    (", or count the work with `mark_progress`", ""),
    (", and test it with `Program::linux_keep_alive`", ""),
    ("; `Program::fail_on_unsupported` makes this a failure", ""),
    ("; `Program::fail_on_panic` makes this a failure", ""),
    (". `Node::fail_on_shutdown_error` makes this a failure", ""),
];
