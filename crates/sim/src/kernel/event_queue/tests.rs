use super::wheel::Bucket;
use super::{EventId, Fence, NEAR_MAX, Queue};
use crate::kernel::time::SimTime;
use crate::random::stream::{Stream, scale};

fn take(queue: &mut Queue<u64>, time: SimTime, fence: Fence) -> Option<(SimTime, u64)> {
    let (time, entry) = queue.next_due(time, fence)?;
    Some((time, entry.take().expect("it was in the queue")))
}

/// A queue, and a sorted list that must always agree with it.
struct Both {
    queue: Queue<u64>,
    list: Vec<(SimTime, u64, EventId)>,
    now: SimTime,
    put: u64,
}

impl Both {
    fn new() -> Self {
        Self { queue: Queue::new(), list: Vec::new(), now: SimTime::ZERO, put: 0 }
    }

    fn put(&mut self, time: SimTime) {
        let id = self.queue.put(time, self.put);
        let index = self.list.partition_point(|(other, ..)| *other <= time);
        self.list.insert(index, (time, self.put, id));
        self.put += 1;
    }

    fn cancel(&mut self, index: usize) {
        let (_, number, id) = self.list.remove(index);
        assert_eq!(self.queue.cancel(id), Some(number));
        assert_eq!(self.queue.cancel(id), None);
    }

    fn take(&mut self) {
        let fence = self.queue.fence();
        if let Some(before) = self.list.first().and_then(|(time, ..)| time.as_nanos().checked_sub(1)) {
            assert_eq!(take(&mut self.queue, SimTime::from_nanos(before), fence), None);
        }
        let expected = (!self.list.is_empty()).then(|| self.list.remove(0)).map(|(time, n, _)| (time, n));
        assert_eq!(take(&mut self.queue, SimTime::MAX, fence), expected);
        self.now = expected.map_or(self.now, |(time, _)| time);
    }

    /// Checks that each event has exactly one position, and that nothing else is stored.
    fn check_positions(&self) {
        let filed = self.queue.slots.iter().filter(|slot| slot.bucket != Bucket::NONE).count();
        assert_eq!(
            self.queue.near.len() + filed,
            self.list.len(),
            "something is left of an event that is gone"
        );
        assert_eq!(self.queue.wheel.is_empty(), filed == 0);
        assert_eq!(self.queue.len(), self.list.len());
    }
}

/// Takes random steps, half of which add events. Events are due from now on, as in programs, or at any time.
fn check_against_list(seed: u64, spread: u64, is_from_now_on: bool, most: usize) {
    let mut random = Stream::from_seed(seed);
    let mut both = Both::new();
    for step in 0..30_000 {
        let mut draw = |bound| scale(random.next_u64(), bound);
        let is_full = both.list.len() >= most;
        match draw(12) {
            0..6 if !is_full => {
                let start = if is_from_now_on { both.now } else { SimTime::ZERO };
                // Some events are far away, some are near, and some are due at the same time as others.
                let time = start.after_nanos(draw(spread) >> (draw(4) * 8));
                both.put(time);
            }
            6..9 if !both.list.is_empty() => {
                let index = usize::try_from(draw(both.list.len() as u64)).unwrap();
                both.cancel(index);
            }
            _ => both.take(),
        }
        if step % 64 == 0 {
            both.check_positions();
        }
    }
    while !both.list.is_empty() {
        both.take();
    }
    both.check_positions();
}

#[test]
fn queue_matches_a_sorted_list_with_few_events() {
    check_against_list(1, 500, true, NEAR_MAX / 2);
}

#[test]
fn queue_matches_a_sorted_list_around_the_near_capacity() {
    check_against_list(2, 1_000_000_000, true, NEAR_MAX + 6);
}

#[test]
fn queue_matches_a_sorted_list_with_many_events() {
    check_against_list(3, 1_000_000_000, true, 5000);
    check_against_list(4, 500, true, 5000);
}

#[test]
fn queue_matches_a_sorted_list_up_to_the_maximum_time() {
    check_against_list(5, u64::MAX, true, 5000);
    check_against_list(6, u64::MAX, false, 5000);
}

#[test]
fn queue_matches_a_sorted_list_for_any_times() {
    check_against_list(7, 500, false, 5000);
    check_against_list(8, 1_000_000_000_000, false, 5000);
}

/// If `near` grew, each insertion into the sorted array would cost more.
#[test]
fn the_near_list_stays_short_with_many_events() {
    let mut random = Stream::from_seed(9);
    for spread in [1_000_000, 1_000_000_000, 1_000_000_000_000] {
        let mut queue = Queue::new();
        for start in [SimTime::ZERO, SimTime::from_nanos(2 * spread)] {
            let mut time = start;
            for number in 0..10_000 {
                queue.put(start.after_nanos(1 + scale(random.next_u64(), spread)), number);
                assert!(queue.near.len() <= NEAR_MAX + 1, "{} of {number}", queue.near.len());
            }
            let fence = queue.fence();
            while let Some((next, _)) = take(&mut queue, SimTime::MAX, fence) {
                assert!(next >= time);
                time = next;
            }
        }
    }
}

/// Events due at the same time all come near together, however many there are, in insertion order.
#[test]
fn an_instant_may_have_many_events() {
    let mut both = Both::new();
    for number in 0..1000 {
        both.put(SimTime::from_nanos(1_000_000));
        both.put(SimTime::from_nanos(1_000_000 + number % 3));
        both.put(SimTime::from_nanos(7));
    }
    for _ in 0..1001 {
        both.take();
    }
    both.put(SimTime::from_nanos(999_999));
    both.put(SimTime::from_nanos(1_000_000));
    while !both.list.is_empty() {
        both.take();
    }
    both.check_positions();
}

/// Nothing is left of a cancelled event, near or far. Programs that set a time limit for each call cancel nearly
/// all of their events.
#[test]
fn cancelled_events_leave_no_entries() {
    let mut both = Both::new();
    for number in 0..10 * NEAR_MAX as u64 {
        both.put(SimTime::from_nanos(number * number * 1000));
    }
    both.check_positions();
    assert!(!both.queue.wheel.is_empty() && both.queue.near.len() > 1, "some are near, and some far");
    let slots = both.queue.slots.len();
    while both.list.len() > 1 {
        // Cancel at both ends and in the middle, in turn.
        both.cancel([0, both.list.len() - 1, both.list.len() / 2][both.list.len() % 3]);
        both.check_positions();
    }
    for _ in 0..10_000 {
        both.put(SimTime::from_nanos(3_600_000_000_000));
        both.cancel(both.list.len() - 1);
    }
    both.check_positions();
    assert_eq!(both.queue.slots.len(), slots, "slots are used again");
}

#[test]
fn background_events_do_not_count_as_pending() {
    let mut queue = Queue::new();
    let background = queue.put_background(SimTime::ZERO, 1);
    assert!(queue.is_idle());
    let timer = queue.put(SimTime::ZERO, 2);
    assert!(!queue.is_idle());
    assert_eq!(queue.cancel(timer), Some(2));
    assert_eq!(queue.cancel(background), Some(1));
    queue.put(SimTime::ZERO, 3);
    assert!(!queue.is_idle(), "a slot that was used for background");
}

#[test]
fn a_fence_excludes_events_added_after_it() {
    let mut queue = Queue::new();
    queue.put(SimTime::ZERO, 1);
    let fence = queue.fence();
    queue.put(SimTime::ZERO, 2);
    assert_eq!(take(&mut queue, SimTime::ZERO, fence), Some((SimTime::ZERO, 1)));
    assert_eq!(take(&mut queue, SimTime::ZERO, fence), None);
    let fence = queue.fence();
    assert_eq!(take(&mut queue, SimTime::ZERO, fence), Some((SimTime::ZERO, 2)));
}
