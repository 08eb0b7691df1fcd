//! Writes reports to files. The file extension chooses the format.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use samestep_secrets::Masked;

use crate::report::{Judged, html, json, junit_cases, text};

/// Path and format of a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReportFile {
    path: PathBuf,
    format: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Html,
    Json,
    Junit,
    Text,
}

impl ReportFile {
    /// Writes the report, and creates its directory if necessary.
    pub(crate) fn write(&self, judged: &Judged<'_>) -> Result<(), WriteReportError> {
        let rendered = match self.format {
            Format::Html => Masked::markup(&html::render(judged)),
            Format::Json => json::render(judged),
            Format::Junit => Masked::markup(&junit_cases::render(judged)),
            Format::Text => Masked::text(&text::render(judged)),
        };
        write_masked(&self.path, &rendered)
            .map_err(|source| WriteReportError { path: self.path.clone(), source })
    }

    /// Path of the report.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

impl FromStr for ReportFile {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let path = PathBuf::from(text);
        let format = match path.extension().and_then(OsStr::to_str) {
            Some("html") => Format::Html,
            Some("json") => Format::Json,
            Some("xml") => Format::Junit,
            Some("txt") => Format::Text,
            _ => return Err("expected a name that ends in .html, .json, .xml (JUnit) or .txt".to_owned()),
        };
        Ok(Self { path, format })
    }
}

/// Writes a file that users may upload, and creates its directory if necessary.
pub(crate) fn write_masked(path: &Path, text: &Masked) -> io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(Path::new("")))?;
    fs::write(path, text.as_str())
}

/// The check ran, but its report could not be written.
#[derive(Debug, thiserror::Error)]
#[error("cannot write the report {}", path.display())]
pub(crate) struct WriteReportError {
    path: PathBuf,
    source: io::Error,
}
