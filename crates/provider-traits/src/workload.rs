//! Test bodies that run both in a simulator and on real sockets.
//!
//! A [`Workload`] is the code of one member of a [`Topology`]. A runner makes one workload per member, gives each its
//! [`WorkloadContext`], and runs three phases:
//!
//! 1. [`setup`](Workload::setup), one member after the other;
//! 2. [`run`](Workload::run), all members at once;
//! 3. [`check`](Workload::check), one member after the other.
//!
//! When every client has ended its `run`, the runner requests [`Shutdown`]. It drops servers that do not end, and then
//! begins the checks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::future::{Future, poll_fn, ready};
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::{Poll, Waker};

use crate::Providers;

/// The result of one phase of a workload.
pub type WorkloadResult = Result<(), Box<dyn Error>>;

/// The code of one member of a topology: a server or a client. See the [module](self) for the phases.
pub trait Workload<P: Providers>: 'static {
    /// Prepares the member. All members are set up in the topology's order before any of them runs.
    fn setup(&mut self, context: &WorkloadContext<P>) -> impl Future<Output = WorkloadResult> {
        let _ = context;
        ready(Ok(()))
    }

    /// Does the member's work, concurrently with all other members. A server may run until
    /// [`WorkloadContext::shutdown`] is requested.
    fn run(&mut self, context: &WorkloadContext<P>) -> impl Future<Output = WorkloadResult>;

    /// Checks the result after all members have ended. Members are checked one after the other. A simulator injects no
    /// faults meanwhile.
    fn check(&mut self, context: &WorkloadContext<P>) -> impl Future<Output = WorkloadResult> {
        let _ = context;
        ready(Ok(()))
    }
}

/// The environment of one member: its providers, its position in the topology, and the shutdown signal.
#[derive(Clone, Debug)]
pub struct WorkloadContext<P> {
    providers: P,
    topology: Topology,
    me: usize,
    shutdown: Shutdown,
}

impl<P: Providers> WorkloadContext<P> {
    /// Creates the context of member number `me` of `topology`. The members are counted from 0, servers first.
    ///
    /// # Panics
    ///
    /// If the topology has no such member.
    pub fn new(providers: P, topology: Topology, me: usize, shutdown: Shutdown) -> Self {
        assert!(
            me < topology.members().len(),
            "there is no member {me}: the {} members are counted from 0",
            topology.members().len()
        );
        Self { providers, topology, me, shutdown }
    }

    /// The providers of this member.
    pub fn providers(&self) -> &P {
        &self.providers
    }

    /// All members of the run.
    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    /// The member that this context belongs to.
    pub fn me(&self) -> &Member {
        &self.topology.members()[self.me]
    }

    /// The signal that asks this member to end. It is set when all clients have ended. A simulator can also set it to
    /// restart a server.
    pub fn shutdown(&self) -> &Shutdown {
        &self.shutdown
    }
}

/// The members of a run: servers first, then clients. Servers and clients are numbered separately, from 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    members: Rc<[Member]>,
}

impl Topology {
    /// Makes `servers` servers, named `server-0` and so on, and `clients` clients, named `client-0` and so on.
    /// `address` is called with the position of each member, counted from 0 with the servers first, and returns the
    /// member's address.
    pub fn client_server(
        servers: usize,
        clients: usize,
        mut address: impl FnMut(usize) -> SocketAddr,
    ) -> Self {
        let servers = (0..servers).map(|number| (Role::Server, number));
        let clients = (0..clients).map(|number| (Role::Client, number));
        let members = servers.chain(clients).enumerate().map(|(index, (role, number))| Member {
            name: format!("{role}-{number}"),
            role,
            number,
            address: address(index),
        });
        Self { members: members.collect() }
    }

    /// All members, servers first.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The servers, in the order of their numbers.
    pub fn servers(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.role == Role::Server)
    }

    /// The clients, in the order of their numbers.
    pub fn clients(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.role == Role::Client)
    }

    /// The member called `name`, such as `server-0`.
    pub fn member(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }
}

/// One member of a topology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    name: String,
    role: Role,
    number: usize,
    address: SocketAddr,
}

impl Member {
    /// The member's name, such as `server-0`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The member's role.
    pub fn role(&self) -> Role {
        self.role
    }

    /// The member's number among the members with the same role, from 0.
    pub fn number(&self) -> usize {
        self.number
    }

    /// The address that the member should listen on, if it is a server.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// The role of a member. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// A member that serves until shutdown is requested.
    Server,
    /// A member that ends by itself. When all clients have ended, the servers are asked to end.
    Client,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Server => "server",
            Self::Client => "client",
        })
    }
}

/// The signal that asks servers to end. Once set, it stays set. Clones are handles to the same signal.
#[derive(Clone, Default)]
pub struct Shutdown {
    state: Rc<RefCell<State>>,
}

#[derive(Default)]
struct State {
    is_requested: bool,
    /// One waker per waiting future, by its number.
    waiting: BTreeMap<u64, Waker>,
    next_waiting: u64,
}

impl Shutdown {
    /// Creates a signal that is not set yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the signal and wakes all waiting tasks.
    pub fn request(&self) {
        let waiting = {
            let mut state = self.state.borrow_mut();
            state.is_requested = true;
            std::mem::take(&mut state.waiting)
        };
        // Outside the borrow: a waker may run code that uses the signal.
        waiting.into_values().for_each(Waker::wake);
    }

    /// Whether the signal is set.
    pub fn is_requested(&self) -> bool {
        self.state.borrow().is_requested
    }

    /// Waits until the signal is set.
    pub fn requested(&self) -> impl Future<Output = ()> + use<> {
        let waiter = {
            let mut state = self.state.borrow_mut();
            state.next_waiting += 1;
            Waiter { state: Rc::clone(&self.state), number: state.next_waiting }
        };
        poll_fn(move |cx| {
            let waker = cx.waker().clone();
            let replaced = {
                let mut state = waiter.state.borrow_mut();
                if state.is_requested {
                    return Poll::Ready(());
                }
                state.waiting.insert(waiter.number, waker)
            };
            // Outside the borrow, as above.
            drop(replaced);
            Poll::Pending
        })
    }
}

/// The entry of a waiting future, removed when the future is dropped.
struct Waiter {
    state: Rc<RefCell<State>>,
    number: u64,
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let waker = self.state.borrow_mut().waiting.remove(&self.number);
        // Outside the borrow, as above.
        drop(waker);
    }
}

impl fmt::Debug for Shutdown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shutdown").field("is_requested", &self.is_requested()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::net::SocketAddr;
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::{Context, Poll, Wake, Waker};

    use super::{Role, Shutdown, Topology};

    #[test]
    fn servers_come_first_and_each_role_counts_from_zero() {
        let address = |index| SocketAddr::from(([10, 0, 0, 1], 9000 + u16::try_from(index).unwrap()));
        let topology = Topology::client_server(2, 1, address);
        let seen: Vec<_> =
            topology.members().iter().map(|m| (m.name(), m.role(), m.address().port())).collect();
        let expected = [
            ("server-0", Role::Server, 9000),
            ("server-1", Role::Server, 9001),
            ("client-0", Role::Client, 9002),
        ];
        assert_eq!(seen, expected);
        assert_eq!((topology.servers().count(), topology.clients().count()), (2, 1));
        assert_eq!(topology.member("server-1").unwrap().number(), 1);
        assert!(topology.member("server-2").is_none());
    }

    #[test]
    fn shutdown_request_is_permanent() {
        let shutdown = Shutdown::new();
        let mut early = pin!(shutdown.requested());
        let mut cx = Context::from_waker(Waker::noop());
        assert_eq!(early.as_mut().poll(&mut cx), Poll::Pending);
        shutdown.clone().request();
        assert_eq!(early.poll(&mut cx), Poll::Ready(()));
        assert_eq!(pin!(shutdown.requested()).poll(&mut cx), Poll::Ready(()));
    }

    #[test]
    fn waiting_future_registers_one_waker_and_removes_it_on_drop() {
        let shutdown = Shutdown::new();
        {
            let mut waiting = pin!(shutdown.requested());
            for _ in 0..3 {
                let waker = Waker::from(Arc::new(DistinctWaker));
                assert_eq!(waiting.as_mut().poll(&mut Context::from_waker(&waker)), Poll::Pending);
            }
            assert_eq!(shutdown.state.borrow().waiting.len(), 1);
        }
        assert_eq!(shutdown.state.borrow().waiting.len(), 0);
    }

    #[test]
    fn a_waker_that_is_replaced_may_use_the_signal() {
        let mut waiting = pin!(SIGNAL.with(Shutdown::requested));
        for _ in 0..2 {
            let waker = Waker::from(Arc::new(ReentrantWaker));
            assert_eq!(waiting.as_mut().poll(&mut Context::from_waker(&waker)), Poll::Pending);
        }
    }

    thread_local! {
        static SIGNAL: Shutdown = Shutdown::new();
    }

    /// Uses the signal when the last waker is dropped, as the future of a task can.
    struct ReentrantWaker;

    #[expect(clippy::manual_noop_waker, reason = "the test needs its drop")]
    impl Wake for ReentrantWaker {
        fn wake(self: Arc<Self>) {}
    }

    impl Drop for ReentrantWaker {
        fn drop(&mut self) {
            assert!(!SIGNAL.with(Shutdown::is_requested));
        }
    }

    /// Each is in an `Arc` of its own, so that their wakers differ.
    struct DistinctWaker;

    #[expect(clippy::manual_noop_waker, reason = "all wakers of `Waker::noop` are equal")]
    impl Wake for DistinctWaker {
        fn wake(self: Arc<Self>) {}
    }
}
