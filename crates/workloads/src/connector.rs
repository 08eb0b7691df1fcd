//! The way in which the driver reaches an adapter.

use std::error::Error;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::pin;

use samestep_oracle::{Answer, Checker};
use samestep_sim::{SimContext, mark_progress};

use crate::client::{AsyncClient, take_reason};

/// An answer, and the adapter's reason if it has given one for a refusal.
pub(crate) type Reply<T> = (Answer<T>, Option<String>);

pub(crate) trait Connector<M: Checker>: 'static {
    type Connection;

    /// Whether the connector calls [`mark_write`]. Otherwise the client does.
    const MARKS_WRITES: bool = false;

    async fn connect(&self, node: &SimContext, server: &str) -> Result<Self::Connection, ConnectionError>;

    /// Returns the connection for the next call.
    async fn call(
        connection: Self::Connection,
        operation: M::Operation,
    ) -> Result<(Reply<M::Outcome>, Self::Connection), ConnectionError>;

    /// An operation that the adapter still performs. Only a thread of an embedded store outlasts its client's timeout.
    fn open_call(&self) -> Option<M::Operation> {
        None
    }
}

pub(crate) fn mark_write() {
    mark_progress("confirmed writes");
}

pub(crate) enum ConnectionError {
    /// A fault can cause this error. Another connection may work.
    Broken(String),
    /// The adapter has crashed, so the test fails.
    Fatal(Box<dyn Error>),
}

/// The message of `error`, and those of its sources that it does not contain.
pub(crate) fn with_sources(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for source in std::iter::successors(error.source(), |error| (*error).source()).map(ToString::to_string) {
        if !text.contains(&source) {
            text = format!("{text}: {source}");
        }
    }
    text
}

/// Calls an [`AsyncClient`] in the task of the driver.
pub(crate) struct Direct<C>(pub(crate) PhantomData<C>);

impl<M: Checker, C: AsyncClient<M>> Connector<M> for Direct<C> {
    type Connection = C;

    async fn connect(&self, node: &SimContext, server: &str) -> Result<C, ConnectionError> {
        C::open(node, server).await.map_err(|error| ConnectionError::Broken(with_sources(&*error)))
    }

    async fn call(mut client: C, operation: M::Operation) -> Result<(Reply<M::Outcome>, C), ConnectionError> {
        let mut reason = None;
        let answer = {
            let mut call = pin!(client.call(operation));
            // All clients share the thread, so a reason must not outlast the poll that gives it.
            poll_fn(|cx| {
                let poll = call.as_mut().poll(cx);
                reason = take_reason().or(reason.take());
                poll
            })
            .await
        };
        let answer = answer.map_err(|error| ConnectionError::Broken(with_sources(&*error)))?;
        Ok(((answer, reason), client))
    }
}
