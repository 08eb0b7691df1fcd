//! The tasks that are ready to run. They are stored outside the world's core, so a waker may be called whatever is
//! borrowed.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::kernel::task_waker::TaskRef;
use crate::world::round::Round;

/// The ready tasks, in the order in which they were woken.
///
/// They run in rounds. A task that is woken during a round runs in the next one, so a task that yields lets all
/// others run first, whatever the order within a round. Each call takes a few steps, however many tasks are ready.
#[derive(Debug, Default)]
pub(crate) struct Ready {
    slots: Vec<Flags>,
    round: Round,
    /// Tasks that were removed are replaced by [`Round::GONE`].
    next_round: Vec<u32>,
    /// The priority, ticket and slot of each task that is picked by priority.
    by_priority: BinaryHeap<Reverse<(u64, u32, u32)>>,
    next_ticket: u32,
    /// The number of ready tasks.
    count: usize,
    polled: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
struct Flags {
    generation: u32,
    queue: Queue,
    /// The task's position in its queue, or its ticket.
    position: u32,
    is_taken: bool,
    woke_itself: bool,
}

/// The queue that a task is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Queue {
    None,
    Round,
    NextRound,
    ByPriority,
}

impl Ready {
    /// Registers a task in `slot` and queues it. Returns its generation.
    pub(super) fn open(&mut self, slot: u32) -> u32 {
        let index = slot as usize;
        if index == self.slots.len() {
            let queue = Queue::None;
            self.slots.push(Flags { generation: 0, queue, position: 0, is_taken: false, woke_itself: false });
        }
        self.slots[index].is_taken = true;
        self.queue(slot);
        self.slots[index].generation
    }

    /// Removes the task in `slot`. Its wakers have no effect from now on.
    pub(super) fn close(&mut self, slot: u32) {
        let flags = &mut self.slots[slot as usize];
        let queue = std::mem::replace(&mut flags.queue, Queue::None);
        flags.generation = TaskRef::generation_after(flags.generation);
        flags.is_taken = false;
        self.count -= usize::from(queue != Queue::None);
        match queue {
            Queue::Round => self.round.remove(flags.position),
            Queue::NextRound => self.next_round[flags.position as usize] = Round::GONE,
            // The ticket in the heap is now invalid.
            Queue::ByPriority | Queue::None => {}
        }
    }

    /// Queues the task in `slot`, unless it is already queued or that generation is over.
    #[inline]
    pub(super) fn wake(&mut self, slot: u32, generation: u32) {
        let Some(flags) = self.slots.get_mut(slot as usize) else { return };
        if flags.generation != generation || !flags.is_taken {
            return;
        }
        flags.woke_itself |= self.polled == Some(slot);
        if flags.queue == Queue::None {
            self.queue(slot);
        }
    }

    #[inline]
    fn queue(&mut self, slot: u32) {
        let flags = &mut self.slots[slot as usize];
        flags.queue = Queue::NextRound;
        // There are at most 2^20 tasks.
        flags.position = u32::try_from(self.next_round.len()).unwrap_or(u32::MAX);
        self.next_round.push(slot);
        self.count += 1;
    }

    /// Combines [`Self::wake`] and [`Self::take`] for use while no task is ready. Returns whether the task exists.
    #[inline]
    pub(super) fn take_woken(&mut self, slot: u32, generation: u32) -> bool {
        let Some(flags) = self.slots.get_mut(slot as usize) else { return false };
        if flags.generation != generation || !flags.is_taken {
            return false;
        }
        flags.woke_itself = false;
        true
    }

    /// The number of tasks in this round. If the round is over, starts the next one.
    pub(super) fn round_len(&mut self) -> usize {
        if self.round.is_empty() {
            self.begin_round();
        }
        self.round.len()
    }

    /// Takes the task at position `nth` of this round, for polling.
    pub(super) fn take(&mut self, nth: usize) -> Option<u32> {
        let slot = self.round.take(nth)?;
        Some(self.taken(slot))
    }

    /// Takes the first task for which `is_it` returns `true`, or else the one that has waited longest.
    pub(super) fn take_first(&mut self, is_it: impl Fn(u32) -> bool) -> Option<u32> {
        self.begin_round();
        let position = self.round.find(is_it).or_else(|| self.round.find(|_| true))?;
        let slot = self.round.slot(position);
        self.round.remove(position);
        Some(self.taken(slot))
    }

    /// Takes the task with the lowest `priority`, and among equals the one that has waited longest. A task's
    /// priority may only change while it is polled.
    pub(super) fn take_by_priority(&mut self, priority: impl Fn(u32) -> u64) -> Option<u32> {
        for slot in self.next_round.drain(..).filter(|slot| *slot != Round::GONE) {
            let ticket = self.next_ticket;
            self.next_ticket += 1;
            let flags = &mut self.slots[slot as usize];
            (flags.queue, flags.position) = (Queue::ByPriority, ticket);
            self.by_priority.push(Reverse((priority(slot), ticket, slot)));
        }
        while let Some(Reverse((_, ticket, slot))) = self.by_priority.pop() {
            let flags = &self.slots[slot as usize];
            if flags.queue == Queue::ByPriority && flags.position == ticket {
                return Some(self.taken(slot));
            }
        }
        // Without queued tasks, tickets can start from 0 again, so they stay low.
        self.next_ticket = 0;
        None
    }

    fn taken(&mut self, slot: u32) -> u32 {
        let flags = &mut self.slots[slot as usize];
        flags.queue = Queue::None;
        flags.woke_itself = false;
        self.count -= 1;
        slot
    }

    /// Appends the tasks of the next round to this one.
    fn begin_round(&mut self) {
        for slot in self.next_round.drain(..).filter(|slot| *slot != Round::GONE) {
            let flags = &mut self.slots[slot as usize];
            (flags.queue, flags.position) = (Queue::Round, self.round.push(slot));
        }
    }

    /// Notes which task is being polled, if any.
    #[inline]
    pub(super) fn set_polled(&mut self, slot: Option<u32>) {
        self.polled = slot;
    }

    /// Whether the task in `slot` woke itself since it was taken.
    pub(super) fn woke_itself(&self, slot: u32) -> bool {
        self.slots[slot as usize].woke_itself
    }

    /// Whether no task is ready.
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The generation of the task in `slot`.
    #[inline]
    pub(super) fn generation(&self, slot: u32) -> u32 {
        self.slots[slot as usize].generation
    }

    /// The generation of the task in `slot`, or `None` if the world has no such slot.
    #[inline]
    pub(super) fn peek(&self, slot: u32) -> Option<u32> {
        self.slots.get(slot as usize).map(|flags| flags.generation)
    }
}
