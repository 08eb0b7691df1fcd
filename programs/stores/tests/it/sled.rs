//! The elements of a set are the keys of a sled tree, which writes from a thread pool.

use std::fs::{self, File};

use programs_common::{create_atomically, sync_directory};
use programs_support::{check_store, check_store_finds};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible};
use sled::{Config, Db};

#[derive(Clone)]
struct Sled<const SYNCS: bool, const REMOVES_PARTIAL_SNAPSHOTS: bool> {
    tree: Db,
    file: String,
}

impl<const SYNCS: bool, const REMOVES_PARTIAL_SNAPSHOTS: bool> Client<Set>
    for Sled<SYNCS, REMOVES_PARTIAL_SNAPSHOTS>
{
    fn open(path: &str) -> Fallible<Self> {
        let open = |path| Config::new().path(path).segment_size(1 << 14).open();
        // sled syncs neither its configuration file nor its directory.
        create_atomically(path, |draft| Ok(open(draft.to_owned())?.flush().map(drop)?))?;
        if REMOVES_PARTIAL_SNAPSHOTS {
            remove_partial_snapshots(path)?;
        }
        let tree = open(path.into())?;
        sync_directory(path)?;
        Ok(Self { tree, file: format!("{path}/db") })
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let outcome = match operation {
            SetOperation::Add(element) => {
                self.tree.insert(element.to_be_bytes(), &[]).map(|_| SetOutcome::Changed)?
            }
            SetOperation::Remove(element) => {
                self.tree.remove(element.to_be_bytes()).map(|_| SetOutcome::Changed)?
            }
            SetOperation::Read => {
                let elements = self.tree.iter().keys().map(|key| Ok(u64::from_be_bytes((*key?).try_into()?)));
                SetOutcome::Elements(elements.collect::<Fallible<_>>()?)
            }
        };
        // Reads see changes before they are durable. On Linux, `flush` calls only `sync_file_range`.
        if SYNCS {
            self.tree.flush()?;
            File::open(&self.file)?.sync_all()?;
        }
        Ok(Answer::Done(outcome))
    }
}

/// sled writes a snapshot under a temporary name at each start. After a crash, it reads that file as its newest one.
fn remove_partial_snapshots(directory: &str) -> Fallible {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "generating") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

#[test]
fn keeps_each_element_across_crashes() {
    check_store::<_, Sled<true, true>>(Set::new());
}

#[test]
fn loses_a_write_without_a_flush() {
    check_store_finds::<_, Sled<false, true>>("are lost", Set::new());
}

#[test]
fn does_not_open_after_a_crash_during_a_snapshot() {
    check_store_finds::<_, Sled<true, false>>("corrupted", Set::new());
}
