//! The receive buffers that the kernel has picked and filled.

use super::{Driver, Phase, ProvidedBuffer};

impl Driver {
    /// The size of each receive buffer. Zero after the shutdown.
    pub(crate) fn receive_buffer_bytes(&self) -> usize {
        self.lanes.first().map_or(0, |main| main.arena().buffer_bytes())
    }

    /// The contents of a buffer that a completion named.
    ///
    /// # Panics
    ///
    /// If the driver was shut down, see [`Self::is_drained`].
    pub(crate) fn bytes_of<'a>(&'a self, buffer: &'a ProvidedBuffer) -> &'a [u8] {
        // SAFETY: a `ProvidedBuffer` exists for each buffer that is not the ring's, and `give_back` consumes it.
        unsafe { self.lanes[buffer.lane].arena().bytes(buffer.buffer) }
    }

    /// Returns a buffer to the ring.
    #[expect(clippy::needless_pass_by_value, reason = "the handle must not be used after this call")]
    pub(crate) fn give_back(&mut self, buffer: ProvidedBuffer) {
        if matches!(self.phase, Phase::Open | Phase::Draining) {
            self.counters.buffers_back += 1;
            let lane = &mut self.lanes[buffer.lane];
            let arena = lane.arena.as_ref().expect("the buffer must belong to a ring with receive buffers");
            // SAFETY: `buffer` was the only handle to it, so only the ring touches it from here on.
            unsafe { lane.ring.give_buffer(arena, buffer.buffer) };
        }
    }
}
