//! Clocks and sleeping.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use samestep_test_support::require;

use crate::node::{lines, support};

fn sleep_for_an_hour() {
    let (start, wall) = (Instant::now(), SystemTime::now());
    thread::sleep(Duration::from_secs(3600));
    println!("{:?} {:?}", start.elapsed(), wall.elapsed().unwrap());
}

#[test]
fn an_hour_passes_at_once() {
    require!(support());
    let lines = lines(1, sleep_for_an_hour);
    assert_eq!(lines, ["3600s 3600s"]);
}

fn wait_until_timeout() {
    let (lock, condition) = (Mutex::new(()), Condvar::new());
    let start = Instant::now();
    let (_guard, result) = condition.wait_timeout(lock.lock().unwrap(), Duration::from_millis(1500)).unwrap();
    println!("{} {:?}", result.timed_out(), start.elapsed());
}

#[test]
fn a_wait_ends_at_its_timeout() {
    require!(support());
    let lines = lines(1, wait_until_timeout);
    assert_eq!(lines, ["true 1.5s"]);
}

fn wait_for_a_time_of_day() {
    let start = Instant::now();
    let target = SystemTime::UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(2);
    let timer = timerfd_create(TimerfdClockId::Realtime, TimerfdFlags::empty()).unwrap();
    let once =
        Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value: target.try_into().unwrap() };
    timerfd_settime(&timer, TimerfdTimerFlags::ABSTIME, &once).unwrap();
    rustix::io::read(&timer, &mut [0; 8]).unwrap();
    println!("{:?}", start.elapsed());
}

#[test]
fn a_timer_ends_at_a_time_of_the_wall_clock() {
    require!(support());
    let lines = lines(1, wait_for_a_time_of_day);
    assert_eq!(lines, ["2s"]);
}

fn poll_the_clock() {
    let start = Instant::now();
    while start.elapsed() < Duration::from_millis(100) {}
    println!("late enough");
}

#[test]
fn a_loop_around_a_clock_ends() {
    require!(support());
    let lines = lines(1, poll_the_clock);
    assert_eq!(lines, ["late enough"]);
}

fn yield_until_ready() {
    static READY: AtomicBool = AtomicBool::new(false);
    let worker = thread::spawn(|| {
        thread::sleep(Duration::from_millis(10));
        READY.store(true, Ordering::Relaxed);
    });
    while !READY.load(Ordering::Relaxed) {
        thread::yield_now();
    }
    worker.join().unwrap();
    println!("ready");
}

#[test]
fn a_loop_around_a_yield_ends() {
    require!(support());
    let lines = lines(1, yield_until_ready);
    assert_eq!(lines, ["ready"]);
}

#[test]
fn rustix_reads_no_clock_from_the_vdso() {
    require!(support());
    lines(1, || {
        let now = rustix::time::clock_gettime(rustix::time::ClockId::Realtime);
        assert_eq!(now.try_into(), Ok(SystemTime::UNIX_EPOCH.elapsed().unwrap()));
    });
}
