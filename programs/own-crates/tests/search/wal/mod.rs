//! Threads append to one `Wal` in every way, while another one prunes, rotates and stores a state record. Seeds vary
//! the commit policy, and half of them have disks that fail and fill up.

mod corruption;
mod model;
mod ring;

use std::assert_matches;
use std::error::Error;
use std::ops::Range;
use std::thread;
use std::time::Duration;

use programs_common::Fallible;
use samestep_sim::runner::Attrition;
use samestep_sim::storage::{CrashConfiguration, DiskFaultRates, StorageConfiguration};
use samestep_sim::{Chaos, Check, FaultFamily, Test};
use samestep_wal::{
    AppendError, CommitPolicy, FollowError, Index, LogId, NewRecord, OpenError, Options, ReadError,
    RestartError, SnapshotError, StateRecord, TruncateError, Wal,
};

use crate::store::{self, DISK_FAILED, id_of, payload, random, report, start_number, variant};

#[test]
fn durable_records_survive_in_order() {
    programs_support::require_guests!();
    crate::search(48, |test| define(test, serve));
}

/// On a fast disk, the program is idle most of the time, and few faults hit it inside a write. Even on this one, only
/// one recovery in 60 finds a torn write.
#[test]
fn a_slow_and_failing_disk_reaches_each_rare_branch() {
    programs_support::require_guests!();
    let report = Check::new().seeds(128).without_regressions().report(|test| {
        let variant = test.pick(8) | BAD_DISKS;
        let rates = DiskFaultRates::default().write_errors_per_second(0.1).full_disks_per_second(0.2);
        let disk = StorageConfiguration::default()
            .write_latency(millis(1..20))
            .sync_latency(millis(5..40))
            .sync_failure_probability(0.01)
            .crash(CrashConfiguration::default().clean_probability(0.1).lose_all_probability(0.1))
            .rates(rates);
        let crashes =
            Attrition::default().every(millis(200..1500)).recovery(millis(1..10)).graceful(0).pause(0);
        store::define::<model::Model>(test, serve, variant, Chaos::none().storage(disk).attrition(crashes));
    });
    println!("{}", report.text());
    assert!(report.is_ok());
    let rare = report.assertions_of("samestep-wal");
    assert!(!rare.is_empty() && rare.values().all(|stats| stats.successes > 0), "{rare:?}");
}

fn define(test: &mut Test, main: fn() -> Fallible) {
    let variant = test.pick(16);
    // A latent error loses durable sectors, which no log survives.
    let bad_disks = Chaos::swarm().with_bad_disks().without(FaultFamily::LatentError);
    let chaos = if variant & BAD_DISKS == 0 { Chaos::swarm() } else { bad_disks };
    store::define::<model::Model>(test, main, variant, chaos);
}

fn millis(range: Range<u64>) -> Range<Duration> {
    Duration::from_millis(range.start)..Duration::from_millis(range.end)
}

fn options() -> Options {
    let options = Options::create(LogId::new([7; 16])).segment_bytes(16 << 10).buffer_bytes(2 << 10);
    let options = options.record_bytes_max(RECORD_BYTES_MAX);
    options.commit(policy()).prepares_segments(variant() & PREPARES_SEGMENTS != 0)
}

fn serve() -> Fallible {
    match Wal::open("data/log", options()) {
        Err(corrupt @ OpenError::Corrupt { .. }) => return Err(corrupt.into()),
        Err(error) => drop(tolerate::<()>(Err(error.into()))),
        Ok((wal, _)) => drop(tolerate(work(wal))),
    }
    Ok(())
}

fn work(wal: Wal) -> Fallible {
    let (mut facts, mut reader) = (Vec::new(), wal.reader(Index::new(0))?);
    facts.push(wal.state(SLOT).map_or(0, |state| state.aux));
    facts.push(wal.first_index().unwrap_or(wal.next_index()).get());
    while let Some(entry) = reader.next_entry()? {
        assert_eq!(entry.index.get(), facts[1] + facts.len() as u64 - 2, "the indices must be consecutive");
        facts.push(id_of(entry.payload));
    }
    drop(reader);
    report("opened", &facts);

    let (mut first, next) = (facts[1], wal.next_index().get());
    refuse_bad_calls(&wal);
    if random(8) == 0 {
        report("pruning", &[next - 1]);
        wal.restart_at(Index::new(next))?;
        report("pruned", &[next - 1]);
        first = next;
    }
    let kept = first + random(next - first + 1);
    if kept < next && random(3) == 0 {
        let from = kept + random(next - kept);
        report("truncating", &[from]);
        wal.truncate_suffix(Index::new(from))?;
        wal.sync()?;
        report("truncated", &[from]);
    }
    thread::scope(|scope| {
        for writer in 0..=random(3) {
            let (own, shared) = (wal.clone(), &wal);
            scope.spawn(move || write(if writer % 2 == 0 { shared } else { &own }, writer));
        }
        tolerate(maintain(&wal, kept - 1));
    });
    // Without `close`, the end is a kill.
    if random(2) == 0 { Ok(wal.close()?) } else { Ok(()) }
}

/// The model would find any trace of these calls after the next start.
fn refuse_bad_calls(wal: &Wal) {
    let large = vec![0; RECORD_BYTES_MAX as usize + 1];
    assert_matches!(wal.append(&large), Err(AppendError::TooLarge { .. }));
    assert_matches!(wal.append_batch(&[]), Err(AppendError::EmptyBatch));
    let beyond = Index::new(wal.next_index().get() + 1);
    assert_matches!(wal.append(NewRecord::new(b"gap").with_index(beyond)), Err(AppendError::Index { .. }));
    assert_matches!(wal.read(beyond), Err(ReadError::NotWritten { .. }));
    assert_matches!(wal.entries(beyond..Index::new(u64::MAX), 1), Err(ReadError::NotWritten { .. }));
    assert_matches!(wal.mark_snapshot(beyond, 0, b""), Err(SnapshotError::NotInLog { .. }));
    let state = StateRecord { index: Index::new(0), aux: u64::MAX, payload: vec![0; 1 << 20] };
    assert_matches!(wal.put_state(SLOT, &state), Err(AppendError::TooLarge { .. }));
    let oldest = Index::new(1);
    if wal.first_index().unwrap_or(wal.next_index()) > oldest {
        assert_matches!(wal.read(oldest), Err(ReadError::Pruned { .. }));
        assert_matches!(wal.reader_exact(oldest), Err(ReadError::Pruned { .. }));
        assert_matches!(wal.follow(oldest).next_entry(wal), Err(FollowError::Pruned { .. }));
        assert_matches!(wal.truncate_suffix(oldest), Err(TruncateError::Pruned { .. }));
        assert_matches!(wal.restart_at(oldest), Err(RestartError::Pruned { .. }));
    }
}

/// Appends batches, and continues after errors.
fn write(wal: &Wal, writer: u64) {
    let mut ids = (start_number() * 10 + writer) * WRITER_IDS..;
    let mut unsynced = Vec::new();
    for _ in 0..=random(4) {
        let batch: Vec<u64> = ids.by_ref().take([1, 1, 3][usize::try_from(random(3)).unwrap()]).collect();
        // An error may mean the loss of all unsynced records of this thread.
        if tolerate(append(wal, &batch, &mut unsynced)).is_none() {
            unsynced.clear();
        }
        thread::sleep(Duration::from_millis(random(3) * random(100)));
    }
}

fn append(wal: &Wal, batch: &[u64], unsynced: &mut Vec<Vec<u64>>) -> Fallible {
    report("appending", batch);
    let payloads: Vec<Vec<u8>> = batch.iter().copied().map(payload).collect();
    let records: Vec<NewRecord<'_>> = payloads.iter().map(NewRecord::from).collect();
    let fact = |index: Index| [&[index.get()], batch].concat();
    if random(3) == 0 {
        let first = wal.append_batch_ticket(&records)?.wait()?;
        report("durable", &fact(first));
        let entry = wal.read(first)?;
        assert_eq!(id_of(&entry.payload[..]), batch[0], "a read must return the durable record");
    } else if matches!(policy(), CommitPolicy::StrictSync | CommitPolicy::Group { .. }) {
        report("durable", &fact(wal.append_batch(&records)?));
    } else {
        unsynced.push(fact(wal.append_batch(&records)?));
        if random(2) == 0 {
            wal.sync()?;
            for fact in unsynced.drain(..) {
                report("durable", &fact);
            }
        }
    }
    Ok(())
}

fn maintain(wal: &Wal, prunable: u64) -> Fallible {
    for step in 0..random(4) {
        match random(3) {
            0 if prunable > 0 => {
                report("pruning", &[prunable]);
                wal.prune_through(Index::new(prunable))?;
                report("pruned", &[prunable]);
            }
            1 => {
                let aux = start_number() * 10 + step;
                report("storing", &[aux]);
                wal.put_state(SLOT, &StateRecord { index: Index::new(0), aux, payload: Vec::new() })?;
                wal.sync()?;
                report("stored", &[aux]);
            }
            _ => wal.rotate()?,
        }
    }
    Ok(())
}

/// Accepts an error only if the run has bad disks.
fn tolerate<T>(result: Result<T, Box<dyn Error>>) -> Option<T> {
    let error = match result {
        Ok(value) => return Some(value),
        Err(error) => error,
    };
    assert!(variant() & BAD_DISKS != 0, "an error on a good disk: {error:?}");
    let line = format!("{DISK_FAILED}: {error:?}\n");
    print!("{line}");
    None
}

fn policy() -> CommitPolicy {
    match variant() % 4 {
        0 => CommitPolicy::StrictSync,
        1 => CommitPolicy::Group { max_bytes: 4 << 10 },
        2 => CommitPolicy::Interval(Duration::from_millis(20)),
        _ => CommitPolicy::NoSync,
    }
}

// Bits of the variant. The lowest two select the policy.
const PREPARES_SEGMENTS: u64 = 4;
const BAD_DISKS: u64 = 8;
/// Number of ids of one thread in one start of the program.
const WRITER_IDS: u64 = 100;
const SLOT: u16 = 1;
const RECORD_BYTES_MAX: u32 = 8 << 10;
