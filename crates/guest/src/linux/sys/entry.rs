//! The main function of a program, as another process of the same binary finds it.

use std::panic::catch_unwind;
use std::process::{ExitCode, Termination};
use std::sync::atomic::AtomicU8;

/// A main function by its offset in the binary, which the machine may load elsewhere in each process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// Distances from [`anchor`]: of `run::<T>`, and of the main function.
    offsets: [u64; 2],
}

impl Entry {
    pub(crate) fn new<T: Termination>(main: fn() -> T) -> Self {
        let run: unsafe fn(usize) -> u8 = run::<T>;
        Self { offsets: [run as usize, main as usize].map(offset_of) }
    }

    pub(crate) fn offsets(self) -> [u64; 2] {
        self.offsets
    }

    /// Runs the main function with these offsets, and returns its exit code.
    ///
    /// # Safety
    ///
    /// They are the [`Self::offsets`] of an entry of this binary.
    pub(super) unsafe fn run(offsets: [u64; 2]) -> u8 {
        let [run, main] = offsets.map(address_of);
        // SAFETY: the caller guarantees that this is the address of a `run::<T>`.
        let run = unsafe { std::mem::transmute::<usize, unsafe fn(usize) -> u8>(run) };
        // SAFETY: `Entry::new` puts `run::<T>` and a `fn() -> T` into one entry.
        unsafe { run(main) }
    }
}

/// Runs the main function at this address. A panic ends with 101, as everywhere.
///
/// # Safety
///
/// `main` is the address of a `fn() -> T`.
unsafe fn run<T: Termination>(main: usize) -> u8 {
    // SAFETY: the caller guarantees this.
    let main = unsafe { std::mem::transmute::<usize, fn() -> T>(main) };
    let Ok(code) = catch_unwind(|| main().report()) else { return 101 };
    // An exit code has no getter, but it can be compared.
    (0..=u8::MAX).find(|number| ExitCode::from(*number) == code).unwrap_or(1)
}

/// The number by which each process of the binary finds this address of it.
pub(crate) fn offset_of(address: usize) -> u64 {
    address.wrapping_sub(anchor()) as u64
}

/// The address in this process that has this [offset](offset_of).
pub(crate) fn address_of(offset: u64) -> usize {
    (offset as usize).wrapping_add(anchor())
}

/// An address that each process of the binary finds. The address of a function may differ between two of its uses, as
/// optimizers copy and merge functions; that of a static does not.
fn anchor() -> usize {
    static ANCHOR: AtomicU8 = AtomicU8::new(0);
    (&raw const ANCHOR).addr()
}
