//! Pipes, terminals and files as byte streams, for standard streams.

use std::fmt;
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, OwnedFd};
use std::rc::Rc;

use samestep_provider_traits::{BufResult, IoBuf, IoBufMut};

use crate::base::budget;
use crate::operations::OpFuture;
use crate::shard::ShardCore;
use crate::sys::{Descriptor, OnDrop, RingId, Sink, Submission, TAG_IGNORED, is_ready, unless_would_block};

/// A byte stream over a pipe, a terminal or a file. Clones are handles to the same stream. Dropping the last one closes
/// it.
///
/// If the future of a [`read`](Self::read) or [`write`](Self::write) is dropped, it has transferred no bytes.
#[derive(Clone)]
pub struct UringPipe {
    end: Rc<End>,
}

struct End {
    core: Rc<ShardCore>,
    fd: Descriptor,
    /// Other processes may share the mode of a standard stream, so that stays as it is.
    is_blocking: bool,
    /// How many bytes a write may have so that it does not block once the pipe is ready.
    write_bytes_max: usize,
}

/// Waits until `fd` is ready for one of these `poll` events.
pub(super) async fn ready(core: &Rc<ShardCore>, fd: &Descriptor, events: i16) -> io::Result<()> {
    OpFuture::start(core, RingId::Main, Submission::poll(fd, events), None, TAG_IGNORED, OnDrop::Cancel)
        .await
        .result()
        .map(drop)
}

impl UringPipe {
    /// Wraps a descriptor that other processes may use, too.
    pub(super) fn new(core: &Rc<ShardCore>, fd: OwnedFd) -> io::Result<Self> {
        let kind = rustix::fs::FileType::from_raw_mode(rustix::fs::fstat(&fd)?.st_mode);
        let write_bytes_max = if kind.is_file() { usize::MAX } else { PIPE_BYTES_ATOMIC };
        let (core, fd) = (Rc::clone(core), Descriptor::new(fd));
        Ok(Self { end: Rc::new(End { core, fd, is_blocking: true, write_bytes_max }) })
    }

    /// Wraps an end of a pipe that only this process has.
    pub(super) fn exclusive(core: &Rc<ShardCore>, fd: OwnedFd) -> io::Result<Self> {
        rustix::io::ioctl_fionbio(&fd, true)?;
        let (core, fd) = (Rc::clone(core), Descriptor::new(fd));
        Ok(Self { end: Rc::new(End { core, fd, is_blocking: false, write_bytes_max: usize::MAX }) })
    }

    /// Waits for bytes, and reads as many as are available into the front of `buf`. Returns their number. 0 means that
    /// the stream has ended, or that `buf` has no capacity.
    pub async fn read<B: IoBufMut>(&self, mut buf: B) -> BufResult<usize, B> {
        let count = self.end.transfer(libc::POLLIN, |fd| Sink::over(&mut buf, |sink| sink.read(fd))).await;
        (count, buf)
    }

    /// Writes at least one byte from the front of `buf`, and returns the number of bytes written.
    ///
    /// # Errors
    ///
    /// [`BrokenPipe`](ErrorKind::BrokenPipe) if the reading end is closed.
    pub async fn write<B: IoBuf>(&self, buf: B) -> BufResult<usize, B> {
        let bytes = &buf.as_bytes()[..buf.bytes_init().min(self.end.write_bytes_max)];
        let count =
            self.end.transfer(libc::POLLOUT, |fd| unless_would_block(rustix::io::write(fd, bytes))).await;
        (count, buf)
    }

    /// Writes all of `buf`. If the future is dropped, any prefix may have been written.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::write`].
    pub async fn write_all<B: IoBuf>(&self, buf: B) -> BufResult<(), B> {
        let total = buf.bytes_init();
        if total == 0 {
            budget::charge().await;
        }
        let mut rest = buf.slice(0..total);
        while rest.bytes_init() > 0 {
            let outcome;
            (outcome, rest) = self.write(rest).await;
            match outcome {
                Ok(0) => return (Err(ErrorKind::WriteZero.into()), rest.into_inner()),
                Ok(count) => rest = rest.advance(count),
                Err(error) => return (Err(error), rest.into_inner()),
            }
        }
        (Ok(()), rest.into_inner())
    }
}

impl End {
    /// Repeats `call` until it need not wait for `events`.
    async fn transfer(
        &self,
        events: i16,
        mut call: impl FnMut(&OwnedFd) -> Option<io::Result<usize>>,
    ) -> io::Result<usize> {
        let mut is_to_try = self.core.may_call_directly();
        loop {
            // Several tasks can wait for the same bytes or the same free space, and the first of them may have taken
            // all.
            if is_to_try
                && (!self.is_blocking || is_ready(self.fd.as_raw_fd(), events))
                && let Some(count) = call(&self.fd)
            {
                return count.inspect(|count| self.core.count_direct_call(*count));
            }
            ready(&self.core, &self.fd, events).await?;
            is_to_try = true;
        }
    }
}

impl Drop for End {
    fn drop(&mut self) {
        self.core.reap_cancelled(|| self.fd.users() == 0);
    }
}

impl fmt::Debug for UringPipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringPipe").field("fd", &self.end.fd.as_raw_fd()).finish_non_exhaustive()
    }
}

/// `PIPE_BUF` on Linux. A pipe that is ready takes this many bytes without blocking.
const PIPE_BYTES_ATOMIC: usize = 4096;
