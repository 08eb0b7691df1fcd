//! canopydb, with a checkpoint every second. At its default of 30 s, a run would have none.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use canopydb::{Database, DbOptions, EnvOptions};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible};

use crate::stores::{decode, padding};

#[derive(Clone)]
pub(super) struct Canopy(Arc<Database>);

impl Client<Set> for Canopy {
    fn open(directory: &str) -> Fallible<Self> {
        fs::create_dir_all(directory)?;
        let mut options = DbOptions::default();
        options.default_commit_sync = true;
        options.checkpoint_interval = Duration::from_secs(1);
        let database = Database::with_options(EnvOptions::new(directory), options)?;
        // A killed process can leave a transaction that is not synced.
        database.sync()?;
        Ok(Self(Arc::new(database)))
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let (SetOperation::Add(element) | SetOperation::Remove(element)) = operation else {
            let transaction = self.0.begin_read()?;
            let elements = match transaction.get_tree(TREE)? {
                Some(tree) => tree.keys()?.map(|key| decode(&key?)).collect::<Fallible<_>>()?,
                None => Vec::new(),
            };
            return Ok(Answer::Done(SetOutcome::Elements(elements)));
        };
        let transaction = self.0.begin_write()?;
        let mut tree = transaction.get_or_create_tree(TREE)?;
        match operation {
            SetOperation::Add(_) => tree.insert(&element.to_be_bytes(), &padding())?,
            _ => drop(tree.delete(&element.to_be_bytes())?),
        }
        drop(tree);
        transaction.commit()?;
        Ok(Answer::Done(SetOutcome::Changed))
    }
}

const TREE: &[u8] = b"set";
