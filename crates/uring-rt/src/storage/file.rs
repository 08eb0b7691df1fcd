//! Open files.

mod append_zeros;
mod cached;
mod transfers;

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::ffi::CString;
use std::fmt;
use std::future::{Future, poll_fn};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use samestep_local_sync::WaitList;
use samestep_provider_traits::{
    Access, Alignment, BufResult, File, FileKind, IoBuf, IoBufMut, Metadata, OpenOptions,
};

use self::append_zeros::append_zeros;
use self::cached::CacheMissBackoff;
use super::mounts::{RootMount, may_be_remote};
use super::{metadata_of, no_direct_io};
use crate::base::budget::{self, charge_error};
use crate::base::features::Polling;
use crate::base::wait_reason::WaitsOn;
use crate::shard::ShardCore;
use crate::shard::devices::{Device, Devices};
use crate::shard::tasks::TaskQueue;
use crate::storage::close::{PendingClose, close_dropped};
use crate::storage::pending_writes::{WriteEpoch, Writes};
use crate::storage::shared_read_index::SharedReads;
use crate::sys::{
    Completion, CompletionHandler, Descriptor, DmaBuffer, RingId, Route, Stat, Submission, Tag,
};

/// An open file.
///
/// Reads and writes pass the caller's buffer to the kernel, without a copy. Only one sync runs at a time.
/// Callers share a sync until it is submitted, in the next event loop iteration, and later callers share the
/// next sync. After a sync fails, all later syncs of this open file fail, because written data may be lost.
#[derive(Clone)]
pub struct UringFile {
    state: Rc<State>,
    /// The queue that its reads and writes are charged to, if not the running task's.
    class: Option<u32>,
}

struct State {
    core: Rc<ShardCore>,
    /// `None` once a handle closed the file.
    fd: RefCell<Option<Descriptor>>,
    /// The descriptor of a file that is being closed, until no operation is in flight.
    closing: RefCell<Option<Descriptor>>,
    options: OpenOptions,
    /// The file has `O_DSYNC`, on a file system that is known to honour it.
    syncs_each_write: bool,
    /// The file is on the local file system of its storage's root, so its cached metadata are current.
    is_local: bool,
    /// The file may be on a server, which the kernel would ask before it passes a read or write to a worker.
    may_be_remote: bool,
    /// Whether the file is on a server. This is looked up only when needed, because the table of mounts is slow to read.
    is_remote: OnceCell<bool>,
    route: Route,
    alignment: Cell<Alignment>,
    /// Set if the file is open for direct I/O.
    device: OnceCell<Rc<Device>>,
    /// The least length that the file is known to have, and the size of its blocks. A write beyond that length, or to a
    /// part of a block, is not polled: see [`State::is_polled_safely`].
    length_known: Cell<u64>,
    block_bytes: Cell<u64>,
    writes: Writes,
    shared_reads: SharedReads,
    cache_backoff: CacheMissBackoff,
    /// Number of operations in flight, of any kind.
    in_flight: Cell<u32>,
    syncs: Syncs,
    /// Notified when a sync ends, and when no operation is in flight any more.
    waiters: WaitList,
}

/// Runs one sync at a time. If several ran at once, the kernel would report a failure to one of them and success to the
/// others.
#[derive(Default)]
struct Syncs {
    /// Number of syncs that were started.
    begun: Cell<u64>,
    is_in_flight: Cell<bool>,
    /// The driver's batch of deferred operations that has the last sync. `None` if that sync is linked to a write: it
    /// starts only if the write completes in full.
    batch: Cell<Option<u64>>,
    /// Number of callers since the last sync ended.
    callers: Cell<u32>,
    /// The last sync had several callers, or writes ran beside it.
    is_contended: Cell<bool>,
    /// Number of the last sync that succeeded, and of the last one that also synced all metadata.
    data_done: Cell<u64>,
    all_done: Cell<u64>,
    failure: RefCell<Option<(ErrorKind, String)>>,
}

/// The write has to wait for its turn at the device.
struct Waits;

/// The part of a file that a sync makes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Extent {
    /// The bytes, and the length needed to read them.
    Data,
    /// All metadata, too.
    All,
}

impl UringFile {
    pub(super) async fn new(
        core: Rc<ShardCore>,
        fd: Arc<OwnedFd>,
        options: OpenOptions,
        root: &RootMount,
    ) -> io::Result<Self> {
        let cached = core.has_direct_calls().then(|| Stat::cached(&*fd, false)).flatten();
        let is_local = cached.as_ref().is_some_and(|stat| root.is_local() && stat.mount() == root.id());
        let may_be_remote = !is_local && cached.as_ref().is_some_and(|stat| may_be_remote(stat, options));
        let remote_mount = cached.as_ref().and_then(Stat::mount).filter(|_| may_be_remote);
        // Direct reads and writes need no worker, so a quota would only limit their depth.
        let home = if is_local && !options.is_direct() { root.route() } else { Route::Local };
        let state = Rc::new(State {
            core,
            syncs_each_write: options.is_synchronous()
                && !may_be_remote
                && samestep_os_files::honours_dsync(&fd),
            fd: RefCell::new(Some(Descriptor::shared(fd))),
            closing: RefCell::default(),
            options,
            is_local,
            may_be_remote,
            is_remote: OnceCell::new(),
            route: remote_mount.map_or(home, Route::of_mount),
            alignment: Cell::new(Alignment::NONE),
            device: OnceCell::new(),
            length_known: Cell::default(),
            block_bytes: Cell::new(PAGE_BYTES as u64),
            writes: Writes::default(),
            shared_reads: SharedReads::default(),
            cache_backoff: CacheMissBackoff::default(),
            in_flight: Cell::default(),
            syncs: Syncs::default(),
            waiters: WaitList::unbudgeted(),
        });
        let stat = match cached {
            // The kind of a file never changes, but direct I/O needs its current length.
            Some(stat) if is_local || !options.is_direct() => stat,
            _ => state.stat().await?,
        };
        if metadata_of(&stat).kind == FileKind::Directory {
            return Err(ErrorKind::IsADirectory.into());
        }
        if !options.is_direct() {
            return Ok(Self { state, class: None });
        }
        let alignment = match stat.direct_alignment() {
            Some((memory, offset)) => {
                Alignment { memory_bytes: memory as usize, offset_bytes: u64::from(offset) }
            }
            None if stat.reports_direct_io() => return Err(no_direct_io()),
            // A page, which is enough for all common disks.
            None => Alignment { memory_bytes: PAGE_BYTES, offset_bytes: PAGE_BYTES as u64 },
        };
        state.alignment.set(alignment);
        state.length_known.set(stat.len());
        state.block_bytes.set(stat.block_bytes().max(1));
        let device = Devices::of(&state.core, stat.device()).await;
        assert!(state.device.set(device).is_ok(), "the device of a file must be set only once");
        state.core.driver.borrow_mut().register_file(&*state.fd()?);
        Ok(Self { state, class: None })
    }

    /// Whether the runtime polls the device for completions of this file's reads and writes, or the reason why not.
    ///
    /// Even if the result is [`Polling::Polled`], writes that extend the file, or that cover a block of the file system
    /// only in part, are not polled. To have writes polled, set the length of the file first. No other process may
    /// truncate the file while polled writes are in flight.
    pub fn polling(&self) -> Polling {
        self.state.device.get().map_or(Polling::Buffered, |device| device.polling())
    }

    /// Frees the disk space of a range of bytes (hole punching). The bytes then read as zeros, and the length of the
    /// file does not change. If the range covers a block of the file system only in part, that block stays allocated.
    /// The change is durable after a sync.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](ErrorKind::Unsupported) if the file system cannot free ranges. An empty range is not an error.
    ///
    /// # Panics
    ///
    /// If the range ends before it starts.
    pub fn deallocate(&self, range: Range<u64>) -> impl Future<Output = io::Result<()>> + use<> {
        assert!(range.start <= range.end, "range {range:?} ends before it starts");
        let state = Rc::clone(&self.state);
        async move {
            state.check_writable().await?;
            if range.is_empty() {
                budget::charge().await;

                return Ok(());
            }
            state.writes.wait_for_earlier().await;
            let prepared = Submission::deallocate(&*state.writable_fd()?, range);
            state.start_write(prepared, None).await.result().map(|_| ()).map_err(quota_as_storage_full)
        }
    }

    /// Returns a handle to the same open file whose reads and writes count as I/O of `queue`. Without this, they count
    /// as I/O of the calling task's queue. This has an effect only on devices that the [I/O
    /// scheduler](crate::RuntimeBuilder::io_properties) manages.
    pub fn in_queue(&self, queue: TaskQueue) -> Self {
        Self { class: Some(queue.number_on(self.core())), ..self.clone() }
    }

    pub(super) fn core(&self) -> &Rc<ShardCore> {
        &self.state.core
    }

    pub(super) fn is_append(&self) -> bool {
        self.state.options.is_append()
    }

    pub(super) fn shared_reads(&self) -> &SharedReads {
        &self.state.shared_reads
    }

    /// Returns a buffer that is aligned for the file. If the file is direct, it comes from the arena.
    pub(super) fn buffer(&self, len: usize) -> DmaBuffer {
        match self.state.alignment.get().memory_bytes {
            memory_bytes if self.is_direct() && memory_bytes <= PAGE_BYTES => self.state.core.alloc_dma(len),
            memory_bytes => self.state.core.dma.heap().take(len, memory_bytes),
        }
    }

    /// Like [`Self::buffer`], for an unchecked length: fails instead of aborting the process.
    pub(super) fn try_buffer(&self, len: usize) -> io::Result<DmaBuffer> {
        match self.state.alignment.get().memory_bytes {
            memory_bytes if self.is_direct() && memory_bytes <= PAGE_BYTES => {
                self.state.core.try_alloc_dma(len)
            }
            memory_bytes => self.state.core.dma.heap().try_take(len, memory_bytes),
        }
    }

    /// Returns the descriptor, which stays open until the returned handle is dropped.
    pub(super) fn fd(&self) -> io::Result<Arc<OwnedFd>> {
        Ok(self.state.fd()?.for_thread())
    }

    /// Changes the file on a thread, and returns the offset at which the change ends, as `job` does. Later syncs wait
    /// for the change. If this future is dropped, the change continues, and the next sync reports its error.
    ///
    /// `source` is the file that `job` reads, or this one.
    pub(super) async fn write_on_thread(
        &self,
        source: &Self,
        job: impl FnOnce(&OwnedFd) -> io::Result<u64> + Send + 'static,
    ) -> io::Result<u64> {
        let state = Rc::clone(&self.state);
        let fd = charge_error(state.writable_fd().map(|fd| fd.for_thread())).await?;
        let route = state.route.max(source.state.route);
        let change = state.core.driver.borrow().changes().begin();
        let job = move |fd: &OwnedFd| {
            let _change = change;
            job(fd)
        };
        let set = state.writes.begin();
        state.op_started();
        let watch = Rc::new(());
        let awaited = Rc::downgrade(&watch);
        let mut task = self.core().spawn_here("write on a thread", async move {
            let done = state
                .core
                .file_pools
                .run(route, move || job(&fd))
                .await
                .flatten()
                .map_err(quota_as_storage_full);
            state.shared_reads.changed();
            let outcome_to_report = match done {
                Ok(end) => {
                    state.note_length(end);
                    Ok(end)
                }
                Err(error) if awaited.strong_count() == 0 => {
                    state.writes.keep_error(error);
                    Ok(0)
                }
                Err(error) => Err(error),
            };
            state.writes.end(set);
            state.op_finished();
            outcome_to_report
        });
        let ended = poll_fn(|cx| task.poll(cx)).await;
        drop(watch);
        ended.unwrap_or_else(|error| Err(io::Error::other(error)))
    }

    /// Syncs the file, or shares a sync that is submitted after the earlier writes have completed.
    async fn sync(self, extent: Extent) -> io::Result<()> {
        let state = &self.state;
        state.charge_if_unusable().await;
        state.writes.wait_for_earlier().await;
        state.writes.take_error()?;
        let is_deferred = state.syncs.batch.get() == Some(state.core.driver.borrow().deferred_batch());
        state.synced(extent, state.syncs.begun.get() - u64::from(is_deferred)).await
    }
}

impl State {
    /// The result must not be held across an await, because another handle may close the file meanwhile.
    #[inline]
    fn fd(&self) -> io::Result<Ref<'_, Descriptor>> {
        let message = "the file is closed: `close` was called on one of its handles";
        Ref::filter_map(self.fd.borrow(), Option::as_ref)
            .map_err(|_| io::Error::new(ErrorKind::InvalidInput, message))
    }

    fn writable_fd(&self) -> io::Result<Ref<'_, Descriptor>> {
        if self.options.access() == Access::Read {
            let message = "the file was opened read-only: open it with `OpenOptions::read_write`";
            return Err(io::Error::new(ErrorKind::PermissionDenied, message));
        }
        self.fd()
    }

    async fn check_writable(&self) -> io::Result<()> {
        let checked = self.writable_fd().map(drop);
        charge_error(checked).await
    }

    /// Checks the offset of a read or write, and the alignment that a direct file needs.
    #[inline]
    fn check_offset(&self, buf: &impl IoBuf, len: usize, offset: u64) -> io::Result<()> {
        // Both alignments are powers of two.
        let Alignment { memory_bytes, offset_bytes } = self.alignment.get();
        let is_aligned = buf.stable_ptr().addr() & (memory_bytes - 1) == 0
            && (offset | len as u64) & (offset_bytes - 1) == 0;
        // The kernel takes signed offsets, and -1 means the current position of the descriptor.
        if is_aligned && offset <= OFFSET_MAX { Ok(()) } else { Err(self.invalid_offset(len, offset)) }
    }

    #[cold]
    fn invalid_offset(&self, len: usize, offset: u64) -> io::Error {
        let Alignment { memory_bytes, offset_bytes } = self.alignment.get();
        let message = if offset > OFFSET_MAX {
            format!("offset {offset} exceeds the maximum of {OFFSET_MAX}")
        } else {
            format!(
                "direct I/O of {len} bytes at offset {offset} is not aligned: length and offset must be multiples of \
                 {offset_bytes}, and the buffer's address of {memory_bytes}"
            )
        };
        io::Error::new(ErrorKind::InvalidInput, message)
    }

    /// Returns the file's current metadata.
    async fn stat(self: &Rc<Self>) -> io::Result<Stat> {
        if self.is_local
            && self.core.may_access_cache().await
            && let fd = self.fd()?
            && let Some(stat) = self.core.slow_calls.time(|| Stat::cached(&*fd, true))
        {
            return Ok(stat);
        }
        let prepared = Submission::statx(&*self.fd()?, CString::default());
        let (result, (stat, _)) = self.start(prepared, TAG_OTHER).await.take::<(Box<Stat>, CString)>();
        result.map(|_| *stat)
    }

    /// Lets the rings release the file, which they hold open if it is direct. Returns the descriptor, unless a thread
    /// still uses it. That thread then closes it.
    fn release(&self, fd: Descriptor) -> Option<OwnedFd> {
        if self.device.get().is_some() {
            self.core.driver.borrow_mut().unregister_file(&fd);
        }
        fd.into_owned()
    }

    /// Spends budget if each sync fails immediately.
    async fn charge_if_unusable(&self) {
        if self.fd.borrow().is_none() || self.syncs.failure.borrow().is_some() {
            budget::charge().await;
        }
    }

    fn op_started(&self) {
        self.in_flight.set(self.in_flight.get() + 1);
    }

    fn op_finished(&self) {
        self.in_flight.set(self.in_flight.get() - 1);
        if self.in_flight.get() == 0 {
            self.waiters.notify();
        }
    }

    /// Waits for a sync that started after sync number `after`. Starts one if none is in flight.
    async fn synced(self: &Rc<Self>, extent: Extent, after: u64) -> io::Result<()> {
        self.syncs.callers.set(self.syncs.callers.get().saturating_add(1));
        self.waiters
            .until(|| {
                let syncs = &self.syncs;
                if let Some(failure) = syncs.failure() {
                    return Some(Err(failure));
                }
                let done = match extent {
                    Extent::Data => syncs.data_done.get(),
                    Extent::All => syncs.all_done.get(),
                };
                if done > after {
                    return Some(Ok(()));
                }
                if syncs.is_in_flight.get() {
                    return None;
                }
                self.begin_sync(extent).err().map(Err)
            })
            .await
    }

    fn begin_sync(self: &Rc<Self>, extent: Extent) -> io::Result<()> {
        let fd = self.fd()?;
        let (prepared, tag) = match extent {
            Extent::Data => (Submission::fdatasync(&fd), TAG_SYNC_DATA),
            Extent::All => (Submission::fsync(&fd), TAG_SYNC_ALL),
        };
        let owner = Rc::clone(self) as Rc<dyn CompletionHandler>;
        let mut driver = self.core.driver.borrow_mut();
        let started = driver.start_deferred(RingId::Main, prepared.on(self.route), owner, tag);
        started.map_err(|_| io::Error::other("the operation failed, because its runtime was shut down"))?;
        self.note_sync_begun(Some(driver.deferred_batch()));
        Ok(())
    }

    /// A linked sync has no `batch`.
    fn note_sync_begun(&self, batch: Option<u64>) {
        self.op_started();
        self.core.spin.flush_started();
        self.syncs.begun.set(self.syncs.begun.get() + 1);
        self.syncs.is_in_flight.set(true);
        self.syncs.batch.set(batch);
    }

    fn sync_ended(&self, result: i32, extent: Extent) {
        let syncs = &self.syncs;
        self.core.spin.flush_ended();
        syncs.is_in_flight.set(false);
        syncs.is_contended.set(syncs.callers.take() > 1 || !self.writes.is_idle());
        match result {
            0.. => {
                syncs.data_done.set(syncs.begun.get());
                if extent == Extent::All {
                    syncs.all_done.set(syncs.begun.get());
                }
            }
            // The linked write was short or failed, so the sync did not start. Any other error is a failure of the file
            // system.
            _ if result == -libc::ECANCELED && syncs.batch.get().is_none() => {}
            _ => {
                let error = io::Error::from_raw_os_error(-result);
                syncs.failure.replace(Some((error.kind(), error.to_string())));
            }
        }
        self.waiters.notify();
    }
}

impl Syncs {
    fn failure(&self) -> Option<io::Error> {
        let failure = self.failure.borrow();
        let (kind, message) = failure.as_ref()?;
        let message = format!(
            "a sync of this file failed, so written data may be lost: open the file again, and repeat the \
             writes ({message})"
        );
        Some(io::Error::new(*kind, message))
    }
}

impl CompletionHandler for State {
    /// Counts a finished read here. Its completion is needed only if a waiter may wait for the last operation.
    fn wants_completion(&self, tag: Tag) -> bool {
        if tag != TAG_OTHER || !self.waiters.is_empty() {
            return true;
        }
        self.in_flight.set(self.in_flight.get() - 1);
        false
    }

    fn on_completion(self: Rc<Self>, completion: Completion) {
        let result = completion.result;
        if !completion.is_last {
            // The operation continues on another ring, as the device refused to be polled.
            return self.device.get().into_iter().for_each(|device| device.demote());
        }
        let is_write = [TAG_WRITE_EVEN, TAG_WRITE_ODD].contains(&completion.tag);
        // A write that was cancelled before its turn has not failed.
        let has_failed = result < 0 && result != -libc::ECANCELED;
        if is_write && completion.owned.is_some() && has_failed {
            self.writes.keep_error(quota_as_storage_full(io::Error::from_raw_os_error(-result)));
        }
        if completion.was_reported {
            return;
        }
        match completion.tag {
            TAG_OTHER => {}
            TAG_WRITE_EVEN | TAG_WRITE_ODD => {
                let is_even = completion.tag == TAG_WRITE_EVEN;
                self.shared_reads.changed();
                if self.options.is_synchronous() {
                    self.core.spin.flush_ended();
                }
                self.writes.end(if is_even { WriteEpoch::Even } else { WriteEpoch::Odd });
            }
            TAG_SYNC_DATA => self.sync_ended(result, Extent::Data),
            TAG_SYNC_ALL => self.sync_ended(result, Extent::All),
            _ => unreachable!("a completion of a file must have one of its tags"),
        }
        self.op_finished();
    }
}

impl File for UringFile {
    fn read_at<B: IoBufMut>(
        &self,
        mut buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let (state, class) = (Rc::clone(&self.state), self.class);
        async move {
            let len = buf.bytes_total();
            if state.may_be_cached(len)
                && state.core.may_access_cache().await
                && let Some(count) = state.read_at_once(&mut buf, offset)
            {
                return (Ok(count), buf);
            }
            let checked = state.check_offset(&buf, len, offset).and_then(|()| state.check_capacity());
            let outcome = 'unsent: {
                let op = match checked.and_then(|()| state.fd()) {
                    Ok(_) if len == 0 => break 'unsent Ok(0),
                    Ok(fd) => state.start_transfer(Submission::read(&fd, buf, offset), TAG_OTHER, class),
                    Err(error) => break 'unsent Err(error),
                };
                return op.await.into_filled();
            };
            budget::charge().await;
            (outcome, buf)
        }
    }

    fn write_at<B: IoBuf>(&self, buf: B, offset: u64) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let (state, class) = (Rc::clone(&self.state), self.class);
        async move {
            let len = buf.bytes_init();
            let checked = state.check_offset(&buf, len, offset).and_then(|()| state.check_capacity());
            let outcome = 'unsent: {
                let op = match checked.and_then(|()| state.writable_fd()) {
                    Ok(_) if len == 0 => break 'unsent Ok(0),
                    Ok(fd) => state.start_write(Submission::write(&fd, buf, offset), class),
                    Err(error) => break 'unsent Err(error),
                };
                let (count, buf) = op.await.into_sent();
                if let Ok(count) = count {
                    state.note_length(offset.saturating_add(count as u64));
                }
                return (count.map_err(quota_as_storage_full), buf);
            };
            budget::charge().await;
            (outcome, buf)
        }
    }

    fn sync_data(&self) -> impl Future<Output = io::Result<()>> + use<> {
        self.clone().sync(Extent::Data)
    }

    fn sync_all(&self) -> impl Future<Output = io::Result<()>> + use<> {
        self.clone().sync(Extent::All)
    }

    /// Allocates disk space as the trait describes. If the file system lacks `fallocate`, zeros are appended instead,
    /// and holes stay unallocated.
    fn allocate(&self, length: u64) -> impl Future<Output = io::Result<()>> + use<> {
        let file = self.clone();
        async move {
            let state = &file.state;
            state.check_writable().await?;
            if length == 0 {
                budget::charge().await;

                return Ok(());
            }
            let prepared = Submission::fallocate(&*state.writable_fd()?, length);
            match state.start_write(prepared, None).await.result() {
                // A seccomp filter may deny the call. If the file is immutable, the zeros are refused, too.
                Err(error)
                    if matches!(
                        error.raw_os_error(),
                        Some(libc::EOPNOTSUPP | libc::ENOSYS | libc::EPERM)
                    ) =>
                {
                    return file.write_on_thread(&file, move |fd| append_zeros(fd, length)).await.map(drop);
                }
                done => done.map_err(quota_as_storage_full)?,
            };
            state.note_length(length);
            Ok(())
        }
    }

    /// Sets the length as the trait describes. Before Linux 6.9, which added the ring operation, the change runs on a
    /// thread.
    fn set_len(&self, length: u64) -> impl Future<Output = io::Result<()>> + use<> {
        let file = self.clone();
        async move {
            let state = &file.state;
            state.check_writable().await?;
            // From now on no write relies on the length beyond the truncation.
            state.length_known.set(state.length_known.get().min(length));
            state.writes.wait_for_earlier().await;
            if state.core.driver.borrow().can_truncate() {
                let prepared = Submission::truncate(&*state.writable_fd()?, length);
                return state
                    .start_write(prepared, None)
                    .await
                    .result()
                    .map(|_| ())
                    .map_err(quota_as_storage_full);
            }
            // Returns 0 as the end of the change, so that the known length does not grow.
            file.write_on_thread(&file, move |fd| Ok(rustix::fs::ftruncate(fd, length).map(|()| 0)?))
                .await
                .map(|_| ())
        }
    }

    fn metadata(&self) -> impl Future<Output = io::Result<Metadata>> + use<> {
        let state = Rc::clone(&self.state);
        async move { Ok(metadata_of(&charge_error(state.stat().await).await?)) }
    }

    /// Closes the file as the trait describes. From then on calls of other handles fail with
    /// [`InvalidInput`](io::ErrorKind::InvalidInput). So does a sync, [`set_len`](File::set_len) or
    /// [`deallocate`](Self::deallocate) that still waits for earlier writes.
    async fn close(self) -> io::Result<()> {
        let state = self.state;
        if let Some(fd) = state.fd.take() {
            // If this future is dropped while it waits, the file is closed when `state` is dropped.
            state.closing.replace(Some(fd));
        } else {
            budget::charge().await;
        }
        WaitsOn::EarlierWrites.during(state.waiters.until_true(|| state.in_flight.get() == 0)).await;
        let closed = match state.closing.take().and_then(|fd| state.release(fd)) {
            Some(fd) if state.may_close_inline(&fd) => {
                state.core.slow_calls.time(|| drop(fd));
                Ok(())
            }
            Some(fd) => PendingClose::start(&state.core, fd, state.route).ended().await,
            None => Ok(()),
        };
        state.writes.take_error().and(closed)
    }

    fn alignment(&self) -> Alignment {
        self.state.alignment.get()
    }

    fn is_direct(&self) -> bool {
        self.state.options.is_direct()
    }

    /// Writes and syncs as the trait describes. For a lone writer, the write and the sync are linked and submitted
    /// together; a short write is continued. Concurrent writers share their syncs instead.
    fn write_all_and_sync<B: IoBuf>(
        &self,
        buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<(), B>> + use<B> {
        let file = self.clone();
        async move {
            let state = &file.state;
            let len = buf.bytes_init();
            if let Err(error) =
                state.check_offset(&buf, len, offset).and_then(|()| state.writable_fd().map(drop))
            {
                return (charge_error(Err(error)).await, buf);
            }
            state.charge_if_unusable().await;
            let failure = state.writes.take_error().err().or_else(|| state.syncs.failure());
            if let Some(error) = failure {
                return (Err(error), buf);
            }
            if state.syncs_each_write {
                return file.write_all_at(buf, offset).await;
            }
            let Syncs { is_in_flight, is_contended, .. } = &state.syncs;
            if len == 0 || !state.writes.is_idle() || is_in_flight.get() || is_contended.get() {
                return file.write_all_then_sync(buf, offset).await;
            }
            // A write that waits for its turn cannot be linked to a sync, which does not wait.
            let Ok(charge) = state.admit_write(len, file.class) else {
                return file.write_all_then_sync(buf, offset).await;
            };
            let after = state.syncs.begun.get();
            let op = match state.fd() {
                Ok(fd) => {
                    let write =
                        charge.into_iter().fold(Submission::write(&fd, buf, offset), Submission::charged);
                    state.start_linked(write, Submission::fdatasync(&fd))
                }
                Err(error) => return (Err(error), buf),
            };
            let (count, buf) = op.await.into_sent();
            match count {
                Ok(count) if count == len => (state.synced(Extent::Data, after).await, buf),
                Ok(count) => {
                    let rest: samestep_provider_traits::Slice<B> = buf.slice(count..len);
                    let (outcome, rest) = file.write_all_then_sync(rest, offset + count as u64).await;
                    (outcome, rest.into_inner())
                }
                Err(error) => (Err(quota_as_storage_full(error)), buf),
            }
        }
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        budget::poll_spend(cx)
    }

    fn is_exclusive(&self) -> bool {
        // The question for the type of a remote file system would wait for its server.
        !self.state.is_remote() && self.state.fd().is_ok_and(|fd| samestep_os_files::is_exclusive(&*fd))
    }

    fn link_count(&self) -> Option<u64> {
        super::close::link_count(&*self.state.fd().ok()?)
    }
}

impl UringFile {
    async fn write_all_then_sync<B: IoBuf>(&self, buf: B, offset: u64) -> BufResult<(), B> {
        match self.write_all_at(buf, offset).await {
            (Ok(()), buf) => (self.sync_data().await, buf),
            failed => failed,
        }
    }
}

impl Drop for State {
    /// Closes the file with its last handle.
    fn drop(&mut self) {
        let fd = self.fd.take().or_else(|| self.closing.take());
        if let Some(fd) = fd.and_then(|fd| self.release(fd)) {
            close_dropped(&self.core, fd, self.is_local, self.options.access(), self.route);
        }
    }
}

impl fmt::Debug for UringFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = &self.state;
        f.debug_struct("UringFile")
            .field("options", &state.options)
            .field("alignment", &state.alignment.get())
            .field("under_way", &state.in_flight.get())
            .finish_non_exhaustive()
    }
}

/// Maps a full quota to `StorageFull`, the kind that the traits name for a full disk.
fn quota_as_storage_full(error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::QuotaExceeded => io::Error::new(ErrorKind::StorageFull, error),
        _ => error,
    }
}

/// The largest file offset of the kernel.
const OFFSET_MAX: u64 = i64::MAX as u64;
const TAG_OTHER: Tag = 1;
const TAG_WRITE_EVEN: Tag = 2;
const TAG_WRITE_ODD: Tag = 3;
const TAG_SYNC_DATA: Tag = 4;
const TAG_SYNC_ALL: Tag = 5;
const PAGE_BYTES: usize = 4096;
