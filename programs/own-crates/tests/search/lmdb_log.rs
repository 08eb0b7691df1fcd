//! A service on `samestep-lmdb-log`, as its README describes one. It appends batches, starts epochs and saves
//! snapshots, while another thread reads the log.

use std::convert::Infallible;
use std::fs;
use std::path::Path;
use std::thread;

use programs_common::Fallible;
use samestep_lmdb_log::lock::{self, ProcessIds, WriteGuard};
use samestep_lmdb_log::{
    EpochLog, EpochWriter, Layout, LogTag, Replay, ReplayOptions, SnapshotStore, StateMachine, WriteError,
    WriteOptions,
};
use samestep_sim::Chaos;

use crate::store::{self, id_of, payload, random, report, start_number};

#[test]
fn confirmed_events_and_snapshots_survive() {
    programs_support::require_guests!();
    crate::search(32, |test| store::define::<Model>(test, serve, 0, Chaos::swarm()));
}

#[derive(Default)]
struct Model {
    confirmed: Vec<u64>,
    /// The batches that began after the last confirmed one. The log has the first few of them.
    in_doubt: Vec<Vec<u64>>,
    snapshot: u64,
}

impl store::Model for Model {
    fn handle(&mut self, verb: &str, numbers: &[u64]) {
        match verb {
            "opened" => {
                assert!(numbers.starts_with(&self.confirmed), "confirmed events are lost");
                let mut rest = &numbers[self.confirmed.len()..];
                for batch in &self.in_doubt {
                    rest = rest.strip_prefix(&batch[..]).unwrap_or(rest);
                }
                assert!(rest.is_empty(), "a batch is incomplete, or events are invented");
            }
            "appending" => self.in_doubt.push(numbers.to_vec()),
            "confirmed" => (self.confirmed, self.in_doubt) = (numbers.to_vec(), Vec::new()),
            "saved" => self.snapshot = numbers[0],
            "loaded" => assert!(numbers[0] >= self.snapshot, "a saved snapshot is lost"),
            _ => panic!("unknown fact {verb}"),
        }
    }
}

/// The ids of all events.
#[derive(Default)]
struct Ids(Vec<u64>);

impl StateMachine for Ids {
    type Error = Infallible;

    fn apply(&mut self, _: u64, payload: &[u8]) -> Result<(), Infallible> {
        self.0.push(id_of(payload));
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Vec<u8>, Infallible> {
        Ok(self.0.iter().flat_map(|id| id.to_le_bytes()).collect())
    }

    fn restore(&mut self, _: u64, state: &[u8]) -> Result<(), Infallible> {
        self.0 = state.as_chunks().0.iter().map(|id| u64::from_le_bytes(*id)).collect();
        Ok(())
    }
}

fn serve() -> Fallible {
    fs::create_dir_all(LOG)?;
    let guard = lock::write(&Path::new(LOG).join("lock"), ProcessIds::Honour)?;
    let epoch = Layout::default().epochs_in(LOG.as_ref())?.last().map_or(0, |epoch| epoch.number);
    let mut writer = open_epoch(epoch, &guard)?;
    let mut ids = read_all()?;
    report("opened", &ids);
    assert_eq!(writer.last(), ids.len() as u64, "the writer and the reader must agree");

    let snapshots = SnapshotStore::new("state/snapshots", LogTag([7; 16]));
    let loaded = snapshots.load(u64::MAX)?;
    assert!(loaded.damaged.is_empty(), "a crash must not corrupt a snapshot");
    let mut replay = match &loaded.snapshot {
        Some(snapshot) => Replay::restore(Ids::default(), snapshot)?,
        None => Replay::new(Ids::default()),
    };
    report("loaded", &[replay.number()]);
    assert!(ids.starts_with(&replay.machine().0), "the snapshot has events that the log lacks");

    for round in 0..=random(4) {
        let batch: Vec<u64> =
            (0..=random(3)).map(|number| start_number() * 100 + round * 10 + number).collect();
        report("appending", &batch);
        let reader = (random(3) == 0).then(|| thread::spawn(|| read_all().unwrap()));
        writer.append(batch.iter().copied().map(payload))?;
        let before = ids.len();
        ids.extend(batch);
        report("confirmed", &ids);
        if let Some(read) = reader.map(|reader| reader.join().unwrap()) {
            assert!(read == ids || read == ids[..before], "a reader must see a whole batch or none of it");
        }
        match random(4) {
            0 => {
                let epoch = writer.last();
                writer.close();
                writer = open_epoch(epoch, &guard)?;
            }
            1 => {
                let log = EpochLog::open(LOG.as_ref(), Layout::default())?;
                let mut reader = log.reader((replay.number() + 1).into())?;
                replay.run_with(&mut reader, &ReplayOptions::default(), Some(&snapshots), &mut ())?;
                assert_eq!(replay.machine().0, ids, "a replay must apply each event once");
                report("saved", &[replay.number()]);
            }
            _ => {}
        }
    }
    Ok(())
}

fn open_epoch(number: u64, guard: &WriteGuard) -> Fallible<EpochWriter<'_>> {
    let (layout, options) = (Layout::default(), WriteOptions::default().map_bytes(1 << 22));
    let directory = Path::new(LOG).join(layout.epoch_name(number));
    fs::create_dir_all(&directory)?;
    Ok(match EpochWriter::create(&directory, number, layout, options, guard) {
        Err(WriteError::Exists { .. }) => EpochWriter::open(&directory, number, layout, options, guard)?,
        created => created?,
    })
}

fn read_all() -> Fallible<Vec<u64>> {
    let (mut ids, mut reader) =
        (Vec::new(), EpochLog::open(LOG.as_ref(), Layout::default())?.reader(1.into())?);
    while let Some(event) = reader.next_event()? {
        ids.push(id_of(event.value));
    }
    Ok(ids)
}

const LOG: &str = "data/log";
