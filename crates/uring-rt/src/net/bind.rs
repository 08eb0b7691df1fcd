//! Retries `bind` while the kernel still holds the address of a killed process.

use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::TimeProvider;

use crate::base::budget;
use crate::shard::ShardCore;
use crate::shard::time::UringTime;

/// How long to retry before the address counts as in use.
const RETRY_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// Calls `bind`, and retries it for a while if the address is in use.
///
/// The kernel tears down a ring on a separate thread, after the parent was notified of the exit. Until then, the
/// sockets on which the ring accepts or receives stay open. This took 8 to 20 ms on Linux 6.18. A process that is
/// restarted at once must not fail because of it.
pub(crate) async fn bind<T>(
    core: Rc<ShardCore>,
    bind: impl Fn(Rc<ShardCore>) -> io::Result<T>,
) -> io::Result<T> {
    budget::charge().await;
    let time = UringTime(Rc::clone(&core));
    let deadline = time.now() + RETRY_TIMEOUT;
    loop {
        match bind(Rc::clone(&core)) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && time.now() < deadline => {
                time.sleep(RETRY_INTERVAL).await;
            }
            done => return done,
        }
    }
}
