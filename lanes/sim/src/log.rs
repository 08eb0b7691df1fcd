//! The log's asynchronous API, unchanged, on a simulated disk with power cuts and failing syncs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use samestep_lanes_scenario::{Random, Scenario, record_faults};
use samestep_provider_traits::RandomProvider;
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};
use samestep_sim::{
    CrashConfiguration, DiskFaultRates, Down, FaultFamily, SimProviders, SimStorageProvider, SimTime,
    SimWorld, StorageConfiguration, WorldConfig,
};
use samestep_wal::{AsyncWal, Index, LogId, NewRecord, OpenError, Options, StateRecord, TailModel};

use super::{Numbers, add_node};

/// Crashes, torn sectors, lost names and lengths, and failed syncs that lose their pages.
pub(crate) const WAL_UNDER_FAULTS: Random = Random(Scenario {
    name: "sim/wal-under-faults",
    about: "a log on a simulated disk with crashes, torn writes and failed syncs, 200 seeds: no acknowledged record is lost",
    run: |context, transcript| wal_under_faults(context, transcript, SEEDS),
});

/// The first of these seeds.
pub(crate) const WAL_UNDER_FAULTS_SAMPLED: Scenario = Scenario {
    name: "sim/wal-under-faults-sampled",
    about: "a log on a simulated disk with crashes, torn writes and failed syncs, 1 seed: no acknowledged record is lost",
    run: |context, transcript| wal_under_faults(context, transcript, SEEDS_SAMPLED),
};

fn wal_under_faults(context: &LaneContext, transcript: &mut Transcript, seeds: u64) -> Result<(), LaneError> {
    let mut acted = FaultFamily::ALL.map(|family| (family, 0));
    for number in 0..seeds {
        let seed = context.seed().fork(&number.to_string()).get();
        let run = run(seed).map_err(LaneError::failed)?;
        transcript.event(
            &Event::new("run")
                .field("seed", seed)
                .field("acknowledged", run.acknowledged)
                .field("opened", run.opened)
                .field("unknown", run.unknown)
                .field("torn", run.torn)
                .field("failed-syncs", run.failed_syncs)
                .field("hash", format_args!("{:016x}", run.hash)),
        );
        for ((_, times), more) in acted.iter_mut().zip(run.acted) {
            *times += more;
        }
    }
    record_faults(transcript, acted);
    Ok(())
}

const SEEDS: u64 = 200;
const SEEDS_SAMPLED: u64 = 1;
/// Number of times that the process starts per seed.
const LIVES: u64 = 4;
const STATE: u16 = 1;
const LOG_ID: LogId = LogId::new(*b"samestep lanes 2");

/// The results of a seed.
#[derive(Debug, Default)]
struct Run {
    acknowledged: u64,
    opened: u64,
    /// Calls that returned an error or did not return, and may have had an effect.
    unknown: u64,
    torn: u64,
    failed_syncs: u64,
    hash: u64,
    /// Effective faults of each family, in the order of [`FaultFamily::ALL`].
    acted: Vec<u64>,
}

/// The content of a log: its entries, its next index, and the state in one slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Contents {
    entries: BTreeMap<u64, Vec<u8>>,
    next: u64,
    state: Option<Vec<u8>>,
}

/// The allowed contents of the log: one of these two.
#[derive(Debug, Default)]
struct Model {
    /// All acknowledged calls.
    sure: Contents,
    /// The content if the call in flight, or the failed one, had its effect.
    maybe: Option<Contents>,
    run: Run,
    problem: Option<String>,
}

/// A call to the log.
#[derive(Clone, Debug)]
enum Step {
    Append(Vec<Vec<u8>>),
    PutState(Vec<u8>),
    TruncateFrom(u64),
    PruneThrough(u64),
    Rotate,
}

impl Contents {
    fn after(&self, step: &Step) -> Self {
        let mut next = self.clone();
        match step {
            Step::Append(payloads) => {
                for payload in payloads {
                    next.entries.insert(next.next, payload.clone());
                    next.next += 1;
                }
            }
            Step::PutState(state) => next.state = Some(state.clone()),
            Step::TruncateFrom(index) => {
                next.entries.split_off(index);
                next.next = next.next.min(*index);
            }
            Step::PruneThrough(index) => next.entries = next.entries.split_off(&(index + 1)),
            Step::Rotate => {}
        }
        next
    }
}

/// Runs one seed: a process that starts four times and ends with a power cut each time.
fn run(seed: u64) -> Result<Run, String> {
    let mut numbers = Numbers(seed);
    let storage = storage(&mut numbers);
    let world = SimWorld::with_config(WorldConfig::new(seed).storage(storage.clone()));
    let node = add_node(&world, "node");
    let model = Rc::new(RefCell::new(Model {
        sure: Contents { next: 1, ..Contents::default() },
        ..Model::default()
    }));
    let tail = if storage.atomic_bytes < 512 { TailModel::Evidence } else { TailModel::Sector };
    for _ in 0..LIVES {
        drop(world.spawn(Some(node), "process", process(world.providers(node), Rc::clone(&model), tail)));
        let lives = Duration::from_micros(1 + numbers.below(400_000));
        world.run_until(SimTime::ZERO.after(world.now() + lives));
        if let Some(panic) = world.panics().first() {
            return Err(format!("seed {seed}: {panic:?}"));
        }
        world.kill(node, Down::Crash);
        world.boot(node);
    }
    // The last start has a disk without faults and checks the remaining content.
    world.configure_storage(node, &StorageConfiguration::fast_local());
    let (providers, checked) = (world.providers(node), Rc::clone(&model));
    let mut task = world.spawn(Some(node), "check", async move {
        let mut wal = open(&providers, tail).await.map_err(|error| chain(&error))?;
        let found = contents(&mut wal).await?;
        settle(&mut checked.borrow_mut(), &found)
    });
    match world.block_on(&mut task) {
        Some(Ok(Ok(()))) => {}
        other => return Err(format!("seed {seed}: {other:?}")),
    }
    let mut model = model.borrow_mut();
    if let Some(problem) = model.problem.take() {
        return Err(format!("seed {seed}: {problem}"));
    }
    let faults = world.faults();
    Ok(Run {
        torn: faults.count(FaultFamily::TornWrite) + faults.count(FaultFamily::LostName),
        failed_syncs: faults.count(FaultFamily::SyncFailure),
        hash: world.trace_hash(),
        acted: FaultFamily::ALL.iter().map(|family| faults.count(*family)).collect(),
        ..std::mem::take(&mut model.run)
    })
}

/// Disks whose syncs sometimes fail. Some have large sectors that can be torn.
fn storage(numbers: &mut Numbers) -> StorageConfiguration {
    let (sector_bytes, atomic_bytes) = [(512, 512), (4096, 512), (4096, 8)][pick(numbers, 3)];
    let (sync_failures_per_second, clean_probability) = [(0.0, 0.25), (5.0, 0.0)][pick(numbers, 2)];
    StorageConfiguration {
        sector_bytes,
        atomic_bytes,
        // A crash that keeps the cache would keep the pages of a failed sync, which are not on the disk.
        crash: CrashConfiguration { clean_probability, ..CrashConfiguration::default() },
        rates: DiskFaultRates { sync_failures_per_second, ..DiskFaultRates::default() },
        ..StorageConfiguration::default()
    }
}

fn pick(numbers: &mut Numbers, count: u64) -> usize {
    usize::try_from(numbers.below(count)).expect("a handful")
}

type SimWal = AsyncWal<SimStorageProvider>;

async fn open(providers: &SimProviders, tail: TailModel) -> Result<SimWal, OpenError> {
    let mut options = Options::create(LOG_ID);
    options.segment_bytes = 8 << 10;
    options.force_rotate_every = Some(7);
    options.tail = tail;
    AsyncWal::open(*providers.storage(), "log", options).await.map(|(wal, _)| wal)
}

/// Opens the log, checks its content and works on it until the log is closed or a sync fails. Repeats this until the
/// power fails, or a check fails.
///
/// After a failed sync, the cache may have pages that are not on the disk. The log must handle this when it opens.
async fn process(providers: SimProviders, model: Rc<RefCell<Model>>, tail: TailModel) {
    loop {
        let wal = match open(&providers, tail).await {
            Ok(wal) => wal,
            Err(error) if is_simulated(&error) => continue,
            Err(error) => return note(&model, format!("open: {}", chain(&error))),
        };
        if let Err(problem) = work(wal, &providers, &model).await {
            return note(&model, problem);
        }
    }
}

fn note(model: &RefCell<Model>, problem: String) {
    model.borrow_mut().problem.get_or_insert(problem);
}

/// Checks the content, then works until the log is closed or a sync fails. Returns an error if the log is at fault.
async fn work(mut wal: SimWal, providers: &SimProviders, model: &RefCell<Model>) -> Result<(), String> {
    let found = contents(&mut wal).await?;
    settle(&mut model.borrow_mut(), &found)?;
    let random = providers.random().clone();
    loop {
        if random.next_u64().is_multiple_of(40) {
            return match wal.close().await {
                Err(error) if !is_simulated(&error) => Err(format!("close: {}", chain(&error))),
                Ok(()) | Err(_) => Ok(()),
            };
        }
        let step = draw(&random, &model.borrow().sure);
        {
            let mut model = model.borrow_mut();
            model.maybe = Some(model.sure.after(&step));
        }
        let outcome = perform(&mut wal, &step).await;
        let mut model = model.borrow_mut();
        match outcome {
            Ok(()) => {
                model.sure = model.maybe.take().expect("the step is in flight");
                model.run.acknowledged += 1;
            }
            Err((_, true)) => return Ok(()),
            Err((text, false)) => return Err(format!("{step:?}: {text}")),
        }
    }
}

/// Checks that the content is that of all acknowledged calls, with or without the call in flight. From then on it
/// counts as acknowledged.
fn settle(model: &mut Model, found: &Contents) -> Result<(), String> {
    let maybe = model.maybe.take();
    model.run.opened += 1;
    model.run.unknown += u64::from(maybe.is_some());
    if *found != model.sure && maybe.as_ref() != Some(found) {
        return Err(format!("found {found:?}, neither {:?} nor {maybe:?}", model.sure));
    }
    model.sure.clone_from(found);
    Ok(())
}

async fn contents(wal: &mut SimWal) -> Result<Contents, String> {
    let mut contents = Contents { next: wal.next_index().get(), ..Contents::default() };
    contents.state = wal.state(STATE).map(|state| state.payload.clone());
    let mut reader = wal.reader(Index::new(0)).await.map_err(|error| chain(&error))?;
    while let Some(entry) = reader.next_entry().await.map_err(|error| chain(&error))? {
        contents.entries.insert(entry.index.get(), entry.payload.to_vec());
    }
    Ok(contents)
}

fn draw(random: &impl RandomProvider, contents: &Contents) -> Step {
    let below = |bound: u64| random.next_u64() % bound;
    let (first, next) = (contents.entries.keys().next().copied().unwrap_or(contents.next), contents.next);
    match below(16) {
        0 => Step::PutState(below(1 << 40).to_string().into_bytes()),
        1 if next > first => Step::TruncateFrom(first + below(next - first)),
        2 if next > first => Step::PruneThrough(first + below(next - first)),
        3 => Step::Rotate,
        _ => {
            let records = 1 + below(3) * below(2);
            let payload = |_| {
                let len = usize::try_from(1 + below(300)).expect("hundreds");
                vec![b'a' + u8::try_from(below(26)).expect("a letter"); len]
            };
            Step::Append((0..records).map(payload).collect())
        }
    }
}

/// Performs the step. An error has its text, and whether the simulated disk caused it.
async fn perform(wal: &mut SimWal, step: &Step) -> Result<(), (String, bool)> {
    match step {
        Step::Append(payloads) => {
            let records: Vec<NewRecord<'_>> = payloads.iter().map(NewRecord::from).collect();
            wal.append_batch(&records).await.map(drop).map_err(|error| describe(&error))
        }
        Step::PutState(payload) => {
            let state = StateRecord { index: Index::new(0), aux: 0, payload: payload.clone() };
            wal.put_state(STATE, &state).await.map_err(|error| describe(&error))
        }
        Step::TruncateFrom(index) => {
            wal.truncate_suffix(Index::new(*index)).await.map_err(|error| describe(&error))
        }
        Step::PruneThrough(index) => {
            wal.prune_through(Index::new(*index)).await.map_err(|error| describe(&error))
        }
        Step::Rotate => wal.rotate().await.map_err(|error| describe(&error)),
    }
}

fn describe(error: &(dyn std::error::Error + 'static)) -> (String, bool) {
    (chain(error), is_simulated(error))
}

/// Whether the simulated disk caused the error on request.
fn is_simulated(error: &(dyn std::error::Error + 'static)) -> bool {
    chain(error).contains("simulated sync")
}

fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

#[cfg(test)]
mod tests {
    use super::run;
    use crate::seed_count;

    /// The lane with other seeds, and with checks that the faults had an effect.
    #[test]
    fn acknowledged_writes_survive_crashes() {
        let (mut acknowledged, mut torn, mut failed_syncs, mut unknown) = (0, 0, 0, 0);
        let seeds = seed_count(200);
        for seed in 0..seeds {
            let run = run(seed).unwrap();
            acknowledged += run.acknowledged;
            torn += run.torn;
            failed_syncs += run.failed_syncs;
            unknown += run.unknown;
        }
        println!(
            "{seeds} seeds: {acknowledged} acknowledged, {torn} torn, {failed_syncs} failed syncs, {unknown} unknown"
        );
        assert!(acknowledged > 50 * seeds && torn > seeds && failed_syncs > seeds / 4 && unknown > seeds);
    }
}
