//! A log that rotates and prunes all the time.

use std::fs::{self, File};

use samestep_lanes_scenario::Scenario;
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};
use samestep_wal::{Index, Wal};

use super::dir::digest_of;
use super::{append, names, record_contents, rotating_every};

/// Writes records of equal size and nearly equal contents, so that old frames lie where new ones will.
pub(crate) const RECYCLING: Scenario = Scenario {
    name: "wal/recycling",
    about: "segments reuse pruned files: a kill after any append brings no pruned record back, and a close leaves fixed bytes",
    run: recycling,
};

fn recycling(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let dir = context.scratch().join("log");
    let (mut wal, _) = Wal::open(&dir, rotating_every(3))?;
    // Without leases, a log reuses no file, and its transcript is the same.
    let can_reuse = samestep_os_files::is_exclusive(&File::create(context.scratch().join("probe"))?);
    let mut reuses = 0;
    for index in 1..=20_u64 {
        let mut payload = vec![0xa5; 2500];
        payload[2499] = u8::from(index.is_multiple_of(2));
        append(&mut wal, index, 1, &payload)?;
        wal.prune_through(Index::new(index.saturating_sub(2)))?;
        let killed = context.scratch().join(format!("killed-{index}"));
        fs::create_dir(&killed)?;
        for name in names(&dir)? {
            fs::copy(dir.join(&name), killed.join(&name))?;
        }
        // The newest segment has one record now, so any further payload is stale.
        let newest = names(&dir)?.into_iter().filter(|name| name.starts_with("seg-")).max();
        if let Some(name) = newest.filter(|_| index % 3 == 1) {
            let bytes = fs::read(killed.join(name))?;
            reuses +=
                u32::from(bytes.windows(2).filter(|pair| *pair == [0xa5; 2]).count() > payload.len() + 100);
        }
        let (recovered, report) = Wal::open(&killed, rotating_every(3))?;
        if recovered.next_index() != wal.next_index() || recovered.read(Index::new(index))?.payload != payload
        {
            return Err(LaneError::failed(format!("a kill after entry {index} leaves {report:?}")));
        }
        transcript.event(&Event::new("kill").field("after", index).field("dropped", report.dropped_bytes));
    }
    if can_reuse && reuses == 0 {
        return Err(LaneError::failed("no segment has reused a pruned file"));
    }
    record_contents(&mut wal, transcript)?;
    wal.close()?;
    for (name, _, sha256) in digest_of(&dir)? {
        transcript.event(&Event::new("file").field("name", name).field("sha256", sha256));
    }
    Ok(())
}
