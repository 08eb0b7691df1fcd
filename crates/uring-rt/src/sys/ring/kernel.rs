//! The kernel's io_uring.

use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::ptr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use io_uring::types::{self, BufRingEntry, CancelBuilder, Fd, Fixed, FsyncFlags};
use io_uring::{IoUring, cqueue, opcode, squeue};

use super::message::{USER_DATA_SILENT, send_message};
use super::sqe::{Opcode, Sqe};
use crate::base::features::CompletionMode;
use crate::base::features::{Choice, Feature};
use crate::sys::memory::pages::{PageSize, Pages};
use crate::sys::memory::receive_buffers::Arena;
use crate::sys::memory::registered_arena::DmaArena;
use crate::sys::ring::message::MessageSender;
use crate::sys::ring::registered_files::FileSlots;
use crate::sys::ring::syscalls::PUNCH_HOLE;
use crate::sys::ring::{Cqe, Full, Registered, Ring, Wait, is_retryable};

/// An io_uring, used only by the thread that created it.
#[expect(clippy::struct_excessive_bools, reason = "independent facts about the kernel")]
pub(crate) struct KernelRing {
    uring: IoUring,
    /// Submissions that the kernel has not taken yet.
    pending: usize,
    /// The ring's index in the thread's table of registered rings. Saves a lookup of its descriptor at each enter.
    registered: Option<u32>,
    enter_flags: u32,
    buffers: Option<BufferRing>,
    /// Registered memory, as buffer 0.
    arena: Option<Rc<DmaArena>>,
    /// Registered files.
    files: FileSlots,
    /// Whether completions are polled from the device.
    is_polled: bool,
    /// Whether the kernel has the truncate operation.
    can_truncate: bool,
    /// Whether a multishot receive can be limited. Otherwise each receive takes one buffer.
    has_receive_limit: bool,
    is_under_valgrind: bool,
    /// How often the ring was entered while its completion queue had overflowed.
    overflows: u64,
    /// Sends messages to this ring, until the ring is dropped.
    reached_by: Option<Arc<dyn MessageSender>>,
}

impl KernelRing {
    /// Creates a ring for `entries` submissions, and adds the features it uses to `choices`, with reasons.
    ///
    /// # Errors
    ///
    /// The errors of `io_uring_setup` and `io_uring_enter`.
    pub(crate) fn new(entries: u32, mode: CompletionMode, choices: &mut Vec<Choice>) -> io::Result<Self> {
        Self::build(entries, Kind::Interrupting(mode), SLOTS_MAX, choices)
    }

    /// Like [`Self::new`], for a ring that gets no operations on files. It has no table of files.
    pub(crate) fn new_for_sockets(entries: u32, mode: CompletionMode) -> io::Result<Self> {
        Self::build(entries, Kind::Interrupting(mode), 0, &mut Vec::new())
    }

    /// Creates a ring for polled reads and writes. Each [`Ring::enter`] polls the device for completions, and never
    /// waits.
    ///
    /// # Errors
    ///
    /// The errors of `io_uring_setup` and `io_uring_enter`.
    pub(crate) fn new_polled(entries: u32) -> io::Result<Self> {
        Self::build(entries, Kind::Polled, SLOTS_MAX, &mut Vec::new())
    }

    fn build(entries: u32, kind: Kind, slots_max: u16, choices: &mut Vec<Choice>) -> io::Result<Self> {
        let builder = |entries| builder(entries, kind);
        let uring = match builder(entries).setup_no_sqarray().build(entries) {
            Ok(uring) => {
                choices.push(Choice::used(Feature::NoSubmissionArray, "saves a load per submission"));
                uring
            }
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
                choices.push(Choice::unused(Feature::NoSubmissionArray, "the kernel is older than 6.6"));
                builder(entries).build(entries)?
            }
            Err(error) => return Err(error),
        };
        choices.push(match kind {
            Kind::Interrupting(CompletionMode::Cooperative) => {
                Choice::unused(Feature::DeferredTaskRun, "`task_run` is cooperative in the builder")
            }
            _ => {
                Choice::used(Feature::DeferredTaskRun, "completions are posted when the shard asks for them")
            }
        });
        let mut this = Self {
            uring,
            pending: 0,
            registered: None,
            enter_flags: 0,
            buffers: None,
            arena: None,
            files: FileSlots::default(),
            can_truncate: false,
            has_receive_limit: false,
            is_under_valgrind: is_under_valgrind(),
            overflows: 0,
            is_polled: kind == Kind::Polled,
            reached_by: None,
        };
        this.registered = this.register().ok();
        let registered = match this.registered {
            Some(_) => {
                Choice::used(Feature::RegisteredRing, "saves a lookup of the descriptor per system call")
            }
            None => Choice::unused(Feature::RegisteredRing, "the kernel refused to register the ring"),
        };
        choices.push(registered);
        // The kernel refuses a table with more slots than the process may have descriptors.
        let files_max = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        let slots =
            files_max.and_then(|max| u16::try_from(max).ok()).map_or(slots_max, |max| max.min(slots_max));
        choices.push(if slots > 0 && this.uring.submitter().register_files_sparse(slots.into()).is_ok() {
            this.files = FileSlots::new(slots);
            Choice::used(Feature::RegisteredFiles, "saves a lookup of the file per direct read or write")
        } else {
            Choice::unused(Feature::RegisteredFiles, "the kernel refused to register files")
        });
        if this.uring.params().is_feature_no_iowait() {
            this.enter_flags |= ENTER_NO_IOWAIT;
            choices
                .push(Choice::used(Feature::NoIoWait, "a parked shard does not count as waiting for a disk"));
        } else {
            choices.push(Choice::unused(Feature::NoIoWait, "the kernel is older than 6.15"));
        }
        // A seccomp filter may deny this call alone.
        this.enter(Wait::No).or_else(|error| if is_retryable(&error) { Ok(()) } else { Err(error) })?;
        this.has_receive_limit = !this.is_polled && this.probe_receive_limit();
        choices.push(if this.has_receive_limit {
            Choice::used(Feature::MultishotReceive, "one submission receives many messages")
        } else {
            Choice::unused(Feature::MultishotReceive, "the kernel is older than 6.17, and cannot limit it")
        });
        Ok(this)
    }

    /// Submits a limited receive without a descriptor. Old kernels refuse the limit before they miss the descriptor.
    fn probe_receive_limit(&mut self) -> bool {
        #[cfg(test)]
        if IS_RECEIVE_LIMIT_HIDDEN.get() {
            return false;
        }
        let probe = opcode::RecvMulti::new(Fd(-1), BUFFER_GROUP).total_len(1).build();
        // SAFETY: the operation has no address.
        let pushed = unsafe { self.uring.submission().push(&probe.user_data(USER_DATA_SILENT)) };
        self.pending += usize::from(pushed.is_ok());
        self.enter(Wait::No).is_ok() && self.next_completion().is_some_and(|cqe| cqe.result == -libc::EBADF)
    }

    /// Registers `event` to be signalled on completions, initially switched off.
    pub(crate) fn register_event(&mut self, event: &impl AsRawFd) -> io::Result<()> {
        self.uring.submitter().register_eventfd(event.as_raw_fd())?;
        self.signal_events(false);
        Ok(())
    }

    /// Lets other threads wake this one by a ring message, if the kernel supports that.
    pub(crate) fn enable_message_wakes(&mut self, remote: Arc<impl MessageSender + 'static>) -> Choice {
        // Sends a trial message to this ring. It arrives as a completion that is ignored.
        if send_message(self.uring.as_raw_fd()).is_err() {
            return Choice::unused(Feature::RingMessage, "the kernel is older than 6.13");
        }
        remote.set_ring(Some(self.uring.as_raw_fd()));
        self.reached_by = Some(remote);
        Choice::used(Feature::RingMessage, "other threads wake a sleeping shard by a message")
    }

    /// Limits the kernel's worker threads for blocking operations, for all rings of this thread. The limit applies
    /// twice: to operations that end by themselves, and to those that may block forever, such as reads of a pipe.
    pub(crate) fn limit_workers(&mut self, count: u32) -> Choice {
        match self.uring.submitter().register_iowq_max_workers(&mut [count, count]) {
            Ok(()) => Choice::used(Feature::WorkerLimit, "limits the kernel threads for blocking operations"),
            Err(_) => Choice::unused(Feature::WorkerLimit, "the kernel refused to limit its workers"),
        }
    }

    /// Returns the opcodes of [`REQUIRED`] that the kernel does not support. Also finds out whether the kernel can
    /// truncate files, and adds that to `choices`.
    pub(crate) fn missing(&mut self, choices: &mut Vec<Choice>) -> io::Result<Vec<&'static str>> {
        let mut probe = io_uring::Probe::new();
        self.uring.submitter().register_probe(&mut probe)?;
        self.can_truncate = probe.is_supported(opcode::Ftruncate::CODE);
        choices.push(if self.can_truncate {
            Choice::used(Feature::Truncate, "files are truncated on the ring")
        } else {
            Choice::unused(
                Feature::Truncate,
                "files are truncated on threads, because the kernel is older than 6.9",
            )
        });
        Ok(REQUIRED.iter().filter(|(code, _)| !probe.is_supported(*code)).map(|(_, name)| *name).collect())
    }

    /// Takes the next completion, if there is one.
    #[inline]
    pub(crate) fn next_completion(&mut self) -> Option<Cqe> {
        self.uring.completion().next().map(|entry| cqe_of(&entry))
    }

    /// A shortcut of [`Self::entry`], for a read of a registered file into registered memory.
    #[inline]
    fn fixed_read(&self, sqe: &Sqe) -> Option<squeue::Entry> {
        let Sqe { op: Opcode::Read { fd, to, len, offset }, is_linked: false, may_block: false, user_data } =
            *sqe
        else {
            return None;
        };
        let file = Fixed(self.files.of(fd)?.into());
        self.arena.as_ref().filter(|arena| arena.contains(to, len))?.note_operation();
        Some(opcode::ReadFixed::new(file, to, len, 0).offset(offset).build().user_data(user_data))
    }

    /// Converts a submission to the kernel's form, with the registered file and memory if it has any.
    #[inline(never)]
    fn entry(&self, sqe: &Sqe) -> squeue::Entry {
        let slot = match sqe.op {
            Opcode::Read { fd, .. } | Opcode::Write { fd, .. } => self.files.of(fd),
            _ => None,
        };
        // Without direct I/O the bytes are copied, and a registered buffer then costs more than it saves. Files without
        // direct I/O have no slot. Direct ones have no slot only if the table was full.
        let may_be_fixed =
            slot.is_some() || self.files.is_full() || matches!(sqe.op, Opcode::SendZeroCopy { .. });
        let fixed = self
            .arena
            .as_ref()
            .filter(|_| may_be_fixed)
            .filter(|arena| sqe.op.memory().is_some_and(|(at, len)| arena.contains(at, len)));
        if let Some(arena) = fixed {
            arena.note_operation();
        }
        match sqe.op {
            Opcode::RecvMulti { fd, .. } if !self.has_receive_limit => {
                let receive = opcode::Recv::new(Fd(fd), ptr::null_mut(), 0).buf_group(BUFFER_GROUP);
                receive.build().flags(squeue::Flags::BUFFER_SELECT).user_data(sqe.user_data)
            }
            _ => entry_of(sqe, fixed.is_some(), slot),
        }
    }

    fn fill_slot(&self, slot: u16, fd: RawFd) -> bool {
        self.uring.submitter().register_files_update(slot.into(), &[fd]).is_ok()
    }

    fn empty_slot(&self, slot: u16) {
        let is_emptied = self.fill_slot(slot, -1);
        debug_assert!(is_emptied, "the slot is within the table, so this cannot fail");
    }

    fn register(&self) -> io::Result<u32> {
        let fd = self.uring.as_raw_fd();
        let mut update = RingUpdate {
            offset: u32::MAX,
            reserved: 0,
            data: u64::try_from(fd).expect("a file descriptor must not be negative"),
        };
        let at = ptr::from_mut(&mut update);
        // SAFETY: the call reads and writes one `struct io_uring_rsrc_update`, which `update` is.
        let result = unsafe { libc::syscall(libc::SYS_io_uring_register, fd, REGISTER_RING_FDS, at, 1) };
        if result == 1 { Ok(update.offset) } else { Err(io::Error::last_os_error()) }
    }

    /// Submits, and waits for a completion for at most `timeout`.
    fn wait(&self, to_submit: u32, timeout: Duration) -> io::Result<u32> {
        let timespec = types::Timespec::from(timeout.min(TIMEOUT_MAX));
        let argument =
            WaitArgument { sigmask: 0, sigmask_bytes: 0, min_wait_us: 0, timespec: ptr::from_ref(&timespec) };
        self.call(to_submit, 1, ENTER_GETEVENTS, Some(&argument))
    }

    /// Waits for one short step, and then sleeps. valgrind runs one thread at a time, and does not switch to another
    /// one during `io_uring_enter`.
    #[cold]
    fn wait_briefly(&self, to_submit: u32, timeout: Option<Duration>) -> io::Result<u32> {
        let step = timeout.map_or(VALGRIND_STEP, |timeout| timeout.min(VALGRIND_STEP));
        let entered = self.wait(to_submit, step);
        if timeout != Some(step) && !self.has_events() {
            #[expect(clippy::disallowed_methods, reason = "the shard is idle")]
            std::thread::sleep(VALGRIND_STEP / 4);
        }
        entered
    }

    /// Calls `io_uring_enter`. Returns the number of submissions that were taken.
    fn call(
        &self,
        to_submit: u32,
        min_complete: u32,
        mut flags: u32,
        argument: Option<&WaitArgument>,
    ) -> io::Result<u32> {
        flags |= self.enter_flags;
        let fd = match self.registered {
            Some(index) => {
                flags |= ENTER_REGISTERED_RING;
                index
            }
            None => u32::try_from(self.uring.as_raw_fd()).expect("a file descriptor must not be negative"),
        };
        let (at, size) = argument.map_or((ptr::null(), 0), |argument| {
            flags |= ENTER_EXT_ARG;
            (ptr::from_ref(argument), size_of::<WaitArgument>())
        });
        // SAFETY: the argument, if any, is a `struct io_uring_getevents_arg` that points at a timespec which lives
        // until the call returns. The caller of `push` guarantees the memory that the submissions point at.
        let result =
            unsafe { libc::syscall(libc::SYS_io_uring_enter, fd, to_submit, min_complete, flags, at, size) };
        u32::try_from(result).map_err(|_| io::Error::last_os_error())
    }
}

impl Ring for KernelRing {
    #[expect(clippy::inline_always, reason = "the driver calls it directly, for each operation")]
    #[inline(always)]
    unsafe fn push(&mut self, sqe: Sqe) -> Result<(), Full> {
        let entry = self.fixed_read(&sqe).unwrap_or_else(|| self.entry(&sqe));
        // SAFETY: the caller guarantees the same conditions.
        unsafe { self.uring.submission().push(&entry) }.map_err(|_| Full)?;
        self.pending += 1;
        Ok(())
    }

    fn free_entries(&self) -> usize {
        self.uring.params().sq_entries() as usize - self.pending
    }

    fn pending(&self) -> usize {
        self.pending
    }

    #[expect(clippy::inline_always, reason = "the driver calls it directly, in each turn")]
    #[inline(always)]
    fn enter(&mut self, wait: Wait) -> io::Result<()> {
        let to_submit = u32::try_from(self.pending).expect("the number of submissions must fit 32 bits");
        // The kernel keeps completions that did not fit. This enter moves them to the queue as far as they fit.
        self.overflows += u64::from(self.uring.submission().cq_overflow());
        // With a wait, the kernel would poll the device in a loop, and no task of this thread could run.
        let wait = if self.is_polled { Wait::No } else { wait };
        let entered = match wait {
            Wait::No => self.call(to_submit, 0, ENTER_GETEVENTS, None),
            Wait::AtMost(timeout) if self.is_under_valgrind => self.wait_briefly(to_submit, timeout),
            Wait::AtMost(None) => self.call(to_submit, 1, ENTER_GETEVENTS, None),
            Wait::AtMost(Some(timeout)) => self.wait(to_submit, timeout),
        };
        self.pending = self.uring.submission().len();
        entered.map(|_| ())
    }

    fn reap(&mut self, into: &mut Vec<Cqe>) {
        into.extend(self.uring.completion().map(|entry| cqe_of(&entry)));
    }

    fn has_events(&self) -> bool {
        // SAFETY: the queues are used by this thread only, and by `&mut self` elsewhere, so no other view of either
        // exists now.
        let completions = unsafe { self.uring.completion_shared() };
        if !completions.is_empty() {
            return true;
        }
        // SAFETY: as above.
        let submissions = unsafe { self.uring.submission_shared() };
        submissions.taskrun() || submissions.cq_overflow()
    }

    fn can_truncate(&self) -> bool {
        self.can_truncate
    }

    fn overflows(&self) -> u64 {
        self.overflows
    }

    unsafe fn give_arena(&mut self, arena: &Arena) -> io::Result<()> {
        let buffers = BufferRing::new(arena.count().next_power_of_two())?;
        let (at, entries) = (buffers.entries().expose_provenance() as u64, buffers.count);
        // SAFETY: the memory is page-aligned, as long as that many entries, and is freed after the ring was closed
        // and idle, see `Drop` of both.
        unsafe { self.uring.submitter().register_buf_ring_with_flags(at, entries, BUFFER_GROUP, 0) }?;
        self.buffers = Some(buffers);
        Ok(())
    }

    unsafe fn give_buffer(&mut self, arena: &Arena, buffer: u16) {
        self.buffers.as_mut().expect("`give_arena` must be called before `give_buffer`").put(arena, buffer);
    }

    fn register_arena(&mut self, arena: &Rc<DmaArena>) -> io::Result<Registered> {
        let submitter = self.uring.submitter();
        let fd = self.uring.as_raw_fd();
        let source = arena.registered_in();
        let registered = match source.get() {
            Some(source) if submitter.register_buffers_clone(source).is_ok() => Registered::Once,
            first => {
                // SAFETY: the memory stays mapped until the ring is gone, as the ring keeps the arena. It is read and
                // written by operations only, which own the buffers that they name.
                unsafe { submitter.register_buffers(&[arena.vector()]) }?;
                if first.is_none() {
                    source.set(Some(fd));
                }
                if first.is_none() { Registered::Once } else { Registered::Each }
            }
        };
        self.arena = Some(Rc::clone(arena));
        Ok(registered)
    }

    fn register_file(&mut self, fd: RawFd) {
        if !self.files.is_full()
            && let Some(slot) = self.files.take(fd)
            && !self.fill_slot(slot, fd)
        {
            self.files.release(fd);
        }
    }

    fn unregister_file(&mut self, fd: RawFd) {
        if let Some(slot) = self.files.release(fd) {
            self.empty_slot(slot);
        }
    }

    fn register_fence(&mut self, number: u64, fd: RawFd) -> bool {
        if !self.files.has_fence(number)
            && let Some(slot) = self.files.take_for_fence(number)
            && !self.fill_slot(slot, fd)
        {
            self.files.release_fence(number);
        }
        self.files.has_fence(number)
    }

    fn unregister_fence(&mut self, number: u64) {
        if let Some(slot) = self.files.release_fence(number) {
            self.empty_slot(slot);
        }
    }

    fn raise_worker_limit(&mut self, count: u32) {
        // A kernel that refuses this has also refused the first limit.
        self.limit_workers(count);
    }

    fn signal_events(&mut self, are_signalled: bool) {
        let completions = self.uring.completion();
        if are_signalled {
            completions.enable_eventfd();
        } else {
            completions.disable_eventfd();
        }
    }
}

impl Drop for KernelRing {
    fn drop(&mut self) {
        if let Some(remote) = &self.reached_by {
            // After the ring is closed, another file may get its descriptor's number.
            remote.set_ring(None);
        }
        if let Some(index) = self.registered {
            let mut update = RingUpdate { offset: index, reserved: 0, data: 0 };
            let (fd, at) = (self.uring.as_raw_fd(), ptr::from_mut(&mut update));
            // Otherwise the thread's table keeps the ring open. An error here has no remedy.
            // SAFETY: the call reads one `struct io_uring_rsrc_update`, which `update` is.
            let _ = unsafe { libc::syscall(libc::SYS_io_uring_register, fd, UNREGISTER_RING_FDS, at, 1) };
        }
        if let Some(arena) = &self.arena {
            // After the ring is closed, another file may get this number.
            if arena.registered_in().get() == Some(self.uring.as_raw_fd()) {
                arena.registered_in().set(None);
            }
            // Closing the ring unlocks the memory only some time later, and the next ring may need to lock some.
            let _ = self.uring.submitter().unregister_buffers();
        }
        if self.buffers.is_some() {
            let _ = self.uring.submitter().unregister_buf_ring(BUFFER_GROUP);
        }
    }
}

/// Whether the device is polled for completions, or interrupts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Polled,
    Interrupting(CompletionMode),
}

/// The queue through which the ring gets its receive buffers.
struct BufferRing {
    pages: Pages,
    count: u16,
    tail: u16,
}

impl BufferRing {
    fn new(count: u16) -> io::Result<Self> {
        let pages = Pages::new(usize::from(count) * size_of::<BufRingEntry>(), PageSize::Usual)?;
        Ok(Self { pages, count, tail: 0 })
    }

    /// Address of the `count` entries, which are zeroed at first.
    fn entries(&self) -> *mut BufRingEntry {
        self.pages.start().as_ptr().cast()
    }

    fn put(&mut self, arena: &Arena, buffer: u16) {
        let index = usize::from(self.tail & (self.count - 1));
        // SAFETY: the index is below the count, so within the pages.
        let entry = unsafe { self.entries().add(index) };
        // SAFETY: the entry is in the pages, zeroed or written before, and the kernel does not read it before the
        // tail has passed it.
        let entry = unsafe { &mut *entry };
        entry.set_addr(arena.address(buffer).expose_provenance() as u64);
        entry.set_len(
            u32::try_from(arena.buffer_bytes()).expect("a receive buffer must be smaller than 4 GiB"),
        );
        entry.set_bid(buffer);
        self.tail = self.tail.wrapping_add(1);
        // SAFETY: the pages start with an entry.
        let tail = unsafe { BufRingEntry::tail(self.entries()) };
        // SAFETY: the tail is within the first entry, aligned, and shared with the kernel by atomic access only.
        unsafe { AtomicU16::from_ptr(tail.cast_mut()) }.store(self.tail, Ordering::Release);
    }
}

#[expect(clippy::disallowed_methods, reason = "valgrind shows itself in the environment")]
fn is_under_valgrind() -> bool {
    std::env::var_os("LD_PRELOAD").is_some_and(|libraries| libraries.to_string_lossy().contains("vgpreload"))
}

fn cqe_of(entry: &cqueue::Entry) -> Cqe {
    Cqe { user_data: entry.user_data(), result: entry.result(), flags: entry.flags() }
}

fn builder(entries: u32, kind: Kind) -> io_uring::Builder {
    let mut builder = IoUring::builder();
    match kind {
        Kind::Polled => builder.setup_iopoll().setup_defer_taskrun(),
        Kind::Interrupting(CompletionMode::Deferred) => builder.setup_defer_taskrun(),
        Kind::Interrupting(CompletionMode::Cooperative) => builder.setup_coop_taskrun(),
    };
    builder
        .dontfork()
        .setup_single_issuer()
        .setup_taskrun_flag()
        .setup_submit_all()
        .setup_clamp()
        .setup_cqsize(entries.saturating_mul(4));
    builder
}

/// Converts a submission to the kernel's form. With `is_fixed` it uses registered buffer 0, and with `slot` a
/// registered file.
fn entry_of(sqe: &Sqe, is_fixed: bool, slot: Option<u16>) -> squeue::Entry {
    let file = slot.map(|slot| Fixed(slot.into()));
    let entry = match sqe.op {
        Opcode::Read { fd, to, len, offset } => match (file, is_fixed) {
            (Some(file), true) => opcode::ReadFixed::new(file, to, len, 0).offset(offset).build(),
            (Some(file), false) => opcode::Read::new(file, to, len).offset(offset).build(),
            (None, true) => opcode::ReadFixed::new(Fd(fd), to, len, 0).offset(offset).build(),
            (None, false) => opcode::Read::new(Fd(fd), to, len).offset(offset).build(),
        },
        Opcode::Write { fd, from, len, offset } => match (file, is_fixed) {
            (Some(file), true) => opcode::WriteFixed::new(file, from, len, 0).offset(offset).build(),
            (Some(file), false) => opcode::Write::new(file, from, len).offset(offset).build(),
            (None, true) => opcode::WriteFixed::new(Fd(fd), from, len, 0).offset(offset).build(),
            (None, false) => opcode::Write::new(Fd(fd), from, len).offset(offset).build(),
        },
        Opcode::Fsync { fd, data_only } => {
            let flags = if data_only { FsyncFlags::DATASYNC } else { FsyncFlags::empty() };
            opcode::Fsync::new(Fd(fd)).flags(flags).build()
        }
        Opcode::Fallocate { fd, len } => opcode::Fallocate::new(Fd(fd), len).build(),
        Opcode::Deallocate { fd, offset, len } => {
            opcode::Fallocate::new(Fd(fd), len).offset(offset).mode(PUNCH_HOLE).build()
        }
        Opcode::Truncate { fd, len } => opcode::Ftruncate::new(Fd(fd), len).build(),
        Opcode::Recv { fd, to, len } => opcode::Recv::new(Fd(fd), to, len).build(),
        Opcode::RecvMulti { fd, bytes_max } => {
            opcode::RecvMulti::new(Fd(fd), BUFFER_GROUP).total_len(bytes_max).build()
        }
        Opcode::Send { fd, from, len } => {
            opcode::Send::new(Fd(fd), from, len).flags(libc::MSG_NOSIGNAL).build()
        }
        Opcode::SendZeroCopy { fd, from, len } => {
            let buffer = is_fixed.then_some(0);
            opcode::SendZc::new(Fd(fd), from, len).buf_index(buffer).flags(libc::MSG_NOSIGNAL).build()
        }
        Opcode::RecvMsg { fd, header } => opcode::RecvMsg::new(Fd(fd), header).build(),
        Opcode::SendMsg { fd, header } => {
            opcode::SendMsg::new(Fd(fd), header).flags(libc::MSG_NOSIGNAL.cast_unsigned()).build()
        }
        Opcode::Accept { fd } => opcode::PollAdd::new(Fd(fd), libc::POLLIN.cast_unsigned().into()).build(),
        Opcode::Connect { fd, address, len } => opcode::Connect::new(Fd(fd), address, len).build(),
        Opcode::Poll { fd, events } => {
            opcode::PollAdd::new(Fd(fd), u32::from(events.cast_unsigned())).build()
        }
        // Offset -1 reads at the descriptor's position, like `read`.
        Opcode::ReadEvent { fd, to } => opcode::Read::new(Fd(fd), to.cast(), 8).offset(u64::MAX).build(),
        Opcode::OpenAt { dir, path, flags, mode } => {
            opcode::OpenAt::new(Fd(dir), path).flags(flags).mode(mode).build()
        }
        Opcode::RenameAt { dir, from, to } => opcode::RenameAt::new(Fd(dir), from, Fd(dir), to).build(),
        Opcode::LinkAt { dir, from, to } => opcode::LinkAt::new(Fd(dir), from, Fd(dir), to).build(),
        Opcode::UnlinkAt { dir, path, flags } => opcode::UnlinkAt::new(Fd(dir), path).flags(flags).build(),
        Opcode::MkDirAt { dir, path, mode } => opcode::MkDirAt::new(Fd(dir), path).mode(mode).build(),
        Opcode::Statx { fd, path, mask, to } => {
            opcode::Statx::new(Fd(fd), path, to.cast()).flags(libc::AT_EMPTY_PATH).mask(mask).build()
        }
        Opcode::Close { fd } => opcode::Close::new(Fd(fd)).build(),
        Opcode::Timeout { after } => opcode::Timeout::new(after.cast()).build(),
        Opcode::Cancel { user_data } => opcode::AsyncCancel::new(user_data).build(),
        Opcode::CancelAll => opcode::AsyncCancel2::new(CancelBuilder::any().all()).build(),
    };
    let entry = entry.user_data(sqe.user_data);
    let entry = if sqe.may_block { entry.flags(squeue::Flags::ASYNC) } else { entry };
    if sqe.is_linked { entry.flags(squeue::Flags::IO_LINK) } else { entry }
}

/// `struct io_uring_rsrc_update` of `linux/io_uring.h`.
#[repr(C)]
struct RingUpdate {
    offset: u32,
    reserved: u32,
    data: u64,
}

/// `struct io_uring_getevents_arg` of `linux/io_uring.h`.
#[repr(C)]
struct WaitArgument {
    sigmask: u64,
    sigmask_bytes: u32,
    min_wait_us: u32,
    timespec: *const types::Timespec,
}

/// The operations that this crate needs. Linux 6.1, the oldest supported kernel, has them all.
const REQUIRED: &[(u8, &str)] = &[
    (opcode::Accept::CODE, "accept"),
    (opcode::PollAdd::CODE, "poll_add"),
    (opcode::RecvMulti::CODE, "recv"),
    (opcode::SendZc::CODE, "send_zc"),
    (opcode::SendMsg::CODE, "sendmsg"),
    (opcode::RecvMsg::CODE, "recvmsg"),
    (opcode::MsgRingData::CODE, "msg_ring"),
    (opcode::RenameAt::CODE, "renameat"),
    (opcode::UnlinkAt::CODE, "unlinkat"),
    (opcode::MkDirAt::CODE, "mkdirat"),
    (opcode::Statx::CODE, "statx"),
    (opcode::Fallocate::CODE, "fallocate"),
    (opcode::LinkAt::CODE, "linkat"),
];

#[cfg(test)]
thread_local! {
    /// Makes the rings of this thread behave as on Linux before 6.17.
    pub(crate) static IS_RECEIVE_LIMIT_HIDDEN: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

const BUFFER_GROUP: u16 = 0;
const VALGRIND_STEP: Duration = Duration::from_millis(4);
/// The maximum number of registered files and fences per ring.
const SLOTS_MAX: u16 = 32_768 + 256;
/// The longest single wait. Callers that wait longer check the clock and wait again.
const TIMEOUT_MAX: Duration = Duration::from_secs(1 << 20);

// Of `linux/io_uring.h`.
const ENTER_GETEVENTS: u32 = 1 << 0;
const ENTER_EXT_ARG: u32 = 1 << 3;
const ENTER_REGISTERED_RING: u32 = 1 << 4;
const ENTER_NO_IOWAIT: u32 = 1 << 7;
const REGISTER_RING_FDS: u32 = 20;
const UNREGISTER_RING_FDS: u32 = 21;
