//! Runs random scripts of several callers on a disk that is full now and then, and compares the log with the model.
//!
//! The callers take turns, so the model is exact: the log has each change whose call returned `Ok`, and no other.
#![expect(clippy::disallowed_methods, reason = "the tests need threads")]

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

/// Applies a step to `model`. If the fault has hit it, `found` has the contents of the log afterwards.
fn check(model: &mut Model, action: Action, outcome: &Result<(), Error>, found: Option<Model>) {
    let mut allowed = vec![model.clone()];
    match (action, outcome) {
        (Action::Call(call), Ok(())) => allowed = vec![after(model, call)],
        // A prune that fails may have removed the first of its entries.
        (Action::Call(Call::Prune { front }), Err(_)) => {
            allowed.extend((1..=front).map(|front| after(model, Call::Prune { front })));
        }
        // These calls may fail after their effect.
        (Action::Call(call @ (Call::Truncate { .. } | Call::Restart { .. })), Err(_)) => {
            allowed.push(after(model, call));
        }
        (Action::Call(_) | Action::Flush, Err(_)) | (_, Ok(())) => {}
        (_, Err(error)) => panic!("a full disk must not fail a read: {error:?}"),
    }
    if let Err(error) = outcome {
        assert!(error.is_no_space() && found.is_some(), "{error:?}");
    }
    *model = found.unwrap_or_else(|| allowed[0].clone());
    assert!(allowed.contains(model), "{action:?} returned {outcome:?}, and left {model:?}");
}

/// Whether the success of `action` means that all changes are durable.
fn is_sync(action: Action) -> bool {
    matches!(action, Action::Call(Call::Sync | Call::Rotate | Call::Prune { .. } | Call::Restart { .. }))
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
            let boundary = wal.reader(Index::new(0))?.pruned_through();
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
        has_block_ops: bool,
    ) {
        let (mut disk, full) = Switch::full_disk();
        disk.has_block_ops = has_block_ops;
        let wal = Arc::new(disk.open(options.clone()));
        let handle = || if sharing == Sharing::Handle { Arc::clone(&wal) } else { Arc::new((*wal).clone()) };
        let handles = [(); CALLERS].map(|()| handle());
        let threads = handles.clone().map(caller);
        let mut model = Model::new();
        for step in steps {
            let hits = full.hits.load(SeqCst);
            full.is_on.store(step.is_full, SeqCst);
            let outcome = match sharing {
                Sharing::Thread => act(&handles[step.caller], step.action, &model),
                _ => threads[step.caller](step.action, &model),
            };
            let is_hit = full.hits.load(SeqCst) > hits;
            let found = is_hit.then(|| contents(&mut (*wal).clone(), ByIndex::No).unwrap());
            full.is_on.store(false, SeqCst);
            check(&mut model, step.action, &outcome, found);
            prop_assert!(!(is_sync(step.action) && outcome.is_ok() && wal.has_unsynced()));
            prop_assert_eq!(wal.next_index().get(), model.next);
        }
        wal.sync().unwrap();
        for image in crash_images(&disk.disk.0.borrow(), Tear::Sectors, 2) {
            let (mut wal, _) = Wal::open_on(SimDisk::from_image(&image), options.clone()).unwrap();
            prop_assert_eq!(&contents(&mut wal, ByIndex::No).unwrap(), &model);
        }
    }

    #[test]
    fn no_asynchronous_sync_succeeds_for_a_lost_change(steps in steps(), options in any_options()) {
        let disk = MemoryDisk::new();
        let world = MemoryWorld::with_disk(1, disk.clone());
        let mut model = Model::new();
        world.block_on(|providers| {
            let (model, options) = (&mut model, options.clone());
            async move {
                let (mut wal, _) = AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap();
                // The fault hits the next operation. If that were a sync, it would poison the log.
                let mut starts_with_write = true;
                for step in steps {
                    let (changes, is_full) = (disk.change_count(), step.is_full && starts_with_write);
                    disk.fail_after(if is_full { 0 } else { u64::MAX }, io::ErrorKind::StorageFull);
                    let outcome = act_async(&mut wal, step.action, model).await;
                    disk.fail_after(u64::MAX, io::ErrorKind::StorageFull);
                    let is_hit = is_full && disk.change_count() > changes;
                    let is_staged = outcome.is_ok() && matches!(step.action, Action::Call(Call::Append { .. }));
                    let is_idle = disk.change_count() == changes;
                    starts_with_write = !wal.has_unsynced() || (is_idle && (starts_with_write || is_staged));
                    let found = if is_hit { Some(recorder::contents(&mut wal).await) } else { None };
                    check(model, step.action, &outcome, found);
                    assert_eq!(wal.next_index().get(), model.next);
                }
                wal.sync().await.unwrap();
            }
        });
        let found = world.power_cut().block_on(|providers| async move {
            recorder::contents(&mut AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap().0).await
        });
        prop_assert_eq!(&found, &model);
    }
}

const CALLERS: usize = 3;
