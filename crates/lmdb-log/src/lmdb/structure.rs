//! Checks a whole data file: every page of every tree, and the list of free pages.
//!
//! The check accepts a file only if it is as LMDB writes it, because LMDB can crash on any other file. So it also reports
//! pages whose entries can still be read.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

use crate::lmdb::data_file::{DataFile, Table};
use crate::lmdb::error::{Lost, PageProblem, ReadError};
use crate::lmdb::format::{
    BIG_DATA, DUPLICATE_DATA, DUPLICATES, Node, PAGE_HEADER_BYTES, PageKind, SUB_TREE, TreeRecord,
    check_overflow, check_slots, u64_at,
};
use crate::lmdb::page_set::PageSet;
use crate::lmdb::read_at::ReadAt;
use crate::lmdb::tree::{Entry, KeyOrder, Window};

mod duplicates;
mod strict;

/// The result of checking a data file.
///
/// Values are not checked, because LMDB does not define their format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Structure {
    /// Corrupt pages, at most [`DAMAGES_MAX`].
    pub damages: Vec<DamagedPage>,
    /// Number of corrupt pages that are not in `damages`.
    pub more_damages: u64,
    /// The tables, sorted by name. Excludes the unnamed table, and tables whose record is corrupt.
    pub tables: Vec<(Vec<u8>, Table)>,
    /// Number of free pages.
    pub free_pages: u64,
    /// Number of pages that are neither in use nor free. Such pages waste space, but do no harm. 0 if any page is
    /// corrupt, because they cannot be counted then.
    pub leaked_pages: u64,
    /// The names of the tables whose keys, or whose duplicate values of one key, are not in ascending order.
    /// Such a table either uses a custom comparator, which LMDB does not record in the file, or is corrupt.
    /// All other invariants of the table are still checked.
    ///
    /// The readers require ascending keys in the unnamed table and in tables whose keys are numbers. In those
    /// tables, a wrong order is reported in `damages`, as [`PageProblem::Order`].
    pub unordered_tables: Vec<Vec<u8>>,
}

/// A corrupt page, and the entries that are lost with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedPage {
    /// The name of the table. `None` for a meta page, and for a page of the list of free pages or of the unnamed table.
    pub table: Option<String>,
    /// The number of the page.
    pub page: u64,
    /// The problem with the page.
    pub problem: PageProblem,
    /// The entries that cannot be read because of the corruption.
    pub lost: Lost,
}

impl DamagedPage {
    pub(crate) fn of_meta(page: u64, problem: PageProblem) -> Self {
        Self { table: None, page, problem, lost: Lost { first: None, last: None, is_events: false } }
    }
}

/// Checks all pages of `file`.
///
/// Memory: one bit per page of the file, and a short list of pages to check next.
///
/// # Errors
///
/// [`ReadError::Io`] if the device reports an error, and [`ReadError::Changed`] if a concurrent writer may
/// have reused pages. Corruption is not an error, but part of the result.
pub fn check<R: ReadAt + ?Sized>(file: &DataFile<R>) -> Result<Structure, ReadError> {
    check_with_logs(file, &|_| true)
}

/// Like [`check`]. A table whose keys are numbers needs their order only if `is_log` accepts its name.
pub(crate) fn check_with_logs<R: ReadAt + ?Sized>(
    file: &DataFile<R>,
    is_log: &dyn Fn(&[u8]) -> bool,
) -> Result<Structure, ReadError> {
    let meta = *file.meta();
    let mut check = Check {
        file,
        seen: PageSet::new(file.page_count()),
        window: Window::new(),
        report: Structure::default(),
        tables: Vec::new(),
        lists: Vec::new(),
        nodes: Vec::new(),
    };
    check.meta_page()?;
    check.tree(&Tree {
        table: None,
        record: meta.free,
        order: KeyOrder::Integer,
        kind: TreeKind::FreePages,
        is_unordered: None,
    })?;
    let order = KeyOrder::of(&meta.main);
    check.tree(&Tree {
        table: None,
        record: meta.main,
        order,
        kind: TreeKind::Tables,
        is_unordered: None,
    })?;
    for (name, table) in check.tables.clone() {
        let text = String::from_utf8_lossy(&name).into_owned();
        let order = KeyOrder::of(&table.record);
        let kind = match file.number_order(table) {
            Ok(Some(_)) => TreeKind::Events,
            Err(error @ (ReadError::Io { .. } | ReadError::Changed)) => return Err(error),
            _ => TreeKind::Values,
        };
        let needs_order = kind == TreeKind::Events && is_log(&name);
        let is_unordered = (!needs_order).then(Rc::default);
        let tree = Tree { table: Some(text), record: table.record, order, kind, is_unordered };
        check.tree(&tree)?;
        if tree.is_unordered.is_some_and(|is_unordered| is_unordered.get()) {
            check.report.unordered_tables.push(name);
        }
    }
    check.free_pages();
    Ok(check.report)
}

/// A tree to check.
#[derive(Clone)]
struct Tree {
    table: Option<String>,
    record: TreeRecord,
    order: KeyOrder,
    kind: TreeKind,
    /// Whether the table has a key or a value out of order. `None` if that is corruption.
    is_unordered: Option<Rc<Cell<bool>>>,
}

impl Tree {
    /// Fails if entry `at` is out of order, and the tree cannot have its own comparator.
    fn check_order(&self, is_in_order: bool, at: usize) -> Result<(), PageProblem> {
        if !is_in_order {
            self.is_unordered.as_ref().ok_or(PageProblem::Order { at })?.set(true);
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TreeKind {
    FreePages,
    Tables,
    /// Entries whose keys are numbers.
    Events,
    /// Other entries. Also those of a table without a readable key.
    Values,
    /// The values of one key, stored as keys.
    Duplicates,
}

/// A page to check, and the range of keys that its parents allow.
struct Task {
    page: u64,
    level: u16,
    low: Option<Key>,
    high: Option<Key>,
}

/// A key in a form whose bytes sort like the keys.
type Key = Vec<u8>;

struct Check<'f, R: ?Sized> {
    file: &'f DataFile<R>,
    seen: PageSet,
    window: Window,
    report: Structure,
    tables: Vec<(Vec<u8>, Table)>,
    /// The free pages of all lists.
    lists: Vec<u64>,
    /// The extents of the nodes of the current leaf. The field only saves an allocation for each leaf.
    nodes: Vec<Range<usize>>,
}

/// The totals of a tree.
#[derive(Default)]
struct TreeTotals {
    branch_pages: u64,
    leaf_pages: u64,
    overflow_pages: u64,
    entries: u64,
    is_whole: bool,
    /// The length of the first key.
    key_bytes: Option<usize>,
}

impl<R: ReadAt + ?Sized> Check<'_, R> {
    fn meta_page(&mut self) -> Result<(), ReadError> {
        let ((meta, page), mut header) = (self.file.pages().meta, [0; PAGE_HEADER_BYTES]);
        self.file.pages().read(page, &mut header)?;
        if let Err(problem) = strict::meta(&meta, page, &header) {
            self.report.damages.push(DamagedPage::of_meta(page, problem));
        }
        Ok(())
    }

    fn tree(&mut self, tree: &Tree) -> Result<(), ReadError> {
        let Some(root) = tree.record.root else { return Ok(()) };
        let mut found = TreeTotals { is_whole: true, ..TreeTotals::default() };
        let mut tasks = vec![Task { page: root, level: 1, low: None, high: None }];
        while let Some(task) = tasks.pop() {
            if let Err(problem) = self.page(tree, &task, &mut tasks, &mut found)? {
                self.report_corruption(tree, task.page, problem, &task);
                found.is_whole = false;
            }
        }
        let record = &tree.record;
        let counts = [found.branch_pages, found.leaf_pages, found.overflow_pages];
        let problem = if !record.has_exact_counts() {
            None
        } else if found.entries != record.entries {
            Some(PageProblem::Entries { found: found.entries, expected: record.entries })
        } else if counts != [record.branch_pages, record.leaf_pages, record.overflow_pages] {
            Some(PageProblem::Counts)
        } else {
            None
        };
        // If pages are corrupt, the totals cannot match.
        if let (Some(problem), true) = (problem, found.is_whole) {
            self.report_corruption(
                tree,
                root,
                problem,
                &Task { page: root, level: 1, low: None, high: None },
            );
        }
        Ok(())
    }

    /// Checks one page, and adds its children to `tasks`, the last one first.
    fn page(
        &mut self,
        tree: &Tree,
        task: &Task,
        tasks: &mut Vec<Task>,
        found: &mut TreeTotals,
    ) -> Result<Result<(), PageProblem>, ReadError> {
        if let Err(problem) = self.mark(task.page, 1) {
            return Ok(Err(problem));
        }
        let offset = self.window.load(self.file.pages(), task.page)?;
        let page = self.window.bytes()[offset..offset + self.file.page_bytes()].to_vec();
        if task.level < tree.record.depth {
            found.branch_pages += 1;
            return Ok(branch(tree, task, &page, tasks, found));
        }
        found.leaf_pages += 1;
        if duplicates::is_packed(tree, &page) {
            return Ok(duplicates::packed_leaf(tree, task, &page).map(|count| found.entries += count));
        }
        let count = match check_slots(&page, PageKind::Leaf, task.page) {
            Ok(count) => count,
            Err(problem) => return Ok(Err(problem)),
        };
        let (mut previous, mut nodes) = (None, std::mem::take(&mut self.nodes));
        nodes.clear();
        for at in 0..count {
            let node = leaf_node(tree, task, &page, at, &mut previous);
            let node = match node.and_then(|node| found.check_key_bytes(tree, &node, at).map(|()| node)) {
                Ok(node) => node,
                Err(problem) => return Ok(Err(problem)),
            };
            found.entries += 1;
            nodes.push(node.extent());
            let entry = self.entry(tree, task.page, &page, &node, found)?;
            if let Err(problem) = entry.and_then(|()| strict::node_flags(tree, &node, at)) {
                let key = tree.order.sortable(&page[node.key()]);
                let alone = Task { page: task.page, level: task.level, high: key.clone(), low: key };
                self.report_key_corruption(tree, problem, &alone);
                found.is_whole = false;
            }
        }
        let layout = strict::layout(&page, &mut nodes, page.len());
        self.nodes = nodes;
        Ok(strict::page_flags(&page).and(layout))
    }

    /// Checks the value of an entry, if it refers to pages or to a table.
    fn entry(
        &mut self,
        tree: &Tree,
        page: u64,
        bytes: &[u8],
        node: &Node,
        found: &mut TreeTotals,
    ) -> Result<Result<(), PageProblem>, ReadError> {
        let inline = &bytes[node.inline()];
        if node.flags & DUPLICATE_DATA != 0 && tree.record.flags & DUPLICATES != 0 {
            return self.duplicates(tree, node.flags, inline, found);
        }
        if node.flags & BIG_DATA != 0 {
            match self.overflow(u64_at(inline, 0), node.value_bytes)? {
                Ok(count) => found.overflow_pages += count,
                Err(problem) => return Ok(Err(problem)),
            }
        }
        let value = (node.flags & BIG_DATA == 0).then_some(inline);
        match (tree.kind, value) {
            (TreeKind::Tables, Some(value)) if node.flags & SUB_TREE != 0 => {
                let key = &bytes[node.key()];
                match self.file.table_of(&Entry { page, flags: node.flags, key, value }) {
                    Ok(table) => {
                        self.tables.push((key.to_vec(), table));
                        self.report.tables.push((key.to_vec(), table));
                    }
                    Err(_) => return Ok(Err(PageProblem::Record)),
                }
            }
            (TreeKind::FreePages, Some(value)) => return Ok(self.free_list(&bytes[node.key()], value)),
            (TreeKind::FreePages, None) => {
                let len = usize::try_from(node.value_bytes).expect("the free list must fit into memory")
                    + PAGE_HEADER_BYTES;
                let mut value = vec![0; len];
                self.file.pages().read(u64_at(inline, 0), &mut value)?;
                return Ok(self.free_list(&bytes[node.key()], &value[PAGE_HEADER_BYTES..]));
            }
            _ => {}
        }
        Ok(Ok(()))
    }

    /// Checks the pages of a value that begins on page `number`, and returns how many it has.
    fn overflow(&mut self, number: u64, value_bytes: u32) -> Result<Result<u64, PageProblem>, ReadError> {
        let needed =
            (PAGE_HEADER_BYTES as u64 + u64::from(value_bytes)).div_ceil(self.file.page_bytes() as u64);
        if let Err(problem) = self.mark(number, needed) {
            return Ok(Err(problem));
        }
        let mut header = [0; PAGE_HEADER_BYTES];
        self.file.pages().read(number, &mut header)?;
        Ok(check_overflow(&header, number, value_bytes, needed).and_then(|count| {
            let spare = self.mark(number + needed, count - needed);
            spare.and(strict::page_flags(&header)).map(|()| count)
        }))
    }

    fn free_list(&mut self, key: &[u8], list: &[u8]) -> Result<(), PageProblem> {
        self.lists.extend(crate::lmdb::free_list::pages(list));
        strict::free_list(key, list, self.file.meta())
    }

    /// Checks that free pages are in no tree, and that each is listed once.
    fn free_pages(&mut self) {
        let free = Tree {
            table: None,
            record: self.file.meta().free,
            order: KeyOrder::Integer,
            kind: TreeKind::FreePages,
            is_unordered: None,
        };
        let last_page = self.file.meta().last_page;
        let mut missing = BTreeSet::new();
        for page in std::mem::take(&mut self.lists) {
            self.report.free_pages += 1;
            // Free pages after the end of the file were never written.
            let is_missing = (self.file.page_count()..=last_page).contains(&page);
            let is_new = if is_missing { missing.insert(page) } else { self.mark(page, 1).is_ok() };
            if !is_new {
                let task = Task { page, level: 1, low: None, high: None };
                self.report_corruption(&free, page, PageProblem::Free, &task);
            }
        }
        let is_whole = self.report.damages.is_empty();
        // The two meta pages are in no tree.
        let unseen = self.file.page_count().saturating_sub(2 + self.seen.len());
        self.report.leaked_pages = if is_whole { unseen } else { 0 };
    }

    /// Marks pages as in use. Fails if one already is.
    fn mark(&mut self, page: u64, count: u64) -> Result<(), PageProblem> {
        let end = page.checked_add(count).filter(|end| page >= 2 && *end <= self.file.page_count());
        let end = end.ok_or(PageProblem::Outside)?;
        let mut is_new = true;
        for page in page..end {
            is_new &= self.seen.insert(page);
        }
        if is_new { Ok(()) } else { Err(PageProblem::Shared) }
    }

    fn report_corruption(&mut self, tree: &Tree, page: u64, problem: PageProblem, task: &Task) {
        let first = task.low.as_ref().and_then(number);
        let last = task.high.as_ref().and_then(number).and_then(|high| high.checked_sub(1));
        self.add(tree, page, problem, Lost { first, last, is_events: true });
    }

    /// Reports corruption that affects only one key, that of `task`.
    fn report_key_corruption(&mut self, tree: &Tree, problem: PageProblem, task: &Task) {
        let lost = task.low.as_ref().and_then(number);
        self.add(tree, task.page, problem, Lost { first: lost, last: lost, is_events: true });
    }

    fn add(&mut self, tree: &Tree, page: u64, problem: PageProblem, lost: Lost) {
        if self.report.damages.len() == DAMAGES_MAX {
            self.report.more_damages += 1;
            return;
        }
        let unnumbered = Lost { first: None, last: None, is_events: false };
        let lost = if tree.kind == TreeKind::Events { lost } else { unnumbered };
        self.report.damages.push(DamagedPage { table: tree.table.clone(), page, problem, lost });
    }
}

impl TreeTotals {
    /// LMDB compares two integer keys by the length of only one of them, so all must have the same length.
    #[inline]
    fn check_key_bytes(&mut self, tree: &Tree, node: &Node, at: usize) -> Result<(), PageProblem> {
        let bytes = node.key().len();
        let is_valid = tree.order != KeyOrder::Integer || *self.key_bytes.get_or_insert(bytes) == bytes;
        if is_valid { Ok(()) } else { Err(PageProblem::Node { at }) }
    }
}

/// The number of an event. Keys of all forms of numbers sort like big-endian ones.
fn number(key: &Key) -> Option<u64> {
    KeyOrder::BigEndian.number(key)
}

/// Checks a branch, and adds its children to `tasks`.
fn branch(
    tree: &Tree,
    task: &Task,
    page: &[u8],
    tasks: &mut Vec<Task>,
    found: &mut TreeTotals,
) -> Result<(), PageProblem> {
    let count = check_slots(page, PageKind::Branch, task.page)?;
    let (mut children, mut nodes) = (Vec::with_capacity(count), Vec::with_capacity(count));
    for at in 0..count {
        let node = Node::decode(page, at, PageKind::Branch)?;
        // The first key of a branch means the lower bound that its parent sets.
        let low = if at == 0 {
            task.low.clone()
        } else {
            let key = tree.order.sortable(&page[node.key()]).ok_or(PageProblem::Node { at })?;
            found.check_key_bytes(tree, &node, at)?;
            Some(key)
        };
        let is_within = low.is_none()
            || task.low <= low && task.high.as_ref().is_none_or(|high| low.as_ref() < Some(high));
        let ascends = children.last().is_none_or(|(_, previous)| at == 1 || previous < &low);
        tree.check_order(is_within && ascends, at)?;
        children.push((node.child, low));
        nodes.push(node.extent());
    }
    let mut high = task.high.clone();
    for (child, low) in children.into_iter().rev() {
        tasks.push(Task { page: child, level: task.level + 1, low: low.clone(), high });
        high = low;
    }
    // LMDB aborts the process at a branch with one child.
    if count < 2 {
        return Err(PageProblem::Bounds);
    }
    strict::page_flags(page).and(strict::layout(page, &mut nodes, page.len()))
}

fn leaf_node(
    tree: &Tree,
    task: &Task,
    page: &[u8],
    at: usize,
    previous: &mut Option<Key>,
) -> Result<Node, PageProblem> {
    let node = Node::decode(page, at, PageKind::Leaf)?;
    let key = tree.order.sortable(&page[node.key()]).ok_or(PageProblem::Node { at })?;
    let is_within =
        task.low.as_ref().is_none_or(|low| *low <= key) && task.high.as_ref().is_none_or(|high| key < *high);
    let ascends = previous.as_ref().is_none_or(|previous| *previous < key);
    tree.check_order(is_within && ascends, at)?;
    *previous = Some(key);
    Ok(node)
}

/// Maximum length of [`Structure::damages`]. Further corrupt pages are only counted.
pub const DAMAGES_MAX: usize = 1000;
