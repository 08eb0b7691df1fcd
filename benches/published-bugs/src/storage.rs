//! Published bugs of storage engines. One thread changes a set every half second.

use std::fs::{self, File};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use okaywal::{Configuration, Entry, EntryId, LogManager, SegmentReader, WriteAheadLog};
use samestep_sim::{Chaos, StorageConfiguration, Test};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible, Workload};

use crate::{Bug, random};

pub(crate) const BUGS: &[Bug] = &[
    Bug {
        name: "okaywal: entries are lost after a rollback",
        symptoms: &["confirmed adds are lost"],
        define: with_crashes::<Okaywal>,
    },
    Bug {
        name: "redb 1: panic in the repair",
        symptoms: &["/tree_store/btree.rs"],
        define: with_crashes::<Redb1>,
    },
    Bug {
        name: "redb 4: a crash while the file grows",
        symptoms: &["/redb-4", "the store does not open"],
        define: with_crashes::<GrowingRedb4>,
    },
    Bug {
        name: "redb 4: the repair validates a torn commit slot",
        symptoms: &["confirmed adds are lost"],
        define: |test| {
            with_crashes::<Redb4>(test);
            // Both slots are in one sector, which the default disk never tears. redb promises to survive such tears.
            test.chaos(chaos().storage(StorageConfiguration::default().atomic_bytes(1)));
        },
    },
];

fn with_crashes<C: Client<Set> + Clone + Send>(test: &mut Test) {
    Workload::new(Set::new()).clients(1).pause(Duration::from_millis(500)).embedded::<C>(test, "store");
    test.chaos(chaos());
}

/// A crash during the creation of a store is not what these bugs are about.
fn chaos() -> Chaos {
    Chaos::swarm().for_secs(10).without_first_start_crashes()
}

/// No engine syncs the directories of its files.
fn sync_directories(path: &str) -> io::Result<()> {
    [path, "."].into_iter().try_for_each(|directory| File::open(directory)?.sync_all())
}

/// Each element is an entry of the log. One in five is rolled back.
#[derive(Clone)]
struct Okaywal {
    log: WriteAheadLog,
    elements: Elements,
}

#[derive(Clone, Debug, Default)]
struct Elements(Arc<Mutex<Vec<u64>>>);

impl LogManager for Elements {
    fn recover(&mut self, entry: &mut Entry<'_>) -> io::Result<()> {
        // An entry that a crash has cut off is not an element.
        for chunk in entry.read_all_chunks().into_iter().flatten().flatten() {
            self.0.lock().unwrap().push(u64::from_be_bytes(*chunk.first_chunk().unwrap()));
        }
        Ok(())
    }

    fn checkpoint_to(&mut self, _: EntryId, _: &mut SegmentReader, _: &WriteAheadLog) -> io::Result<()> {
        unreachable!("the log must stay below the size for a checkpoint")
    }
}

impl Client<Set> for Okaywal {
    fn open(path: &str) -> Fallible<Self> {
        fs::create_dir_all(path)?;
        let elements = Elements::default();
        let log = Configuration::default_for(path).preallocate_bytes(16_384).open(elements.clone())?;
        // A killed process can leave an entry that is not synced.
        fs::read_dir(path)?.try_for_each(|entry| File::open(entry?.path())?.sync_all())?;
        sync_directories(path)?;
        Ok(Self { log, elements })
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let mut elements = self.elements.0.lock().unwrap();
        match operation {
            SetOperation::Add(element) => {
                let mut entry = self.log.begin_entry()?;
                entry.write_chunk(&element.to_be_bytes().repeat(12))?;
                if random(5) == 0 {
                    entry.rollback()?;
                    return Ok(Answer::Refused);
                }
                entry.commit()?;
                elements.push(element);
                Ok(Answer::Done(SetOutcome::Changed))
            }
            SetOperation::Remove(_) => Ok(Answer::Refused),
            SetOperation::Read => Ok(Answer::Done(SetOutcome::Elements(elements.clone()))),
        }
    }
}

/// Each element is a key, with a value of `$value_bytes`.
macro_rules! adapter {
    ($name:ident, $redb:ident, $open:ident, $value_bytes:literal) => {
        #[derive(Clone)]
        struct $name(Arc<$redb::Database>);

        impl Client<Set> for $name {
            fn open(path: &str) -> Fallible<Self> {
                fs::create_dir_all(path)?;
                let database = $open(|file| Ok($redb::Database::create(file)?))?;
                sync_directories(path)?;
                Ok(Self(Arc::new(database)))
            }

            fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
                use $redb::ReadableTable;
                let transaction = self.0.begin_write()?;
                let mut table = transaction.open_table($redb::TableDefinition::<u64, &[u8]>::new("set"))?;
                match operation {
                    SetOperation::Add(element) => drop(table.insert(element, &vec![1; $value_bytes][..])?),
                    SetOperation::Remove(element) => drop(table.remove(element)?),
                    SetOperation::Read => {
                        let elements = table.iter()?.map(|row| Ok(row?.0.value()));
                        return Ok(Answer::Done(SetOutcome::Elements(elements.collect::<Fallible<_>>()?)));
                    }
                }
                drop(table);
                transaction.commit()?;
                Ok(Answer::Done(SetOutcome::Changed))
            }
        }
    };
}

adapter!(Redb1, redb_1, open_a_copy, 6_000);
adapter!(Redb4, redb_4, open_in_place, 8);
adapter!(GrowingRedb4, redb_4, open_in_place, 66_000);

fn open_in_place<T>(open: fn(&str) -> Fallible<T>) -> Fallible<T> {
    open(DATA)
}

/// Repairs a copy, so that a crash cannot interrupt the repair of the database itself. redb 1.0.5 does not survive
/// that, because of other bugs.
fn open_a_copy<T>(open: fn(&str) -> Fallible<T>) -> Fallible<T> {
    const COPY: &str = "store/copy";
    if fs::exists(DATA)? {
        fs::write(COPY, fs::read(DATA)?)?;
    }
    let database = open(COPY)?;
    fs::rename(COPY, DATA)?;
    Ok(database)
}

const DATA: &str = "store/data";
