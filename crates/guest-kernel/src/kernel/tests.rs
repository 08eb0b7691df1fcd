use std::time::Duration;

use super::{Effect, Kernel, Next, Process, SignalAction, ThreadId, Wait, Wakeup};
use crate::wire::{Answer, Clocks, Decision, Identity, NodeConfig};

fn kernel(seed: u64) -> Kernel {
    Kernel::new(&NodeConfig { seed, ..NodeConfig::default() }, Process::first(&Identity::default()))
}

fn at(seconds: u64) -> Answer {
    let clocks = Clocks { monotonic: Duration::from_secs(seconds), ..Clocks::default() };
    Answer {
        clocks,
        events: Vec::new(),
        site_mode: crate::wire::SiteMode::Off,
        delay_sites: None,
        locks: None,
        entropy: None,
    }
}

fn futex(word: u64) -> Wait {
    Wait::Futex { word: word.into(), bits: u32::MAX, is_shared: false }
}

/// Runs all threads that can, and lets each wait for the futex at 8.
fn park_all(kernel: &mut Kernel) -> Vec<ThreadId> {
    let mut order = Vec::new();
    while let Next::Run(thread) = kernel.choose() {
        kernel.wait(thread, futex(8), None);
        order.push(thread);
    }
    order
}

#[test]
fn threads_run_in_order_unless_it_is_decided_otherwise() {
    let mut kernel = kernel(1);
    let [one, two, three] = [(); 3].map(|()| kernel.add_thread(None));
    assert_eq!(park_all(&mut kernel), [one, two, three]);
    kernel.wake_futex(8.into(), u32::MAX, 3);
    kernel.add_decisions(Decision::Next, vec![2, 1]);
    assert_eq!(park_all(&mut kernel), [three, two, one]);
}

#[test]
fn a_thread_is_preempted_at_the_call_that_is_decided() {
    let mut kernel = kernel(1);
    let calls = usize::try_from(Decision::CALLS_PER_DECISION).unwrap();
    let preempted = |kernel: &mut Kernel| -> Vec<usize> {
        (1..=calls).filter(|_| kernel.is_preempted()).collect::<Vec<_>>()
    };
    let thread = kernel.add_thread(None);
    assert_eq!(kernel.missing_decision(), None, "there is one thread");
    assert_eq!(kernel.choose(), Next::Run(thread));
    assert_eq!(preempted(&mut kernel), [0_usize; 0], "no other thread can run");
    kernel.add_thread(None);
    assert_eq!(kernel.missing_decision(), Some(Decision::Next));
    kernel.add_decisions(Decision::Next, vec![0]);
    assert_eq!(kernel.missing_decision(), Some(Decision::Call));
    kernel.add_decisions(Decision::Call, vec![3, 0]);
    assert_eq!(preempted(&mut kernel), [3]);
    assert_eq!(preempted(&mut kernel), [0_usize; 0]);
}

#[test]
fn a_wake_up_wakes_the_requested_number_of_waiters() {
    let mut kernel = kernel(1);
    for _ in 0..4 {
        kernel.add_thread(None);
    }
    park_all(&mut kernel);
    assert_eq!(kernel.wake_futex(16.into(), u32::MAX, 9), 0, "another futex");
    assert_eq!(kernel.wake_futex(8.into(), 0, 9), 0, "no common bit");
    assert_eq!(kernel.wake_futex(8.into(), u32::MAX, 3), 3);
    assert_eq!(park_all(&mut kernel).len(), 3);
    assert_eq!(kernel.wake_futex(8.into(), u32::MAX, 9), 4);
}

#[test]
fn a_wait_ends_at_its_deadline_or_before() {
    let mut kernel = kernel(1);
    let (one, two) = (kernel.add_thread(None), kernel.add_thread(None));
    while let Next::Run(thread) = kernel.choose() {
        let seconds = if thread == one { 5 } else { 7 };
        kernel.wait(thread, futex(8), Some(Duration::from_secs(seconds)));
    }
    assert_eq!(kernel.choose(), Next::Sleep { deadline: Some(Duration::from_secs(5)) });
    kernel.handle_answer(at(5));
    assert_eq!(kernel.choose(), Next::Run(one));
    assert_eq!(kernel.wakeup(one), Wakeup::TimedOut);
    assert_eq!(kernel.wake_futex(8.into(), u32::MAX, 1), 1);
    assert_eq!(kernel.choose(), Next::Run(two));
    assert_eq!(kernel.wakeup(two), Wakeup::Notified);
    kernel.wait(two, futex(8), None);
    assert_eq!(kernel.choose(), Next::Deadlock, "the deadline went with the wake-up");
}

#[test]
fn a_deadline_that_has_passed_ends_the_wait_at_once() {
    let mut kernel = kernel(1);
    let thread = kernel.add_thread(None);
    kernel.handle_answer(at(5));
    assert_eq!(kernel.choose(), Next::Run(thread));
    kernel.wait(thread, Wait::Time, Some(Duration::from_secs(5)));
    assert_eq!(kernel.choose(), Next::Run(thread));
}

#[test]
fn threads_that_wait_for_each_other_are_a_deadlock() {
    let mut kernel = kernel(1);
    let threads = [kernel.add_thread(None), kernel.add_thread(None)];
    park_all(&mut kernel);
    assert_eq!(kernel.choose(), Next::Deadlock);
    assert_eq!(kernel.waiting(), threads.map(|thread| (thread, 8)));
}

#[test]
fn the_end_of_a_thread_wakes_its_joiner() {
    let mut kernel = kernel(1);
    let (joiner, worker) = (kernel.add_thread(None), kernel.add_thread(None));
    while let Next::Run(thread) = kernel.choose() {
        if thread == joiner {
            let wait = Wait::Futex { word: 8.into(), bits: u32::MAX, is_shared: true };
            kernel.wait(joiner, wait, None);
        } else {
            kernel.wait(worker, Wait::Time, Some(Duration::from_secs(1)));
        }
    }
    kernel.handle_answer(at(1));
    assert_eq!(kernel.choose(), Next::Run(worker));
    kernel.end_thread(worker, &(0..64));
    assert_eq!(kernel.choose(), Next::Run(joiner));
}

#[test]
fn a_polling_loop_backs_off_exponentially() {
    let mut kernel = kernel(1);
    let pauses: Vec<Duration> = (0..64 * 12).filter_map(|_| kernel.note_idle_call()).collect();
    let doubled = (0..12).map(|index| Duration::from_micros(1 << u32::min(index, 10)));
    assert_eq!(pauses, doubled.collect::<Vec<_>>());
    kernel.wake_futex(8.into(), u32::MAX, 1);
    assert_eq!(
        (0..63).find_map(|_| kernel.note_idle_call()),
        None,
        "a call that makes progress resets the count"
    );
}

#[test]
fn random_bytes_come_from_the_seed() {
    let bytes = |seed| {
        let mut bytes = [0; 13];
        kernel(seed).node.fill_random(&mut bytes);
        bytes
    };
    assert_eq!(bytes(1), bytes(1));
    assert_ne!(bytes(1), bytes(2));
}

const TERM: u8 = 15;

fn handler(flags: u64) -> SignalAction {
    SignalAction { handler: 4096, flags, ..SignalAction::default() }
}

#[test]
fn a_signal_goes_to_the_first_thread_that_does_not_block_it() {
    let mut kernel = kernel(1);
    let [one, two] = [(); 2].map(|()| kernel.add_thread(None));
    park_all(&mut kernel);
    kernel.process.signals.set_action(TERM, handler(0));
    assert_eq!(kernel.set_signal_mask(one, 1 << (TERM - 1)), [0_u8; 0]);
    assert_eq!(kernel.send_signal(TERM, None), Effect::Handled(two));
    assert_eq!(kernel.choose(), Next::Run(two));
    assert_eq!(kernel.wakeup(two), Wakeup::Interrupted);
    assert_eq!(kernel.take_signal(two), Some((TERM, handler(0))));
    assert_eq!(kernel.take_signal(two), None);
}

#[test]
fn a_thread_does_not_wait_before_it_has_handled_its_signal() {
    let mut kernel = kernel(1);
    let thread = kernel.add_thread(None);
    kernel.process.signals.set_action(TERM, handler(0));
    assert_eq!(kernel.choose(), Next::Run(thread));
    assert_eq!(kernel.send_signal(TERM, None), Effect::Handled(thread));
    kernel.wait(thread, futex(8), None);
    assert_eq!(kernel.choose(), Next::Run(thread));
    assert_eq!(kernel.wakeup(thread), Wakeup::Interrupted);
    assert!(kernel.take_signal(thread).is_some());
    kernel.wait(thread, futex(8), None);
    assert_eq!(kernel.choose(), Next::Deadlock);
}

#[test]
fn a_blocked_signal_is_pending_until_unblocked() {
    let mut kernel = kernel(1);
    let thread = kernel.add_thread(None);
    kernel.process.signals.set_action(TERM, handler(0));
    kernel.set_signal_mask(thread, u64::MAX);
    assert_eq!(kernel.send_signal(TERM, None), Effect::None);
    assert_eq!(kernel.set_signal_mask(thread, 0), [TERM]);
    assert_eq!(kernel.set_signal_mask(thread, 0), [0_u8; 0], "it is reported once");
}

/// Programs block SIGTERM while they save.
#[test]
fn a_blocked_signal_does_not_end_the_process_yet() {
    let mut kernel = kernel(1);
    let thread = kernel.add_thread(None);
    kernel.set_signal_mask(thread, 1 << (TERM - 1));
    assert_eq!(kernel.send_signal(TERM, None), Effect::None);
    assert_eq!(kernel.set_signal_mask(thread, 0), [TERM]);
    assert_eq!(kernel.send_signal(TERM, Some(thread)), Effect::Ends);
}

#[test]
fn ignored_signals_have_no_effect_but_the_last_one() {
    let mut kernel = kernel(1);
    kernel.add_thread(None);
    for signal in [TERM, 9] {
        kernel
            .process
            .signals
            .set_action(signal, SignalAction { handler: SignalAction::IGNORE, ..handler(0) });
    }
    assert_eq!(kernel.send_signal(TERM, None), Effect::None);
    assert_eq!(kernel.send_signal(17, None), Effect::None, "SIGCHLD does not end a process");
    assert_eq!(kernel.send_signal(9, None), Effect::Ends);
}

#[test]
fn a_one_shot_handler_is_reset() {
    let mut kernel = kernel(1);
    let thread = kernel.add_thread(None);
    kernel.process.signals.set_action(TERM, handler(libc::SA_RESETHAND.cast_unsigned().into()));
    assert_eq!(kernel.send_signal(TERM, None), Effect::Handled(thread));
    assert!(kernel.take_signal(thread).is_some());
    assert_eq!(kernel.send_signal(TERM, None), Effect::Ends);
}

#[test]
fn a_wait_for_sigterm_is_no_deadlock() {
    let mut kernel = kernel(1);
    kernel.add_thread(None);
    park_all(&mut kernel);
    kernel.expects_signals = true;
    assert_eq!(kernel.choose(), Next::Deadlock, "no thread would handle the signal");
    kernel.process.signals.set_action(TERM, handler(0));
    assert_eq!(kernel.choose(), Next::Sleep { deadline: None });
}

#[test]
fn brief_work_takes_no_time_and_long_work_gives_the_node_turns() {
    let mut kernel = kernel(1);
    let sleeper = kernel.add_thread(None);
    kernel.add_thread(None);
    assert_eq!(kernel.choose(), Next::Run(sleeper));
    kernel.wait(sleeper, Wait::Time, Some(Duration::from_micros(300)));
    assert_eq!((1..100_000).find_map(|_| kernel.work(0)), None);
    assert_eq!(kernel.clocks(), Clocks::default());
    assert_eq!(kernel.work(0), Some(Duration::from_micros(300)), "the turn ends at the sleeper's deadline");
}

#[test]
fn millions_of_allocations_take_seconds() {
    let mut kernel = kernel(1);
    for _ in 0..10_000_000 / 256 {
        if let Some(until) = kernel.work(255) {
            kernel.node.clock.set(Clocks { monotonic: until, ..Clocks::default() }, false);
        }
    }
    let time = kernel.clocks().monotonic;
    assert!((1..10).contains(&time.as_secs()), "{time:?}");
}

#[test]
fn a_clock_that_ran_ahead_never_goes_back() {
    let config = NodeConfig { work_unit: Duration::from_secs(1), ..NodeConfig::default() };
    let mut kernel = Kernel::new(&config, Process::default());
    kernel.node.clock.charge(3);
    for (node, shown) in [(1, 3), (5, 5)] {
        kernel.handle_answer(at(node));
        assert_eq!(kernel.clocks().monotonic, Duration::from_secs(shown));
    }
}

#[test]
fn long_contention_needs_decisions_for_few_allocations() {
    let mut kernel = kernel(1);
    let first = kernel.add_thread(None);
    kernel.add_thread(None);
    assert_eq!(kernel.choose(), Next::Run(first));
    let (mut allocations, mut decided) = (0, 0);
    while allocations < 10_000_000 {
        let skipped = kernel.skipped_allocations_max();
        assert!(skipped == 0 || allocations > 50_000, "a short test must be preempted anywhere");
        kernel.is_preempted();
        (allocations, decided) = (allocations + skipped + 1, decided + 1);
    }
    assert!(decided < 500_000, "{decided}");
}
