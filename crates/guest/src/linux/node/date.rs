//! The shift between the node's wall clock and the program's.

use std::time::{Duration, SystemTime};

/// Both clocks at the moment when the node's providers started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Date {
    pub(crate) node: SystemTime,
    pub(crate) program: SystemTime,
}

impl Date {
    /// A time of the node as the program sees it, since 1970. An earlier one shows 1970.
    pub(super) fn to_program(self, time: SystemTime) -> Duration {
        let shifted =
            time.checked_add(since_1970(self.program)).and_then(|it| it.checked_sub(since_1970(self.node)));
        shifted.map_or_default(since_1970)
    }

    pub(super) fn to_node(self, time: Duration) -> Option<SystemTime> {
        self.node.checked_add(time)?.checked_sub(since_1970(self.program))
    }
}

fn since_1970(time: SystemTime) -> Duration {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}
