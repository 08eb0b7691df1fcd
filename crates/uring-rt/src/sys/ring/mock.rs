//! A mock ring that completes operations as late, as partially and in as odd an order as a ring may.
//!
//! It makes the system calls itself, at the moment of completion. If a buffer was freed or changed too early, the call
//! still accesses it, as the kernel would. Here sanitizers and tests can detect that. All choices are drawn from a
//! seed.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::os::fd::RawFd;
use std::rc::Rc;
use std::time::Duration;

use super::sqe::{Opcode, Sqe};
use super::threads::is_full_success;
use crate::sys::memory::receive_buffers::Arena;
use crate::sys::ring::syscalls::{perform, perform_short, receive};
use crate::sys::ring::{Cqe, FLAG_BUFFER, FLAG_MORE, FLAG_NOTIFICATION, Full, Ring, Wait};

/// The faults that a mock ring injects.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the faults are independent")]
pub(crate) struct Faults {
    pub(crate) seed: u64,
    /// Submissions that the ring takes before the next enter.
    pub(crate) entries: usize,
    /// Probability in 1/256 that an operation makes progress in one turn.
    pub(crate) progress_rate: u8,
    /// Probability in 1/256 that a receive or send transfers less than it could.
    pub(crate) short_socket_rate: u8,
    /// Probability in 1/256 that a read or write of a file transfers less than it could.
    pub(crate) short_file_rate: u8,
    /// Probability in 1/256 that an enter fails with an error after which it can be repeated.
    pub(crate) enter_failure_rate: u8,
    /// Probability in 1/256 that a multishot operation ends, either after a result or with an error.
    pub(crate) multishot_end_rate: u8,
    /// Probability in 1/256 that a cancellation has no effect, so that the operation continues.
    pub(crate) missed_cancel_rate: u8,
    /// Completions that fit into the queue. Others wait for the next enter, as when the kernel's queue overflows.
    pub(crate) completions: usize,
    /// Makes all operations of this name fail with this error number.
    pub(crate) failing: Option<(&'static str, i32)>,
    /// Whether the kernel has lost a completion. Each enter then reports that error.
    pub(crate) has_lost_completion: bool,
    /// Whether operations never end.
    pub(crate) is_stuck: bool,
    /// Whether the ring can truncate files. Otherwise threads do it.
    pub(crate) can_truncate: bool,
    /// Whether the file system accepts `O_DIRECT`.
    pub(crate) has_direct_io: bool,
}

impl Faults {
    /// The worst behavior with which all operations still end.
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            seed,
            entries: 4,
            progress_rate: 140,
            short_socket_rate: 90,
            short_file_rate: 90,
            enter_failure_rate: 60,
            multishot_end_rate: 60,
            missed_cancel_rate: 100,
            completions: 3,
            failing: None,
            has_lost_completion: false,
            is_stuck: false,
            can_truncate: seed.is_multiple_of(2),
            has_direct_io: true,
        }
    }
}

/// The calls and completions of a mock ring, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seen {
    Pushed(&'static str),
    /// The number of submissions, and whether the call was to wait.
    Entered(usize, bool),
    Completed(&'static str, i32),
}

/// The ring.
pub(crate) struct MockRing {
    faults: Faults,
    random: u64,
    queued: VecDeque<Sqe>,
    /// Chains in flight. The first operation of each is the next to run.
    in_flight: Vec<VecDeque<Sqe>>,
    overflowed: VecDeque<Cqe>,
    overflows: u64,
    /// Registered files.
    kept: BTreeSet<RawFd>,
    done: Vec<Cqe>,
    buffers: VecDeque<(u16, usize, u32)>,
    seen: Rc<RefCell<Vec<Seen>>>,
    on_fsync: Box<dyn Fn(RawFd)>,
}

impl MockRing {
    pub(crate) fn new(faults: Faults) -> Self {
        Self {
            faults,
            random: faults.seed,
            queued: VecDeque::new(),
            in_flight: Vec::new(),
            overflowed: VecDeque::new(),
            overflows: 0,
            kept: BTreeSet::new(),
            done: Vec::new(),
            buffers: VecDeque::new(),
            seen: Rc::default(),
            on_fsync: Box::new(drop),
        }
    }

    /// Sets a function that gets the descriptor of each `fsync` or `fdatasync` that succeeds.
    pub(crate) fn on_fsync(&mut self, call: impl Fn(RawFd) + 'static) {
        self.on_fsync = Box::new(call);
    }

    /// The shared record of calls and completions.
    pub(crate) fn seen(&self) -> Rc<RefCell<Vec<Seen>>> {
        Rc::clone(&self.seen)
    }

    /// SplitMix64, by Sebastiano Vigna.
    fn draw(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    fn chance(&mut self, of_256: u8) -> bool {
        self.draw() % 256 < u64::from(of_256)
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.draw() % bound as u64).expect("a number below `bound` must fit a usize")
    }

    fn take_submissions(&mut self) {
        while let Some(sqe) = self.queued.pop_front() {
            match sqe.op {
                Opcode::Cancel { user_data } => {
                    self.cancel(|target| target == user_data);
                    self.complete(&sqe, 0, 0);
                }
                Opcode::CancelAll => {
                    self.cancel(|_| true);
                    self.complete(&sqe, 0, 0);
                }
                _ => {
                    let mut chain = VecDeque::from([sqe]);
                    while chain.back().is_some_and(|last| last.is_linked) {
                        chain.push_back(
                            self.queued.pop_front().expect("a linked chain must be submitted in one call"),
                        );
                    }
                    self.in_flight.push(chain);
                }
            }
        }
    }

    /// Cancels operations. As with the kernel, this may have no effect: the operation then ends by itself.
    fn cancel(&mut self, is_meant: impl Fn(u64) -> bool) {
        if self.faults.is_stuck {
            return;
        }
        for chain in std::mem::take(&mut self.in_flight) {
            let is_first_meant = is_meant(chain[0].user_data);
            if is_first_meant && !self.chance(self.faults.missed_cancel_rate) {
                for sqe in &chain {
                    self.complete(sqe, -libc::ECANCELED, 0);
                }
            } else {
                self.in_flight.push(chain);
            }
        }
    }

    /// Lets some operations in flight make progress, in any order.
    fn progress(&mut self) {
        let mut left = std::mem::take(&mut self.in_flight);
        while !left.is_empty() {
            let at = self.below(left.len());
            let chain = left.swap_remove(at);
            let is_now = !self.faults.is_stuck && self.chance(self.faults.progress_rate);
            if is_now {
                self.advance(chain);
            } else {
                self.in_flight.push(chain);
            }
        }
    }

    /// Runs one step of a chain.
    fn advance(&mut self, mut chain: VecDeque<Sqe>) {
        let sqe = chain[0];
        let Some((result, flags)) = self.attempt(&sqe) else {
            self.in_flight.push(chain);
            return;
        };
        self.complete(&sqe, result, flags);
        if flags & FLAG_MORE != 0 {
            self.in_flight.push(chain);
            return;
        }
        chain.pop_front();
        if is_full_success(&sqe.op, result) {
            if !chain.is_empty() {
                self.in_flight.push(chain);
            }
        } else {
            for sqe in &chain {
                self.complete(sqe, -libc::ECANCELED, 0);
            }
        }
    }

    /// Runs one step of an operation. Returns its result and flags, or `None` if it has to wait for a peer.
    fn attempt(&mut self, sqe: &Sqe) -> Option<(i32, u32)> {
        match self.faults.failing {
            Some((name, error)) if name == sqe.op.name() => return Some((-error, 0)),
            _ => {}
        }
        let is_file = matches!(sqe.op, Opcode::Read { .. } | Opcode::Write { .. });
        let short_socket_rate =
            if is_file { self.faults.short_file_rate } else { self.faults.short_socket_rate };
        let bytes_max = if self.chance(short_socket_rate) { 1 + self.below(100) } else { usize::MAX };
        let bytes_max = u32::try_from(bytes_max).unwrap_or(u32::MAX);
        match sqe.op {
            Opcode::RecvMulti { fd, .. } => {
                if self.chance(self.faults.multishot_end_rate) {
                    let errors = [libc::ENOBUFS, libc::EINTR];
                    return Some((-errors[self.below(errors.len())], 0));
                }
                let Some((buffer, at, len)) = self.buffers.pop_front() else {
                    return Some((-libc::ENOBUFS, 0));
                };
                let to = std::ptr::with_exposed_provenance_mut(at);
                // SAFETY: the ring owns the buffer until a completion names it.
                let result = unsafe { receive(fd, to, len.min(bytes_max)) };
                if !matches!(result, Some(1..)) {
                    self.buffers.push_front((buffer, at, len));
                    return result.map(|result| (result, 0));
                }
                let more = if self.chance(self.faults.multishot_end_rate) { 0 } else { FLAG_MORE };
                Some((result?, FLAG_BUFFER | more | u32::from(buffer) << 16))
            }
            Opcode::OpenAt { dir, path, flags, mode }
                if flags & libc::O_DIRECT != 0 && !self.faults.has_direct_io =>
            {
                // The kernel creates the file before it checks for direct I/O, and truncates it afterwards.
                let flags = flags & !(libc::O_DIRECT | libc::O_TRUNC);
                // SAFETY: guaranteed by the caller of `push`.
                let fd = unsafe { perform(&Opcode::OpenAt { dir, path, flags, mode }) }?;
                if fd < 0 {
                    return Some((fd, 0));
                }
                // SAFETY: the descriptor was just opened, and the operation has no address.
                unsafe { perform(&Opcode::Close { fd }) };
                Some((-libc::EINVAL, 0))
            }
            op => {
                // SAFETY: guaranteed by the caller of `push`.
                let result = unsafe { perform_short(&op, bytes_max) }?;
                if let (Opcode::Fsync { fd, .. }, 0) = (op, result) {
                    (self.on_fsync)(fd);
                }
                Some((result, 0))
            }
        }
    }

    fn complete(&mut self, sqe: &Sqe, result: i32, flags: u32) {
        self.seen.borrow_mut().push(Seen::Completed(sqe.op.name(), result));
        let cqe = Cqe { user_data: sqe.user_data, result, flags };
        if matches!(sqe.op, Opcode::SendZeroCopy { .. }) && result >= 0 {
            self.overflowed.push_back(Cqe { flags: FLAG_MORE, ..cqe });
            self.overflowed.push_back(Cqe { result: 0, flags: FLAG_NOTIFICATION, ..cqe });
        } else {
            self.overflowed.push_back(cqe);
        }
    }

    /// Moves completions to the queue that is reaped, as far as they fit.
    fn publish(&mut self) {
        while self.done.len() < self.faults.completions {
            let Some(cqe) = self.overflowed.pop_front() else { return };
            self.done.push(cqe);
        }
    }
}

impl Ring for MockRing {
    unsafe fn push(&mut self, sqe: Sqe) -> Result<(), Full> {
        if self.free_entries() == 0 {
            return Err(Full);
        }
        if let Opcode::Close { fd } = sqe.op {
            assert!(!self.kept.contains(&fd), "descriptor {fd} must be unregistered before it is closed");
        }
        self.seen.borrow_mut().push(Seen::Pushed(sqe.op.name()));
        self.queued.push_back(sqe);
        Ok(())
    }

    fn free_entries(&self) -> usize {
        self.faults.entries - self.queued.len()
    }

    fn pending(&self) -> usize {
        self.queued.len()
    }

    fn enter(&mut self, wait: Wait) -> io::Result<()> {
        self.seen.borrow_mut().push(Seen::Entered(self.queued.len(), wait != Wait::No));
        self.overflows += u64::from(!self.overflowed.is_empty());
        if self.faults.has_lost_completion {
            return Err(io::Error::from_raw_os_error(libc::EBADR));
        }
        if self.chance(self.faults.enter_failure_rate) {
            let errors = [libc::EINTR, libc::EAGAIN, libc::EBUSY];
            let error = errors[self.below(errors.len())];
            self.publish();
            return Err(io::Error::from_raw_os_error(error));
        }
        self.take_submissions();
        self.progress();
        self.publish();
        let timeout = match wait {
            Wait::AtMost(Some(timeout)) => timeout.min(NAP),
            Wait::AtMost(None) => NAP,
            Wait::No => return Ok(()),
        };
        if self.done.is_empty() {
            // A peer or a timer may need this time.
            #[expect(clippy::disallowed_methods, reason = "the mock ring waits in place of the kernel")]
            std::thread::sleep(timeout);
        }
        Ok(())
    }

    fn reap(&mut self, into: &mut Vec<Cqe>) {
        into.append(&mut self.done);
    }

    fn is_real(&self) -> bool {
        false
    }

    fn has_events(&self) -> bool {
        !self.done.is_empty() || !self.overflowed.is_empty()
    }

    fn can_truncate(&self) -> bool {
        self.faults.can_truncate
    }

    fn overflows(&self) -> u64 {
        self.overflows
    }

    unsafe fn give_buffer(&mut self, arena: &Arena, buffer: u16) {
        let len = u32::try_from(arena.buffer_bytes()).expect("a receive buffer must be smaller than 4 GiB");
        assert!(
            self.buffers.iter().all(|(other, ..)| *other != buffer),
            "buffer {buffer} was given to the ring, which already owns it"
        );
        self.buffers.push_back((buffer, arena.address(buffer).expose_provenance(), len));
    }

    fn register_file(&mut self, fd: RawFd) {
        assert!(self.kept.insert(fd), "descriptor {fd} was registered twice");
    }

    fn unregister_file(&mut self, fd: RawFd) {
        self.kept.remove(&fd);
    }

    fn signal_events(&mut self, _: bool) {}
}

impl Drop for MockRing {
    fn drop(&mut self) {
        let is_idle =
            self.in_flight.is_empty() && self.queued.iter().all(|sqe| matches!(sqe.op, Opcode::CancelAll));
        if !std::thread::panicking() {
            assert!(is_idle, "the ring was closed while operations were in flight: {:?}", self.in_flight);
        }
    }
}

/// The longest time that one wait takes.
const NAP: Duration = Duration::from_micros(200);
