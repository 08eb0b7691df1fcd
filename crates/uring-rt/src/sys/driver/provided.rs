//! The receive buffers that the kernel has picked and filled.

use super::{Driver, Phase, ProvidedBuffer, RingState};

/// A ring uses its buffers in rotation, and each takes memory once it is used. So it gets them only as it needs them.
#[derive(Default)]
pub(super) struct ProvidedBuffers {
    /// The buffers from this index on were never given to the ring.
    first_unused: u16,
    /// The number of buffers that the ring has.
    free: u16,
}

impl RingState {
    /// Gives unused buffers to the ring until it has `FREE_MIN`.
    #[inline]
    pub(super) fn supply_buffers(&mut self) {
        let (Some(arena), supply) = (&self.arena, &mut self.supply) else { return };
        while supply.free < FREE_MIN && supply.first_unused < arena.count() {
            // SAFETY: the ring has the arena, and has never had this buffer, so there is no handle to it.
            unsafe { self.ring.give_buffer(arena, supply.first_unused) };
            supply.first_unused += 1;
            supply.free += 1;
        }
    }
}

impl Driver {
    /// Returns the handle of a buffer that a completion names.
    #[inline]
    pub(super) fn picked(&mut self, index: usize, buffer: u16) -> ProvidedBuffer {
        self.counters.buffers_picked += 1;
        self.rings[index].supply.free -= 1;
        self.rings[index].supply_buffers();
        ProvidedBuffer { ring_index: index, buffer }
    }

    /// The number of buffers that the main ring has ever had.
    #[cfg(test)]
    pub(crate) fn receive_buffers_used(&self) -> u16 {
        self.rings[0].supply.first_unused
    }

    /// The size of each receive buffer. Zero after the shutdown.
    pub(crate) fn receive_buffer_bytes(&self) -> usize {
        self.rings.first().map_or(0, |main| main.arena().buffer_bytes())
    }

    /// The contents of a buffer that a completion named.
    ///
    /// # Panics
    ///
    /// If the driver was shut down, see [`Self::is_drained`].
    pub(crate) fn bytes_of<'a>(&'a self, buffer: &'a ProvidedBuffer) -> &'a [u8] {
        // SAFETY: a `ProvidedBuffer` exists for each buffer that the ring does not own, and `give_back` consumes it.
        unsafe { self.rings[buffer.ring_index].arena().bytes(buffer.buffer) }
    }

    /// Returns a buffer to the ring.
    #[expect(clippy::needless_pass_by_value, reason = "the handle must not be used after this call")]
    pub(crate) fn give_back(&mut self, buffer: ProvidedBuffer) {
        if matches!(self.phase, Phase::Open | Phase::Draining) {
            self.counters.buffers_back += 1;
            let state = &mut self.rings[buffer.ring_index];
            let arena = state.arena.as_ref().expect("the buffer must belong to a ring with receive buffers");
            // SAFETY: `buffer` was the only handle to it, so only the ring touches it from here on.
            unsafe { state.ring.give_buffer(arena, buffer.buffer) };
            state.supply.free += 1;
        }
    }
}

/// One for each event that a turn of the loop takes.
const FREE_MIN: u16 = 64;
