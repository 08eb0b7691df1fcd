//! Histories as JSON lines.

use std::io::{self, BufReader, Read};

use proptest::prelude::*;
use samestep_oracle::jepsen::{self, Format, ReadError, Scalar};
use samestep_oracle::{
    Anomaly, Answer, Bank, Checker, Isolation, Leases, ListOperation, Log, Queue, Recording,
    RegisterOperation, RegisterOutcome, Registers, Sessions, Set, SetOperation, SetOutcome, Transactions,
};

use crate::script::{Call, any_call, config, record};

type RegisterCall<K> = Call<(K, RegisterOperation<Scalar>), RegisterOutcome<Scalar>>;

const INVOKE: &str = r#"{"process":0,"type":"invoke","f":"add","value":1}"#;
const OK: &str = r#"{"process":0,"type":"ok","f":"add","value":1}"#;

/// The calls of a history, or its error. The size of the input's buffer must not matter.
fn read(format: &impl Format, history: &str) -> String {
    let [bytewise, whole] = [1, history.len()].map(|capacity| {
        match jepsen::read(format, BufReader::with_capacity(capacity, history.as_bytes())) {
            Ok(recording) => recording.calls().iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"),
            Err(error) => error.to_string(),
        }
    });
    assert_eq!(bytewise, whole);
    whole
}

fn write<F: Format>(format: &F, recording: &Recording<F::Operation, F::Outcome>) -> String {
    let mut bytes = Vec::new();
    jepsen::write(format, recording, &mut bytes).unwrap();
    String::from_utf8(bytes).unwrap()
}

/// The operation and the answer of one call. `completion` is its type and further fields.
fn call(format: &impl Format, f: &str, value: &str, completion: &str) -> String {
    let invoke = format!(r#"{{"process":0,"f":"{f}","type":"invoke","value":{value}}}"#);
    let history = format!("{invoke}\n{{\"process\":0,\"f\":\"{f}\",\"type\":{completion}}}");
    read(format, &history).replace("#0 client 0: ", "")
}

#[test]
fn documented_shapes_are_read() {
    let (one, many) = (Registers::<(), Scalar>::new(), Registers::<Scalar, Scalar>::new());
    let (log, bank) = (Log::<Scalar>::new(), Bank::<Scalar>::new(0));
    let lists = Transactions::<Scalar, Scalar>::new(Isolation::Serializable);
    for (actual, expected) in [
        (call(&one, "read", "null", r#""ok","value":-1"#), "((), Read) -> Value(Some(-1))"),
        (call(&one, "write", "1", r#""ok""#), "((), Write(Some(1))) -> Done"),
        (call(&one, "write", "1", r#""info","value":"timed-out""#), "((), Write(Some(1))) -> unknown"),
        (
            call(&one, "cas", "[null,2]", r#""fail""#),
            "((), CompareAndSet { expected: None, new: Some(2) }) -> refused",
        ),
        (
            call(&many, "cas", "[0,[null,2]]", r#""fail","error":"mismatch""#),
            "(0, CompareAndSet { expected: None, new: Some(2) }) -> Mismatch",
        ),
        (call(&many, "read", r#"["k",null]"#, r#""ok","value":["k",null]"#), r#"("k", Read) -> Value(None)"#),
        (
            call(&log, "append", r#"{"record":1}"#, r#""ok","value":{"record":1,"offset":7}"#),
            "Append(1) -> Appended(Some(7))",
        ),
        (
            call(&log, "read", r#"{"from":7}"#, r#""ok","value":{"from":7,"records":[[7,1]]}"#),
            "Read { from: 7 } -> Records([(7, 1)])",
        ),
        (
            call(&bank, "create", r#"{"a":1,"b":2}"#, r#""ok","value":{"b":2,"a":1}"#),
            r#"Create([("a", 1), ("b", 2)]) -> Changed"#,
        ),
        (
            call(&bank, "transfer", r#"{"from":0,"to":"b","amount":5}"#, r#""ok""#),
            r#"Transfer { from: 0, to: "b", amount: 5 } -> Changed"#,
        ),
        (
            call(&bank, "read", "null", r#""ok","value":{"7":1,"07":2,"7":3}"#),
            r#"Read -> Balances([(7, 1), ("07", 2), (7, 3)])"#,
        ),
        (
            call(&Bank::<String>::new(0), "read", "null", r#""ok","value":{"7":1}"#),
            r#"Read -> Balances([("7", 1)])"#,
        ),
        (
            call(
                &lists,
                "txn",
                r#"[["r",1,null],["append",1,2]]"#,
                r#""ok","value":[["r",1,null],["append",1,2]]"#,
            ),
            "[Read(1), Append(1, 2)] -> [[]]",
        ),
        (
            read(&lists, r#"{"process":3,"type":"invoke","value":[["r",1,null]]}"#),
            "#0 client 3: [Read(1)] -> unknown",
        ),
    ] {
        assert_eq!(actual, expected);
    }
}

#[test]
fn documented_shapes_of_queues_and_leases_are_read() {
    let (queue, leases) = (Queue::<Scalar>::new(), Leases::<Scalar>::new());
    for (actual, expected) in [
        (call(&queue, "enqueue", "1", r#""ok""#), "Enqueue(1) -> Changed"),
        (call(&queue, "dequeue", "null", r#""ok","value":"a""#), r#"Dequeue -> Delivered(Some("a"))"#),
        (call(&queue, "dequeue", "null", r#""ok","value":null"#), "Dequeue -> Delivered(None)"),
        (call(&queue, "ack", "1", r#""info""#), "Ack(1) -> unknown"),
        (call(&queue, "drain", "null", r#""ok","value":[2,1]"#), "Drain -> Drained([2, 1])"),
        (
            call(&leases, "acquire", r#"{"lease":0}"#, r#""ok","value":{"lease":0,"token":7}"#),
            "Acquire { lease: 0, holder: None } -> Granted(7)",
        ),
        (
            call(&leases, "acquire", r#"{"lease":0,"holder":"\u001b"}"#, r#""fail""#),
            r#"Acquire { lease: 0, holder: Some("\u{1b}") } -> refused"#,
        ),
        (
            call(&leases, "write", r#"{"lease":0,"token":7}"#, r#""ok""#),
            "Write { lease: 0, token: 7 } -> Written",
        ),
    ] {
        assert_eq!(actual, expected);
    }
    assert!(call(&leases, "acquire", r#"{"lease":0}"#, r#""ok","value":{"lease":0}"#).contains("`token`"));
}

#[test]
fn only_sessions_read_the_field_session() {
    let history = r#"
        {"process":1,"type":"invoke","f":"write","value":["k",1]}
        {"process":1,"type":"ok","f":"write"}
        {"process":2,"type":"invoke","f":"read","value":["k",null],"session":1}
        {"process":2,"type":"ok","f":"read","value":["k",null]}"#;
    let sessions = Sessions::<Scalar, Scalar>::new();
    let recording = jepsen::read(&sessions, history.as_bytes()).unwrap();
    assert_eq!(sessions.check(&recording).unwrap_err().anomalies(), [Anomaly::Stale]);

    let history = history.replace(r#""session":1"#, r#""session":"a""#);
    assert_eq!(read(&sessions, &history), r#"line 4: `session` is "a"; use an integer from 0"#);
    assert!(read(&Registers::<Scalar, Scalar>::new(), &history).contains("#1 client 2"));
}

#[test]
fn variations_of_the_layout_are_accepted() {
    let nemesis = r#"{"process":"nemesis","type":"info","f":["]},\"\\"],"time":{},"node":1}"#;
    for history in [
        format!("{INVOKE}\n{OK}"),
        format!("\u{feff}{INVOKE}\r\n\r\n  {nemesis}\r\n{OK}\r\n"),
        format!("[{INVOKE},{nemesis},{OK}]"),
        format!("\u{feff}\n[\n{},\n{OK}\n]\n", INVOKE.replace(',', ",\n")),
    ] {
        assert_eq!(read(&Set::<u64>::new(), &history), "#0 client 0: Add(1) -> Changed", "{history}");
    }
}

#[test]
fn errors_name_the_line_and_the_cause() {
    let second = |line: &str| format!("{INVOKE}\n{line}");
    for (history, expected) in [
        (second(&OK[..20]), "line 2: the event is truncated; remove it if"),
        (second(&OK.repeat(2)), "line 2: the event is not valid JSON: trailing characters; write one"),
        (second("[0]"), "line 2: the event does not begin with `{`; write one"),
        ("[{:type :invoke}]".to_owned(), "line 1: the event looks like EDN; write one JSON object per line"),
        (format!("[{INVOKE},\n"), "line 2: the array of events is truncated; end it"),
        (format!("[{INVOKE}]\n\n{OK}"), "line 3: text follows the array of events; remove it"),
        (second("{}"), "line 2: `process` is missing; use an integer"),
        (second(&OK.replace("ok", "do\u{9b}ne")), r#"line 2: `type` is "do\u{9b}ne"; use one of"#),
        (second(&OK.replace("add", "put")), r#"line 2: `f` is "put"; use one of ["add", "remove", "read"]"#),
        (
            second(&OK.replace('1', "-1")),
            "line 2: -1 is not an element: invalid value: integer `-1`, expected u64",
        ),
        (second(&OK.replace('0', "7")), "line 2: process 7 has no open call; write an"),
        (second(INVOKE), "line 2: process 0 has an open call from line 1; complete it"),
        (
            second(&OK.replace("add", "read")),
            r#"line 2: the completion is of "read", but line 1 invokes Add(1);"#,
        ),
        (second(&OK.replace('1', "2")), "line 2: the completion is of Add(2), but line 1 invokes Add(1);"),
    ] {
        let error = read(&Set::<u64>::new(), &history);
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn times_may_lag_but_not_reverse_two_calls() {
    let history = |times: [u64; 4]| {
        let timed = |(event, time): (&str, u64)| event.replace('}', &format!(r#","time":{time}}}"#));
        [INVOKE, OK, INVOKE, OK].into_iter().zip(times).map(timed).collect::<Vec<_>>().join("\n")
    };
    assert!(read(&Set::<u64>::new(), &history([5, 8, 3, 5])).starts_with("#0"));
    let error = read(&Set::<u64>::new(), &history([5, 8, 3, 4]));
    assert!(error.starts_with("line 4: by its `time`, this call ends before the call of line 1"), "{error}");
}

#[test]
fn an_endless_line_is_refused() {
    let endless = BufReader::new(b"\n".chain(io::repeat(b'x')));
    let error = jepsen::read(&Set::<u64>::new(), endless).unwrap_err();
    assert!(matches!(error, ReadError::TooLarge { line: 2, limit: 0x400_0000, .. }), "{error}");
}

#[test]
fn a_process_ends_with_an_unknown_or_open_call() {
    let mut recording = Recording::new();
    for (client, answer) in [
        (0, Some(Answer::Refused)),
        (0, Some(Answer::Unknown)),
        (0, None),
        (0, Some(Answer::Done(SetOutcome::Changed))),
        (0, None),
        (1, None),
    ] {
        let call = recording.invoke(client, SetOperation::Add(1));
        if let Some(answer) = answer {
            recording.answer(call, answer);
        }
    }
    let history = write(&Set::<u64>::new(), &recording);
    assert!(
        history.starts_with("{\"index\":0,\"process\":0,\"type\":\"invoke\",\"f\":\"add\",\"value\":1}\n")
    );
    let recording = jepsen::read(&Set::<u64>::new(), history.as_bytes()).unwrap();
    let processes: Vec<u64> = recording.calls().iter().map(samestep_oracle::RecordedCall::client).collect();
    assert_eq!(processes, [0, 0, 2, 3, 3, 1]);
}

#[test]
fn times_are_kept() {
    let history =
        "{\"index\":0,\"process\":0,\"type\":\"invoke\",\"f\":\"add\",\"value\":1,\"time\":1000000007}\n";
    let set = Set::<Scalar>::new();
    assert_eq!(write(&set, &jepsen::read(&set, history.as_bytes()).unwrap()), history);
}

#[test]
fn the_outcome_of_another_operation_is_not_written() {
    let recording = record(&[Call::done(SetOperation::Read, SetOutcome::Changed)]);
    let error = jepsen::write(&Set::<u64>::new(), &recording, io::sink()).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
}

fn assert_round_trip<F: Format>(format: &F, script: &[Call<F::Operation, F::Outcome>]) {
    let recording = record(script);
    let copy = jepsen::read(format, write(format, &recording).as_bytes()).unwrap();
    // The debug form includes the order of all events.
    assert_eq!(format!("{copy:?}"), format!("{recording:?}"));
}

fn scalar() -> impl Strategy<Value = Scalar> + Clone {
    prop_oneof![
        (i128::from(i64::MIN)..=i128::from(u64::MAX)).prop_map(Scalar::Integer),
        prop::collection::vec(any::<char>(), 0..3)
            .prop_map(|text| Scalar::String(text.into_iter().collect())),
    ]
}

fn register_script<K: Clone + std::fmt::Debug>(
    key: impl Strategy<Value = K>,
) -> impl Strategy<Value = Vec<RegisterCall<K>>> {
    let value = || prop::option::of(scalar());
    let call = (key, 0..4, value(), value()).prop_map(|(key, kind, expected, new)| match kind {
        0 => Call::done((key, RegisterOperation::Read), RegisterOutcome::Value(new)),
        1 => Call::done((key, RegisterOperation::Write(new)), RegisterOutcome::Done),
        2 => Call::done((key, RegisterOperation::CompareAndSet { expected, new }), RegisterOutcome::Done),
        _ => Call::done((key, RegisterOperation::CompareAndSet { expected, new }), RegisterOutcome::Mismatch),
    });
    prop::collection::vec(any_call(call), 0..6)
}

fn transaction() -> impl Strategy<Value = Call<Vec<ListOperation<Scalar, Scalar>>, Vec<Vec<Scalar>>>> {
    let step = prop_oneof![
        (scalar(), scalar()).prop_map(|(key, value)| (ListOperation::Append(key, value), None)),
        (scalar(), prop::collection::vec(scalar(), 0..3))
            .prop_map(|(key, list)| (ListOperation::Read(key), Some(list))),
    ];
    prop::collection::vec(step, 0..4).prop_map(|steps| {
        let (steps, lists): (_, Vec<_>) = steps.into_iter().unzip();
        Call::done(steps, lists.into_iter().flatten().collect())
    })
}

proptest! {
    #![proptest_config(config(100))]

    #[test]
    fn a_written_recording_is_read_back(
        one in register_script(Just(())),
        many in register_script(scalar()),
        set in crate::set::any_script(),
        log in crate::log::correct_script(1),
        bank in crate::bank::any_script(),
        transactions in prop::collection::vec(any_call(transaction()), 0..4),
        queue in crate::queue::any_script(),
        leases in crate::leases::any_script(),
    ) {
        assert_round_trip(&Registers::new(), &one);
        assert_round_trip(&Registers::new(), &many);
        assert_round_trip(&Set::new(), &set);
        assert_round_trip(&Log::new(), &log);
        assert_round_trip(&Bank::new(2), &bank);
        assert_round_trip(&Transactions::new(Isolation::Serializable), &transactions);
        assert_round_trip(&Queue::new(), &queue);
        assert_round_trip(&Sessions::new(), &many);
        assert_round_trip(&Leases::new(), &leases);
    }

    #[test]
    fn a_written_session_outlives_its_process(script in crate::sessions::any_script(false)) {
        let (sessions, recording) = (Sessions::new(), crate::sessions::record(&script));
        let again = jepsen::read(&sessions, write(&sessions, &recording).as_bytes()).unwrap();
        prop_assert_eq!(sessions.check(&again), sessions.check(&recording));
    }
}
