//! The format of an LMDB data file, version 1.
//!
//! Source: the structures `MDB_page`, `MDB_node`, `MDB_db` and `MDB_meta` in LMDB's `mdb.c`, versions 0.9.x and the
//! branch that heed builds. Both write the same format. All numbers are little-endian, and page numbers have 64
//! bits. The files of other hosts are refused.

use std::ops::Range;

use crate::lmdb::error::{MetaProblem, PageProblem};

/// The magic number, at the start of a meta page's body.
pub(crate) const MAGIC: u32 = 0xBEEF_C0DE;
/// The only known data version.
pub(crate) const DATA_VERSION: u32 = 1;
/// Header of every page: number u64, padding u16, flags u16, then lower and upper u16 each, or a page count u32.
pub(crate) const PAGE_HEADER_BYTES: usize = 16;
/// The length of the meaningful part of a meta page.
pub(crate) const META_BYTES: usize = 152;
/// The length of a tree's record, see [`TreeRecord::decode`].
pub(crate) const TREE_RECORD_BYTES: usize = 48;
/// The maximum depth of a tree in LMDB.
pub(crate) const DEPTH_MAX: u16 = 32;
/// The range of LMDB's page sizes, which are powers of two. The largest one needs a build with 16-bit offsets.
pub(crate) const PAGE_BYTES_MIN: u32 = 256;
pub(crate) const PAGE_BYTES_MAX: u32 = 0x1_0000;

const _: () = assert!(META_BYTES == PAGE_HEADER_BYTES + 24 + 2 * TREE_RECORD_BYTES + 16);

/// A meta page: the state of the whole file after one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    /// The page size in bytes, a power of two. LMDB uses the page size of the host that created the file, usually 4096
    /// or 16384.
    pub page_bytes: u32,
    /// Address space that the last writer mapped, in bytes. Usually much more than the length of the file.
    pub map_bytes: u64,
    /// The tree with the lists of free pages. The key of a list is the transaction that freed its pages.
    pub free: TreeRecord,
    /// The tree of the unnamed table, which contains the names of all other tables.
    pub main: TreeRecord,
    /// The highest page number that was ever used.
    pub last_page: u64,
    /// The transaction id. Of the two meta pages, the one with the higher id is current.
    pub transaction: u64,
}

impl Meta {
    /// Decodes the first [`META_BYTES`] of meta page `page`.
    pub(crate) fn decode(bytes: &[u8; META_BYTES], page: u64) -> Result<Self, MetaProblem> {
        let magic = u32_at(bytes, 16);
        // From version 2 on, the header is 8 bytes longer.
        let newer = u32_at(bytes, 28);
        if u32_at(bytes, 24) == MAGIC && magic != MAGIC && newer > DATA_VERSION {
            return Err(MetaProblem::Version { found: newer });
        }
        if magic != MAGIC {
            return Err(MetaProblem::Magic { found: magic });
        }
        let version = u32_at(bytes, 20);
        if version != DATA_VERSION {
            return Err(MetaProblem::Version { found: version });
        }
        let header = PageHeader::decode(bytes);
        if header.kind() != Some(PageKind::Meta) || header.number != page {
            return Err(MetaProblem::Header { number: header.number, flags: header.flags });
        }
        let free = TreeRecord::decode(&bytes[40..]);
        let main = TreeRecord::decode(&bytes[88..]);
        let (last_page, transaction) = (u64_at(bytes, 136), u64_at(bytes, 144));
        let page_bytes = free.pad;
        if !page_bytes.is_power_of_two() || !(PAGE_BYTES_MIN..=PAGE_BYTES_MAX).contains(&page_bytes) {
            return Err(MetaProblem::PageBytes { found: page_bytes });
        }
        // Every file has the two meta pages. Page numbers in branches have 48 bits.
        if !(1..1 << 48).contains(&last_page) {
            return Err(MetaProblem::LastPage { found: last_page });
        }
        let meta = Self { page_bytes, map_bytes: u64_at(bytes, 32), free, main, last_page, transaction };
        for tree in [free, main] {
            tree.check(last_page).map_err(|problem| MetaProblem::Tree { problem })?;
        }
        Ok(meta)
    }

    /// Whether `bytes`, of the other meta page `page`, are the trace of a commit after this one that failed.
    ///
    /// If the write of a meta page fails, LMDB restores only its last page and its transaction. The trees are still the
    /// new ones, and may use any of the file's `page_count` pages.
    pub(crate) fn precedes_failed_commit(
        &self,
        mut bytes: [u8; META_BYTES],
        page: u64,
        page_count: u64,
    ) -> bool {
        let is_older = page != self.transaction % 2
            && u64_at(&bytes, 144) == self.transaction.saturating_sub(1)
            && u64_at(&bytes, 136) <= self.last_page;
        bytes[136..144].copy_from_slice(&page_count.saturating_sub(1).to_le_bytes());
        is_older && Self::decode(&bytes, page).is_ok()
    }

    /// The length that the file needs for all pages up to `last_page`, in bytes.
    pub fn bytes_needed(&self) -> u64 {
        (self.last_page + 1) * u64::from(self.page_bytes)
    }
}

/// The kind of host that wrote meta page `page`, if it has another word size or byte order than the known format.
///
/// The page starts with `number word | padding u16 | flags u16 | bounds u32 | magic u32`.
pub(crate) fn other_platform(bytes: &[u8; META_BYTES], page: u8) -> Option<&'static str> {
    let platforms =
        [("32-bit little-endian", 4, false), ("32-bit big-endian", 4, true), ("64-bit big-endian", 8, true)];
    platforms.into_iter().find_map(|(name, word_bytes, is_big_endian)| {
        let field = |at: usize, len: usize| {
            let append = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
            let digits = bytes[at..at + len].iter();
            if is_big_endian { digits.fold(0, append) } else { digits.rfold(0, append) }
        };
        let fields = [field(0, word_bytes), field(word_bytes + 2, 2), field(word_bytes + 8, 4)];
        (fields == [page.into(), META_PAGE.into(), MAGIC.into()]).then_some(name)
    })
}

/// The root page, size and flags of a tree of pages. Each table is one tree. In LMDB's source, this is `MDB_db`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeRecord {
    /// The page size in the tree of free pages. In other trees, the key size of fixed-size duplicates.
    pub(crate) pad: u32,
    /// LMDB's flags of the table, for example 0x08 for integer keys.
    pub flags: u16,
    /// Number of levels, from root to leaf. 0 in an empty tree.
    pub depth: u16,
    /// Number of branch pages.
    pub branch_pages: u64,
    /// Number of leaf pages, which contain the entries.
    pub leaf_pages: u64,
    /// Number of pages with values that are too long for a leaf.
    pub overflow_pages: u64,
    /// Number of entries.
    pub entries: u64,
    /// The root page, or `None` if the tree is empty.
    pub root: Option<u64>,
}

impl TreeRecord {
    /// Decodes the record at the start of `bytes`, which must have at least [`TREE_RECORD_BYTES`]:
    /// `pad u32 | flags u16 | depth u16 | branch u64 | leaf u64 | overflow u64 | entries u64 | root u64`.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let root = u64_at(bytes, 40);
        Self {
            pad: u32_at(bytes, 0),
            flags: u16_at(bytes, 4),
            depth: u16_at(bytes, 6),
            branch_pages: u64_at(bytes, 8),
            leaf_pages: u64_at(bytes, 16),
            overflow_pages: u64_at(bytes, 24),
            entries: u64_at(bytes, 32),
            root: (root != u64::MAX).then_some(root),
        }
    }

    /// Whether the keys are native integers (`MDB_INTEGERKEY`), as in most tables of events.
    pub fn has_integer_keys(&self) -> bool {
        self.flags & INTEGER_KEYS != 0
    }

    /// Whether the numbers of entries and pages are exact. In a table with duplicates, LMDB does not rely on them. Its
    /// number of entries drifts after deletions, and its versions differ in whether they count the pages of the values.
    pub(crate) fn has_exact_counts(&self) -> bool {
        self.flags & DUPLICATES == 0
    }

    /// Fails if no writer of this format could have written the record.
    pub(crate) fn check(&self, last_page: u64) -> Result<(), PageProblem> {
        let pages = [self.branch_pages, self.leaf_pages, self.overflow_pages];
        let (has_shape, has_counts) = match self.root {
            Some(root) => (
                (2..=last_page).contains(&root) && (1..=DEPTH_MAX).contains(&self.depth),
                self.entries > 0 && self.leaf_pages > 0,
            ),
            None => (self.depth == 0, self.entries == 0 && pages == [0; 3]),
        };
        let has_counts = has_counts && pages.iter().all(|count| *count <= last_page);
        if has_shape && (has_counts || !self.has_exact_counts()) { Ok(()) } else { Err(PageProblem::Record) }
    }
}

/// The first [`PAGE_HEADER_BYTES`] of a page.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageHeader {
    pub(crate) number: u64,
    pub(crate) flags: u16,
    /// In branches and leaves, the start of the free space.
    pub(crate) lower: u16,
    /// In branches and leaves, the end of the free space.
    pub(crate) upper: u16,
    /// In the first page of an overflow value, the number of its pages.
    pub(crate) overflow_pages: u32,
}

impl PageHeader {
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        Self {
            number: u64_at(bytes, 0),
            flags: u16_at(bytes, 10),
            lower: u16_at(bytes, 12),
            upper: u16_at(bytes, 14),
            overflow_pages: u32_at(bytes, 12),
        }
    }

    /// The kind of the page, or `None` if it is unknown or ambiguous.
    pub(crate) fn kind(self) -> Option<PageKind> {
        match self.flags & !MEMORY_FLAGS {
            0x01 => Some(PageKind::Branch),
            0x02 => Some(PageKind::Leaf),
            0x04 => Some(PageKind::Overflow),
            META_PAGE => Some(PageKind::Meta),
            _ => None,
        }
    }
}

/// The kinds of pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageKind {
    Branch,
    Leaf,
    Overflow,
    Meta,
}

/// An entry of a branch or leaf. All its offsets are inside the page.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Node {
    /// In a branch, the page of the child.
    pub(crate) child: u64,
    pub(crate) flags: u16,
    key: (usize, usize),
    /// In a leaf, the length of the value, even if that is on other pages.
    pub(crate) value_bytes: u32,
    inline_end: usize,
}

impl Node {
    /// Decodes entry `at` of a branch or leaf that [`check_slots`] has passed:
    /// `low u16 | high u16 | flags u16 | key length u16 | key | value`.
    ///
    /// In a branch, the words low, high and flags form the child's page number.
    #[inline]
    pub(crate) fn decode(page: &[u8], at: usize, kind: PageKind) -> Result<Self, PageProblem> {
        let problem = PageProblem::Node { at };
        let slot = PAGE_HEADER_BYTES + 2 * at;
        let offset = usize::from(u16_at(page, slot));
        let head: &[u8; NODE_HEADER_BYTES] =
            page.get(offset..).and_then(|rest| rest.first_chunk()).ok_or(problem)?;
        // A node inside the list of slots would overlap them.
        if offset <= slot {
            return Err(problem);
        }
        let (low, flags, key_bytes) = (u32_at(head, 0), u16_at(head, 4), usize::from(u16_at(head, 6)));
        let key_start = offset + NODE_HEADER_BYTES;
        let (child, inline_bytes) = match kind {
            PageKind::Leaf if flags & BIG_DATA != 0 => (0, OVERFLOW_NUMBER_BYTES),
            PageKind::Leaf => (0, low as usize),
            _ => (u64::from(low) | u64::from(flags) << 32, 0),
        };
        let inline_end = key_start + key_bytes + inline_bytes;
        if inline_end > page.len() {
            return Err(problem);
        }
        Ok(Self { child, flags, key: (key_start, key_start + key_bytes), value_bytes: low, inline_end })
    }

    /// The range of the key in the page.
    #[inline]
    pub(crate) fn key(&self) -> Range<usize> {
        self.key.0..self.key.1
    }

    /// The range of the whole node in the page, with its padding.
    #[inline]
    pub(crate) fn extent(&self) -> Range<usize> {
        self.key.0 - NODE_HEADER_BYTES..self.inline_end.next_multiple_of(2)
    }

    /// In a leaf, the range of the value in the page, or of the 8-byte number of its first page.
    #[inline]
    pub(crate) fn inline(&self) -> Range<usize> {
        self.key.1..self.inline_end
    }
}

/// Checks the header of a page that should have kind `kind` and number `number`. Returns the number of its entries.
pub(crate) fn check_slots(page: &[u8], kind: PageKind, number: u64) -> Result<usize, PageProblem> {
    let header = check_header(page, kind, number)?;
    let (lower, upper) = (usize::from(header.lower), usize::from(header.upper));
    // In pages of 65536 bytes, the upper bound of an empty page would not fit. Trees have no empty pages.
    let is_ordered = PAGE_HEADER_BYTES < lower && lower <= upper && upper <= page.len() && lower % 2 == 0;
    if is_ordered { Ok((lower - PAGE_HEADER_BYTES) / 2) } else { Err(PageProblem::Bounds) }
}

/// Checks that a page has the kind and number that its parent requires.
pub(crate) fn check_header(page: &[u8], kind: PageKind, number: u64) -> Result<PageHeader, PageProblem> {
    let header = PageHeader::decode(page);
    if header.kind() != Some(kind) {
        return Err(PageProblem::Kind { flags: header.flags });
    }
    if header.number != number {
        return Err(PageProblem::Number { found: header.number });
    }
    Ok(header)
}

/// Checks the header of the first page of a value, and returns the number of its pages. There can be more than the
/// `needed` ones, because LMDB keeps the pages of a value that the same transaction replaces by a shorter one.
pub(crate) fn check_overflow(
    page: &[u8],
    number: u64,
    value_bytes: u32,
    needed: u64,
) -> Result<u64, PageProblem> {
    let pages = check_header(page, PageKind::Overflow, number)?.overflow_pages;
    if u64::from(pages) >= needed {
        Ok(pages.into())
    } else {
        Err(PageProblem::Overflow { value_bytes, pages })
    }
}

pub(crate) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut word = [0; 4];
    word.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(word)
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut word = [0; 8];
    word.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(word)
}

/// Table flag: keys are strings of bytes, compared from their end.
pub(crate) const REVERSE_KEYS: u16 = 0x02;
/// Table flag: a key can have several values, in ascending order.
pub(crate) const DUPLICATES: u16 = 0x04;
/// Table flag: keys are native integers.
pub(crate) const INTEGER_KEYS: u16 = 0x08;
/// Table flag: the values of a key have one length.
pub(crate) const FIXED_DUPLICATES: u16 = 0x10;
/// Table flag: values are native integers.
pub(crate) const INTEGER_DUPLICATES: u16 = 0x20;
/// Table flag: values are compared from their end.
pub(crate) const REVERSE_DUPLICATES: u16 = 0x40;
/// All flags that a table can have.
pub(crate) const KNOWN_TABLE_FLAGS: u16 = 0x7E;
/// Node flag: the value is on separate pages.
pub(crate) const BIG_DATA: u16 = 0x01;
/// Node flag: the value is the record of a table, or with [`DUPLICATE_DATA`] that of a tree of values.
pub(crate) const SUB_TREE: u16 = 0x02;
/// Node flag: the key has several values, on a page inside the node or in a tree.
pub(crate) const DUPLICATE_DATA: u16 = 0x04;
/// Page flag: the page is a meta page.
const META_PAGE: u16 = 0x08;
/// Page flag: fixed-size values without entry headers.
pub(crate) const PACKED: u16 = 0x20;
/// Page flag: the page is inside a node.
pub(crate) const INNER_PAGE: u16 = 0x40;
const NODE_HEADER_BYTES: usize = 8;
const OVERFLOW_NUMBER_BYTES: usize = 8;
/// Page flags that have a meaning only in the writer's memory: dirty, loose, kept.
pub(crate) const MEMORY_FLAGS: u16 = 0xC010;
