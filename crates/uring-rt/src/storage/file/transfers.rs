//! Starts the operations of a file: chooses the ring, waits for the turn at the device, and counts them.

use std::io::{self, ErrorKind};
use std::rc::Rc;

use samestep_provider_traits::Alignment;

use super::{State, TAG_SYNC_DATA, TAG_WRITE_EVEN, TAG_WRITE_ODD, Waits};
use crate::io_scheduler::{Charge, Class, DeviceScheduler, Direction, REQUESTS_MAX, Transfer, Urgency};
use crate::operations::OpFuture;
use crate::shard::devices::Device;
use crate::storage::mounts::Kind;
use crate::storage::pending_writes::WriteEpoch;
use crate::sys::{CompletionHandler, OnDrop, RingId, Route, Submission, Tag};

impl State {
    /// Starts an operation, and counts it if it was started.
    #[expect(clippy::inline_always, reason = "a call would copy the submission")]
    #[inline(always)]
    pub(super) fn start(self: &Rc<Self>, prepared: Submission, tag: Tag) -> OpFuture {
        let owner = Rc::clone(self) as Rc<dyn CompletionHandler>;
        let prepared = self.routed(prepared);
        self.track(OpFuture::start(&self.core, RingId::Main, prepared, Some(owner), tag, OnDrop::Leave))
    }

    #[expect(clippy::inline_always, reason = "a call would copy the submission")]
    #[inline(always)]
    fn routed(&self, prepared: Submission) -> Submission {
        match self.route {
            Route::Mount(id) if self.may_be_remote && prepared.op.changes_contents() && self.is_remote() => {
                prepared.on(Route::RemoteWrites(id))
            }
            route => prepared.on(route),
        }
    }

    /// Whether the table of mounts shows that the file is on a server.
    pub(super) fn is_remote(&self) -> bool {
        let look_up = || matches!(self.route, Route::Mount(id) if Kind::of(id.into()) == Kind::Remote);
        *self.is_remote.get_or_init(look_up)
    }

    /// Starts a read or write. It uses the poll ring if the device is polled, and waits for its turn if the device is
    /// scheduled.
    #[expect(clippy::inline_always, reason = "a call would copy the submission")]
    #[inline(always)]
    pub(super) fn start_transfer(
        self: &Rc<Self>,
        prepared: Submission,
        tag: Tag,
        class: Option<u32>,
    ) -> OpFuture {
        match self.device.get() {
            Some(device) if device.schedule().is_some() || device.polled_part_bytes().is_some() => {
                self.start_on_device(device, prepared, tag, class)
            }
            _ => self.start(prepared.may_block(self.needs_worker()), tag),
        }
    }

    /// Whether the kernel's first attempt at a read or write, on the shard's thread, may block.
    #[inline]
    fn needs_worker(&self) -> bool {
        self.may_be_remote || !self.options.is_direct() && self.core.slow_calls.is_paused()
    }

    /// Starts a read or write on a device that is polled or scheduled.
    #[inline(never)]
    fn start_on_device(
        self: &Rc<Self>,
        device: &Device,
        prepared: Submission,
        tag: Tag,
        class: Option<u32>,
    ) -> OpFuture {
        let polled = device.polled_part_bytes().filter(|_| self.is_polled_safely(&prepared));
        if let Some(schedule) = device.schedule()
            && prepared.transfer_bytes().is_some()
        {
            return self.start_in_turn(schedule, polled, prepared, tag, class);
        }
        let Some(part_bytes_max) = polled else { return self.start(prepared, tag) };
        let owner = Rc::clone(self) as Rc<dyn CompletionHandler>;
        self.track(OpFuture::start_polled(&self.core, prepared, part_bytes_max, owner, tag))
    }

    /// Starts a transfer at once if the scheduler admits it, or else when its turn comes.
    pub(super) fn start_in_turn(
        self: &Rc<Self>,
        schedule: &Rc<DeviceScheduler>,
        polled_part_bytes: Option<u32>,
        prepared: Submission,
        tag: Tag,
        class: Option<u32>,
    ) -> OpFuture {
        let class = self.class(class);
        let part_bytes = schedule.part_bytes(self.unit_bytes()).min(polled_part_bytes.unwrap_or(u32::MAX));
        let ring = if polled_part_bytes.is_some() { RingId::Poll } else { RingId::Main };
        let owner = Rc::clone(self) as Rc<dyn CompletionHandler>;
        let transfer = prepared.transfer().expect("the scheduled operation must be a read or a write");
        let charge = if transfer.bytes > part_bytes { None } else { schedule.admit(class, transfer) };
        self.track(if let Some(charge) = charge {
            OpFuture::start(&self.core, ring, prepared.charged(charge), Some(owner), tag, OnDrop::Leave)
        } else {
            let parts = (ring, part_bytes);
            OpFuture::wait_for_turn(&self.core, schedule, class, parts, prepared, (owner, tag))
        })
    }

    /// Asks to start a write at once. Returns `None` if the device is not scheduled, so that the write is not charged.
    pub(super) fn admit_write(&self, len: usize, class: Option<u32>) -> Result<Option<Charge>, Waits> {
        let Some(schedule) = self.device.get().and_then(|device| device.schedule()) else { return Ok(None) };
        let bytes = u32::try_from(len).unwrap_or(u32::MAX);
        if bytes > schedule.part_bytes(self.unit_bytes()) {
            return Err(Waits);
        }
        let transfer = Transfer { direction: Direction::Write, bytes };
        schedule.admit(self.class(class), transfer).map(Some).ok_or(Waits)
    }

    /// Returns the class of a read or write: that of the queue `named`, or of the running task's queue.
    pub(super) fn class(&self, named: Option<u32>) -> Class {
        let queue = named.unwrap_or_else(|| self.core.queue_now());
        let urgency = match self.core.queues.latency(queue) {
            Some(_) => Urgency::Urgent,
            None => Urgency::Bulk,
        };
        Class { queue, urgency }
    }

    /// The unit for splitting transfers: parts that begin and end at its multiples are aligned for the file.
    pub(super) fn unit_bytes(&self) -> u32 {
        let Alignment { memory_bytes, offset_bytes } = self.alignment.get();
        u32::try_from(offset_bytes.max(memory_bytes as u64)).expect("the alignment must fit 32 bits")
    }

    /// Checks that the queue of the device has capacity for another request.
    pub(super) fn check_capacity(&self) -> io::Result<()> {
        let schedule = self.device.get().and_then(|device| device.schedule());
        let Some(schedule) = schedule.filter(|schedule| schedule.is_full()) else { return Ok(()) };
        let (major, minor) = schedule.number();
        let message = format!(
            "device {major}:{minor} has reached its limit of {REQUESTS_MAX} waiting requests: await some of them first"
        );
        Err(io::Error::new(ErrorKind::ResourceBusy, message))
    }

    #[inline]
    pub(super) fn track(&self, op: OpFuture) -> OpFuture {
        if op.is_started() {
            self.op_started();
        }
        op
    }

    /// Whether the operation can be polled without hanging. If a write includes its sync, extends the file, or covers a block in part,
    /// ext4 and XFS wait for the disk within the call. On Linux 6.1 the device is not polled meanwhile, so the write
    /// never ends.
    pub(super) fn is_polled_safely(&self, prepared: &Submission) -> bool {
        let block_bytes = self.block_bytes.get();
        match prepared.written_range() {
            Some(range) => {
                !self.options.is_synchronous()
                    && range.end <= self.length_known.get()
                    && range.start.is_multiple_of(block_bytes)
                    && range.end.is_multiple_of(block_bytes)
            }
            None => prepared.transfer_bytes().is_some(),
        }
    }

    /// Records that the file reaches at least to `end`.
    pub(super) fn note_length(&self, end: u64) {
        self.length_known.set(self.length_known.get().max(end));
    }

    pub(super) fn start_write(self: &Rc<Self>, prepared: Submission, class: Option<u32>) -> OpFuture {
        let set = self.writes.begin();
        let op = self.start_transfer(prepared, write_tag(set), class);
        if op.is_started() {
            self.note_write_begun();
        } else {
            self.writes.end(set);
        }
        op
    }

    fn note_write_begun(&self) {
        if self.options.is_synchronous() {
            self.core.spin.flush_started();
        }
    }

    pub(super) fn start_linked(self: &Rc<Self>, write: Submission, sync: Submission) -> OpFuture {
        let set = self.writes.begin();
        let owner = Rc::clone(self) as Rc<dyn CompletionHandler>;
        let write = self.routed(write.may_block(self.needs_worker()));
        let op = OpFuture::start_linked(&self.core, write, sync, &owner, (write_tag(set), TAG_SYNC_DATA));
        if op.is_started() {
            self.op_started();
            self.note_sync_begun(None);
            self.note_write_begun();
        } else {
            self.writes.end(set);
        }
        op
    }
}

const fn write_tag(set: WriteEpoch) -> Tag {
    match set {
        WriteEpoch::Even => TAG_WRITE_EVEN,
        WriteEpoch::Odd => TAG_WRITE_ODD,
    }
}
