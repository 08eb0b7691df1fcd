//! The bugs on which the search is tuned.

use crate::run::{Define, Settings};
use crate::servers::{etcd, nats, sentinel};
use crate::stores::{self, Fjall2, Fjall3};

pub(crate) const LOST_WRITES: &[&str] = &["confirmed adds are lost", "removed elements are back"];

/// A bug of a release. The workload is general: it knows nothing of the bug.
pub(crate) struct Bug {
    pub(crate) name: &'static str,
    /// A failure is a find if it contains one of these texts.
    pub(crate) symptoms: &'static [&'static str],
    pub(crate) define: Define,
    /// A release or a setting without the bug.
    pub(crate) control: Option<Define>,
}

pub(crate) const BUGS: &[Bug] = &[
    Bug {
        name: "etcd#14370: one member confirms before its fsync",
        symptoms: LOST_WRITES,
        define: |test, settings| etcd::define(test, settings, "etcd-3.5.1", 1),
        control: Some(|test, settings| etcd::define(test, settings, "etcd-3.4.23", 1)),
    },
    // Replication is asynchronous by design, so no setting prevents the loss.
    Bug {
        name: "redis-sentinel: a failover loses confirmed writes",
        symptoms: LOST_WRITES,
        define: |test, settings| sentinel::define(test, settings, "redis-8.8.0"),
        control: None,
    },
    Bug {
        name: "nats-server#7564: a power cut loses confirmed messages",
        symptoms: LOST_WRITES,
        define: |test, settings| nats::define(test, settings, "nats-2.12.1", "nats.conf"),
        control: Some(|test, settings| nats::define(test, settings, "nats-2.12.1", "nats-sync-always.conf")),
    },
    // Commit 6566556 of fjall fixed it.
    Bug {
        name: "fjall-2-visible: a batch is visible before its fsync",
        symptoms: &["elements that were read are lost"],
        define: stores::define::<Fjall2>,
        control: Some(stores::define::<Fjall3>),
    },
    // No release fixes the last two. This one begins with a kill in the first start.
    Bug {
        name: "fjall-3-version: a restart never syncs the version file",
        symptoms: &["confirmed writes: FjallError: InvalidVersion"],
        define: |test, settings| {
            stores::define::<Fjall3>(test, Settings { has_first_start_crashes: true, ..settings })
        },
        control: None,
    },
    Bug {
        name: "fjall-3-hole: a hole in the last batch prevents recovery",
        symptoms: &["FjallError: JournalRecovery"],
        define: stores::define::<Fjall3>,
        control: None,
    },
];
