//! Measures how much work a run does, and knows whether its servers have completed their first start.

pub(crate) mod duties;

use std::collections::BTreeMap;
use std::task::Waker;
use std::time::Duration;

use self::duties::Duties;
use crate::kernel::coverage::Seen;
use crate::kernel::time::SimTime;
use crate::kernel::trace::DiskOperation;
use crate::kernel::triggers::{DiskCalls, Risk};
use crate::kernel::{Kernel, NodeId};

/// The work of a run while faults acted.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Work {
    /// The number of calls of [`mark_progress`](crate::mark_progress), by name.
    pub(crate) marks: BTreeMap<String, u64>,
    /// Number of attempts of clients to connect to servers, or to names and addresses that no member has.
    pub(crate) connects: u64,
    /// The first such name.
    pub(crate) unknown_name: Option<String>,
    /// Whether a client has established a connection, and whether one has waited for data. One-way protocols have no answers.
    pub(crate) has_connected: bool,
    pub(crate) has_awaited_answer: bool,
    /// Number of times that a server sent data to a client that had connected or sent since its last answer.
    pub(crate) answers: u64,
    /// Number of syncs of files and directories on servers.
    pub(crate) syncs: u64,
    pub(crate) servers: u32,
    /// The time that the servers were up, added together.
    pub(crate) up: Duration,
    /// The time in which this work was done.
    pub(crate) time: Duration,
}

/// The progress of a run. Without [`Self::add_member`], it counts only marks.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent of each other")]
pub(crate) struct Progress {
    /// The members, by the numbers of their nodes.
    members: Vec<Member>,
    work: Work,
    since: SimTime,
    pub(crate) seen: Seen,
    pub(crate) duties: Duties,
    /// The result of [`Self::stop_counting`].
    pub(crate) measured: Option<Work>,
    /// Whether the test has a setup that has not ended.
    pub(crate) is_in_setup: bool,
    /// The server that answered a client last. It is often the leader.
    pub(crate) last_answerer: Option<NodeId>,
    pub(crate) last_mark: Option<SimTime>,
    /// The task that waits for the next mark.
    pub(crate) waker: Option<Waker>,
    /// Whether a server went down in its first start, after it had changed its disk.
    pub(crate) has_first_start_crash: bool,
    /// Whether the run takes each chance to catch an early confirmation, because it has few. Some syncs are then slow,
    /// and data counts as unsynced until its own sync has ended.
    pub(crate) is_eager: bool,
    /// Whether a crash kills only the process, if a power cut would be that of a majority.
    pub(crate) spares_majorities: bool,
}

#[derive(Debug)]
enum Member {
    Client(Client),
    Server(Server),
}

#[derive(Debug, Default)]
struct Client {
    awaits_answer: bool,
    answers: u64,
    /// The number of syncs that the receiver of its last request had completed by then.
    syncs_before: u64,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent of each other")]
struct Server {
    /// Servers of one kind have the same number.
    group: usize,
    has_lost_power: bool,
    /// Number of its syncs that have ended.
    sync_count: u64,
    /// `None` while the server is down.
    booted_at: Option<SimTime>,
    has_started: bool,
    has_changed_disk: bool,
    /// Whether a write has begun since the last sync of any file ended.
    has_unsynced_write: bool,
    syncs_in_flight: u32,
    /// The time of the last answer or mark.
    confirmed_at: Option<SimTime>,
    /// Number of attempts of other members to connect to it.
    connects: u64,
    /// Number of messages to and from servers of its kind.
    peer_messages: u64,
}

impl Progress {
    /// Adds the member on the next node, which is up.
    pub(crate) fn add_member(&mut self, is_server: bool, group: usize) {
        self.members.push(if is_server {
            Member::Server(Server { group, booted_at: Some(SimTime::ZERO), ..Server::default() })
        } else {
            Member::Client(Client::default())
        });
    }

    pub(crate) fn is_server(&self, node: Option<NodeId>) -> bool {
        matches!(node.and_then(|node| self.members.get(node.0 as usize)), Some(Member::Server(_)))
    }

    /// Makes the first start of all servers last until [`Self::end_setup`].
    pub(crate) const fn begin_setup(&mut self) {
        self.is_in_setup = true;
    }

    pub(crate) fn end_setup(&mut self) {
        self.is_in_setup = false;
        self.end_first_starts();
    }

    /// Forgets the work so far.
    pub(crate) fn start_counting(&mut self, now: SimTime) {
        self.work = Work::default();
        self.since = now;
    }

    /// Sets [`Self::measured`] to the work so far.
    pub(crate) fn stop_counting(&mut self, now: SimTime) {
        let mut work = self.work.clone();
        work.time = elapsed(self.since, now);
        for member in &self.members {
            if let Member::Server(server) = member {
                work.servers += 1;
                work.up = work.up.saturating_add(server.up_time(self.since, now));
            }
        }
        self.measured = Some(work);
    }

    /// Whether `node` has a server that has not completed its first start.
    pub(crate) fn is_in_first_start(&self, node: NodeId, now: SimTime) -> bool {
        let Some(Member::Server(server)) = self.members.get(node.0 as usize) else { return false };
        self.is_in_setup || !(server.has_started || server.up_time(SimTime::ZERO, now) >= FIRST_START_MAX)
    }

    pub(crate) fn node_booted(&mut self, node: NodeId, now: SimTime) {
        if let Some(server) = server_mut(&mut self.members, node) {
            server.booted_at = Some(now);
        }
    }

    /// Handles a node that goes down. `is_fault` is `false` if its program ended by itself.
    pub(crate) fn node_down(&mut self, node: NodeId, now: SimTime, is_fault: bool) {
        let is_in_first_start = self.is_in_first_start(node, now);
        let Some(server) = server_mut(&mut self.members, node) else { return };
        self.has_first_start_crash |= is_fault && is_in_first_start && server.has_changed_disk;
        self.work.up = self.work.up.saturating_add(server.up_time(self.since, now));
        server.has_started = !is_in_first_start;
        server.booted_at = None;
        server.syncs_in_flight = 0;
    }

    /// Handles the start of a call that changes the disk. Returns the risk of a power cut now, if there is one.
    pub(crate) fn disk_call(&mut self, node: NodeId, operation: DiskOperation, now: SimTime) -> Option<Risk> {
        let server = server_mut(&mut self.members, node)?;
        server.has_changed_disk = true;
        self.seen.has_disk_changes |= !self.is_in_setup && operation != DiskOperation::Other;
        server.has_unsynced_write |= operation == DiskOperation::Write;
        server.syncs_in_flight += u32::from(operation == DiskOperation::Sync);
        self.work.syncs += u64::from(matches!(operation, DiskOperation::Sync | DiskOperation::SyncDir));
        match operation {
            // The answer has overtaken the write.
            DiskOperation::Write if server.confirmed_at == Some(now) => Some(Risk::Confirmation),
            DiskOperation::Sync if server.has_unsynced_write => Some(Risk::Sync),
            _ => None,
        }
    }

    pub(super) fn note_step(&mut self, node: NodeId, calls: DiskCalls, now: SimTime) {
        if let Some(steps) = self.seen.steps.as_mut().filter(|_| !self.is_in_setup && self.measured.is_none())
        {
            let step = steps.entry((node, calls)).or_default();
            step.count += 1;
            step.seconds.insert(elapsed(self.since, now).as_secs());
        }
    }

    pub(crate) fn sync_ended(&mut self, node: NodeId) {
        if let Some(server) = server_mut(&mut self.members, node) {
            server.has_unsynced_write = false;
            server.syncs_in_flight = server.syncs_in_flight.saturating_sub(1);
            server.sync_count += 1;
        }
    }

    pub(crate) fn sync_count(&mut self, node: NodeId) -> u64 {
        server_mut(&mut self.members, node).map_or(0, |server| server.sync_count)
    }

    pub(crate) fn power_cut(&mut self, node: NodeId) {
        if let Some(server) = server_mut(&mut self.members, node) {
            server.has_lost_power = true;
        }
    }

    /// Whether several servers, and most of their kind, have lost power. A system that does not sync then loses data
    /// by design.
    pub(crate) fn has_majority_lost_power(&self) -> bool {
        self.is_majority_with(None)
    }

    pub(crate) fn allows_power_cut(&self, node: NodeId) -> bool {
        !self.spares_majorities || !self.is_majority_with(Some(node))
    }

    fn is_majority_with(&self, next: Option<NodeId>) -> bool {
        let mut groups: BTreeMap<usize, (usize, usize)> = BTreeMap::new();
        for (node, member) in (0..).map(NodeId).zip(&self.members) {
            if let Member::Server(server) = member {
                let (hit, size) = groups.entry(server.group).or_default();
                *hit += usize::from(server.has_lost_power || next == Some(node));
                *size += 1;
            }
        }
        groups.into_values().any(|(hit, size)| hit > 1 && 2 * hit > size)
    }

    /// Whether `node` has a server, and the setup has ended.
    pub(crate) fn can_crash(&self, node: NodeId) -> bool {
        !self.is_in_setup && matches!(self.members.get(node.0 as usize), Some(Member::Server(_)))
    }

    /// Whether another member has tried to connect to the server on `node`.
    pub(crate) fn has_callers(&self, node: NodeId) -> bool {
        matches!(self.members.get(node.0 as usize), Some(Member::Server(server)) if server.connects > 0)
    }

    pub(crate) fn connect(&mut self, from: NodeId, to: NodeId) {
        self.seen.has_connections |= from != to;
        if let Some(server) = server_mut(&mut self.members, to) {
            server.connects += u64::from(from != to);
        }
        match self.members.get_disjoint_mut([from.0 as usize, to.0 as usize]) {
            Ok([Member::Client(client), Member::Server(_)]) => {
                client.awaits_answer = true;
                self.work.connects += 1;
            }
            Ok([Member::Server(caller), Member::Server(server)]) if caller.group != server.group => {
                self.seen.dependencies.insert(to);
            }
            _ => {}
        }
    }

    /// Whether the server on `node` has answered a client, or marked progress.
    pub(crate) fn has_served(&self, node: NodeId) -> bool {
        matches!(self.members.get(node.0 as usize), Some(Member::Server(it)) if it.confirmed_at.is_some())
    }

    pub(crate) fn connected(&mut self, node: NodeId) {
        self.work.has_connected |= self.is_client(node);
    }

    /// Handles a read on a connection of `node` that has no data yet.
    #[inline]
    pub(crate) fn wait_for_data(&mut self, node: NodeId) {
        self.work.has_awaited_answer = self.work.has_awaited_answer || self.is_client(node);
    }

    fn is_client(&self, node: NodeId) -> bool {
        matches!(self.members.get(node.0 as usize), Some(Member::Client(_)))
    }

    /// Handles an attempt to reach an unused address, or a `name` that no member has.
    pub(crate) fn connect_to_unknown(&mut self, from: NodeId, name: Option<&str>) {
        if self.is_client(from) {
            self.work.connects += 1;
            if self.work.unknown_name.is_none() {
                self.work.unknown_name = name.map(str::to_owned);
            }
        }
    }

    /// Handles a message with data. Returns whether it is the answer of a server that has an unsynced write.
    #[inline]
    pub(crate) fn send(&mut self, from: NodeId, to: NodeId, now: SimTime) -> bool {
        match self.members.get_disjoint_mut([from.0 as usize, to.0 as usize]) {
            Ok([Member::Client(client), Member::Server(server)]) => {
                client.awaits_answer = true;
                client.syncs_before = server.sync_count;
            }
            Ok([Member::Server(server), Member::Client(client)]) if client.awaits_answer => {
                client.awaits_answer = false;
                client.answers += 1;
                server.has_started = true;
                self.work.answers += 1;
                self.last_answerer = Some(from);
                return server.confirm(now, self.is_eager);
            }
            Ok([Member::Server(sender), Member::Server(receiver)]) if sender.group == receiver.group => {
                sender.peer_messages += 1;
                receiver.peer_messages += 1;
            }
            _ => {}
        }
        false
    }

    /// Whether a message would be an answer. A rare one goes to a client that makes few calls, such as an operator. If the
    /// server ever syncs, it must also have done so since the request, which it would not do for a refusal.
    pub(super) fn is_answer(&self, from: NodeId, to: NodeId, must_be_rare: bool) -> bool {
        let (Some(Member::Server(server)), Some(Member::Client(client))) =
            (self.members.get(from.0 as usize), self.members.get(to.0 as usize))
        else {
            return false;
        };
        let is_busier =
            |it: &Member| matches!(it, Member::Client(it) if it.answers > RARE_ONE_IN * client.answers);
        let has_synced = server.sync_count == 0 || server.sync_count > client.syncs_before;
        client.awaits_answer && (!must_be_rare || (has_synced && self.members.iter().any(is_busier)))
    }

    /// Notes that the test reports its calls. Returns whether this run judges them.
    pub(crate) fn wants_successes(&mut self) -> bool {
        self.seen.has_calls = true;
        self.duties.is_watching()
    }

    pub(crate) fn peer_messages(&mut self, node: NodeId) -> u64 {
        server_mut(&mut self.members, node).map_or(0, |server| server.peer_messages)
    }

    pub(crate) fn forget_peer_messages(&mut self) {
        for member in &mut self.members {
            if let Member::Server(server) = member {
                server.peer_messages = 0;
            }
        }
    }

    fn end_first_starts(&mut self) {
        for member in &mut self.members {
            if let Member::Server(server) = member {
                server.has_started = true;
            }
        }
    }
}

impl<E> Kernel<E> {
    /// Counts one unit of work. Returns `false` if the run has too many other names.
    pub(crate) fn mark_progress(&mut self, name: &str) -> bool {
        let progress = &mut self.progress;
        let has_room = progress.work.marks.len() < MARKS_MAX;
        match progress.work.marks.get_mut(name) {
            Some(count) => *count += 1,
            None if has_room => _ = progress.work.marks.insert(name.to_owned(), 1),
            None => return false,
        }
        if progress.wants_successes() {
            progress.duties.add_success(name, self.now.since_start());
        }
        if progress.last_mark.replace(self.now).is_none() {
            progress.end_first_starts();
        }
        let waker = progress.waker.take();
        self.wake(waker);
        if let Some(node) = self.node
            && server_mut(&mut self.progress.members, node)
                .is_some_and(|server| server.confirm(self.now, self.progress.is_eager))
        {
            self.data_at_risk(node, Risk::Confirmation);
        }
        true
    }
}

impl Server {
    /// Handles an answer or a mark. Returns whether the server has an unsynced write.
    const fn confirm(&mut self, now: SimTime, is_eager: bool) -> bool {
        self.confirmed_at = Some(now);
        self.has_unsynced_write || (is_eager && self.syncs_in_flight > 0)
    }

    /// The part of the current boot that lies between `since` and `now`.
    fn up_time(&self, since: SimTime, now: SimTime) -> Duration {
        self.booted_at.map_or(Duration::ZERO, |booted_at| elapsed(booted_at.max(since), now))
    }
}

fn server_mut(members: &mut [Member], node: NodeId) -> Option<&mut Server> {
    match members.get_mut(node.0 as usize)? {
        Member::Server(server) => Some(server),
        Member::Client(_) => None,
    }
}

fn elapsed(since: SimTime, now: SimTime) -> Duration {
    now.since_start().saturating_sub(since.since_start())
}

/// Without other signs, a server that stays up for this time has completed its first start.
const FIRST_START_MAX: Duration = Duration::from_secs(1);
/// A client is rare if another one has had this many times as many answers. A watcher or a slow writer must not count.
const RARE_ONE_IN: u64 = 32;
/// Maximum number of names of marks, in a run and in a search.
pub(crate) const MARKS_MAX: usize = 16;
