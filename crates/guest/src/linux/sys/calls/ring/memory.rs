//! The program's memory, at the addresses in its entries.

use crate::linux::kernel::rings::{Span, UserMemory};
use crate::linux::sys::calls::arguments::{Argument, IoVec, Ptr, Text};
use crate::linux::wire::Errno;

pub(super) struct Memory;

impl UserMemory for Memory {
    fn read(&self, address: u64, buffer: &mut [u8]) -> Result<(), Errno> {
        pointer(address).with_bytes(buffer.len(), |bytes| {
            buffer.copy_from_slice(bytes);
            Ok(())
        })
    }

    fn read_text(&self, address: u64) -> Result<Vec<u8>, Errno> {
        Text::Program(pointer(address)).read()
    }

    fn write(&self, address: u64, bytes: &[u8]) -> Result<(), Errno> {
        pointer(address).write_bytes(bytes, bytes.len()).map(drop)
    }

    fn check_writable(&self, span: Span) -> Result<(), Errno> {
        pointer(span.address).with_buffer(span.length as usize, |_| Ok(()))
    }
}

pub(super) fn buffer(span: Span) -> IoVec {
    IoVec { base: pointer(span.address), length: span.length as usize }
}

/// `address` must come from the program. The kernel's own copies are passed as slices.
pub(super) fn pointer<T>(address: u64) -> Ptr<T> {
    // SAFETY: the program gives the same guarantee for an entry as for the registers of a call. An operation runs only
    // in the process that has submitted it, and `Rings::end_process` cancels it before that memory goes.
    unsafe { Ptr::from_register(address) }
}
