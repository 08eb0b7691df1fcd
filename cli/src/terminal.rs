//! Text for people.

use std::io::{self, Write};
use std::path::Path;

use samestep_sim::command::{Listener, LogLine};

/// Prints a result. If the reader has gone, the exit code and the files still have it.
pub(crate) fn print(text: &str) {
    let _closed = writeln!(io::stdout(), "{}", printable(text.trim_end()));
}

/// Prints progress, a warning or an error.
pub(crate) fn note(text: &str) {
    let _closed = writeln!(io::stderr(), "{}", printable(text.trim_end()));
}

/// Prints a line of a log. A replay shows all that a program has written, so these lines alone are not masked.
pub(crate) fn print_unmasked(text: &str) {
    let _closed = writeln!(io::stdout(), "{}", escaped(text.trim_end()));
}

/// Masks the values of variables, and escapes the text. Each format applies this before its own escapes.
pub(crate) fn printable(text: &str) -> String {
    escaped(&samestep_secrets::mask(text))
}

/// Escapes the characters that control a terminal, or that XML forbids.
fn escaped(text: &str) -> String {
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

/// Prints the lines of all logs while a run happens.
pub(crate) fn log_printer() -> Listener {
    Listener::new(print_log_line)
}

pub(crate) fn print_log_line(line: LogLine<'_>) {
    print_unmasked(&format!(
        "{:<12} {:>8.3}s  {}",
        line.node,
        line.time.as_secs_f64(),
        line.text.replace('\t', "    ")
    ));
}

/// The files to look at next. Empty if the run has none.
pub(crate) fn files_text(directory: Option<&impl AsRef<Path>>) -> String {
    let lines = |directory| format!("  the logs, report.txt and timeline.html are in {directory}\n");
    directory.map_or_default(|directory| lines(directory.as_ref().display()))
}
