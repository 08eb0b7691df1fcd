//! The tasks of a node. They share the core, and each of them wakes the driver after it has changed the core.

mod admission;
mod bootstrap;
mod calls;
mod driver;
mod links;
mod membership;
pub(crate) mod notices;
mod server;
mod transfer;
mod upkeep;
mod watches;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::{Either, select};
use samestep_local_sync::{CancelToken, Gate, Mutex};
use samestep_provider_traits::{NetworkProvider, Providers, TaskProvider, TimeProvider};

use self::links::Link;
use self::notices::Notices;
use self::server::Connections;
use self::watches::Deliveries;
use crate::consensus::Core;
use crate::consensus::invariants::Invariants;
use crate::consensus::state::Source;
use crate::disk::{Directory, Identity};
use crate::error::Error;
use crate::intake::Intake;
use crate::machine::Machine;
use crate::mechanisms::addresses::AddressBook;
use crate::net::channel::Channel;
use crate::net::dialer::Dialer;
use crate::net::protocol::{Request, Response};
use crate::options::Options;

pub(crate) struct Node<M: Machine, P: Providers> {
    pub(crate) world: P,
    pub(crate) options: Options,
    pub(crate) core: RefCell<Core<M, P::Storage>>,
    pub(crate) intake: Arc<Intake<M::Reply>>,
    pub(crate) notices: Arc<Notices>,
    directory: Directory<P::Storage>,
    identity: Cell<Identity>,
    /// The source that the node has read for a new cluster.
    source: Cell<Option<Source>>,
    /// Held while the node joins a cluster, receives a snapshot, or writes a backup.
    joining: Mutex<()>,
    receiving: Mutex<()>,
    backing_up: Mutex<()>,
    book: RefCell<AddressBook>,
    dialer: Dialer<P>,
    links: RefCell<BTreeMap<u64, Link>>,
    connections: Connections,
    deliveries: Deliveries,
    /// The last warning about each subject.
    warned: RefCell<BTreeMap<String, String>>,
    /// The members whose wrong clock the node has reported.
    skewed: RefCell<BTreeSet<u64>>,
    pub(crate) stopped: CancelToken,
    tasks: Gate,
}

/// Stops the node if its task ends before its work does.
struct TaskGuard<M: Machine, P: Providers>(Option<Rc<Node<M, P>>>);

impl<M: Machine, P: Providers> Drop for TaskGuard<M, P> {
    fn drop(&mut self) {
        if let Some(node) = self.0.take() {
            node.stop(Error::Panicked);
        }
    }
}

impl<M: Machine, P: Providers> Node<M, P> {
    pub(crate) async fn start(
        world: P,
        options: Options,
        invariants: Option<Invariants>,
    ) -> Result<Rc<Self>, Error> {
        let options = options.vary(&world);
        let (directory, mut core) = Directory::open(&world, &options).await?;
        if let Some(invariants) = invariants {
            core.check(invariants);
        }
        let listener = world.network().bind_to(&options.listen).await;
        let listener = listener
            .map_err(|error| Error::Listen { address: options.listen.clone(), source: Arc::new(error) })?;
        let identity = directory.identity(&core.log())?.expect("an open directory must have an identity");
        let stored = (core.recovery_state(), core.local_state());
        let node = Rc::new(Self {
            identity: Cell::new(identity),
            intake: Arc::clone(core.intake()),
            notices: Arc::new(Notices::new(core.metrics())),
            core: RefCell::new(core),
            joining: Mutex::new(()),
            receiving: Mutex::new(()),
            backing_up: Mutex::new(()),
            source: Cell::new(None),
            book: RefCell::default(),
            dialer: Dialer::new(world.clone()),
            skewed: RefCell::default(),
            links: RefCell::default(),
            connections: Connections::new(),
            deliveries: Deliveries::new(),
            warned: RefCell::default(),
            stopped: CancelToken::new(),
            tasks: Gate::new(),
            world,
            options,
            directory,
        });
        if node.options.has_short_secret() {
            let does = "has a secret of less than 32 bytes, which an eavesdropper may guess: make one with `openssl rand -hex 32`";
            node.warn("a secret is short", "secret", does);
        }
        node.begin_bootstrap().await?;
        node.spawn("replica", Self::drive);
        node.spawn("replica ticks", Self::tick);
        node.spawn("replica records", |node| node.keep_records(stored));
        node.spawn("replica snapshot file", Self::watch_snapshot);
        node.spawn("replica addresses", Self::store_requested_addresses);
        node.spawn("replica listener", |node| node.listen(listener));
        Ok(node)
    }

    /// Ends all tasks. The first error stays.
    pub(crate) fn stop(&self, error: Error) {
        if !self.stopped.is_cancelled() {
            self.stopped.cancel();
            let mut core = self.core.borrow_mut();
            core.stop();
            self.notices.publish(core.metrics(), Some(error));
        }
    }

    /// Changes the core, and lets the driver handle the consequences.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Core<M, P::Storage>) -> T) -> T {
        self.intake.signal.set();
        change(&mut self.core.borrow_mut())
    }

    fn sleep_a_tick(&self) -> impl Future<Output = ()> + use<M, P> {
        self.world.time().sleep(self.options.tick())
    }

    fn sleep_timeouts(&self, count: u32) -> impl Future<Output = ()> + use<M, P> {
        self.world.time().sleep(count * self.options.election_timeout)
    }

    /// Runs `work` until the node stops. Its error stops the node.
    fn spawn<F: Future<Output = Result<(), Error>> + 'static>(
        self: &Rc<Self>,
        name: &str,
        work: impl FnOnce(Rc<Self>) -> F,
    ) {
        let Ok(pass) = self.tasks.enter() else { return };
        let (node, work) = (Rc::clone(self), work(Rc::clone(self)));
        let mut guard = TaskGuard(Some(Rc::clone(self)));
        drop(self.world.task().spawn(name, async move {
            // The stop comes first, so that no work continues on a stopped core.
            if let Either::Right((Err(error), _)) = select(pin!(node.stopped.cancelled()), pin!(work)).await {
                node.stop(error);
            }
            guard.0.take();
            drop((guard, pass));
        }));
    }

    async fn call(&self, address: &str, request: &Request) -> io::Result<(Channel<P>, Response)> {
        Channel::call(&self.dialer, address, &self.options.secrets, request).await
    }

    /// Reports an error that a retry does not fix, once. Peers that are down or slow are ordinary.
    fn warn_of_peer(&self, peer: &str, error: &io::Error) {
        if error.kind() == io::ErrorKind::InvalidData {
            self.warn("a node cannot work with a peer", peer, &format!("cannot work with {peer}: {error}"));
        }
    }

    /// Reports that this node `does` something, unless that is its last warning about `subject`.
    fn warn(&self, cause: &str, subject: &str, does: &str) {
        if self.warned.borrow().get(subject).is_none_or(|last| last != does) {
            self.warned.borrow_mut().insert(subject.to_owned(), does.to_owned());
            self.world.warn(cause, &format!("node {} {does}", self.options.id));
        }
    }
}
