//! Workloads for locks and notifications.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::Duration;

use event_listener::Event;
use parking_lot::RwLock;

use crate::random;

/// Threads share a lock that is a flag and an event. Some of their waits have a timeout.
pub(super) fn lock_from_an_event() {
    let (is_locked, unlocked) = (AtomicBool::new(false), Event::new());
    repeat_in_threads(6, 4, || {
        while is_locked.swap(true, SeqCst) {
            let listener = unlocked.listen();
            match (is_locked.load(SeqCst), random(2)) {
                (false, _) => {}
                (true, 0) => listener.wait(),
                (true, _) => drop(listener.wait_timeout(Duration::from_micros(70))),
            }
        }
        thread::sleep(Duration::from_micros(100));
        is_locked.store(false, SeqCst);
        unlocked.notify(1);
    });
}

/// Readers hold a lock for a while, and writers give up after a while.
pub(super) fn share_a_table(has_upgradable_readers: bool) {
    let table = RwLock::new(0);
    repeat_in_threads(3, 6, || {
        let time = Duration::from_micros(200 + random(1000));
        match random(2 + u64::from(has_upgradable_readers)) {
            0 => hold(table.read(), time),
            1 => table.try_write_for(time).into_iter().for_each(|mut table| *table += 1),
            _ => hold(table.upgradable_read(), time),
        }
    });
    assert!(table.try_write().is_some(), "the lock must be free");
}

fn hold<Guard>(_guard: Guard, time: Duration) {
    thread::sleep(time);
}

pub(super) fn repeat_in_threads(threads: usize, times: usize, step: impl Fn() + Sync) {
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| (0..times).for_each(|_| step()));
        }
    });
}
