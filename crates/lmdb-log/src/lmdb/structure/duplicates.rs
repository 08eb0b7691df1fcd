//! Checks tables in which a key has several values, for example indexes. The values are the keys of a page or tree of
//! their own.

use std::iter;

use super::{Check, Key, Task, Tree, TreeKind, TreeTotals, leaf_node, strict};
use crate::lmdb::error::{PageProblem, ReadError};
use crate::lmdb::format::{
    DUPLICATES, INNER_PAGE, INTEGER_DUPLICATES, PACKED, PAGE_HEADER_BYTES, PageHeader, PageKind,
    REVERSE_DUPLICATES, SUB_TREE, TREE_RECORD_BYTES, TreeRecord, check_header, check_slots,
};
use crate::lmdb::read_at::ReadAt;
use crate::lmdb::tree::KeyOrder;

impl<R: ReadAt + ?Sized> Check<'_, R> {
    /// Checks the values of one key. The node contains them as a page or as the record of a tree.
    ///
    /// The table's record counts each value as an entry.
    pub(super) fn duplicates(
        &mut self,
        tree: &Tree,
        flags: u16,
        inline: &[u8],
        found: &mut TreeTotals,
    ) -> Result<Result<(), PageProblem>, ReadError> {
        let order = match tree.record.flags {
            flags if flags & INTEGER_DUPLICATES != 0 => KeyOrder::Integer,
            flags if flags & REVERSE_DUPLICATES != 0 => KeyOrder::Reverse,
            _ => KeyOrder::Bytes,
        };
        let record = if flags & SUB_TREE == 0 {
            TreeRecord { entries: 0, ..tree.record }
        } else {
            if inline.len() != TREE_RECORD_BYTES {
                return Ok(Err(PageProblem::Record));
            }
            TreeRecord::decode(inline)
        };
        let values = Tree { record, order, kind: TreeKind::Duplicates, ..tree.clone() };
        let count = if flags & SUB_TREE == 0 {
            match inner_page(&values, inline, self.file.page_bytes()) {
                Ok(count) => count,
                Err(problem) => return Ok(Err(problem)),
            }
        } else {
            if let Err(problem) = record.check(self.file.meta().last_page) {
                return Ok(Err(problem));
            }
            // A value has no values of its own. Such trees could be nested until the stack overflows.
            if record.flags & DUPLICATES != 0 {
                return Ok(Err(PageProblem::Record));
            }
            self.tree(&values)?;
            record.entries
        };
        // The node itself is already counted.
        found.entries += count.saturating_sub(1);
        Ok(Ok(()))
    }
}

/// Whether a leaf has fixed-size values without entry headers.
pub(super) fn is_packed(tree: &Tree, page: &[u8]) -> bool {
    tree.kind == TreeKind::Duplicates && PageHeader::decode(page).flags & PACKED != 0
}

/// Checks a leaf of fixed-size values, and returns their number.
pub(super) fn packed_leaf(tree: &Tree, task: &Task, page: &[u8]) -> Result<u64, PageProblem> {
    let mut plain = page[..PAGE_HEADER_BYTES].to_vec();
    plain[10] &= !PACKED.to_le_bytes()[0];
    check_header(&plain, PageKind::Leaf, task.page)?;
    strict::page_flags(page)?;
    let count = packed(tree, page)?;
    let is_within = |key: &Key| {
        task.low.as_ref().is_none_or(|low| low <= key) && task.high.as_ref().is_none_or(|high| key < high)
    };
    let ends = [0, count.saturating_sub(1)];
    let key = |at: usize| tree.order.sortable(value(page, at)).ok_or(PageProblem::Node { at });
    for at in ends {
        tree.check_order(count == 0 || is_within(&key(at)?), at)?;
    }
    Ok(count as u64)
}

/// Checks a page inside a node, and returns the number of its values.
fn inner_page(tree: &Tree, page: &[u8], page_bytes: usize) -> Result<u64, PageProblem> {
    if page.len() < PAGE_HEADER_BYTES {
        return Err(PageProblem::Bounds);
    }
    let header = PageHeader::decode(page);
    if header.flags & INNER_PAGE == 0 {
        return Err(PageProblem::Kind { flags: header.flags });
    }
    if header.flags & PACKED != 0 {
        return packed(tree, page).map(|count| count as u64);
    }
    // Its number is that of the page where it was created, and has no meaning.
    let mut leaf = page.to_vec();
    leaf[10] &= !INNER_PAGE.to_le_bytes()[0];
    let count = check_slots(&leaf, PageKind::Leaf, header.number)?;
    let (task, mut previous) = (Task { page: header.number, level: 1, low: None, high: None }, None);
    let mut nodes = Vec::with_capacity(count);
    for at in 0..count {
        let node = leaf_node(tree, &task, &leaf, at, &mut previous)?;
        strict::node_flags(tree, &node, at)?;
        nodes.push(node.extent());
    }
    strict::layout(&leaf, &mut nodes, page_bytes)?;
    Ok(count as u64)
}

/// Checks the bounds and the order of fixed-size values.
fn packed(tree: &Tree, page: &[u8]) -> Result<usize, PageProblem> {
    let lower = usize::from(PageHeader::decode(page).lower);
    let count = lower.checked_sub(PAGE_HEADER_BYTES).ok_or(PageProblem::Bounds)? / 2;
    let value_bytes = value_bytes(page);
    if value_bytes == 0 || PAGE_HEADER_BYTES + count * value_bytes > page.len() {
        return Err(PageProblem::Bounds);
    }
    let mut previous = None;
    for (at, value) in iter::zip(0..count, page[PAGE_HEADER_BYTES..].chunks_exact(value_bytes)) {
        let key = tree.order.sortable(value).ok_or(PageProblem::Node { at })?;
        tree.check_order(previous.as_ref().is_none_or(|previous| *previous < key), at)?;
        previous = Some(key);
    }
    Ok(count)
}

fn value(page: &[u8], at: usize) -> &[u8] {
    let value_bytes = value_bytes(page);
    &page[PAGE_HEADER_BYTES + at * value_bytes..][..value_bytes]
}

/// The length of fixed-size values, which is in the padding of the page header.
fn value_bytes(page: &[u8]) -> usize {
    usize::from(u16::from_le_bytes([page[8], page[9]]))
}
