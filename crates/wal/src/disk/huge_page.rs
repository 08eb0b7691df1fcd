//! Writes large groups from one huge page.
//!
//! Each small page of a direct write is a separate piece of the disk's request, which is much slower than a copy of the
//! group. One write is in flight at a time, so both write buffers share the page.

use crate::disk::mmap::HugePage;
use crate::format::HUGE_PAGE_BYTES;

/// Holds a huge page while most groups are large.
#[derive(Debug, Default)]
pub(super) struct BounceBuffer {
    page: Option<HugePage>,
    /// The lead of the groups that gain from the page over the other ones, from 0 to [`LEAD_MAX`].
    lead: u32,
}

impl BounceBuffer {
    /// Returns the page with a copy of the group `buf[start..]`, if the group should be written from there.
    pub(super) fn fill(&mut self, buf: &Vec<u8>, start: usize) -> Option<HugePage> {
        // A larger buffer consists of huge pages itself.
        let gains = buf.len() - start >= GROUP_BYTES_MIN && buf.capacity() < HUGE_PAGE_BYTES;
        if !gains || cfg!(not(target_os = "linux")) {
            self.lead = self.lead.saturating_sub(1);
            self.page.take_if(|_| self.lead == 0);
            return None;
        }
        self.lead = LEAD_MAX.min(self.lead + 1);
        let mut page = self.page.take().or_else(|| (self.lead >= LEAD_MIN).then(HugePage::new)?.ok())?;
        page.fill(&buf[start..]);
        Some(page)
    }

    /// Takes back the result of [`Self::fill`] after the write.
    pub(super) fn put_back(&mut self, page: Option<HugePage>) {
        self.page = page.or(self.page.take());
    }
}

const GROUP_BYTES_MIN: usize = 16 << 10;
/// The lead at which the page is allocated. It is freed when the lead is gone.
const LEAD_MIN: u32 = 32;
const LEAD_MAX: u32 = 64;

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use samestep_provider_traits::IoBuf;

    use super::*;

    /// Writes `count` groups of `bytes`, and returns how many came from the page.
    fn write(bounce: &mut BounceBuffer, count: u32, bytes: usize) -> usize {
        let is_copied = |number: &u32| {
            let buf = number.to_le_bytes().repeat(1 + bytes / 4);
            let page = bounce.fill(&buf, 4);
            if let Some(page) = &page {
                assert!(
                    page.as_bytes() == &buf[4..] && page.stable_ptr().addr().is_multiple_of(HUGE_PAGE_BYTES)
                );
            }
            let is_copied = page.is_some();
            bounce.put_back(page);
            is_copied
        };
        (0..count).filter(is_copied).count()
    }

    #[test]
    fn only_sustained_large_groups_hold_the_page() {
        let mut bounce = BounceBuffer::default();
        for _ in 0..4 {
            assert_eq!(write(&mut bounce, 20, 48 << 10) + write(&mut bounce, 20, 4096), 0);
        }
        assert_eq!(write(&mut bounce, 100, 48 << 10), 69);
        assert_eq!(write(&mut bounce, LEAD_MAX - 1, 4096), 0);
        assert!(bounce.page.is_some());
        assert_eq!(write(&mut bounce, 1, HUGE_PAGE_BYTES), 0);
        assert!(bounce.page.is_none());
    }
}
