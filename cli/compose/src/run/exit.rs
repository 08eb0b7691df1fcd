//! Describes the end of a program in one line. The search groups failures by the words of that line.

use std::os::unix::process::ExitStatusExt;
use std::process::Output;
use std::time::Duration;

use samestep_guest::RunError;

use super::LIFETIME_MIN;

pub(super) fn of_error(subject: &str, error: &RunError) -> String {
    match error {
        RunError::Exited { code, errors } => format!("{subject} exited with code {code}{}", reason(errors)),
        RunError::Signal { signal, errors } => {
            format!("{subject} was ended by signal {signal}{}", reason(errors))
        }
        RunError::Killed { grace, .. } => {
            format!("{subject} still ran after its `stop_grace_period` of {grace:?}")
        }
        other => format!("{subject}: {other}"),
    }
}

/// Whether a program could not be run. Shells and `env` report that with the codes 126 and 127, but a fault can cause
/// these codes later.
pub(super) fn is_start_failure(error: &RunError, lifetime: Duration) -> bool {
    match error {
        RunError::Exited { code: 126 | 127, .. } => lifetime < LIFETIME_MIN,
        _ => matches!(error, RunError::Executable { .. } | RunError::Setup { .. }),
    }
}

/// Judges the result of a command.
pub(super) fn of_command(subject: &str, result: Result<Output, RunError>) -> Result<(), String> {
    let Output { status, stdout, stderr } = result.map_err(|error| of_error(subject, &error))?;
    let errors = String::from_utf8_lossy(if stderr.is_empty() { &stdout } else { &stderr }).into_owned();
    let error = match status.code() {
        Some(0) => return Ok(()),
        Some(code) => RunError::Exited { code: code.to_le_bytes()[0], errors },
        None => RunError::Signal { signal: status.signal().unwrap_or(0), errors },
    };
    Err(of_error(subject, &error))
}

/// A colon and the line of the output that most likely names the cause. Stack traces follow it in most languages.
fn reason(output: &str) -> String {
    let lines: Vec<&str> = output.lines().collect();
    let is_message = |line: &&&str| {
        line.starts_with(|letter: char| !letter.is_whitespace())
            && !TRAILERS.iter().any(|it| line.starts_with(it))
    };
    let of_rust = lines.windows(2).rfind(|pair| pair[0].contains(" panicked at ")).map(|pair| pair.join(" "));
    let of_go = lines.iter().rfind(|line| line.starts_with("panic: ") || line.starts_with("fatal error: "));
    let last = lines.iter().rfind(is_message).or_else(|| lines.iter().rfind(|line| line.contains("--help")));
    // PostgreSQL logs its shutdown after the cause.
    let of_postgres = last
        .filter(|line| line.ends_with("database system is shut down"))
        .and_then(|_| lines.iter().rfind(|line| line.contains("FATAL: ") || line.contains("PANIC: ")));
    // A program that rejects an argument often prints its help after the cause.
    let is_usage = |line: &&str| USAGES.iter().any(|it| line.starts_with(it));
    let is_help = |rest: &[&str]| {
        let is_option = |line: &str| line.trim_start().starts_with('-');
        rest.iter().any(|line| is_option(line) || line.contains("--help"))
            && rest.iter().filter(is_message).all(|line| is_option(line) || line.ends_with(':'))
    };
    let usage = lines.iter().rposition(is_usage).filter(|start| is_help(&lines[start + 1..]));
    let of_usage = usage.and_then(|start| lines[..start].iter().rfind(is_message));
    let line = of_rust.or_else(|| of_go.or(of_postgres).or(of_usage).or(last).map(ToString::to_string));
    line.map(|line| ": ".chars().chain(line.chars().take(LETTERS_MAX)).collect()).unwrap_or_default()
}

const TRAILERS: [&str; 7] = [
    "note: ",
    "Node.js v",
    "}",
    "exit status ",
    "For more information, try ",
    "Try '",
    "/usr/bin/env: use -",
];
const USAGES: [&str; 4] = ["Usage:", "usage:", "Usage of ", "Use:"];
const LETTERS_MAX: usize = 500;

#[cfg(test)]
mod tests {
    #[test]
    fn the_reason_is_the_message_and_not_the_stack_trace() {
        let cases = [
            ("retrying\nTraceback:\n  File a.py\nKeyError: 7\n", ": KeyError: 7"),
            ("Error: lost\n    at f (a.js:1) {\n  code: 1\n}\n\nNode.js v20.1.0\n", ": Error: lost"),
            ("panic: lost\n\ngoroutine 1 [running]:\nmain.main()\n\ta.go:1\n", ": panic: lost"),
            (
                "thread 'main' panicked at a.rs:1:1:\nlost\nstack backtrace:\n",
                ": thread 'main' panicked at a.rs:1:1: lost",
            ),
            ("FATAL:  no lock file\nLOG:  database system is shut down\n", ": FATAL:  no lock file"),
            ("psql: FATAL:  starting up\norder 3 is lost\n", ": order 3 is lost"),
            ("d: unknown flag: -x\nUse: d [OPTIONS]\n\nOptions:\n -h  help\n", ": d: unknown flag: -x"),
            ("error: bad -x\n\nUsage: d\n\nFor more information, try '--help'.\n", ": error: bad -x"),
            (
                "ls: invalid option -- 'y'\nTry 'ls --help' for more information.\n",
                ": ls: invalid option -- 'y'",
            ),
            ("d: unknown flag: -x\nUse: d\n -h  help\norder 3 is lost\n", ": order 3 is lost"),
            ("env: no sh\n/usr/bin/env: use -[v]S to pass options in shebang lines\n", ": env: no sh"),
            ("Try 'timeout --help'.\n", ": Try 'timeout --help'."),
            ("starting\nusage: 7 %\norder 3 is lost\n", ": order 3 is lost"),
            ("", ""),
        ];
        for (output, expected) in cases {
            assert_eq!(super::reason(output), expected);
        }
    }
}
