//! The members of one run, and the operations on them: start, kill, shut down, boot.

mod boots;
mod budget;
mod ending;
mod fault_stop;
mod grace;
mod refusal;
mod signals;
mod supervision;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::future::Future;
use std::panic::{AssertUnwindSafe, Location, catch_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use samestep_provider_traits::workload::{Role, Shutdown};
use samestep_provider_traits::{JoinHandle, TimeProvider};

use crate::assertions::StateRegistry;
use crate::disk::DiskImage;
use crate::failure::panic_hook::panic_message;
use crate::failure::panic_hook::take_location;
use crate::failure::record::Record;
use crate::kernel::Down;
use crate::kernel::NodeId;
use crate::kernel::fault_log::effects::Effect;
use crate::kernel::fault_log::incident::Happened;
use crate::providers::SimTimeProvider;
use crate::scenario::context::{Inner, LocalityInfo, Peer, SimContext};
use crate::scenario::race::{Either, race};
use crate::world::{SimJoinHandle, SimWorld, WeakSimWorld, enter};
use boots::Boots;

pub(crate) use ending::{Ending, GRACE_MAX};
pub(crate) use fault_stop::FaultStop;

/// The work of a member during one boot.
pub(crate) type Body = Rc<dyn Fn(SimContext) -> ProcessFuture>;
/// The boxed future of a server, a client or a plan of faults, such as the one that
/// the function of its [node](crate::Test::node) returns.
pub type ProcessFuture = Pin<Box<dyn Future<Output = Result<(), Box<dyn Error>>>>>;

/// A member before it is added to a world.
#[derive(Clone)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent of each other")]
pub(crate) struct MemberPlan {
    pub(crate) peer: Peer,
    pub(crate) body: Body,
    /// Where the test defines the member.
    pub(crate) defined_at: &'static Location<'static>,
    /// Members of one kind form a group. Attrition leaves part of each group up.
    pub(crate) group: usize,
    /// The number of dead servers of its kind that the test declares to survive.
    pub(crate) survives: usize,
    pub(crate) on_error: OnError,
    /// Whether a panic of the member's main task counts as an error. Panics of tasks that it spawned do not.
    pub(crate) is_panic_an_error: bool,
    pub(crate) allows_shutdown_errors: bool,
    /// Whether the member is the auditor, which runs only the final checks.
    pub(crate) is_auditor: bool,
    /// Whether a shutdown waits for the grace period of its program, as Docker does.
    pub(crate) has_own_grace: bool,
    /// The files that the disk has before the first boot.
    pub(crate) image: Option<DiskImage>,
    /// Further names for lookups.
    pub(crate) aliases: Vec<String>,
    /// The work of a member of the setup when the system is ready.
    pub(crate) after_setup: Option<Body>,
}

impl MemberPlan {
    /// The time that the member stays down after an error. `None` if an error fails the run.
    const fn restart_delay(&self) -> Option<Duration> {
        match (self.peer.role, self.on_error) {
            (Role::Server, OnError::Restart(after)) => Some(after),
            _ => None,
        }
    }
}

/// What happens when a server ends with an error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum OnError {
    /// The run fails.
    #[default]
    Fail,
    /// The server's process ends, and the server boots again after this time.
    Restart(Duration),
}

/// The members of one run. Clones share them.
#[derive(Clone)]
pub(crate) struct Cluster {
    shared: Rc<Shared>,
}

struct Shared {
    world: WeakSimWorld,
    state: StateRegistry,
    peers: Rc<[Peer]>,
    members: Vec<Member>,
    /// Number of clients that have not ended.
    clients_left: Cell<usize>,
    /// Signals that all clients have ended.
    clients_ended: Shutdown,
    /// Signals that a client has ended without an error. If there are no clients, any member counts.
    any_ended: Shutdown,
    /// Signals that faults are healed.
    healed: Shutdown,
    healed_at: Cell<Option<Duration>>,
    /// Whether the run gives verdicts on servers. The builder of `compat` gets none.
    judges_servers: bool,
    stage: Cell<Stage>,
}

/// The progress of a run towards its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The workload or the checks run.
    Test,
    /// The checks are done, and the suspects of a crash loop boot again.
    Probation,
    /// The servers shut down, and none boots again.
    Shutdown,
}

struct Member {
    plan: MemberPlan,
    node: NodeId,
    running: RefCell<Option<Running>>,
    /// Whether the member is a client that has ended, and was not booted again since.
    has_ended: Cell<bool>,
    /// Whether the member's main task has begun to run, in any boot.
    was_polled: Cell<bool>,
    /// The last boot whose program got a signal.
    signalled_boot: Cell<Option<u32>>,
    /// Empty unless the member restarts after errors.
    boots: RefCell<Boots>,
}

struct Running {
    context: SimContext,
    shutdown: Shutdown,
    task: SimJoinHandle<()>,
}

impl Cluster {
    /// Adds a node to `world` for each member, and starts none of them.
    pub(crate) fn new(
        world: &SimWorld,
        plans: Vec<MemberPlan>,
        state: StateRegistry,
        judges_servers: bool,
    ) -> Self {
        let plans = with_free_name(plans);
        let peers = plans.iter().map(|plan| plan.peer.clone()).collect();
        let clients = plans.iter().filter(|plan| plan.peer.role == Role::Client && !plan.is_auditor).count();
        let member = |plan: MemberPlan| {
            let node = world.add_node(&plan.peer.name, plan.peer.ip);
            enter(world.shared.id, |core| core.network.add_aliases(node, &plan.aliases));
            if plan.peer.role == Role::Server {
                enter(world.shared.id, |core| core.kernel.incident(Some(node), || Happened::ServerAdded));
            }
            if let Some(image) = &plan.image {
                enter(world.shared.id, |core| core.disks.load(node, image));
            }
            Member {
                plan,
                node,
                running: RefCell::new(None),
                has_ended: Cell::new(false),
                was_polled: Cell::new(false),
                signalled_boot: Cell::new(None),
                boots: RefCell::default(),
            }
        };
        let members: Vec<Member> = plans.into_iter().map(member).collect();
        world.network().set_groups(groups_of(&members));
        enter(world.shared.id, |core| core.disks.set_default_budget(budget::default_budget(&members)));
        let shared = Shared {
            world: world.downgrade(),
            state,
            peers,
            members,
            clients_left: Cell::new(clients),
            clients_ended: Shutdown::new(),
            any_ended: Shutdown::new(),
            healed: Shutdown::new(),
            healed_at: Cell::new(None),
            judges_servers,
            stage: Cell::new(Stage::Test),
        };
        Self { shared: Rc::new(shared) }
    }

    /// Starts all members with this role, except the auditor.
    pub(crate) fn start_all(&self, role: Role) {
        for index in 0..self.len() {
            if self.peer(index).role == role && !self.shared.members[index].plan.is_auditor {
                self.start(index);
            }
        }
    }

    /// Starts a member that is not running. Its node must be up.
    fn start(&self, index: usize) {
        let Ok(world) = self.shared.world.upgrade() else { return };
        let member = &self.shared.members[index];
        if member.has_ended.replace(false) {
            // A plan of faults booted the client again, so the test waits for it again.
            self.shared.clients_left.set(self.shared.clients_left.get() + 1);
        }
        if member.plan.restart_delay().is_some() {
            enter(world.shared.id, |core| {
                core.diagnostics.restarting.insert(member.node, member.plan.is_panic_an_error)
            });
        }
        self.note_start(&world, index);
        let shutdown = Shutdown::new();
        let context = self.context(&world, index, shutdown.clone());
        let kept_context = context.clone();
        let (cluster, body) = (self.clone(), Rc::clone(&member.plan.body));
        let contains_panics = member.plan.is_panic_an_error;
        let (defined_at, name) = (member.plan.defined_at, &member.plan.peer.name);
        let task = world.spawn_at(defined_at, Some(member.node), name, async move {
            cluster.shared.members[index].was_polled.set(true);
            let outcome =
                if contains_panics { CatchUnwind(body(context)).await } else { body(context).await };
            cluster.ended(index, outcome);
        });
        let before = member.running.borrow_mut().replace(Running { context: kept_context, shutdown, task });
        drop(before);
    }

    /// Returns the context for the member's current boot.
    pub(crate) fn context(&self, world: &SimWorld, index: usize, shutdown: Shutdown) -> SimContext {
        let node = self.shared.members[index].node;
        SimContext::new(Inner {
            providers: world.providers(node),
            node,
            me: index,
            peers: Rc::clone(&self.shared.peers),
            auditor: self.auditor(),
            boot: world.boot_count(node),
            last_down: world.last_down(node),
            shutdown,
            has_read_shutdown: Cell::new(false),
            state: self.shared.state.clone(),
        })
    }

    fn ended(&self, index: usize, outcome: Result<(), Box<dyn Error>>) {
        let Ok(world) = self.shared.world.upgrade() else { return };
        let Member { plan, node, has_ended, .. } = &self.shared.members[index];
        if plan.is_auditor {
            // A plan of faults booted it. Its checks run later.
            return;
        }
        if outcome.is_ok() {
            self.note_success(&world, index);
        }
        match outcome {
            Ok(()) if plan.peer.role == Role::Client || self.shared.clients_left.get() == 0 => {
                self.shared.any_ended.request();
            }
            Ok(()) => {}
            Err(error) if enter(world.shared.id, |core| core.disks.has_failed(*node)) => {
                return self.handle_refusal(index, &with_causes(error.as_ref()));
            }
            Err(error) => {
                if let Some(after) = plan.restart_delay() {
                    self.restart(&world, index, after, with_causes(error.as_ref()));
                    return;
                }
                let record = Record::of_member(Some(*node), &plan.peer.name, with_causes(error.as_ref()));
                enter(world.shared.id, |core| core.record_failure(record));
            }
        }
        if plan.peer.role == Role::Client {
            has_ended.set(true);
            let left = self.shared.clients_left.get() - 1;
            self.shared.clients_left.set(left);
            if left == 0 {
                self.shared.clients_ended.request();
            }
        }
    }

    /// Kills a member at once.
    pub(crate) fn take_down(&self, index: usize, how: Down) {
        let member = &self.shared.members[index];
        if let Ok(world) = self.shared.world.upgrade() {
            world.kill(member.node, how);
        }
        let running = member.running.borrow_mut().take();
        drop(running);
    }

    /// Requests the shutdown of the members at `indices`. Kills them together when all of them have ended, or after
    /// `grace`.
    pub(crate) async fn shut_down(&self, indices: &[usize], grace: Duration) {
        let Ok(world) = self.shared.world.upgrade() else { return };
        let time = SimTimeProvider::new(&world);
        for node in indices.iter().map(|index| self.node(*index)).filter(|node| world.is_up(*node)) {
            enter(world.shared.id, |core| {
                core.kernel.count_outage(Effect::Restart);
                core.kernel.incident(Some(node), || Happened::ShutdownRequested);
            });
        }
        drop(world);
        let until = time.now() + grace;
        for index in indices {
            self.request_shutdown_of(*index);
        }
        let is_ending = |index: &usize| self.is_unfinished(*index) && self.is_leaving(*index);
        while indices.iter().any(is_ending) && time.now() < until {
            time.sleep((grace / 20).max(Duration::from_micros(1))).await;
        }
        for index in indices {
            self.wait_for_program(*index).await;
        }
        // Healing has booted the members again.
        for index in indices.iter().filter(|index| self.is_leaving(**index) && !self.refuses_faults()) {
            self.take_down(*index, Down::Graceful);
        }
    }

    /// Shuts down a member like [`Self::shut_down`]. If faults are healed meanwhile, the member is booted again at
    /// once.
    pub(crate) async fn shut_down_until_healed(&self, index: usize, grace: Duration) {
        let healed = self.shared.healed.clone();
        race(healed.requested(), self.shut_down(&[index], grace)).await;
    }

    /// Boots all members again that were asked to end. Otherwise, they would go down later.
    fn end_shutdowns(&self) {
        let auditor = self.auditor();
        (0..self.len()).filter(|index| Some(*index) != auditor).for_each(|index| self.end_shutdown(index));
    }

    fn end_shutdown(&self, index: usize) {
        if self.is_in_grace(index) {
            self.restart_after_grace(index);
        } else if self.is_leaving(index) {
            self.take_down(index, Down::Graceful);
            self.bring_up(index);
        }
    }

    /// Whether the member was asked to end, and was not booted again since. Also `true` if it does not run.
    fn is_leaving(&self, index: usize) -> bool {
        let running = self.shared.members[index].running.borrow();
        running.as_ref().is_none_or(|running| running.shutdown.is_requested())
    }

    fn is_unfinished(&self, index: usize) -> bool {
        let running = self.shared.members[index].running.borrow();
        running.as_ref().is_some_and(|running| !running.task.is_finished())
    }

    /// Boots and starts a member that is down. Has no effect on a member that is up, or in the final shutdown.
    pub(crate) fn bring_up(&self, index: usize) {
        let Ok(world) = self.shared.world.upgrade() else { return };
        let node = self.shared.members[index].node;
        if !world.is_up(node) && self.shared.stage.get() != Stage::Shutdown {
            world.boot(node);
            self.start(index);
        }
    }

    /// Whether faults are healed.
    pub(crate) fn is_healed(&self) -> bool {
        self.shared.healed.is_requested()
    }

    /// Ends the faults of members for the rest of the run.
    pub(crate) fn heal(&self) {
        self.shared.healed.request();
        if let Some(world) = self.world() {
            self.shared.healed_at.set(Some(world.now()));
            enter(world.shared.id, |core| core.programs.end_signals(&mut core.kernel));
        }
        self.restore_members();
    }

    /// Boots all members that are down or shutting down, and resumes those that are paused.
    fn restore_members(&self) {
        for index in 0..self.len() {
            self.bring_up(index);
            if let Ok(world) = self.shared.world.upgrade() {
                world.resume(self.node(index));
            }
        }
        self.end_shutdowns();
    }

    /// Requests the shutdown of all members.
    pub(crate) fn request_shutdown(&self) {
        (0..self.len()).for_each(|index| self.request_shutdown_of(index));
    }

    fn request_shutdown_of(&self, index: usize) {
        let running = &self.shared.members[index].running;
        let shutdown = running.borrow().as_ref().map(|running| running.shutdown.clone());
        if let Some(shutdown) = shutdown {
            shutdown.request();
        }
    }

    /// Whether the run has clients. The auditor does not count.
    pub(crate) fn has_clients(&self) -> bool {
        let is_client = |plan: &MemberPlan| plan.peer.role == Role::Client && !plan.is_auditor;
        self.shared.members.iter().any(|member| is_client(&member.plan))
    }

    /// Names of the clients that have not ended.
    pub(crate) fn unfinished_clients(&self) -> Vec<&str> {
        let indices = (0..self.len()).filter(|index| self.peer(*index).role == Role::Client);
        indices
            .filter(|index| self.is_unfinished(*index))
            .map(|index| self.peer(index).name.as_str())
            .collect()
    }

    /// Waits until all clients have ended, at most for `limit`. Returns whether they have.
    pub(crate) async fn clients_end_within(&self, limit: Duration) -> bool {
        self.happens_within(self.shared.clients_ended.clone(), limit).await
    }

    /// Waits until one client has ended without an error, at most for `limit`. Returns whether one has.
    pub(crate) async fn any_ends_within(&self, limit: Duration) -> bool {
        self.happens_within(self.shared.any_ended.clone(), limit).await
    }

    /// Waits for `time`, or until faults are healed. Returns whether faults still act.
    pub(crate) async fn faults_go_on_after(&self, time: Duration) -> bool {
        !self.happens_within(self.shared.healed.clone(), time).await
    }

    /// Waits until all members have ended, at most for `limit`.
    pub(crate) async fn all_end_within(&self, limit: Duration) {
        let Ok(world) = self.shared.world.upgrade() else { return };
        let time = SimTimeProvider::new(&world);
        drop(world);
        let until = time.now() + limit;
        while (0..self.len()).any(|index| self.is_unfinished(index)) && time.now() < until {
            time.sleep(limit / 100).await;
        }
    }

    async fn happens_within(&self, signal: Shutdown, limit: Duration) -> bool {
        let Ok(world) = self.shared.world.upgrade() else { return false };
        let time = SimTimeProvider::new(&world);
        drop(world);
        matches!(race(signal.requested(), time.sleep(limit)).await, Either::First(()))
    }

    /// The member that runs the final checks, if the test has any.
    pub(crate) fn auditor(&self) -> Option<usize> {
        self.shared.members.iter().position(|member| member.plan.is_auditor)
    }

    /// Number of members.
    pub(crate) fn len(&self) -> usize {
        self.shared.members.len()
    }

    pub(crate) fn peer(&self, index: usize) -> &Peer {
        &self.shared.members[index].plan.peer
    }

    pub(crate) fn peers(&self) -> &[Peer] {
        &self.shared.peers
    }

    pub(crate) fn index_of(&self, name: &str) -> Option<usize> {
        self.shared.peers.iter().position(|peer| peer.name == name)
    }

    pub(crate) fn server_named(&self, name: &str) -> Option<usize> {
        self.index_of(name).filter(|index| self.peer(*index).role == Role::Server)
    }

    pub(crate) fn survives(&self, index: usize) -> usize {
        self.shared.members[index].plan.survives
    }

    pub(crate) fn node(&self, index: usize) -> NodeId {
        self.shared.members[index].node
    }

    /// Whether two members are of the same kind.
    pub(crate) fn are_alike(&self, one: usize, other: usize) -> bool {
        self.shared.members[one].plan.group == self.shared.members[other].plan.group
    }

    /// Number of other members in the member's group that are down, paused or shutting down, and the size of the group.
    pub(crate) fn group_of(&self, index: usize) -> (usize, usize) {
        let group = self.shared.members[index].plan.group;
        let indices = || (0..self.len()).filter(move |other| self.shared.members[*other].plan.group == group);
        let is_away =
            |other: &usize| *other != index && (!self.is_running(*other) || self.is_leaving(*other));
        (indices().filter(is_away).count(), indices().count())
    }

    /// Whether the member is up, and not paused.
    pub(crate) fn is_running(&self, index: usize) -> bool {
        self.shared.world.upgrade().is_ok_and(|world| world.is_running(self.node(index)))
    }

    /// The member on `node`, if there is one.
    pub(crate) fn index_of_node(&self, node: NodeId) -> Option<usize> {
        self.shared.members.iter().position(|member| member.node == node)
    }

    /// Waits until faults are healed.
    pub(crate) async fn healed(&self) {
        self.shared.healed.requested().await;
    }

    pub(crate) fn is_up(&self, index: usize) -> bool {
        self.shared.world.upgrade().is_ok_and(|world| world.is_up(self.node(index)))
    }

    pub(crate) fn world(&self) -> Option<SimWorld> {
        self.shared.world.upgrade().ok()
    }

    pub(crate) fn state(&self) -> &StateRegistry {
        &self.shared.state
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.shared.peers.iter().map(|peer| &peer.name)).finish()
    }
}

/// A member whose panics are turned into errors.
struct CatchUnwind(ProcessFuture);

impl Future for CatchUnwind {
    type Output = Result<(), Box<dyn Error>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        catch_unwind(AssertUnwindSafe(|| self.0.as_mut().poll(cx))).unwrap_or_else(|payload| {
            let (message, location) = (panic_message(&*payload), take_location());
            let at = location.map_or(String::new(), |location| format!(" at {location}"));
            Poll::Ready(Err(format!("panicked{at}: {message}").into()))
        })
    }
}

/// Renames the auditor if the test has another member with its name.
fn with_free_name(mut plans: Vec<MemberPlan>) -> Vec<MemberPlan> {
    if let Some(auditor) = plans.iter().position(|plan| plan.is_auditor) {
        while plans.iter().filter(|plan| plan.peer.name == plans[auditor].peer.name).count() > 1 {
            plans[auditor].peer.name.push_str("-at-end");
        }
    }
    plans
}

/// Returns the sides for partitions by group: the nodes of each tag, data centre, zone and machine. Leaves out groups
/// that contain all nodes.
fn groups_of(members: &[Member]) -> Vec<Vec<NodeId>> {
    let mut groups: BTreeMap<(&str, String), Vec<NodeId>> = BTreeMap::new();
    for member in members {
        let mut join = |kind, name| groups.entry((kind, name)).or_default().push(member.node);
        for (key, value) in &member.plan.peer.tags {
            join(key, value.clone());
        }
        if let Some(LocalityInfo { data_centre, zone, machine }) = member.plan.peer.locality {
            join("", format!("{data_centre}"));
            join("", format!("{data_centre}.{zone}"));
            join("", format!("{data_centre}.{zone}.{machine}"));
        }
    }
    groups.into_values().filter(|group| group.len() < members.len()).collect()
}

/// An error and its sources, outermost first.
pub(crate) fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}

/// The tag of a server that has no outage.
pub(crate) const SPARED: &str = "(spared)";

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;
    use std::time::Duration;

    use crate::{Check, Down};

    /// The plan boots a client and the auditor again while the other client still works.
    #[test]
    fn a_member_that_is_booted_again_does_not_end_the_test_for_others() {
        let check = Check::new().seeds(4).check_every(0).without_regressions().ignore_environment();
        let report = check.report(|test| {
            let has_ended = Rc::new(Cell::new(false));
            let ended = Rc::clone(&has_ended);
            test.client("short", |_| async { Ok(()) });
            test.client("long", move |context| {
                let ended = Rc::clone(&ended);
                async move {
                    context.sleep(Duration::from_secs(20)).await;
                    ended.set(true);
                    Ok(())
                }
            });
            test.finally("looks", |_| async { Ok(()) });
            test.inject("reboots", |faults| async move {
                for name in ["short", "auditor", "short"] {
                    faults.reboot(name, Down::Crash, Duration::from_secs(1)).await;
                }
                Ok(())
            });
            test.at_end("the long client has ended", move |_| has_ended.get());
        });
        assert!(report.is_ok(), "{}", report.text());
    }

    /// The final checks run on a member that the test does not name.
    #[test]
    fn a_client_may_have_the_name_of_the_auditor() {
        let check = Check::new().seeds(1).check_every(0).without_regressions().ignore_environment();
        let report = check.report(|test| {
            test.finally("looks", |context| async move {
                assert_eq!(context.name(), "auditor-at-end");
                Ok(())
            });
            test.client("auditor", |_| async { Ok(()) });
        });
        assert!(report.is_ok(), "{}", report.text());
    }

    #[test]
    fn members_see_only_the_members_that_the_test_defines() {
        let check = Check::new().seeds(1).check_every(0).without_regressions().ignore_environment();
        let report = check.report(|test| {
            test.clients("client", 2, |context| async move {
                assert_eq!((context.clients().count(), context.peers().count()), (2, 1));
                assert_eq!(context.get_peers_with_prefix("").count(), 2);
                Ok(())
            });
            test.finally("looks", |context| async move {
                assert_eq!((context.clients().count(), context.peers().count()), (2, 2));
                Ok(())
            });
        });
        assert!(report.is_ok(), "{}", report.text());
    }
}
