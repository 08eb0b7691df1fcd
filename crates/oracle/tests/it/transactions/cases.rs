//! Small histories, with their anomalies at each level.

use samestep_oracle::Anomaly::{
    self, Divergent, Duplicated, G0, G0Realtime, G1a, G1b, G1c, G1cRealtime, G2, G2Realtime, GNonadjacent,
    GNonadjacentRealtime, GSingle, GSingleRealtime, Internal, Invented, Lost, Reordered,
};
use samestep_oracle::{Answer, CheckError, Isolation, Transactions};

use super::{LEVELS, anomalies, check, check_with, parse};

/// The anomalies at each of the [`LEVELS`].
type Expected = [&'static [Anomaly]; 5];

const VALID: Expected = always(&[]);

const fn always(anomalies: &'static [Anomaly]) -> Expected {
    [anomalies; 5]
}

const fn from_snapshot(anomalies: &'static [Anomaly]) -> Expected {
    [&[], anomalies, anomalies, anomalies, anomalies]
}

const fn from_serializable(anomalies: &'static [Anomaly]) -> Expected {
    [&[], &[], &[], anomalies, anomalies]
}

const fn in_real_time(anomalies: &'static [Anomaly]) -> Expected {
    [&[], &[], anomalies, &[], anomalies]
}

const CASES: &[(&str, &str, Expected)] = &[
    ("serial", "x+1 ; x=1 x+2 x=12 ; x=12", VALID),
    ("update without a later read", "x+1 ; x=1 x+2 | x+3 | x=1", VALID),
    ("unknown append never takes effect", "x+1 ; x+2 unknown ; x=1", VALID),
    ("unknown append takes effect late", "x+1 unknown ; x+2 ; x=2 ; x=21", VALID),
    ("refused append is absent", "x+1 | x+2 refused ; x=1", VALID),
    ("last read overlaps the append", "x+1 | x=", VALID),
    ("invented value", "x+1 ; x=12", always(&[Invented])),
    ("value of another key", "x+1 ; y=1", always(&[Invented])),
    ("append applied twice", "x+1 ; x=11", always(&[Duplicated])),
    ("appends of one transaction swapped", "x+12 ; x=21", always(&[Reordered])),
    ("reads disagree", "x+1 | x+2 ; x=12 | x=21", always(&[Divergent])),
    ("own append is missing", "x+1 x=", always(&[Internal])),
    ("own append is read early", "x=1 x+1", always(&[Internal])),
    ("own append is overwritten", "x+1 x=12 | x+2", always(&[Internal])),
    ("second read grows", "x= x=1 | x+1", from_snapshot(&[Internal, GSingle])),
    ("second read shrinks", "x=1 x= | x+1", from_snapshot(&[Internal, GSingle])),
    ("aborted read", "x+1 refused ; x=1", always(&[G1a])),
    ("intermediate read", "x+12 | x=1 ; x=12", always(&[G1b])),
    ("first append is missing", "x+12 | x=2", always(&[G1b])),
    ("write cycle on two keys", "x+1 y+1 | x+2 y+2 ; x=12 y=21", always(&[G0])),
    ("write cycle on one key", "x+13 | x+2 ; x=123", always(&[G0])),
    ("circular information flow", "x+1 y=2 | y+2 x=1", always(&[G1c])),
    ("read skew", "x+1 y+1 | x= y=1 ; x=1 y=1", from_snapshot(&[GSingle])),
    ("read skew with an unread append", "x+1 y+1 | x= y=1", from_snapshot(&[GSingle])),
    ("half of an unknown transaction", "x+1 y+1 unknown ; x= y=1", from_snapshot(&[GSingle])),
    ("lost update", "x= x+1 | x= x+2 ; x=12", from_snapshot(&[GSingle])),
    ("lost update without a later read", "x= x+1 | x= x+2", from_snapshot(&[GSingle])),
    ("long fork", "x+1 | y+1 | x=1 y= | x= y=1", from_snapshot(&[GNonadjacent])),
    ("write skew", "x= y+1 | y= x+1 ; x=1 y=1", from_serializable(&[G2])),
    ("write skew without a later read", "x= y+1 | y= x+1", from_serializable(&[G2])),
    ("write skew with a write conflict", "x= y+1 z+1 | y= x+1 z+2 ; z=12", from_snapshot(&[GSingle])),
    ("read-only anomaly", "x= y= x+1 | y+1 | x= y=1", from_serializable(&[G2])),
    (
        "write skew that touches another cycle",
        "a= c=1 | a+1 b= x+1 y=2 | y+2 x=1 | b+1 c+1",
        [&[G1c], &[G1c], &[G1c], &[G1c, G2], &[G1c, G2]],
    ),
    ("append before an earlier one", "x+1 ; x+2 ; x=21", in_real_time(&[G0Realtime])),
    ("read from the future", "x=1 ; x+1", in_real_time(&[G1cRealtime])),
    ("stale read", "x+1 ; x= ; x=1", in_real_time(&[GSingleRealtime])),
    (
        "stale read that is also read skew",
        "x+1 y+1 ; y+2 ; y+3 ; x= y=123 ; x=1",
        [&[], &[GSingle], &[GSingle, GSingleRealtime], &[GSingle], &[GSingle, GSingleRealtime]],
    ),
    ("unknown append vanishes", "x+1 unknown ; x=1 ; x=", in_real_time(&[GSingleRealtime])),
    (
        "long fork through real time",
        "x+1 slow | y=1 x= slow | y+1 slow | x=1 ; y=",
        in_real_time(&[GNonadjacentRealtime]),
    ),
    ("write skew through real time", "x+1 y= slow | y+1 ; x=", [&[], &[], &[], &[], &[G2Realtime]]),
    ("append lost before any read", "x+1 ; x+2 ; x=1", in_real_time(LOST_AND_STALE)),
    ("append lost after a read", "x+1 ; x=1 ; x=", in_real_time(LOST_AND_STALE)),
    ("last read is stale, but a concurrent one is not", "x+1 ; x=1 | x=", in_real_time(&[GSingleRealtime])),
    (
        "independent anomalies",
        "x+1 y=2 | y+2 x=1 | a= b+1 | b= a+1 | z=7",
        [&[Invented, G1c], &[Invented, G1c], &[Invented, G1c], &[Invented, G1c, G2], &[Invented, G1c, G2]],
    ),
];

const LOST_AND_STALE: &[Anomaly] = &[Lost, GSingleRealtime];

#[test]
fn each_level_reports_the_anomalies_that_it_forbids() {
    for (name, history, expected) in CASES {
        assert_eq!(LEVELS.map(|level| anomalies(&parse(history), level)), *expected, "{name}");
    }
}

#[test]
fn required_durability_reports_losses_at_weak_levels() {
    let checker = Transactions::new(Isolation::ReadCommitted).require_durability();
    for history in ["x+1 ; x+2 ; x=1", "x+1 ; x=1 ; x="] {
        assert_eq!(check_with(&parse(history), checker).unwrap_err().anomalies(), [Lost], "{history}");
    }
    assert_eq!(check_with(&parse("x+1 ; x= ; x=1"), checker), Ok(()));
    for history in ["x+1 ; x=1 ; x+2", "x+1 y+1 ; x=1"] {
        assert!(
            matches!(check_with(&parse(history), checker), Err(CheckError::Incomplete { .. })),
            "{history}"
        );
    }
}

#[test]
fn history_without_evidence_is_no_pass() {
    for history in [
        "x+1 unknown | x= refused",
        "x+1 ; x= unknown",
        "x+1 unknown | x+2 refused ; x=",
        "x= ; x+1",
        "x+1 ; y=",
    ] {
        let result = check(&parse(history), Isolation::Serializable);
        assert!(matches!(result, Err(CheckError::Incomplete { .. })), "{history}: {result:?}");
    }
    assert!(matches!(check(&[], Isolation::Serializable), Err(CheckError::Incomplete { .. })));
}

#[test]
fn repeated_value_is_malformed() {
    assert_eq!(
        check(&parse("x+1 refused ; y+1 ; x+1"), Isolation::Serializable).unwrap_err().to_string(),
        "call #2 cannot be checked: #0 has appended 1 to key 'x' already; append unique values"
    );
    assert!(matches!(check(&parse("x+11"), Isolation::Serializable), Err(CheckError::Malformed { .. })));
}

#[test]
fn wrong_number_of_lists_is_malformed() {
    for lists in [0, 2] {
        let mut history = parse("x+1 ; x=1");
        history[1].answer = Answer::Done(vec![vec![1]; lists]);
        assert_eq!(
            check(&history, Isolation::Serializable).unwrap_err().to_string(),
            format!(
                "call #1 cannot be checked: its outcome must have one list per read (1), but has {lists}"
            )
        );
    }
}
