//! The node of a program: its clocks, its sockets and its files, from the providers.
//!
//! Each socket and each open file has tasks of its own, which take [operations](Operation) in order and report their
//! outcomes. They run while the program waits.

mod closing;
mod datagrams;
mod date;
mod disk;
mod errors;
mod file;
mod layer;
mod mounts;
mod overlap;
mod queue;
mod reports;
mod setup;
mod streams;
mod tasks;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, pending, poll_fn};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use samestep_provider_traits::simulator;

use crate::linux::erased::{Providers, TcpStream};
use crate::linux::wire::{Clocks, Event, Handle, Operation, Outcome, Owner, ProgramId, WriteBack};
use crate::settings::{OnRequest, Response};
use closing::Closing;
pub(crate) use date::Date;
use file::OpenFiles;
pub(crate) use layer::Layer;
pub(crate) use mounts::{Mounts, is_remote_inode, remote_disks};
use queue::Queue;
use reports::Reports;
use tasks::Task;

/// Dropping it ends all tasks at once, as a crash of the program's machine would.
pub(crate) struct Node {
    world: World,
    on_request: Option<OnRequest>,
}

/// The state that the tasks share.
#[derive(Clone)]
struct World {
    providers: Providers,
    reports: Rc<Reports>,
    sockets: Rc<RefCell<BTreeMap<Handle, Socket>>>,
    closing: Rc<Closing>,
    files: Rc<OpenFiles>,
    date: Date,
    /// The paths of the machine that executables see. None is below another.
    shares: Rc<RefCell<Vec<PathBuf>>>,
    layer: Option<Rc<Layer>>,
    mounts: Rc<Mounts>,
    /// The programs whose changes are synced.
    syncing: Rc<RefCell<BTreeSet<ProgramId>>>,
    /// See [`Service::ignores_global_sync`](crate::service::Service::ignores_global_sync).
    ignores_global_sync: Rc<std::cell::Cell<bool>>,
    /// The owner of each file that has no other.
    owner: Owner,
}

/// The tasks of a socket, and their operations.
struct Socket {
    /// Operations that receive: bytes, datagrams or connections. The number is that of the socket with the outcome.
    incoming: Queue<Handle>,
    outgoing: Queue<Operation>,
    receiver: Option<Task>,
    /// Ends by itself after [`Operation::Close`].
    sender: Option<Task>,
    /// The port that the socket was bound to.
    port: Option<u16>,
    stream: Option<Box<dyn TcpStream>>,
}

impl Node {
    pub(crate) fn new(
        providers: Providers,
        date: Date,
        layer: Option<Rc<Layer>>,
        mounts: Mounts,
        owner: Owner,
        on_request: Option<OnRequest>,
    ) -> Self {
        Self {
            on_request,
            world: World {
                providers,
                reports: Rc::default(),
                sockets: Rc::default(),
                closing: Rc::new(Closing::new()),
                files: Rc::new(OpenFiles::new()),
                date,
                shares: Rc::default(),
                layer,
                mounts: Rc::new(mounts),
                syncing: Rc::default(),
                ignores_global_sync: Rc::default(),
                owner,
            },
        }
    }

    pub(crate) fn share(&self, paths: Vec<PathBuf>) {
        let mut shares = self.world.shares.borrow_mut();
        shares.extend(paths);
        shares.sort();
        shares.dedup_by(|below, above| below.starts_with(above));
    }

    pub(crate) fn ignore_global_sync(&self) {
        self.world.ignores_global_sync.set(true);
    }

    pub(crate) fn sync_changes_of(&self, program: ProgramId) {
        self.world.syncing.borrow_mut().insert(program);
    }

    pub(crate) fn shares(&self) -> Vec<PathBuf> {
        self.world.shares.borrow().clone()
    }

    pub(crate) fn clocks(&self) -> Clocks {
        let time = self.world.providers.time();
        let wall = self.world.date.to_program(time.wall_clock());
        let coarse = simulator::current().and_then(|simulator| simulator.coarse_time());
        Clocks { monotonic: time.now(), wall, wall_at_tick: coarse.map(|it| self.world.date.to_program(it)) }
    }

    /// Writes the changed pages of mapped files.
    pub(crate) async fn write_back(&self, changes: Vec<WriteBack>) {
        self.world.files.write_back(changes, &self.world.providers).await;
    }

    /// Starts an operation.
    pub(crate) fn operate(&self, socket: Handle, operation: Operation) {
        match operation {
            Operation::Listen { address, also } => self.world.listen(socket, address, also),
            Operation::Connect { address, timeout } => self.world.connect(socket, address, timeout),
            Operation::BindDatagrams { address, also } => self.world.bind_datagrams(socket, address, also),
            Operation::LookUp { name } => self.world.look_up(socket, &name),
            Operation::ReverseLookUp(ip) => {
                let name = ip.and_then(|ip| simulator::current()?.reverse_lookup(ip));
                self.world.report(socket, Outcome::Name(name));
            }
            Operation::Request { bytes } => {
                self.world.respond(socket, self.on_request.as_ref().map(|on_request| on_request(bytes)));
            }
            Operation::Accept { listener } => self.world.with(listener, |found| found.incoming.push(socket)),
            Operation::Receive => self.world.with(socket, |found| found.incoming.push(socket)),
            Operation::SetKeepAlive(timeout) => {
                self.world.with_stream(socket, |it| it.set_keep_alive(timeout));
            }
            Operation::SetUserTimeout(timeout) => {
                self.world.with_stream(socket, |it| it.set_user_timeout(timeout));
            }
            Operation::Send { .. }
            | Operation::SendDatagram { .. }
            | Operation::Shutdown
            | Operation::File { .. } => {
                self.world.with(socket, |found| found.outgoing.push(operation));
            }
            Operation::Disk { .. } => {
                if !self.world.sockets.borrow().contains_key(&socket) {
                    self.world.start_disk();
                }
                self.world.with(socket, |found| found.outgoing.push(operation));
            }
            Operation::Close | Operation::Reset => self.close(socket, operation),
        }
    }

    /// Waits until `deadline`, or until there are events, and returns them.
    pub(crate) async fn wait(&self, deadline: Option<Duration>, awaits_sends: bool) -> Vec<Event> {
        self.world.reports.set_awaits_sends(awaits_sends);
        let time = self.world.providers.time();
        let mut sleep = pin!(async {
            match deadline {
                // A turn that only passes on reports takes no time, however often it repeats.
                Some(deadline) if deadline <= time.now() => {}
                Some(deadline) => time.sleep_until(deadline).await,
                None => pending().await,
            }
        });
        poll_fn(|cx| match (self.world.reports.poll_all(cx), sleep.as_mut().poll(cx)) {
            (Poll::Ready(events), _) => Poll::Ready(events),
            (Poll::Pending, Poll::Ready(())) => Poll::Ready(self.world.reports.take_sent()),
            (Poll::Pending, Poll::Pending) => Poll::Pending,
        })
        .await
    }

    /// Closes all sockets after the program has ended. Bytes that it sent are still on their way.
    pub(crate) fn finish(&self) {
        let left: Vec<Handle> = self.world.sockets.borrow().keys().copied().collect();
        for socket in left {
            self.close(socket, Operation::Close);
        }
        self.world.closing.take_all().for_each(Task::detach);
    }

    /// Closes a socket by this operation, after its earlier ones.
    fn close(&self, socket: Handle, last: Operation) {
        self.world.files.forget(socket);
        let closed = self.world.sockets.borrow_mut().remove(&socket);
        let Some(Socket { outgoing, receiver, sender, port, .. }) = closed else { return };
        outgoing.push(last);
        match (port, sender, receiver) {
            (None, Some(sender), _) => sender.detach(),
            (Some(port), Some(sender), _) => self.world.closing.add(port, sender),
            (Some(port), None, Some(listener)) => {
                listener.abort();
                self.world.closing.add(port, listener);
            }
            _ => {}
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The tasks hold the map, so it does not go by itself.
        let sockets = std::mem::take(&mut *self.world.sockets.borrow_mut());
        drop((sockets, self.world.closing.take_all()));
        self.world.files.clear();
    }
}

/// The address to bind for a socket. The providers have no `IPV6_V6ONLY`, and only a simulator keeps the families of a
/// program's sockets apart. Elsewhere, such a socket serves only loopback, so that it leaves its port to IPv4.
fn narrowed(address: SocketAddr, also: &[IpAddr]) -> SocketAddr {
    let is_v6_only = address.ip() == Ipv6Addr::UNSPECIFIED && !also.contains(&Ipv4Addr::UNSPECIFIED.into());
    let is_simulated = simulator::current().is_some();
    if is_v6_only && !is_simulated { (Ipv6Addr::LOCALHOST, address.port()).into() } else { address }
}

impl World {
    fn report(&self, socket: Handle, outcome: Outcome) {
        self.reports.push(Event { handle: socket, outcome });
    }

    /// Reports the address of a socket that was bound.
    fn report_bound(&self, socket: Handle, local: io::Result<SocketAddr>) {
        if let (Ok(local), Some(socket)) = (&local, self.sockets.borrow_mut().get_mut(&socket)) {
            socket.port = Some(local.port());
        }
        self.report(socket, Outcome::Bound(local.map_err(|error| errors::number(&error))));
    }

    fn with(&self, socket: Handle, f: impl FnOnce(&Socket)) {
        if let Some(socket) = self.sockets.borrow().get(&socket) {
            f(socket);
        }
    }

    fn with_stream(&self, socket: Handle, f: impl FnOnce(&dyn TcpStream)) {
        self.with(socket, |socket| socket.stream.as_deref().map_or((), f));
    }

    /// Adds a socket. `start` makes its receiver and its sender, which read the two queues.
    fn add(&self, socket: Handle, start: impl FnOnce(Queue<Handle>, Queue<Operation>) -> [Option<Task>; 2]) {
        let (incoming, outgoing) = (Queue::default(), Queue::default());
        let [receiver, sender] = start(incoming.clone(), outgoing.clone());
        let replaced = self
            .sockets
            .borrow_mut()
            .insert(socket, Socket { incoming, outgoing, receiver, sender, port: None, stream: None });
        // The caller may be this task: a connection takes the place of its attempt.
        if let Some(Socket { receiver: Some(receiver), .. }) = replaced {
            receiver.detach();
        }
    }

    fn respond(&self, socket: Handle, response: Option<Response>) {
        let Some(response) = response else { return self.report(socket, Outcome::Response(None)) };
        let world = self.clone();
        let task = async move { world.report(socket, Outcome::Response(Some(response.await.into()))) };
        self.add(socket, |_, _| [Some(Task::spawn(&self.providers, "respond to a request", task)), None]);
    }

    fn look_up(&self, socket: Handle, name: &str) {
        let found = self.providers.network().lookup(name, 0);
        let world = self.clone();
        let task = async move {
            let addresses = found.await.map(|found| found.iter().map(SocketAddr::ip).collect());
            world.report(socket, Outcome::Addresses(addresses.map_err(|error| errors::number(&error))));
        };
        self.add(socket, |_, _| [Some(Task::spawn(&self.providers, "look up a name", task)), None]);
    }
}

/// The output of the first of these futures that is ready. The others are dropped.
async fn first_ready<F: Future>(futures: impl Iterator<Item = F>) -> F::Output {
    let mut futures: Vec<_> = futures.map(Box::pin).collect();
    poll_fn(|cx| {
        futures
            .iter_mut()
            .map(|future| future.as_mut().poll(cx))
            .find(Poll::is_ready)
            .unwrap_or(Poll::Pending)
    })
    .await
}
