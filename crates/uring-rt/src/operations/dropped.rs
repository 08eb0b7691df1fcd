//! A dropped future: the kernel may still write to its buffer, which belongs to the driver.
//!
//! The driver keeps the buffer until the last completion. It then gives the buffer to the file or socket that started
//! the operation.

use super::{OpFuture, State};
use crate::base::slots::Key;
use crate::io_scheduler::WaitingRequest;
use crate::shard::ShardCore;
use crate::sys::Effect;

impl Drop for OpFuture {
    #[inline]
    fn drop(&mut self) {
        if let State::InFlight(key) = self.state {
            self.abandon(key);
        }
    }
}

impl OpFuture {
    #[inline(never)]
    fn abandon(&mut self, key: Key) {
        let mut driver = self.core.driver.borrow_mut();
        let mut effects: Vec<Effect> = driver.abandon(key, self.on_drop).into_iter().collect();
        if let Some(cancelled) = self.queued.take().and_then(WaitingRequest::leave) {
            driver.drop_held(cancelled.whole, cancelled.parts, &mut effects);
        }
        drop(driver);
        ShardCore::dispatch(&mut effects);
    }
}
