//! Limits the corruption, so that enough copies of the same data stay intact.
//!
//! If all copies of a record are corrupt, no protocol can recover it, and a failing test shows no bug. The simulator of
//! TigerBeetle has an atlas of faults for the same purpose.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::kernel::NodeId;

/// Limits the corruption that disk faults cause in replicated data: it lists the nodes that keep copies of the same
/// data, and how many copies must stay intact.
///
/// Corruption here is any change or loss of durable bytes, or of bytes that were being written during a crash. Examples
/// are flipped bits, noise, unreadable sectors, misdirected writes and wiped disks. A fault is left out if it would
/// leave too few intact copies, and a wipe then becomes a crash. A copy is intact again when the corrupt bytes are
/// overwritten, or when its server calls [`SimContext::mark_repaired`](crate::SimContext::mark_repaired).
///
/// By default, a [`Test`](crate::Test) keeps a majority intact in each kind of three or more servers. That default does not
/// refuse the wipes of a plan of faults. [`SimWorld::set_fault_budget`](crate::SimWorld::set_fault_budget) replaces it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultBudget {
    sets: Vec<ReplicaSet>,
    extent: DamageExtent,
}

/// The part of a node's data that counts as corrupt in a [`FaultBudget`] when a fault corrupts some of its bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum DamageExtent {
    /// All data of the node counts as corrupt. This is the default, and right for systems in which the files of the
    /// replicas differ.
    #[default]
    Disk,
    /// Only the corrupt file counts. Its copies are the files with the same path on other nodes.
    File,
    /// Only the corrupt block counts. Its copies are the blocks at the same offset in the files with the same path on
    /// other nodes.
    Block {
        /// Length of a block in bytes. 0 counts as 1.
        bytes: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ReplicaSet {
    /// The nodes, each with its zone.
    replicas: BTreeMap<NodeId, u32>,
    clean_copies_min: usize,
}

impl FaultBudget {
    /// Creates a budget without replicas. It has no effect until [`Self::replicas`] or [`Self::replicas_in_zones`] adds
    /// some.
    pub fn new(extent: DamageExtent) -> Self {
        Self { sets: Vec::new(), extent }
    }

    /// Adds nodes that keep copies of the same data. At least `clean_copies_min` of these copies stay intact.
    #[must_use]
    pub fn replicas(self, nodes: &[NodeId], clean_copies_min: usize) -> Self {
        let zones: Vec<_> = nodes.iter().zip(0..).map(|(node, zone)| (*node, zone)).collect();
        self.replicas_in_zones(&zones, clean_copies_min)
    }

    /// Adds nodes that keep copies of the same data, each with the number of its zone, such as a machine, a rack or a
    /// room. At least `clean_zones_min` zones stay intact. The nodes of a zone are expected to fail together, so
    /// they count as one copy.
    #[must_use]
    pub fn replicas_in_zones(mut self, nodes: &[(NodeId, u32)], clean_zones_min: usize) -> Self {
        let replicas = nodes.iter().copied().collect();
        self.sets.push(ReplicaSet { replicas, clean_copies_min: clean_zones_min });
        self
    }
}

/// The current corruption, and the budget that limits it.
#[derive(Debug, Default)]
pub(super) struct CorruptionMap {
    budget: FaultBudget,
    /// For each extent, the corrupt ranges of each node.
    ranges: BTreeMap<Extent, BTreeSet<(NodeId, PathBuf, u64, u64)>>,
    wiped: BTreeSet<NodeId>,
    refused: Refused,
}

/// The numbers of faults that a budget has refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Refused {
    pub(crate) wipes: usize,
    pub(crate) corruptions: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    Disk,
    File(PathBuf),
    Block(PathBuf, u64),
}

impl CorruptionMap {
    pub(super) fn new(budget: FaultBudget, refused: Refused) -> Self {
        Self { budget, refused, ..Self::default() }
    }

    pub(super) const fn refused(&self) -> Refused {
        self.refused
    }

    /// Like [`Self::allows`], and counts a refusal.
    pub(super) fn admit(&mut self, node: NodeId, path: &Path, range: &Range<u64>) -> bool {
        let is_allowed = self.allows(node, path, range);
        self.refused.corruptions += usize::from(!is_allowed);
        is_allowed
    }

    /// Like [`Self::allows_wipe`], and counts a refusal.
    pub(super) fn admit_wipe(&mut self, node: NodeId) -> bool {
        let is_allowed = self.allows_wipe(node);
        self.refused.wipes += usize::from(!is_allowed);
        is_allowed
    }

    /// Whether the budget limits anything.
    pub(super) fn is_limited(&self) -> bool {
        !self.budget.sets.is_empty()
    }

    /// Whether `node` may lose the bytes `range` of the file at `path`.
    fn allows(&self, node: NodeId, path: &Path, range: &Range<u64>) -> bool {
        let extents = self.extents(path, range);
        self.sets_of(node).all(|set| extents.iter().all(|extent| self.allows_in(set, node, extent)))
    }

    /// Whether `node` may lose its whole disk.
    fn allows_wipe(&self, node: NodeId) -> bool {
        // The wipe must be allowed for each extent that has corruption, and for those that have none.
        let is_allowed = |set, extent| self.allows_in(set, node, extent);
        self.sets_of(node).all(|set| {
            is_allowed(set, &Extent::Disk) && self.ranges.keys().all(|extent| is_allowed(set, extent))
        })
    }

    /// Records that `node` lost the bytes `range` of the file at `path`.
    pub(super) fn mark_corrupt(&mut self, node: NodeId, path: &Path, range: &Range<u64>) {
        if self.is_limited() {
            for extent in self.extents(path, range) {
                let entry = (node, path.to_owned(), range.start, range.end);
                self.ranges.entry(extent).or_default().insert(entry);
            }
        }
    }

    /// Records that `node` lost its whole disk. The node counts as corrupt until it is [restored](Self::restored).
    pub(super) fn wiped(&mut self, node: NodeId) {
        self.wiped.insert(node);
        self.forget(|(owner, ..)| *owner == node);
    }

    /// Records that `node` has an intact copy again.
    pub(super) fn restored(&mut self, node: NodeId) {
        self.wiped.remove(&node);
        self.forget(|(owner, ..)| *owner == node);
    }

    /// Records that `node` wrote the bytes `range` of the file at `path` again.
    pub(super) fn repaired(&mut self, node: NodeId, path: &Path, range: &Range<u64>) {
        self.forget(|(owner, at, start, end)| {
            *owner == node && at == path && range.start <= *start && *end <= range.end
        });
    }

    /// Records that `node` renamed a file or directory. Its corruption moves along. That of a replaced file still
    /// counts, because a power cut can bring the file back.
    pub(super) fn renamed(&mut self, node: NodeId, from: &Path, to: &Path) {
        let entries = self.ranges.values().flatten();
        let moved: BTreeSet<_> =
            entries.filter(|(owner, at, ..)| *owner == node && at.starts_with(from)).cloned().collect();
        self.forget(|(owner, at, ..)| *owner == node && at.starts_with(from));
        for (_, at, start, end) in moved {
            let within = at.components().skip(from.components().count());
            let path: PathBuf = to.components().chain(within).collect();
            self.mark_corrupt(node, &path, &(start..end));
        }
    }

    /// Whether there is corruption that a write could repair.
    pub(super) fn has_corruption(&self) -> bool {
        !self.ranges.is_empty()
    }

    fn forget(&mut self, is_over: impl Fn(&(NodeId, PathBuf, u64, u64)) -> bool) {
        for entries in self.ranges.values_mut() {
            entries.retain(|entry| !is_over(entry));
        }
        self.ranges.retain(|_, entries| !entries.is_empty());
    }

    fn sets_of(&self, node: NodeId) -> impl Iterator<Item = &ReplicaSet> {
        self.budget.sets.iter().filter(move |set| set.replicas.contains_key(&node))
    }

    fn allows_in(&self, set: &ReplicaSet, node: NodeId, extent: &Extent) -> bool {
        let corrupt = self.ranges.get(extent).into_iter().flatten().map(|(node, ..)| node);
        let nodes = corrupt.chain(&self.wiped).chain([&node]);
        let zones: BTreeSet<u32> = nodes.filter_map(|node| set.replicas.get(node).copied()).collect();
        let all: BTreeSet<u32> = set.replicas.values().copied().collect();
        all.len() - zones.len() >= set.clean_copies_min
    }

    fn extents(&self, path: &Path, range: &Range<u64>) -> Vec<Extent> {
        match self.budget.extent {
            DamageExtent::Disk => vec![Extent::Disk],
            DamageExtent::File => vec![Extent::File(path.to_owned())],
            DamageExtent::Block { bytes } => {
                let bytes = bytes.max(1);
                let blocks = range.start / bytes..range.end.div_ceil(bytes);
                blocks.map(|block| Extent::Block(path.to_owned(), block)).collect()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{CorruptionMap, DamageExtent, FaultBudget, Refused};
    use crate::kernel::NodeId;

    fn nodes() -> [NodeId; 3] {
        [NodeId(0), NodeId(1), NodeId(2)]
    }

    #[test]
    fn two_of_three_copies_stay_clean() {
        let [a, b, c] = nodes();
        let mut corruption = CorruptionMap::new(
            FaultBudget::new(DamageExtent::Disk).replicas(&nodes(), 2),
            Refused::default(),
        );
        let (log, other) = (Path::new("log"), Path::new("other"));
        assert!(nodes().iter().all(|node| corruption.allows(*node, log, &(0..512))));
        corruption.mark_corrupt(b, log, &(0..512));
        assert!(corruption.allows(b, other, &(512..1024)), "its copy is corrupt anyway");
        assert!(!corruption.allows(a, other, &(0..512)) && !corruption.allows(c, log, &(4096..4608)));
        assert!(!corruption.allows_wipe(a) && corruption.allows_wipe(b));
        assert!(corruption.allows(NodeId(7), log, &(0..512)), "it is in no set");
        corruption.repaired(b, log, &(0..512));
        assert!(corruption.allows(a, log, &(0..512)));
        corruption.wiped(c);
        assert!(!corruption.allows(a, log, &(0..512)) && corruption.allows(c, log, &(0..512)));
    }

    /// The node writes each file under a temporary name first.
    #[test]
    fn corruption_moves_with_a_renamed_file() {
        let [a, b, _] = nodes();
        let mut corruption = CorruptionMap::new(
            FaultBudget::new(DamageExtent::Disk).replicas(&nodes(), 2),
            Refused::default(),
        );
        let (new, log) = (Path::new("new"), Path::new("log"));
        corruption.mark_corrupt(a, new, &(0..512));
        corruption.renamed(a, new, log);
        corruption.repaired(a, new, &(0..512));
        assert!(!corruption.allows(b, log, &(0..512)), "the corrupt file is now called log");
        corruption.renamed(a, new, log);
        assert!(!corruption.allows(b, log, &(0..512)), "a power cut can bring the replaced file back");
        corruption.repaired(a, log, &(0..512));
        assert!(corruption.allows(b, log, &(0..512)));
    }

    #[test]
    fn blocks_are_counted_separately() {
        let [a, b, _] = nodes();
        let extent = DamageExtent::Block { bytes: 4096 };
        let mut corruption =
            CorruptionMap::new(FaultBudget::new(extent).replicas(&nodes(), 2), Refused::default());
        corruption.mark_corrupt(a, Path::new("log"), &(512..1024));
        assert!(!corruption.allows(b, Path::new("log"), &(0..512)), "the same block");
        assert!(corruption.allows(b, Path::new("log"), &(4096..4608)), "the next block");
        assert!(!corruption.allows(b, Path::new("log"), &(3584..4608)), "both");
        assert!(corruption.allows(b, Path::new("other"), &(512..1024)));
        assert!(!corruption.allows_wipe(b));
    }

    #[test]
    fn a_zone_fails_as_one() {
        let zones: Vec<_> = (0..6).map(|node| (NodeId(node), node / 2)).collect();
        let mut corruption = CorruptionMap::new(
            FaultBudget::new(DamageExtent::File).replicas_in_zones(&zones, 2),
            Refused::default(),
        );
        let log = Path::new("log");
        corruption.mark_corrupt(NodeId(2), log, &(0..1));
        assert!(corruption.allows(NodeId(3), log, &(0..1)), "its zone is corrupt anyway");
        assert!(!corruption.allows(NodeId(0), log, &(0..1)) && !corruption.allows(NodeId(5), log, &(0..1)));
        assert!(corruption.allows(NodeId(5), Path::new("other"), &(0..1)));
    }
}
