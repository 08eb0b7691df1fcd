//! The small grammars inside values: signals, durations, commands, numbers, names and paths.

use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use super::error::{Location, Result, quote};

/// Parses a size of Docker, whose units are powers of 1,024. `-1` means no limit.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the number has no sign, and the cast saturates"
)]
pub(super) fn parse_bytes(text: &str) -> Option<u64> {
    if text == "-1" {
        return Some(u64::MAX);
    }
    let (number, unit) =
        text.split_at(text.find(|it: char| !it.is_ascii_digit() && it != '.').unwrap_or(text.len()));
    let unit = unit.trim().to_ascii_lowercase();
    let prefix = unit.strip_suffix("ib").or(unit.strip_suffix('b')).unwrap_or(&unit);
    let (power, _) = (0..).zip(["", "k", "m", "g", "t", "p"]).find(|(_, name)| *name == prefix)?;
    Some((number.parse::<f64>().ok()? * 1024_f64.powi(power)) as u64)
}

/// Returns the number on Linux of a signal such as `SIGTERM`, `term`, `15` or `SIGRTMIN+3`.
pub(crate) fn parse_signal(text: &str) -> Option<u8> {
    if let Ok(number) = text.parse() {
        return (1..=SIGRTMAX).contains(&number).then_some(number);
    }
    let text = text.to_ascii_uppercase();
    let name = match text.strip_prefix("SIG").unwrap_or(&text) {
        "RTMIN" => return Some(SIGRTMIN),
        "RTMAX" => return Some(SIGRTMAX),
        "IOT" => "ABRT",
        "CLD" => "CHLD",
        "POLL" => "IO",
        name => name,
    };
    let offset = |prefix| {
        name.strip_prefix(prefix)?.parse::<u8>().ok().filter(|offset| *offset <= SIGRTMAX - SIGRTMIN)
    };
    (1..)
        .zip(SIGNALS.split(' '))
        .find_map(|(number, signal)| (signal == name).then_some(number))
        .or_else(|| Some(SIGRTMIN + offset("RTMIN+")?))
        .or_else(|| Some(SIGRTMAX - offset("RTMAX-")?))
}

/// Parses a sequence of decimal numbers with units, such as `1m2.5s`. This is Go's syntax: humantime refuses `.5s`.
pub(super) fn parse_duration(mut text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total = Duration::ZERO;
    loop {
        let (number, rest) = text.split_at(text.find(|c| !is_numeric(c))?);
        let (unit, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));
        let unit_seconds = match unit {
            "ns" => 1e-9,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            "d" => 86_400.0,
            "w" => 604_800.0,
            _ => return None,
        };
        total = total
            .checked_add(Duration::try_from_secs_f64(number.parse::<f64>().ok()? * unit_seconds).ok()?)?;
        if rest.is_empty() {
            return (total <= DURATION_MAX).then_some(total);
        }
        text = rest;
    }
}

/// Splits a command into arguments as Compose does: with quotes and escapes, but without any expansion.
pub(super) fn split_command(text: &str, at: &Location) -> Result<Vec<String>> {
    let unclosed =
        || at.error("the command ends inside a quote or after a backslash; close it, or write a list");
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut open_quote = None;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (open_quote, c) {
            (Some(mark), _) if mark == c => open_quote = None,
            (None | Some('"'), '\\') => {
                word.get_or_insert_default().push(match chars.next().ok_or_else(unclosed)? {
                    'n' => '\n',
                    't' => '\t',
                    c => c,
                });
            }
            (None, '"' | '\'') => {
                open_quote = Some(c);
                word.get_or_insert_default();
            }
            (None, ' ' | '\t' | '\r' | '\n') => words.extend(word.take()),
            (None, ';') if chars.as_str().trim().is_empty() => break,
            // Compose drops everything after an operator, which could be the part that checks a result.
            (None, ';' | '&' | '|' | '<' | '>' | '(' | ')' | '`') => {
                return Err(at.error(format!(
                    "the command has `{c}`, but no shell runs it; write `sh -c '..'`, or quote it"
                )));
            }
            (None, _) if is_curly_quote(c) || is_invisible(c) => return Err(at.error(lookalike(c))),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    if open_quote.is_some() { Err(unclosed()) } else { Ok(words) }
}

/// Returns the text that Compose makes of an unquoted boolean or number.
pub(super) fn canonical(text: &str) -> Option<String> {
    if matches!(text, "True" | "TRUE" | "False" | "FALSE") {
        return Some(text.to_ascii_lowercase());
    }
    let magnitude = text.strip_prefix(['+', '-']).unwrap_or(text);
    if !magnitude.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return None;
    }
    let magnitude = magnitude.replace('_', "").to_ascii_lowercase();
    let sign = if text.starts_with('-') { "-" } else { "" };
    let (digits, radix) = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8)]
        .into_iter()
        .find_map(|(prefix, radix)| Some((magnitude.strip_prefix(prefix)?, radix)))
        .unwrap_or((&magnitude, 10));
    if !digits.starts_with('+')
        && let Ok(integer) = u64::from_str_radix(digits, radix)
    {
        return Some(format!("{sign}{integer}"));
    }
    let float: f64 = magnitude.parse().ok()?;
    let scientific = format!("{float:e}");
    let (mantissa, exponent) = scientific.split_once('e')?;
    Some(match exponent.parse::<i32>().ok()? {
        -4..=5 => format!("{sign}{float}"),
        exponent => format!("{sign}{mantissa}e{exponent:+03}"),
    })
}

/// Refuses characters that word processors put in place of quotes and spaces, in an unquoted value.
pub(super) fn check_typography(text: &str, at: &Location) -> Result<()> {
    let opening = text.splitn(2, '=').filter_map(|part| part.chars().next()).find(|&c| is_curly_quote(c));
    opening
        .or_else(|| text.chars().find(|&c| is_invisible(c)))
        .map_or(Ok(()), |c| Err(at.error(lookalike(c))))
}

/// Checks the name of a service, a volume or a host. An accepted name is safe as a component of a path.
pub(super) fn check_name(name: &str, at: &Location) -> Result<String> {
    let has_valid_chars = name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    if !has_valid_chars || name.trim_matches('.').is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(at.error(format!(
            "invalid name {}; use 1 to {NAME_BYTES_MAX} letters, digits, `.`, `_` and `-`",
            quote(name)
        )));
    }
    Ok(name.to_owned())
}

/// Removes `.` and `..` from an absolute path, without following links.
pub(super) fn clean_path(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            clean.pop();
        } else {
            clean.push(component);
        }
    }
    clean
}

fn lookalike(c: char) -> String {
    let kind = if is_curly_quote(c) { "typographic quote" } else { "invisible character" };
    format!("found the {kind} U+{:04X}; retype it in ASCII, or put the text in straight quotes", u32::from(c))
}

fn is_curly_quote(c: char) -> bool {
    matches!(c, '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}')
}

fn is_invisible(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' | '\u{feff}')
        || (!c.is_ascii() && c.is_whitespace())
}

const SIGNALS: &str = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT \
                       STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS";
const SIGRTMIN: u8 = 34;
const SIGRTMAX: u8 = 64;
const DURATION_MAX: Duration = Duration::from_secs(366 * 86_400);
const NAME_BYTES_MAX: usize = 253;
