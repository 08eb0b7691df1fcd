//! The links between all pairs of nodes.

use std::ops::{Index, IndexMut};

use crate::kernel::NodeId;
use crate::net::link::{Link, LinkId};
use crate::random::sparse::Sparse;

/// The links of all pairs of nodes. Their number is the square of the number of nodes, so a link is created on its
/// first change.
pub(crate) struct Links {
    made: Sparse<Link>,
    /// Returned for every link that was never changed. Its fields `id`, `from` and `to` are not those of that link.
    untouched: Link,
    /// Latency factor of each node, in thousandths.
    slowness: Vec<u64>,
}

impl Links {
    /// Creates the links of a network without nodes.
    pub(crate) const fn new() -> Self {
        Self { made: Sparse::new(), untouched: Link::new(NodeId(0), NodeId(0)), slowness: Vec::new() }
    }

    /// Adds the next node.
    pub(crate) fn add_node(&mut self) {
        self.slowness.push(1000);
    }

    /// Scales the latency of messages from and to `node` to `permille` thousandths. Between two nodes, the larger of
    /// their two factors applies.
    pub(crate) fn set_slowness(&mut self, node: NodeId, permille: u64) {
        self.slowness[node.0 as usize] = permille.max(1);
        for link in self.made.iter_mut() {
            link.set_factor(&self.slowness);
        }
    }

    /// All links that were changed, and possibly others, ordered by number.
    pub(crate) fn touched(&mut self) -> Vec<LinkId> {
        let mut ids: Vec<LinkId> = self.made.iter_mut().map(|link| link.id).collect();
        ids.sort_unstable();
        ids
    }
}

impl Index<LinkId> for Links {
    type Output = Link;

    #[inline]
    fn index(&self, id: LinkId) -> &Link {
        self.made.get(id.0).unwrap_or(&self.untouched)
    }
}

impl IndexMut<LinkId> for Links {
    #[inline]
    fn index_mut(&mut self, id: LinkId) -> &mut Link {
        let slowness = &self.slowness;
        self.made.get_or_make(id.0, |number| {
            let (from, to) = LinkId(number).nodes();
            let mut link = Link::new(from, to);
            link.set_factor(slowness);
            link
        })
    }
}
