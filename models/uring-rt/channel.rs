//! A bounded channel between two threads that wait for each other: the queue, and a bell at each end.

use std::task::{Wake, Waker};

use loom::thread;

use crate::spsc::{self, Consumer, Producer};
use crate::{Bell, explore};

/// Wakes a thread through its bell.
struct Sleeping(Bell);

impl Wake for Sleeping {
    fn wake(self: std::sync::Arc<Self>) {
        self.0.ring();
    }
}

/// Checks, registers the waker, checks again, and only then sleeps, like `poll_fn` in the channel.
fn until<End, T>(
    end: &mut End,
    announce: fn(&End, &Waker),
    mut look: impl FnMut(&mut End) -> Option<T>,
) -> T {
    let thread = std::sync::Arc::new(Sleeping(Bell::new()));
    let waker = Waker::from(std::sync::Arc::clone(&thread));
    loop {
        if let Some(found) = look(end) {
            return found;
        }
        announce(end, &waker);
        if let Some(found) = look(end) {
            return found;
        }
        // If the bell were never rung, this would wait forever, which loom reports.
        thread.0.wait();
    }
}

/// All values arrive in order through a channel with room for one, and both ends sleep in between.
#[test]
fn both_ends_of_a_channel_are_woken() {
    explore(|| {
        let (mut producer, mut consumer) = spsc::queue(1);
        let sending = thread::spawn(move || {
            for number in 0..2 {
                let mut value = Some(number);
                until(&mut producer, Producer::await_room, |producer| {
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

/// A sender that waits for room is woken when the receiver is dropped.
#[test]
fn sender_is_woken_when_the_receiver_is_dropped() {
    explore(|| {
        let (mut producer, consumer) = spsc::queue(1);
        producer.push(0).unwrap();
        let receiving = thread::spawn(move || consumer.close());
        until(&mut producer, Producer::await_room, |producer| {
            assert_eq!(producer.push(1), Err(1), "nothing is taken out");
            producer.is_closed().then_some(())
        });
        receiving.join().unwrap();
    });
}
