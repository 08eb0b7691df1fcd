//! The nodes of a world: whether they are up, paused or slow, and how often each has booted.

pub(crate) mod code_sites;
pub(crate) mod delays;
pub(crate) mod exits;
pub(crate) mod marks;
pub(crate) mod programs;
pub(crate) mod sdk;
pub(crate) mod wakes;

use crate::kernel::Down;
use std::net::IpAddr;

use crate::kernel::NodeId;
use crate::kernel::time::SimTime;
use crate::random::stream::Stream;
use crate::world::thread_random::Ambient;

/// One node.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) ip: IpAddr,
    /// Whether its next boot has another address.
    pub(crate) gets_new_address: bool,
    /// The number of earlier boots.
    pub(crate) boot: u32,
    pub(crate) state: NodeState,
    /// How the node last went down.
    pub(crate) last_down: Option<Down>,
    /// The time that each poll of one of its tasks takes.
    pub(super) poll_nanos: u64,
    pub(super) busy_until: SimTime,
    /// Tasks that became ready while the node was paused.
    pub(super) deferred: Vec<u32>,
    /// The root of this boot's random numbers.
    pub(crate) random: Stream,
    /// The random numbers for code that draws without a provider.
    pub(crate) ambient: Ambient,
}

/// Whether a node is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeState {
    Up,
    Paused,
    Down,
}

/// All nodes.
#[derive(Debug, Default)]
pub(crate) struct Nodes {
    list: Vec<Node>,
    were_special: bool,
}

impl Nodes {
    /// Adds a node that is up.
    pub(super) fn add(&mut self, name: &str, ip: IpAddr, seed: u64) -> NodeId {
        let id = NodeId(u32::try_from(self.list.len()).expect("a world must have fewer than 2^32 nodes"));
        self.list.push(Node {
            name: name.to_owned(),
            ip,
            gets_new_address: false,
            boot: 0,
            state: NodeState::Up,
            last_down: None,
            poll_nanos: 0,
            busy_until: SimTime::ZERO,
            deferred: Vec::new(),
            random: random_of_boot(seed, id, 0),
            ambient: Ambient::of_part(seed, random_of_boot(seed, id, 0)),
        });
        id
    }

    /// Replaces the random numbers of the current boots.
    pub(super) fn reseed(&mut self, seed: u64) {
        for (id, node) in (0..).map(NodeId).zip(&mut self.list) {
            node.random = random_of_boot(seed, id, node.boot);
            node.ambient = Ambient::of_part(seed, node.random);
        }
    }

    /// The node.
    ///
    /// # Panics
    ///
    /// If it belongs to another world.
    pub(crate) fn get(&self, node: NodeId) -> &Node {
        self.list.get(node.0 as usize).expect("a `NodeId` must be used in the world that returned it")
    }

    /// The node, for changes.
    ///
    /// # Panics
    ///
    /// If it belongs to another world.
    pub(crate) fn get_mut(&mut self, node: NodeId) -> &mut Node {
        self.list.get_mut(node.0 as usize).expect("a `NodeId` must be used in the world that returned it")
    }

    /// Notes that a node may be paused or slow, so each turn has to check its node from now on.
    pub(super) const fn note_special(&mut self) {
        self.were_special = true;
    }

    /// Whether no node was ever paused or slow.
    #[inline]
    pub(super) const fn were_all_plain(&self) -> bool {
        !self.were_special
    }

    /// All nodes, in the order in which they were added.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, &Node)> {
        (0..).map(NodeId).zip(&self.list)
    }

    /// Whether `node` is up or paused in its boot number `boot`.
    pub(crate) fn is_booted(&self, node: NodeId, boot: u32) -> bool {
        let node = self.get(node);
        node.state != NodeState::Down && node.boot == boot
    }
}

/// The random numbers of one boot of a node. A reboot does not repeat them.
pub(super) fn random_of_boot(seed: u64, node: NodeId, boot: u32) -> Stream {
    let nodes = Stream::from_seed(seed).fork("nodes");
    nodes.fork_number(u64::from(node.0)).fork_number(u64::from(boot))
}
