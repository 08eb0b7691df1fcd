//! The options of a workload, and the ways to add it to a test.

use std::cell::RefCell;
use std::convert::identity;
use std::fmt;
use std::marker::PhantomData;
use std::rc::Rc;
use std::time::Duration;

use samestep_guest::Program;
use samestep_oracle::Recording;
use samestep_sim::{Node, Test};

use crate::client::{AsyncClient, Client, Watcher};
use crate::connector::Direct;
use crate::driver::{Driver, PAUSE_MIN, Settings, VALUE_BYTES_MAX, watch};
use crate::generators::Model;
use crate::guest::{Configure, Remote, Store};

/// Clients that call a system while faults act, and a check of their calls. Create it in the test's definition, so that
/// each run has its own.
///
/// A run has three phases:
///
/// 1. **Setup.** A client repeats a first call until each server has answered. Faults usually begin after that.
/// 2. **Work.** Each client calls one server, and draws another one after an error, a timeout or four refusals. Each
///    confirmed write is [progress](samestep_sim::mark_progress) for the search. With several servers, each also has a
///    reader, which never leaves it, and reads the last confirmed write.
///    Under a [lasting fault](samestep_sim::Node::survives), each kind of call must go on, and so must each reader of a
///    healthy server, and the watchers.
/// 3. **Final reads.** After healing, a server must confirm a write. Then a client reads everything through each server,
///    and the checker judges all calls.
///
/// In the setup and the final reads, a server may refuse if another one answers, as a follower does. The run fails if
/// the system never confirms a write or a read, or if one kind of operation fails while others succeed.
pub struct Workload<M: Model> {
    checker: M,
    settings: Settings,
    configure: Configure,
    recording: Rc<RefCell<Recording<M::Operation, M::Outcome>>>,
}

impl<M: Model> Workload<M> {
    /// Creates the workload for `checker`, which states the system's guarantee.
    pub fn new(checker: M) -> Self {
        let settings = Settings {
            clients: 3,
            duration: None,
            pause: None,
            timeout: Duration::from_secs(2),
            settle_time: Duration::from_secs(2),
            recovery_limit: Duration::from_secs(60),
            has_readers: true,
            value_bytes_max: None,
            watchers: None,
        };
        Self {
            checker: checker.with_final_reads(),
            settings,
            configure: Rc::new(identity),
            recording: Rc::default(),
        }
    }

    /// Sets the number of clients, or of threads that share an embedded store. Default: 3. More clients find more races,
    /// and make each run slower.
    ///
    /// # Panics
    ///
    /// If `count` is not from 1 to 256.
    #[must_use]
    #[track_caller]
    pub fn clients(mut self, count: usize) -> Self {
        assert!(
            (1..=CLIENTS_MAX).contains(&count),
            "a workload needs 1 to {CLIENTS_MAX} clients, not {count}"
        );
        self.settings.clients = count;
        self
    }

    /// Omits the reader that each of several servers has by default. Runs are then faster, but rarely find a deposed
    /// leader that answers from an old state.
    #[must_use]
    pub const fn without_readers(mut self) -> Self {
        self.settings.has_readers = false;
        self
    }

    /// Adds `count` clients that watch all writes. Default: none. Each must get each confirmed write once. If one write
    /// was confirmed before another began, they must arrive in that order.
    ///
    /// # Panics
    ///
    /// If `count` is not from 1 to 256, or if the checker is `Transactions` or `Bank`.
    #[must_use]
    #[track_caller]
    pub fn watchers<W: Watcher>(mut self, count: usize) -> Self {
        assert!(
            (1..=CLIENTS_MAX).contains(&count),
            "a workload can have 1 to {CLIENTS_MAX} watchers, not {count}"
        );
        assert!(M::WRITTEN.is_some(), "watchers need the checker `Set`, `Log` or `Registers`");
        self.settings.watchers = Some((count, watch::<W>));
        self
    }

    /// Gives some writes a value of up to `max` bytes. Default: none. The adapter must write each value as
    /// [`padded`](crate::padded) returns it. [`Bank`](samestep_oracle::Bank) has no such values.
    ///
    /// A quarter of the runs has about 30 large values. Some later runs also limit the links between servers to `max` bytes
    /// per second, but no less than 8 Mbit/s, and raise the timeout to match. Large writes must then go on if other calls do.
    ///
    /// # Panics
    ///
    /// If `max` is not from 1 to 64 MiB.
    #[must_use]
    #[track_caller]
    pub fn value_bytes(mut self, max: usize) -> Self {
        assert!(
            (1..=VALUE_BYTES_MAX).contains(&max),
            "a value can have 1 to {VALUE_BYTES_MAX} bytes, not {max}"
        );
        self.settings.value_bytes_max = Some(max);
        self
    }

    /// Sets the time for which the clients work. Default: the time of the test's faults, or 10 s without any. With a
    /// shorter time, the faults end early.
    #[must_use]
    pub const fn duration(mut self, duration: Duration) -> Self {
        self.settings.duration = Some(duration);
        self
    }

    /// Sets the mean time between two calls of a client. Default: 1/200 of the duration. A shorter pause makes more
    /// calls, and each run slower.
    ///
    /// # Panics
    ///
    /// If `pause` is below 100 µs.
    #[must_use]
    #[track_caller]
    pub fn pause(mut self, pause: Duration) -> Self {
        assert!(pause >= PAUSE_MIN, "a workload needs a pause of at least {PAUSE_MIN:?}, not {pause:?}");
        self.settings.pause = Some(pause);
        self
    }

    /// Sets the time after which a client abandons a call or an attempt to connect. Default: 2 s. If each call needs
    /// longer, the setup fails.
    #[must_use]
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.settings.timeout = timeout;
        self
    }

    /// Sets the time between the last write and the final reads. Default: 2 s. If the checker allows stale reads, and a
    /// replica needs longer to catch up, its missing values count as lost.
    #[must_use]
    pub const fn settle_time(mut self, time: Duration) -> Self {
        self.settings.settle_time = time;
        self
    }

    /// Sets the time in which the system must start, confirm a write after healing, and answer the final reads. Default:
    /// 60 s for each. A call of an embedded store must return within half of it after that. Above 60 s, also raise
    /// [`Test::liveness_limit`].
    #[must_use]
    pub const fn recovery_limit(mut self, limit: Duration) -> Self {
        self.settings.recovery_limit = limit;
        self
    }

    /// Changes the program in which a [`Client`] runs, for example to [copy](Program::copy) a certificate or to set a
    /// variable. The workload uses the first two arguments, and [`Program::on_request`].
    #[must_use]
    pub fn program(mut self, configure: impl Fn(Program) -> Program + 'static) -> Self {
        self.configure = Rc::new(configure);
        self
    }

    /// The calls of this run, which grow while it lasts. Read them in [`Test::at_end`], for example to apply another
    /// checker.
    pub fn recording(&self) -> Rc<RefCell<Recording<M::Operation, M::Outcome>>> {
        Rc::clone(&self.recording)
    }

    /// Adds the workload to `test`, for the servers that [`Test::node`] adds as `name`. Each connection is a program on
    /// its client's node, which no fault crashes.
    #[track_caller]
    pub fn on_servers<C: Client<M>>(self, test: &mut Test, name: &str) {
        let remote = Remote::<C> { configure: self.configure, client: PhantomData };
        Driver::add(test, self.checker, remote, self.settings, name, self.recording);
    }

    /// Like [`Self::on_servers`], for an [`AsyncClient`].
    #[track_caller]
    pub fn on_servers_async<C: AsyncClient<M>>(self, test: &mut Test, name: &str) {
        Driver::add(test, self.checker, Direct::<C>(PhantomData), self.settings, name, self.recording);
    }

    /// Adds the workload to `test`, and a server called `name` that embeds the store. Each boot opens the store once,
    /// at the path `name`. Each client is a thread with a clone of the adapter.
    ///
    /// An error of the adapter fails the test. If the test injects disk errors, let the returned server
    /// [restart](Node::restarts) instead.
    #[track_caller]
    pub fn embedded<'a, C: Client<M> + Clone + Send>(self, test: &'a mut Test, name: &str) -> Node<'a> {
        let store = Store::new::<C>(self.settings.clients, self.configure);
        Driver::add(test, self.checker, Rc::clone(&store), self.settings, name, self.recording);
        test.node(name, 1, move |node| Rc::clone(&store).boot(node))
    }
}

impl<M: Model> fmt::Debug for Workload<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workload")
            .field("model", &M::NAME)
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

const CLIENTS_MAX: usize = 256;
