//! Connects to names. A lookup runs in a task without a deadline, so a slow name server delays only the first connection.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use samestep_local_sync::CancelToken;
use samestep_provider_traits::{NetworkProvider, Providers, TaskProvider, TimeProvider};

pub(crate) type Stream<P> = <<P as Providers>::Network as NetworkProvider>::TcpStream;

pub(crate) struct Dialer<P> {
    world: P,
    names: RefCell<BTreeMap<String, Rc<RefCell<Name>>>>,
}

#[derive(Default)]
struct Name {
    /// The result of the last lookup that has succeeded.
    addresses: Vec<SocketAddr>,
    /// The error of the last lookup.
    error: Option<String>,
    /// It is cancelled when the lookup in flight ends.
    lookup: Option<CancelToken>,
    /// The earliest start of the next lookup, and the pause before it.
    due_at: Duration,
    backoff: Duration,
}

impl<P: Providers> Dialer<P> {
    pub(crate) fn new(world: P) -> Self {
        Self { world, names: RefCell::default() }
    }

    pub(super) fn time(&self) -> &P::Time {
        self.world.time()
    }

    /// Connects to the host and port `address`. Each address of a name has its own deadline.
    pub(super) async fn connect(&self, address: &str) -> io::Result<Stream<P>> {
        let targets = match address.parse() {
            Ok(literal) => vec![literal],
            Err(_) => self.resolve(address).await?,
        };
        let mut outcome = Err(io::ErrorKind::NotFound.into());
        for target in targets {
            let connect = self.time().timeout(CONNECT_TIMEOUT, self.world.network().connect(target));
            outcome = connect.await.map_err(io::Error::from).flatten();
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        let name = self.name(address);
        let is_due = name.borrow().lookup.is_none() && self.time().now() >= name.borrow().due_at;
        if is_due {
            self.begin_lookup(address, &name)?;
        }
        let has_addresses = !name.borrow().addresses.is_empty();
        let lookup = name.borrow().lookup.clone().filter(|_| is_due || !has_addresses);
        if let Some(lookup) = lookup {
            let patience = if has_addresses { REFRESH_WAIT } else { CONNECT_TIMEOUT };
            let _it_continues = self.time().timeout(patience, lookup.cancelled()).await;
        }
        let name = name.borrow();
        match &name.error {
            _ if !name.addresses.is_empty() => Ok(name.addresses.clone()),
            Some(error) => Err(io::Error::other(format!("the DNS lookup has failed: {error}"))),
            None => Err(io::Error::new(io::ErrorKind::WouldBlock, "the DNS lookup has not ended yet")),
        }
    }

    fn name(&self, address: &str) -> Rc<RefCell<Name>> {
        let mut names = self.names.borrow_mut();
        if names.len() >= NAMES_MAX && !names.contains_key(address) {
            names.clear();
        }
        Rc::clone(names.entry(address.to_owned()).or_default())
    }

    fn begin_lookup(&self, address: &str, name: &Rc<RefCell<Name>>) -> io::Result<()> {
        let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = parts.ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidInput, "an address needs a host and a port")
        })?;
        let lookup = self.world.network().lookup(host.trim_matches(['[', ']']), port);
        let ended = name.borrow_mut().lookup.insert(CancelToken::new()).clone();
        let name = Rc::clone(name);
        let time = self.time().clone();
        drop(self.world.task().spawn("replica lookup", async move {
            let outcome = lookup.await;
            name.borrow_mut().handle_lookup(outcome, time.now());
            ended.cancel();
        }));
        Ok(())
    }
}

impl Name {
    fn handle_lookup(&mut self, outcome: io::Result<Vec<SocketAddr>>, now: Duration) {
        self.lookup = None;
        self.backoff = (2 * self.backoff).clamp(BACKOFF_MIN, BACKOFF_MAX);
        self.due_at = now + self.backoff;
        match outcome {
            Ok(addresses) => {
                self.addresses = addresses;
                self.error = None;
            }
            Err(error) => self.error = Some(error.to_string()),
        }
    }
}

/// Whether a connection has failed only because the first lookup of its name is in flight. No deadline should count it.
pub(crate) fn is_resolving(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}

/// The limit of one connect, and that of the handshake.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);
/// A name with known addresses waits this long for newer ones.
const REFRESH_WAIT: Duration = Duration::from_millis(100);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
const NAMES_MAX: usize = 1024;
