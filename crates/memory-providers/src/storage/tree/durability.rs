//! Decides which directory entries are durable, and frees the nodes that no power cut can bring back.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::path::Path;

use super::node::{Entries, Node};
use super::{NodeId, ROOT, Tree};

/// A rename of `node` from one directory to another. Syncing either directory makes both sides durable, because a
/// rename is atomic even across a power cut.
pub(super) struct Move {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) node: NodeId,
    /// For an exchange, the node that moved the other way.
    pub(super) partner: Option<NodeId>,
}

impl Tree {
    pub(in crate::storage) fn sync_dir(&mut self, path: &Path) -> io::Result<()> {
        let synced = self.find(path)?;
        self.entries(synced)?;
        let removed = self.removed_dirs(synced);
        let mut kept = self.durable_nodes();
        if let Some(Node::Dir { entries, durable, .. }) = self.nodes.get_mut(&synced) {
            durable.clone_from(entries);
        }
        let is_synced = |dir: NodeId| dir == synced || removed.contains(&dir);
        let (with, without): (Vec<Move>, Vec<Move>) =
            std::mem::take(&mut self.moves).into_iter().partition(|m| is_synced(m.from) || is_synced(m.to));
        self.moves = without;
        let mut renamed: Vec<NodeId> = with.into_iter().map(|m| m.node).collect();
        while let Some(node) = renamed.pop() {
            let exchanges = self.moves.extract_if(.., |m| m.node == node && m.partner.is_some());
            renamed.extend(exchanges.filter_map(|m| m.partner));
            // The present name becomes durable, even if the node was renamed again since.
            self.forget_durable_names(node);
            if let Some((dir, name)) = self.name_of(node) {
                // A node that had this name before may have been renamed, too.
                renamed.extend(self.durable_mut(dir).insert(name, node));
                // A power cut would have left the node before. So new directories around it get durable names, too.
                if kept.contains(&node) && kept.insert(dir) {
                    renamed.push(dir);
                }
            }
        }
        self.forget_unused();
        Ok(())
    }

    /// The tree as a power cut would leave it.
    pub(in crate::storage) fn durable(&self) -> Self {
        let mut left = Self {
            nodes: BTreeMap::new(),
            moves: Vec::new(),
            preloaded: self.preloaded.clone(),
            user: None,
            ..*self
        };
        let mut entries = Vec::new();
        for id in self.durable_nodes() {
            left.nodes.extend([id, self.resolve(id)].map(|id| (id, self.nodes[&id].durable())));
            if let Node::Dir { durable, .. } = &self.nodes[&id] {
                entries.extend(durable.values().map(|node| (id, *node)));
            }
        }
        left.stat_mut(ROOT).links += 1;
        for (directory, node) in entries {
            left.count_link(directory, node, 1);
        }
        left
    }

    /// The directory of a node, and its name there. `None` if it was removed.
    fn name_of(&self, node: NodeId) -> Option<(NodeId, OsString)> {
        self.nodes.iter().find_map(|(dir, inner)| {
            let Node::Dir { entries, .. } = inner else { return None };
            let (name, _) = entries.iter().find(|(_, named)| **named == node)?;
            Some((*dir, name.clone()))
        })
    }

    /// The directories and files that a power cut would leave.
    fn durable_nodes(&self) -> BTreeSet<NodeId> {
        let mut reached = BTreeSet::from([ROOT]);
        let mut to_visit = vec![ROOT];
        while let Some(id) = to_visit.pop() {
            if let Some(Node::Dir { durable, .. }) = self.nodes.get(&id) {
                to_visit.extend(durable.values().copied().filter(|node| reached.insert(*node)));
            }
        }
        reached
    }

    fn forget_durable_names(&mut self, node: NodeId) {
        for inner in self.nodes.values_mut() {
            if let Node::Dir { durable, .. } = inner {
                durable.retain(|_, named| *named != node);
            }
        }
    }

    /// Drops a file that is not open and has no name, neither now nor after a power cut.
    pub(super) fn forget_if_unused(&mut self, node: NodeId) {
        let is_named = |entries: &Entries| entries.values().any(|named| *named == node);
        let is_used = self.nodes.values().any(|other| match other {
            Node::Dir { entries, durable, .. } => is_named(entries) || is_named(durable),
            Node::File(_) => other.original() == Some(node),
        });
        if !is_used
            && matches!(&self.nodes[&node], Node::File(file) if file.open_count == 0)
            && let Some(original) = self.nodes.remove(&node).and_then(|removed| removed.original())
        {
            self.forget_if_unused(original);
        }
    }

    /// Does the same as [`Self::forget_if_unused`] for all files, but looks at each name only once.
    fn forget_unused(&mut self) {
        self.forget_removed_dirs();
        let mut named: BTreeSet<NodeId> = BTreeSet::new();
        for node in self.nodes.values() {
            if let Node::Dir { entries, durable, .. } = node {
                named.extend(entries.values().chain(durable.values()));
            }
        }
        let originals = named.iter().filter_map(|id| self.nodes.get(id)?.original());
        named.extend(originals.collect::<Vec<_>>());
        self.nodes.retain(|id, node| match node {
            Node::File(file) => file.open_count > 0 || named.contains(id),
            Node::Dir { .. } => true,
        });
    }

    /// The directories whose removal becomes durable when `dir` is synced. Moves of files out of them become durable
    /// too.
    fn removed_dirs(&self, dir: NodeId) -> BTreeSet<NodeId> {
        let mut removed = BTreeSet::new();
        let mut to_visit = vec![dir];
        while let Some(id) = to_visit.pop() {
            let Some(Node::Dir { entries, durable, .. }) = self.nodes.get(&id) else { continue };
            let gone = durable
                .iter()
                .filter(|(name, node)| entries.get(*name) != Some(*node))
                .map(|(_, node)| *node);
            let is_empty_dir = |node: &NodeId| matches!(self.nodes.get(node), Some(Node::Dir { entries, .. }) if entries.is_empty());
            to_visit.extend(gone.filter(is_empty_dir).filter(|node| removed.insert(*node)));
        }
        removed
    }

    /// Drops directories that have no link, neither now nor after a power cut, along with the durable entries in them.
    fn forget_removed_dirs(&mut self) {
        let mut reached: BTreeSet<NodeId> = self.moves.iter().flat_map(|m| [m.from, m.to]).collect();
        let mut to_visit: Vec<NodeId> = reached.iter().copied().chain([ROOT]).collect();
        while let Some(id) = to_visit.pop() {
            reached.insert(id);
            if let Some(Node::Dir { entries, durable, .. }) = self.nodes.get(&id) {
                to_visit.extend(entries.values().chain(durable.values()).filter(|id| !reached.contains(id)));
            }
        }
        self.nodes.retain(|id, node| matches!(node, Node::File(_)) || reached.contains(id));
    }
}
