use std::time::Duration;

use super::CommitDelay;

const SYNC_TIME: Duration = Duration::from_micros(100);

/// `count` threads append, and a sync makes their records durable.
fn commit(delay: &mut CommitDelay, count: usize) {
    (0..count).for_each(|_| delay.arrive());
    delay.handle_sync(SYNC_TIME);
    delay.leave(count);
}

#[test]
fn single_writer_has_no_commit_delay() {
    let mut delay = CommitDelay::default();
    for _ in 0..3 {
        commit(&mut delay, 1);
        delay.arrive();
        assert_eq!(delay.missing(), 0);
        delay.leave(1);
    }
}

#[test]
fn waiters_of_the_last_sync_are_expected() {
    let mut delay = CommitDelay::default();
    commit(&mut delay, 8);
    for missing in (0..8).rev() {
        delay.arrive();
        assert_eq!(delay.missing(), missing);
    }
    assert!(delay.max_wait() <= SYNC_TIME);
}

#[test]
fn writers_that_arrive_during_a_sync_are_expected_too() {
    let mut delay = CommitDelay::default();
    (0..5).for_each(|_| delay.arrive());
    delay.handle_sync(SYNC_TIME);
    delay.leave(3);
    assert_eq!(delay.missing(), 3);
}

#[test]
fn delay_backs_off_if_writers_do_not_return() {
    let mut delay = CommitDelay::default();
    let mut waits = 0;
    for _ in 0..1000 {
        commit(&mut delay, 2);
        delay.arrive();
        if delay.missing() > 0 {
            waits += 1;
            delay.give_up(delay.missing());
        }
        assert_eq!(delay.missing(), 0, "no thread waits twice for one sync");
        delay.leave(1);
    }
    assert!((60..70).contains(&waits), "{waits} waits timed out");
}

#[test]
fn few_late_writers_cause_no_backoff() {
    let mut delay = CommitDelay::default();
    for _ in 0..10 {
        commit(&mut delay, 64);
        (0..60).for_each(|_| delay.arrive());
        assert_eq!(delay.missing(), 4);
        delay.give_up(63);
        delay.leave(60);
    }
}
