//! The settings of an outbox.

use crate::error::Error;

/// The settings of an outbox. They may differ each time the outbox is opened.
#[derive(Clone, Debug)]
pub struct Options {
    pub(crate) backlog_bytes_max: u64,
    pub(crate) publish_bytes_max: usize,
    pub(crate) segment_bytes: u64,
    #[cfg(feature = "openraft")]
    pub(crate) cluster: Option<crate::cluster::options::Cluster>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            backlog_bytes_max: 4 << 30,
            publish_bytes_max: 1 << 20,
            segment_bytes: 16 << 20,
            #[cfg(feature = "openraft")]
            cluster: None,
        }
    }
}

impl Options {
    /// Sets the size of the backlog at which publishing fails with [`Refusal::Full`](crate::Refusal::Full). Default: 4
    /// GiB.
    ///
    /// The backlog is the log from the oldest unacknowledged event to the end, so one stalled subscriber can
    /// block all topics. Each event counts as the length of its topic and its payload, plus 96 bytes. The
    /// disk needs space for this limit plus four segments, or plus ten segments on a cluster node. A node
    /// rejects events with [`Error::NoSpace`] before its disk is full.
    pub fn backlog_bytes_max(self, backlog_bytes_max: u64) -> Self {
        Self { backlog_bytes_max, ..self }
    }

    /// Sets the maximum total size of the payloads of one call. Default: 1 MiB. Range: up to 8 MiB.
    pub fn publish_bytes_max(self, publish_bytes_max: usize) -> Self {
        Self { publish_bytes_max, ..self }
    }

    /// Sets the size of a log segment, which is also the amount of log between two snapshots. Default: 16
    /// MiB. Range: 8 KiB to 4 GiB, a multiple of 8. Larger segments delay the release of disk space, and
    /// recovery reads a whole segment into memory.
    pub fn segment_bytes(self, segment_bytes: u64) -> Self {
        Self { segment_bytes, ..self }
    }

    /// Makes the outbox a node of `cluster`. Default: the outbox is embedded, without replication. A
    /// directory stays in the mode in which it was created: embedded or clustered.
    #[cfg(feature = "openraft")]
    pub fn cluster(self, cluster: crate::cluster::options::Cluster) -> Self {
        Self { cluster: Some(cluster), ..self }
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        Error::check_range("`publish_bytes_max`", self.publish_bytes_max as u64, 0, 8 << 20)
    }
}
