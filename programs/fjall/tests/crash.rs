//! Lists in two keyspaces of fjall, whose transactions must be atomic and durable.

use std::fs;
use std::path::Path;

use fjall::{KeyspaceCreateOptions, PersistMode, Readable, SingleWriterTxDatabase, SingleWriterTxKeyspace};
use programs_common::{create_atomically, sync_directory};
use programs_support::{check_store, check_store_finds};
use samestep_workloads::oracle::{Answer, Isolation, ListOperation, Transactions};
use samestep_workloads::{Client, Fallible};

#[derive(Clone)]
struct Fjall<const SYNCS_DIRECTORIES: bool> {
    database: SingleWriterTxDatabase,
    keyspaces: [SingleWriterTxKeyspace; 2],
}

impl<const SYNCS_DIRECTORIES: bool> Client<Transactions> for Fjall<SYNCS_DIRECTORIES> {
    /// A crash in the first `open` can leave a directory that never opens.
    fn open(path: &str) -> Fallible<Self> {
        if SYNCS_DIRECTORIES {
            create_atomically(path, |draft| Self::open_in(draft).map(drop))?;
        } else if !fs::exists(path)? {
            _ = fs::remove_dir_all("draft");
            Self::open_in("draft".as_ref())?;
            fs::rename("draft", path)?;
        }
        sync_directory(".")?;
        Self::open_in(path.as_ref())
    }

    fn call(&mut self, steps: Vec<ListOperation>) -> Fallible<Answer<Vec<Vec<u64>>>> {
        let mut transaction = self.database.write_tx().durability(Some(PersistMode::SyncAll));
        let mut reads = Vec::new();
        for step in steps {
            let (ListOperation::Append(key, _) | ListOperation::Read(key)) = step;
            let keyspace = &self.keyspaces[usize::from(key % 2 == 1)];
            let list = transaction.get(keyspace, key.to_be_bytes())?.unwrap_or_default();
            match step {
                ListOperation::Append(_, value) => {
                    transaction.insert(
                        keyspace,
                        key.to_be_bytes(),
                        [&list[..], &value.to_be_bytes()].concat(),
                    );
                }
                ListOperation::Read(_) => {
                    reads.push(list.as_chunks().0.iter().copied().map(u64::from_be_bytes).collect());
                }
            }
        }
        transaction.commit()?;
        Ok(Answer::Done(reads))
    }
}

impl<const SYNCS_DIRECTORIES: bool> Fjall<SYNCS_DIRECTORIES> {
    fn open_in(directory: &Path) -> Fallible<Self> {
        let database = SingleWriterTxDatabase::builder(directory).open()?;
        let keyspace = |name| database.keyspace(name, KeyspaceCreateOptions::default);
        Ok(Self { keyspaces: [keyspace("even")?, keyspace("odd")?], database })
    }
}

const CHECKER: Transactions = Transactions::new(Isolation::StrictSerializable);

#[test]
fn transactions_are_strictly_serializable_across_crashes() {
    check_store::<_, Fjall<true>>(CHECKER);
}

#[test]
fn a_missing_directory_fsync_loses_a_keyspace() {
    check_store_finds::<_, Fjall<false>>("lost", CHECKER);
}
