//! Lines of standard input.

use std::io::{self, ErrorKind};

use samestep_uring_rt::UringPipe;

/// Reads a pipe by lines.
pub(crate) struct Lines {
    pipe: UringPipe,
    /// Bytes that were read and not yet returned.
    bytes: Vec<u8>,
}

impl Lines {
    pub(crate) fn new(pipe: UringPipe) -> Self {
        Self { pipe, bytes: Vec::new() }
    }

    /// Returns the next line without its line ending, or `None` after the last. Dropping the future loses nothing.
    ///
    /// # Errors
    ///
    /// [`InvalidData`](ErrorKind::InvalidData) if a line is longer than a path can be.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            if let Some(end) = self.bytes.iter().position(|byte| *byte == b'\n') {
                let rest = self.bytes.split_off(end + 1);
                let mut line = std::mem::replace(&mut self.bytes, rest);
                line.pop();
                return Ok(Some(trimmed(&line)));
            }
            if self.bytes.len() > LINE_BYTES_MAX {
                let message = format!(
                    "a line of standard input has more than {LINE_BYTES_MAX} bytes: name one file per line"
                );
                return Err(io::Error::new(ErrorKind::InvalidData, message));
            }
            let (count, part) = self.pipe.read(Vec::with_capacity(LINE_BYTES_MAX)).await;
            if count? == 0 {
                let last = std::mem::take(&mut self.bytes);
                return Ok(Some(trimmed(&last)).filter(|last| !last.is_empty()));
            }
            self.bytes.extend(part);
        }
    }
}

/// Removes the byte-order mark and the carriage return that some editors add.
fn trimmed(line: &[u8]) -> Vec<u8> {
    let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line).to_vec()
}

/// `PATH_MAX` of Linux.
const LINE_BYTES_MAX: usize = 4096;
