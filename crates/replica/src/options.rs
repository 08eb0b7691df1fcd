//! The settings of a node.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use samestep_emission::Limits;

use crate::error::Error;

/// The settings of one node. Give each start of a node the same id, founders and directory.
#[derive(Clone)]
pub struct Options {
    pub(crate) id: u64,
    pub(crate) listen: String,
    pub(crate) secret: Vec<u8>,
    pub(crate) founders: Vec<(u64, String)>,
    pub(crate) dir: PathBuf,
    pub(crate) election_timeout: Duration,
    pub(crate) snapshot_bytes: u64,
    pub(crate) watch_bytes_max: u64,
    pub(crate) watch_expiry: Duration,
}

impl Options {
    /// Creates the options of the node `id`, from 1, which listens for its peers and watchers on `listen`, such as
    /// `0.0.0.0:7000`. All nodes and watchers of a cluster share `secret`, of at least 16 random bytes.
    pub fn new(id: u64, listen: impl Into<String>, secret: impl AsRef<[u8]>) -> Self {
        Self {
            id,
            listen: listen.into(),
            secret: secret.as_ref().to_vec(),
            founders: Vec::new(),
            dir: "replica".into(),
            election_timeout: Duration::from_millis(500),
            snapshot_bytes: 64 << 20,
            watch_bytes_max: 64 << 20,
            watch_expiry: Duration::from_secs(600),
        }
    }

    /// Sets the ids and addresses of the first members, among them this node. Default: none, so the node waits for
    /// [`Replica::add_member`](crate::Replica::add_member). The cluster begins once all founders run with the same list.
    #[must_use]
    pub fn founders(mut self, founders: impl IntoIterator<Item = (u64, impl Into<String>)>) -> Self {
        self.founders = founders.into_iter().map(|(id, address)| (id, address.into())).collect();
        self.founders.sort();
        self
    }

    /// Sets the node's directory, relative to the providers' root. Default: `replica`. A new one gets the mode 700.
    #[must_use]
    pub fn dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.dir = dir.into();
        self
    }

    /// Sets the time without a leader after which a node calls an election; it waits up to twice as long. Default:
    /// 500 ms. Range: 10 ms to 1 min. Below ten round trips or a few syncs, leaders change without need.
    #[must_use]
    pub const fn election_timeout(mut self, timeout: Duration) -> Self {
        self.election_timeout = timeout;
        self
    }

    /// Sets the growth of the log after which the node makes a snapshot. The log also grows by at least half of the last
    /// snapshot. Default: 64 MiB. Range: at least 1. The log keeps up to twice as much. With less, a follower that lags needs a
    /// snapshot sooner. With more, a start takes longer, and holds that many bytes in memory.
    #[must_use]
    pub const fn snapshot_bytes(mut self, bytes: u64) -> Self {
        self.snapshot_bytes = bytes;
        self
    }

    /// Sets the bytes of events that may wait for one watch, where each event counts at least 256. Default: 64 MiB.
    /// Range: 1 KiB to 1 GiB. All watches together may have twice as much, in the memory of each node. Beyond a limit,
    /// the slowest watch gets [`WatchError::Lost`](crate::WatchError::Lost). The leader's value applies to all nodes.
    #[must_use]
    pub const fn watch_bytes_max(mut self, bytes: u64) -> Self {
        self.watch_bytes_max = bytes;
        self
    }

    /// Sets the time for which a watch may stay disconnected, before the leader removes it. Default: 10 min. Range: at
    /// least 1 s. With less, a watcher that restarts slowly gets [`WatchError::Gone`](crate::WatchError::Gone).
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
            (self.secret.len() >= 16, "the secret must have at least 16 bytes"),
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
        addresses.into_iter().try_for_each(|address| check_address(address)).map_err(Error::Options)
    }

    pub(crate) fn tick(&self) -> Duration {
        self.election_timeout / u32::from(ELECTION_TICKS)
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

/// The election timeout, in ticks.
pub(crate) const ELECTION_TICKS: u8 = 10;
/// The memory that a pending event counts at least.
pub(crate) const EVENT_BYTES_MIN: u64 = 256;
