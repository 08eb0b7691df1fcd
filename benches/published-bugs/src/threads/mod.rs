//! Published bugs of channels, locks and queues.

mod channels;
pub(crate) mod held_out;
mod locks;
mod queues;

use std::sync::Arc;
use std::task::{Wake, Waker};
use std::thread::{self, Thread};

use samestep_sim::{Chaos, Test};

use crate::Bug;

pub(crate) const BUGS: &[Bug] = &[
    Bug {
        name: "crossbeam-channel: null pointer when the receiver leaves",
        symptoms: &["signal", "null pointer"],
        define: |test| single_program(test, channels::receiver_leaves_early),
    },
    Bug {
        name: "crossbeam-deque: a job is lost or stolen twice",
        symptoms: &["each job must run once"],
        define: |test| single_program(test, queues::steal_during_bursts),
    },
    Bug {
        name: "event-listener: lost wake-up",
        symptoms: DEADLOCK,
        define: |test| single_program(test, locks::lock_from_an_event),
    },
    Bug {
        name: "flume: the last message is lost",
        symptoms: &["the worker has replied"],
        define: |test| single_program(test, channels::await_replies),
    },
    Bug {
        name: "oneshot: use after free when the receiver leaves",
        symptoms: &["signal", "unreachable"],
        define: |test| single_program(test, || channels::cancel_requests(channels::work_until_cancelled)),
    },
    Bug {
        name: "parking_lot: an upgradable reader is not woken",
        symptoms: DEADLOCK,
        define: |test| single_program(test, || locks::share_a_table(true)),
    },
    Bug {
        name: "parking_lot: a timeout races with an unlock",
        symptoms: &["wait", "the lock must be free"],
        define: |test| single_program(test, || locks::share_a_table(false)),
    },
];

/// Bugs that the releases in `fixed/` still have.
pub(crate) const UNFIXED: &[Bug] = &[Bug {
    name: "oneshot, unfixed: the receiver leaves during a wake-up",
    symptoms: &["signal", "unreachable"],
    define: |test| single_program(test, || channels::cancel_requests(channels::reply_at_once)),
}];

const DEADLOCK: &[&str] = &["wait"];

/// A test of one program under the default faults.
pub(crate) fn single_program(test: &mut Test, main: fn()) {
    test.client("program", move |node| samestep_guest::run(node.providers(), main));
    test.chaos(Chaos::swarm());
}

/// A waker that unparks the calling thread.
fn unparker() -> Waker {
    struct Unparker(Thread);
    impl Wake for Unparker {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    Arc::new(Unparker(thread::current())).into()
}
