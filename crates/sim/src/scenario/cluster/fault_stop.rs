//! The times without faults that programs request through `$ANTITHESIS_STOP_FAULTS`.

use std::cell::{Cell, OnceCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use super::Cluster;
use crate::world::{SimWorld, enter, registry};

/// Serves the requests of a run until it is dropped. A run without a request has no further event.
pub(crate) struct FaultStop {
    state: Rc<State>,
    _handler: Rc<dyn Fn(Duration)>,
}

struct State {
    cluster: Cluster,
    /// The latest end of all requests.
    until: Cell<Duration>,
    /// The latency of a network that is slow whenever faults act.
    latency: OnceCell<Range<Duration>>,
}

impl FaultStop {
    pub(crate) fn new(world: &SimWorld, cluster: &Cluster) -> Self {
        let state =
            Rc::new(State { cluster: cluster.clone(), until: Cell::default(), latency: OnceCell::new() });
        let shared = Rc::clone(&state);
        let handler: Rc<dyn Fn(Duration)> = Rc::new(move |time| shared.stop(time.min(TIME_MAX)));
        enter(world.shared.id, |core| core.programs.sdk.stop_faults = Some(Rc::downgrade(&handler)));
        Self { state, _handler: handler }
    }

    /// Slows all messages until faults are healed, except while they are stopped.
    pub(crate) fn slow_down(&self, world: &SimWorld, latency: Range<Duration>) {
        self.state.latency.get_or_init(|| latency);
        self.state.slow_down(world);
    }
}

impl State {
    fn stop(self: &Rc<Self>, time: Duration) {
        let Some(world) = self.cluster.world().filter(|_| !self.cluster.is_healed()) else { return };
        registry::note("event", &format!("faults stop for {time:?}"));
        self.until.set(self.until.get().max(world.now() + time));
        enter(world.shared.id, |core| {
            core.kernel.choices.stop_faults(true);
            core.kernel.progress.duties.forget();
            core.disks.end_delays(core.kernel.now);
            core.network.end_slow_down();
            core.network.end_send_stalls(&mut core.kernel);
            core.network.heal_all(&mut core.kernel);
        });
        let state = Rc::clone(self);
        // The requesting node may be shutting down, and its own task cannot boot it again.
        drop(world.spawn(None, "stop of faults", async move {
            if !state.cluster.is_healed() {
                state.cluster.restore_members();
            }
            state.cluster.faults_go_on_after(time).await;
            if let Some(world) = state.cluster.world().filter(|world| world.now() >= state.until.get()) {
                enter(world.shared.id, |core| core.kernel.choices.stop_faults(false));
                state.slow_down(&world);
            }
        }));
    }

    fn slow_down(&self, world: &SimWorld) {
        if let Some(latency) = self.latency.get().filter(|_| !self.cluster.refuses_faults()) {
            enter(world.shared.id, |core| {
                core.network.slow_down(&mut core.kernel, latency, "faults are healed");
            });
        }
    }
}

impl Cluster {
    /// Whether a program has stopped the faults for now.
    pub(crate) fn are_faults_stopped(&self) -> bool {
        self.world().is_some_and(|world| world.shared.core.borrow().kernel.choices.are_faults_stopped())
    }

    /// Whether faults are healed or stopped.
    pub(crate) fn refuses_faults(&self) -> bool {
        self.is_healed() || self.are_faults_stopped()
    }
}

/// Longer than any run, and short enough for sums of times.
const TIME_MAX: Duration = Duration::from_secs(1 << 32);
