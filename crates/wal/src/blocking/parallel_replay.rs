//! Parallel replay: several threads verify one segment each, and the caller gets the entries in order.

use std::collections::VecDeque;
use std::num::NonZeroUsize;
use std::ops::ControlFlow;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use samestep_replay_traits::Index;

use crate::blocking::{Wal, reads};
use crate::disk::Disk;
use crate::error::ReadError;
use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader};
use crate::format::to_usize;
use crate::read::cursor::{Cursor, entry_ref};
use crate::read::span::Span;
use crate::record::EntryRef;

impl<D: Disk + Send> Wal<D> {
    /// Replays the log from entry `from`, with several threads reading ahead. Calls `visit` with each entry
    /// that [`Self::reader`] would return, until `visit` returns `Break`.
    ///
    /// `threads` threads read and verify one segment each, ahead of `visit`. They end before the call returns. `visit`
    /// runs on the caller's thread and gets the same entries in the same order as from [`Self::reader`]. Memory use per
    /// thread is at most 64 MiB, plus one chunk of 1 MiB (or one larger record).
    ///
    /// # Errors
    ///
    /// See [`ReadError`]. If several entries fail, the call returns the first error in log order, after it has visited
    /// all entries before it.
    pub fn replay_parallel<B>(
        &self,
        from: Index,
        threads: NonZeroUsize,
        mut visit: impl FnMut(EntryRef<'_>) -> ControlFlow<B>,
    ) -> Result<ControlFlow<B>, ReadError> {
        let (spans, _) = self.spans_from(|log| log.start_of(from))?;
        // A verified chunk must be the one of the last read.
        let spans: Vec<Span> = spans.map(|span| Span { tail: None, ..span }).collect();
        let files = self.inner.new_disk();
        let pool = Pool::new(spans.len(), threads.get().saturating_mul(BYTES_AHEAD_PER_THREAD));
        std::thread::scope(|scope| {
            // However the visit ends, even by a panic, this stops the threads.
            let _stop = StopOnDrop(&pool);
            for _ in 0..threads.get().min(spans.len()) {
                let (pool, spans, disk) = (&pool, &spans, files.reader());
                scope.spawn(move || pool.work(spans, disk));
            }
            for number in 0..spans.len() {
                loop {
                    match pool.take(number) {
                        Received::VerifiedChunk(verified) => {
                            if let ControlFlow::Break(value) = verified.visit(&mut visit) {
                                return Ok(ControlFlow::Break(value));
                            }
                        }
                        Received::End(result) => {
                            result?;
                            break;
                        }
                        // A thread panicked. The scope propagates the panic.
                        Received::Stopped => return Ok(ControlFlow::Continue(())),
                    }
                }
            }
            Ok(ControlFlow::Continue(()))
        })
    }
}

/// Verified entries of one chunk.
#[derive(Default)]
struct VerifiedChunk {
    chunk: Bytes,
    /// Offsets in the chunk at which the frames of live entries start.
    frames: Vec<usize>,
}

impl VerifiedChunk {
    fn visit<B>(&self, visit: &mut impl FnMut(EntryRef<'_>) -> ControlFlow<B>) -> ControlFlow<B> {
        for &at in &self.frames {
            let frame = &self.chunk[at..];
            let header = FrameHeader::of_verified_entry(frame);
            let payload = &frame[FRAME_HEADER_BYTES..][..to_usize(u64::from(header.payload_bytes))];
            visit(entry_ref(&header, payload))?;
        }
        ControlFlow::Continue(())
    }
}

/// The state that the threads and the caller share.
struct Pool {
    state: Mutex<State>,
    changed: Condvar,
    bytes_max: usize,
}

struct State {
    /// The segment that the next free thread takes.
    next: usize,
    /// The segment that the caller is visiting.
    current: usize,
    /// Number of bytes in chunks that are verified but not visited.
    bytes: usize,
    queues: Vec<Queue>,
    is_stopped: bool,
}

#[derive(Default)]
struct Queue {
    chunks: VecDeque<VerifiedChunk>,
    end: Option<Result<(), ReadError>>,
}

enum Received {
    VerifiedChunk(VerifiedChunk),
    End(Result<(), ReadError>),
    Stopped,
}

impl Pool {
    fn new(segments: usize, bytes_max: usize) -> Self {
        let queues = (0..segments).map(|_| Queue::default()).collect();
        let state = State { next: 0, current: 0, bytes: 0, queues, is_stopped: false };
        Self { state: Mutex::new(state), changed: Condvar::new(), bytes_max }
    }

    /// Verifies one segment after another, until there are no more or the caller stops.
    fn work(&self, spans: &[Span], mut disk: impl Disk) {
        // If this thread panics, the caller must not wait for it.
        let stop = StopOnDrop(self);
        loop {
            let number = {
                let mut state = self.lock();
                let number = state.next;
                state.next += 1;
                if state.is_stopped || number >= spans.len() {
                    break;
                }
                number
            };
            let result = verify(spans[number].clone(), &mut disk, |verified| self.put(number, verified));
            self.lock().queues[number].end = Some(result);
            self.changed.notify_all();
        }
        std::mem::forget(stop);
    }

    /// Queues a chunk once the queue has capacity, or at once if the caller waits for this segment. Breaks if the
    /// caller has stopped.
    fn put(&self, number: usize, verified: VerifiedChunk) -> ControlFlow<()> {
        let mut state = self.lock();
        while state.bytes >= self.bytes_max && state.current != number && !state.is_stopped {
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        if state.is_stopped {
            return ControlFlow::Break(());
        }
        state.bytes += verified.chunk.len();
        state.queues[number].chunks.push_back(verified);
        drop(state);
        self.changed.notify_all();
        ControlFlow::Continue(())
    }

    /// Waits for the next chunk of a segment. After the last chunk, returns the segment's result.
    fn take(&self, number: usize) -> Received {
        let mut state = self.lock();
        if state.current != number {
            state.current = number;
            self.changed.notify_all();
        }
        loop {
            let state_now = &mut *state;
            let queue = &mut state_now.queues[number];
            if let Some(verified) = queue.chunks.pop_front() {
                state_now.bytes -= verified.chunk.len();
                self.changed.notify_all();
                return Received::VerifiedChunk(verified);
            }
            if let Some(result) = queue.end.take() {
                return Received::End(result);
            }
            if state_now.is_stopped {
                return Received::Stopped;
            }
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// No code that can panic runs under this lock, so the state is consistent even if the lock is poisoned.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Stops all threads and the caller when it is dropped.
struct StopOnDrop<'a>(&'a Pool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.lock().is_stopped = true;
        self.0.changed.notify_all();
    }
}

/// Reads and verifies the live entries of a segment, and passes them on chunk by chunk.
fn verify(
    span: Span,
    disk: &mut impl Disk,
    mut put: impl FnMut(VerifiedChunk) -> ControlFlow<()>,
) -> Result<(), ReadError> {
    let mut cursor = Cursor::new(span.into());
    let mut verified = VerifiedChunk { chunk: Bytes::new(), frames: Vec::new() };
    loop {
        let sought = cursor.seek();
        let is_entry = matches!(sought, Ok(None)) && cursor.is_ready();
        // The cursor leaves the chunk unless it is at an entry. Pass on the chunk's entries first, before any error
        // after them.
        if !is_entry && !verified.frames.is_empty() && put(std::mem::take(&mut verified)).is_break() {
            return Ok(());
        }
        if let Some(op) = sought? {
            reads::perform(&mut cursor, disk, op)?;
            continue;
        }
        match cursor.take_position() {
            Ok(Some(position)) => {
                if verified.frames.is_empty() {
                    verified.chunk = cursor.share_chunk();
                }
                verified.frames.push(position);
            }
            end => {
                if !verified.frames.is_empty() {
                    let _stopped = put(verified);
                }
                return end.map(drop);
            }
        }
    }
}

/// Number of verified bytes per thread that may wait for the caller: one segment of the default size.
const BYTES_AHEAD_PER_THREAD: usize = 64 << 20;
