//! Events that tests inspect and inject, under the names of moonpool-sim.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::time::Duration;

/// An event that a test injects into a world with [`SimWorld::schedule_event`](crate::SimWorld::schedule_event). Events
/// that the world records are called [`Traced`](crate::Traced).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// Wakes a task.
    Timer {
        /// The task's number, see [`SimJoinHandle::id`](crate::SimJoinHandle::id).
        task_id: u64,
    },
    /// Acts on a connection. No effect if the connection no longer exists.
    Network {
        /// The connection's number, see [`SimTcpStream::connection`](crate::SimTcpStream::connection).
        connection_id: u64,
        /// The operation on the connection.
        operation: NetworkOperation,
    },
    /// Changes the state of a connection or listener. No effect if the connection or listener no longer exists.
    Connection {
        /// The connection's number, see [`SimTcpStream::connection`](crate::SimTcpStream::connection). For
        /// [`BindComplete`](ConnectionStateChange::BindComplete), the listener's number, see
        /// [`SimTcpListener::number`](crate::SimTcpListener::number).
        id: u64,
        /// The change of state.
        state: ConnectionStateChange,
    },
    /// Wakes all tasks, so that they can end.
    Shutdown,
}

/// An operation that [`Event::Network`] performs on a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NetworkOperation {
    /// Sends bytes to the accepting end, as if the connecting end had written them after its earlier writes. Bytes
    /// that do not fit into the stream are lost.
    DataDelivery {
        /// The bytes to send.
        data: Vec<u8>,
    },
    /// Delivers all bytes that are in flight, in both directions, unless a fault holds them back.
    ProcessSendBuffer,
}

/// A change that [`Event::Connection`] makes to a connection or listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConnectionStateChange {
    /// Lets the listener accept all connections that have reached it, without further delay.
    BindComplete,
    /// Completes a connection attempt immediately, even one that would have received no response.
    ConnectionReady,
    /// Ends all stalls of the connection, and all stalls of the links that it uses.
    ClogClear,
    /// Ends partitions that block a link of the connection.
    PartitionRestore,
}

/// An event and its due time. The ordering is reversed for use in a [`BinaryHeap`]: the earlier event is the greater.
/// Of two events that are due at the same time, the one with the lower `sequence` is the greater.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledEvent {
    time: Duration,
    event: Event,
    /// Orders events that are due at the same time: the lowest comes first.
    pub sequence: u64,
}

impl ScheduledEvent {
    /// Creates an event that is due at `time`, counted from the start of the world. Of the events that are due at the
    /// same time, the one with the lowest `sequence` comes first.
    pub const fn new(time: Duration, event: Event, sequence: u64) -> Self {
        Self { time, event, sequence }
    }

    /// The time at which the event is due, counted from the start of the world.
    pub const fn time(&self) -> Duration {
        self.time
    }

    /// The event to inject.
    pub const fn event(&self) -> &Event {
        &self.event
    }

    /// Consumes this value, and returns the event.
    pub fn into_event(self) -> Event {
        self.event
    }
}

impl Ord for ScheduledEvent {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.time, other.sequence).cmp(&(self.time, self.sequence))
    }
}

impl PartialOrd for ScheduledEvent {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A queue of events, ordered by time and then by sequence number. For use in tests: the world does not read this
/// queue.
#[derive(Clone, Debug, Default)]
pub struct EventQueue {
    heap: BinaryHeap<ScheduledEvent>,
}

impl EventQueue {
    /// An empty queue.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an event.
    pub fn schedule(&mut self, event: ScheduledEvent) {
        self.heap.push(event);
    }

    /// Removes and returns the earliest event.
    pub fn pop_earliest(&mut self) -> Option<ScheduledEvent> {
        self.heap.pop()
    }

    /// Returns the earliest event without removing it.
    pub fn peek_earliest(&self) -> Option<&ScheduledEvent> {
        self.heap.peek()
    }

    /// Whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.heap.is_empty()
    }

    /// The number of events.
    pub fn len(&self) -> usize {
        self.heap.len()
    }
}
