//! A system in the test's memory, for adapters that need no network.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::RandomProvider;
use samestep_sim::{SimContext, Test};
use samestep_workloads::{AsyncClient, Fallible, Model, Workload};

/// The data of all models: a list of numbers for each key.
pub(crate) type Lists = BTreeMap<u64, Vec<u64>>;

/// A connection to the one copy of the data.
pub(crate) struct Memory {
    pub(crate) node: SimContext,
    pub(crate) server: String,
    pub(crate) lists: Rc<RefCell<Lists>>,
}

impl Memory {
    pub(crate) fn open(node: &SimContext, server: &str) -> Fallible<Self> {
        let lists = node.state().get("lists").ok_or("the test has no data")?;
        Ok(Self { node: node.clone(), server: server.to_owned(), lists })
    }

    /// Lets other clients run.
    pub(crate) async fn travel(&self) {
        self.node.sleep(self.node.random().random_range(Duration::ZERO..Duration::from_millis(20))).await;
    }
}

/// Adds two idle servers `db-0` and `db-1`, and the workload.
pub(crate) fn define<M: Model, C: AsyncClient<M>>(test: &mut Test, workload: Workload<M>) {
    test.state().publish("lists", Rc::<RefCell<Lists>>::default());
    test.node("db", 2, |_| std::future::pending());
    workload.on_servers_async::<C>(test, "db");
}
