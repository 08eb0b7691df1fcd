//! Clients of servers. Each connection is a program, so a timeout can end a call that blocks.

use std::future::pending;
use std::marker::PhantomData;

use samestep_guest::{Program, RunError};
use samestep_provider_traits::{JoinHandle, TaskProvider};
use samestep_sim::{SimContext, SimJoinHandle};

use super::pool::{Pool, Worker};
use super::{Configure, adapter_error, program};
use crate::client::Client;
use crate::connector::{ConnectionError, Connector, Reply, with_sources};
use crate::generators::Model;

pub(crate) struct Remote<C> {
    pub(crate) configure: Configure,
    pub(crate) client: PhantomData<C>,
}

impl<M: Model, C: Client<M>> Connector<M> for Remote<C> {
    type Connection = (Process, Worker<M>);

    async fn connect(&self, node: &SimContext, server: &str) -> Result<Self::Connection, ConnectionError> {
        let pool = Pool::new();
        let worker = pool.take();
        let program = (self.configure)(Program::new(program::client::<M, C>).arg(server));
        let program = pool.attach(program, |_| (), pending);
        let process = Process(node.task().spawn("the adapter's program", program.run(node.providers())));
        match worker.await {
            Ok(worker) => Ok((process, worker)),
            Err(_) => Err(process.end().await),
        }
    }

    async fn call(
        (process, worker): Self::Connection,
        operation: M::Operation,
    ) -> Result<(Reply<M::Outcome>, Self::Connection), ConnectionError> {
        match worker.call(operation).await {
            Ok((answer, worker)) => Ok((answer, (process, worker))),
            Err(_) => Err(process.end().await),
        }
    }
}

/// The task that runs a program. Dropping it kills the program.
pub(crate) struct Process(SimJoinHandle<Result<(), RunError>>);

impl Process {
    /// Waits for the reason why the program has ended.
    async fn end(mut self) -> ConnectionError {
        let reason = match (&mut self.0).await {
            Ok(Err(error)) => match adapter_error(&error) {
                Some(reason) => return ConnectionError::Broken(reason.to_owned()),
                None => with_sources(&error),
            },
            Ok(Ok(())) => "the program exited with code 0".to_owned(),
            Err(error) => error.to_string(),
        };
        ConnectionError::Fatal(format!("the adapter has crashed: {reason}").into())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.0.abort();
    }
}
