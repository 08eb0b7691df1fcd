//! The way from the callers of `run` and `exec` to the kernel that runs their programs, and back.

#![cfg_attr(
    not(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu")),
    allow(dead_code, reason = "no kernel runs here")
)]

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use samestep_provider_traits::simulator;

use crate::error::RunError;
use crate::settings::{Inherited, Output, Settings, Stop};

/// A program that has not started. If it is an executable, its first argument is its name.
pub(crate) struct Job {
    pub(crate) settings: Settings,
    pub(crate) output: Output,
    pub(crate) stop: Option<Stop>,
    pub(crate) container: Option<Rc<Attachment>>,
    pub(crate) is_command: bool,
}

/// The last steps of a run, which its caller performs.
pub(crate) type Finish = Pin<Box<dyn Future<Output = Result<(), RunError>>>>;

/// The state that a caller and its kernel share.
#[derive(Default)]
pub(crate) struct Slot {
    /// Set until the kernel starts it.
    pub(crate) job: RefCell<Option<Job>>,
    /// Whether the caller has dropped its future.
    pub(crate) is_abandoned: Cell<bool>,
    finish: RefCell<Option<Finish>>,
    /// Unset while the caller is polled, so that it does not wake itself.
    waker: RefCell<Option<Waker>>,
}

/// The slots of a kernel.
#[derive(Default)]
pub(crate) struct Inbox {
    slots: RefCell<Vec<Rc<Slot>>>,
    is_closed: Cell<bool>,
}

/// The caller's side of a slot. Dropping it kills the program.
pub(crate) struct Ticket {
    inbox: Rc<Inbox>,
    slot: Rc<Slot>,
}

pub(crate) enum Outcome {
    Ended(Finish),
    /// The kernel has ended before the program started.
    NotStarted(Box<Job>),
    /// The kernel has ended while the program ran.
    Lost,
}

/// The state of a [`Container`](crate::Container): its latest kernel, with the settings for commands.
#[derive(Default)]
pub(crate) struct Attachment {
    kernel: RefCell<Option<(Rc<Inbox>, Inherited)>>,
    waiters: RefCell<Vec<Waker>>,
}

impl Slot {
    pub(crate) fn end(&self, finish: Finish) {
        self.finish.replace(Some(finish));
        self.wake();
    }

    fn wake(&self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl Inbox {
    pub(crate) fn submit(self: &Rc<Self>, job: Job) -> Ticket {
        self.wake_all();
        let slot = Rc::new(Slot { job: Some(job).into(), ..Slot::default() });
        self.slots.borrow_mut().push(Rc::clone(&slot));
        Ticket { inbox: Rc::clone(self), slot }
    }

    /// The oldest job that has not started, and its slot.
    pub(crate) fn take_job(&self) -> Option<(Job, Rc<Slot>)> {
        let slots = self.slots.borrow();
        let slot = slots.iter().find(|slot| slot.job.borrow().is_some())?;
        Some((slot.job.take()?, Rc::clone(slot)))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    pub(crate) fn close(&self) {
        self.is_closed.set(true);
        self.wake_all();
    }

    /// The callers of `run` poll the kernel, so this wakes it too.
    fn wake_all(&self) {
        self.slots.borrow().iter().for_each(|slot| slot.wake());
    }
}

impl Ticket {
    /// Waits for the outcome, and calls `drive` at each poll.
    pub(crate) async fn wait(self, mut drive: impl FnMut(&mut Context<'_>)) -> Outcome {
        // The ticket goes before `drive`, whose kernel wakes all slots when it is dropped.
        let ticket = self;
        poll_fn(|cx| {
            ticket.slot.waker.take();
            drive(cx);
            if let Some(finish) = ticket.slot.finish.take() {
                return Poll::Ready(Outcome::Ended(finish));
            }
            if ticket.inbox.is_closed() {
                return Poll::Ready(
                    ticket.slot.job.take().map(Box::new).map_or(Outcome::Lost, Outcome::NotStarted),
                );
            }
            ticket.slot.waker.replace(Some(cx.waker().clone()));
            Poll::Pending
        })
        .await
    }
}

impl Drop for Ticket {
    /// The kernel may have left its wake-ups with this caller, so the others must poll it.
    fn drop(&mut self) {
        self.slot.is_abandoned.set(true);
        self.inbox.slots.borrow_mut().retain(|slot| !Rc::ptr_eq(slot, &self.slot));
        self.inbox.wake_all();
    }
}

impl Attachment {
    /// Returns `false` if the container has another kernel that runs.
    pub(crate) fn attach(&self, inbox: &Rc<Inbox>, inherited: Inherited) -> bool {
        if self.running().is_some_and(|(other, _)| !Rc::ptr_eq(&other, inbox)) {
            return false;
        }
        self.kernel.replace(Some((Rc::clone(inbox), inherited)));
        self.waiters.take().into_iter().for_each(Waker::wake);
        true
    }

    /// Waits until a kernel runs.
    pub(crate) async fn kernel(&self) -> (Rc<Inbox>, Inherited) {
        if self.running().is_none()
            && let Some(simulator) = simulator::current()
        {
            simulator.note_error("a command waits until the program of its container runs");
        }
        poll_fn(|cx| {
            let Some(kernel) = self.running() else {
                let mut waiters = self.waiters.borrow_mut();
                waiters.retain(|waker| !waker.will_wake(cx.waker()));
                waiters.push(cx.waker().clone());
                return Poll::Pending;
            };
            Poll::Ready(kernel)
        })
        .await
    }

    fn running(&self) -> Option<(Rc<Inbox>, Inherited)> {
        self.kernel.borrow().clone().filter(|(inbox, _)| !inbox.is_closed())
    }
}
