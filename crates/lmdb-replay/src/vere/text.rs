//! The text files of an epoch.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use crate::links;

/// A small text file: `epoc.txt` or `vere.txt`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TextFile {
    /// The file does not exist.
    Missing,
    /// The text, without trailing white space.
    Text(String),
    /// The file is too long or is not text.
    Garbage,
}

impl TextFile {
    /// Reads a file of at most `bytes_max` bytes. A dangling link is an error.
    pub(crate) fn read(path: &Path, bytes_max: u64) -> io::Result<Self> {
        let file = match File::open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return links::follow(path).map(|_| Self::Missing);
            }
            Err(error) => return Err(error),
        };
        let mut bytes = Vec::new();
        file.take(bytes_max + 1).read_to_end(&mut bytes)?;
        match String::from_utf8(bytes) {
            Ok(text) if text.len() as u64 <= bytes_max => Ok(Self::Text(text.trim_end().to_owned())),
            _ => Ok(Self::Garbage),
        }
    }

    /// The text of the file, or `None` if the file is missing, too long or not text.
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }
}
