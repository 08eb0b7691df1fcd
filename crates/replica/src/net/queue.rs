//! The frames that wait for one connection.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use bytes::Bytes;
use samestep_local_sync::Notify;

/// The body of a frame. It refers to long values, instead of copying them.
#[derive(Default)]
pub(crate) struct Frame {
    parts: Vec<Bytes>,
    parts_len: usize,
    /// The bytes after the parts.
    pub(crate) tail: Vec<u8>,
}

#[derive(Default)]
pub(crate) struct Queue {
    frames: RefCell<VecDeque<Frame>>,
    bytes: Cell<usize>,
    has_frames: Notify,
}

impl Frame {
    pub(crate) fn len(&self) -> usize {
        self.parts_len + self.tail.len()
    }

    /// Appends a record with `bytes`. If they are long, `share` must return them.
    pub(crate) fn push_record(&mut self, bytes: &[u8], share: impl FnOnce() -> Bytes) {
        self.tail
            .extend(u32::try_from(bytes.len()).expect("a record must be shorter than 4 GiB").to_le_bytes());
        if bytes.len() < SHARED_BYTES_MIN {
            return self.tail.extend_from_slice(bytes);
        }
        self.parts_len += self.tail.len() + bytes.len();
        self.parts.extend([std::mem::take(&mut self.tail).into(), share()]);
    }

    pub(super) fn parts(&self) -> impl Iterator<Item = &[u8]> {
        self.parts.iter().map(|part| &part[..]).chain([&self.tail[..]])
    }
}

impl From<Vec<u8>> for Frame {
    fn from(tail: Vec<u8>) -> Self {
        Self { tail, ..Self::default() }
    }
}

impl Queue {
    /// Lets `write` append to the last frame. Returns `false` if the queue is full.
    pub(crate) fn push(&self, write: impl FnOnce(&mut Frame)) -> bool {
        let frames = &mut *self.frames.borrow_mut();
        if self.bytes.get() >= QUEUE_BYTES_MAX {
            return false;
        }
        if frames.back().is_none_or(|frame| frame.len() >= FRAME_BYTES) {
            frames.push_back(Frame::default());
            self.has_frames.notify_one();
        }
        let frame = frames.back_mut().expect("a frame must be open");
        let before = frame.len();
        write(frame);
        self.bytes.set(self.bytes.get() + frame.len() - before);
        true
    }

    pub(crate) fn clear(&self) {
        self.frames.borrow_mut().clear();
        self.bytes.set(0);
    }

    pub(super) async fn next(&self) -> Frame {
        loop {
            if let Some(frame) = self.frames.borrow_mut().pop_front() {
                self.bytes.set(self.bytes.get() - frame.len());
                return frame;
            }
            self.has_frames.notified().await;
        }
    }
}

const SHARED_BYTES_MIN: usize = 2 << 10;
/// A frame ends with the message that reaches this size.
const FRAME_BYTES: usize = 128 << 10;
/// It has room for all commands that a node may have in flight.
const QUEUE_BYTES_MAX: usize = 96 << 20;
