//! The record of an operation in flight.
//!
//! Each idle connection has a record, for a receive that owns nothing. So the parts that only operations with a buffer
//! need are in a separate [`Payload`].

use std::rc::Rc;

use samestep_os_files::Change;

use super::split::SplitTransfer;
use super::{CompletionHandler, Outcome, Owned, RingId, Tag};
use crate::base::slots::Key;
use crate::io_scheduler::Charge;
use crate::sys::ring::descriptor::KeptOpen;
use crate::sys::ring::erased::Erased;
use crate::sys::ring::sqe::{Opcode, Route};
use crate::sys::task::WakeTarget;

/// The state of an operation in flight.
pub(super) struct Record {
    pub(super) owner: Option<Rc<dyn CompletionHandler>>,
    pub(super) tag: Tag,
    pub(super) ring: RingId,
    pub(super) op: Opcode,
    /// Released as soon as the kernel is done with the descriptor's number, so an idle future keeps no file open.
    pub(super) fd: Option<KeptOpen>,
    /// The result of a zero-copy send that has not released its buffer yet.
    pub(super) result_before: i32,
    pub(super) payload: Option<Box<Payload>>,
    pub(super) state: State,
}

const _: () = assert!(size_of::<Record>() <= 96, "the size counts for each idle connection");

pub(super) enum State {
    Awaited(Option<WakeTarget>),
    Detached,
    /// A part of another operation, with the part's number.
    Part(Key, usize),
    /// The operation has ended with this result, and its future has not been polled since.
    Ended(i32),
}

/// The values that an operation owns.
#[derive(Default)]
pub(super) struct Payload {
    pub(super) owned: Option<Erased>,
    /// The maximum number of bytes that the operation writes to its buffer, if it fills one.
    pub(super) fills: Option<u32>,
    /// Present if the operation is split into parts.
    pub(super) parts: Option<Box<SplitTransfer>>,
    /// The charge for the device's time. Dropped when the operation has ended.
    pub(super) charge: Option<Charge>,
    /// Present until the end of an operation that may change a file or a name.
    pub(super) change: Option<Change>,
    pub(super) route: Route,
}

/// Empty payloads, so that an operation needs no allocation. There are never more than were in use at one time.
#[derive(Default)]
#[expect(clippy::vec_box, reason = "the allocations are what is reused")]
pub(super) struct SparePayloads(Vec<Box<Payload>>);

impl SparePayloads {
    #[expect(clippy::unnecessary_box_returns, reason = "the allocation is reused")]
    #[inline(always)]
    pub(super) fn take(&mut self) -> Box<Payload> {
        self.0.pop().unwrap_or_default()
    }

    /// Takes back the payload of an operation that has ended, and returns its values.
    #[inline(always)]
    pub(super) fn give(&mut self, mut payload: Box<Payload>) -> (Option<Erased>, Option<u32>) {
        let values = (payload.owned.take(), payload.fills.take());
        payload.parts = None;
        payload.charge = None;
        self.0.push(payload);
        values
    }
}

impl Record {
    /// Converts the record of an operation that has ended with `result`.
    #[inline(always)]
    pub(super) fn into_outcome(self, result: i32, spares: &mut SparePayloads) -> Outcome {
        let (value, fills) = match self.payload {
            Some(payload) => spares.give(payload),
            None => (None, None),
        };
        Outcome { result, owned: Owned::new(value, fills, result), _owner: self.owner }
    }

    /// The parts of a split operation.
    pub(super) fn parts(&mut self) -> &mut SplitTransfer {
        let parts = self.payload.as_mut().and_then(|payload| payload.parts.as_mut());
        parts.expect("a part must belong to a split operation")
    }
}
