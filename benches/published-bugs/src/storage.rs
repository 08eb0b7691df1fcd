//! Published bugs of storage engines. Each workload prints the number of records that it has confirmed.

use std::fs::{self, File};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::thread::sleep;
use std::time::Duration;

use okaywal::{Configuration, Entry, EntryId, LogManager, SegmentReader, WriteAheadLog};
use samestep_guest::Program;
use samestep_sim::{Chaos, StorageConfiguration, Test, mark_progress};

use crate::{Bug, random};

pub(crate) const BUGS: &[Bug] = &[
    Bug {
        name: "okaywal: entries are lost after a rollback",
        symptoms: &["confirmed records are lost"],
        define: |test| with_crashes(test, append_or_roll_back),
    },
    Bug {
        name: "redb 1: panic in the repair",
        symptoms: &["/tree_store/btree.rs"],
        define: |test| with_crashes(test, insert_with_redb_1),
    },
    Bug {
        name: "redb 4: a crash while the file grows",
        symptoms: &["/redb-4", "the database must open"],
        define: |test| with_crashes(test, grow_with_redb_4),
    },
    Bug {
        name: "redb 4: the repair validates a torn commit slot",
        symptoms: &["confirmed records are lost"],
        define: |test| {
            with_crashes(test, insert_with_redb_4);
            // Both slots are in one sector, which the default disk never tears. redb promises to survive such tears.
            test.chaos(chaos().storage(StorageConfiguration::default().atomic_bytes(1)));
        },
    },
];

/// A test of one server under the default faults. Each boot learns how many records the earlier ones have confirmed.
fn with_crashes(test: &mut Test, main: fn()) {
    let _store = test.node("store", 1, move |node| async move {
        let state = node.state().clone();
        let program = Program::new(main).arg(state.get::<u64>("confirmed").unwrap_or(0).to_string());
        let program = program.on_line(move |line| {
            line.parse::<u64>().into_iter().for_each(|count| state.publish("confirmed", count))
        });
        Ok(program.run(node.providers()).await?)
    });
    test.client("user", |node| async move {
        node.sleep(Duration::from_secs(11)).await;
        Ok(())
    });
    test.chaos(chaos());
}

/// A crash during the creation of a store is not what these bugs are about.
fn chaos() -> Chaos {
    Chaos::swarm().for_secs(10).without_first_start_crashes()
}

fn confirmed() -> u64 {
    std::env::args().nth(1).unwrap().parse().unwrap()
}

/// Checks the number of recovered records, and then adds one every half second. `add` returns whether it did.
fn serve(mut count: u64, mut add: impl FnMut(u64) -> bool) {
    assert!(count >= confirmed(), "confirmed records are lost");
    for directory in ["store", "."] {
        File::open(directory).unwrap().sync_all().unwrap();
    }
    loop {
        if add(count) {
            count += 1;
            println!("{count}");
            mark_progress("records");
        }
        sleep(Duration::from_millis(500));
    }
}

fn append_or_roll_back() {
    #[derive(Debug)]
    struct Counter(Arc<AtomicU64>);
    impl LogManager for Counter {
        fn recover(&mut self, entry: &mut Entry<'_>) -> io::Result<()> {
            self.0.fetch_add(matches!(entry.read_all_chunks(), Ok(Some(_))).into(), SeqCst);
            Ok(())
        }

        fn checkpoint_to(&mut self, _: EntryId, _: &mut SegmentReader, _: &WriteAheadLog) -> io::Result<()> {
            unreachable!("the log must stay below the size for a checkpoint")
        }
    }
    fs::create_dir_all("store").unwrap();
    let recovered = Arc::default();
    let log = Configuration::default_for("store")
        .preallocate_bytes(16_384)
        .open(Counter(Arc::clone(&recovered)))
        .unwrap();
    serve(recovered.load(SeqCst), |_| {
        let mut entry = log.begin_entry().unwrap();
        entry.write_chunk(&[1; 100]).unwrap();
        let commits = random(5) > 0;
        if commits { entry.commit().map(drop) } else { entry.rollback() }.unwrap();
        commits
    });
}

macro_rules! insert_with {
    ($name:ident, $redb:ident, $open:ident, $value_bytes:literal) => {
        fn $name() {
            use $redb::*;
            const TABLE: TableDefinition<u64, &[u8]> = TableDefinition::new("records");
            fs::create_dir_all("store").unwrap();
            let database = $open(|path| Database::create(path).expect("the database must open"));
            let count = database.begin_write().unwrap().open_table(TABLE).unwrap().len().unwrap();
            serve(count, |key| {
                let transaction = database.begin_write().unwrap();
                transaction.open_table(TABLE).unwrap().insert(key, &vec![1; $value_bytes][..]).unwrap();
                transaction.commit().unwrap();
                true
            });
        }
    };
}

insert_with!(insert_with_redb_1, redb_1, open_a_copy, 6_000);
insert_with!(insert_with_redb_4, redb_4, open_in_place, 8);
insert_with!(grow_with_redb_4, redb_4, open_in_place, 66_000);

fn open_in_place<T>(open: fn(&str) -> T) -> T {
    open(DATA)
}

/// Repairs a copy, so that a crash cannot interrupt the repair of the database itself. redb 1.0.5 does not survive
/// that, because of other bugs.
fn open_a_copy<T>(open: fn(&str) -> T) -> T {
    const COPY: &str = "store/copy";
    if confirmed() > 0 {
        fs::write(COPY, fs::read(DATA).unwrap()).unwrap();
    }
    let database = open(COPY);
    fs::rename(COPY, DATA).unwrap();
    database
}

const DATA: &str = "store/data";
