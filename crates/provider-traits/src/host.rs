//! The machine on which a program runs.

use std::net::IpAddr;
use std::time::SystemTime;

/// The machine on which a program starts, as a simulator describes it to samestep-guest.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent of each other")]
pub struct Host {
    /// The host name.
    pub name: String,
    /// The address under which other machines reach this one, if it is known.
    pub address: Option<IpAddr>,
    /// The time of a correct wall clock at the start of the simulation. It is the same in each boot. Without a simulator, it
    /// is the time when [`now`](crate::TimeProvider::now) was zero.
    pub epoch: SystemTime,
    /// Whether a simulator injects random faults.
    pub has_chaos: bool,
    /// Whether the program is restarted if it fails, so that its error is not seen.
    pub restarts: bool,
    /// Whether the test expects the program to panic, and restarts it then.
    pub restarts_on_panic: bool,
    /// A function for the program's process to call once, before `main`. Each later check of a simulator, such as
    /// `assert_always!`, then calls its argument with bytes for [`apply_check`](crate::simulator::Simulator::apply_check).
    #[expect(clippy::type_complexity, reason = "an alias would be another public name")]
    pub forward_checks: Option<fn(fn(&[u8]))>,
    /// Only for samestep-guest: whether the program runs as in a container.
    #[doc(hidden)]
    pub is_container: bool,
    /// Only for samestep-guest: whether the node is a server, and no client.
    #[doc(hidden)]
    pub is_server: bool,
    /// Only for samestep-guest: selects the order in which directories are listed. With 0, they are sorted.
    #[doc(hidden)]
    pub directory_seed: u64,
}

impl Host {
    /// A host with this `epoch` and the name `node`, without address, chaos, restarts and checks.
    pub fn new(epoch: SystemTime) -> Self {
        Self {
            name: "node".to_owned(),
            address: None,
            epoch,
            has_chaos: false,
            restarts: false,
            restarts_on_panic: false,
            forward_checks: None,
            is_container: false,
            is_server: false,
            directory_seed: 0,
        }
    }
}
