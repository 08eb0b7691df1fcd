//! Output for terminals. Text from users and servers is escaped.

use std::fmt::{Display, Write as _};
use std::io::{self, Write};
use std::pin::pin;
use std::time::Duration;

use serde_json::Value;
use tokio::time::timeout;

use super::failure::{Context, Failure};

/// Replaces line breaks and other characters that do not print by Rust's escapes.
pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        match character {
            '"' | '\'' | '\\' => escaped.push(character),
            _ => escaped.extend(character.escape_debug()),
        }
    }
    escaped
}

/// Prints `text` and a line break. A reader that has left, such as `head`, is no failure.
pub(super) fn print(text: impl Display) -> Result<(), Failure> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written.context("cannot write the output"),
    }
}

/// Awaits `work`, and prints `progress` every few seconds.
pub(super) async fn with_progress<T>(work: impl Future<Output = T>, progress: impl Fn() -> String) -> T {
    let mut work = pin!(work);
    loop {
        match timeout(PROGRESS_INTERVAL, &mut work).await {
            Ok(outcome) => return outcome,
            Err(_) => drop(writeln!(io::stderr(), "waiting: {}", escape(&progress()))),
        }
    }
}

/// Aligns the fields `columns` of the JSON objects `rows` under a heading.
pub(super) fn table(columns: &[&str], rows: &[Value]) -> String {
    let mut lines: Vec<Vec<String>> = vec![columns.iter().map(|name| name.to_uppercase()).collect()];
    lines.extend(rows.iter().map(|row| columns.iter().map(|name| cell(&row[name])).collect()));
    let width = |column: usize| lines.iter().map(|line| line[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<_> = (0..columns.len() - 1).map(width).collect();
    let align = |line: &Vec<String>| {
        let mut text = String::new();
        for (cell, width) in line.iter().zip(&widths) {
            let _infallible = write!(text, "{cell:width$}  ");
        }
        text + &line[widths.len()]
    };
    lines.iter().map(align).collect::<Vec<_>>().join("\n")
}

pub(super) fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".into(),
        Value::Bool(true) => "yes".into(),
        Value::Bool(false) => "no".into(),
        Value::String(text) => escape(text),
        other => escape(&other.to_string()),
    }
}

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
