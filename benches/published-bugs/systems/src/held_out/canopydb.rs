//! canopydb, with a checkpoint every second. At its default of 30 s, a run would have none.

use std::fs;
use std::time::Duration;

use canopydb::{Database, DbOptions, EnvOptions};

use crate::Fallible;
use crate::stores::program::Store;

pub(super) struct Canopy(Database);

impl Store for Canopy {
    fn open(directory: &str) -> Fallible<Self> {
        fs::create_dir_all(directory)?;
        let mut options = DbOptions::default();
        options.default_commit_sync = true;
        options.checkpoint_interval = Duration::from_secs(1);
        let database = Database::with_options(EnvOptions::new(directory), options)?;
        // A killed process can leave a transaction that is not synced.
        database.sync()?;
        Ok(Self(database))
    }

    fn get(&self, key: &str) -> Fallible<Option<Vec<u8>>> {
        let transaction = self.0.begin_read()?;
        let Some(tree) = transaction.get_tree(TREE)? else { return Ok(None) };
        Ok(tree.get(key.as_bytes())?.map(|value| value.to_vec()))
    }

    fn update(&self, keys: &[&str], change: impl Fn(Option<&[u8]>) -> Vec<u8>) -> Fallible<Vec<Vec<u8>>> {
        let transaction = self.0.begin_write()?;
        let mut tree = transaction.get_or_create_tree(TREE)?;
        let mut values = Vec::new();
        for key in keys {
            let value = change(tree.get(key.as_bytes())?.as_deref());
            tree.insert(key.as_bytes(), &value)?;
            values.push(value);
        }
        drop(tree);
        transaction.commit()?;
        Ok(values)
    }
}

const TREE: &[u8] = b"counters";
