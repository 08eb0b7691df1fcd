//! A word of memory that is zero in each forked child.
//!
//! A handler of `pthread_atfork` clears the word. On Linux the kernel clears it too, so that a raw `clone` is noticed.

use std::ptr;
use std::sync::atomic::{AtomicPtr, AtomicU64, Ordering};

/// The mark of this process.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForkMark {
    pub(super) word: &'static AtomicU64,
}

impl ForkMark {
    /// Returns the mark, and creates it at the first call. This takes no lock, which a fork could leave locked.
    pub(super) fn get() -> Self {
        if WORD.load(Ordering::Acquire).is_null() {
            #[cfg(not(miri))]
            // SAFETY: the handler only uses atomics. If the call fails, the process id still shows the fork.
            let _registered = unsafe { pthread_atfork(None, None, Some(clear)) };
            let word = wiped_page().unwrap_or(ptr::from_ref(&PLAIN).cast_mut());
            // A thread that loses this race leaves one page unused.
            let _first = WORD.compare_exchange(ptr::null_mut(), word, Ordering::AcqRel, Ordering::Acquire);
        }
        // SAFETY: the pointer is that of a static, or of a page that is never unmapped.
        Self { word: unsafe { &*WORD.load(Ordering::Acquire) } }
    }

    /// Whether the kernel clears the word, so that no kind of fork is missed.
    pub(super) fn is_cleared_by_kernel(self) -> bool {
        !ptr::eq(self.word, &raw const PLAIN)
    }
}

/// Makes a normal exit of the process call `handler`. If that is refused, the exit does not wait.
pub(crate) fn at_exit(handler: extern "C" fn()) {
    #[cfg(not(miri))]
    // SAFETY: the handler is a safe function, and the C library only stores its address.
    let _registered = unsafe { atexit(handler) };
    #[cfg(miri)]
    let _unsupported = handler;
}

#[cfg(not(miri))]
extern "C" fn clear() {
    // SAFETY: the pointer is null, or valid as in `ForkMark::get`.
    if let Some(word) = unsafe { WORD.load(Ordering::Acquire).as_ref() } {
        word.store(0, Ordering::Relaxed);
    }
}

/// Maps a page with `MADV_WIPEONFORK`. Returns `None` if the system lacks or denies that.
#[cfg(all(target_os = "linux", not(miri)))]
fn wiped_page() -> Option<*mut AtomicU64> {
    use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap_anonymous, munmap};

    // The kernel rounds the length up to a page.
    let len = size_of::<AtomicU64>();
    let protection = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: the kernel chooses the address.
    let page = unsafe { mmap_anonymous(ptr::null_mut(), len, protection, MapFlags::PRIVATE) }.ok()?;
    // SAFETY: no other code knows the page.
    if unsafe { madvise(page, len, Advice::LinuxWipeOnFork) }.is_err() {
        // SAFETY: as above.
        let _unmapped = unsafe { munmap(page, len) };
        return None;
    }
    Some(page.cast())
}

#[cfg(not(all(target_os = "linux", not(miri))))]
fn wiped_page() -> Option<*mut AtomicU64> {
    None
}

#[cfg(not(miri))]
unsafe extern "C" {
    fn pthread_atfork(prepare: Handler, parent: Handler, child: Handler) -> std::ffi::c_int;
    fn atexit(handler: extern "C" fn()) -> std::ffi::c_int;
}

#[cfg(not(miri))]
type Handler = Option<extern "C" fn()>;

static WORD: AtomicPtr<AtomicU64> = AtomicPtr::new(ptr::null_mut());
static PLAIN: AtomicU64 = AtomicU64::new(0);

#[cfg(all(test, target_os = "linux", target_arch = "x86_64", not(miri)))]
mod tests {
    use std::ffi::c_long;

    use rustix::process::{Pid, WaitOptions, waitpid};

    use crate::disk::owner::OwnerProcess;

    unsafe extern "C" {
        fn syscall(number: c_long, ...) -> c_long;
    }

    /// The system call runs no handler of the C library.
    #[test]
    fn a_raw_fork_is_noticed() {
        const FORK: c_long = 57;
        const EXIT_GROUP: c_long = 231;
        samestep_test_support::fork::isolated(|| {
            let owner = OwnerProcess::current();
            // SAFETY: no other thread uses the allocator, and the child only checks the owner.
            let child = unsafe { syscall(FORK) };
            if child == 0 {
                let is_right = owner.check().is_err()
                    && OwnerProcess::current().check().is_ok()
                    && owner.check().is_err();
                // SAFETY: the call takes no address.
                unsafe { syscall(EXIT_GROUP, c_long::from(!is_right)) };
            }
            let child = i32::try_from(child).ok().and_then(Pid::from_raw);
            let status = waitpid(child, WaitOptions::empty()).ok().flatten();
            assert_eq!(status.and_then(|(_, status)| status.exit_status()), Some(0));
            assert!(owner.check().is_ok());
        });
    }
}
