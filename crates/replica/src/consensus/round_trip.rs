//! Checks that a machine restores its own snapshot. Otherwise a restart would change the state of one node silently.

use crate::error::Error;
use crate::machine::Machine;

/// Does nothing for a snapshot above [`BYTES_MAX`].
pub(super) fn check<M: Machine>(machine: &M, index: u64) -> Result<(), Error> {
    let fail =
        |source: Box<dyn std::error::Error + Send + Sync>| Error::Machine { index, source: source.into() };
    let (mut copy, mut bytes) = (M::default(), 0);
    // The counts do not depend on the order, which may be that of a hash map.
    let mut counts = [0_i64; 256];
    for part in machine.snapshot() {
        bytes += part.len() + 1;
        if bytes > BYTES_MAX {
            return Ok(());
        }
        for byte in &part {
            counts[usize::from(*byte)] += 1;
        }
        copy.restore(&part).map_err(fail)?;
    }
    copy.snapshot().flatten().for_each(|byte| counts[usize::from(byte)] -= 1);
    if counts == [0; 256] { Ok(()) } else { Err(fail(PROBLEM.into())) }
}

const BYTES_MAX: usize = 256 << 10;
const PROBLEM: &str = "a default machine that has restored the snapshot makes a different one: fix `restore` or \
                       `snapshot`, or remove the entries that `Default` adds";
