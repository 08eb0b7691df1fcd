//! One read of a file, and the ranges that share its buffer.

use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::io;
use std::ops::{Deref, Range};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use crate::sys::DmaBuffer;

/// One read, and the ranges that take their bytes from it.
pub(super) struct Read {
    start: u64,
    wanted: VecDeque<Range<u64>>,
    state: State,
}

enum State {
    InFlight(Pin<Box<dyn Future<Output = Ended>>>),
    Done(Rc<DmaBuffer>, usize),
    Failed(io::ErrorKind, Option<i32>, String),
}

/// The result of a read, its buffer, and the number of bytes read.
pub(super) type Ended = (io::Result<()>, DmaBuffer, usize);

/// Bytes that were read from a file. Clones and slices share the same buffer, which stays in memory until the last of
/// them is dropped.
#[derive(Clone)]
pub struct ReadView {
    buf: Rc<DmaBuffer>,
    range: Range<usize>,
}

impl Read {
    /// Creates a read from the future `reading`, whose buffer begins at byte `start` of the file.
    pub(super) fn new(
        start: u64,
        wanted: VecDeque<Range<u64>>,
        reading: impl Future<Output = Ended> + 'static,
    ) -> Self {
        Self { start, wanted, state: State::InFlight(Box::pin(reading)) }
    }

    pub(super) fn is_in_flight(&self) -> bool {
        matches!(self.state, State::InFlight(_))
    }

    /// Whether all ranges have taken their bytes.
    pub(super) fn is_consumed(&self) -> bool {
        self.wanted.is_empty()
    }

    /// Polls the read. `cx` is woken when it can make progress.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>) {
        let State::InFlight(reading) = &mut self.state else { return };
        let Poll::Ready((outcome, buf, count)) = reading.as_mut().poll(cx) else { return };
        self.state = match outcome {
            Ok(()) => State::Done(Rc::new(buf), count),
            Err(error) => State::Failed(error.kind(), error.raw_os_error(), error.to_string()),
        };
    }

    /// Returns the next range and its bytes, if the read has ended.
    pub(super) fn take(&mut self) -> Option<(Range<u64>, io::Result<ReadView>)> {
        let range = self.wanted.front().expect("a read must be removed after its last range was taken");
        let view = self.view(range)?;
        Some((self.wanted.pop_front()?, view))
    }

    /// Returns the bytes of `range`, if the read has ended.
    pub(super) fn view(&self, range: &Range<u64>) -> Option<io::Result<ReadView>> {
        Some(match &self.state {
            State::InFlight(_) => return None,
            State::Done(buf, count) => {
                let within =
                    |at: u64| usize::try_from(at.saturating_sub(self.start)).unwrap_or(*count).min(*count);
                Ok(ReadView { buf: Rc::clone(buf), range: within(range.start)..within(range.end) })
            }
            State::Failed(_, Some(number), _) => Err(io::Error::from_raw_os_error(*number)),
            State::Failed(kind, None, message) => Err(io::Error::new(*kind, message.clone())),
        })
    }
}

impl ReadView {
    /// Returns a view of the bytes in `range`, without a copy.
    ///
    /// # Panics
    ///
    /// If `range` is out of bounds.
    pub fn slice(&self, range: Range<usize>) -> Self {
        let is_within = range.start <= range.end && range.end <= self.len();
        assert!(is_within, "range {range:?} is out of bounds: the view has {} bytes", self.len());
        let start = self.range.start;
        Self { buf: Rc::clone(&self.buf), range: start + range.start..start + range.end }
    }
}

impl Deref for ReadView {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.buf[self.range.clone()]
    }
}

impl fmt::Debug for ReadView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadView").field("len", &self.len()).finish_non_exhaustive()
    }
}
