//! eventfd(2): a counter.

use super::{FileId, Files, Kind, ready};
use crate::wire::Errno;

#[derive(Debug, Default)]
pub(super) struct EventCounter {
    value: u64,
    is_semaphore: bool,
}

impl Files {
    pub fn open_event(&mut self, value: u64, is_semaphore: bool) -> FileId {
        self.add(Kind::Event(EventCounter { value, is_semaphore }))
    }
}

impl EventCounter {
    pub(super) fn add(&mut self, more: u64) {
        self.value = self.value.saturating_add(more);
    }

    pub(super) fn read(&mut self, buffer: &mut [u8]) -> Result<usize, Errno> {
        let buffer = buffer.first_chunk_mut::<8>().ok_or(libc::EINVAL)?;
        if self.value == 0 {
            return Err(libc::EAGAIN);
        }
        let taken = if self.is_semaphore { 1 } else { self.value };
        self.value -= taken;
        *buffer = taken.to_ne_bytes();
        Ok(8)
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<usize, Errno> {
        let added = u64::from_ne_bytes(*bytes.first_chunk::<8>().ok_or(libc::EINVAL)?);
        if added == u64::MAX {
            return Err(libc::EINVAL);
        }
        self.value = self.value.checked_add(added).filter(|sum| *sum < u64::MAX).ok_or(libc::EAGAIN)?;
        Ok(8)
    }

    pub(super) fn readiness(&self) -> u32 {
        let can_read = if self.value > 0 { ready::IN } else { 0 };
        let can_write = if self.value < u64::MAX - 1 { ready::OUT } else { 0 };
        can_read | can_write
    }
}
