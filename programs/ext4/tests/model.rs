//! Holds sim's model of ext4 to the recorded states, in both directions.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use ext4_states::{
    CHANGED_MODE, NAMES, Pattern, Phase, Step, Table, WAIT_SECONDS, content_lines, describe, patterns,
};
use samestep_provider_traits::workload::Shutdown;
use samestep_provider_traits::{Attributes, File, NewEntry, OpenOptions, StorageProvider};
use samestep_sim::command::{ImageEntry, ImageKind};
use samestep_sim::crash::{Action, Area, Recording, Scope, Walk, run_once};
use samestep_sim::{Chaos, Check, Down, SimContext, StorageConfiguration, Test};

#[test]
fn each_state_of_ext4_is_reachable_and_each_other_one_has_a_reason() {
    let (recorded, model) = (recorded(), model(4096));
    assert!(recorded.0.keys().eq(model.0.keys()), "the patterns have changed: run `record`");
    let (missing, others) = (recorded.without(&model), model.without(&recorded));
    let (unexplained, stale) = (others.without(&explained()), explained().without(&others));
    assert!(
        missing.0.is_empty() && unexplained.0.is_empty() && stale.0.is_empty(),
        "the model cannot reach:\n{missing}\nreasons.txt lacks:\n{unexplained}\nreasons.txt needs no longer:\n{stale}"
    );
}

#[test]
fn small_sectors_add_only_torn_pages() {
    let others = model(512).without(&recorded()).without(&explained());
    assert!(!others.0.is_empty(), "no page was torn");
    let has_tear = |file: &str| {
        let lengths = file.split(['=', ',']).skip(1).filter_map(|run| run.get(1..)?.parse::<u64>().ok());
        let mut end = 0;
        lengths.into_iter().any(|length| {
            end += length;
            end % 512 == 0 && end % 4096 != 0
        })
    };
    for (pattern, states) in &others.0 {
        for state in states.keys() {
            assert!(state.split(' ').any(has_tear), "{pattern}: {state}");
        }
    }
}

#[test]
fn the_enumeration_reaches_most_recorded_states_and_invents_none() {
    let (recorded, enumerated) = (recorded(), enumerated());
    let invented = enumerated.without(&recorded).without(&explained());
    let missing = recorded.without(&enumerated);
    let count = |table: &Table| table.0.values().flatten().count();
    assert!(invented.0.is_empty(), "the model cannot reach:\n{invented}");
    assert!(count(&missing) <= 10, "of {} states, the enumeration misses:\n{missing}", count(&recorded));
}

/// The states that `samestep crash` tries.
fn enumerated() -> Table {
    let mut table = Table::default();
    for pattern in patterns().into_iter().map(Arc::new) {
        let recording = record(&pattern);
        let mut walk = Walk::new(&recording, Scope::Within(Area::below("".as_ref())));
        let mut by_digest = BTreeMap::new();
        for (index, step) in recording.steps.iter().enumerate().filter(|(_, step)| step.output[0] > 0) {
            walk.advance(index);
            let reaches = [false, true].into_iter().filter_map(|is_far| recording.reach(index, is_far));
            for plan in reaches.flat_map(|reach| walk.plans(reach)).collect::<Vec<_>>() {
                let state = describe(walk.snapshot(plan).entries().iter().map(file_of));
                assert_eq!(*by_digest.entry(walk.state(plan).digest).or_insert_with(|| state.clone()), state);
                table.add(
                    pattern.name,
                    state,
                    if step.action == Action::End { Phase::After } else { Phase::During },
                );
            }
        }
    }
    table
}

/// One byte of output marks the end of the setup.
fn record(pattern: &Arc<Pattern>) -> Recording {
    let (sender, recordings) = mpsc::channel();
    let (failure, _) = run_once(0, &|test| {
        test.ext4_disks();
        let shared = (Arc::clone(pattern), sender.clone());
        test.client("program", move |node| {
            let (pattern, sender) = shared.clone();
            async move {
                node.begin_recording(None, &[])?;
                set_up(&node, &pattern).await?;
                node.record_output(0, 1);
                for step in &pattern.steps {
                    perform(&node, step).await?;
                }
                Ok(sender.send(node.end_recording())?)
            }
        });
    });
    assert_eq!(failure, None);
    recordings.try_recv().unwrap()
}

fn file_of(entry: &ImageEntry) -> (&str, u32, Vec<u8>) {
    let ImageKind::File { len, data, .. } = &entry.kind else { panic!("a pattern must make only files") };
    let mut bytes = vec![0; usize::try_from(*len).unwrap()];
    for (offset, part) in data {
        bytes[usize::try_from(*offset).unwrap()..][..part.len()].copy_from_slice(part);
    }
    (entry.path.to_str().unwrap(), entry.mode, bytes)
}

fn recorded() -> Table {
    let mut table = Table::default();
    content_lines(include_str!("../ext4.txt")).for_each(|line| table.add_line(line));
    table
}

fn explained() -> Table {
    let mut table = Table::default();
    for paragraph in include_str!("../reasons.txt").split_terminator("\n\n") {
        assert!(paragraph.starts_with('#'), "states must follow their reason:\n{paragraph}");
        content_lines(paragraph).for_each(|line| table.add_line(line));
    }
    table
}

/// The states that the model leaves on a disk with sectors of this size.
fn model(sector_bytes: usize) -> Table {
    let table = Arc::new(Mutex::new(Table::default()));
    let mut storage = StorageConfiguration::default().sector_bytes(sector_bytes).atomic_bytes(sector_bytes);
    storage.crash.clean_probability = 0.0;
    storage.crash.lose_all_probability = 0.05;
    for pattern in patterns().into_iter().map(Arc::new) {
        let check =
            Check::new().seeds(1).check_every(0).ignore_environment().without_regressions().without_process();
        let report = check.report(|test| {
            test.ext4_disks();
            test.chaos(Chaos::none().storage(storage.clone()).for_duration(Duration::from_secs(1_000_000)));
            cut_power_repeatedly(test, &pattern, &table);
        });
        assert!(report.is_ok(), "{}", report.text());
    }
    std::mem::take(&mut table.lock().unwrap())
}

/// The plan of one power cut.
#[derive(Clone, Default)]
struct Trial {
    step_count: usize,
    has_performed: Shutdown,
    has_ended: Shutdown,
}

/// At each boot, the server looks at the files, and performs some steps of the pattern again.
fn cut_power_repeatedly(test: &mut Test, pattern: &Arc<Pattern>, table: &Arc<Mutex<Table>>) {
    let trial = Rc::new(RefCell::new(Trial::default()));
    let last_phase = Rc::new(RefCell::new(None));
    let shared = (Rc::clone(&trial), Arc::clone(pattern), Arc::clone(table));
    let _server = test.node("server", 1, move |node| {
        let ((trial, pattern, table), last_phase) = (shared.clone(), Rc::clone(&last_phase));
        async move {
            let trial = trial.borrow().clone();
            let phase = if trial.step_count == pattern.steps.len() { Phase::After } else { Phase::During };
            if let Some(phase) = last_phase.replace(Some(phase)) {
                let state = take_files(&node).await?;
                table.lock().unwrap().add(pattern.name, state, phase);
            }
            set_up(&node, &pattern).await?;
            for step in &pattern.steps[..trial.step_count] {
                perform(&node, step).await?;
            }
            trial.has_performed.request();
            std::future::pending().await
        }
    });
    let (has_ended, step_count) = (trial.borrow().has_ended.clone(), pattern.steps.len() as u64);
    test.client("user", move |_| {
        let has_ended = has_ended.requested();
        async move {
            has_ended.await;
            Ok(())
        }
    });
    test.inject("power cuts", move |faults| async move {
        for _ in 0..TRIALS {
            let has_performed = trial.borrow().has_performed.requested();
            has_performed.await;
            // The last two come between a writeback and its commit.
            let millis = [0, 0, 0, 0, 0, 0, 200, 37_000][usize::try_from(faults.pick(8))?];
            faults.sleep(Duration::from_millis(millis)).await;
            let step_count = usize::try_from(step_count.min(1 + faults.pick(step_count + 1)))?;
            trial.replace_with(|last| Trial { step_count, has_performed: Shutdown::new(), ..last.clone() });
            faults.reboot("server", Down::Crash, Duration::ZERO).await;
        }
        trial.borrow().has_ended.request();
        Ok(())
    });
}

/// Describes the files, and removes them.
async fn take_files(node: &SimContext) -> io::Result<String> {
    let (storage, mut files) = (node.storage(), Vec::new());
    for name in NAMES {
        let metadata = match storage.metadata(name.as_ref()).await {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        let file = storage.open(name.as_ref(), OpenOptions::read_only()).await?;
        let (result, bytes) = file.read_exact_at(vec![0; usize::try_from(metadata.len).unwrap()], 0).await;
        result?;
        files.push((name, metadata.mode.unwrap_or(0), bytes));
        storage.remove(name.as_ref()).await?;
    }
    Ok(describe(files))
}

async fn set_up(node: &SimContext, pattern: &Pattern) -> Result<(), Box<dyn Error>> {
    for step in pattern.setup.iter().chain([&Step::Wait]) {
        perform(node, step).await?;
    }
    Ok(())
}

async fn perform(node: &SimContext, step: &Step) -> io::Result<()> {
    let storage = node.storage();
    let open = |name: &str| storage.open(name.as_ref(), OpenOptions::read_write().create());
    match step {
        Step::Create(name) => open(name).await.map(drop),
        Step::Write { name, offset, bytes } => open(name).await?.write_all_at(bytes.clone(), *offset).await.0,
        Step::Append(name, bytes) => {
            let len = storage.metadata(name.as_ref()).await?.len;
            open(name).await?.write_all_at(bytes.clone(), len).await.0
        }
        Step::Rewrite(name, bytes) => {
            let file = storage.open(name.as_ref(), OpenOptions::read_write().create_empty()).await?;
            file.write_all_at(bytes.clone(), 0).await.0
        }
        Step::Resize(name, len) => open(name).await?.set_len(*len).await,
        Step::Allocate(name, len) => open(name).await?.allocate(*len).await,
        Step::Rename(from, to) => storage.rename(from.as_ref(), to.as_ref()).await,
        Step::Link(original, name) => {
            storage.create_entry(name.as_ref(), NewEntry::HardLink { original: original.into() }).await
        }
        Step::Remove(name) => storage.remove(name.as_ref()).await,
        Step::Chmod(name) => {
            let mut attributes = Attributes::default();
            attributes.mode = Some(CHANGED_MODE);
            storage.set_attributes(name.as_ref(), attributes).await
        }
        Step::Fsync(name) => open(name).await?.sync_all().await,
        Step::Fdatasync(name) => open(name).await?.sync_data().await,
        Step::SyncDirectory => storage.sync_dir("".as_ref()).await,
        Step::Wait => {
            node.sleep(Duration::from_secs(WAIT_SECONDS)).await;
            Ok(())
        }
    }
}

const TRIALS: usize = 4000;
