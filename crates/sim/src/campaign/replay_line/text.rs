//! Reads a file that a person may have saved.

use std::path::Path;
use std::{fs, io};

/// Reads UTF-8, or UTF-16 with a byte-order mark. Other bytes give an error of the kind `InvalidData`.
pub fn read_text(path: &Path) -> io::Result<String> {
    let bytes = fs::read(path)?;
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(&bytes);
    // UTF-32, and UTF-16 without a mark, decode to zero bytes.
    if has_errors || text.contains('\0') {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "it is not valid text: save it as UTF-8"));
    }
    Ok(text.into_owned())
}
