//! A bounded queue between one producer thread and one consumer thread (L. Lamport, 1983).
//!
//! Each side remembers the other's position, and reads it again only when the queue seems full or empty. Each position
//! shares a cache line with the doorbell for the task that waits for it to advance, as both are read together.

use std::mem::MaybeUninit;
use std::sync::Arc;
use std::task::Waker;

use super::doorbell::Doorbell;
use crate::base::atomics::{AtomicBool, AtomicUsize, Ordering, UnsafeCell};

/// The end that adds values.
#[derive(Debug)]
pub(crate) struct Producer<T> {
    queue: Arc<Queue<T>>,
    tail: usize,
    head_seen: usize,
}

/// The end that removes values.
#[derive(Debug)]
pub(crate) struct Consumer<T> {
    queue: Arc<Queue<T>>,
    head: usize,
    tail_seen: usize,
}

#[derive(Debug)]
struct Queue<T> {
    /// The number of cells is a power of two.
    cells: Box<[UnsafeCell<MaybeUninit<T>>]>,
    capacity: usize,
    /// Whether one end was closed.
    is_closed: AtomicBool,
    /// The number of values removed so far.
    head: Position,
    /// The number of values added so far.
    tail: Position,
}

/// Aligned to two cache lines, as processors fetch them in pairs.
#[derive(Debug)]
#[repr(align(128))]
struct Position {
    /// Wraps around.
    count: AtomicUsize,
    /// Rung after `count` has advanced.
    bell: Doorbell,
}

// SAFETY: a value is in the queue, where nothing accesses it, or was moved out: it goes from one thread to the other.
unsafe impl<T: Send> Send for Queue<T> {}
// SAFETY: each cell is touched by the producer or by the consumer, as `head` and `tail` say, and never by both; there
// is one of each, and their methods take them exclusively.
unsafe impl<T: Send> Sync for Queue<T> {}

/// Creates a queue of at most `capacity` values, but at least one.
pub(crate) fn queue<T>(capacity: usize) -> (Producer<T>, Consumer<T>) {
    let capacity = capacity.max(1);
    let cells = (0..capacity.next_power_of_two()).map(|_| UnsafeCell::new(MaybeUninit::uninit())).collect();
    let is_closed = AtomicBool::new(false);
    let queue = Arc::new(Queue { cells, capacity, is_closed, head: Position::new(), tail: Position::new() });
    (Producer { queue: Arc::clone(&queue), tail: 0, head_seen: 0 }, Consumer { queue, head: 0, tail_seen: 0 })
}

impl<T> Producer<T> {
    /// Adds a value, or returns it if the queue is full.
    pub(crate) fn push(&mut self, value: T) -> Result<(), T> {
        if self.tail.wrapping_sub(self.head_seen) == self.queue.capacity {
            self.head_seen = self.queue.head.count.load(Ordering::Acquire);
            if self.tail.wrapping_sub(self.head_seen) == self.queue.capacity {
                return Err(value);
            }
        }
        // SAFETY: the cell is not between head and tail, so the producer owns it, and it holds no value.
        self.queue.cell(self.tail).with_mut(|cell| unsafe { cell.cast::<T>().write(value) });
        self.tail = self.tail.wrapping_add(1);
        self.queue.tail.count.store(self.tail, Ordering::Release);
        Ok(())
    }

    /// Wakes the task that waits for a value. Call this after adding one.
    pub(crate) fn ring(&self) {
        self.queue.tail.bell.ring();
    }

    /// Registers `waker` to be woken when there is capacity. Check the queue once more after this call.
    pub(crate) fn await_capacity(&self, waker: &Waker) {
        self.queue.head.bell.register(waker);
    }

    /// Closes the queue, and wakes the task that waits at the other end.
    pub(crate) fn close(&self) {
        self.queue.close();
        self.ring();
    }

    /// Whether either end was closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }
}

impl<T> Consumer<T> {
    /// Removes the oldest value.
    pub(crate) fn pop(&mut self) -> Option<T> {
        if self.is_empty() {
            return None;
        }
        // SAFETY: the cell is between head and tail, so the consumer owns it. It holds a value, which is moved out only
        // once, because the head advances.
        let value = self.queue.cell(self.head).with_mut(|cell| unsafe { cell.cast::<T>().read() });
        self.head = self.head.wrapping_add(1);
        self.queue.head.count.store(self.head, Ordering::Release);
        Some(value)
    }

    /// Whether the queue is empty.
    pub(crate) fn is_empty(&mut self) -> bool {
        if self.head == self.tail_seen {
            self.tail_seen = self.queue.tail.count.load(Ordering::Acquire);
        }
        self.head == self.tail_seen
    }

    /// Wakes the task that waits for capacity. Call this after removing a value.
    pub(crate) fn ring(&self) {
        self.queue.head.bell.ring();
    }

    /// Registers `waker` to be woken when there is a value. Check the queue once more after this call.
    pub(crate) fn await_value(&self, waker: &Waker) {
        self.queue.tail.bell.register(waker);
    }

    /// Closes the queue, and wakes the task that waits at the other end.
    pub(crate) fn close(&self) {
        self.queue.close();
        self.ring();
    }

    /// Whether either end was closed. After this returns true, a check of the queue sees all values that were added
    /// before.
    pub(crate) fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }
}

impl Position {
    fn new() -> Self {
        Self { count: AtomicUsize::new(0), bell: Doorbell::new() }
    }
}

impl<T> Queue<T> {
    fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    fn cell(&self, position: usize) -> &UnsafeCell<MaybeUninit<T>> {
        &self.cells[position & (self.cells.len() - 1)]
    }
}

impl<T> Drop for Queue<T> {
    fn drop(&mut self) {
        let (mut head, tail) =
            (self.head.count.load(Ordering::Relaxed), self.tail.count.load(Ordering::Relaxed));
        while head != tail {
            // SAFETY: between head and tail there are values, and the queue has no other owner.
            self.cell(head).with_mut(|cell| unsafe { cell.cast::<T>().drop_in_place() });
            head = head.wrapping_add(1);
        }
    }
}
