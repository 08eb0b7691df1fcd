//! Keeps a thread that spins or counts on an atomic from stopping other threads and the clock.
//!
//! The atomic operations of a thread between two system calls or allocations are counted in *rounds*. A short
//! computation never finishes one. If the thread's state after a round is one that it had before, it is waiting.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use super::Visit;
use crate::kernel::ThreadId;

/// A thread's next step after a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Round {
    Continue,
    /// It lets other threads run.
    Yield,
    /// It has computed for this time.
    Work(Duration),
    /// It waits for at most this time, until another thread may have changed memory.
    Wait {
        timeout: Duration,
        is_first: bool,
    },
}

#[derive(Debug, Default)]
pub(in crate::kernel) struct Spins {
    threads: BTreeMap<ThreadId, Spin>,
    /// The threads in a [`Round::Wait`].
    pub(in crate::kernel) waiting: Vec<ThreadId>,
    /// Whether a thread has computed for [`FREE_ROUNDS`]. From then on, each round takes time.
    is_busy: bool,
}

#[derive(Debug, Default)]
struct Spin {
    /// [`Visit::calls`] since the first round began.
    calls: u64,
    visits: u32,
    has_paused: bool,
    rounds: u32,
    /// The states after the last rounds.
    states: [u64; 8],
    /// Number of consecutive rounds that ended in a known state.
    waits: u32,
}

impl Spins {
    /// Counts `visits` operations. Returns whether they end a round.
    pub(super) fn count(&mut self, thread: ThreadId, visit: Visit, visits: u16) -> bool {
        let spin = self.threads.entry(thread).or_default();
        if spin.calls != visit.calls {
            // The visits may have come before the last call.
            *spin = Spin { calls: visit.calls, ..Spin::default() };
            return false;
        }
        spin.visits += u32::from(visits) * if visit.is_pause { PAUSE_WEIGHT } else { 1 };
        spin.has_paused |= visit.is_pause;
        spin.visits >= ROUND_VISITS
    }

    /// `state` is a hash of the thread's registers and stack.
    pub(in crate::kernel) fn end_round(&mut self, thread: ThreadId, state: u64) -> Round {
        let spin = self.threads.entry(thread).or_default();
        let (has_paused, is_known) = (take(&mut spin.has_paused), spin.states.contains(&state));
        spin.visits = 0;
        if is_known {
            let timeout = WAIT_MIN * 4_u32.pow(spin.waits.min(WAIT_STEPS_MAX));
            spin.waits = spin.waits.saturating_add(1);
            return Round::Wait { timeout, is_first: spin.waits == 1 };
        }
        spin.states.rotate_right(1);
        spin.states[0] = state;
        spin.waits = 0;
        spin.rounds += 1;
        self.is_busy |= spin.rounds >= FREE_ROUNDS;
        if self.is_busy {
            // Rounds take ever longer, so that a loop that counts until a distant timeout ends soon.
            Round::Work(ROUND_TIME * (1 + spin.rounds / FREE_ROUNDS))
        } else if has_paused {
            Round::Yield
        } else {
            Round::Continue
        }
    }

    /// The thread runs again after a round. Returns whether its next visit ends another one.
    ///
    /// Returns `true` if other threads made calls during its wait. It most likely still waits, and each of their steps
    /// would otherwise cost two whole rounds.
    pub(in crate::kernel) fn resume(&mut self, thread: ThreadId, calls: u64) -> bool {
        self.waiting.retain(|spinner| *spinner != thread);
        let spin = self.threads.entry(thread).or_default();
        let is_checked_soon = spin.waits > 0 && spin.calls != calls;
        if is_checked_soon {
            *spin = Spin { calls, visits: ROUND_VISITS, states: spin.states, ..Spin::default() };
        }
        is_checked_soon
    }

    pub(super) fn remove(&mut self, thread: ThreadId) {
        self.threads.remove(&thread);
    }
}

const ROUND_VISITS: u32 = 1 << 16;
/// A round has 256 pauses. Locks spin less than that before they sleep.
const PAUSE_WEIGHT: u32 = ROUND_VISITS / 256;
pub(super) const VISITS_UNSEEN_MAX: u16 = 4096;
pub(super) const PAUSES_UNSEEN_MAX: u16 = 64;
/// About a million operations take no time.
const FREE_ROUNDS: u32 = 16;
/// About 8 ns per operation.
const ROUND_TIME: Duration = Duration::from_micros(500);
const WAIT_MIN: Duration = Duration::from_millis(1);
/// Up to 16 s.
const WAIT_STEPS_MAX: u32 = 7;
