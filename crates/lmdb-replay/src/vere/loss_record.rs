//! `.urb/log/salvage.txt`: the losses of a salvaged log.
//!
//! If the end of a log is lost, no gap shows it. So `salvage` writes down the events that it did not find, and `verify`
//! reads the file. Each line is `missing FIRST LAST`, `corrupt FIRST LAST`, `end-unknown LAST` or `file NAME`.

use std::fmt::Write as _;
use std::fs;
use std::io;
use std::path::Path;

use crate::durable;
use crate::vere::ranges::Ranges;

/// The losses of a salvaged log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LossRecord {
    /// Events that were not found.
    pub(crate) missing: Ranges,
    /// Events whose values are corrupt.
    pub(crate) corrupt: Ranges,
    /// The greatest event number of which there was any trace, if there may have been later events.
    pub(crate) end_unknown: Option<u64>,
    /// Files that could not be copied.
    pub(crate) files: Vec<String>,
}

impl LossRecord {
    /// Reads the record of the log in `log_dir`. Ignores unknown lines.
    pub(crate) fn read(log_dir: &Path) -> io::Result<Option<Self>> {
        let text = match fs::read(log_dir.join(FILE)) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let mut record = Self::default();
        for line in text.lines() {
            let (key, rest) = line.split_once(' ').unwrap_or((line, ""));
            let range =
                rest.split_once(' ').and_then(|(first, last)| first.parse().ok().zip(last.parse().ok()));
            match (key, range) {
                ("missing", Some((first, last))) => record.missing.insert_range(first, last),
                ("damaged", Some((first, last))) => record.corrupt.insert_range(first, last),
                ("end-unknown", _) => record.end_unknown = rest.parse().ok(),
                // The record may come from another person, and is printed.
                ("file", _) => record.files.push(rest.replace(char::is_control, "?")),
                _ => {}
            }
        }
        Ok(Some(record))
    }

    /// Describes the lost events and files.
    pub(crate) fn lost(&self) -> Option<String> {
        let mut parts = Vec::new();
        if !self.missing.is_empty() {
            parts.push(format!("events {}", self.missing));
        }
        if !self.corrupt.is_empty() {
            parts.push(format!("sound copies of events {}", self.corrupt));
        }
        if !self.files.is_empty() {
            parts.push(format!("files {}", self.files.join(", ")));
        }
        (!parts.is_empty()).then(|| parts.join(", "))
    }

    /// Writes the record, unless nothing is lost.
    pub(crate) fn write(&self, log_dir: &Path) -> io::Result<()> {
        if *self == Self::default() {
            return Ok(());
        }
        let mut text = String::new();
        // Writing to a string cannot fail.
        let mut line = |line: std::fmt::Arguments<'_>| _ = writeln!(text, "{line}");
        self.missing.iter().for_each(|(first, last)| line(format_args!("missing {first} {last}")));
        self.corrupt.iter().for_each(|(first, last)| line(format_args!("damaged {first} {last}")));
        self.end_unknown.iter().for_each(|last| line(format_args!("end-unknown {last}")));
        self.files.iter().for_each(|name| line(format_args!("file {}", name.escape_default())));
        durable::replace(log_dir, FILE, text.as_bytes(), 0o666)
    }
}

/// The file's name.
pub(crate) const FILE: &str = "salvage.txt";
