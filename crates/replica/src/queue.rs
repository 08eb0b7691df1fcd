//! The records that wait for one connection.

use std::cell::RefCell;

use samestep_local_sync::{CancelToken, Notify};

use crate::records;

pub(crate) struct Queue {
    bytes: RefCell<Vec<u8>>,
    bytes_max: usize,
    has_records: Notify,
    /// Ends the connection.
    pub(crate) closed: CancelToken,
}

impl Queue {
    /// The queue is full after the record that reaches `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes: RefCell::default(), bytes_max, has_records: Notify::new(), closed: CancelToken::new() }
    }

    /// Adds the record that `write` appends. Returns `false` if the queue is full.
    pub(crate) fn push(&self, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        let bytes = &mut *self.bytes.borrow_mut();
        if bytes.len() >= self.bytes_max {
            return false;
        }
        if bytes.is_empty() {
            self.has_records.notify_one();
        }
        records::push(bytes, write);
        true
    }

    pub(crate) async fn wait(&self) {
        while self.bytes.borrow().is_empty() {
            self.has_records.notified().await;
        }
    }

    pub(crate) fn take(&self) -> Vec<u8> {
        self.bytes.take()
    }
}
