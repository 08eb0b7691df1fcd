//! One run of a project. Each container is a node, and one more node, the *conductor*, does the work of Docker.

mod commands;
mod conductor;
mod container;
mod exit;
mod health;
pub(crate) mod inspect;
mod one_shot;
mod restart;
mod schedule;
mod stop;

use std::cell::{Cell, OnceCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use samestep_provider_traits::TaskProvider;
use samestep_provider_traits::workload::{self, Shutdown as Latch};
use samestep_sim::command::Service;
use samestep_sim::{Chaos, SimContext, Test};

use crate::file::{Disk, Faults};
use crate::plan::{Plan, Role};
use container::{Container, State};
use schedule::Schedule;

/// The state that the nodes of a run share.
pub(crate) struct System {
    plan: Arc<Plan>,
    states: Vec<State>,
    /// Set before `begun`.
    conductor: OnceCell<SimContext>,
    begun: Latch,
    /// Faults begin with this.
    ready: Latch,
    /// All checks are done.
    finished: Latch,
    /// The index of the container that a user inspects.
    inspected: Cell<Option<usize>>,
}

pub(crate) fn define(plan: &Arc<Plan>, test: &mut Test) -> Rc<System> {
    let system = Rc::new(System {
        plan: Arc::clone(plan),
        states: plan.containers.iter().map(|_| State::default()).collect(),
        conductor: OnceCell::new(),
        begun: Latch::new(),
        ready: Latch::new(),
        finished: Latch::new(),
        inspected: Cell::new(None),
    });
    system.containers().for_each(|container| add_container(container, test));
    add_conductor(&system, test);
    let chaos = match plan.settings.faults {
        Faults::Datacenter => Chaos::datacenter(),
        Faults::Swarm => Chaos::swarm(),
        Faults::None => Chaos::none(),
    };
    test.chaos(chaos.for_duration(plan.duration()).without_first_start_crashes());
    test.container_services(plan.settings.date);
    if plan.settings.disk == Disk::Ext4 {
        test.ext4_disks();
    }
    // The conductor's own limits come first, because their errors name the service.
    test.liveness_limit(conductor::time_max(plan));
    if let Some(checker) = &plan.checker {
        checker.judge(test);
    }
    system
}

impl System {
    fn containers(self: &Rc<Self>) -> impl Iterator<Item = Container> {
        (0..self.states.len()).map(|index| self.container(index))
    }

    fn container(self: &Rc<Self>, index: usize) -> Container {
        Container { system: Rc::clone(self), index }
    }

    fn conductor(&self) -> &SimContext {
        self.conductor.get().expect("the conductor must start before any container")
    }
}

fn add_container(container: Container, test: &mut Test) {
    let plan = container.plan();
    let is_server = plan.role == Role::Server;
    let restarts = plan.is_restarting_server();
    let earlier = &container.system.plan.containers[..container.index];
    let service = Service {
        name: plan.name.clone(),
        aliases: plan.dns_names(),
        address: plan.address.into(),
        role: if is_server { workload::Role::Server } else { workload::Role::Client },
        sibling: earlier.iter().find(|other| plan.is_sibling_of(other)).map(|other| other.name.clone()),
    };
    let configuration = format!("{:?} {:?}", plan.words, plan.environment);
    let node = test.service(service, &configuration, move |context| {
        let boot = container.clone().boot(context.clone());
        if is_server {
            return Box::pin(async { Ok(boot.await?) });
        }
        // The setup of the test waits for the returned future. The conductor waits for the program.
        let finished = container.system.finished.requested();
        drop(context.task().spawn("container", until(finished, boot)));
        Box::pin(async { Ok(()) })
    });
    if restarts {
        node.restarts(RESTART_DELAY).fail_on_crash_loop();
    }
}

fn add_conductor(system: &Rc<System>, test: &mut Test) {
    let plan = &system.plan;
    let schedule = Schedule::draw(plan, test).map(Rc::new);
    // No service can have this name.
    let name = "(samestep)".to_owned();
    let service = Service {
        name,
        aliases: Vec::new(),
        address: plan.free_address.into(),
        role: workload::Role::Client,
        sibling: None,
    };
    let commands: Vec<&str> = plan.templates.iter().flatten().map(|command| command.name.as_str()).collect();
    let for_setup =
        conductor::Conductor { system: Rc::clone(system), schedule, is_baseline: test.is_baseline() };
    let for_test = for_setup.clone();
    test.service(service, &commands.join(" "), move |context| Box::pin(for_setup.clone().set_up(context)))
        .after_setup(move |_| Box::pin(for_test.clone().test()));
}

/// The output of `work`, or `None` if `end` is ready first.
async fn until<T>(end: impl Future<Output = ()>, work: impl Future<Output = T>) -> Option<T> {
    let (mut end, mut work) = (pin!(end), pin!(work));
    poll_fn(|cx| match work.as_mut().poll(cx) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => end.as_mut().poll(cx).map(|()| None),
    })
    .await
}

const RESTART_DELAY: Duration = Duration::from_secs(1);
/// A program that ends sooner has failed to start.
const LIFETIME_MIN: Duration = Duration::from_secs(1);
const SIGKILL: i32 = 9;
/// A wait that lets the other tasks of this instant run first.
const MOMENT: Duration = Duration::from_millis(1);
