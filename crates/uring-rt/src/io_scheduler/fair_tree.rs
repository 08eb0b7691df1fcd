//! Picks the next request by shares. Task queues are the leaves of a tree of groups.
//!
//! The algorithm is start-time fair queueing (P. Goyal, H. Vin and H. Cheng, 1996), applied per level. Each node has a
//! virtual cost, which grows by the device time it used divided by its shares. Of the siblings with waiting requests,
//! the one with the lowest cost is next. A node that was idle continues at the level of its siblings.

use std::collections::VecDeque;

/// Waiting requests, in order within each class.
#[derive(Debug)]
pub(super) struct FairTree<T> {
    /// Indexed like the queues and groups of tasks, with the same tree. A node is created with its first request.
    nodes: Vec<Node<T>>,
}

/// A class or a group of classes, and its shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NodeShares {
    pub(crate) node: u32,
    pub(crate) shares: u32,
}

#[derive(Debug)]
struct Node<T> {
    parent: u32,
    shares: u32,
    /// The children with waiting requests.
    active_children: Vec<u32>,
    is_active: bool,
    virtual_cost: u64,
    /// For a group: the virtual cost at which idle children rejoin, taken from the last child that was served. Never
    /// decreases.
    floor: u64,
    waiting: VecDeque<T>,
}

impl<T> FairTree<T> {
    pub(super) fn new() -> Self {
        Self { nodes: vec![Node::new()] }
    }

    /// Appends a request to its class. `ancestry` has the class first, then its groups from the inside out, without the
    /// root.
    pub(super) fn push(&mut self, ancestry: impl IntoIterator<Item = NodeShares>, request: T) {
        let mut class = None;
        let mut child = None;
        for NodeShares { node, shares } in ancestry {
            assert_ne!(node, ROOT_GROUP, "`lineage` must not contain the root group");
            class.get_or_insert(node);
            if let Some(child) = child.replace(node) {
                self.node(child).parent = node;
            }
            self.node(node).shares = shares.max(1);
        }
        let class = class.expect("`lineage` must not be empty: its first node is the class");
        if let Some(top) = child {
            self.node(top).parent = ROOT_GROUP;
        }
        self.node(class).waiting.push_back(request);
        self.activate(class);
    }

    /// The class whose turn it is, and its first request.
    pub(super) fn front(&self) -> Option<(u32, &T)> {
        let mut index = ROOT_GROUP;
        loop {
            let children = &self.nodes[index as usize].active_children;
            let order = |child: &u32| (self.nodes[*child as usize].virtual_cost, *child);
            let Some(child) = children.iter().copied().min_by_key(order) else { break };
            index = child;
        }
        self.nodes[index as usize].waiting.front().map(|request| (index, request))
    }

    /// Removes the first request of a class.
    pub(super) fn pop(&mut self, class: u32) -> Option<T> {
        let request = self.node(class).waiting.pop_front();
        self.deactivate_if_empty(class);
        request
    }

    /// Removes all requests of a class for which `are_kept` returns false.
    pub(super) fn retain(&mut self, class: u32, are_kept: impl FnMut(&T) -> bool) {
        self.node(class).waiting.retain(are_kept);
        self.deactivate_if_empty(class);
    }

    /// The number of requests of a class.
    pub(super) fn waiting(&self, class: u32) -> usize {
        self.nodes.get(class as usize).map_or(0, |node| node.waiting.len())
    }

    /// Adds device time that a class has used. Call it before the last request of the class is removed.
    pub(super) fn charge(&mut self, class: u32, cost_ns: u64) {
        let mut index = class;
        while index != ROOT_GROUP {
            let node = &mut self.nodes[index as usize];
            let before = node.virtual_cost;
            let cost = cost_ns.max(1).saturating_mul(VIRTUAL_SCALE) / u64::from(node.shares);
            // A cost of at least 1 keeps a node with very many shares from being served without end.
            node.virtual_cost = before.saturating_add(cost.max(1));
            index = node.parent;
            let floor = &mut self.nodes[index as usize].floor;
            *floor = before.max(*floor);
        }
    }

    fn node(&mut self, index: u32) -> &mut Node<T> {
        while self.nodes.len() <= index as usize {
            self.nodes.push(Node::new());
        }
        &mut self.nodes[index as usize]
    }

    fn activate(&mut self, class: u32) {
        let mut index = class;
        while index != ROOT_GROUP && !self.nodes[index as usize].is_active {
            let parent = self.nodes[index as usize].parent;
            let group = &mut self.nodes[parent as usize];
            group.active_children.push(index);
            let floor = group.floor;
            let node = &mut self.nodes[index as usize];
            node.is_active = true;
            node.virtual_cost = node.virtual_cost.max(floor);
            index = parent;
        }
    }

    /// Marks a class without requests as inactive, and then its groups if they have no active child left.
    fn deactivate_if_empty(&mut self, class: u32) {
        let mut index = class;
        while index != ROOT_GROUP {
            let node = &mut self.nodes[index as usize];
            if !node.is_active || !node.waiting.is_empty() || !node.active_children.is_empty() {
                return;
            }
            node.is_active = false;
            let parent = node.parent;
            self.nodes[parent as usize].active_children.retain(|child| *child != index);
            index = parent;
        }
    }
}

impl<T> Node<T> {
    fn new() -> Self {
        Self {
            parent: ROOT_GROUP,
            shares: 1,
            active_children: Vec::new(),
            is_active: false,
            virtual_cost: 0,
            floor: 0,
            waiting: VecDeque::new(),
        }
    }
}

/// The number of the root group, here and among the task queues.
pub(crate) const ROOT_GROUP: u32 = 0;
const VIRTUAL_SCALE: u64 = 1024;
