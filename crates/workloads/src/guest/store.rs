//! An embedded store: one program on a node that crashes, with a thread for each client.

use std::cell::Cell;
use std::rc::Rc;

use samestep_guest::Program;
use samestep_sim::SimContext;

use super::pool::{Pool, Worker};
use super::{Configure, adapter_error, program};
use crate::client::{Client, Fallible};
use crate::connector::{ConnectionError, Connector, Reply, mark_write, with_sources};
use crate::generators::Model;

pub(crate) struct Store<M: Model> {
    pool: Rc<Pool<M>>,
    configure: Configure,
    main: fn(),
    threads: usize,
    confirmed_writes: Cell<u64>,
    /// Whether the adapter has opened the store in this boot.
    is_open: Cell<bool>,
}

impl<M: Model> Store<M> {
    pub(crate) fn new<C: Client<M> + Clone + Send>(threads: usize, configure: Configure) -> Rc<Self> {
        Rc::new(Self {
            pool: Pool::new(),
            configure,
            main: program::store::<M, C>,
            threads,
            confirmed_writes: Cell::new(0),
            is_open: Cell::new(false),
        })
    }

    /// Runs one boot. On a shutdown, the threads finish their calls, and the program drops the store.
    pub(crate) async fn boot(self: Rc<Self>, node: SimContext) -> Fallible {
        self.is_open.set(false);
        let program =
            (self.configure)(Program::new(self.main).arg(node.name()).arg(self.threads.to_string()));
        let (store, shutdown) = (Rc::clone(&self), node.shutdown().clone());
        let program = Rc::clone(&self.pool).attach(
            program,
            move |done| store.handle_request(done),
            move || shutdown.requested(),
        );
        let Err(error) = program.run(node.providers()).await else { return Ok(()) };
        let reason = adapter_error(&error).map_or_else(|| with_sources(&error), str::to_owned);
        let failure = match (self.is_open.get(), self.confirmed_writes.get()) {
            (true, _) => "the store has failed".to_owned(),
            (false, 0) => "the store does not open, and has never confirmed a write".to_owned(),
            (false, count) => format!("the store does not open after {count} confirmed writes"),
        };
        Err(format!("{failure}: {reason}").into())
    }

    fn handle_request(&self, done: Option<(&M::Operation, &M::Outcome)>) {
        self.is_open.set(true);
        if done.is_some_and(|(operation, outcome)| M::is_write(operation, outcome)) {
            self.confirmed_writes.update(|count| count + 1);
            mark_write();
        }
    }
}

impl<M: Model> Connector<M> for Rc<Store<M>> {
    type Connection = Worker<M>;

    /// The search cuts the power after a mark on a node that has unsynced writes.
    const MARKS_WRITES: bool = true;

    async fn connect(&self, _: &SimContext, _: &str) -> Result<Worker<M>, ConnectionError> {
        Ok(self.pool.take().await.expect("the store must keep its pool"))
    }

    fn open_call(&self) -> Option<M::Operation> {
        self.pool.open_call()
    }

    async fn call(
        worker: Worker<M>,
        operation: M::Operation,
    ) -> Result<(Reply<M::Outcome>, Worker<M>), ConnectionError> {
        worker
            .call(operation)
            .await
            .map_err(|_| ConnectionError::Broken("the store's program has ended".to_owned()))
    }
}
