//! Changes the order in which the allocator hands out addresses.

use std::cmp::Reverse;

use crate::plan::mix;

/// Free blocks between allocated ones, which the allocator reuses. So values that are allocated one after another do
/// not have rising addresses, as they would on a fresh heap.
#[derive(Debug)]
pub struct Holes {
    /// The blocks that keep neighbouring holes from merging.
    _separators: Vec<Vec<u8>>,
}

impl Holes {
    /// Makes ten holes of each size up to 1 KiB, with random contents. A program soon uses them up.
    pub fn few(seed: u64) -> Self {
        let sizes = (STEP_BYTES..=SMALL_BYTES_MAX).step_by(STEP_BYTES);
        let fill = mix(seed, 0).to_le_bytes()[0] | 1;
        let sizes = sizes.flat_map(|size| [size; SMALL_COUNT]).collect();
        Self::new(seed, sizes, |size| vec![fill; size], |holes| shuffle(holes, mix(seed, 2)))
    }

    /// Makes about 24 MB of holes, with sizes up to 96 KiB.
    ///
    /// glibc reuses the holes of a size in the order in which they were freed, so they are freed from the highest
    /// address down. Eight consecutive values of up to 1,000 bytes are then nearly always out of order, until about
    /// 3 MB are allocated. The remaining holes are larger, so the probability falls after that.
    pub fn many(seed: u64) -> Self {
        let mut sizes = Vec::new();
        for class in LARGE_CLASSES.map(|exponent| 1_usize << exponent) {
            let count = CLASS_BYTES / class * if class <= DOUBLED_CLASS_MAX { 2 } else { 1 };
            sizes.extend((0..count).map(|number| class + number * STEP_BYTES % (class / 2)));
        }
        Self::new(seed, sizes, Vec::with_capacity, |holes| {
            holes.sort_unstable_by_key(|it| Reverse(it.as_ptr()));
        })
    }

    /// `arrange` puts the holes into the order in which they are freed.
    fn new(
        seed: u64,
        mut sizes: Vec<usize>,
        allocate: impl Fn(usize) -> Vec<u8>,
        arrange: impl Fn(&mut [Vec<u8>]),
    ) -> Self {
        shuffle(&mut sizes, mix(seed, 1));
        let (mut holes, separators): (Vec<_>, Vec<_>) =
            sizes.iter().map(|size| (allocate(*size), Vec::with_capacity(STEP_BYTES))).unzip();
        arrange(&mut holes);
        drop(std::hint::black_box(holes));
        Self { _separators: std::hint::black_box(separators) }
    }
}

/// Makes new threads allocate from the heap of the main thread, so that they get its holes too. It affects only glibc.
pub fn share_arena() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: mallopt(3) has no precondition, and this setting may change at any time.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
}

/// The shuffle of Fisher and Yates.
fn shuffle<T>(items: &mut [T], seed: u64) {
    for last in 1..items.len() {
        let other = mix(seed, last as u64) % (last as u64 + 1);
        items.swap(last, usize::try_from(other).expect("an index must fit a usize"));
    }
}

const STEP_BYTES: usize = 16;
const SMALL_BYTES_MAX: usize = 1024;
/// glibc keeps seven free blocks of each size for the freeing thread alone.
const SMALL_COUNT: usize = 10;
/// Each exponent is a class of sizes. glibc maps blocks of 128 KiB separately.
const LARGE_CLASSES: std::ops::Range<u32> = 7..17;
const CLASS_BYTES: usize = 3 << 19;
/// Most values are small, so the classes up to this size get twice the bytes.
const DOUBLED_CLASS_MAX: usize = 256;
