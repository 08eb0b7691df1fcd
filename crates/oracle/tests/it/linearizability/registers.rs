//! Errors and messages of `Registers`.

use samestep_oracle::Answer::{Done, Refused, Unknown};
use samestep_oracle::RegisterOperation::{CompareAndSet, Read, Write};
use samestep_oracle::{
    Answer, CheckError, Checker, Recording, RegisterOperation, RegisterOutcome as Out, Registers,
};

type Call = (&'static str, RegisterOperation<u32>, Answer<Out<u32>>);

/// Checks calls that follow each other.
fn check(calls: impl IntoIterator<Item = Call>) -> Result<(), CheckError> {
    let mut recording = Recording::new();
    for (key, operation, answer) in calls {
        let call = recording.invoke(0, (key, operation));
        recording.answer(call, answer);
    }
    Registers::new().check(&recording)
}

#[test]
fn a_violation_names_its_key_and_the_calls_that_matter() {
    let error = check([
        ("y", Write(Some(1)), Done(Out::Done)),
        ("y", Write(Some(2)), Done(Out::Done)),
        ("x", Read, Done(Out::Value(None))),
        ("y", Write(Some(3)), Unknown),
        ("y", Write(Some(4)), Unknown),
        ("y", Read, Done(Out::Value(Some(3)))),
        ("y", Read, Done(Out::Value(Some(2)))),
    ]);
    let expected = r#"key "y" is not linearizable: no order of these calls explains their outcomes
  before these calls, the value was None
  #1 client 0: ("y", Write(Some(2))) -> Done
  #3 client 0: ("y", Write(Some(3))) -> unknown
  #5 client 0: ("y", Read) -> Value(Some(3))
  #6 client 0: ("y", Read) -> Value(Some(2))    <- no order is possible since this return"#;
    assert_eq!(error.unwrap_err().to_string(), expected);
}

#[test]
fn a_violation_names_the_write_of_the_value_that_was_read() {
    let explain = |value| {
        let calls = [
            ("x", Write(Some(1)), Done(Out::Done)),
            ("x", CompareAndSet { expected: Some(1), new: Some(2) }, Unknown),
            ("x", Write(Some(3)), Done(Out::Done)),
            ("x", Write(Some(4)), Refused),
            ("x", Read, Done(Out::Value(Some(value)))),
        ];
        check(calls).unwrap_err().to_string()
    };
    assert!(explain(2).contains("new: Some(2) }) -> unknown"), "{}", explain(2));
    assert!(explain(4).ends_with("no earlier call writes Some(4), unless it was refused"), "{}", explain(4));
}

#[test]
fn a_recording_without_a_confirmed_observation_is_no_pass() {
    let write = ("x", Write(Some(1)), Done(Out::Done));
    let empty = |key| (key, Read, Done(Out::Value(None)));
    for calls in [
        vec![],
        vec![write.clone(), ("x", Read, Unknown), ("x", Read, Refused)],
        vec![("x", Write(Some(1)), Unknown), empty("x")],
        vec![empty("x"), write.clone()],
        vec![write, empty("y")],
    ] {
        assert!(matches!(check(calls), Err(CheckError::Incomplete { .. })));
    }
}

#[test]
fn the_outcome_of_another_operation_is_malformed() {
    let swap = CompareAndSet { expected: None, new: Some(1) };
    for (operation, outcome) in [(Read, Out::Done), (Write(None), Out::Mismatch), (swap, Out::Value(None))] {
        assert!(matches!(check([("x", operation, Done(outcome))]), Err(CheckError::Malformed { .. })));
    }
}
