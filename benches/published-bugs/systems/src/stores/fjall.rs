//! Two releases of fjall, with their default options and single-writer transactions.

use fjall_3::Readable;
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible};

use super::{decode, padding};

#[derive(Clone)]
pub(crate) struct Fjall2 {
    keyspace: fjall_2::TxKeyspace,
    partition: fjall_2::TxPartitionHandle,
}

impl Client<Set> for Fjall2 {
    fn open(path: &str) -> Fallible<Self> {
        let keyspace = fjall_2::Config::new(path).open_transactional()?;
        let partition = keyspace.open_partition("set", fjall_2::PartitionCreateOptions::default())?;
        // A killed process can leave a transaction that is not synced. fjall 3 syncs it by itself.
        keyspace.persist(fjall_2::PersistMode::SyncAll)?;
        Ok(Self { keyspace, partition })
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let (SetOperation::Add(element) | SetOperation::Remove(element)) = operation else {
            let snapshot = self.keyspace.read_tx();
            let elements = snapshot.keys(&self.partition).map(|key| decode(&key?));
            return Ok(Answer::Done(SetOutcome::Elements(elements.collect::<Fallible<_>>()?)));
        };
        let mut transaction = self.keyspace.write_tx().durability(Some(fjall_2::PersistMode::SyncAll));
        match operation {
            SetOperation::Add(_) => transaction.insert(&self.partition, element.to_be_bytes(), padding()),
            _ => transaction.remove(&self.partition, element.to_be_bytes()),
        }
        transaction.commit()?;
        Ok(Answer::Done(SetOutcome::Changed))
    }
}

#[derive(Clone)]
pub(crate) struct Fjall3 {
    database: fjall_3::SingleWriterTxDatabase,
    keyspace: fjall_3::SingleWriterTxKeyspace,
}

impl Client<Set> for Fjall3 {
    fn open(path: &str) -> Fallible<Self> {
        let database = fjall_3::SingleWriterTxDatabase::builder(path).open()?;
        let keyspace = database.keyspace("set", fjall_3::KeyspaceCreateOptions::default)?;
        Ok(Self { database, keyspace })
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let (SetOperation::Add(element) | SetOperation::Remove(element)) = operation else {
            let elements = self.database.read_tx().iter(&self.keyspace).map(|entry| decode(&entry.key()?));
            return Ok(Answer::Done(SetOutcome::Elements(elements.collect::<Fallible<_>>()?)));
        };
        let mut transaction = self.database.write_tx().durability(Some(fjall_3::PersistMode::SyncAll));
        match operation {
            SetOperation::Add(_) => transaction.insert(&self.keyspace, element.to_be_bytes(), padding()),
            _ => transaction.remove(&self.keyspace, element.to_be_bytes()),
        }
        transaction.commit()?;
        Ok(Answer::Done(SetOutcome::Changed))
    }
}
