//! The table of hooks. Calls from any thread read it without a lock.

use std::ptr;
use std::sync::OnceLock;

use crate::functions::{self, NewThread, SystemCallHook};

/// Functions that answer a program's calls to the C library: reads of a clock, requests for random bytes, the
/// creation of threads, and calls of `syscall`.
///
/// If no hook answers a call, the C library's own function does.
///
/// A hook runs on the calling thread, in the middle of the call. The calling code may hold a lock or be an allocator.
/// So a hook must not allocate, lock or panic, except on threads whose code you know.
///
/// If a hook itself calls the function that it replaces, the hook is called again. This inner call must return no
/// answer, or the hook recurses without end.
#[derive(Clone, Copy, Debug, Default)]
pub struct Hooks {
    clock: Option<fn(i32) -> Option<i64>>,
    random: Option<fn(&mut [u8]) -> bool>,
    thread: Option<fn(&NewThread) -> Option<i32>>,
    system_call: Option<SystemCallHook>,
}

impl Hooks {
    /// Creates a table without hooks.
    pub const fn new() -> Self {
        Self { clock: None, random: None, thread: None, system_call: None }
    }

    /// Sets the hook that answers reads of a clock. `read` gets the clock's number, such as [`CLOCK_REALTIME`], and
    /// returns nanoseconds since the clock's epoch. If it returns `None`, the next hook or the C library answers.
    pub const fn clock(mut self, read: fn(i32) -> Option<i64>) -> Self {
        self.clock = Some(read);
        self
    }

    /// Sets the hook that answers requests for random bytes. `fill` fills the whole slice and returns `true`. If it
    /// returns `false`, the next hook or the C library answers.
    pub const fn random(mut self, fill: fn(&mut [u8]) -> bool) -> Self {
        self.random = Some(fill);
        self
    }

    /// Sets the hook that answers the creation of a thread. `create` calls [`NewThread::create`] with its own start
    /// routine, and returns the result: 0 or an error number. If it returns `None`, the next hook or the C library
    /// creates the thread.
    pub const fn thread(mut self, create: fn(&NewThread) -> Option<i32>) -> Self {
        self.thread = Some(create);
        self
    }

    /// Sets the hook that answers calls of syscall(2). `answer` gets the number of the system call and six arguments,
    /// which are valid for that call. It returns the result, or sets errno and returns -1. If it returns `None`, the next
    /// hook or the C library answers.
    ///
    /// The hook also gets the system call of `getentropy` and `arc4random`. It runs before the hooks for random bytes.
    pub const fn system_call(mut self, answer: SystemCallHook) -> Self {
        self.system_call = Some(answer);
        self
    }
}

/// Registers `hooks` until the process ends. For each call, registered hooks are asked in the order of registration,
/// until one answers. Registering the same hooks again has no effect.
///
/// # Panics
///
/// If eight other tables of hooks are registered already.
pub fn register(hooks: &'static Hooks) {
    functions::link();
    let is_there = TABLE.iter().any(|slot| ptr::eq(*slot.get_or_init(|| hooks), hooks));
    assert!(is_there, "cannot register more than {HOOKS_MAX} tables of hooks: combine some of them");
}

/// The first answer of a clock hook for `clock`.
pub(crate) fn read_clock(clock: i32) -> Option<i64> {
    registered().find_map(|hooks| hooks.clock?(clock))
}

/// Returns whether a hook filled `bytes`.
pub(crate) fn fill_random(bytes: &mut [u8]) -> bool {
    registered().any(|hooks| hooks.random.is_some_and(|fill| fill(bytes)))
}

/// The first answer of a thread hook.
pub(crate) fn create_thread(thread: &NewThread) -> Option<i32> {
    registered().find_map(|hooks| hooks.thread?(thread))
}

pub(crate) fn system_call_hooks() -> impl Iterator<Item = SystemCallHook> {
    registered().filter_map(|hooks| hooks.system_call)
}

fn registered() -> impl Iterator<Item = &'static Hooks> {
    TABLE.iter().map_while(OnceLock::get).copied()
}

/// Number of the wall clock, which counts nanoseconds since 1970.
pub const CLOCK_REALTIME: i32 = 0;
const HOOKS_MAX: usize = 8;
static TABLE: [OnceLock<&Hooks>; HOOKS_MAX] = [const { OnceLock::new() }; HOOKS_MAX];
