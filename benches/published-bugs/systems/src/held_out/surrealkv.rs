//! Two releases of surrealkv, with their default options.

use std::sync::{Arc, Mutex};

use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible};
use tokio::runtime::{Builder, Runtime};

use crate::stores::{decode, padding};

macro_rules! store {
    ($name:ident, $surrealkv:ident) => {
        #[derive(Clone)]
        pub(super) struct $name {
            store: Arc<$surrealkv::Store>,
            /// Runs the store's task, which writes the log.
            runtime: Arc<Runtime>,
            /// Serializes transactions, so that none has a conflict.
            writer: Arc<Mutex<()>>,
        }

        impl Client<Set> for $name {
            fn open(path: &str) -> Fallible<Self> {
                let runtime = Builder::new_multi_thread().worker_threads(1).build()?;
                let mut options = $surrealkv::Options::new();
                options.dir = path.into();
                let store = Arc::new(runtime.block_on(async { $surrealkv::Store::new(options) })?);
                // Dropping the store needs its runtime, so a shutdown leaves the store open.
                std::mem::forget(Arc::clone(&store));
                Ok(Self { store, runtime: Arc::new(runtime), writer: Arc::default() })
            }

            fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
                let (SetOperation::Add(element) | SetOperation::Remove(element)) = operation else {
                    let entries = self.store.begin()?.scan(&[0][..]..&[u8::MAX][..], None)?;
                    let elements = entries.iter().map(|entry| decode(&entry.0));
                    return Ok(Answer::Done(SetOutcome::Elements(elements.collect::<Fallible<_>>()?)));
                };
                let _writer = self.writer.lock().map_err(|_| "another writer panicked")?;
                let mut transaction = self.store.begin()?;
                transaction.set_durability($surrealkv::Durability::Immediate);
                match operation {
                    SetOperation::Add(_) => transaction.set(&element.to_be_bytes(), &padding())?,
                    _ => transaction.delete(&element.to_be_bytes())?,
                }
                self.runtime.block_on(transaction.commit())?;
                Ok(Answer::Done(SetOutcome::Changed))
            }
        }
    };
}

store!(Surreal3, surrealkv_3);
store!(Surreal4, surrealkv_4);
