//! Bugs on which the search was not tuned. They use the same workloads as the others.

mod canopydb;
mod surrealkv;

use self::canopydb::Canopy;
use self::surrealkv::{Surreal3, Surreal4};
use crate::bugs::{Bug, LOST_WRITES};
use crate::servers::{etcd, nats};
use crate::stores;

pub(crate) const BUGS: &[Bug] = &[
    // A member saves its consistent index before the entry's changes. After a crash, it skips the entry.
    Bug {
        name: "held-out etcd#13766: a member lacks an entry after a crash",
        symptoms: LOST_WRITES,
        define: |test, settings| etcd::define(test, settings, "etcd-3.5.1", 3),
        control: Some(|test, settings| etcd::define(test, settings, "etcd-3.4.23", 3)),
    },
    // A follower that catches up counts for the quorum. A later leader truncates the committed entries. This release
    // has other bugs with the same symptom, so only the report can attribute a find.
    Bug {
        name: "held-out nats-server#6944: leader changes lose committed entries",
        symptoms: LOST_WRITES,
        define: |test, settings| nats::define(test, settings, "nats-2.10.25", "nats-sync-always.conf"),
        control: Some(|test, settings| nats::define(test, settings, "nats-2.12.1", "nats-sync-always.conf")),
    },
    // Recovery deletes an empty last log file, and the next restart loses the commits in between. 0.2.3 fixed it, but
    // one lock file cannot hold both releases.
    Bug {
        name: "held-out canopydb#18: a second restart loses commits",
        symptoms: LOST_WRITES,
        define: stores::define::<Canopy>,
        control: None,
    },
    // Recovery does not repair a log whose last record has zeros in its header.
    Bug {
        name: "held-out surrealdb#5001: surrealkv does not open after a power cut",
        symptoms: &["confirmed writes: Invalid transaction record ID"],
        define: stores::define::<Surreal3>,
        control: Some(stores::define::<Surreal4>),
    },
];
