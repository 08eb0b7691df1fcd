//! The tasks of a node. They share the core, and each of them wakes the driver after it has changed the core.

mod admission;
mod founding;
mod links;
mod server;
mod transfer;
mod watches;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select};
use samestep_local_sync::{CancelToken, Gate, Mutex, Notify};
use samestep_provider_traits::{NetworkProvider, Providers, SeededRandom, TaskProvider, TimeProvider};

use self::links::Link;
use crate::consensus::Core;
use crate::consensus::invariants::Invariants;
use crate::disk::{Directory, Identity};
use crate::entropy;
use crate::error::Error;
use crate::machine::Machine;
use crate::members::Member;
use crate::net::channel::Channel;
use crate::net::protocol::{Request, Response};
use crate::options::Options;

pub(crate) struct Node<M: Machine, P: Providers> {
    pub(crate) world: P,
    pub(crate) options: Options,
    pub(crate) core: RefCell<Core<M, P::Storage>>,
    directory: Directory<P::Storage>,
    identity: Cell<Identity>,
    /// Held while the node joins a cluster, and while it receives a snapshot.
    joining: Mutex<()>,
    receiving: Mutex<()>,
    /// The nodes that greetings have named. A node that lags lacks some of them in its membership.
    greeted: RefCell<BTreeMap<u64, Member>>,
    links: RefCell<BTreeMap<u64, Link>>,
    /// The last warning about each peer.
    warned: RefCell<BTreeMap<String, String>>,
    random: SeededRandom,
    pub(crate) wake: Notify,
    pub(crate) stopped: CancelToken,
    error: RefCell<Option<Error>>,
    pub(crate) tasks: Gate,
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
        let (directory, mut core) = Directory::open(&world, &options).await?;
        if let Some(invariants) = invariants {
            core.check(invariants);
        }
        let listener = world.network().bind_to(&options.listen).await;
        let listener = listener.map_err(|error| Error::Listen {
            address: options.listen.clone(),
            source: std::sync::Arc::new(error),
        })?;
        let node = Rc::new(Self {
            identity: Cell::new(
                directory.identity(&core.log())?.expect("an open directory must have an identity"),
            ),
            random: entropy::stream(&world, &format!("nonces of {}", options.id)),
            core: RefCell::new(core),
            joining: Mutex::new(()),
            receiving: Mutex::new(()),
            greeted: RefCell::default(),
            links: RefCell::default(),
            warned: RefCell::default(),
            wake: Notify::new(),
            stopped: CancelToken::new(),
            error: RefCell::new(None),
            tasks: Gate::new(),
            world,
            options,
            directory,
        });
        node.spawn("replica", Self::drive);
        node.spawn("replica ticks", Self::tick);
        node.spawn("replica listener", |node| node.listen(listener));
        node.spawn("replica founder", Self::found);
        Ok(node)
    }

    /// Ends all tasks. The first error stays.
    pub(crate) fn stop(&self, error: Error) {
        if !self.stopped.is_cancelled() {
            self.error.replace(Some(error));
            self.stopped.cancel();
            self.core.borrow_mut().stop();
        }
    }

    pub(crate) fn error(&self) -> Option<Error> {
        self.error.borrow().clone()
    }

    /// Changes the core, and lets the driver handle the consequences.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Core<M, P::Storage>) -> T) -> T {
        self.wake.notify_one();
        change(&mut self.core.borrow_mut())
    }

    pub(crate) fn sleep_a_tick(&self) -> impl Future<Output = ()> + use<M, P> {
        self.world.time().sleep(self.options.tick())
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
        Channel::call(&self.world, address, (&self.options.secret, entropy::unique(&self.random)), request)
            .await
    }

    /// Reports an error that a retry does not fix, once. Peers that are down or slow are ordinary.
    fn warn(&self, peer: &str, error: &io::Error) {
        if error.kind() != io::ErrorKind::InvalidData {
            return;
        }
        let message = format!("node {} cannot work with {peer}: {error}", self.options.id);
        if self.warned.borrow_mut().insert(peer.to_owned(), message.clone()).as_ref() != Some(&message) {
            self.world.warn("a node cannot work with a peer", &message);
        }
    }

    async fn tick(self: Rc<Self>) -> Result<(), Error> {
        loop {
            // Missed ticks are not made up: a paused process has not waited for messages in that time.
            self.sleep_a_tick().await;
            self.update(|core| {
                core.handle_tick();
                core.sweep_watches();
            });
            self.update_links();
        }
    }

    async fn drive(self: Rc<Self>) -> Result<(), Error> {
        loop {
            if self.turn()? {
                self.world.task().yield_now().await;
            } else {
                self.wake.notified().await;
            }
        }
    }

    /// Starts all work that the core has. Returns whether it has more.
    fn turn(self: &Rc<Self>) -> Result<bool, Error> {
        let mut core = self.core.borrow_mut();
        let mut has_more = true;
        for _ in 0..READIES_PER_TURN {
            has_more = core.advance()?;
            while core.apply_next()? {}
            if !has_more {
                break;
            }
        }
        core.deliver();
        let messages = core.poll_messages();
        let (flush, fetch) = (core.poll_flush(), core.poll_fetch());
        let (image, restore) = (core.poll_snapshot(), core.poll_restore());
        drop(core);
        // The links come first, so that the followers sync while this node does.
        for message in messages {
            self.send(message);
        }
        if let Some(flush) = flush {
            self.spawn("replica flush", async |node| flush.await.map(|()| node.update(Core::handle_flushed)));
        }
        if let Some(fetch) = fetch {
            self.spawn("replica fetch", async |node| {
                fetch.await.map(|fetched| node.update(|core| core.handle_fetched(fetched)))
            });
        }
        if let Some(image) = image {
            self.spawn("replica snapshot", async |node| {
                let (header, bytes) = node.directory.save(image).await?;
                node.update(|core| core.handle_saved(&header, bytes))?;
                node.remove_old_snapshots().await
            });
        }
        if let Some(index) = restore {
            self.spawn("replica restore", async move |node| {
                let (_, state, bytes) = node.directory.load(index).await?;
                node.update(|core| core.handle_restored(state, bytes));
                node.remove_old_snapshots().await
            });
        }
        Ok(has_more)
    }

    async fn remove_old_snapshots(&self) -> Result<(), Error> {
        let index = self.core.borrow().snapshot_index();
        self.directory.remove_snapshots_before(index).await
    }
}

/// Each `Ready` commits at most 1 MiB, so other tasks run between the parts of a long replay.
const READIES_PER_TURN: usize = 3;
/// An idle connection between nodes carries an empty frame at this interval.
const PING_INTERVAL: Duration = Duration::from_secs(1);
