//! The names that survive power cuts: a file keeps one of the names that it had since its directory was synced. A
//! rename is never half done.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{File, FileKind, OpenOptions, RandomProvider, StorageProvider};
use samestep_sim::{
    CrashConfiguration, Down, FaultFamily, SimProviders, SimTime, SimWorld, StorageConfiguration, WorldConfig,
};

use crate::seeds::{self, node_of};

/// For each file, identified by its contents: its durable name, followed by later names. `None` means no name.
#[derive(Debug, Default)]
struct Model {
    files: BTreeMap<u64, Vec<NameThen>>,
    /// The change in flight: the files, and the names that they get.
    in_flight: Vec<(u64, Option<PathBuf>)>,
}

/// A name, and the directories that the change to this name affected.
type NameThen = (Option<PathBuf>, [Option<usize>; 2]);

const DIRS: [&str; 2] = ["p", "q"];

impl Model {
    fn name_of(&self, file: u64) -> Option<&PathBuf> {
        self.files[&file].last().and_then(|(name, _)| name.as_ref())
    }

    fn file_at(&self, path: &Path) -> Option<u64> {
        self.files.keys().copied().find(|file| self.name_of(*file).is_some_and(|name| name == path))
    }

    /// Starts to give `file` the name `to`. The file that had this name loses it.
    fn begin(&mut self, file: u64, to: Option<&PathBuf>) {
        let replaced = to.and_then(|to| self.file_at(to)).filter(|other| *other != file);
        self.in_flight = replaced.map(|other| (other, None)).into_iter().collect();
        self.in_flight.push((file, to.cloned()));
    }

    fn end(&mut self) {
        for (file, to) in std::mem::take(&mut self.in_flight) {
            let from =
                self.files.get(&file).and_then(|states| states.last()).and_then(|(name, _)| name.as_ref());
            let touched = [from.and_then(|from| dir_of(from)), to.as_ref().and_then(|to| dir_of(to))];
            self.files.entry(file).or_insert_with(|| vec![(None, [None; 2])]).push((to, touched));
        }
    }

    /// Makes all changes durable up to the last one that affected the directory.
    fn synced(&mut self, dir: usize) {
        for states in self.files.values_mut() {
            if let Some(last) = states.iter().rposition(|(_, touched)| touched.contains(&Some(dir))) {
                states.drain(..last);
                states[0].1 = [None; 2];
            }
        }
    }
}

fn dir_of(path: &Path) -> Option<usize> {
    DIRS.iter().position(|dir| path.starts_with(dir))
}

async fn make_dirs(providers: SimProviders) {
    for dir in DIRS {
        providers.storage().create_dir_all(Path::new(dir)).await.unwrap();
    }
    providers.storage().sync_dir(Path::new("")).await.unwrap();
}

/// Creates, renames, removes and syncs files until the power fails.
async fn program(providers: SimProviders, model: Rc<RefCell<Model>>, next_file: Rc<RefCell<u64>>) {
    let (storage, random) = (*providers.storage(), providers.random().clone());
    let below = |bound: u64| usize::try_from(random.next_u64() % bound).unwrap();
    loop {
        let path = Path::new(DIRS[below(2)]).join(["x", "y", "z"][below(3)]);
        let known = model.borrow().file_at(&path);
        match below(8) {
            0..2 if known.is_none() => {
                let file = next_file.replace_with(|file| *file + 1);
                model.borrow_mut().begin(file, Some(&path));
                let handle = storage.open(&path, OpenOptions::read_write().create_new()).await.unwrap();
                model.borrow_mut().end();
                handle.write_all_and_sync(file.to_le_bytes().to_vec(), 0).await.0.unwrap();
            }
            2..6 => {
                let Some(file) = known else { continue };
                let to = Path::new(DIRS[below(2)]).join(["x", "y", "z"][below(3)]);
                model.borrow_mut().begin(file, Some(&to));
                storage.rename(&path, &to).await.unwrap();
                model.borrow_mut().end();
            }
            6 => {
                let Some(file) = known else { continue };
                model.borrow_mut().begin(file, None);
                storage.remove(&path).await.unwrap();
                model.borrow_mut().end();
            }
            _ => {
                let dir = below(2);
                storage.sync_dir(Path::new(DIRS[dir])).await.unwrap();
                model.borrow_mut().synced(dir);
            }
        }
    }
}

/// The file at each name, identified by its contents. `None` if it was created but not written.
async fn survey(providers: SimProviders) -> BTreeMap<PathBuf, Option<u64>> {
    let mut found = BTreeMap::new();
    for dir in DIRS {
        for entry in providers.storage().list(Path::new(dir)).await.unwrap() {
            assert_eq!(entry.kind, FileKind::File);
            let path = Path::new(dir).join(entry.name);
            let file = providers.storage().open(&path, OpenOptions::read_only()).await.unwrap();
            let (_, bytes) = file.read_at(Vec::with_capacity(8), 0).await;
            let file = bytes.try_into().ok().map(u64::from_le_bytes);
            // Zeros mean that the length survived without the bytes.
            found.insert(path, file.filter(|file| *file != 0));
        }
    }
    found
}

fn run(seed: u64) -> (u64, u64) {
    // Unsynced bytes usually survive, so each file can be identified by its contents.
    let crash = CrashConfiguration { clean_probability: 0.1, ..CrashConfiguration::default() };
    let storage = StorageConfiguration { crash, ..StorageConfiguration::default() };
    let world = SimWorld::with_config(WorldConfig::new(seed).keep_trace().storage(storage));
    let node = node_of(&world, "node");
    let mut task = world.spawn(Some(node), "directories", make_dirs(world.providers(node)));
    world.block_on(&mut task).unwrap().unwrap();
    let (model, next_file) = (Rc::new(RefCell::new(Model::default())), Rc::new(RefCell::new(1)));
    let mut numbers = seeds::Numbers(seed);
    for _ in 0..4 {
        let program = program(world.providers(node), Rc::clone(&model), Rc::clone(&next_file));
        drop(world.spawn(Some(node), "program", program));
        let lives = Duration::from_micros(numbers.below(50_000));
        world.run_until(SimTime::ZERO.after(world.now() + lives));
        assert!(world.panics().is_empty(), "seed {seed}: {:?}", world.panics());
        world.kill(node, Down::Crash);
        world.boot(node);
        let mut task = world.spawn(Some(node), "survey", survey(world.providers(node)));
        let found = world.block_on(&mut task).unwrap().unwrap();
        check(seed, &mut model.borrow_mut(), &found);
        // Makes the present state durable, so that the next round starts from a known state.
        let storage = *world.providers(node).storage();
        let mut task = world.spawn(Some(node), "sync", async move {
            for dir in DIRS {
                storage.sync_dir(Path::new(dir)).await.unwrap();
            }
        });
        world.block_on(&mut task).unwrap().unwrap();
        let mut model = model.borrow_mut();
        model.files.clear();
        for (path, file) in found {
            // A file that was not written gets a new number.
            let file = file.unwrap_or_else(|| next_file.replace_with(|file| *file + 1));
            model.files.insert(file, vec![(Some(path), [None; 2])]);
        }
    }
    (world.faults().count(FaultFamily::LostName), world.faults().count(FaultFamily::Crash))
}

fn check(seed: u64, model: &mut Model, found: &BTreeMap<PathBuf, Option<u64>>) {
    model.files.retain(|_, states| !states.is_empty());
    let in_flight = std::mem::take(&mut model.in_flight);
    for (file, states) in &model.files {
        let mut names: Vec<Option<&PathBuf>> = states.iter().map(|(name, _)| name.as_ref()).collect();
        names.extend(in_flight.iter().filter(|(other, _)| other == file).map(|(_, name)| name.as_ref()));
        let here: Vec<_> =
            found.iter().filter(|(_, found)| **found == Some(*file)).map(|(path, _)| path).collect();
        assert!(here.len() <= 1, "seed {seed}: file {file} has the names {here:?}");
        let is_unwritten = here.is_empty() && found.values().any(Option::is_none);
        assert!(
            names.contains(&here.first().copied()) || is_unwritten,
            "seed {seed}: file {file} is at {here:?}, and was at {names:?} since its directory was synced"
        );
    }
}

#[test]
fn a_file_has_one_of_its_names_since_the_last_sync() {
    let seeds = seeds::count(200);
    let (mut lost, mut crashes) = (0, 0);
    for seed in 0..seeds {
        let (lost_here, crashes_here) = run(seed);
        lost += lost_here;
        crashes += crashes_here;
    }
    println!("{lost} names were lost in {crashes} crashes");
    assert!(lost > crashes / 4, "{lost} names in {crashes} crashes");
}

/// The name of the outer new directory is not durable yet, and that of the inner one only with even seeds.
#[test]
fn a_file_that_is_moved_to_a_new_dir_keeps_a_name() {
    for (seed, is_synced) in (0..100).flat_map(|seed| [(seed, false), (seed, true)]) {
        let world = SimWorld::with_config(WorldConfig::new(seed));
        let node = node_of(&world, "node");
        let storage = *world.providers(node).storage();
        let mut task = world.spawn(Some(node), "mover", async move {
            storage.create_dir_all(Path::new("p")).await.unwrap();
            drop(storage.open(Path::new("p/x"), OpenOptions::read_write().create_new()).await.unwrap());
            for dir in ["p", ""] {
                storage.sync_dir(Path::new(dir)).await.unwrap();
            }
            storage.create_dir_all(Path::new("new/newer")).await.unwrap();
            if seed % 2 == 0 {
                storage.sync_dir(Path::new("new")).await.unwrap();
            }
            storage.rename(Path::new("p/x"), Path::new("new/newer/x")).await.unwrap();
            if is_synced {
                storage.sync_dir(Path::new("p")).await.unwrap();
            }
        });
        world.block_on(&mut task).unwrap().unwrap();
        world.kill(node, Down::Crash);
        world.boot(node);
        let storage = *world.providers(node).storage();
        let mut task = world.spawn(Some(node), "finder", async move {
            let old = storage.metadata(Path::new("p/x")).await.is_ok();
            (old, storage.metadata(Path::new("new/newer/x")).await.is_ok())
        });
        let (old, new) = world.block_on(&mut task).unwrap().unwrap();
        assert!(old != new, "seed {seed}: old name {old}, new name {new}, synced {is_synced}");
        assert!(new || !is_synced, "seed {seed}: the synced directory still has the file");
    }
}
