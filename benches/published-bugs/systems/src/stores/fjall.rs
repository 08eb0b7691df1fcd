//! Two releases of fjall, with their default options and single-writer transactions.

use fjall_3::Readable;

use super::program::Store;
use crate::Fallible;

pub(crate) struct Fjall2 {
    keyspace: fjall_2::TxKeyspace,
    partition: fjall_2::TxPartitionHandle,
}

impl Store for Fjall2 {
    fn open(directory: &str) -> Fallible<Self> {
        let keyspace = fjall_2::Config::new(directory).open_transactional()?;
        let partition = keyspace.open_partition("counters", fjall_2::PartitionCreateOptions::default())?;
        // A killed process can leave a transaction that is not synced. fjall 3 syncs it by itself.
        keyspace.persist(fjall_2::PersistMode::SyncAll)?;
        Ok(Self { keyspace, partition })
    }

    fn get(&self, key: &str) -> Fallible<Option<Vec<u8>>> {
        Ok(self.keyspace.read_tx().get(&self.partition, key)?.map(|value| value.to_vec()))
    }

    fn update(&self, keys: &[&str], change: impl Fn(Option<&[u8]>) -> Vec<u8>) -> Fallible<Vec<Vec<u8>>> {
        let mut transaction = self.keyspace.write_tx().durability(Some(fjall_2::PersistMode::SyncAll));
        let mut values = Vec::new();
        for key in keys {
            let value = change(transaction.get(&self.partition, key)?.as_deref());
            transaction.insert(&self.partition, key, &value);
            values.push(value);
        }
        transaction.commit()?;
        Ok(values)
    }
}

pub(crate) struct Fjall3 {
    database: fjall_3::SingleWriterTxDatabase,
    keyspace: fjall_3::SingleWriterTxKeyspace,
}

impl Store for Fjall3 {
    fn open(directory: &str) -> Fallible<Self> {
        let database = fjall_3::SingleWriterTxDatabase::builder(directory).open()?;
        let keyspace = database.keyspace("counters", fjall_3::KeyspaceCreateOptions::default)?;
        Ok(Self { database, keyspace })
    }

    fn get(&self, key: &str) -> Fallible<Option<Vec<u8>>> {
        Ok(self.database.read_tx().get(&self.keyspace, key)?.map(|value| value.to_vec()))
    }

    fn update(&self, keys: &[&str], change: impl Fn(Option<&[u8]>) -> Vec<u8>) -> Fallible<Vec<Vec<u8>>> {
        let mut transaction = self.database.write_tx().durability(Some(fjall_3::PersistMode::SyncAll));
        let mut values = Vec::new();
        for key in keys {
            let value = change(transaction.get(&self.keyspace, key)?.as_deref());
            transaction.insert(&self.keyspace, *key, value.as_slice());
            values.push(value);
        }
        transaction.commit()?;
        Ok(values)
    }
}
