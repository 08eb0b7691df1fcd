//! Verdicts and explanations of `History` and `KvHistory`.

use std::rc::Rc;

use samestep_oracle::{
    History, KvHistory, OpenCall, Register, RegisterOperation as Op, RegisterOutcome as Out, Specification,
    Verdict,
};

use super::Opaque;

/// A thousand calls before and after do not lengthen the explanation.
#[test]
fn an_explanation_has_the_stale_read_and_the_missed_write() {
    let history = History::new(Register::new());
    let write = |value: u32| history.invoke("w", Op::Write(Some(value))).returned(Out::Done);
    let read = |value: u32| history.invoke("r", Op::Read).returned(Out::Value(Some(value)));
    for value in 0..500 {
        write(value);
        read(value);
    }
    // The read of 7 overlaps the write of 8, which another client sees. Then 7 is read again.
    write(7);
    let slow = history.invoke("slow", Op::Read);
    write(8);
    read(8);
    read(8);
    slow.returned(Out::Value(Some(7)));
    read(7);
    write(9);
    read(9);
    let Verdict::Violation(explanation) = history.check() else { panic!("stale") };
    assert_eq!(explanation.states_before(), [Some(8)]);
    assert_eq!(explanation.calls().len(), 1, "{explanation}");
    assert_eq!(explanation.culprit().outcome(), Some(&Out::Value(Some(7))));

    let text = explanation.to_string();
    assert!(text.contains("before these calls, the state was Some(8)"), "{text}");
    let culprit = "r: Read -> Value(Some(7))    <- no order is possible since this return";
    assert!(text.contains(culprit), "{text}");
}

#[test]
fn writes_with_unknown_outcome_may_take_effect_late() {
    let history = History::new(Register::new());
    history.invoke("a", Op::Write(Some(1))).returned(Out::Done);
    drop(history.invoke("b", Op::Write(Some(2))));
    let read = |value| history.invoke("c", Op::Read).returned(Out::Value(Some(value)));
    read(1);
    read(1);
    read(2);
    assert!(matches!(history.check(), Verdict::Linearizable));
    read(1);
    let Verdict::Violation(explanation) = history.check() else { panic!("it comes once") };
    // The write of 1 ended before all others began, so it is the state before. One read of 1 is enough.
    assert_eq!(explanation.states_before(), [Some(1)]);
    assert_eq!(explanation.calls().len(), 3, "{explanation}");
    assert_eq!(explanation.longest_order().count(), 2, "{explanation}");
}

/// The lost write may take effect at any time, so all later calls are searched together.
#[test]
fn an_explanation_takes_no_more_steps_than_a_check_may() {
    let register = Opaque::default();
    let steps = Rc::clone(&register.steps);
    let history = History::new(register);
    drop(history.invoke("a", Op::Write(Some(1000))));
    for value in 0..60 {
        history.invoke("b", Op::Write(Some(value))).returned(Out::Done);
        history.invoke("b", Op::Read).returned(Out::Value(Some(value)));
    }
    history.invoke("b", Op::Read).returned(Out::Value(Some(7)));
    let steps_max = 20_000;
    let Verdict::Violation(explanation) = history.check_within(steps_max) else { panic!("7 is stale") };
    let reads = explanation.calls().iter().filter(|call| *call.operation() == Op::Read).count();
    assert_eq!(reads, 1, "{explanation}");
    assert!(steps.get() < 4 * steps_max, "{} steps", steps.get());
}

#[test]
fn refused_calls_are_ignored_and_the_step_limit_ends_a_search() {
    let history = History::new(Register::new());
    history.invoke("a", Op::Write(Some(1))).refused();
    history.invoke("b", Op::Read).returned(Out::Value(None));
    assert_eq!(history.len(), 1);
    assert!(matches!(history.check(), Verdict::Linearizable));

    add_hard_violation(|operation| history.invoke("w", operation));
    assert!(matches!(history.check_within(100_000), Verdict::Undecided { steps_max: 100_000 }));
    assert!(history.check_within(1).into_result().unwrap_err().contains("1 steps"));
}

#[test]
fn keys_are_checked_one_by_one() {
    let store = KvHistory::new();
    store.put("a", "x", 1).returned(Out::Done);
    store.get("b", "y").returned(Out::Value(None));
    store.invoke("b", "x", Op::CompareAndSet { expected: Some(1), new: None }).returned(Out::Done);
    assert!(store.check().is_none());
    store.get("c", "x").returned(Out::Value(Some(1)));
    let (key, verdict) = store.check().unwrap();
    assert_eq!(key, "x");
    assert!(verdict.into_result().unwrap_err().starts_with("not linearizable"));
}

/// Concurrent writes, of which two have the same value, and a read of no written value. The search tries all subsets.
fn add_hard_violation<S: Specification<Outcome = Out<u32>>>(invoke: impl Fn(Op<u32>) -> OpenCall<S>) {
    let writes: Vec<_> = (0..40).map(|value| invoke(Op::Write(Some(value % 39)))).collect();
    for write in writes {
        write.returned(Out::Done);
    }
    invoke(Op::Read).returned(Out::Value(Some(99)));
}

#[test]
fn a_hard_key_does_not_hide_a_violation_of_another() {
    let store = KvHistory::new();
    add_hard_violation(|operation| store.invoke("a", "hard", operation));
    for _ in 0..2 {
        store.put("a", "quick", 1).returned(Out::Done);
    }
    store.get("a", "quick").returned(Out::Value(None));
    assert!(matches!(store.check(), Some(("quick", Verdict::Violation(_)))));
}

/// 200 calls in sequence, of which 20 writes time out.
fn add_timeouts<S: Specification<Operation = Op<u32>, Outcome = Out<u32>>>(history: &History<S>) {
    let mut current = None;
    for call in 0..200 {
        if call % 10 == 5 {
            drop(history.invoke("late", Op::Write(Some(call))));
        } else if call % 2 == 0 {
            history.invoke("writer", Op::Write(Some(call))).returned(Out::Done);
            current = Some(call);
        } else {
            history.invoke("reader", Op::Read).returned(Out::Value(current));
        }
    }
}

#[test]
fn the_search_finds_a_stale_read_after_twenty_timeouts() {
    let history = History::new(Opaque::default());
    add_timeouts(&history);
    assert!(matches!(history.check_within(1_000), Verdict::Linearizable));
    history.invoke("reader", Op::Read).returned(Out::Value(Some(0)));
    let Verdict::Violation(explanation) = history.check_within(100_000) else { panic!("0 is stale") };
    assert_eq!((explanation.states_before(), explanation.calls().len()), (&[Some(198)][..], 1));
}

#[test]
fn unique_values_need_no_search() {
    let history = History::new(Register::new());
    add_timeouts(&history);
    assert!(matches!(history.check_within(0), Verdict::Linearizable));
    history.invoke("reader", Op::Read).returned(Out::Value(Some(100)));
    let Verdict::Violation(explanation) = history.check_within(0) else { panic!("100 is stale") };
    let operations: Vec<_> = explanation.calls().iter().map(|call| call.operation().clone()).collect();
    assert_eq!(operations, [Op::Write(Some(100)), Op::Write(Some(102)), Op::Read], "{explanation}");
}

#[test]
fn a_stale_read_in_a_long_chain_has_a_short_explanation() {
    let history = History::new(Register::new());
    for value in 0..20_000_u32 {
        let operation = Op::CompareAndSet { expected: value.checked_sub(1), new: Some(value) };
        history.invoke("a", operation).returned(Out::Done);
    }
    history.invoke("b", Op::Read).returned(Out::Value(Some(10_000)));
    let Verdict::Violation(explanation) = history.check_within(0) else { panic!("10000 is stale") };
    assert!(explanation.calls().len() <= 3, "{explanation}");
}

/// Each read of 1 can use any of the lost writes, but the violation does not depend on which one.
#[test]
fn the_search_does_not_try_all_subsets_of_lost_writes() {
    let history = History::new(Opaque::default());
    for _ in 0..40 {
        drop(history.invoke("a", Op::Write(Some(1))));
    }
    for _ in 0..20 {
        history.invoke("b", Op::Write(Some(2))).returned(Out::Done);
        history.invoke("b", Op::Read).returned(Out::Value(Some(1)));
    }
    assert!(matches!(history.check_within(10_000), Verdict::Linearizable));
    history.invoke("b", Op::Read).returned(Out::Value(None));
    assert!(matches!(history.check_within(10_000), Verdict::Violation(_)));
}
