//! The context that each member of a simulated system receives.

use std::cell::Cell;
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::workload::{Role, Shutdown};
use samestep_provider_traits::{NetworkProvider, RandomProvider, TimeProvider};

use crate::assertions::StateRegistry;
use crate::kernel::Down;
use crate::kernel::NodeId;
use crate::providers::{
    SimNetworkProvider, SimProviders, SimRandomProvider, SimStorageProvider, SimTaskProvider, SimTcpListener,
    SimTcpStream, SimTimeProvider,
};
use crate::world::{enter, registry, try_enter};

/// Gives a member (a server or a client) access to its simulated world, its own name and address, and the other
/// members. A member receives a new context at each boot. Clones are handles to the same boot.
///
/// ```
/// use samestep_provider_traits::{TcpListener, TcpStream};
/// use samestep_sim::{SimContext, check};
///
/// async fn server(context: SimContext) -> Result<(), Box<dyn std::error::Error>> {
///     let listener = context.listen(80).await?;
///     loop {
///         let (stream, _) = listener.accept().await?;
///         stream.write_all(context.name().as_bytes().to_vec()).await.0?;
///     }
/// }
///
/// check(|test| {
///     let _server = test.node("server", 1, server);
///     test.client("client", |context| async move {
///         let stream = context.connect("server:80").await?;
///         assert_eq!(stream.read_exact(vec![0; 6]).await.1, b"server");
///         Ok(())
///     });
/// });
/// ```
#[derive(Clone)]
pub struct SimContext {
    inner: Rc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) providers: SimProviders,
    pub(crate) node: NodeId,
    pub(crate) me: usize,
    pub(crate) peers: Rc<[Peer]>,
    /// The index of the auditor, which the test does not define.
    pub(crate) auditor: Option<usize>,
    pub(crate) boot: u32,
    pub(crate) last_down: Option<Down>,
    pub(crate) shutdown: Shutdown,
    pub(crate) has_read_shutdown: Cell<bool>,
    pub(crate) state: StateRegistry,
}

/// A member of a simulated system: a server or a client.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Peer {
    /// The member's name: the name of its kind, plus a hyphen and its number if there can be several.
    pub name: String,
    /// Whether the member is a server or a client.
    pub role: Role,
    /// The member's number among the members of its kind, from 0.
    pub number: usize,
    /// The member's IP address.
    pub ip: IpAddr,
    /// The member's tags, as keys and values.
    pub tags: Vec<(String, String)>,
    /// The member's data centre, zone and machine, if the test sets them.
    pub locality: Option<LocalityInfo>,
}

/// The location of a member. Each number counts from 0 within the next larger unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct LocalityInfo {
    /// The number of the data centre.
    pub data_centre: usize,
    /// The number of the zone in the data centre.
    pub zone: usize,
    /// The number of the machine in the zone. A fault that hits the machine hits all members on it.
    pub machine: usize,
}

impl Peer {
    /// The value of this member's tag `key`, if the member has that tag.
    pub fn tag(&self, key: &str) -> Option<&str> {
        self.tags.iter().find(|(other, _)| other == key).map(|(_, value)| value.as_str())
    }
}

impl SimContext {
    pub(crate) fn new(inner: Inner) -> Self {
        Self { inner: Rc::new(inner) }
    }

    /// All providers of this member: time, tasks, randomness, network and storage.
    pub fn providers(&self) -> SimProviders {
        self.inner.providers.clone()
    }

    /// The clocks and timers of this member's node.
    pub fn time(&self) -> &SimTimeProvider {
        self.inner.providers.time()
    }

    /// Spawns tasks on this member's node.
    pub fn task(&self) -> &SimTaskProvider {
        self.inner.providers.task()
    }

    /// Random numbers for this member, decided by the seed.
    pub fn random(&self) -> &SimRandomProvider {
        self.inner.providers.random()
    }

    /// This member's access to TCP, UDP and name lookup.
    pub fn network(&self) -> &SimNetworkProvider {
        self.inner.providers.network()
    }

    /// The files and directories on this member's disk.
    ///
    /// ```
    /// use std::path::Path;
    ///
    /// use samestep_provider_traits::{File, OpenOptions, StorageProvider};
    ///
    /// samestep_sim::check(|test| {
    ///     test.client("writer", |node| async move {
    ///         let file = node.storage().open(Path::new("state"), OpenOptions::read_write().create()).await?;
    ///         file.write_all_and_sync(b"ready".to_vec(), 0).await.0?;
    ///         // Until its directory is synced, a crash can lose a new file.
    ///         node.storage().sync_dir(Path::new(".")).await?;
    ///         Ok(())
    ///     });
    /// });
    /// ```
    pub fn storage(&self) -> &SimStorageProvider {
        self.inner.providers.storage()
    }

    /// Waits for `duration` of simulated time.
    pub async fn sleep(&self, duration: Duration) {
        self.time().sleep(duration).await;
    }

    /// Listens for TCP connections on this member's address and `port`.
    pub async fn listen(&self, port: u16) -> io::Result<SimTcpListener> {
        self.network().bind(SocketAddr::new(self.my_ip(), port)).await
    }

    /// Connects to `target`, which has the form `name:port`. If the name has several addresses, tries all of them in
    /// order, beginning with a random one.
    ///
    /// # Errors
    ///
    /// Returns the error of the last attempt. Returns [`InvalidInput`](ErrorKind::InvalidInput) if `target` is not of
    /// the form `name:port`.
    ///
    /// ```
    /// use samestep_provider_traits::{TcpListener, TcpStream};
    ///
    /// samestep_sim::check(|test| {
    ///     let _server = test.node("greeter", 1, |node| async move {
    ///         let (stream, _) = node.listen(80).await?.accept().await?;
    ///         Ok(stream.write_all(b"hello".to_vec()).await.0?)
    ///     });
    ///     test.client("client", |node| async move {
    ///         let stream = node.connect("greeter:80").await?;
    ///         assert_eq!(stream.read_exact(vec![0; 5]).await.1, b"hello");
    ///         Ok(())
    ///     });
    /// });
    /// ```
    pub async fn connect(&self, target: &str) -> io::Result<SimTcpStream> {
        let malformed = || {
            let message = format!("cannot connect to {target:?}: expected the form `name:port`");
            io::Error::new(ErrorKind::InvalidInput, message)
        };
        let (name, port) = target.rsplit_once(':').ok_or_else(malformed)?;
        let port = port.parse().map_err(|_| malformed())?;
        let addresses = self.network().lookup(name, port).await?;
        let first = if addresses.len() > 1 { self.random().random_range(0..addresses.len()) } else { 0 };
        let mut outcome = Err(io::Error::from(ErrorKind::NotFound));
        for index in 0..addresses.len() {
            outcome = self.network().connect(addresses[(first + index) % addresses.len()]).await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    /// The name, number, address and tags of this member.
    pub fn me(&self) -> &Peer {
        &self.inner.peers[self.inner.me]
    }

    /// This member's node in the world.
    pub fn node(&self) -> NodeId {
        self.inner.node
    }

    /// This member's name.
    pub fn name(&self) -> &str {
        &self.me().name
    }

    /// This member's number among the members of its kind, from 0.
    pub fn number(&self) -> usize {
        self.me().number
    }

    /// This member's IP address.
    pub fn my_ip(&self) -> IpAddr {
        self.me().ip
    }

    /// All other members, in the order in which the test defines them.
    pub fn peers(&self) -> impl Iterator<Item = &Peer> {
        let me = self.inner.me;
        self.members().filter(move |(index, _)| *index != me).map(|(_, peer)| peer)
    }

    /// All servers, including this member if it is one.
    pub fn servers(&self) -> impl Iterator<Item = &Peer> {
        self.inner.peers.iter().filter(|peer| peer.role == Role::Server)
    }

    /// All clients, including this member if it is one.
    pub fn clients(&self) -> impl Iterator<Item = &Peer> {
        self.members().map(|(_, peer)| peer).filter(|peer| peer.role == Role::Client)
    }

    /// The members that the test defines, with their indices. The auditor is not among them.
    fn members(&self) -> impl Iterator<Item = (usize, &Peer)> {
        let auditor = self.inner.auditor;
        self.inner.peers.iter().enumerate().filter(move |(index, _)| Some(*index) != auditor)
    }

    /// Number of members, with the auditor.
    pub(super) fn member_count(&self) -> usize {
        self.inner.peers.len()
    }

    /// The member with this name, if there is one.
    pub fn get_peer_by_name(&self, name: &str) -> Option<&Peer> {
        self.inner.peers.iter().find(|peer| peer.name == name)
    }

    /// The members whose names start with `prefix`.
    pub fn get_peers_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Peer> {
        self.members().map(|(_, peer)| peer).filter(move |peer| peer.name.starts_with(prefix))
    }

    /// The members whose tag `key` has this `value`.
    pub fn tagged<'a>(&'a self, key: &'a str, value: &'a str) -> impl Iterator<Item = &'a Peer> {
        self.inner.peers.iter().filter(move |peer| peer.tag(key) == Some(value))
    }

    /// A signal that is set when this member should end, because it is shut down or the run ends.
    ///
    /// If a server has called this method, the end of the run waits for its shutdown: see
    /// [`Node::allow_shutdown_errors`](crate::Node::allow_shutdown_errors).
    pub fn shutdown(&self) -> &Shutdown {
        self.inner.has_read_shutdown.set(true);
        &self.inner.shutdown
    }

    /// Whether the member has called [`Self::shutdown`] in this boot.
    pub(crate) fn has_read_shutdown(&self) -> bool {
        self.inner.has_read_shutdown.get()
    }

    /// The state that members publish for checks. All members of a run share it.
    pub fn state(&self) -> &StateRegistry {
        &self.inner.state
    }

    /// The length of the time in which the test injects faults, so that a client can work until they end. `None` if the
    /// test has neither [chaos](crate::Test::chaos) nor a plan of faults. A search's run without faults has the same
    /// value.
    pub fn chaos_time(&self) -> Option<Duration> {
        try_enter(registry::current()?, |core| core.chaos_time)?
    }

    /// Number of earlier boots of this member: 0 at its first boot.
    pub fn boot(&self) -> u32 {
        self.inner.boot
    }

    /// How this member last went down. `None` if it has never been down.
    pub fn last_down(&self) -> Option<Down> {
        self.inner.last_down
    }

    /// Reports that this server has a whole and durable copy of its data again, after a wipe or a corruption. The
    /// [fault budget](crate::FaultBudget) can then hit another server. Without this call, a wiped server counts as lost for
    /// the rest of the run. If you call it too early, a correct system can lose data.
    pub fn mark_repaired(&self) {
        let boot_id = self.inner.providers.boot_id;
        enter(boot_id.world, |core| {
            if core.is_there(boot_id) {
                core.disks.mark_repaired(self.node());
            }
        });
    }

    /// Records a named value as an event of the run. Timelines show it, and invariants can read it.
    pub fn note(&self, name: &str, value: impl fmt::Display) {
        registry::note(name, &value.to_string());
    }
}

impl fmt::Debug for SimContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimContext")
            .field("me", self.me())
            .field("boot", &self.boot())
            .finish_non_exhaustive()
    }
}
