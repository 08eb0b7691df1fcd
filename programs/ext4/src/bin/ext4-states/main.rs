//! The two programs that the script `record` runs.

mod cut;
mod work;

use std::io;
use std::path::Path;

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["work", device, directory, rounds] => {
            work::run(Path::new(device), Path::new(directory), rounds.parse().map_err(io::Error::other)?)
        }
        ["cut", recordings @ ..] => cut::run(recordings),
        _ => Err(io::Error::other("run the script `record` instead")),
    }
}

/// The directory in which a round performs a pattern.
fn directory_of(round: usize, pattern: usize) -> String {
    format!("{round}/{pattern}")
}

/// The size of the file system, as in `record`. The page after it takes the marks.
const FILE_SYSTEM_BYTES: usize = 48 << 20;
const PAGE_BYTES: usize = 4096;
/// The number of rounds that a power cut inspects. The files of earlier rounds no longer change.
const RECENT_ROUNDS: usize = 3;
