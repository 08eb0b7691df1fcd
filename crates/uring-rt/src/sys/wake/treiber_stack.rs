//! A lock-free stack to which many threads push, and from which one thread takes everything at once (R. K. Treiber,
//! 1986). It is linked through its nodes.

use std::ptr::{self, NonNull};

use crate::base::atomics::{AtomicPtr, Ordering};

/// The stack. It does not own its nodes.
pub(crate) struct Stack<N> {
    top: AtomicPtr<N>,
}

/// A type with a link to the next node.
///
/// # Safety
///
/// The link is the same at each call, and touched by nothing else while the node is in a stack.
pub(crate) unsafe trait Node: Sized {
    fn link(&self) -> &AtomicPtr<Self>;
}

impl<N: Node> Stack<N> {
    pub(crate) fn new() -> Self {
        Self { top: AtomicPtr::new(ptr::null_mut()) }
    }

    /// Pushes a node, or returns it if the stack is closed.
    ///
    /// # Safety
    ///
    /// The node is in no stack, and lives until it was taken out.
    pub(crate) unsafe fn push(&self, node: NonNull<N>) -> Result<(), NonNull<N>> {
        let mut top = self.top.load(Ordering::Relaxed);
        loop {
            if top == closed() {
                return Err(node);
            }
            // SAFETY: the node lives.
            unsafe { node.as_ref() }.link().store(top, Ordering::Relaxed);
            match self.top.compare_exchange_weak(top, node.as_ptr(), Ordering::Release, Ordering::Relaxed) {
                Ok(_) => return Ok(()),
                Err(now) => top = now,
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.top.load(Ordering::Relaxed).is_null()
    }

    /// Takes all nodes, in the order in which they were pushed.
    pub(crate) fn take(&self, each: impl FnMut(NonNull<N>)) {
        drain_in_order(self.top.swap(ptr::null_mut(), Ordering::Acquire), each);
    }

    /// Takes all nodes and closes the stack: later pushes are refused.
    pub(crate) fn close(&self, each: impl FnMut(NonNull<N>)) {
        drain_in_order(self.top.swap(closed(), Ordering::Acquire), each);
    }
}

impl<N> std::fmt::Debug for Stack<N> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stack").finish_non_exhaustive()
    }
}

fn drain_in_order<N: Node>(top: *mut N, mut each: impl FnMut(NonNull<N>)) {
    if top == closed() {
        return;
    }
    // The latest node is on top, so reverse the links first.
    let mut turned: *mut N = ptr::null_mut();
    let mut next = NonNull::new(top);
    while let Some(node) = next {
        // SAFETY: the caller of `push` guarantees that it lives, and it was taken out with all others, so this thread
        // owns the links.
        let link = unsafe { node.as_ref() }.link();
        next = NonNull::new(link.load(Ordering::Relaxed));
        link.store(turned, Ordering::Relaxed);
        turned = node.as_ptr();
    }
    let mut next = NonNull::new(turned);
    while let Some(node) = next {
        // SAFETY: as above; it was not yet passed to `each`.
        next = NonNull::new(unsafe { node.as_ref() }.link().load(Ordering::Relaxed));
        each(node);
    }
}

/// The top of a closed stack. No node can be this close to address zero.
fn closed<N>() -> *mut N {
    ptr::without_provenance_mut(align_of::<N>())
}
