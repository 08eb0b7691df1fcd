//! Finds the last message in one stream of a program.
//!
//! The narration of an exit quotes this line, and is an event of the run. So a change here changes the hashes of saved
//! runs. New rules belong in [`super::closing`].

/// The line of the output that most likely names the cause. Stack traces follow it in most languages.
pub(super) fn error_line(output: &str) -> Option<String> {
    let lines: Vec<&str> = output.lines().collect();
    let is_message = |line: &&&str| {
        line.starts_with(|letter: char| !letter.is_whitespace())
            && !TRAILERS.iter().any(|it| line.starts_with(it))
            && !is_supplement(line)
            && !line.strip_prefix("Ran ").is_some_and(|rest| rest.starts_with(char::is_numeric))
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
    // A program often logs a few steps of its shutdown after the cause.
    let mut recent = lines.iter().rev().filter(is_message).take(SHUTDOWN_LINES_MAX + 1);
    let of_log = recent.find(|line| !is_mild(line)).filter(|line| level(line).is_some());
    of_rust.or_else(|| of_go.or(of_postgres).or(of_usage).or(of_log).or(last).map(ToString::to_string))
}

/// Whether the line has a log level below that of an error.
pub(super) fn is_mild(line: &str) -> bool {
    level(line).is_some_and(|level| MILD_LEVELS.contains(&level))
}

/// The first name of a log level that is in upper case, begins the line, or is the value of `level`.
fn level(line: &str) -> Option<&'static str> {
    let words = || line.split(|it: char| !it.is_alphanumeric()).filter(|word| !word.is_empty());
    std::iter::once("level").chain(words()).zip(words()).find_map(|(before, word)| {
        let is_level = |name: &&str| word == *name || (before == "level" && word.eq_ignore_ascii_case(name));
        MILD_LEVELS.into_iter().chain(ERROR_LEVELS).find(is_level)
    })
}

/// PostgreSQL and its clients print such lines after an error. Only a time and a process id come before their label.
fn is_supplement(line: &str) -> bool {
    line.split_once(":  ").is_some_and(|(head, _)| {
        !head.contains(char::is_lowercase)
            && ["HINT", "DETAIL", "CONTEXT", "STATEMENT"].iter().any(|label| head.ends_with(label))
    })
}

const TRAILERS: [&str; 11] = [
    "note: ",
    "-----",
    "=====",
    "FAILED (failures=",
    "FAILED (errors=",
    "Node.js v",
    "}",
    "exit status ",
    "For more information, try ",
    "Try '",
    "/usr/bin/env: use -",
];
const MILD_LEVELS: [&str; 6] = ["TRACE", "DEBUG", "INFO", "NOTICE", "WARN", "WARNING"];
const ERROR_LEVELS: [&str; 5] = ["ERROR", "SEVERE", "CRITICAL", "FATAL", "PANIC"];
const SHUTDOWN_LINES_MAX: usize = 3;
const USAGES: [&str; 4] = ["Usage:", "usage:", "Usage of ", "Use:"];

#[cfg(test)]
mod tests {
    use super::error_line;

    #[test]
    fn the_error_line_is_the_message_and_not_the_stack_trace() {
        let cases = [
            ("retrying\nTraceback:\n  File a.py\nKeyError: 7\n", "KeyError: 7"),
            ("Error: lost\n    at f (a.js:1) {\n  code: 1\n}\n\nNode.js v20.1.0\n", "Error: lost"),
            ("panic: lost\n\ngoroutine 1 [running]:\nmain.main()\n\ta.go:1\n", "panic: lost"),
            (
                "thread 'main' panicked at a.rs:1:1:\nlost\nstack backtrace:\n",
                "thread 'main' panicked at a.rs:1:1: lost",
            ),
            ("FATAL:  no lock file\nLOG:  database system is shut down\n", "FATAL:  no lock file"),
            ("[1] FATAL:  no lock file\n[1] HINT:  Remove it.\n", "[1] FATAL:  no lock file"),
            (
                "AssertionError: lost\n\n------\nRan 1 test in 0.1s\n\nFAILED (failures=1)\n",
                "AssertionError: lost",
            ),
            ("level=error msg=lost\nlevel=info msg=bye\n", "level=error msg=lost"),
            ("ERROR refused\nit is lost, and has no info\n", "it is lost, and has no info"),
            ("psql: FATAL:  starting up\norder 3 is lost\n", "order 3 is lost"),
            ("d: unknown flag: -x\nUse: d [OPTIONS]\n\nOptions:\n -h  help\n", "d: unknown flag: -x"),
            ("error: bad -x\n\nUsage: d\n\nFor more information, try '--help'.\n", "error: bad -x"),
            (
                "ls: invalid option -- 'y'\nTry 'ls --help' for more information.\n",
                "ls: invalid option -- 'y'",
            ),
            ("d: unknown flag: -x\nUse: d\n -h  help\norder 3 is lost\n", "order 3 is lost"),
            ("env: no sh\n/usr/bin/env: use -[v]S to pass options in shebang lines\n", "env: no sh"),
            ("Try 'timeout --help'.\n", "Try 'timeout --help'."),
            ("starting\nusage: 7 %\norder 3 is lost\n", "order 3 is lost"),
        ];
        for (output, expected) in cases {
            assert_eq!(error_line(output).as_deref(), Some(expected));
        }
        assert_eq!(error_line(""), None);
    }
}
