//! Tasks of a node.

use std::future::{Future, poll_fn};
use std::task::Poll;

use samestep_provider_traits::TaskProvider;

use crate::world::registry::{BootId, ended, find};
use crate::world::{SimJoinHandle, WeakSimWorld};

/// Spawns tasks on a node, for one boot. Tasks that are spawned after the node goes down are cancelled
/// immediately.
#[derive(Clone, Copy, Debug)]
pub struct SimTaskProvider {
    boot_id: BootId,
}

impl SimTaskProvider {
    /// Creates a provider for tasks of the test itself, which no fault stops.
    pub fn new(world: impl Into<WeakSimWorld>) -> Self {
        Self::of(world.into().boot_id())
    }

    pub(crate) const fn of(boot_id: BootId) -> Self {
        Self { boot_id }
    }
}

impl TaskProvider for SimTaskProvider {
    type JoinHandle<T: 'static> = SimJoinHandle<T>;

    #[track_caller]
    fn spawn<F>(&self, name: &str, future: F) -> SimJoinHandle<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        let Some(shared) = find(self.boot_id.world) else { ended() };
        shared.spawn(self.boot_id, name, future)
    }

    fn yield_now(&self) -> impl Future<Output = ()> + use<> {
        let mut has_yielded = false;
        poll_fn(move |cx| {
            if has_yielded {
                return Poll::Ready(());
            }
            has_yielded = true;
            cx.waker().wake_by_ref();
            Poll::Pending
        })
    }
}
