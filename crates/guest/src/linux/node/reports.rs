//! Outcomes on their way to the program.

use std::cell::{Cell, RefCell};
use std::mem::take;
use std::task::{Context, Poll};

use super::queue::Queue;
use crate::linux::wire::{Event, Outcome};

/// The program is woken for all but one kind of outcomes: that bytes were sent matters only if a socket is full. Such
/// an outcome goes along with the next other one. This halves the number of turns of most programs.
#[derive(Default)]
pub(super) struct Reports {
    events: Queue<Event>,
    /// Bytes that were sent while no socket was full.
    sent: RefCell<Vec<Event>>,
    awaits_sends: Cell<bool>,
}

impl Reports {
    pub(super) fn push(&self, event: Event) {
        if matches!(event.outcome, Outcome::Sent(Ok(_))) && !self.awaits_sends.get() {
            self.sent.borrow_mut().push(event);
        } else {
            self.events.push(event);
        }
    }

    /// Says whether a thread of the program may wait until bytes are sent.
    pub(super) fn set_awaits_sends(&self, awaits_sends: bool) {
        self.awaits_sends.set(awaits_sends);
        if awaits_sends {
            self.take_sent().into_iter().for_each(|event| self.events.push(event));
        }
    }

    /// All outcomes, once there is one that the program waits for.
    pub(super) fn poll_all(&self, cx: &mut Context<'_>) -> Poll<Vec<Event>> {
        self.events.poll_all(cx).map(|events| {
            let mut all = self.take_sent();
            all.extend(events);
            all
        })
    }

    /// The outcomes that the program does not wait for.
    pub(super) fn take_sent(&self) -> Vec<Event> {
        take(&mut *self.sent.borrow_mut())
    }
}
