//! The driver: owns every buffer that the kernel may touch, until the kernel is done with it.
//!
//! Each operation has a record from its submission to its last completion. A future holds only the record's key, so
//! dropping the future frees nothing. The operation's result then goes to the record's [`CompletionHandler`]. All
//! operations must have ended before the driver is freed; otherwise it leaks their buffers: see [`Driver::drain`].

#![expect(
    clippy::inline_always,
    reason = "calls would copy the large values of each operation several times"
)]

mod counters;
mod deferred;
mod drain;
mod dropped_futures;
mod fences;
mod outcome;
mod polled;
mod provided;
mod record;
mod routes;
mod samples;
pub(crate) mod split;
mod turn;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, RawFd};
use std::rc::Rc;
use std::task::{Context, Waker};
use std::time::Duration;

use samestep_os_files::Changes;

pub use self::counters::RingStats;
pub(crate) use self::counters::{DriverCounters, RingCounters};
pub(crate) use self::dropped_futures::OnDrop;
pub(crate) use self::outcome::{Closed, Outcome, Owned, outcome};
use self::provided::ProvidedBuffers;
use self::record::{Record, SparePayloads, State};
use self::samples::Samples;
use super::ring::{Cqe, Registered};
use super::task::WakeTarget;
use crate::base::preempt_flags::{PreemptFlags, PreemptReason};
use crate::base::slots::{Key, Slots};
use crate::sys::memory::receive_buffers::Arena;
use crate::sys::memory::registered_arena::DmaArena;
use crate::sys::ring::descriptor::{Descriptor, KeptOpen};
use crate::sys::ring::handle::RingHandle;
use crate::sys::ring::message::USER_DATA_SILENT;
use crate::sys::ring::sqe::{Opcode, Route, Sqe, Submission};

/// The owner of an operation, such as a socket or file. Gets the results that no future awaits.
pub(crate) trait CompletionHandler {
    /// Handles a completion of an operation that was started with `tag`.
    ///
    /// Called without a borrow of the driver:
    ///
    /// - for each completion of a detached operation;
    /// - for the last completion of an awaited one, if [`Self::wants_completion`] returns true;
    /// - for the result of a zero-copy send, before the last completion, which releases the buffer;
    /// - if the awaiting future is dropped, with the values that it did not take.
    fn on_completion(self: Rc<Self>, completion: Completion);

    /// Notes the last completion of an awaited operation, whose buffers go to the future. Returns whether
    /// [`Self::on_completion`] is to be called as well. Called under a borrow of the driver, so it must not wake a
    /// task.
    fn wants_completion(&self, _tag: Tag) -> bool {
        true
    }

    /// Calls `each` for every waker that waits for this owner, with the reason unless that is the operation in flight.
    fn each_waiter(&self, _each: &mut dyn FnMut(&Waker, Option<&'static str>)) {}
}

/// One completion, as its owner gets it.
pub(crate) struct Completion {
    /// The tag that the owner gave to the operation.
    pub(crate) tag: Tag,
    /// The result, or a negated error number.
    pub(crate) result: i32,
    /// The ring's buffer that was filled, if the operation picked one. The owner has it until it gives it back.
    pub(crate) buffer: Option<ProvidedBuffer>,
    /// Whether this is the operation's last completion.
    pub(crate) is_last: bool,
    /// The operation's buffers, at the last completion of a detached one. Those of an awaited operation go to its
    /// future.
    pub(crate) owned: Option<Owned>,
    /// Whether the owner was notified of this completion before, while a future still awaited the operation. Only
    /// `owned` is new then.
    pub(crate) was_reported: bool,
}

/// A buffer that the ring does not have at the moment. This is the only handle to it, and must be given
/// [back](Driver::give_back).
#[derive(Debug, PartialEq, Eq)]
#[must_use = "a buffer that is not given back is lost to the ring"]
pub(crate) struct ProvidedBuffer {
    ring_index: usize,
    buffer: u16,
}

/// The owner's own number for an operation. Owners are not notified when an awaited operation with tag [`TAG_IGNORED`]
/// ends.
pub(crate) type Tag = u8;

/// The receiver of an operation's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AwaitMode {
    /// A future, which polls the key.
    Awaited,
    /// The owner, through its [`CompletionHandler`].
    Detached,
}

/// The rings, and the records of the operations in flight.
pub(crate) struct Driver {
    /// The rings. The main one is the first.
    rings: Vec<RingState>,
    /// Index of the latency ring, if there is one.
    latency: Option<usize>,
    /// Index of the ring for zero-copy sends, if there is one.
    zero_copy: Option<usize>,
    /// Index of the ring for writes to remote files, if it was created.
    remote_writes: Option<usize>,
    /// Index of the poll ring, if it was created.
    poll: Option<usize>,
    /// Freed only after all rings are drained; otherwise leaked.
    records: ManuallyDrop<Slots<Record>>,
    payloads: SparePayloads,
    /// Flags whether operations may be in flight on the latency ring.
    preempt_flags: Rc<PreemptFlags>,
    cqes: Vec<Cqe>,
    /// Submissions for the main ring, see [`Self::start_deferred`].
    deferred: Vec<Sqe>,
    deferred_batch: u64,
    /// Memory that is registered with all rings, including those created later.
    arena: Option<Rc<DmaArena>>,
    /// The files that are registered with the rings, which find a file's slot by the number of its descriptor.
    files: BTreeMap<RawFd, KeptOpen>,
    fences: fences::Fences,
    /// The operations in flight that may change a file or a name.
    changes: Changes,
    routes: routes::Routes,
    counters: DriverCounters,
    /// Counters of rings that were closed.
    counters_before: Vec<RingCounters>,
    /// Present if durations are sampled.
    samples: Option<Box<Samples>>,
    phase: Phase,
    /// Whether the last turn woke a task.
    has_woken: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Open,
    /// Operations are in flight, and no new ones start.
    Draining,
    /// No operation is in flight, and the rings are closed.
    Drained,
    /// Some operations did not end, so their buffers are leaked.
    Leaked,
}

/// One ring and the submissions that do not fit into it yet.
struct RingState {
    ring: ManuallyDrop<RingHandle>,
    /// The buffers that its receives pick from, if it has any. Freed only after all rings are drained; otherwise
    /// leaked.
    arena: Option<ManuallyDrop<Arena>>,
    supply: ProvidedBuffers,
    backlog: VecDeque<Sqe>,
    in_flight: usize,
    counters: RingCounters,
    /// Whether events on this ring wake a thread that waits on the main one.
    are_events_signalled: bool,
}

/// Selects a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RingId {
    /// The ring that a parked thread waits on.
    Main,
    /// The ring whose events ask the running task to yield.
    Latency,
    /// The ring for zero-copy sends. It holds no fence, see [`Driver::add_zero_copy_ring`].
    ZeroCopy,
    /// Threads that change the contents of remote files. The kernel's workers serialize such operations by a hash of the
    /// inode with 64 buckets, so a hung one would also stall the local files in its bucket.
    RemoteWrites,
    /// The ring whose completions are polled from the device, see [`Driver::add_poll_ring`].
    Poll,
}

/// The state of an awaited operation.
pub(crate) enum Polled {
    /// Its outcome can be [taken](Driver::take).
    Ended,
    /// It has the new waker. Drop the one that this has replaced without a borrow of the driver.
    InFlight(Option<WakeTarget>),
}

/// Work that is left after reaping, to be done without a borrow of the driver.
pub(crate) enum Effect {
    /// Wake the future of an operation that has ended.
    Wake(WakeTarget),
    /// Pass a completion to its owner.
    Notify(Rc<dyn CompletionHandler>, Completion),
    /// Drop buffers that are not needed any more. Their drop may start operations.
    Drop(Owned),
    /// Drop the waker of a dropped future. Its drop may run any code.
    DropWaker(WakeTarget),
}

impl Driver {
    /// Creates a driver with the rings `main` and, if there is one, `latency`. Each comes with the buffers that its
    /// receives pick from.
    ///
    /// # Errors
    ///
    /// If a ring does not accept its buffers.
    pub(crate) fn new(main: (RingHandle, Arena), latency: Option<(RingHandle, Arena)>) -> io::Result<Self> {
        let new_state = |(ring, arena)| RingState::new(ring, Some(arena));
        let has_latency = latency.is_some();
        let mut this = Self {
            latency: has_latency.then_some(1),
            zero_copy: None,
            remote_writes: None,
            poll: None,
            rings: std::iter::once(main).chain(latency).map(new_state).collect(),
            records: ManuallyDrop::new(Slots::new()),
            payloads: SparePayloads::default(),
            preempt_flags: Rc::default(),
            cqes: Vec::new(),
            deferred: Vec::new(),
            deferred_batch: 0,
            arena: None,
            files: BTreeMap::new(),
            fences: fences::Fences::default(),
            changes: Changes::default(),
            routes: routes::Routes::default(),
            counters: DriverCounters::default(),
            counters_before: Vec::new(),
            samples: None,
            phase: Phase::Open,
            has_woken: false,
        };
        for state in &mut this.rings {
            // SAFETY: the arena is freed only after the ring is idle and closed. Each buffer that the ring does not own
            // has exactly one `ProvidedBuffer`.
            unsafe {
                state.ring.give_arena(state.arena.as_ref().expect("each new ring must have receive buffers"))
            }?;
            state.supply_buffers();
        }
        Ok(this)
    }

    /// Adds the ring for zero-copy sends. Such a send lasts until its peer has acknowledged the bytes, even after the end of
    /// this process. On the main ring, it would keep the fences of all locks for that long.
    pub(crate) fn add_zero_copy_ring(&mut self, ring: RingHandle) {
        self.zero_copy = Some(self.rings.len());
        self.rings.push(RingState::new(ring, None));
    }

    /// The changes in flight. Jobs on threads are counted there too.
    pub(crate) fn changes(&self) -> &Changes {
        &self.changes
    }

    /// Starts an operation. If it is awaited, its future polls the key. `owner` gets all other results.
    ///
    /// # Errors
    ///
    /// Returns the operation if the driver was shut down, or if it is a write and the ring cannot hold all fences.
    #[inline]
    pub(crate) fn start(
        &mut self,
        ring: RingId,
        prepared: Submission,
        owner: Option<Rc<dyn CompletionHandler>>,
        tag: Tag,
        await_mode: AwaitMode,
    ) -> Result<Key, Closed> {
        if prepared.route != Route::Local {
            return self.start_routed(prepared, owner, tag, await_mode);
        }
        let (key, sqe) = self.record(ring, prepared, owner, tag, await_mode)?;
        let index = self.index_of(ring);
        let state = &mut self.rings[index];
        if state.backlog.is_empty() && state.may_push(1) {
            state.push(sqe);
        } else {
            self.push(ring, &[sqe]);
        }
        Ok(key)
    }

    /// Starts two operations of one owner. The second begins when the first has succeeded in full, and is cancelled if
    /// the first has not. The first is awaited, the second is detached.
    pub(crate) fn start_linked(
        &mut self,
        first: Submission,
        second: Submission,
        owner: &Rc<dyn CompletionHandler>,
        tags: (Tag, Tag),
    ) -> Result<Key, Closed> {
        let route = self.open_route(first.route);
        let (ring, first, second) = (routes::ring_of(route), first.on(route), second.on(route));
        let (one, first) = self.record(ring, first, Some(Rc::clone(owner)), tags.0, AwaitMode::Awaited)?;
        let Ok((_, second)) = self.record(ring, second, Some(Rc::clone(owner)), tags.1, AwaitMode::Detached)
        else {
            unreachable!("the driver must stay open between two linked operations")
        };
        self.push_routed(route, &[Sqe { is_linked: true, ..first }, second]);
        Ok(one)
    }

    #[inline(always)]
    fn record(
        &mut self,
        ring: RingId,
        prepared: Submission,
        owner: Option<Rc<dyn CompletionHandler>>,
        tag: Tag,
        await_mode: AwaitMode,
    ) -> Result<(Key, Sqe), Closed> {
        if self.phase != Phase::Open {
            return Err(Closed::new(prepared, owner, libc::ECANCELED));
        }
        let Submission { op, may_block, route, .. } = prepared;
        if matches!(op, Opcode::Write { .. }) && !self.hold_fences() {
            return Err(Closed::new(prepared, owner, libc::EMFILE));
        }
        let is_change = fences::is_change(&op);
        let payload = if prepared.owned.is_some() || is_change || route != Route::Local {
            let mut payload = self.payloads.take();
            payload.owned = prepared.owned;
            payload.fills = prepared.fills;
            payload.charge = prepared.charge;
            payload.route = route;
            if is_change {
                payload.change = Some(self.changes.begin());
            }
            Some(payload)
        } else {
            None
        };
        let state = match await_mode {
            AwaitMode::Awaited => State::Awaited(None),
            AwaitMode::Detached => State::Detached,
        };
        let record = Record { owner, tag, ring, op, fd: prepared.fd, result_before: 0, payload, state };
        let key = self.records.insert(record);
        self.counters.started += 1;
        if let Some(samples) = &mut self.samples {
            samples.begin(key);
        }
        let index = self.index_of(ring);
        self.rings[index].in_flight += 1;
        if self.latency == Some(index) {
            self.preempt_flags.set(PreemptReason::UrgentInFlight);
        }
        Ok((key, Sqe { user_data: key.to_bits(), is_linked: false, may_block, op }))
    }

    /// Returns whether an awaited operation has ended. If not, `cx` is woken when it ends.
    #[inline(always)]
    pub(crate) fn poll_ended(&mut self, key: Key, cx: &Context<'_>) -> Polled {
        let record = self.records.get_mut(key).expect("an awaited operation must have a record");
        match &mut record.state {
            State::Ended(_) => Polled::Ended,
            State::Awaited(Some(waker)) if waker.will_wake(cx.waker()) => Polled::InFlight(None),
            State::Awaited(waker) => Polled::InFlight(waker.replace(WakeTarget::of(cx.waker()))),
            State::Detached | State::Part(..) => unreachable!("a detached operation must not be polled"),
        }
    }

    /// Whether the last turn woke tasks. Wake-ups that are left in its effects do not count.
    pub(crate) fn has_woken(&self) -> bool {
        self.has_woken
    }

    /// Whether the latency ring has events. Costs no system call.
    pub(crate) fn has_urgent_events(&self) -> bool {
        // A ring without operations in flight has no events.
        let state = self.latency.and_then(|index| self.rings.get(index));
        state.is_some_and(|state| state.in_flight > 0 && state.ring.has_events())
    }

    /// Returns flags that show, without a borrow of the driver, whether [`Self::has_urgent_events`] is worth a call.
    pub(crate) fn preempt_flags(&self) -> Rc<PreemptFlags> {
        Rc::clone(&self.preempt_flags)
    }

    /// Whether a ring has events, or submissions that the kernel has not taken yet.
    pub(crate) fn has_work(&self) -> bool {
        // The main ring also gets messages from other threads. The others have no events while nothing is in flight on
        // them.
        let has_work = |(number, state): (usize, &RingState)| {
            (number == 0 || !state.is_quiet()) && (state.ring.has_events() || state.has_submissions())
        };
        !self.deferred.is_empty() || self.rings.iter().enumerate().any(has_work) || self.is_polling()
    }

    /// See [`Ring::is_real`].
    pub(crate) fn is_real(&self) -> bool {
        self.rings.first().is_some_and(|main| main.ring.is_real())
    }

    /// Whether a ring has submissions that the kernel has not taken yet.
    pub(crate) fn has_submissions(&self) -> bool {
        !self.deferred.is_empty() || self.rings.iter().any(|state| state.ring.pending() > 0)
    }

    /// Sets whether events on the rings for sockets wake a thread that waits on the main one. For a ring without
    /// operations in flight, it stays off.
    #[inline]
    pub(crate) fn signal_events(&mut self, are_signalled: bool) {
        for index in [self.latency, self.zero_copy] {
            if let Some(state) = index.and_then(|index| self.rings.get_mut(index))
                && are_signalled != state.are_events_signalled
                && (!are_signalled || !state.is_quiet())
            {
                state.are_events_signalled = are_signalled;
                state.ring.signal_events(are_signalled);
            }
        }
    }

    /// Whether one system call submits many sends. Only the kernel's ring does that, and not while durations are sampled.
    pub(crate) fn batches_sends(&self) -> bool {
        self.samples.is_none() && self.rings.first().is_some_and(|main| main.ring.is_kernel())
    }

    /// Whether all operations have ended and the rings are closed.
    pub(crate) fn is_drained(&self) -> bool {
        self.phase == Phase::Drained
    }

    /// Whether there is a latency ring, whose events ask the running task to yield.
    pub(crate) fn has_latency_ring(&self) -> bool {
        self.latency.is_some() && !self.rings.is_empty()
    }

    /// Registers the memory of `arena` with all rings, including those created later. A ring that cannot register it
    /// works without.
    ///
    /// # Errors
    ///
    /// The error of the main ring, see [`Ring::register_arena`].
    pub(crate) fn register_arena(&mut self, arena: &Rc<DmaArena>) -> io::Result<Registered> {
        let mut rings = self.rings.iter_mut();
        let main = rings.next().ok_or(io::ErrorKind::Unsupported)?;
        let mut how = main.ring.register_arena(arena)?;
        for state in rings {
            if let Ok(Registered::Each) = state.ring.register_arena(arena) {
                how = Registered::Each;
            }
        }
        self.arena = Some(Rc::clone(arena));
        Ok(how)
    }

    /// Registers a file with the rings. It stays open until [`Self::unregister_file`].
    pub(crate) fn register_file(&mut self, fd: &Descriptor) {
        self.files.insert(fd.as_raw_fd(), fd.keep_open());
        self.file_rings().for_each(|ring| ring.register_file(fd.as_raw_fd()));
    }

    /// Undoes [`Self::register_file`]. If an operation still names the file, the file keeps its slots, because that
    /// operation would hit the next file in them.
    pub(crate) fn unregister_file(&mut self, fd: &Descriptor) {
        debug_assert_eq!(fd.users(), 1, "the caller must wait for the operations of a file");
        if fd.users() == 1 && self.files.remove(&fd.as_raw_fd()).is_some() && self.phase != Phase::Leaked {
            self.rings.iter_mut().for_each(|state| state.ring.unregister_file(fd.as_raw_fd()));
        }
    }

    /// The number of operations in flight.
    pub(crate) fn in_flight(&self) -> usize {
        self.rings.iter().map(|state| state.in_flight).sum()
    }

    /// Whether the main ring can truncate files.
    pub(crate) fn can_truncate(&self) -> bool {
        self.rings.first().is_some_and(|main| main.ring.can_truncate())
    }

    /// The index of a ring, or of the main one if that ring does not exist.
    fn index_of(&self, ring: RingId) -> usize {
        match ring {
            RingId::Main => 0,
            RingId::Latency => self.latency.unwrap_or(0),
            RingId::ZeroCopy => self.zero_copy.unwrap_or(0),
            RingId::RemoteWrites => self.remote_writes.unwrap_or(0),
            RingId::Poll => self.poll.unwrap_or(0),
        }
    }

    /// The inverse of [`Self::index_of`].
    fn id_of(&self, index: usize) -> RingId {
        let others = [RingId::Latency, RingId::ZeroCopy, RingId::RemoteWrites, RingId::Poll];
        others.into_iter().find(|ring| index > 0 && self.index_of(*ring) == index).unwrap_or(RingId::Main)
    }

    /// The rings that read and write files.
    fn file_rings(&mut self) -> impl Iterator<Item = &mut RingHandle> {
        let poll = self.poll;
        let rings = self.rings.iter_mut().enumerate();
        rings.filter(move |(index, _)| *index == 0 || poll == Some(*index)).map(|(_, state)| &mut *state.ring)
    }

    /// Frees the record of an operation that has ended. Drop the outcome without a borrow of the driver.
    #[inline(always)]
    pub(crate) fn take(&mut self, key: Key) -> Outcome {
        let record = self.records.remove(key).expect("the caller must check that the operation has a record");
        let State::Ended(result) = record.state else {
            // The kernel may still use its buffers.
            std::mem::forget(record);
            unreachable!("the caller must check that the operation has ended")
        };
        record.into_outcome(result, &mut self.payloads)
    }

    /// Queues a chain, all of which is submitted in one call.
    fn push(&mut self, ring: RingId, chain: &[Sqe]) {
        let index = self.index_of(ring);
        let state = &mut self.rings[index];
        if state.backlog.is_empty() && state.may_push(chain.len()) {
            for sqe in chain {
                state.push(*sqe);
            }
        } else {
            self.counters.backlogged += 1;
            state.backlog.extend(chain);
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if self.phase != Phase::Drained {
            // An open driver is dropped during a panic, or by a caller that did not drain it.
            let mut effects = Vec::new();
            if self.drain(DRAIN_TIMEOUT, &mut effects).is_err() {
                return;
            }
        }
        // SAFETY: no operation is in flight, so the kernel touches no memory that the records own. They are not used
        // again.
        unsafe { ManuallyDrop::drop(&mut self.records) };
    }
}

impl RingState {
    fn new(ring: RingHandle, arena: Option<Arena>) -> Self {
        Self {
            ring: ManuallyDrop::new(ring),
            arena: arena.map(ManuallyDrop::new),
            supply: ProvidedBuffers::default(),
            backlog: VecDeque::new(),
            in_flight: 0,
            counters: RingCounters::default(),
            are_events_signalled: false,
        }
    }

    fn arena(&self) -> &Arena {
        self.arena.as_ref().expect("the ring must have receive buffers")
    }

    /// Whether the ring has free entries for this many submissions now. The number of operations in flight does not
    /// matter: if the completion queue is full, the kernel keeps further completions (`IORING_FEAT_NODROP`).
    fn may_push(&self, chain_len: usize) -> bool {
        self.ring.free_entries() >= chain_len
    }

    /// Whether no operation is in flight or waits for submission.
    #[inline]
    fn is_quiet(&self) -> bool {
        self.in_flight == 0 && !self.has_submissions()
    }

    /// Whether there are submissions that the kernel has not taken yet.
    fn has_submissions(&self) -> bool {
        self.ring.pending() > 0 || !self.backlog.is_empty()
    }

    #[inline(always)]
    fn push(&mut self, sqe: Sqe) {
        self.counters.submissions += 1;
        // SAFETY: the record owns the memory that the operation points at, because one `Submission` had both. Its
        // addresses are stable under moves, and a record releases it only after the last completion. A driver that
        // cannot wait for that never frees its records; see `Driver::drain`.
        let pushed = unsafe { self.ring.push(sqe) };
        pushed.expect("the caller must check that the ring has a free entry");
    }
}

/// A submission without a record, whose completion is ignored.
fn unrecorded(op: Opcode) -> Sqe {
    Sqe { user_data: USER_DATA_SILENT, is_linked: false, may_block: false, op }
}

/// The tag of operations whose end the owner does not need to know.
pub(crate) const TAG_IGNORED: Tag = 0;
/// User data from here on never is a key, as generations end below it.
const USER_DATA_RESERVED: u64 = USER_DATA_SILENT;
/// How long dropping a driver waits for its operations to end.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
