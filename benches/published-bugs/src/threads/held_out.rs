//! Bugs that were chosen after the strategies were tuned. They show how well the search generalizes.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release, SeqCst};
use std::task::{Context, Poll};
use std::{future, thread};

use event_listener_5::{Event, Listener};

use super::{DEADLOCK, single_program, unparker};
use crate::Bug;

pub(crate) const BUGS: &[Bug] = &[
    Bug {
        name: "held out, async-task: cancel races with a panic",
        symptoms: &["wait", "a cancelled future must be dropped"],
        define: |test| single_program(test, cancel_a_failing_task),
    },
    Bug {
        name: "held out, event-listener 5: lost notification",
        symptoms: DEADLOCK,
        define: |test| single_program(test, share_a_lock),
    },
    Bug {
        name: "held out, once_cell: wait returns without a value",
        symptoms: &["is_initialized", "signal"],
        define: |test| single_program(test, await_a_connection),
    },
    Bug {
        name: "held out, spin: Once after a failed initializer",
        symptoms: &["INCOMPLETE", "unreachable"],
        define: |test| single_program(test, load_with_retries),
    },
    Bug {
        name: "held out, tokio: oneshot send races with close",
        symptoms: &["oneshot.rs", "exactly one side"],
        define: |test| single_program(test, close_and_drain),
    },
];

/// A task panics while its owner cancels it.
fn cancel_a_failing_task() {
    struct Resource(Arc<AtomicBool>);
    impl Drop for Resource {
        fn drop(&mut self) {
            self.0.store(true, SeqCst);
        }
    }
    let is_released = Arc::new(AtomicBool::new(false));
    let resource = Resource(Arc::clone(&is_released));
    let fail = future::poll_fn(move |_| -> Poll<()> {
        let _owned = &resource;
        resume_unwind(Box::new("failed"))
    });
    let (runnable, task) = async_task::spawn(fail, drop);
    let worker = thread::spawn(|| catch_unwind(AssertUnwindSafe(|| runnable.run())).is_ok());
    let (mut cancel, waker) = (pin!(task.cancel()), unparker());
    while cancel.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
        thread::park();
    }
    assert!(is_released.load(SeqCst), "a cancelled future must be dropped");
    worker.join().unwrap();
}

/// Threads share a lock that is a flag and an event.
fn share_a_lock() {
    let (is_locked, unlocked) = (AtomicBool::new(false), Event::new());
    super::locks::repeat_in_threads(3, 3, || {
        while is_locked.swap(true, Acquire) {
            let listener = unlocked.listen();
            if is_locked.load(Acquire) {
                listener.wait();
            }
        }
        is_locked.store(false, Release);
        unlocked.notify(1);
    });
}

/// One thread waits for a connection that another one opens at its second attempt.
fn await_a_connection() {
    let connection = once_cell::sync::OnceCell::new();
    thread::scope(|scope| {
        scope.spawn(|| assert_eq!(connection.wait(), "open"));
        for attempt in [Err("refused"), Ok("open".to_owned())] {
            let _maybe_open = connection.get_or_try_init(|| attempt);
        }
    });
}

/// Threads load a setting, and the first attempt fails.
fn load_with_retries() {
    let (setting, is_first) = (spin::Once::new(), AtomicBool::new(true));
    let load = || if is_first.swap(false, SeqCst) { Err("busy") } else { Ok(7) };
    super::locks::repeat_in_threads(2, 2, || assert_ne!(setting.try_call_once(load), Ok(&0)));
}

/// A receiver closes its channel, and then takes a message that may have arrived.
fn close_and_drain() {
    for _ in 0..3 {
        let (sender, mut receiver) = tokio::sync::oneshot::channel();
        let worker = thread::spawn(|| sender.send(7).is_err());
        receiver.close();
        assert_ne!(
            receiver.try_recv().is_ok(),
            worker.join().unwrap(),
            "exactly one side must have the message"
        );
    }
}
