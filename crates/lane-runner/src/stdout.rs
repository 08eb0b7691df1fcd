//! Standard output, whose reader may go away.

use std::io::{self, Write as _};

/// Prints a part of a report. Ignores errors, because the exit code still matters.
pub(crate) fn print(text: &str) {
    let _ = try_print(text);
}

/// Masks secrets, and escapes control characters except line feeds and tabs, because a terminal obeys them.
pub(crate) fn escape_controls(raw: &str) -> String {
    let mut text = String::new();
    for character in samestep_secrets::mask(raw).chars() {
        if character.is_control() && !matches!(character, '\n' | '\t') {
            text.extend(character.escape_debug());
        } else {
            text.push(character);
        }
    }
    text
}

/// Prints the output that a command exists for. Fails if the text is lost. A closed pipe is no error, as with `| head`.
pub(crate) fn try_print(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(io::Error::new(error.kind(), format!("cannot write to standard output: {error}")))
        }
        _ => Ok(()),
    }
}
