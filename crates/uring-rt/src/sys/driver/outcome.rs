//! The result of an operation, and the values it owned, after the kernel is done with them.

use std::io;
use std::rc::Rc;

use samestep_provider_traits::{IoBuf, IoBufMut};

use super::CompletionHandler;
use crate::sys::ring::erased::Erased;
use crate::sys::ring::sqe::{Opcode, Submission};
use crate::sys::ring::syscalls::perform;

/// The result of an operation, and the values it owned.
pub(crate) struct Outcome {
    pub(super) result: i32,
    pub(super) owned: Owned,
    /// Dropped without a borrow of the driver, as its drop may start operations.
    pub(super) _owner: Option<Rc<dyn CompletionHandler>>,
}

/// The values that an operation owned, after the kernel is done with them.
pub(crate) struct Owned {
    /// `None` if the operation owned nothing.
    pub(super) value: Option<Erased>,
    /// How many bytes the kernel wrote to the start of the buffer. `None` if the operation fills no buffer.
    pub(super) filled: Option<usize>,
}

impl Owned {
    #[inline]
    pub(super) fn new(value: Option<Erased>, fills: Option<u32>, result: i32) -> Self {
        let filled = fills.map(|len| {
            let count = u32::try_from(result).unwrap_or(0);
            assert!(count <= len, "the kernel reported {count} bytes for a buffer of {len} bytes");
            count as usize
        });
        Self { value, filled }
    }

    /// Returns the owned value. For buffers that the operation fills, use [`Self::into_filled`].
    #[inline(always)]
    pub(crate) fn take<T: 'static>(self) -> T {
        self.value.expect("the operation must own a value").take()
    }

    /// Returns the buffer of a read or receive, with its filled length set.
    pub(crate) fn into_filled<B: IoBufMut>(self) -> B {
        let filled = self.filled;
        let mut buf: B = self.take();
        set_filled(&mut buf, filled);
        buf
    }

    /// Like [`Self::into_filled`], for an operation that owns another value besides the buffer.
    pub(crate) fn into_filled_with<B: IoBufMut, T: 'static>(self) -> (B, T) {
        let filled = self.filled;
        let (mut buf, extra): (B, T) = self.take();
        set_filled(&mut buf, filled);
        (buf, extra)
    }
}

impl Submission {
    /// Sends or receives a datagram by a non-blocking system call. Returns the submission if it has to wait.
    #[expect(clippy::result_large_err, reason = "a box would cost an allocation for each call that waits")]
    pub(crate) fn try_now(self) -> Result<Outcome, Self> {
        assert!(matches!(self.op, Opcode::SendMsg { .. } | Opcode::RecvMsg { .. }), "other calls may block");
        // SAFETY: the submission owns the memory of its operation.
        let Some(result) = (unsafe { perform(&self.op) }) else { return Err(self) };
        Ok(Outcome { result, owned: Owned::new(self.owned, self.fills, result), _owner: None })
    }

    /// Returns the values of an operation that was not started.
    pub(crate) fn into_owned<T: 'static>(self) -> T {
        self.owned.expect("the operation must own a value").take()
    }
}

impl Outcome {
    /// The result or negated error number, and the owned values.
    pub(crate) fn into_parts(self) -> (i32, Owned) {
        (self.result, self.owned)
    }

    /// The operation's result, or its error.
    pub(crate) fn result(&self) -> io::Result<u32> {
        outcome(self.result)
    }

    /// Returns the result and the owned value.
    pub(crate) fn take<T: 'static>(self) -> (io::Result<u32>, T) {
        (outcome(self.result), self.owned.take())
    }

    /// Returns the number of bytes that a write or send has taken, and its buffer.
    pub(crate) fn into_sent<B: IoBuf>(self) -> (io::Result<usize>, B) {
        (outcome(self.result).map(|count| count as usize), self.owned.take())
    }

    /// Returns the number of bytes that a read or receive has filled, and its buffer.
    #[inline(always)]
    pub(crate) fn into_filled<B: IoBufMut>(self) -> (io::Result<usize>, B) {
        let filled = self.owned.filled;
        let mut buf: B = self.owned.take();
        let count = outcome(self.result).map(|_| set_filled(&mut buf, filled));
        (count, buf)
    }
}

fn set_filled<B: IoBufMut>(buf: &mut B, filled: Option<usize>) -> usize {
    let count = filled.expect("the operation must be a read or a receive");
    // SAFETY: the kernel wrote that many bytes from the front, and was asked for no more than fit, see
    // `Owned::new`.
    unsafe { buf.set_init(count) };
    count
}

/// The driver has refused to start the operation, usually because it was shut down. Holds the values that it owned.
pub(crate) struct Closed(pub(crate) Box<Outcome>);

impl Closed {
    #[cold]
    pub(super) fn new(prepared: Submission, owner: Option<Rc<dyn CompletionHandler>>, errno: i32) -> Self {
        let kept = Owned { value: prepared.owned, filled: None };
        Self(Box::new(Outcome { result: -errno, owned: kept, _owner: owner }))
    }
}

impl std::fmt::Debug for Closed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Closed")
    }
}

pub(crate) fn outcome(result: i32) -> io::Result<u32> {
    u32::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result))
}
