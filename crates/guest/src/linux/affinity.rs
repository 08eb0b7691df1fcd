//! The processor that programs share with the thread of their node.
//!
//! A program and its node take turns. On two processors, one of them would always sleep, and waking it takes longer
//! than most turns.

use std::cell::RefCell;
use std::marker::PhantomData;

use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};

/// Keeps the thread that created it, and the programs that it [takes](Self::take), on one processor.
///
/// The first value of a thread pins the thread to its current processor. After the last one is dropped, the thread
/// may use all earlier processors again. If the machine does not allow pinning, runs are only slower.
#[derive(Debug)]
pub(crate) struct SharedProcessor {
    /// `None` if the machine does not allow pinning.
    processor: Option<CpuSet>,
    /// It belongs to its thread.
    _thread: PhantomData<*const ()>,
}

struct Sharing {
    programs: usize,
    processor: CpuSet,
    before: CpuSet,
}

thread_local! {
    static SHARING: RefCell<Option<Sharing>> = const { RefCell::new(None) };
}

impl SharedProcessor {
    pub(crate) fn new() -> Self {
        let processor = SHARING.with_borrow_mut(|sharing| {
            match sharing {
                Some(sharing) => sharing.programs += 1,
                None => *sharing = Sharing::begin(),
            }
            sharing.as_ref().map(|sharing| sharing.processor)
        });
        Self { processor, _thread: PhantomData }
    }

    /// Moves a process with one thread to this processor. Threads that it starts stay there too.
    pub(crate) fn take(&self, process: i32) {
        if let (Some(processor), Some(process)) = (&self.processor, Pid::from_raw(process)) {
            // If this fails, the program is only slower.
            let _moved = sched_setaffinity(Some(process), processor);
        }
    }
}

impl Drop for SharedProcessor {
    fn drop(&mut self) {
        if self.processor.is_none() {
            return;
        }
        SHARING.with_borrow_mut(|sharing| {
            let Some(current) = sharing else { return };
            current.programs -= 1;
            if current.programs == 0 {
                // Cannot fail: the thread was allowed to use these processors before.
                let _restored = sched_setaffinity(None, &current.before);
                *sharing = None;
            }
        });
    }
}

/// Lets Linux move this thread while its programs rest. Two workers would otherwise keep sharing one processor.
pub(super) fn unpin() {
    SHARING.with_borrow(|sharing| sharing.as_ref().map(|it| sched_setaffinity(None, &it.before)));
}

/// Pins this thread to its current processor after [`unpin`]. Returns that processor, to which the programs must follow.
pub(super) fn pin_again() -> Option<usize> {
    SHARING.with_borrow_mut(|sharing| {
        let (sharing, current) = (sharing.as_mut()?, sched_getcpu());
        sharing.processor = only(current);
        sched_setaffinity(None, &sharing.processor).ok().map(|()| current)
    })
}

fn only(processor: usize) -> CpuSet {
    let mut set = CpuSet::new();
    set.set(processor);
    set
}

impl Sharing {
    fn begin() -> Option<Self> {
        let before = sched_getaffinity(None).ok()?;
        let processor = only(sched_getcpu());
        sched_setaffinity(None, &processor).ok()?;
        Some(Self { programs: 1, processor, before })
    }
}

#[cfg(test)]
mod tests {
    use rustix::thread::sched_getaffinity;

    use super::SharedProcessor;

    #[test]
    fn thread_affinity_is_restored() {
        let processors = || sched_getaffinity(None).unwrap();
        let before = processors();
        let first = SharedProcessor::new();
        let second = SharedProcessor::new();
        assert_eq!(processors().count(), 1);
        drop(first);
        assert_eq!(processors().count(), 1);
        drop(second);
        assert_eq!(processors(), before);
    }
}
