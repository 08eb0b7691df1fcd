//! Two releases of surrealkv, with their default options.

use std::sync::Mutex;

use tokio::runtime::{Builder, Runtime};

use crate::Fallible;
use crate::stores::program::Store;

macro_rules! store {
    ($name:ident, $surrealkv:ident) => {
        pub(super) struct $name {
            store: $surrealkv::Store,
            /// Runs the store's task, which writes the log.
            runtime: Runtime,
            /// Serializes transactions, so that none has a conflict.
            writer: Mutex<()>,
        }

        impl Store for $name {
            fn open(directory: &str) -> Fallible<Self> {
                let runtime = Builder::new_multi_thread().worker_threads(1).build()?;
                let mut options = $surrealkv::Options::new();
                options.dir = directory.into();
                let store = runtime.block_on(async { $surrealkv::Store::new(options) })?;
                Ok(Self { store, runtime, writer: Mutex::new(()) })
            }

            fn get(&self, key: &str) -> Fallible<Option<Vec<u8>>> {
                Ok(self.store.begin()?.get(key.as_bytes())?)
            }

            fn update(
                &self,
                keys: &[&str],
                change: impl Fn(Option<&[u8]>) -> Vec<u8>,
            ) -> Fallible<Vec<Vec<u8>>> {
                let _writer = self.writer.lock().map_err(|_| "another writer panicked")?;
                let mut transaction = self.store.begin()?;
                transaction.set_durability($surrealkv::Durability::Immediate);
                let mut values = Vec::new();
                for key in keys {
                    let value = change(transaction.get(key.as_bytes())?.as_deref());
                    transaction.set(key.as_bytes(), &value)?;
                    values.push(value);
                }
                self.runtime.block_on(transaction.commit())?;
                Ok(values)
            }
        }
    };
}

store!(Surreal3, surrealkv_3);
store!(Surreal4, surrealkv_4);
