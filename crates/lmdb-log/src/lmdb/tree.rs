//! Reads a tree of pages in the order of its keys.
//!
//! Every walk ends, even on corrupt pages: it goes no deeper than the tree's record says, which is at most 32, and keys
//! must ascend, so no leaf is read twice.

use std::ops::Range;

use crate::lmdb::error::{Lost, PageProblem, ReadError};
use crate::lmdb::format::{
    BIG_DATA, Node, PAGE_HEADER_BYTES, PageKind, TreeRecord, check_overflow, check_slots, u64_at,
};
use crate::lmdb::pages::Pages;
use crate::lmdb::read_at::ReadAt;

mod events;
mod key;
mod window;

pub use events::{Event, Events};
pub(crate) use key::{KeyOrder, is_big_endian_number};
pub(crate) use window::Window;

/// A position in a tree. It does not change after an error.
#[derive(Debug)]
pub(crate) struct Cursor<R: ?Sized> {
    order: KeyOrder,
    tree: TreeRecord,
    state: State,
    /// The path from the root to the page above the leaf.
    branches: Vec<Branch>,
    leaf: Leaf,
    /// The entry that was returned last.
    current: Node,
    /// The pages around the leaf.
    window: Window,
    /// The pages around the last overflow value that was not in `window`.
    values: Window,
    /// The first page of the current value and their number, if it is on overflow pages.
    overflow: (u64, u64),
    previous: PreviousKey,
    /// Number of entries since the start of the tree. `None` if the walk began elsewhere.
    count: Option<u64>,
    pages: Pages<R>,
}

/// An entry of a leaf. It is valid until the cursor moves.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry<'c> {
    /// The leaf.
    pub(crate) page: u64,
    pub(crate) flags: u16,
    pub(crate) key: &'c [u8],
    pub(crate) value: &'c [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Before the first entry whose key is at least this number.
    Before(u64),
    In,
    End,
}

/// A branch page on the path to the leaf. It is a copy, because the window moves.
#[derive(Debug)]
struct Branch {
    page: u64,
    bytes: Vec<u8>,
    count: usize,
    at: usize,
}

#[derive(Clone, Copy, Debug, Default)]
struct Leaf {
    page: u64,
    /// The offset of the leaf in the window.
    offset: usize,
    count: usize,
    at: usize,
}

/// The previous key, to check that keys ascend.
#[derive(Debug)]
enum PreviousKey {
    None,
    Integer(u64),
    Bytes(Vec<u8>),
}

impl<R: ReadAt + ?Sized> Cursor<R> {
    /// A cursor before the first entry of `tree`.
    pub(crate) fn new(pages: Pages<R>, tree: TreeRecord, order: KeyOrder) -> Self {
        Self {
            order,
            tree,
            state: State::Before(0),
            branches: Vec::new(),
            leaf: Leaf::default(),
            current: Node::default(),
            window: Window::new(),
            values: Window::new(),
            overflow: (0, 0),
            previous: PreviousKey::None,
            count: Some(0),
            pages,
        }
    }

    /// Moves to the first entry with a key of at least `number`, in a tree with numeric keys.
    pub(crate) fn seek(&mut self, number: u64) {
        self.state = State::Before(number);
        self.previous = PreviousKey::None;
        self.count = (number == 0).then_some(0);
    }

    /// The last key of a tree with numeric keys. The cursor is after it when this returns.
    pub(crate) fn last_number(&mut self) -> Result<Option<u64>, ReadError> {
        self.seek(u64::MAX);
        if !self.first_leaf(u64::MAX)? {
            return Ok(None);
        }
        self.state = State::In;
        self.leaf.at = self.leaf.count - 1;
        Ok(if self.advance()? { self.number() } else { None })
    }

    /// Returns the next entry, or `None` at the end.
    pub(crate) fn next_entry(&mut self) -> Result<Option<Entry<'_>>, ReadError> {
        Ok(if self.advance()? { Some(self.entry()) } else { None })
    }

    /// Moves to the next entry, which [`Self::entry`] then returns. Returns `false` at the end.
    #[inline]
    pub(crate) fn advance(&mut self) -> Result<bool, ReadError> {
        if (self.state != State::In || self.leaf.at == self.leaf.count) && !self.next_leaf()? {
            return Ok(false);
        }
        let Leaf { page: number, offset, at, .. } = self.leaf;
        let page = &self.window.bytes()[offset..offset + self.pages.page_bytes];
        let ascending = Node::decode(page, at, PageKind::Leaf).and_then(|node| {
            self.previous.ascend(self.order, &page[node.key()], at)?;
            Ok(node)
        });
        let node = ascending.map_err(|problem| self.corrupt(number, problem))?;
        if u64::from(node.value_bytes) > self.pages.limits.value_bytes_max && node.flags & BIG_DATA == 0 {
            return Err(self.too_long(node.value_bytes));
        }
        if node.flags & BIG_DATA != 0 {
            let (key, value_page) = (self.order.number(&page[node.key()]), u64_at(page, node.inline().start));
            self.read_overflow(node.value_bytes, value_page).map_err(|error| lost_alone(error, key))?;
        }
        self.previous.set(self.order, &self.window.bytes()[offset..][node.key()]);
        self.current = node;
        self.leaf.at += 1;
        self.count = self.count.map(|count| count + 1);
        Ok(true)
    }

    /// The number of the current entry, in a tree with numeric keys.
    #[inline]
    pub(crate) fn number(&self) -> Option<u64> {
        match self.previous {
            PreviousKey::Integer(number) => Some(number),
            _ => None,
        }
    }

    /// The number of the next entry on the leaf, if the leaf is still in memory.
    pub(crate) fn next_number(&self) -> Option<u64> {
        let Leaf { offset, count, at, .. } = self.leaf;
        let page = self.window.bytes().get(offset..offset + self.pages.page_bytes)?;
        if self.state != State::In || at >= count {
            return None;
        }
        self.order.number(&page[Node::decode(page, at, PageKind::Leaf).ok()?.key()])
    }

    /// The flags and the key of the first entry, or `None` if the tree is empty. Does not read the value.
    pub(crate) fn first_key(&mut self) -> Result<Option<(u16, &[u8])>, ReadError> {
        self.seek(0);
        if !self.next_leaf()? {
            return Ok(None);
        }
        let Leaf { page: number, offset, at, .. } = self.leaf;
        let page = &self.window.bytes()[offset..offset + self.pages.page_bytes];
        let node = Node::decode(page, at, PageKind::Leaf).map_err(|problem| self.corrupt(number, problem))?;
        Ok(Some((node.flags, &page[node.key()])))
    }

    /// The first key after the current leaf, even if that leaf is corrupt. `None` if the leaf is the last one.
    pub(crate) fn key_after_leaf(&self) -> Option<&[u8]> {
        let branch = self.branches.iter().rev().find(|branch| branch.at + 1 < branch.count)?;
        let node = Node::decode(&branch.bytes, branch.at + 1, PageKind::Branch).ok()?;
        Some(&branch.bytes[node.key()])
    }

    /// The current entry.
    #[inline]
    pub(crate) fn entry(&self) -> Entry<'_> {
        let page = &self.window.bytes()[self.leaf.offset..];
        let node = &self.current;
        let is_overflow = node.flags & BIG_DATA != 0;
        let value = if is_overflow {
            &self.overflow_pages()[PAGE_HEADER_BYTES..][..node.value_bytes as usize]
        } else {
            &page[node.inline()]
        };
        Entry { page: self.leaf.page, flags: node.flags, key: &page[node.key()], value }
    }

    /// Moves to the next leaf with an entry. Returns `false` at the end.
    fn next_leaf(&mut self) -> Result<bool, ReadError> {
        loop {
            let has_leaf = match self.state {
                State::Before(number) => self.first_leaf(number)?,
                State::In => self.following_leaf()?,
                State::End => return Ok(false),
            };
            if !has_leaf {
                self.check_count()?;
                self.state = State::End;
                return Ok(false);
            }
            self.state = State::In;
            if self.leaf.at < self.leaf.count {
                return Ok(true);
            }
        }
    }

    /// Moves to the leaf that has `number` or would have it, and to its index there.
    fn first_leaf(&mut self, number: u64) -> Result<bool, ReadError> {
        self.branches.clear();
        let Some(root) = self.tree.root else { return Ok(false) };
        self.descend(root, number)?;
        if number > 0 {
            let page = &self.window.bytes()[self.leaf.offset..self.leaf.offset + self.pages.page_bytes];
            let index = lower_bound(self.order, page, 0..self.leaf.count, number);
            self.leaf.at = index.map_err(|problem| self.corrupt(self.leaf.page, problem))?;
        }
        Ok(true)
    }

    /// Moves to the next leaf.
    fn following_leaf(&mut self) -> Result<bool, ReadError> {
        // Change the path only after the next leaf was found, so that a failed step can be repeated.
        let depth = self.branches.iter().rposition(|branch| branch.at + 1 < branch.count);
        let Some(depth) = depth else { return Ok(false) };
        self.branches.truncate(depth + 1);
        let branch = &mut self.branches[depth];
        branch.at += 1;
        let outcome = self.child().and_then(|child| self.descend(child, 0));
        if outcome.is_err() {
            // The previous leaf is used up, so the next call comes here again.
            self.branches.truncate(depth + 1);
            self.branches[depth].at -= 1;
        }
        outcome.map(|()| true)
    }

    /// Moves from page `number` down to the leaf that has `key` or would have it.
    fn descend(&mut self, mut number: u64, key: u64) -> Result<(), ReadError> {
        while self.branches.len() + 1 < usize::from(self.tree.depth) {
            let mut bytes = vec![0; self.pages.page_bytes];
            self.check_number(number)?;
            self.pages.read(number, &mut bytes)?;
            let checked = check_slots(&bytes, PageKind::Branch, number).and_then(|count| {
                // The first key of a branch is not stored. It is less than the second.
                let at = if key == 0 { 1 } else { upper_bound(self.order, &bytes, 1..count, key)? };
                Ok((count, at - 1))
            });
            let (count, at) = checked.map_err(|problem| self.corrupt(number, problem))?;
            self.branches.push(Branch { page: number, bytes, count, at });
            number = self.child()?;
        }
        self.check_number(number)?;
        let offset = self.window.load(&self.pages, number)?;
        let page = &self.window.bytes()[offset..offset + self.pages.page_bytes];
        let count =
            check_slots(page, PageKind::Leaf, number).map_err(|problem| self.corrupt(number, problem))?;
        self.leaf = Leaf { page: number, offset, count, at: 0 };
        Ok(())
    }

    /// The current child of the deepest branch.
    fn child(&self) -> Result<u64, ReadError> {
        let branch = self.branches.last().expect("a page must have a parent in a tree with several levels");
        let node = Node::decode(&branch.bytes, branch.at, PageKind::Branch);
        node.map(|node| node.child).map_err(|problem| self.corrupt(branch.page, problem))
    }

    /// Reads a value of `value_bytes` bytes that starts on page `number`.
    fn read_overflow(&mut self, value_bytes: u32, number: u64) -> Result<(), ReadError> {
        self.check_number(number)?;
        let value_bytes_needed = PAGE_HEADER_BYTES + value_bytes as usize;
        let page_count = value_bytes_needed.div_ceil(self.pages.page_bytes) as u64;
        // Check the length against that of the file before memory is allocated.
        if page_count > self.pages.count - number {
            return Err(self.corrupt(self.leaf.page, PageProblem::Outside));
        }
        if u64::from(value_bytes) > self.pages.limits.value_bytes_max {
            return Err(self.too_long(value_bytes));
        }
        if self.window.get(&self.pages, number, page_count).is_none() {
            self.values.load_value(&self.pages, number, page_count)?;
        }
        self.overflow = (number, page_count);
        check_overflow(self.overflow_pages(), number, value_bytes, page_count)
            .map_err(|problem| self.corrupt(number, problem))?;
        Ok(())
    }

    fn overflow_pages(&self) -> &[u8] {
        let (first, count) = self.overflow;
        let pages =
            [&self.window, &self.values].into_iter().find_map(|window| window.get(&self.pages, first, count));
        pages.expect("the current value must be in memory")
    }

    fn check_number(&self, number: u64) -> Result<(), ReadError> {
        if (2..self.pages.count).contains(&number) {
            return Ok(());
        }
        let parent = self.branches.last().map_or(number, |branch| branch.page);
        Err(self.corrupt(parent, PageProblem::Outside))
    }

    /// After a complete walk, checks the number of entries against the tree's record.
    fn check_count(&self) -> Result<(), ReadError> {
        match self.count {
            Some(found) if found != self.tree.entries && self.tree.has_exact_counts() => {
                let problem = PageProblem::Entries { found, expected: self.tree.entries };
                Err(self.corrupt(self.tree.root.unwrap_or(0), problem))
            }
            _ => Ok(()),
        }
    }

    fn too_long(&self, value_bytes: u32) -> ReadError {
        let limit_bytes = self.pages.limits.value_bytes_max;
        ReadError::TooLong { value_bytes: value_bytes.into(), limit_bytes }
    }

    fn corrupt(&self, page: u64, problem: PageProblem) -> ReadError {
        ReadError::Damaged { page, problem, lost: self.lost() }
    }

    /// The events under the current position, which are lost if the page there is corrupt.
    fn lost(&self) -> Lost {
        if !self.order.is_numeric() {
            return Lost { first: None, last: None, is_events: false };
        }
        let number = |branch: &Branch, at| {
            let node = Node::decode(&branch.bytes, at, PageKind::Branch).ok()?;
            self.order.number(&branch.bytes[node.key()])
        };
        let deepest_first = || self.branches.iter().rev();
        let first = deepest_first().find(|branch| branch.at > 0).and_then(|branch| number(branch, branch.at));
        let next = deepest_first().find(|branch| branch.at + 1 < branch.count);
        let last = next.and_then(|branch| number(branch, branch.at + 1)).and_then(|next| next.checked_sub(1));
        let unread = match self.previous {
            PreviousKey::Integer(previous) => previous.checked_add(1),
            _ => None,
        };
        Lost { first: first.max(unread), last, is_events: true }
    }
}

/// If an overflow value is corrupt, only its own entry is lost.
fn lost_alone(error: ReadError, number: Option<u64>) -> ReadError {
    match (error, number) {
        (ReadError::Damaged { page, problem, lost }, number @ Some(_)) if lost.is_events => {
            ReadError::Damaged { page, problem, lost: Lost { first: number, last: number, ..lost } }
        }
        (error, _) => error,
    }
}

impl PreviousKey {
    /// Fails unless `key`, the key of entry `at`, is valid and greater than the previous one.
    #[inline]
    fn ascend(&self, order: KeyOrder, key: &[u8], at: usize) -> Result<(), PageProblem> {
        let ascends = match self {
            _ if order.is_numeric() => {
                let number = order.number(key).ok_or(PageProblem::Node { at })?;
                !matches!(self, Self::Integer(previous) if number <= *previous)
            }
            Self::Bytes(previous) if order == KeyOrder::Reverse => key.iter().rev().gt(previous.iter().rev()),
            Self::Bytes(previous) => key > previous.as_slice(),
            _ => true,
        };
        if ascends { Ok(()) } else { Err(PageProblem::Order { at }) }
    }

    #[inline]
    fn set(&mut self, order: KeyOrder, key: &[u8]) {
        match (order.number(key), &mut *self) {
            (Some(number), _) => *self = Self::Integer(number),
            (None, Self::Bytes(previous)) => {
                previous.clear();
                previous.extend_from_slice(key);
            }
            (None, _) => *self = Self::Bytes(key.to_vec()),
        }
    }
}

/// The first entry in `range` of a leaf whose key is at least `key`.
fn lower_bound(order: KeyOrder, page: &[u8], range: Range<usize>, key: u64) -> Result<usize, PageProblem> {
    partition(order, page, PageKind::Leaf, range, |number| number < key)
}

/// The first entry in `range` of a branch whose key is greater than `key`.
fn upper_bound(order: KeyOrder, page: &[u8], range: Range<usize>, key: u64) -> Result<usize, PageProblem> {
    partition(order, page, PageKind::Branch, range, |number| number <= key)
}

fn partition(
    order: KeyOrder,
    page: &[u8],
    kind: PageKind,
    range: Range<usize>,
    is_before: impl Fn(u64) -> bool,
) -> Result<usize, PageProblem> {
    let (mut low, mut high) = (range.start, range.end.max(range.start));
    while low < high {
        let at = low + (high - low) / 2;
        let node = Node::decode(page, at, kind)?;
        if is_before(order.number(&page[node.key()]).ok_or(PageProblem::Node { at })?) {
            low = at + 1;
        } else {
            high = at;
        }
    }
    Ok(low)
}
