//! The rules that a reader can ignore, but that LMDB relies on when it writes. LMDB checks none of them.
//!
//! Source: `mdb_page_flush`, `mdb_node_add`, `mdb_node_del`, `mdb_freelist_save` and `mdb_env_write_meta` in `mdb.c`.

use std::ops::Range;

use super::{Tree, TreeKind};
use crate::lmdb::error::PageProblem;
use crate::lmdb::format::{
    BIG_DATA, DUPLICATE_DATA, DUPLICATES, INTEGER_KEYS, KNOWN_TABLE_FLAGS, MEMORY_FLAGS, Meta, Node,
    PAGE_HEADER_BYTES, PageHeader, SUB_TREE, u64_at,
};
use crate::lmdb::free_list;

/// Checks the meta page with this `number`, whose first bytes are `header`.
pub(super) fn meta(meta: &Meta, number: u64, header: &[u8]) -> Result<(), PageProblem> {
    page_flags(header)?;
    // LMDB finds the current meta page by the parity of the transaction, and counts transactions up from it.
    if meta.transaction % 2 != number || meta.transaction >= 1 << 63 {
        return Err(PageProblem::Transaction { found: meta.transaction });
    }
    if meta.free.flags & !ENVIRONMENT_FLAGS != INTEGER_KEYS {
        return Err(PageProblem::TableFlags { flags: meta.free.flags });
    }
    if meta.main.flags & !KNOWN_TABLE_FLAGS != 0 {
        return Err(PageProblem::TableFlags { flags: meta.main.flags });
    }
    Ok(())
}

/// LMDB takes a page with one of the writer's flags for its own copy, and changes it in the read-only map.
pub(super) fn page_flags(page: &[u8]) -> Result<(), PageProblem> {
    let flags = PageHeader::decode(page).flags;
    if flags & MEMORY_FLAGS == 0 { Ok(()) } else { Err(PageProblem::Kind { flags }) }
}

/// Checks that the `nodes` fill the page from its upper bound to its end, without a gap or an overlap. LMDB adds a node
/// below that bound, and moves the others when it removes one. A split assumes that two nodes fit into a page.
pub(super) fn layout(page: &[u8], nodes: &mut [Range<usize>], page_bytes: usize) -> Result<(), PageProblem> {
    if let Some(at) = nodes.iter().position(|node| 2 * node.len() > page_bytes - PAGE_HEADER_BYTES) {
        return Err(PageProblem::Node { at });
    }
    nodes.sort_unstable_by_key(|node| node.start);
    let upper = usize::from(PageHeader::decode(page).upper);
    let end = nodes.iter().try_fold(upper, |start, node| (node.start == start).then_some(node.end));
    if end == Some(page.len()) { Ok(()) } else { Err(PageProblem::Bounds) }
}

/// Checks that the flags of leaf entry `at` are among those that LMDB sets in such a tree.
pub(super) fn node_flags(tree: &Tree, node: &Node, at: usize) -> Result<(), PageProblem> {
    let is_valid = match tree.kind {
        TreeKind::Duplicates => node.flags == 0 && node.value_bytes == 0,
        _ if tree.record.flags & DUPLICATES != 0 => {
            [0, DUPLICATE_DATA, DUPLICATE_DATA | SUB_TREE].contains(&node.flags)
        }
        TreeKind::Tables => [0, BIG_DATA, SUB_TREE].contains(&node.flags),
        TreeKind::FreePages | TreeKind::Events | TreeKind::Values => [0, BIG_DATA].contains(&node.flags),
    };
    if is_valid { Ok(()) } else { Err(PageProblem::EntryFlags { at, flags: node.flags }) }
}

/// Checks a list of free pages, whose `key` is the transaction that freed them. LMDB copies as many pages as the count
/// says, and finds consecutive pages by their positions in the list.
pub(super) fn free_list(key: &[u8], list: &[u8], meta: &Meta) -> Result<(), PageProblem> {
    let transaction = key.try_into().map_or(0, u64::from_le_bytes);
    let has_room =
        list.len() >= 8 && list.len().is_multiple_of(8) && u64_at(list, 0) < (list.len() / 8) as u64;
    let descends = free_list::pages(list).is_sorted_by(|page, next| page > next);
    let is_valid = (1..=meta.transaction).contains(&transaction) && has_room && descends;
    if is_valid { Ok(()) } else { Err(PageProblem::FreeList) }
}

/// The flags of the environment that LMDB stores among those of the free tree: `MDB_FIXEDMAP` and `MDB_NOSUBDIR`.
const ENVIRONMENT_FLAGS: u16 = 0x4001;
