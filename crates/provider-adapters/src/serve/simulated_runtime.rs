//! A tokio runtime without a thread, for a server in a simulation.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};
use tokio::runtime::{Builder, Handle};
use tokio::sync::Notify;

use super::unless_interrupted;

/// Starts a runtime that a task of `world` drives, so the simulator orders tokio's tasks and ends them with their node.
///
/// tokio reports neither its next timer nor a task that becomes runnable. So the runtime gets a turn after each
/// notification of `activity`, and then after growing pauses. It ends when it has no task and `activity` has no other owner.
pub(super) fn start(world: &impl Providers, activity: Rc<Notify>) -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let (handle, time) = (runtime.handle().clone(), world.time().clone());
    drop(world.task().spawn("tokio", async move {
        let mut pause = PAUSE_MIN;
        while Rc::strong_count(&activity) > 1 || runtime.metrics().num_alive_tasks() > 0 {
            pause = match unless_interrupted(time.sleep(pause), activity.notified()).await {
                Some(()) => PAUSE_MAX.min(pause + pause / 4),
                None => PAUSE_MIN,
            };
            runtime.block_on(tokio::task::yield_now());
        }
    }));
    Ok(handle)
}

/// The resolution of tokio's timers.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_secs(1);
