//! The hash that identifies a simulated run.

use std::path::Path;
use std::time::{Duration, SystemTime};

use samestep_lanes_scenario::{Random, Scenario, record_faults};
use samestep_provider_traits::{
    File, OpenOptions, RandomProvider, StorageProvider, TaskProvider, TimeProvider,
};
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};
use samestep_sim::{
    ClockConfiguration, DiskFaultRates, Down, FaultFamily, SimProviders, SimTime, SimWorld,
    StorageConfiguration, WorldConfig,
};

use super::add_node;

/// A seed has the same run in every process, in debug and release builds, and on every machine.
pub(crate) const TRACE_HASH_FULL: Random = Random(Scenario {
    name: "sim/trace-hash-full",
    about: "three nodes with tasks, timers, files, wrong clocks and crashes: each of 40 seeds has the same hash everywhere",
    run: |context, transcript| trace_hash(context, transcript, 40),
});

/// The first of those seeds.
pub(crate) const TRACE_HASH: Random = Random(Scenario {
    name: "sim/trace-hash",
    about: "three nodes with tasks, timers, files, wrong clocks and crashes: a seed has the same hash everywhere",
    run: |context, transcript| trace_hash(context, transcript, 1),
});

fn trace_hash(context: &LaneContext, transcript: &mut Transcript, seeds: u64) -> Result<(), LaneError> {
    let mut acted = FaultFamily::ALL.map(|family| (family, 0));
    for number in 0..seeds {
        let seed = context.seed().fork(&number.to_string()).get();
        let world = run(seed);
        let same = run(seed);
        if world.trace_hash() != same.trace_hash() {
            return Err(LaneError::failed(format!("seed {seed} has two hashes in one process")));
        }
        transcript.event(
            &Event::new("run")
                .field("seed", seed)
                .field("events", world.trace_count())
                .field("now", world.now().as_nanos())
                .field("hash", format_args!("{:016x}", world.trace_hash())),
        );
        let faults = world.faults();
        for (family, times) in &mut acted {
            *times += faults.count(*family);
        }
    }
    record_faults(transcript, acted);
    Ok(())
}

fn run(seed: u64) -> SimWorld {
    let clocks = ClockConfiguration {
        offset_max: Duration::from_secs(1),
        drift_ppm_max: 200,
        steps_per_second: RATE,
        step_max: Duration::from_secs(10),
    };
    let world = SimWorld::with_config(WorldConfig::new(seed).storage(faulty_disk(seed)).clocks(clocks));
    let nodes = ["a", "b", "c"].map(|name| add_node(&world, name));
    for round in 0..3_u64 {
        for node in nodes {
            drop(world.spawn(Some(node), "program", program(world.providers(node), round)));
        }
        world.run_until(SimTime::ZERO.after(Duration::from_millis(60 * (round + 1))));
        let victim = nodes[usize::try_from((seed + round) % 3).expect("below 3")];
        world.kill(victim, if round == 1 { Down::Graceful } else { Down::Crash });
        world.boot(victim);
    }
    world.run_until_empty();
    world
}

/// A disk with each kind of fault. Half of the seeds have large sectors, which a crash can tear.
fn faulty_disk(seed: u64) -> StorageConfiguration {
    let rates = DiskFaultRates {
        read_errors_per_second: RATE,
        write_errors_per_second: RATE,
        sync_failures_per_second: RATE,
        short_reads_per_second: RATE,
        short_writes_per_second: RATE,
        misdirected_reads_per_second: RATE,
        misdirected_writes_per_second: RATE,
        phantom_writes_per_second: RATE,
        bit_rots_per_second: RATE,
        latent_errors_per_second: RATE,
        stalls_per_second: RATE,
        throttles_per_second: RATE,
        full_disks_per_second: RATE,
    };
    let sector_bytes = if seed.is_multiple_of(2) { 512 } else { 4096 };
    StorageConfiguration { rates, sector_bytes, atomic_bytes: 512, ..StorageConfiguration::default() }
}

/// Sleeps, draws, spawns, writes and reads. Errors do not matter.
async fn program(providers: SimProviders, round: u64) {
    let (time, random, storage) = (providers.time(), providers.random().clone(), providers.storage());
    let options = OpenOptions::read_write().create();
    let Ok(file) = storage.open(Path::new(&format!("file-{round}")), options).await else { return };
    for step in 0..30_u64 {
        let offset = random.next_u64() % 5000;
        let writer = {
            let (file, time) = (file.clone(), *time);
            providers.task().spawn("writer", async move {
                time.sleep(Duration::from_micros(offset)).await;
                file.write_at(vec![1; 200], offset).await.0.is_ok()
            })
        };
        let _ = file.read_at(Vec::with_capacity(300), offset / 2).await;
        time.sleep(Duration::from_micros(millis_of(time.wall_clock()))).await;
        let _ = writer.await;
        if step % 5 == 0 {
            let _ = file.sync_data().await;
            let _ = storage.sync_dir(Path::new("")).await;
        }
    }
}

/// The milliseconds of the wall clock's current second. The program sleeps this long, so the clock affects the run.
fn millis_of(clock: SystemTime) -> u64 {
    clock.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| u64::from(since.subsec_millis()))
}

/// Faults of each kind per simulated second.
const RATE: f64 = 0.5;
