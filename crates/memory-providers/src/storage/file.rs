//! Open files.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::future::Future;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::task::{Context, Poll};

use samestep_provider_traits::{
    Access, Alignment, Attributes, BufResult, Creation, File, IoBuf, IoBufMut, Metadata, OpenOptions,
};

use super::delayed::DelayedWrite;
use super::disk::MemoryDisk;
use super::tree::NodeId;

/// An open file of a [`MemoryStorageProvider`](super::MemoryStorageProvider).
#[derive(Clone)]
pub struct MemoryFile {
    open: Rc<Open>,
}

/// State that all handles to one open file share.
struct Open {
    disk: MemoryDisk,
    node: NodeId,
    access: Access,
    is_append: Cell<bool>,
    is_closed: Cell<bool>,
    /// Whether a sync failed. Later syncs then fail too, because it is unknown which data is durable.
    is_poisoned: Cell<bool>,
    /// The writes of this open file that may be in flight.
    delayed: RefCell<Vec<Rc<DelayedWrite>>>,
}

impl MemoryFile {
    pub(super) fn open(disk: &MemoryDisk, path: &Path, options: OpenOptions) -> io::Result<Self> {
        if options.is_direct() {
            let message = "files in memory have no direct I/O: open the file without `OpenOptions::direct`";
            return Err(io::Error::new(ErrorKind::Unsupported, message));
        }
        let found = disk.inspect(|tree| tree.find(path));
        let node = match (found, options.creation()) {
            (Ok(_), Creation::New) => return Err(ErrorKind::AlreadyExists.into()),
            (Ok(node), Creation::Never | Creation::IfMissing) => {
                disk.inspect(|tree| tree.permit_open(node, options))?;
                node
            }
            (Ok(node), Creation::Empty) => {
                disk.change(|tree| tree.permit_open(node, options).and_then(|()| tree.set_len(node, 0)))?;
                node
            }
            (Err(error), Creation::IfMissing | Creation::New | Creation::Empty)
                if error.kind() == ErrorKind::NotFound =>
            {
                disk.change(|tree| tree.create(path, options.mode_bits()))?
            }
            (Err(error), _) => return Err(error),
        };
        disk.open(node);
        let (is_closed, is_poisoned) = (Cell::new(false), Cell::new(false));
        let open = Open {
            disk: disk.clone(),
            node,
            access: options.access(),
            is_append: Cell::new(options.is_append()),
            is_closed,
            is_poisoned,
            delayed: RefCell::default(),
        };
        Ok(Self { open: Rc::new(open) })
    }

    /// Returns a future that runs `operate` at its first poll, and fails if the file is closed.
    fn operate<T, F: FnOnce(&Open) -> io::Result<T>>(
        &self,
        operate: F,
    ) -> impl Future<Output = io::Result<T>> + use<T, F> {
        let open = Rc::clone(&self.open);
        async move {
            open.disk.spend_budget().await;
            open.check()?;
            operate(&open)
        }
    }
}

impl Open {
    fn check(&self) -> io::Result<()> {
        if self.is_closed.get() {
            let message = "the file is closed: `close` was called on one of its handles";
            return Err(io::Error::new(ErrorKind::NotConnected, message));
        }
        Ok(())
    }

    fn check_writable(&self) -> io::Result<()> {
        match self.access {
            Access::ReadWrite => self.check(),
            Access::Read => {
                let message = "the file was opened read-only: open it with `OpenOptions::read_write`";
                Err(io::Error::new(ErrorKind::PermissionDenied, message))
            }
        }
    }

    fn read<B: IoBufMut>(&self, buf: &mut B, offset: u64) -> io::Result<usize> {
        self.check()?;
        self.disk.inspect(|tree| {
            let bytes = tree.bytes(self.node);
            let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
            Ok(buf.fill_from(&bytes[start..]))
        })
    }

    async fn write(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.check_writable()?;
        let offset = if self.is_append.get() { self.metadata()?.len } else { offset };
        let Some(delayed) = self.disk.delay(self.node, bytes, offset) else {
            return self.disk.change(|tree| tree.write(self.node, bytes, offset));
        };
        self.delayed.borrow_mut().push(Rc::clone(&delayed));
        delayed.ended().await
    }

    fn finish_writes(&self) {
        for own in self.delayed.take() {
            self.disk.finish_where(|write| Rc::ptr_eq(write, &own));
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.finish_writes();
        if self.is_poisoned.get() {
            let message = "a sync of this file failed, so written data may be lost: open the file again, and repeat \
                           the writes";
            return Err(io::Error::other(message));
        }
        let synced = self.disk.change(|tree| {
            tree.sync_file(self.node);
            Ok(())
        });
        self.is_poisoned.set(synced.is_err());
        synced
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.check_writable()?;
        self.disk.change(|tree| tree.set_len(self.node, length))
    }

    fn metadata(&self) -> io::Result<Metadata> {
        self.disk.inspect(|tree| Ok(tree.metadata(self.node)))
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.disk.close(self.node);
    }
}

impl File for MemoryFile {
    fn read_at<B: IoBufMut>(
        &self,
        mut buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let open = Rc::clone(&self.open);
        async move {
            open.disk.spend_budget().await;
            let count = open.read(&mut buf, offset);
            (count, buf)
        }
    }

    fn write_at<B: IoBuf>(&self, buf: B, offset: u64) -> impl Future<Output = BufResult<usize, B>> + use<B> {
        let open = Rc::clone(&self.open);
        async move {
            open.disk.spend_budget().await;
            let count = open.write(buf.as_bytes(), offset).await;
            (count, buf)
        }
    }

    fn sync_data(&self) -> impl Future<Output = io::Result<()>> + use<> {
        self.operate(Open::sync)
    }

    fn sync_all(&self) -> impl Future<Output = io::Result<()>> + use<> {
        self.operate(Open::sync)
    }

    fn allocate(&self, length: u64) -> impl Future<Output = io::Result<()>> + use<> {
        self.operate(move |open| {
            open.check_writable()?;
            if open.metadata()?.len < length {
                open.set_len(length)?;
            }
            open.disk.with_tree(|tree| tree.fill_holes(open.node, length));
            Ok(())
        })
    }

    fn set_len(&self, length: u64) -> impl Future<Output = io::Result<()>> + use<> {
        self.operate(move |open| open.set_len(length))
    }

    fn metadata(&self) -> impl Future<Output = io::Result<Metadata>> + use<> {
        self.operate(Open::metadata)
    }

    fn set_attributes(&self, attributes: Attributes) -> impl Future<Output = io::Result<()>> + use<> {
        self.operate(move |open| {
            open.disk.change(|tree| {
                tree.set_attributes(open.node, attributes);
                Ok(())
            })
        })
    }

    async fn close(self) -> io::Result<()> {
        self.open.finish_writes();
        self.open.is_closed.set(true);
        self.open.disk.spend_budget().await;
        Ok(())
    }

    fn alignment(&self) -> Alignment {
        Alignment::NONE
    }

    fn is_direct(&self) -> bool {
        false
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.open.disk.poll_budget(cx)
    }

    fn simulated_extent(&self, offset: u64) -> Option<Range<u64>> {
        Some(self.open.disk.with_tree(|tree| tree.extent(self.open.node, offset)))
    }

    fn stop_appending(&self) -> bool {
        self.open.is_append.set(false);
        true
    }

    fn note_hole(&self, range: Range<u64>) {
        self.open.disk.with_tree(|tree| tree.punch(self.open.node, &range));
    }

    fn is_exclusive(&self) -> bool {
        self.open.disk.with_tree(|tree| tree.open_count(self.open.node)) == 1
    }

    fn link_count(&self) -> Option<u64> {
        self.open.metadata().ok()?.links
    }
}

impl fmt::Debug for MemoryFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryFile").field("access", &self.open.access).finish_non_exhaustive()
    }
}
