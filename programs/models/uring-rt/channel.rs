//! A bounded channel between two threads that wait for each other: the queue, and a doorbell at each end.

use std::task::{Wake, Waker};

use loom::thread;

use crate::spsc::{self, Consumer, Producer};
use crate::{EventFd, explore};

/// Wakes a thread through its eventfd.
struct Sleeping(EventFd);

impl Wake for Sleeping {
    fn wake(self: std::sync::Arc<Self>) {
        self.0.ring();
    }
}

/// Checks, registers the waker, checks again, and only then sleeps, like `poll_fn` in the channel.
fn until<End, T>(
    end: &mut End,
    announce: fn(&End, &Waker),
    mut check: impl FnMut(&mut End) -> Option<T>,
) -> T {
    let thread = std::sync::Arc::new(Sleeping(EventFd::new()));
    let waker = Waker::from(std::sync::Arc::clone(&thread));
    loop {
        if let Some(found) = check(end) {
            return found;
        }
        announce(end, &waker);
        if let Some(found) = check(end) {
            return found;
        }
        // If the eventfd were never signalled, this would wait forever, which loom reports.
        thread.0.wait();
    }
}

/// All values arrive in order through a channel with a capacity of one, and both ends sleep in between.
#[test]
fn both_ends_of_a_channel_are_woken() {
    explore(|| {
        let (mut producer, mut consumer) = spsc::queue(1);
        let sending = thread::spawn(move || {
            for number in 0..2 {
                let mut value = Some(number);
                until(&mut producer, Producer::await_capacity, |producer| {
                    value = producer.push(value.take()?).err();
                    value.is_none().then(|| producer.ring())
                });
            }
        });
        for number in 0..2 {
            let received = until(&mut consumer, Consumer::await_value, |consumer| {
                consumer.pop().inspect(|_| consumer.ring())
            });
            assert_eq!(received, number);
        }
        sending.join().unwrap();
    });
}

/// A waiting receiver is woken when the sender is dropped, and first gets the values that were sent before.
#[test]
fn channel_ends_after_all_sent_values() {
    explore(|| {
        let (mut producer, mut consumer) = spsc::queue(1);
        let sending = thread::spawn(move || {
            producer.push(7).unwrap();
            producer.ring();
            producer.close();
        });
        let mut next = || {
            until(&mut consumer, Consumer::await_value, |consumer| {
                let is_closed = consumer.is_closed();
                consumer.pop().map(Some).or(is_closed.then_some(None))
            })
        };
        assert_eq!((next(), next()), (Some(7), None));
        sending.join().unwrap();
    });
}

/// A sender that waits for capacity is woken when the receiver is dropped.
#[test]
fn sender_is_woken_when_the_receiver_is_dropped() {
    explore(|| {
        let (mut producer, consumer) = spsc::queue(1);
        producer.push(0).unwrap();
        let receiving = thread::spawn(move || consumer.close());
        until(&mut producer, Producer::await_capacity, |producer| {
            assert_eq!(producer.push(1), Err(1), "nothing is taken out");
            producer.is_closed().then_some(())
        });
        receiving.join().unwrap();
    });
}
