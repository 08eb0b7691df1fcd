//! Runs random scripts of several callers on a disk that is full now and then, and compares the log with the model.
//!
//! The callers take turns, so the model is exact. A full disk may roll the log back to any contents since the last
//! sync. Each caller whose change is gone must then get an error before one of its syncs succeeds.
#![expect(clippy::disallowed_methods, reason = "the tests need threads")]

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use samestep_memory_providers::{MemoryDisk, MemoryWorld};
use samestep_provider_traits::{Providers, StorageProvider};
use samestep_wal::{AsyncWal, Error, Index, Options, ReadError, ReplaySource, Wal};

use crate::model::{ByIndex, Call, Model, contents, options, try_run};
use crate::random::{call, config, policy};
use crate::recorder;
use crate::support::disk::{SimDisk, Tear, crash_images};
use crate::support::hooked::Hooked;
use crate::switch::Switch;

#[derive(Clone, Copy, Debug)]
struct Step {
    caller: usize,
    action: Action,
    is_full: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Call(Call),
    Flush,
    /// Reads from this many entries before the end on: by index, as a range, or as a replay after a snapshot.
    Read(u64),
    Range(u64),
    Replay(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let action = prop_oneof![
        12 => call().prop_map(Action::Call),
        3 => Just(Action::Call(Call::Sync)),
        1 => Just(Action::Flush),
        1 => (1..4_u64).prop_map(Action::Read),
        1 => (1..9_u64).prop_map(Action::Range),
        2 => (0..20_u64).prop_map(Action::Replay),
    ];
    let step = (0..CALLERS, action, prop::bool::weighted(0.25));
    vec(step.prop_map(|(caller, action, is_full)| Step { caller, action, is_full }), 1..60)
}

fn any_options() -> impl Strategy<Value = Options> {
    let every = prop_oneof![3 => Just(None), 1 => (2..9_u32).prop_map(Some)];
    (policy(Duration::from_secs(3600)), every, prop_oneof![Just(0_usize), Just(700), Just(5000)])
        .prop_map(|(commit, every, buffer_bytes)| options(commit, every).buffer_bytes(buffer_bytes))
}

/// The model of the log, and of what its callers know.
struct Oracle {
    /// The contents after each change that may still be rolled back, and the caller that made it.
    versions: Vec<(Model, usize)>,
    /// Callers that lost a change and do not know it.
    unaware: BTreeSet<usize>,
    /// Callers that may get one error without a new fault.
    may_fail: BTreeSet<usize>,
}

impl Oracle {
    fn new() -> Self {
        Self { versions: vec![(Model::new(), 0)], unaware: BTreeSet::new(), may_fail: BTreeSet::new() }
    }

    fn now(&self) -> &Model {
        &self.versions.last().expect("there is one").0
    }

    /// Checks a step. If the fault has hit it, `found` has the contents of the log afterwards.
    fn check(
        &mut self,
        Step { caller, action, .. }: Step,
        outcome: &Result<(), Error>,
        found: Option<Model>,
    ) {
        let is_silent = matches!(action, Action::Call(Call::Prune { .. } | Call::Restart { .. }));
        let is_write = matches!(action, Action::Call(_) | Action::Flush) && !is_silent;
        if let Err(error) = outcome {
            assert!(error.is_no_space(), "{error:?}");
            assert!(found.is_some() || self.may_fail.contains(&caller), "an error without a cause");
        }
        match (found, action) {
            (Some(found), _) => self.roll_back(action, outcome.is_ok(), found),
            (None, Action::Call(call)) if outcome.is_ok() => {
                self.versions.push((after(self.now(), call), caller));
            }
            (None, _) => {}
        }
        if is_write && outcome.is_err() {
            self.unaware.remove(&caller);
            self.may_fail.remove(&caller);
        }
        if matches!(action, Action::Call(Call::Sync | Call::Rotate) | Action::Flush) && outcome.is_ok() {
            assert!(
                !self.unaware.contains(&caller),
                "{action:?} succeeded, but a change of its caller is gone"
            );
        }
        let is_written =
            is_silent || matches!(action, Action::Call(Call::Sync | Call::Rotate) | Action::Flush);
        if is_written && outcome.is_ok() {
            self.versions.drain(..self.versions.len() - 1);
        }
    }

    fn roll_back(&mut self, action: Action, is_ok: bool, found: Model) {
        let newest = self.versions.len() - 1;
        let is_found = |at: usize, old: &Model| match action {
            Action::Call(call @ Call::Prune { .. }) if is_ok => after(old, call) == found,
            // A prune that fails may have removed the first of its entries.
            Action::Call(Call::Prune { front }) => {
                (0..=front).any(|front| after(old, Call::Prune { front }) == found)
            }
            Action::Call(call) if is_ok => at == newest && after(old, call) == found,
            // These calls may fail after their effect.
            Action::Call(call @ (Call::Truncate { .. } | Call::Restart { .. })) => {
                *old == found || after(old, call) == found
            }
            _ => *old == found,
        };
        let kept = (0..=newest).rfind(|&at| is_found(at, &self.versions[at].0));
        let kept = kept.unwrap_or_else(|| panic!("{found:?} was never the log's content"));
        let changes = self.versions[kept..].windows(2).filter(|pair| pair[0].0 != pair[1].0);
        self.unaware.extend(changes.map(|pair| pair[1].1));
        self.may_fail.extend(0..CALLERS);
        self.versions = vec![(found, 0)];
    }
}

fn after(model: &Model, call: Call) -> Model {
    let mut model = model.clone();
    model.apply(call);
    model
}

/// Checks entries that were read from `from` up to `end`. If `from` is pruned, the read must have failed.
fn check_read(
    model: &Model,
    from: u64,
    end: u64,
    read: Result<Vec<Vec<u8>>, ReadError>,
) -> Result<(), Error> {
    match read {
        Err(ReadError::Pruned { first }) => assert!(from < model.first && first.get() == model.first),
        Err(ReadError::NotWritten { .. }) => assert!(end > model.next),
        read => {
            let expected = (from..end).map(|index| model.entries.get(&index).map(|entry| entry.1.clone()));
            assert_eq!(Some(read?), expected.collect(), "entries {from}..{end}");
        }
    }
    Ok(())
}

fn act(wal: &Wal<Hooked>, action: Action, model: &Model) -> Result<(), Error> {
    let from = |back| model.next.saturating_sub(back).max(1);
    match action {
        Action::Call(call) => try_run(wal, call),
        Action::Flush => Ok(wal.flush()?),
        Action::Read(back) => {
            let read = wal.read(Index::new(from(back))).map(|entry| vec![entry.payload.to_vec()]);
            check_read(model, from(back), from(back) + 1, read)
        }
        Action::Range(back) => {
            let read = wal.entries(Index::new(from(back))..Index::new(model.next), u64::MAX);
            let read = read.map(|entries| entries.iter().map(|entry| entry.payload.to_vec()).collect());
            check_read(model, from(back), model.next, read)
        }
        Action::Replay(back) => {
            let boundary = wal.reader(Index::new(from(back)))?.pruned_through();
            assert_eq!(boundary.map_or(0, Index::get), model.first - 1);
            let read = wal.reader_exact(Index::new(from(back))).map(|mut reader| {
                std::iter::from_fn(|| Some(reader.next_record().unwrap()?.payload.to_vec())).collect()
            });
            check_read(model, from(back), model.next, read)
        }
    }
}

async fn act_async<S: StorageProvider>(
    wal: &mut AsyncWal<S>,
    action: Action,
    model: &Model,
) -> Result<(), Error> {
    let from = |back| model.next.saturating_sub(back).max(1);
    match action {
        Action::Call(call) => recorder::try_run(wal, call).await,
        Action::Flush => Ok(wal.flush().await?),
        Action::Read(back) => {
            let read = wal.read(Index::new(from(back))).await.map(|entry| vec![entry.payload.to_vec()]);
            check_read(model, from(back), from(back) + 1, read)
        }
        Action::Range(back) => {
            let read = wal.entries(Index::new(from(back))..Index::new(model.next), u64::MAX).await;
            let read = read.map(|entries| entries.iter().map(|entry| entry.payload.to_vec()).collect());
            check_read(model, from(back), model.next, read)
        }
        Action::Replay(back) => {
            let replay = async {
                let (mut reader, mut payloads) =
                    (wal.reader_exact(Index::new(from(back))).await?, Vec::new());
                while let Some(entry) = reader.next_entry().await? {
                    payloads.push(entry.payload.to_vec());
                }
                Ok(payloads)
            };
            let read = replay.await;
            check_read(model, from(back), model.next, read)
        }
    }
}

/// Starts a thread, and returns a function that runs an action there.
fn caller(wal: Arc<Wal<Hooked>>) -> impl Fn(Action, &Model) -> Result<(), Error> {
    let (actions, received) = mpsc::channel::<(Action, Model)>();
    let (sender, outcomes) = mpsc::channel();
    thread::spawn(move || {
        received.iter().try_for_each(|(action, model)| sender.send(act(&wal, action, &model)))
    });
    move |action, model| {
        actions.send((action, model.clone())).unwrap();
        outcomes.recv().expect("the caller's thread has panicked")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sharing {
    Nothing,
    Handle,
    Thread,
}

proptest! {
    #![proptest_config(config(128, 4000))]

    #[test]
    fn no_sync_succeeds_for_a_lost_change(
        steps in steps(),
        options in any_options(),
        sharing in prop_oneof![Just(Sharing::Nothing), Just(Sharing::Handle), Just(Sharing::Thread)],
    ) {
        let (disk, full) = Switch::full_disk();
        let wal = Arc::new(disk.open(options.clone()));
        let handle = || if sharing == Sharing::Handle { Arc::clone(&wal) } else { Arc::new((*wal).clone()) };
        let handles = [(); CALLERS].map(|()| handle());
        let threads = handles.clone().map(caller);
        let mut oracle = Oracle::new();
        for step in steps {
            let hits = full.hits.load(SeqCst);
            full.is_on.store(step.is_full, SeqCst);
            let outcome = match sharing {
                Sharing::Thread => act(&handles[step.caller], step.action, oracle.now()),
                _ => threads[step.caller](step.action, oracle.now()),
            };
            full.is_on.store(false, SeqCst);
            let is_hit = full.hits.load(SeqCst) > hits;
            oracle.check(step, &outcome, is_hit.then(|| contents(&mut (*wal).clone(), ByIndex::No).unwrap()));
            prop_assert_eq!(wal.next_index().get(), oracle.now().next);
        }
        wal.sync().or_else(|_| wal.sync()).unwrap();
        for image in crash_images(&disk.disk.0.borrow(), Tear::Sectors, 2) {
            let (mut wal, _) = Wal::open_on(SimDisk::from_image(&image), options.clone()).unwrap();
            prop_assert_eq!(&contents(&mut wal, ByIndex::No).unwrap(), oracle.now());
        }
    }

    #[test]
    fn no_asynchronous_sync_succeeds_for_a_lost_change(steps in steps(), options in any_options()) {
        let disk = MemoryDisk::new();
        let world = MemoryWorld::with_disk(1, disk.clone());
        let mut oracle = Oracle::new();
        world.block_on(|providers| {
            let (oracle, options) = (&mut oracle, options.clone());
            async move {
                let (mut wal, _) = AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap();
                // The fault hits the next operation. If that were a sync, it would poison the log.
                let mut starts_with_write = true;
                for step in steps {
                    let (changes, is_full) = (disk.change_count(), step.is_full && starts_with_write);
                    disk.fail_after(if is_full { 0 } else { u64::MAX }, io::ErrorKind::StorageFull);
                    let outcome = act_async(&mut wal, step.action, oracle.now()).await;
                    disk.fail_after(u64::MAX, io::ErrorKind::StorageFull);
                    let is_hit = is_full && disk.change_count() > changes;
                    let is_staged = outcome.is_ok() && matches!(step.action, Action::Call(Call::Append { .. }));
                    let is_idle = disk.change_count() == changes;
                    starts_with_write = !wal.has_unsynced() || (is_idle && (starts_with_write || is_staged));
                    let found = if is_hit { Some(recorder::contents(&mut wal).await) } else { None };
                    oracle.check(Step { caller: 0, ..step }, &outcome, found);
                    assert_eq!(wal.next_index().get(), oracle.now().next);
                }
                if wal.sync().await.is_err() {
                    wal.sync().await.unwrap();
                }
            }
        });
        let found = world.power_cut().block_on(|providers| async move {
            recorder::contents(&mut AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap().0).await
        });
        prop_assert_eq!(&found, oracle.now());
    }
}

const CALLERS: usize = 3;
