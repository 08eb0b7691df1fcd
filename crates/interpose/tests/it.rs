//! Calls that the standard library makes, on threads with and without answers.

#![cfg(all(target_os = "linux", target_pointer_width = "64"))]

use std::cell::Cell;
use std::hash::BuildHasher;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use samestep_interpose::{CLOCK_REALTIME, Hooks, register};

thread_local! {
    /// The answers of the two tables of hooks on this thread, in seconds.
    static ANSWERS: Cell<[Option<i64>; 2]> = const { Cell::new([None; 2]) };
    static REFUSES_THREADS: Cell<bool> = const { Cell::new(false) };
}

static FIRST: Hooks = Hooks::new().clock(|clock| answer(0, clock)).random(|bytes| {
    let is_answered = ANSWERS.get()[0].is_some();
    if is_answered {
        bytes.fill(7);
    }
    is_answered
});
static SECOND: Hooks = Hooks::new().clock(|clock| answer(1, clock)).thread(|_| {
    THREADS.fetch_add(1, Ordering::Relaxed);
    REFUSES_THREADS.get().then_some(EAGAIN)
});
static THREADS: AtomicU32 = AtomicU32::new(0);
const EAGAIN: i32 = 11;

fn answer(table: usize, clock: i32) -> Option<i64> {
    ANSWERS.get()[table].filter(|_| clock == CLOCK_REALTIME).map(|seconds| seconds * 1_000_000_000)
}

/// Calls `f` on a new thread with these answers.
#[expect(clippy::disallowed_methods, reason = "hooks answer by thread")]
fn on_thread<T: Send + 'static>(answers: [Option<i64>; 2], f: fn() -> T) -> T {
    register(&FIRST);
    register(&SECOND);
    register(&FIRST);
    let run = move || {
        ANSWERS.set(answers);
        f()
    };
    thread::spawn(run).join().unwrap()
}

#[test]
fn the_first_hook_that_answers_wins() {
    let show = || {
        #[expect(clippy::disallowed_methods, reason = "the call that is answered")]
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap()
    };
    assert_eq!(on_thread([Some(1), Some(2)], show), Duration::from_secs(1));
    assert_eq!(on_thread([None, Some(2)], show), Duration::from_secs(2));
    assert!(on_thread([None, None], show) > Duration::from_secs(1_700_000_000));
}

#[test]
fn keys_of_hash_maps_are_random_bytes() {
    #[expect(clippy::disallowed_types, reason = "the test checks its keys")]
    let hash = || std::hash::RandomState::new().hash_one("a key");
    assert_eq!(on_thread([Some(1), None], hash), on_thread([Some(1), None], hash));
    assert_ne!(on_thread([None, None], hash), on_thread([None, None], hash));
}

#[test]
fn a_hook_sees_threads_and_can_refuse_them() {
    #[expect(clippy::disallowed_methods, reason = "the call that is answered")]
    let spawn = || -> io::Result<JoinHandle<u32>> { thread::Builder::new().spawn(|| 5) };
    let before = THREADS.load(Ordering::Relaxed);
    assert_eq!(on_thread([None; 2], || 5), 5);
    assert_eq!(spawn().unwrap().join().unwrap(), 5);
    assert!(THREADS.load(Ordering::Relaxed) >= before + 2);
    REFUSES_THREADS.set(true);
    assert_eq!(spawn().unwrap_err().raw_os_error(), Some(EAGAIN));
}
