//! Gives each file system that may hang workers of its own.
//!
//! All blocking operations of a ring share its workers. So the operations of each [`Route`] have a quota, and further ones
//! wait here. The ring's limit grows by that quota for each route in use, so the local file system always has its workers.

use std::collections::{BTreeMap, VecDeque};
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;

use super::{AwaitMode, Closed, CompletionHandler, Driver, Phase, RingId, RingState, Tag};
use crate::base::slots::Key;
use crate::sys::ring::Ring;
use crate::sys::ring::sqe::{Route, Sqe, Submission};
use crate::sys::ring::threads::ThreadsRing;

/// The operations on all routes except [`Route::Local`].
pub(super) struct Routes {
    /// The number of workers for local operations, and for each other route.
    quota: u32,
    queues: BTreeMap<Route, Queue>,
    /// The highest number of queues so far, for which the ring has workers.
    queues_max: u32,
    /// The number of operations in flight on [`Route::Unknown`].
    unknown: u32,
    /// The eventfd that wakes the shard, if its main ring is the kernel's.
    bell: Option<Arc<OwnedFd>>,
}

#[derive(Default)]
struct Queue {
    running: u32,
    waiting: VecDeque<Sqe>,
}

impl Default for Routes {
    fn default() -> Self {
        Self { quota: 16, queues: BTreeMap::new(), queues_max: 0, unknown: 0, bell: None }
    }
}

pub(super) const fn ring_of(route: Route) -> RingId {
    if matches!(route, Route::RemoteWrites(_)) { RingId::RemoteWrites } else { RingId::Main }
}

impl Driver {
    /// Notes the number of workers to which the main ring is limited.
    pub(crate) fn set_worker_quota(&mut self, workers: u32) {
        self.routes.quota = workers;
    }

    /// Lets threads run the operations of [`Route::RemoteWrites`]. They signal each completion on `bell`.
    pub(crate) fn enable_remote_writes(&mut self, bell: Arc<OwnedFd>) {
        self.routes.bell = Some(bell);
    }

    /// Like [`Self::start`], for any route except the local one.
    #[inline(never)]
    pub(super) fn start_routed(
        &mut self,
        prepared: Submission,
        owner: Option<Rc<dyn CompletionHandler>>,
        tag: Tag,
        await_mode: AwaitMode,
    ) -> Result<Key, Closed> {
        let route = self.open_route(prepared.route);
        let (key, sqe) = self.record(ring_of(route), prepared.on(route), owner, tag, await_mode)?;
        self.push_routed(route, &[sqe]);
        Ok(key)
    }

    /// Creates the ring of `route` if it is missing. Without that ring, returns the route of the mount's other operations.
    pub(super) fn open_route(&mut self, route: Route) -> Route {
        let Route::RemoteWrites(mount) = route else { return route };
        if self.remote_writes.is_none()
            && self.phase == Phase::Open
            && let Some(Ok(ring)) = self.routes.bell.clone().map(ThreadsRing::beside_kernel_ring)
        {
            self.remote_writes = Some(self.rings.len());
            self.rings.push(RingState::new((Box::new(ring) as Box<dyn Ring>).into(), None));
        }
        if self.remote_writes.is_some() { route } else { Route::Mount(mount) }
    }

    /// Whether an operation may start on [`Route::Unknown`]. Such operations take at most a quarter of the local workers.
    pub(crate) fn accepts_unknown_route(&self) -> bool {
        self.routes.unknown < self.routes.quota / 4
    }

    /// Submits a chain, once its route has a free worker.
    #[inline(never)]
    pub(super) fn push_routed(&mut self, route: Route, chain: &[Sqe]) {
        match route {
            Route::Local => self.push(RingId::Main, chain),
            Route::Unknown => {
                self.routes.unknown += u32::try_from(chain.len()).expect("a chain must be short");
                self.push(RingId::Main, chain);
            }
            Route::Mount(_) | Route::Link(_) | Route::RemoteWrites(_) => {
                let routes = &mut self.routes;
                routes.queues.entry(route).or_default().waiting.extend(chain);
                if routes.queues.len() > routes.queues_max as usize {
                    routes.queues_max += 1;
                    self.rings[0].ring.raise_worker_limit(routes.quota.saturating_mul(routes.queues_max + 1));
                }
                self.start_waiting(route, self.routes.quota);
            }
        }
    }

    /// Frees the worker of an operation that has ended.
    #[inline(never)]
    pub(super) fn leave_route(&mut self, route: Route) {
        if route == Route::Unknown {
            self.routes.unknown -= 1;
            return;
        }
        self.routes.queues.get_mut(&route).expect("a route in use must have a queue").running -= 1;
        self.start_waiting(route, self.routes.quota);
    }

    /// Submits all waiting operations, so that a drain can cancel them.
    pub(super) fn flush_routes(&mut self) {
        for route in self.routes.queues.keys().copied().collect::<Vec<_>>() {
            self.start_waiting(route, u32::MAX);
        }
    }

    fn start_waiting(&mut self, route: Route, quota: u32) {
        loop {
            let queue = self.routes.queues.get_mut(&route).expect("a route in use must have a queue");
            if queue.running >= quota {
                return;
            }
            let Some(first) = queue.waiting.pop_front() else {
                if queue.running == 0 {
                    self.routes.queues.remove(&route);
                }
                return;
            };
            // The two operations of a chain need only one worker at a time.
            if first.is_linked {
                let second = queue.waiting.pop_front().expect("a linked operation must have a successor");
                queue.running += 2;
                self.push(ring_of(route), &[first, second]);
            } else {
                queue.running += 1;
                self.push(ring_of(route), &[first]);
            }
        }
    }
}
