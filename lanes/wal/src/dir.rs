//! The exact bytes of the log's directory.

use std::fs;
use std::path::Path;

use samestep_lanes_scenario::Scenario;
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};
use samestep_wal::{Index, Wal};
use sha2::{Digest, Sha256};

use super::{append, names, put_hard_state, rotating_every};

/// Runs one history twice with the same log id.
pub(crate) const DIR_BYTES: Scenario = Scenario {
    name: "wal/folder-bytes",
    about: "two logs with the same id and history have byte-identical directories, by SHA-256 of every file",
    run: dir_bytes,
};

fn dir_bytes(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let one = digest_of_one_history(&context.scratch().join("one"))?;
    let two = digest_of_one_history(&context.scratch().join("elsewhere/two"))?;
    if one != two {
        return Err(LaneError::failed(format!("one directory is {one:?}, the other {two:?}")));
    }
    for (name, length, sha256) in one {
        transcript
            .event(&Event::new("file").field("name", name).field("bytes", length).field("sha256", sha256));
    }
    Ok(())
}

/// Writes a history to `dir`, and returns the digests of its files.
fn digest_of_one_history(dir: &Path) -> Result<Vec<(String, usize, String)>, LaneError> {
    for session in 0..3_u64 {
        let mut options = rotating_every(5);
        options.segment_bytes = 64 << 10;
        let (mut wal, _) = Wal::open(dir, options)?;
        let next = wal.next_index().get();
        for index in next..next + 12 {
            append(
                &mut wal,
                index,
                session,
                &vec![index.to_le_bytes()[0]; usize::try_from(index * 7 % 90)?],
            )?;
            if index.is_multiple_of(4) {
                put_hard_state(&mut wal, index, session, &index.to_le_bytes())?;
            }
        }
        wal.prune_through(Index::new(next + 3))?;
        wal.close()?;
    }
    digest_of(dir)
}

/// Name, length and SHA-256 of each file in `dir`.
pub fn digest_of(dir: &Path) -> Result<Vec<(String, usize, String)>, LaneError> {
    let digest = |name: String| {
        let bytes = fs::read(dir.join(&name))?;
        let sha256 =
            Sha256::digest(&bytes).iter().fold(String::new(), |hex, byte| hex + &format!("{byte:02x}"));
        Ok((name, bytes.len(), sha256))
    };
    names(dir)?.into_iter().map(digest).collect()
}
