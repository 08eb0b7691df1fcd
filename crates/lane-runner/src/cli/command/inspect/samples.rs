//! Keeps the binary files of the first runs with different transcripts. The copy of a run ends with the run.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_128;

use crate::command::transcribe::Content;
use crate::plan::factor::Factor;

/// Copies the binary ones of `contents` into the directory `samples`, unless it has those of an equal `transcript`.
pub(crate) fn keep(
    samples: &Path,
    transcript: &str,
    contents: &[(String, Content)],
    is_simulated: bool,
) -> io::Result<()> {
    fs::create_dir_all(samples)?;
    let count_max = TRANSCRIPTS_MAX + if is_simulated { SIMULATED_TRANSCRIPTS_MAX } else { 0 };
    if fs::read_dir(samples)?.count() >= count_max || fs::create_dir(samples.join(name(transcript))).is_err()
    {
        return Ok(());
    }
    let mut free_bytes = RUN_BYTES_MAX;
    for (label, content) in contents {
        let target = path(samples, transcript, label);
        match content {
            Content::Stream(bytes) if is_binary(&bytes[..])? => fs::write(target, bytes)?,
            Content::File(file) if is_binary(File::open(file)?)? => {
                if let Some(rest) = free_bytes.checked_sub(file.metadata()?.len()) {
                    free_bytes = rest;
                    fs::copy(file, target)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// The file with the content that has `label` in `transcript`.
pub(super) fn path(samples: &Path, transcript: &str, label: &str) -> PathBuf {
    samples.join(name(transcript)).join(name(label))
}

fn name(text: &str) -> String {
    format!("{:032x}", xxh3_128(text.as_bytes()))
}

fn is_binary(content: impl io::Read) -> io::Result<bool> {
    let mut start = Vec::new();
    content.take(START_BYTES).read_to_end(&mut start)?;
    Ok(start.contains(&0))
}

/// A report shows the first two transcripts, but parallel runs end in any order.
const TRANSCRIPTS_MAX: usize = 4;
/// The base run, one with all factors, one with each, and one with those of the cause.
const SIMULATED_TRANSCRIPTS_MAX: usize = Factor::SIMULATED.len() + 3;
const RUN_BYTES_MAX: u64 = 256 << 20;
/// The length of the start in which a binary file has a zero byte.
const START_BYTES: u64 = 4096;
