//! The adapters that users write.

use std::cell::Cell;
use std::error::Error;
use std::fmt::Display;

use samestep_oracle::{Answer, Checker};
use samestep_sim::SimContext;

/// The result of an adapter's function.
pub type Fallible<T = ()> = Result<T, Box<dyn Error>>;

/// Returns [`Answer::Refused`], and keeps the `reason` for the report of an outage. Call it within the adapter's `call`.
///
/// ```
/// # use samestep_workloads::{Fallible, oracle::Answer};
/// # fn call(reply: &str) -> Fallible<Answer<()>> {
/// if reply.starts_with("-TRYAGAIN") {
///     return Ok(samestep_workloads::refused(reply));
/// }
/// # Ok(Answer::Done(())) }
/// ```
pub fn refused<T>(reason: impl Display) -> Answer<T> {
    REASON.set(Some(reason.to_string()));
    Answer::Refused
}

/// The reason that this thread has passed to [`refused`] since the last call.
pub(crate) fn take_reason() -> Option<String> {
    REASON.take()
}

thread_local! {
    static REASON: Cell<Option<String>> = const { Cell::new(None) };
}

/// A blocking connection to a server, or a handle of an embedded store. `M` is the checker, such as
/// [`Set`](samestep_oracle::Set).
///
/// The adapter runs in a program of its own, on a simulated node. So it can use any library, and shares no memory with
/// the test. It needs no timeouts. It must not retry an operation, because the first attempt may have taken effect.
pub trait Client<M: Checker>: Sized + 'static {
    /// Connects to the server whose host name is `name`, or opens the store at the relative path `name`. Creates tables
    /// that do not exist.
    ///
    /// After an error of a server, the workload tries again. An error of an embedded store ends its program.
    fn open(name: &str) -> Fallible<Self>;

    /// Performs `operation` once. Refuse an operation that the system does not have.
    ///
    /// An error makes the outcome unknown, and ends the connection or the store's program.
    fn call(&mut self, operation: M::Operation) -> Fallible<Answer<M::Outcome>>;
}

/// Like [`Client`], for a connection that uses the simulator's network directly. It costs no process, and also runs on
/// hosts without guests.
pub trait AsyncClient<M: Checker>: Sized + 'static {
    /// Connects from `node` to the server whose host name is `name`.
    fn open(node: &SimContext, name: &str) -> impl Future<Output = Fallible<Self>>;

    /// Performs `operation` once. After an error or a timeout, the outcome is unknown, and the client is dropped.
    fn call(&mut self, operation: M::Operation) -> impl Future<Output = Fallible<Answer<M::Outcome>>>;
}

/// A subscription to all writes of a system, as a task on the simulator's network. See [`Workload::watchers`].
///
/// [`Workload::watchers`]: crate::Workload::watchers
pub trait Watcher: Sized + 'static {
    /// Subscribes from `node`, through the servers with these host names. It must get each write that begins after this
    /// call has returned. After an error, the workload tries again.
    fn open(node: &SimContext, servers: &[&str]) -> impl Future<Output = Fallible<Self>>;

    /// Waits for the next write, and returns its value, element or record. It must connect again by itself, for as long
    /// as that takes, because an error fails the test.
    fn next(&mut self) -> impl Future<Output = Fallible<u64>>;
}
