//! Many logs in one, with rewrites.

#[path = "../../../crates/multilog/tests/it/model.rs"]
mod model;

use std::error::Error;

use samestep_lanes_scenario::Scenario;
use samestep_memory_providers::{MemoryProviders, MemoryStorageProvider, MemoryWorld};
use samestep_multilog::{LocalMultiLog, MultiLog};
use samestep_provider_traits::Providers;
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};

use self::model::{Model, small};

pub(crate) const POWER_CUTS: Scenario = Scenario {
    name: "wal/multilog-power-cuts",
    about: "six logs share one: a power cut between two batches keeps them all, and rewrites copy the same bytes in each run",
    run: |_, transcript| power_cuts(transcript).map_err(|error| LaneError::failed(error.to_string())),
};

pub(crate) const THREADS: Scenario = Scenario {
    name: "wal/multilog-threads",
    about: "the contents of six logs in real files do not depend on the timing of the thread that rewrites them",
    run: |context, transcript| {
        threads(context, transcript).map_err(|error| LaneError::failed(error.to_string()))
    },
};

fn power_cuts(transcript: &mut Transcript) -> Result<(), Box<dyn Error>> {
    let (mut world, mut model) = (MemoryWorld::new(1), Model::default());
    for steps in [1, 2, 9, 20, 16] {
        let usage = world.block_on(async |world| {
            let logs = open(&world).await?;
            for _ in 0..steps {
                logs.write(model.step()).await?;
            }
            Ok::<_, samestep_multilog::Error>(logs.usage())
        })?;
        let event = Event::new("usage").field("disk", usage.disk_bytes).field("live", usage.live_bytes);
        transcript
            .event(&event.field("written", usage.written_bytes).field("rewritten", usage.rewritten_bytes));
        world = world.power_cut();
        let copy = MemoryWorld::with_disk(1, world.disk().after_power_cut());
        record(
            &copy.block_on(async |world| Model::read_local(&open(&world).await?).await)?,
            &model,
            transcript,
        )?;
    }
    Ok(())
}

fn threads(context: &LaneContext, transcript: &mut Transcript) -> Result<(), Box<dyn Error>> {
    let (dir, mut model) = (context.scratch().join("logs"), Model::default());
    let (logs, _) = MultiLog::open(&dir, small())?;
    (0..20).try_for_each(|_| logs.write(model.step()))?;
    logs.close()?;
    record(&Model::read(&MultiLog::open(&dir, small())?.0)?, &model, transcript)
}

async fn open(
    world: &MemoryProviders,
) -> Result<LocalMultiLog<MemoryStorageProvider>, samestep_multilog::Error> {
    Ok(LocalMultiLog::open(world.storage().clone(), world.task(), "logs", small()).await?.0)
}

fn record(found: &Model, expected: &Model, transcript: &mut Transcript) -> Result<(), Box<dyn Error>> {
    for (id, log) in &found.0 {
        transcript
            .event(&Event::new("log").field("id", id).field("first", log.first).field("next", log.next()));
    }
    if found == expected { Ok(()) } else { Err(format!("found {found:?}, expected {expected:?}").into()) }
}
