//! The threads of executables. Each is a *fiber*: a stack for the kernel, in a real process, its *host process*, or host for short.
//!
//! The stack is also the thread's signal stack, so a trap arrives on it. A switch within a host needs no system call.

use std::arch::naked_asm;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ptr;
use std::rc::Rc;

use super::context::{self, Context, SignalStack, VECTOR_BYTES_MAX};
use super::hosts::{self, Turn};
use super::memory::forward_to_host;
use crate::linux::kernel::ThreadId;
use crate::linux::sys::registers::PAGE_BYTES;
use crate::linux::wire::Errno;

/// Functions of the layer above.
#[derive(Clone, Copy)]
pub(in crate::linux::sys) struct Hooks {
    /// Sets up the traps of a new host.
    pub(in crate::linux::sys) begin_host: fn(),
    /// Runs a new thread, whose context is set.
    pub(in crate::linux::sys) begin_thread: fn(ThreadId) -> !,
    /// Prepares a new executable, which may have a path on the machine, and is this far from its stated addresses.
    pub(in crate::linux::sys) begin_executable: fn(Option<&[u8]>, u64),
    /// Prepares for another thread or process, which the kernel has just added. The flag says that it is a thread.
    pub(in crate::linux::sys) add_thread: fn(ThreadId, bool),
}

/// All fibers of the node, in the shared heap.
struct Fibers {
    all: RefCell<BTreeMap<ThreadId, Rc<Fiber>>>,
    running: RefCell<Rc<Fiber>>,
    hooks: Hooks,
}

struct Fiber {
    id: ThreadId,
    host: RefCell<Rc<HostProcess>>,
    /// The lowest address of the stack.
    stack: usize,
    /// Set while the fiber does not run.
    stack_pointer: Cell<usize>,
}

#[derive(Default)]
struct HostProcess {
    turn: Turn,
    /// The stacks of fibers that have left.
    spare_stacks: RefCell<Vec<usize>>,
}

thread_local! {
    static FIBERS: Cell<Option<&'static Fibers>> = const { Cell::new(None) };
}

/// Runs the first thread of the node.
pub(in crate::linux::sys) fn start(first: ThreadId, hooks: Hooks) -> ! {
    let host = Rc::new(HostProcess::default());
    let stack = host.take_stack().expect("the first thread must get a stack");
    let fiber = Fiber::new(first, host, stack, prepare_stack(stack, &Context::default()));
    let all = RefCell::new(BTreeMap::from([(first, Rc::clone(&fiber))]));
    FIBERS.set(Some(Box::leak(Box::new(Fibers { all, running: RefCell::new(fiber), hooks }))));
    (hooks.begin_host)();
    run_without_return()
}

pub(in crate::linux::sys) fn hooks() -> Hooks {
    fibers().hooks
}

/// The turns of all hosts but the running one.
pub(in crate::linux::sys) fn other_turns() -> BTreeSet<*const Turn> {
    let all = fibers().all.borrow();
    all.values().map(|fiber| &raw const fiber.host.borrow().turn).filter(|turn| *turn != locate().1).collect()
}

/// Adds the fiber of the thread that `add` returns, in the running thread's host or in a copy of it.
pub(in crate::linux::sys) fn spawn(
    context: &Context,
    forks: bool,
    add: impl FnOnce() -> ThreadId,
) -> Result<ThreadId, Errno> {
    let own = running().host.borrow().clone();
    let stack = own.take_stack()?;
    let stack_pointer = prepare_stack(stack, context);
    let mut host = Rc::clone(&own);
    if forks {
        own.spare_stacks.borrow_mut().push(stack);
        host = Rc::default();
        if hosts::fork()? {
            // The frames of this stack own heap memory, which belongs to the parent. So they never return here.
            host.turn.take();
            (hooks().begin_host)();
            run_without_return();
        }
    }
    let id = add();
    fibers().all.borrow_mut().insert(id, Fiber::new(id, host, stack, stack_pointer));
    Ok(id)
}

/// Moves the running fiber into a copy of its host. The child of a vfork(2) does so before it loads an executable.
pub(in crate::linux::sys) fn move_to_new_host() -> Result<(), Errno> {
    let (fiber, new) = (running(), Rc::new(HostProcess::default()));
    let turns = [locate().1, &raw const new.turn];
    if hosts::fork()? {
        new.turn.take();
        fiber.host.replace(new).spare_stacks.borrow_mut().push(fiber.stack);
        (hooks().begin_host)();
        return Ok(());
    }
    // SAFETY: the new host lives in the child, and the old one as long as the parent's fiber.
    unsafe { pass_turn(turns[0], turns[1]) };
    run_without_return()
}

/// Runs a thread, and returns when the calling one runs again.
pub(in crate::linux::sys) fn switch(next: ThreadId) {
    let (stack_pointer, own) = locate();
    drop(select(next));
    let (_, other) = locate();
    let context = context::CURRENT.get();
    if own != other {
        // SAFETY: both hosts have a fiber.
        unsafe { pass_turn(own, other) };
    }
    let (target, _) = locate();
    if target != stack_pointer {
        // SAFETY: the fiber that runs now is of this host, and has saved its stack pointer.
        unsafe { swap_stacks(stack_pointer, target) };
    }
    context::CURRENT.set(context);
}

/// Removes the running fiber, and runs a thread. A host ends with its last fiber.
pub(in crate::linux::sys) fn leave(next: ThreadId) -> ! {
    let (_, own) = locate();
    let is_last = {
        let fiber = select(next);
        fibers().all.borrow_mut().remove(&fiber.id);
        let host = fiber.host.borrow();
        // Only another fiber of this host can take the stack, and none runs before this one has left it.
        host.spare_stacks.borrow_mut().push(fiber.stack);
        Rc::strong_count(&host) == 1
    };
    let (_, other) = locate();
    if is_last {
        // SAFETY: the other host has a fiber.
        unsafe { &*other }.give();
        hosts::exit(0);
    }
    if own != other {
        // SAFETY: both hosts have a fiber.
        unsafe { pass_turn(own, other) };
    }
    run_without_return()
}

/// The stack of the running fiber, on which its next trap must arrive.
pub(in crate::linux::sys) fn signal_stack() -> SignalStack {
    let start = running().stack as u64;
    SignalStack::new(&(start..start + STACK_BYTES as u64), 0)
}

impl HostProcess {
    fn take_stack(&self) -> Result<usize, Errno> {
        if let Some(stack) = self.spare_stacks.borrow_mut().pop() {
            return Ok(stack);
        }
        let protection = (libc::PROT_READ | libc::PROT_WRITE) as u64;
        let flags = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE) as u64;
        // SAFETY: Linux chooses free addresses.
        let stack =
            unsafe { forward_to_host(libc::SYS_mmap, &[0, STACK_BYTES as u64, protection, flags, u64::MAX]) };
        let stack = stack.map_err(|_| libc::EAGAIN)?;
        // SAFETY: the first page of the new mapping is its guard.
        unsafe { forward_to_host(libc::SYS_mprotect, &[stack, PAGE_BYTES as u64]) }
            .map_err(|_| libc::EAGAIN)?;
        Ok(stack as usize)
    }
}

/// The top of a new fiber's stack.
#[repr(C, align(64))]
struct FirstFrame {
    /// The registers that [`swap_stacks`] restores, and the address to which it returns.
    switch: [usize; 7],
    /// A null return address ends backtraces.
    caller: usize,
    vectors: [u8; VECTOR_BYTES_MAX],
    context: Context,
}

/// Returns the stack pointer of a new fiber.
fn prepare_stack(stack: usize, context: &Context) -> usize {
    let address = stack + STACK_BYTES - size_of::<FirstFrame>();
    // SAFETY: no fiber uses the stack, and all bytes are valid for this type.
    let frame = unsafe { &mut *ptr::with_exposed_provenance_mut::<FirstFrame>(address) };
    let vectors = context.vectors();
    frame.vectors[..vectors.len()].copy_from_slice(vectors);
    (frame.switch[6], frame.caller, frame.context) = (begin as *const () as usize, 0, *context);
    if !vectors.is_empty() {
        frame.context.user.vectors = frame.vectors.as_ptr().expose_provenance() as u64;
    }
    address
}

extern "C" fn begin() -> ! {
    let frame = ptr::with_exposed_provenance_mut::<FirstFrame>(
        running().stack + STACK_BYTES - size_of::<FirstFrame>(),
    );
    // SAFETY: `prepare_stack` has written the frame.
    context::CURRENT.set(unsafe { &raw mut (*frame).context });
    let id = running().id;
    (hooks().begin_thread)(id)
}

impl Fiber {
    fn new(id: ThreadId, host: Rc<HostProcess>, stack: usize, stack_pointer: usize) -> Rc<Self> {
        Rc::new(Self { id, host: RefCell::new(host), stack, stack_pointer: Cell::new(stack_pointer) })
    }
}

/// Makes a fiber the running one, and returns the last.
fn select(next: ThreadId) -> Rc<Fiber> {
    fibers().running.replace(Rc::clone(&fibers().all.borrow()[&next]))
}

/// Switches to the running fiber, which is of this host, and abandons the calling stack.
fn run_without_return() -> ! {
    // SAFETY: the fiber has saved its stack pointer.
    unsafe { swap_stacks(&mut 0, locate().0) };
    unreachable!("no fiber switches to an abandoned stack")
}

/// Lets another host run until it is this one's turn again.
///
/// # Safety
///
/// Both hosts exist, and `own` does until its next turn.
unsafe fn pass_turn(own: *const Turn, other: *const Turn) {
    // SAFETY: the caller guarantees this.
    unsafe { &*other }.give();
    // SAFETY: as above.
    unsafe { &*own }.take();
}

/// The saved stack pointer of the running fiber, and the turn of its host. Neither holds a reference count, because
/// the fiber that asks may never run again.
fn locate() -> (*mut usize, *const Turn) {
    let fiber = running();
    (fiber.stack_pointer.as_ptr(), &raw const fiber.host.borrow().turn)
}

fn running() -> Rc<Fiber> {
    Rc::clone(&fibers().running.borrow())
}

fn fibers() -> &'static Fibers {
    FIBERS.get().expect("only executables have fibers")
}

/// Saves the calling stack in `own`, and continues the one in `target`.
#[unsafe(naked)]
unsafe extern "C" fn swap_stacks(own: *mut usize, target: *const usize) {
    naked_asm!(
        "push rbp; push rbx; push r12; push r13; push r14; push r15",
        "mov [rdi], rsp",
        "mov rsp, [rsi]",
        "pop r15; pop r14; pop r13; pop r12; pop rbx; pop rbp",
        "ret",
    )
}

const STACK_BYTES: usize = 256 << 10;
