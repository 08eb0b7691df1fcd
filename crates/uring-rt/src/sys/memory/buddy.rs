//! A buddy allocator for one region of memory (after Knowlton, 1965). It manages blocks without touching the memory
//! itself.
//!
//! Block sizes are a page times a power of two. A returned block is kept for the next request of its size. Neighbours
//! are joined only when a larger block is requested and none is free. So blocks that are taken and returned repeatedly
//! cost only a few instructions.

/// The free blocks of a region.
#[derive(Debug)]
pub(crate) struct BuddyAllocator {
    /// For each order, the first pages of the free blocks. Each block begins at a multiple of its own size.
    free: [Vec<u32>; ORDERS],
    pages_free: u32,
    /// Whether no block was returned since all neighbours were joined.
    is_joined: bool,
}

/// An allocated block. This is the only handle to it, and must be [given back](BuddyAllocator::give).
#[derive(Debug, PartialEq, Eq)]
#[must_use = "a block that is not given back is lost"]
pub(crate) struct Block {
    page: u32,
    order: u8,
}

impl BuddyAllocator {
    /// Creates an allocator for `pages` free pages.
    ///
    /// # Panics
    ///
    /// If `pages` is `u32::MAX`.
    pub(crate) fn new(pages: u32) -> Self {
        assert!(pages < u32::MAX, "a region must have fewer than 2^32 - 1 pages");
        let mut this = Self { free: [const { Vec::new() }; ORDERS], pages_free: pages, is_joined: true };
        let mut page = 0;
        while page < pages {
            let order = (pages - page).ilog2().min(page.trailing_zeros()) as usize;
            let order = order.min(ORDERS - 1);
            this.free[order].push(page);
            page += 1 << order;
        }
        this
    }

    /// Allocates a block of at least `bytes` bytes, if there is one.
    pub(crate) fn take(&mut self, bytes: usize) -> Option<Block> {
        let order = order_of(bytes)?;
        let mut from = self.first_free(order);
        if from.is_none() && !self.is_joined {
            self.join();
            from = self.first_free(order);
        }
        let from = from?;
        let page = self.free[from].pop().expect("`first_free` must return an order with a free block");
        // If the block is too large, its upper halves stay free.
        for half in (usize::from(order)..from).rev() {
            self.free[half].push(page + (1 << half));
        }
        self.pages_free -= 1 << order;
        Some(Block { page, order })
    }

    /// Takes a block back.
    #[expect(clippy::needless_pass_by_value, reason = "the block must not be used after this call")]
    pub(crate) fn give(&mut self, block: Block) {
        self.free[usize::from(block.order)].push(block.page);
        self.pages_free += 1 << block.order;
        self.is_joined = false;
    }

    /// The number of free bytes, over blocks of any size.
    pub(crate) fn bytes_free(&self) -> usize {
        self.pages_free as usize * PAGE_BYTES
    }

    fn first_free(&self, order: u8) -> Option<usize> {
        (usize::from(order)..ORDERS).find(|order| !self.free[*order].is_empty())
    }

    /// Joins free neighbours, as far as possible.
    fn join(&mut self) {
        for order in 0..ORDERS - 1 {
            let pages = 1 << order;
            let mut single = std::mem::take(&mut self.free[order]);
            // Sort in descending order, so that the lowest page is used first and memory in use stays together.
            single.sort_unstable_by(|one, other| other.cmp(one));
            let mut left = Vec::with_capacity(single.len());
            while let Some(page) = single.pop() {
                let is_lower_half = page & pages == 0;
                if is_lower_half && single.last() == Some(&(page + pages)) {
                    single.pop();
                    self.free[order + 1].push(page);
                } else {
                    left.push(page);
                }
            }
            left.reverse();
            self.free[order] = left;
        }
        self.is_joined = true;
    }
}

impl Block {
    /// Offset from the start of the region.
    pub(crate) fn start_bytes(&self) -> usize {
        self.page as usize * PAGE_BYTES
    }

    /// The size of the block.
    #[cfg(test)]
    pub(crate) fn bytes(&self) -> usize {
        PAGE_BYTES << self.order
    }
}

/// The smallest order whose blocks have at least this many bytes.
fn order_of(bytes: usize) -> Option<u8> {
    let pages = bytes.div_ceil(PAGE_BYTES).checked_next_power_of_two()?.max(1);
    let order = pages.trailing_zeros() as usize;
    (order < ORDERS).then(|| u8::try_from(order).expect("an order must fit 8 bits"))
}

/// The unit of all sizes, and the minimum alignment of all blocks.
pub(crate) const PAGE_BYTES: usize = 4096;
/// The largest block is 2 GiB, more than one operation transfers.
const ORDERS: usize = 20;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Block, BuddyAllocator, PAGE_BYTES};

    #[test]
    fn a_block_is_the_next_power_of_two_and_aligned_to_it() {
        let mut blocks = BuddyAllocator::new(1024);
        for (bytes, expected) in [(0, 1), (1, 1), (4096, 1), (4097, 2), (12_288, 4), (1 << 20, 256)] {
            let block = blocks.take(bytes).unwrap();
            assert_eq!(block.bytes(), expected * PAGE_BYTES, "{bytes}");
            assert!(block.start_bytes().is_multiple_of(block.bytes()));
        }
        assert_eq!(blocks.take(usize::MAX), None);
        assert_eq!(blocks.take(8 << 20), None, "the region has 4 MiB");
    }

    #[test]
    fn freed_buddies_coalesce() {
        let mut blocks = BuddyAllocator::new(16);
        let small: Vec<Block> = (0..16).map(|_| blocks.take(1).unwrap()).collect();
        assert_eq!((blocks.take(1), blocks.bytes_free()), (None, 0));
        for block in small {
            blocks.give(block);
        }
        let whole = blocks.take(16 * PAGE_BYTES).unwrap();
        assert_eq!(whole.start_bytes(), 0);
    }

    /// All of a region can be taken, also if its length is not a power of two.
    #[test]
    fn every_page_can_be_allocated() {
        for pages in 0..70 {
            let mut blocks = BuddyAllocator::new(pages);
            let taken = std::iter::from_fn(|| blocks.take(PAGE_BYTES)).count();
            assert_eq!(taken, pages as usize);
        }
    }

    proptest! {
        /// Blocks never overlap or leave the region. After all are returned, the largest possible block is available
        /// again.
        #[test]
        fn blocks_never_overlap(
            pages in 1_u32..300,
            steps in prop::collection::vec((0_usize..40 * PAGE_BYTES, any::<prop::sample::Index>()), 1..200),
        ) {
            let mut blocks = BuddyAllocator::new(pages);
            let mut taken: Vec<Block> = Vec::new();
            for (bytes, which) in steps {
                // Blocks are returned more often than taken if many are in use.
                if !taken.is_empty() && which.index(3) > 0 && bytes % 2 == 0 {
                    let block = taken.swap_remove(which.index(taken.len()));
                    blocks.give(block);
                } else if let Some(block) = blocks.take(bytes) {
                    prop_assert!(block.bytes() >= bytes);
                    prop_assert!(block.start_bytes() + block.bytes() <= pages as usize * PAGE_BYTES);
                    for other in &taken {
                        let is_apart = block.start_bytes() + block.bytes() <= other.start_bytes()
                            || other.start_bytes() + other.bytes() <= block.start_bytes();
                        prop_assert!(is_apart, "{block:?} {other:?}");
                    }
                    taken.push(block);
                }
                let in_use: usize = taken.iter().map(Block::bytes).sum();
                prop_assert_eq!(blocks.bytes_free(), pages as usize * PAGE_BYTES - in_use);
            }
            for block in taken {
                blocks.give(block);
            }
            let largest = 1 << pages.ilog2();
            prop_assert!(blocks.take(largest * PAGE_BYTES).is_some(), "not all neighbours were joined");
        }
    }
}
