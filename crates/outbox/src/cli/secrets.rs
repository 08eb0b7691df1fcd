//! The files with secrets, such as the administrative token.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use super::failure::{Context, Failure};

/// Reads a whole file. `what` names it in errors.
pub(super) fn read(what: &str, path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.context(format_args!("cannot read {what} {}", path.display()))? as u64 > FILE_BYTES_MAX {
        return Err(Failure(format!(
            "{what} {} exceeds the limit of {FILE_BYTES_MAX} bytes",
            path.display()
        )));
    }
    Ok(bytes)
}

/// Reads the administrative token, without the white space around it.
pub(super) fn read_token(path: &Path) -> Result<String, Failure> {
    let bytes = read("the token file", path)?;
    let token = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).trim_ascii();
    if !(16..=4096).contains(&token.len()) || !token.iter().all(u8::is_ascii_graphic) {
        return Err(Failure(format!(
            "the token file {} must have one word of 16 to 4096 ASCII characters; make one with `head -c 24 /dev/urandom \
             | base64`",
            path.display()
        )));
    }
    Ok(String::from_utf8_lossy(token).into())
}

const FILE_BYTES_MAX: u64 = 1 << 20;
