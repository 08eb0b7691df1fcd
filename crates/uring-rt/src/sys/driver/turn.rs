//! A turn of the rings: submit, wait, and reap completions.

use std::io;
use std::rc::Rc;

use super::dropped_futures::release_effect;
use super::{
    Completion, Driver, Effect, Outcome, ProvidedBuffer, RingState, State, TAG_IGNORED, USER_DATA_RESERVED,
};
use crate::base::preempt_flags::PreemptReason;
use crate::base::slots::Key;
use crate::sys::ring::sqe::{Opcode, Route};
use crate::sys::ring::{Cqe, Wait, is_retryable, picked_buffer};
use crate::sys::task::WakeTarget;

impl Driver {
    /// Runs one turn of the rings: submits queued operations, waits if `wait` says so, and adds the remaining work to
    /// `effects`. Enters a ring only if there is a reason to, and more than once only for a backlog of
    /// submissions or completions. Never waits while submissions are left.
    ///
    /// # Errors
    ///
    /// If the kernel rejects the call: an invariant of this crate is broken, or the ring is closed.
    pub(crate) fn turn(&mut self, wait: Wait, effects: &mut Vec<Effect>) -> io::Result<()> {
        self.has_woken = false;
        if !self.deferred.is_empty() {
            self.push_deferred();
        }
        let Some((_, others)) = self.rings.split_first() else { return Ok(()) };
        let is_busy = matches!(wait, Wait::No);
        let may_wait = others.iter().all(RingState::is_quiet) || self.turn_others(is_busy, effects)?;
        self.submit_backlog(0, effects)?;
        let main = &self.rings[0];
        let has_events = main.ring.has_events();
        // Do not wait if there are events already, here or from another ring. If the kernel has refused a submission
        // for now, the next turn tries again.
        let has_progress = has_events || !main.backlog.is_empty() || self.has_woken || !effects.is_empty();
        let waits = !is_busy && may_wait && !has_progress;
        // If a ring shows no events, only an enter can produce completions.
        if waits || has_events || main.ring.pending() > 0 {
            self.enter(0, if waits { wait } else { Wait::No })?;
            if self.reap_inline(0, effects) >= POSTED_PER_ENTER && is_busy {
                self.reap_backlog(0, effects)?;
            }
        }
        Ok(())
    }

    /// Runs a turn of all rings except the main one, without waiting. Returns whether they allow the thread to
    /// wait on the main ring.
    #[inline(never)]
    fn turn_others(&mut self, is_busy: bool, effects: &mut Vec<Effect>) -> io::Result<bool> {
        for index in (1..self.rings.len()).rev() {
            if self.rings[index].is_quiet() {
                continue;
            }
            self.submit_backlog(index, effects)?;
            let ring = &self.rings[index].ring;
            let is_poll_ring = self.is_polling() && self.poll == Some(index);
            if is_poll_ring || ring.has_events() || ring.pending() > 0 {
                self.enter(index, Wait::No)?;
                if self.reap(index, effects) >= POSTED_PER_ENTER && is_busy {
                    self.reap_backlog(index, effects)?;
                }
            }
        }
        // A polled device reports completions only when it is asked, so the thread must not sleep.
        Ok(!self.is_polling() && !self.rings[1..].iter().any(RingState::has_submissions))
    }

    /// The kernel posts few completions per enter. A busy shard would fall behind with one enter per turn.
    #[inline(never)]
    fn reap_backlog(&mut self, index: usize, effects: &mut Vec<Effect>) -> io::Result<()> {
        for _ in 1..ENTERS_MAX {
            if !self.rings[index].ring.has_events() {
                break;
            }
            self.enter(index, Wait::No)?;
            if self.reap(index, effects) < POSTED_PER_ENTER {
                break;
            }
        }
        Ok(())
    }

    /// Submits the backlog, in as many calls as it needs. Submissions are left only if the kernel accepts no more for
    /// now.
    #[inline]
    pub(super) fn submit_backlog(&mut self, index: usize, effects: &mut Vec<Effect>) -> io::Result<()> {
        if self.rings[index].backlog.is_empty() { Ok(()) } else { self.submit_all(index, effects) }
    }

    #[cold]
    fn submit_all(&mut self, index: usize, effects: &mut Vec<Effect>) -> io::Result<()> {
        while !self.rings[index].backlog.is_empty() {
            let left = self.rings[index].backlog.len();
            self.flush_backlog(index);
            if self.rings[index].backlog.is_empty() {
                break;
            }
            self.enter(index, Wait::No)?;
            self.reap(index, effects);
            if self.rings[index].backlog.len() == left && self.rings[index].ring.free_entries() == 0 {
                break;
            }
        }
        Ok(())
    }

    fn flush_backlog(&mut self, index: usize) {
        let state = &mut self.rings[index];
        while !state.backlog.is_empty() {
            let linked_len = state.backlog.iter().take_while(|sqe| sqe.is_linked).count();
            let chain_len = state.backlog.len().min(linked_len + 1);
            if !state.may_push(chain_len) {
                return;
            }
            for _ in 0..chain_len {
                let sqe = state.backlog.pop_front().expect("the backlog must contain the whole chain");
                state.push(sqe);
            }
        }
    }

    #[inline(always)]
    pub(super) fn enter(&mut self, index: usize, wait: Wait) -> io::Result<()> {
        self.rings[index].counters.enters += 1;
        match self.rings[index].ring.enter(wait) {
            Err(error) if is_retryable(&error) => {
                // A wait that lasted as long as it was to is no error.
                let has_timed_out = error.raw_os_error() == Some(libc::ETIME);
                self.counters.harmless_errors += u64::from(!has_timed_out);
                Ok(())
            }
            entered => entered,
        }
    }

    /// Handles the completions of a ring, and returns their number.
    #[inline(never)]
    pub(super) fn reap(&mut self, index: usize, effects: &mut Vec<Effect>) -> u64 {
        self.reap_inline(index, effects)
    }

    /// The body of [`Self::reap`]. With the constant index of the main ring, it compiles to much less.
    #[inline(always)]
    fn reap_inline(&mut self, index: usize, effects: &mut Vec<Effect>) -> u64 {
        let before = self.rings[index].counters.completions;
        if self.rings[index].ring.is_kernel() {
            // More completions may arrive meanwhile. They are left to the next turn.
            for _ in 0..REAPED_MAX {
                let Some(cqe) = self.rings[index].ring.next_completion() else { break };
                self.complete(index, cqe, effects);
            }
        } else {
            self.reap_replacement(index, effects);
        }
        if self.latency == Some(index) && self.rings[index].in_flight == 0 {
            self.preempt_flags.clear(PreemptReason::UrgentInFlight);
        }
        if self.fences.may_have_ended() {
            self.update_fences();
        }
        self.rings[index].counters.completions - before
    }

    /// Handles the completions of a ring that is not the kernel's.
    #[inline(never)]
    fn reap_replacement(&mut self, index: usize, effects: &mut Vec<Effect>) {
        let mut cqes = std::mem::take(&mut self.cqes);
        self.rings[index].ring.reap(&mut cqes);
        for cqe in cqes.drain(..) {
            self.complete(index, cqe, effects);
        }
        self.cqes = cqes;
    }

    #[inline(always)]
    fn complete(&mut self, index: usize, cqe: Cqe, effects: &mut Vec<Effect>) {
        self.rings[index].counters.completions += 1;
        if cqe.user_data >= USER_DATA_RESERVED {
            return;
        }
        let buffer = picked_buffer(cqe.flags).map(|buffer| self.picked(index, buffer));
        let key = Key::from_bits(cqe.user_data);
        let is_polled = self.poll == Some(index) && self.records.get(key).is_some();
        if is_polled && self.is_refused(key, cqe.result, effects) {
            return;
        }
        let Some(record) = self.records.get_mut(key) else {
            self.counters.stale += 1;
            if let Some(buffer) = buffer {
                self.give_back(buffer);
            }
            return;
        };
        let tag = record.tag;
        if cqe.has_more() {
            if matches!(record.op, Opcode::SendZeroCopy { .. }) {
                record.result_before = cqe.result;
                // Only the buffer is still in use, for as long as the peer does not take the bytes.
                record.fd = None;
            } else if let Some(samples) = &mut self.samples {
                samples.end(key, &record.op);
            }
            if let Some(owner) = &record.owner {
                let completion = Completion {
                    tag,
                    result: cqe.result,
                    buffer,
                    is_last: false,
                    owned: None,
                    was_reported: false,
                };
                effects.push(Effect::Notify(Rc::clone(owner), completion));
            }
            return;
        }
        self.rings[index].in_flight -= 1;
        if let State::Part(whole, number) = record.state {
            if let Some(payload) = self.records.remove(key).and_then(|part| part.payload) {
                self.payloads.give(payload);
            }
            self.part_ended(whole, number, cqe.result, effects);
            return;
        }
        let result = if cqe.is_notification() { record.result_before } else { cqe.result };
        self.end(key, result, buffer, effects);
    }

    /// Ends an operation, after the last of its parts if it has any.
    #[inline(always)]
    pub(super) fn end(
        &mut self,
        key: Key,
        result: i32,
        buffer: Option<ProvidedBuffer>,
        effects: &mut Vec<Effect>,
    ) {
        let record =
            self.records.get_mut(key).expect("the caller must check that the operation has a record");
        record.fd = None;
        let mut route = Route::Local;
        if let Some(payload) = &mut record.payload {
            payload.charge = None;
            payload.change = None;
            route = payload.route;
        }
        if let Some(samples) = &mut self.samples {
            samples.end(key, &record.op);
        }
        let tag = record.tag;
        match std::mem::replace(&mut record.state, State::Ended(result)) {
            State::Awaited(waker) => {
                if tag != TAG_IGNORED
                    && let Some(owner) = &record.owner
                    && owner.wants_completion(tag)
                {
                    let completion =
                        Completion { tag, result, buffer, is_last: true, owned: None, was_reported: false };
                    effects.push(Effect::Notify(Rc::clone(owner), completion));
                }
                // To queue a task of this thread runs no foreign code, so it is safe under the borrow.
                match waker.map(WakeTarget::wake_here) {
                    Some(Err(other)) => effects.push(Effect::Wake(other)),
                    Some(Ok(())) => self.has_woken = true,
                    None => {}
                }
            }
            State::Detached => self.end_detached(key, buffer, effects),
            State::Ended(_) | State::Part(..) => {
                unreachable!("the kernel completed an operation after its last completion")
            }
        }
        if route != Route::Local {
            self.leave_route(route);
        }
    }

    /// Frees the record of an operation that no future awaits, and passes its outcome to the owner.
    #[inline(never)]
    fn end_detached(&mut self, key: Key, buffer: Option<ProvidedBuffer>, effects: &mut Vec<Effect>) {
        let record =
            self.records.get_mut(key).expect("the caller must check that the operation has a record");
        let (tag, owner) = (record.tag, record.owner.take());
        let Outcome { result, owned, .. } = self.take(key);
        let mut effect = release_effect(owner, tag, result, owned, false);
        if let Effect::Notify(_, completion) = &mut effect {
            completion.buffer = buffer;
        }
        effects.push(effect);
    }
}

/// The maximum number of completions that one turn handles per ring.
const REAPED_MAX: usize = 1 << 14;
/// Linux 6.13 and later complete this many deferred operations per enter.
const POSTED_PER_ENTER: u64 = 20;
/// A turn takes about as many completions as it polls tasks. More would only wait in the receive buffers.
const ENTERS_MAX: usize = 3;
