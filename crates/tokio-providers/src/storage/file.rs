//! Open files.

use std::cell::RefCell;
use std::future::Future;
use std::io;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use samestep_os_files::Changes;
use samestep_provider_traits::{
    Access, AlignedBuf, Alignment, BufResult, File, IoBuf, IoBufMut, Metadata, OpenOptions,
};

use super::backend::{Backend, SyncExtent};
use super::in_flight::{Effect, InFlight, Operation};
use crate::budget;

/// An open file.
///
/// Reads and writes run on tokio's blocking threads. The caller's buffer need not be `Send`, so these threads use a
/// second buffer, and the bytes are copied between the two. The second buffer has at most 1 MiB, so a call may read or
/// write fewer bytes than requested.
///
/// If the future of a read or write is dropped, the caller's buffer is freed immediately. A write that has started
/// continues from the second buffer.
#[derive(Clone, Debug)]
pub struct TokioFile {
    open: Rc<Open>,
}

#[derive(Debug)]
struct Open {
    /// `None` after a handle has closed the file.
    backend: RefCell<Option<Arc<dyn Backend>>>,
    in_flight: InFlight,
    /// The changes of all files of the provider.
    changes: Changes,
    /// Held during a sync, so that only one runs at a time. The kernel reports a failure to only one of several
    /// concurrent syncs and success to the others.
    earlier_syncs: Arc<Mutex<EarlierSyncs>>,
    access: Access,
    is_direct: bool,
    alignment: Alignment,
}

/// Whether a sync of this open file has failed.
#[derive(Debug, Default)]
struct EarlierSyncs {
    failure: Option<(io::ErrorKind, String)>,
}

impl TokioFile {
    pub(super) fn new(
        backend: Arc<dyn Backend>,
        options: OpenOptions,
        alignment: Alignment,
        changes: Changes,
    ) -> Self {
        let open = Open {
            backend: RefCell::new(Some(backend)),
            in_flight: InFlight::default(),
            changes,
            earlier_syncs: Arc::default(),
            access: options.access(),
            is_direct: options.is_direct(),
            alignment,
        };
        Self { open: Rc::new(open) }
    }

    async fn sync(self, extent: SyncExtent) -> io::Result<()> {
        let open = &self.open;
        open.in_flight.earlier_changes().await;
        open.in_flight.take_unseen_error()?;
        let earlier_syncs = Arc::clone(&open.earlier_syncs);
        let sync =
            open.begin(Effect::Read, move |backend| EarlierSyncs::sync(&earlier_syncs, backend, extent));
        budget::charge_error(sync).await?.await
    }
}

impl EarlierSyncs {
    fn sync(this: &Mutex<Self>, backend: &dyn Backend, extent: SyncExtent) -> io::Result<()> {
        let mut earlier = this.lock().unwrap_or_else(PoisonError::into_inner);
        earlier.check()?;
        backend.sync(extent).inspect_err(|error| earlier.failure = Some((error.kind(), error.to_string())))
    }

    fn check(&self) -> io::Result<()> {
        match &self.failure {
            None => Ok(()),
            Some((kind, message)) => {
                let message = format!(
                    "a sync of this file failed, so written data may be lost: open the file again, and repeat the \
                     writes ({message})"
                );
                Err(io::Error::new(*kind, message))
            }
        }
    }
}

impl Open {
    /// Starts `work` on the blocking pool.
    fn begin<T: Send + 'static>(
        &self,
        effect: Effect,
        work: impl FnOnce(&dyn Backend) -> io::Result<T> + Send + 'static,
    ) -> io::Result<Operation<T>> {
        if effect == Effect::Change && self.access == Access::Read {
            let message = "the file was opened read-only: open it with `OpenOptions::read_write`";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, message));
        }
        let Some(backend) = self.backend.borrow().clone() else {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "the file is closed: `close` was called on one of its handles",
            ));
        };
        let change = (effect == Effect::Change).then(|| self.changes.begin());
        Ok(self.in_flight.begin(effect, move || {
            let _change = change;
            work(&*backend)
        }))
    }

    /// Checks the alignment that a direct file requires, also of the caller's buffer. The pool uses an aligned copy,
    /// but the program must also work on io_uring, which uses the buffer itself.
    fn check_alignment(&self, buf: &impl IoBuf, len: usize, offset: u64) -> io::Result<()> {
        let Alignment { memory_bytes, offset_bytes } = self.alignment;
        let is_kept = buf.stable_ptr().addr().is_multiple_of(memory_bytes)
            && offset.is_multiple_of(offset_bytes)
            && (len as u64).is_multiple_of(offset_bytes);
        if is_kept {
            return Ok(());
        }
        let message = format!(
            "direct I/O of {len} bytes at offset {offset} is not aligned: length and offset must be multiples of \
             {offset_bytes}, and the buffer's address of {memory_bytes}"
        );
        Err(io::Error::new(io::ErrorKind::InvalidInput, message))
    }

    /// An aligned buffer for the blocking thread, with `len` bytes, but at most [`COPY_BYTES_MAX`].
    fn block(&self, len: usize) -> AlignedBuf {
        AlignedBuf::zeroed(len.min(COPY_BYTES_MAX), self.alignment.memory_bytes)
    }

    /// A [block](Self::block) with the first bytes of `buf`, for a write at `offset`.
    fn copy(&self, buf: &impl IoBuf, offset: u64) -> io::Result<AlignedBuf> {
        let bytes = buf.as_bytes();
        self.check_alignment(buf, bytes.len(), offset)?;
        let mut block = self.block(bytes.len());
        let len = block.len();
        block.copy_from_slice(&bytes[..len]);
        Ok(block)
    }
}

impl File for TokioFile {
    fn read_at<B: IoBufMut>(
        &self,
        mut buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let open = Rc::clone(&self.open);
        async move {
            let len = buf.bytes_total();
            let begun = open.check_alignment(&buf, len, offset).and_then(|()| {
                let mut block = open.block(len);
                open.begin(Effect::Read, move |backend| {
                    backend.read_at(&mut block, offset).map(|count| (count, block))
                })
            });
            let outcome = match budget::charge_error(begun).await {
                Ok(read) => read.await.map(|(count, block)| buf.fill_from(&block[..count])),
                Err(error) => Err(error),
            };
            (outcome, buf)
        }
    }

    fn write_at<B: IoBuf>(&self, buf: B, offset: u64) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let open = Rc::clone(&self.open);
        async move {
            let begun = open.copy(&buf, offset).and_then(|block| {
                open.begin(Effect::Change, move |backend| backend.write_at(&block, offset))
            });
            let outcome = match budget::charge_error(begun).await {
                Ok(write) => write.await,
                Err(error) => Err(error),
            };
            (outcome, buf)
        }
    }

    /// Writes and syncs as the trait describes. A lone writer of at most 1 MiB needs one trip to a blocking thread.
    fn write_all_and_sync<B: IoBuf>(
        &self,
        buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<(), B>> + use<B> {
        let file = self.clone();
        async move {
            let open = &file.open;
            if !(1..=COPY_BYTES_MAX).contains(&buf.bytes_init()) || !open.in_flight.is_settled() {
                return match file.write_all_at(buf, offset).await {
                    (Ok(()), buf) => (file.sync_data().await, buf),
                    failed => failed,
                };
            }
            let earlier_syncs = Arc::clone(&open.earlier_syncs);
            let begun = open.copy(&buf, offset).and_then(|block| {
                open.begin(Effect::Change, move |backend| {
                    write_all_at(backend, &block, offset)?;
                    EarlierSyncs::sync(&earlier_syncs, backend, SyncExtent::Data)
                })
            });
            (async { budget::charge_error(begun).await?.await }.await, buf)
        }
    }

    fn sync_data(&self) -> impl Future<Output = io::Result<()>> + use<> {
        self.clone().sync(SyncExtent::Data)
    }

    fn sync_all(&self) -> impl Future<Output = io::Result<()>> + use<> {
        self.clone().sync(SyncExtent::All)
    }

    /// Allocates disk space as the trait describes. On Linux this is `fallocate`. On other platforms, and on file
    /// systems without `fallocate`, zeros are written after the end of the file. Other writes wait meanwhile, and
    /// existing holes stay.
    fn allocate(&self, length: u64) -> impl Future<Output = io::Result<()>> + use<> {
        let open = Rc::clone(&self.open);
        async move {
            let begun = open.begin(Effect::Change, move |backend| backend.allocate(length));
            budget::charge_error(begun).await?.await
        }
    }

    fn set_len(&self, length: u64) -> impl Future<Output = io::Result<()>> + use<> {
        let open = Rc::clone(&self.open);
        async move {
            let begun = open.begin(Effect::Change, move |backend| backend.set_len(length));
            budget::charge_error(begun).await?.await
        }
    }

    fn metadata(&self) -> impl Future<Output = io::Result<Metadata>> + use<> {
        let open = Rc::clone(&self.open);
        async move {
            let begun = open.begin(Effect::Read, <dyn Backend>::metadata);
            budget::charge_error(begun).await?.await
        }
    }

    /// Closes the file as the trait describes. Later calls on other handles fail with
    /// [`InvalidInput`](io::ErrorKind::InvalidInput). Errors of the operating system's `close` are not reported,
    /// because std does not return them.
    async fn close(self) -> io::Result<()> {
        let backend = self.open.backend.take();
        self.open.in_flight.all_earlier().await;
        if let Some(backend) = backend {
            super::on_pool(move || {
                drop(backend);
                Ok(())
            })
            .await?;
        } else {
            budget::charge().await;
        }
        self.open.in_flight.take_unseen_error()
    }

    fn alignment(&self) -> Alignment {
        self.open.alignment
    }

    fn is_direct(&self) -> bool {
        self.open.is_direct
    }

    fn link_count(&self) -> Option<u64> {
        self.open.backend.borrow().as_ref()?.link_count()
    }

    fn is_exclusive(&self) -> bool {
        self.open.backend.borrow().as_ref().is_some_and(|backend| backend.is_exclusive())
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        budget::poll_spend(cx)
    }
}

impl Drop for Open {
    /// Closes the file now, so that it can be executed, unless the close may block.
    fn drop(&mut self) {
        let Some(backend) = self.backend.take().filter(|backend| backend.may_close_block()) else { return };
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn_blocking(move || drop(backend));
        }
    }
}

fn write_all_at(backend: &dyn Backend, bytes: &[u8], offset: u64) -> io::Result<()> {
    let mut written = 0;
    while written < bytes.len() {
        match backend.write_at(&bytes[written..], offset + written as u64)? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            count => written += count,
        }
    }
    Ok(())
}

/// Maximum number of bytes per call. It limits the time that a blocking thread takes and the memory of concurrent
/// calls. A multiple of every alignment.
const COPY_BYTES_MAX: usize = 1024 * 1024;

#[cfg(test)]
mod tests;
