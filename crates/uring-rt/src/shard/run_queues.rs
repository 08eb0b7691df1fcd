//! Task queues, which share the time of a shard by their shares.
//!
//! The queues are the leaves of a tree of groups. Each node has a virtual time, which grows by the time it ran divided
//! by its shares. From the root down, the sibling with the least virtual time among those with ready tasks goes next.
//!
//! As in Linux's CFS and in Seastar, an idle node does not save up time: it resumes at the virtual time of its
//! siblings. A node whose shares rise repays its lead over its siblings at the new rate.

use std::cell::{Cell, RefCell};
use std::num::NonZeroU32;
use std::rc::Rc;
use std::time::Duration;

use crate::base::histogram::Histogram;
use crate::base::preempt_flags::{PreemptFlags, PreemptReason};
use crate::io_scheduler::{NodeShares, ROOT_GROUP};
use crate::sys::{ActivateQueue, ReadyList, TaskHome, TaskRef};

/// The queues of one shard.
#[derive(Debug)]
pub(crate) struct RunQueues {
    tree: RefCell<Tree>,
    home: Rc<TaskHome>,
    /// Notified when a queue whose latency matters gets a ready task.
    preempt_flags: Rc<PreemptFlags>,
    /// Measures the delay of one task in this many; `None` measures none.
    delays_of_every: Cell<Option<NonZeroU32>>,
}

#[derive(Debug)]
struct Tree {
    nodes: Vec<Node>,
    /// Number of active queues.
    active: usize,
    /// The queue that had the last turn.
    last: u32,
    /// Whether `last` has no ready task but stays active until another queue gets one. Most often it is also the next
    /// to run.
    is_last_idle: bool,
}

/// A queue's turn.
pub(crate) struct Turn {
    pub(crate) queue: u32,
    pub(crate) ready: Rc<ReadyList>,
    /// Whether other queues have ready tasks.
    pub(crate) has_others: bool,
    /// Whether the queue's latency matters.
    pub(crate) is_urgent: bool,
}

#[derive(Debug)]
struct Node {
    name: String,
    parent: Option<u32>,
    is_group: bool,
    shares: u32,
    latency: Option<Duration>,
    virtual_ns: u128,
    /// Of a group: the virtual time at which a child resumes, taken from the last child that began a measured turn. It
    /// never goes back, and no active child is behind it.
    floor_ns: u128,
    /// Whether the parent counts this node as active: it had a ready task when it was last
    /// [settled](RunQueues::settle), or got one since.
    is_active: bool,
    /// Of a group: its active children. A turn visits only these, because queues are never removed.
    active_children: Vec<u32>,
    ready: Rc<ReadyList>,
    run_ns: u64,
    polls: u64,
}

/// Statistics of a task queue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueStats {
    /// The name of the queue.
    pub name: String,
    /// The current shares of the queue.
    pub shares: u32,
    /// How long the queue's tasks ran while other queues had ready tasks, in nanoseconds. Time in which no other queue
    /// had ready tasks is not measured.
    pub run_ns: u64,
    /// Number of polls of the queue's tasks.
    pub polls: u64,
    /// Number of the queue's tasks that are ready now.
    pub ready: usize,
    /// How long sampled tasks of the queue waited from their wake-up to their next poll. If another thread woke the
    /// task, the wait begins when the shard notices it. `None` unless
    /// [`latency_sampling`](crate::RuntimeBuilder::latency_sampling) is on.
    pub delay: Option<Histogram>,
}

impl RunQueues {
    /// Creates the root group, and in it one queue, [`DEFAULT_QUEUE`].
    pub(crate) fn new(home: &Rc<TaskHome>, preempt_flags: Rc<PreemptFlags>) -> Self {
        let root =
            Node { is_group: true, ..Node::new("root", None, 1, None, ReadyList::new(ROOT_GROUP, home)) };
        let tree = Tree { nodes: vec![root], active: 0, last: DEFAULT_QUEUE, is_last_idle: false };
        let queues = Self {
            tree: RefCell::new(tree),
            home: Rc::clone(home),
            preempt_flags,
            delays_of_every: Cell::new(None),
        };
        let default = queues.add("default", ROOT_GROUP, DEFAULT_SHARES, None);
        assert_eq!(default, DEFAULT_QUEUE);
        queues
    }

    /// Adds a queue to the group `parent`.
    pub(crate) fn add(&self, name: &str, parent: u32, shares: u32, latency: Option<Duration>) -> u32 {
        let mut tree = self.tree.borrow_mut();
        assert!(
            tree.nodes.get(parent as usize).is_some_and(|node| node.is_group),
            "this task group belongs to another runtime: each shard must create its own groups"
        );
        let index = u32::try_from(tree.nodes.len()).expect("a shard must have fewer than 2^32 queues");
        let ready = ReadyList::new(index, &self.home);
        if let Some(every) = self.delays_of_every.get() {
            ready.sample_delays(every);
        }
        tree.nodes.push(Node::new(name, Some(parent), shares.max(1), latency, ready));
        index
    }

    /// Adds a group to the group `parent`.
    pub(crate) fn add_group(&self, name: &str, parent: u32, shares: u32) -> u32 {
        let index = self.add(name, parent, shares, None);
        self.tree.borrow_mut().nodes[index as usize].is_group = true;
        index
    }

    /// Whether there is a queue, not a group, with this number.
    pub(crate) fn has_queue(&self, index: u32) -> bool {
        self.tree.borrow().nodes.get(index as usize).is_some_and(|node| !node.is_group)
    }

    /// Measures from now on how long one task in `every` waits.
    pub(crate) fn sample_delays(&self, every: NonZeroU32) {
        self.delays_of_every.set(Some(every));
        for node in &self.tree.borrow().nodes {
            node.ready.sample_delays(every);
        }
    }

    /// Sets the shares of a queue or group.
    pub(crate) fn set_shares(&self, queue: u32, shares: u32) {
        let (nodes, shares) = (&mut self.tree.borrow_mut().nodes, shares.max(1));
        let floor_ns = nodes[queue as usize].parent.map_or(0, |parent| nodes[parent as usize].floor_ns);
        let node = &mut nodes[queue as usize];
        // If the shares fall, the lead stays. Scaling it up would starve the last poll of a finished job.
        if shares > node.shares && node.virtual_ns > floor_ns {
            node.virtual_ns =
                floor_ns + (node.virtual_ns - floor_ns) * u128::from(node.shares) / u128::from(shares);
        }
        node.shares = shares;
    }

    /// Appends a task to its queue, unless it is there already.
    pub(crate) fn push(&self, task: TaskRef) {
        let index = task.queue().index();
        if task.enqueue() {
            self.activate(&self.queue(index));
        }
    }

    /// Returns the queue with this number.
    pub(crate) fn queue(&self, index: u32) -> Rc<ReadyList> {
        Rc::clone(&self.tree.borrow().nodes[index as usize].ready)
    }

    /// Returns the queue that runs next, if any has a ready task.
    #[inline]
    pub(crate) fn next_turn(&self) -> Option<Turn> {
        let tree = &mut *self.tree.borrow_mut();
        // If the last queue has all ready tasks, it goes on.
        let queue = if tree.active == 1 && !tree.nodes[tree.last as usize].ready.is_empty() {
            tree.is_last_idle = false;
            tree.last
        } else if tree.is_last_idle {
            // The idle queue is the only active one.
            return None;
        } else {
            tree.choose()?
        };
        let node = &tree.nodes[queue as usize];
        Some(Turn {
            queue,
            ready: Rc::clone(&node.ready),
            has_others: tree.active > usize::from(node.is_active),
            is_urgent: node.latency.is_some(),
        })
    }

    /// Ends a queue's turn, in which `polls` of its tasks were polled. If the queue has no ready task, it is
    /// deactivated. This happens only here, so that a queue whose only task yields stays in place. If the queue is the
    /// only active one, it stays active until another queue gets a ready task.
    #[inline]
    pub(crate) fn end_turn(&self, queue: u32, polls: u32) {
        let tree = &mut *self.tree.borrow_mut();
        let node = &mut tree.nodes[queue as usize];
        node.polls += u64::from(polls);
        if node.is_active && node.ready.is_empty() {
            if tree.active == 1 && tree.last == queue {
                tree.is_last_idle = true;
            } else {
                tree.deactivate(queue);
            }
        }
    }

    /// Charges a queue and its groups with `run_ns` of time.
    pub(crate) fn charge(&self, queue: u32, run_ns: u64) {
        let tree = &mut *self.tree.borrow_mut();
        tree.nodes[queue as usize].run_ns += run_ns;
        let mut index = Some(queue);
        while let Some(at) = index {
            let node = &mut tree.nodes[at as usize];
            // At least 1: a node with unmeasurably short runs or with very many shares must not keep the turn.
            let virtual_ns = run_ns.saturating_mul(VIRTUAL_SCALE) / u64::from(node.shares);
            node.virtual_ns += u128::from(virtual_ns.max(1));
            index = node.parent;
        }
    }

    /// Whether no task is ready. Valid only between turns.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        let tree = self.tree.borrow();
        tree.active == 0 || tree.is_last_idle && tree.nodes[tree.last as usize].ready.is_empty()
    }

    /// The time within which a queue wants a turn, if its latency matters.
    pub(crate) fn latency(&self, queue: u32) -> Option<Duration> {
        self.tree.borrow().nodes[queue as usize].latency
    }

    /// The shortest such time among the queues with ready tasks, except the queue `but`.
    pub(crate) fn most_urgent(&self, but: u32) -> Option<Duration> {
        self.tree.borrow().most_urgent(ROOT_GROUP, but)
    }

    /// Returns a queue and its groups with their shares, from the inside out, without the root.
    pub(crate) fn ancestry(&self, queue: u32) -> Vec<NodeShares> {
        let tree = self.tree.borrow();
        let mut ancestry = Vec::new();
        let mut node = queue;
        while let Some(parent) = tree.nodes[node as usize].parent {
            ancestry.push(NodeShares { node, shares: tree.nodes[node as usize].shares });
            node = parent;
        }
        ancestry
    }

    /// The number of queues and groups.
    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.tree.borrow().nodes.len()).expect("a shard must have fewer than 2^32 queues")
    }

    /// Returns the name of a queue.
    pub(crate) fn name(&self, queue: u32) -> String {
        self.tree.borrow().nodes[queue as usize].name.clone()
    }

    /// Statistics of each queue, in the order of their creation.
    pub(crate) fn stats(&self) -> Vec<QueueStats> {
        let tree = self.tree.borrow();
        let queues = tree.nodes.iter().filter(|node| !node.is_group);
        queues
            .map(|node| QueueStats {
                name: node.name.clone(),
                shares: node.shares,
                run_ns: node.run_ns,
                polls: node.polls,
                ready: node.ready.count(),
                delay: node.ready.delays(),
            })
            .collect()
    }

    /// Returns all ready tasks.
    pub(crate) fn tasks(&self) -> Vec<TaskRef> {
        let tree = self.tree.borrow();
        tree.nodes.iter().flat_map(|node| node.ready.iter()).collect()
    }

    /// Removes a ready task, if there is one.
    pub(crate) fn take_any(&self) -> Option<TaskRef> {
        let Turn { queue, ready, .. } = self.next_turn()?;
        let task = ready.pop();
        self.end_turn(queue, 0);
        task
    }

    /// Removes all ready tasks.
    pub(crate) fn take_all(&self) -> Vec<TaskRef> {
        std::iter::from_fn(|| self.take_any()).collect()
    }
}

impl ActivateQueue for RunQueues {
    #[inline(never)]
    fn activate(&self, queue: &ReadyList) {
        let tree = &mut *self.tree.borrow_mut();
        if tree.nodes[queue.index() as usize].latency.is_some() {
            self.preempt_flags.set(PreemptReason::UrgentReady);
        }
        if std::mem::take(&mut tree.is_last_idle) && tree.nodes[tree.last as usize].ready.is_empty() {
            tree.deactivate(tree.last);
        }
        queue.set_active();
        tree.activate(queue.index());
    }

    fn home(&self) -> &TaskHome {
        &self.home
    }
}

impl Tree {
    /// Chooses the queue with the least virtual time, and makes it the last one.
    #[inline(never)]
    fn choose(&mut self) -> Option<u32> {
        while self.active > 0 {
            let mut index = ROOT_GROUP;
            while let Some(child) = self.least_served(index) {
                // A queue that runs alone is not charged, and keeps its lead. A sibling that wakes during a measured
                // turn must already find the new floor, or it would get a head start over later ones.
                if self.active > 1 {
                    self.nodes[index as usize].floor_ns = self.nodes[child as usize].virtual_ns;
                }
                index = child;
            }
            if !self.nodes[index as usize].ready.is_empty() {
                self.last = index;
                return Some(index);
            }
            assert_ne!(index, ROOT_GROUP, "the root group must have no ready tasks of its own");
            // A panic ended its turn before it was settled.
            self.deactivate(index);
        }
        None
    }

    /// Activates a queue, and the groups that were idle without it. They resume at the virtual time of their siblings.
    fn activate(&mut self, queue: u32) {
        self.active += 1;
        let mut index = queue;
        while let Some(parent) = self.nodes[index as usize].parent {
            let group = &mut self.nodes[parent as usize];
            let (floor_ns, was_idle) = (group.floor_ns, group.active_children.is_empty());
            group.active_children.push(index);
            let node = &mut self.nodes[index as usize];
            node.is_active = true;
            node.virtual_ns = node.virtual_ns.max(floor_ns);
            if !was_idle {
                return;
            }
            index = parent;
        }
    }

    fn deactivate(&mut self, queue: u32) {
        self.nodes[queue as usize].ready.set_idle();
        self.active -= 1;
        let mut index = queue;
        while let Some(parent) = self.nodes[index as usize].parent {
            self.nodes[index as usize].is_active = false;
            let group = &mut self.nodes[parent as usize];
            group.active_children.retain(|child| *child != index);
            if !group.active_children.is_empty() {
                return;
            }
            index = parent;
        }
    }

    /// The shortest latency among the queues with ready tasks in and below the node `index`.
    fn most_urgent(&self, index: u32, but: u32) -> Option<Duration> {
        let node = &self.nodes[index as usize];
        let own = node.latency.filter(|_| index != but && !node.ready.is_empty());
        node.active_children.iter().filter_map(|child| self.most_urgent(*child, but)).chain(own).min()
    }

    /// Returns the active child of a group with the least virtual time.
    fn least_served(&self, group: u32) -> Option<u32> {
        let children = self.nodes[group as usize].active_children.iter().copied();
        children.min_by_key(|child| (self.nodes[*child as usize].virtual_ns, *child))
    }
}

impl Node {
    fn new(
        name: &str,
        parent: Option<u32>,
        shares: u32,
        latency: Option<Duration>,
        ready: Rc<ReadyList>,
    ) -> Self {
        Self {
            name: name.to_owned(),
            parent,
            is_group: false,
            shares,
            latency,
            virtual_ns: 0,
            floor_ns: 0,
            is_active: false,
            active_children: Vec::new(),
            ready,
            run_ns: 0,
            polls: 0,
        }
    }
}

/// The queue of tasks that were spawned without naming one.
pub(crate) const DEFAULT_QUEUE: u32 = 1;
/// Shares of the default queue, and of a queue of ordinary weight.
pub(crate) const DEFAULT_SHARES: u32 = 1000;
const VIRTUAL_SCALE: u64 = 1024;

#[cfg(test)]
mod properties;

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::rc::Rc;
    use std::sync::Arc;

    use super::{DEFAULT_QUEUE, RunQueues, Turn};
    use crate::io_scheduler::ROOT_GROUP;
    use crate::sys::{Remote, TaskHome, TaskRef, new_task};

    pub(super) fn queues() -> RunQueues {
        RunQueues::new(&TaskHome::new(&Arc::new(Remote::new().unwrap())), Rc::default())
    }

    pub(super) fn task(queues: &RunQueues, queue: u32) -> TaskRef {
        new_task(pending::<()>(), "worker", &queues.queue(queue)).0
    }

    /// Runs `turns` turns of a microsecond, after each of which the task is ready again. Returns the number of turns
    /// per queue.
    fn turns<const N: usize>(queues: &RunQueues, among: [u32; N], turns: usize) -> [usize; N] {
        let mut counts = [0; N];
        for _ in 0..turns {
            let Turn { queue, ready, has_others, .. } = queues.next_turn().unwrap();
            let task = ready.pop().unwrap();
            if has_others {
                queues.charge(queue, 1000);
            }
            queues.push(task);
            queues.end_turn(queue, 1);
            counts[among.iter().position(|other| *other == queue).unwrap()] += 1;
        }
        counts
    }

    pub(super) fn end(queues: &RunQueues) {
        for task in queues.take_all() {
            task.end(samestep_provider_traits::JoinError::Cancelled);
        }
        assert!(queues.is_empty());
    }

    #[test]
    fn turns_are_divided_by_shares() {
        let queues = queues();
        let among = [100, 300].map(|shares| queues.add("worker", ROOT_GROUP, shares, None));
        for queue in among {
            queues.push(task(&queues, queue));
        }
        let [one, three] = turns(&queues, among, 4000);
        assert!(one.abs_diff(1000) <= 2 && three.abs_diff(3000) <= 2, "{one} and {three}");
        end(&queues);
    }

    #[test]
    fn a_queue_with_the_most_shares_starves_no_other() {
        let queues = queues();
        let among = [u32::MAX, 1000].map(|shares| queues.add("worker", ROOT_GROUP, shares, None));
        for queue in among {
            queues.push(task(&queues, queue));
        }
        let [_, other] = turns(&queues, among, 3000);
        assert!((1..10).contains(&other), "{other} of 3000 turns");
        end(&queues);
    }

    /// A group has one share as a whole, regardless of the number of its queues.
    #[test]
    fn group_competes_as_one_node() {
        let queues = queues();
        let group = queues.add_group("group", ROOT_GROUP, 100);
        let among = [(group, 100), (group, 100), (ROOT_GROUP, 300)]
            .map(|(parent, shares)| queues.add("worker", parent, shares, None));
        for queue in among {
            queues.push(task(&queues, queue));
        }
        let counts = turns(&queues, among, 8000);
        for (count, expected) in counts.into_iter().zip([1000_usize, 1000, 6000]) {
            assert!(count.abs_diff(expected) <= 4, "{counts:?}");
        }
        end(&queues);
    }

    /// A queue that was idle for long does not catch up.
    #[test]
    fn idle_time_earns_no_credit() {
        let queues = queues();
        let late = queues.add("late", ROOT_GROUP, 1000, None);
        let early = queues.add("early", ROOT_GROUP, 1000, None);
        queues.push(task(&queues, DEFAULT_QUEUE));
        queues.push(task(&queues, early));
        turns(&queues, [DEFAULT_QUEUE, early], 5000);
        queues.push(task(&queues, late));
        let [default, _, late] = turns(&queues, [DEFAULT_QUEUE, early, late], 1500);
        assert!(default.abs_diff(500) <= 2 && late.abs_diff(500) <= 2, "{default} and {late}");
        end(&queues);
    }
}
