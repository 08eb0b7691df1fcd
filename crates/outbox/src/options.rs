//! The settings of an outbox.

use crate::error::Error;

/// The settings of an outbox. They may change each time that it is opened.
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
    /// The backlog is the log from the oldest unacknowledged event on, so one stalled subscriber can block all topics.
    /// An event counts with its topic, its payload and 96 bytes. The disk needs space for this limit and four segments,
    /// or ten on a node of a cluster. A node refuses events with [`Error::NoSpace`] before its disk is full.
    pub fn backlog_bytes_max(self, backlog_bytes_max: u64) -> Self {
        Self { backlog_bytes_max, ..self }
    }

    /// Sets the largest total size of the payloads of one call. Default: 1 MiB. Range: up to 8 MiB.
    pub fn publish_bytes_max(self, publish_bytes_max: usize) -> Self {
        Self { publish_bytes_max, ..self }
    }

    /// Sets the size of a log file, and the amount of log between two snapshots. Default: 16 MiB. Range: 8 KiB to 4
    /// GiB, a multiple of 8. Larger segments free space later, and recovery reads one into memory.
    pub fn segment_bytes(self, segment_bytes: u64) -> Self {
        Self { segment_bytes, ..self }
    }

    /// Makes the outbox a node of `cluster`. Default: it is embedded. A directory keeps the role with which it was
    /// created.
    #[cfg(feature = "openraft")]
    pub fn cluster(self, cluster: crate::cluster::options::Cluster) -> Self {
        Self { cluster: Some(cluster), ..self }
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        Error::check_range("`publish_bytes_max`", self.publish_bytes_max as u64, 0, 8 << 20)
    }
}
