//! The settings of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use samestep_emission::Limits;
use samestep_provider_traits::Providers;

use crate::error::Error;

/// The settings of one node. Use the same id and directory each time that the node starts.
#[derive(Clone)]
pub struct Options {
    pub(crate) id: u64,
    pub(crate) listen: String,
    /// The node calls with the first one, if the peer accepts that.
    pub(crate) secrets: Vec<Vec<u8>>,
    pub(crate) watch_secrets: Vec<Vec<u8>>,
    pub(crate) founders: Vec<(u64, String)>,
    addresses: BTreeMap<u64, String>,
    pub(crate) restore_from: Option<PathBuf>,
    pub(crate) dir: PathBuf,
    pub(crate) election_timeout: Duration,
    pub(crate) snapshot_bytes: u64,
    /// Only in a simulation: the node replaces a small machine with its restored snapshot after this many entries.
    pub(crate) restore_entries: u64,
    pub(crate) watch_bytes_max: u64,
    pub(crate) watch_expiry: Duration,
}

impl Options {
    /// Creates the options for the node `id`, which must be at least 1. The node listens for peers and
    /// watchers on `listen`, such as `0.0.0.0:7000`. All nodes of a cluster share `secret`, which should
    /// contain 256 random bits, such as the output of `openssl rand -hex 32`. A shorter one can be guessed from a
    /// recorded handshake, so a node warns below 32 bytes, and fails below 16.
    ///
    /// ```
    /// # use samestep_replica::Options;
    /// let founders = [(1, "db-1:7000"), (2, "db-2:7000"), (3, "db-3:7000")];
    /// let options = Options::new(2, "0.0.0.0:7000", "use the output of openssl rand -hex 32").founders(founders);
    /// ```
    pub fn new(id: u64, listen: impl Into<String>, secret: impl AsRef<[u8]>) -> Self {
        Self {
            id,
            listen: listen.into(),
            secrets: vec![secret.as_ref().to_vec()],
            watch_secrets: Vec::new(),
            founders: Vec::new(),
            addresses: BTreeMap::new(),
            restore_from: None,
            dir: "replica".into(),
            election_timeout: Duration::from_millis(500),
            snapshot_bytes: SNAPSHOT_BYTES,
            restore_entries: 0,
            watch_bytes_max: 64 << 20,
            watch_expiry: Duration::from_secs(600),
        }
    }

    /// Sets the ids and addresses of the initial members that bootstrap the cluster, including this node.
    /// Default: none, so the node waits for [`Replica::add_member`](crate::Replica::add_member). The cluster
    /// forms once all founders are running with the same list.
    ///
    /// Founders with empty directories bootstrap a new cluster. So no member may keep this option once the
    /// cluster could survive the loss of all founders. For example, restart a sole founder without this
    /// option before you add the third member.
    #[must_use]
    pub fn founders(mut self, founders: impl IntoIterator<Item = (u64, impl Into<String>)>) -> Self {
        self.founders = founders.into_iter().map(|(id, address)| (id, address.into())).collect();
        self.founders.sort();
        self
    }

    /// Sets new addresses for members, which may include this node. Default: the addresses in
    /// [`Self::founders`]. The node dials a new address first. The leader stores the new address that a member
    /// has for itself, once that address works.
    ///
    /// An address that its member has left is stale, and never replaces the stored one. So the option may stay. To
    /// return to such an address, call [`Replica::add_member`](crate::Replica::add_member).
    #[must_use]
    pub fn addresses(mut self, addresses: impl IntoIterator<Item = (u64, impl Into<String>)>) -> Self {
        self.addresses = addresses.into_iter().map(|(id, address)| (id, address.into())).collect();
        self
    }

    /// Bootstraps the new cluster from the state at `path`, which is relative to the providers' root. The
    /// path names a file that [`Replica::backup`](crate::Replica::backup) wrote, or the directory of a
    /// stopped node. Default: an empty state.
    ///
    /// Set this option on at least one founder, and start all founders with empty directories. Founders with
    /// different sources fail. The new cluster rejects the old cluster's nodes and tokens.
    ///
    /// The option may stay, even if the source is deleted. The cluster stores a fingerprint of its source, and a
    /// node with another source fails with [`Error::Options`]. If a later backup of the cluster has replaced the
    /// file, the node only warns.
    #[must_use]
    pub fn restore_from(mut self, path: impl Into<PathBuf>) -> Self {
        self.restore_from = Some(path.into());
        self
    }

    /// Adds a secondary secret, which the node accepts from peers, and tries if a peer rejects the primary
    /// secret. Default: none. To rotate the secret, restart each node with the new secret as the primary and
    /// the old one here. Then restart each node without the old secret.
    #[must_use]
    pub fn also_accept(mut self, secret: impl AsRef<[u8]>) -> Self {
        self.secrets.push(secret.as_ref().to_vec());
        self
    }

    /// Adds a secret of 256 random bits, which authorizes a [`Watch`](crate::Watch) of any topic,
    /// and nothing else. Default: none, so watchers need the secret of the nodes.
    #[must_use]
    pub fn watch_secret(mut self, secret: impl AsRef<[u8]>) -> Self {
        self.watch_secrets.push(secret.as_ref().to_vec());
        self
    }

    /// Sets the node's directory, relative to the providers' root. Default: `replica`. A new directory is
    /// created with mode 700.
    #[must_use]
    pub fn dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.dir = dir.into();
        self
    }

    /// Sets the election timeout: a node that does not hear from a leader starts an election after one to two
    /// times this duration. Default: 500 ms. Range: 10 ms to 1 min. A value below one and a half round trips
    /// causes needless leader changes.
    #[must_use]
    pub const fn election_timeout(mut self, timeout: Duration) -> Self {
        self.election_timeout = timeout;
        self
    }

    /// Sets the number of bytes by which the log grows between snapshots. The log also grows by at least half
    /// the size of the last snapshot. Default: 64 MiB. Range: at least 1.
    ///
    /// The log retains up to twice this amount. With a lower value, a lagging Raft follower needs a snapshot
    /// sooner. With a higher value, startup takes longer, and loads that many bytes into memory. In some
    /// simulated runs, the seed replaces the default with a few kilobytes.
    #[must_use]
    pub const fn snapshot_bytes(mut self, bytes: u64) -> Self {
        self.snapshot_bytes = bytes;
        self
    }

    /// Sets the maximum size of the pending events of one watch, in bytes. Each event counts as at least 256
    /// bytes. Default: 64 MiB. Range: 1 KiB to 1 GiB.
    ///
    /// All watches together may use twice this amount, in the memory of each node. If either limit is
    /// exceeded, the slowest watch returns [`WatchError::Lost`](crate::WatchError::Lost). The leader's value
    /// applies to all nodes. A node's own value limits its [followers](crate::Follower) in the same way.
    #[must_use]
    pub const fn watch_bytes_max(mut self, bytes: u64) -> Self {
        self.watch_bytes_max = bytes;
        self
    }

    /// Sets how long a watch may stay disconnected before the leader removes it. Default: 10 min. Range: at
    /// least 1 s. If the value is too low, a watcher that restarts slowly receives
    /// [`WatchError::Gone`](crate::WatchError::Gone).
    #[must_use]
    pub const fn watch_expiry(mut self, expiry: Duration) -> Self {
        self.watch_expiry = expiry;
        self
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        let ids: BTreeSet<u64> = self.founders.iter().map(|(id, _)| *id).collect();
        let addresses: BTreeSet<&String> = self.founders.iter().map(|(_, address)| address).collect();
        let rules = [
            (self.id > 0 && !ids.contains(&0), "the id of a node must be at least 1"),
            (
                self.secrets.iter().chain(&self.watch_secrets).all(|secret| secret.len() >= 16),
                "each secret must have at least 16 bytes",
            ),
            (
                self.watch_secrets.iter().all(|secret| !self.secrets.contains(secret)),
                "the secret of the watchers must differ from that of the nodes",
            ),
            (
                self.restore_from.is_none() || !ids.is_empty(),
                "restore_from begins a new cluster, so it needs the founders of that cluster",
            ),
            (
                self.restore_from.as_ref() != Some(&self.dir),
                "restore_from names this node's own directory: rename that, so that the node starts with an empty one",
            ),
            (
                ids.is_empty() || ids.contains(&self.id),
                "this node is not among the founders: add it to the list, or give it no founders if it joins later",
            ),
            (
                ids.len().min(addresses.len()) == self.founders.len(),
                "each founder needs an id and an address of its own",
            ),
            (
                (Duration::from_millis(10)..=Duration::from_secs(60)).contains(&self.election_timeout),
                "election_timeout must be from 10 ms to 1 min",
            ),
            (self.snapshot_bytes > 0, "snapshot_bytes must be at least 1"),
            (
                (1 << 10..=1 << 30).contains(&self.watch_bytes_max),
                "watch_bytes_max must be from 1 KiB to 1 GiB",
            ),
            (self.watch_expiry >= Duration::from_secs(1), "watch_expiry must be at least 1 s"),
        ];
        if let Some((_, rule)) = rules.into_iter().find(|(holds, _)| !holds) {
            return Err(Error::Options(rule.into()));
        }
        let mut addresses = addresses.into_iter().chain(self.addresses.values());
        addresses.try_for_each(|address| check_address(address)).map_err(Error::Options)
    }

    /// Lets a simulation choose early snapshots and restores, which a short test would otherwise never reach.
    pub(crate) fn vary(mut self, world: &impl Providers) -> Self {
        if self.snapshot_bytes == SNAPSHOT_BYTES {
            self.snapshot_bytes = world.setting("replica snapshot_bytes", SNAPSHOT_BYTES, 500..16_000);
        }
        self.restore_entries = world.setting("replica entries between restores", 0, 1..32);
        self
    }

    /// The address that the operator has given for the member `id`.
    pub(crate) fn address(&self, id: u64) -> Option<&str> {
        let founder = self.founders.iter().find(|(founder, _)| *founder == id);
        self.addresses.get(&id).or(founder.map(|(_, address)| address)).map(String::as_str)
    }

    pub(crate) fn tick(&self) -> Duration {
        self.election_timeout / u32::from(ELECTION_TICKS)
    }

    /// The number of ticks in `time`, but at least 1.
    pub(crate) fn ticks_in(&self, time: Duration) -> u64 {
        u64::try_from(time.as_nanos() / self.tick().as_nanos()).unwrap_or(u64::MAX).max(1)
    }

    /// Noise requires 256 bits of entropy in a shared key.
    pub(crate) fn has_short_secret(&self) -> bool {
        self.secrets[..1].iter().chain(&self.watch_secrets).any(|secret| secret.len() < 32)
    }

    /// The totals have no limit here, because the outbox would reject events at them. The leader evicts watches instead.
    pub(crate) fn outbox_limits(&self) -> Limits {
        let limits = Limits::default().entries_max(u64::MAX).bytes_max(u64::MAX);
        limits
            .subscription_entries_max(self.watch_bytes_max / EVENT_BYTES_MIN)
            .subscription_bytes_max(self.watch_bytes_max)
            .payload_bytes_max(self.watch_bytes_max.min(4 << 20))
    }
}

/// Does not show the secret.
impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("id", &self.id)
            .field("listen", &self.listen)
            .field("founders", &self.founders)
            .field("dir", &self.dir)
            .finish_non_exhaustive()
    }
}

pub(crate) fn check_address(address: &str) -> Result<(), String> {
    let has_port =
        |(host, port): (&str, &str)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0);
    if address.len() <= 300 && address.rsplit_once(':').is_some_and(has_port) {
        return Ok(());
    }
    Err(format!("{address:?} is no address of a member: write its host and port, such as db-1:7000"))
}

const SNAPSHOT_BYTES: u64 = 64 << 20;
/// The election timeout, in ticks.
pub(crate) const ELECTION_TICKS: u8 = 10;
pub(crate) const TIMEOUT: u64 = ELECTION_TICKS as u64;
/// The memory that a pending event counts at least.
pub(crate) const EVENT_BYTES_MIN: u64 = 256;
