//! The checker of logs.

use proptest::prelude::*;
use samestep_oracle::Anomaly::{Divergent, Duplicated, Invented, Lost, Reordered, Stale};
use samestep_oracle::{Anomaly, Answer, Log, LogOperation, LogOutcome};

use crate::script::{
    self, anomalies, any_call, config, earlier_reads, is_linearizable, is_violated, message,
};

type Call = script::Call<LogOperation<char>, LogOutcome<char>>;
type Records = Vec<(u64, char)>;

fn append(record: char) -> Call {
    Call::done(LogOperation::Append(record), LogOutcome::Appended(None))
}

fn append_at(offset: u64, record: char) -> Call {
    Call::done(LogOperation::Append(record), LogOutcome::Appended(Some(offset)))
}

fn read_records(from: u64, records: &[(u64, char)]) -> Call {
    Call::done(LogOperation::Read { from }, LogOutcome::Records(records.to_vec()))
}

/// A read that returns one record per offset, from `from` on. `_` is a gap.
fn read(from: u64, records: &str) -> Call {
    read_records(
        from,
        &(from..).zip(records.chars()).filter(|(_, record)| *record != '_').collect::<Records>(),
    )
}

#[test]
fn named_cases_have_their_anomalies() {
    const END: u64 = u64::MAX;
    let cases: &[(&str, &[Call], &[Anomaly])] = &[
        ("gaps", &[append_at(1, 'a'), append('b'), read(0, "_a_b"), read(2, "_b")], &[]),
        ("highest offset", &[append_at(END, 'a'), append('b'), read_records(END, &[(END, 'a')])], &[Lost]),
        ("lost tail", &[append_at(0, 'a'), append_at(1, 'b'), read(0, "a")], &[Lost]),
        ("lost without an offset", &[append('a'), read(0, "")], &[Lost]),
        ("surely not below the read", &[append_at(0, 'a'), append('b'), read(1, "")], &[Lost]),
        ("lost after a read", &[append('a').unknown(), read(0, "a"), read(0, "")], &[Lost]),
        ("lost in the last read to cover it", &[append_at(0, 'a'), read(0, ""), read(1, "")], &[Lost]),
        ("skipped", &[append('a').overlapping(2), append('b'), read(0, "_b"), read(0, "ab")], &[Lost]),
        (
            "skipped without an offset",
            &[append('z'), read(0, "zb").overlapping(2), append('a'), append('b')],
            &[Lost],
        ),
        ("overwritten", &[append_at(0, 'a'), append_at(0, 'b'), read(0, "b")], &[Lost, Divergent]),
        ("unknown append, late", &[append('a').unknown(), append('b'), read(0, "b"), read(0, "ba")], &[]),
        ("stale", &[append('a'), read(0, ""), read(0, "a")], &[Stale]),
        ("never appended", &[append('a'), read(0, "ab")], &[Invented]),
        ("refused append", &[append('a').refused(), read(0, "a")], &[Invented]),
        ("read before its append", &[read(0, "a"), append('a').unknown()], &[Invented]),
        ("twice", &[append('a'), read(0, "aa")], &[Duplicated]),
        ("against real time", &[append('a'), append('b'), read(0, "ba")], &[Reordered]),
        ("concurrent appends", &[append('a').overlapping(1), append('b'), read(0, "ba")], &[]),
        ("descending", &[append('a'), append('b'), read_records(0, &[(1, 'b'), (0, 'a')])], &[Reordered]),
        ("delivered twice", &[append('a'), read_records(0, &[(0, 'a'), (0, 'a')])], &[Reordered]),
        ("below the start", &[append('a'), read_records(1, &[(0, 'a')])], &[Reordered]),
    ];
    for (name, script, expected) in cases {
        assert_eq!(anomalies(&Log::new(), script), *expected, "{name}");
    }
}

#[test]
fn a_duplicate_does_not_excuse_a_late_first_copy() {
    let log = Log::new().allow_duplicates();
    assert_eq!(anomalies(&log, &[append('a'), append('b'), read(0, "aba")]), []);
    assert_eq!(anomalies(&log, &[append('a'), append('b'), read(1, "ba")]), []);
    assert_eq!(anomalies(&log, &[append('a'), append('b'), read(0, "baa")]), [Reordered]);
}

#[test]
fn messages_name_the_cause_and_the_calls() {
    let cases: &[(&[Call], &str)] = &[
        (
            &[append_at(0, 'a'), append_at(1, 'b'), read(0, "a")],
            "confirmed records are lost: 1 of 2 ('b')\n\
             'b' at offset 1 is missing in read #2, which began after the log had reached offset 1:\n  \
             #1 client 1: Append('b') -> Appended(Some(1))\n  \
             #2 client 2: Read { from: 0 } -> Records([(0, 'a')])",
        ),
        (
            &[append('a'), append('b'), read(1, "b"), append('c')],
            "the check is incomplete: no later read covers 2 of the confirmed writes, from #0 on; end the test with \
             a read of all data",
        ),
        (
            &[append('a'), append('a')],
            "call #1 cannot be checked: call #0 writes 'a' too; give each call its own value",
        ),
        (
            &[Call::done(LogOperation::Append('a'), LogOutcome::Records(Vec::new()))],
            "call #0 cannot be checked: Records([]) is not an outcome of Append('a')",
        ),
    ];
    for (script, expected) in cases {
        assert_eq!(message(&Log::new(), script), *expected);
    }
}

/// The calls to a correct log with gaps. Each append takes effect up to `copies_max` times.
pub(crate) fn correct_script(copies_max: usize) -> impl Strategy<Value = Vec<Call>> {
    let call = prop_oneof![Just(append(' ')), prop_oneof![Just(0), 0..4_u64].prop_map(|from| read(from, ""))];
    // An effect is its delay after the invocation, in calls, and the gap before its offset.
    let effects = prop::collection::vec((0..6_usize, prop::bool::weighted(0.2)), 1..=copies_max);
    prop::collection::vec((any_call(call), effects), 2..8).prop_map(|calls| {
        let mut script = Vec::new();
        let mut schedule = Vec::new();
        for ((index, (mut call, effects)), letter) in calls.into_iter().enumerate().zip('a'..) {
            let first = index + if call.is_done() { effects[0].0.min(call.overlap) } else { effects[0].0 };
            if let LogOperation::Append(record) = &mut call.operation {
                *record = letter;
                schedule.extend(effects[1..].iter().map(|&(delay, gap)| (first + delay, index, true, gap)));
            }
            schedule.push((first, index, false, effects[0].1));
            script.push(call);
        }
        schedule.sort_unstable();
        let mut log = Records::new();
        for (_, index, is_copy, has_gap) in schedule {
            let call = &mut script[index];
            let outcome = match call.operation {
                _ if call.answer == Answer::Refused => continue,
                LogOperation::Append(record) => {
                    let offset = next_offset(&log) + u64::from(has_gap);
                    log.push((offset, record));
                    LogOutcome::Appended(Some(offset))
                }
                LogOperation::Read { from } => LogOutcome::Records(suffix(&log, from)),
            };
            if call.is_done() && !is_copy {
                call.answer = Answer::Done(outcome);
            }
        }
        script
    })
}

fn next_offset(log: &Records) -> u64 {
    log.last().map_or(0, |(offset, _)| offset + 1)
}

fn suffix(log: &Records, from: u64) -> Records {
    log.iter().copied().filter(|(offset, _)| *offset >= from).collect()
}

/// The calls to a correct log, after up to two random changes.
fn any_script() -> impl Strategy<Value = Vec<Call>> {
    let changes = prop::collection::vec((any::<prop::sample::Index>(), 0..6, 0..5_u8), 0..3);
    (correct_script(1), changes).prop_map(|(mut script, changes)| {
        for (call, kind, number) in changes {
            let (call, other) = (call.index(script.len()), usize::from(number) % script.len());
            match (kind, &mut script[call].answer) {
                (0, Answer::Done(LogOutcome::Appended(offset))) => *offset = Some(number.into()),
                (0, Answer::Done(LogOutcome::Records(records))) => records.truncate(usize::from(number % 2)),
                (1, Answer::Done(LogOutcome::Records(records))) => {
                    records.retain(|(at, _)| *at != u64::from(number));
                }
                (2, Answer::Done(LogOutcome::Records(records))) => {
                    records.push((next_offset(records), char::from(b'a' + number)));
                }
                (3, _) => script[call].overlap = 0,
                _ => script.swap(call, other),
            }
        }
        script
    })
}

/// Removes the offset from the outcome of each append whose bit is set.
fn hide_offsets(script: &mut [Call], bits: u8) {
    for (index, call) in script.iter_mut().enumerate() {
        if let (Answer::Done(LogOutcome::Appended(offset)), 1) = (&mut call.answer, bits >> index & 1) {
            *offset = None;
        }
    }
}

/// The checker's verdict and that of brute force.
fn validity(script: &[Call], allows_stale_reads: bool) -> (bool, bool) {
    let (log, stale) = if allows_stale_reads {
        let is_read = |operation: &_| matches!(operation, LogOperation::Read { .. });
        (Log::new().allow_stale_reads(), earlier_reads(script, is_read))
    } else {
        (Log::new(), Vec::new())
    };
    let returned = script.iter().flat_map(|call| match &call.answer {
        Answer::Done(LogOutcome::Records(records)) => records.as_slice(),
        _ => &[],
    });
    let step = |log: &Records, call: &Call| match (&call.operation, &call.answer) {
        (&LogOperation::Append(record), answer) => {
            let offset = match answer {
                Answer::Done(LogOutcome::Appended(Some(offset))) => *offset,
                // If no read has the record, the lowest offset leaves the most choices.
                _ => {
                    returned.clone().find(|(_, read)| *read == record).map_or(next_offset(log), |(at, _)| *at)
                }
            };
            Vec::from_iter(
                (offset >= next_offset(log)).then(|| [log.as_slice(), &[(offset, record)]].concat()),
            )
        }
        (&LogOperation::Read { from }, answer) => Vec::from_iter(
            (*answer == Answer::Done(LogOutcome::Records(suffix(log, from)))).then(|| log.clone()),
        ),
    };
    (!is_violated(&log, script), is_linearizable(script, &stale, step))
}

proptest! {
    #![proptest_config(config(2000))]

    #[test]
    fn with_offsets_passes_exactly_if_linearizable(script in any_script(), allows_stale_reads: bool) {
        let (passes, is_valid) = validity(&script, allows_stale_reads);
        prop_assert_eq!(passes, is_valid);
    }

    #[test]
    fn with_whole_reads_passes_exactly_if_linearizable(mut script in any_script(), allows_stale_reads: bool) {
        script.retain(|call| !matches!(call.operation, LogOperation::Read { from: 1.. }));
        hide_offsets(&mut script, u8::MAX);
        let (passes, is_valid) = validity(&script, allows_stale_reads);
        prop_assert_eq!(passes, is_valid);
    }

    #[test]
    fn with_some_offsets_passes_if_linearizable(mut script in any_script(), bits: u8, allows_stale_reads: bool) {
        hide_offsets(&mut script, bits);
        let (passes, is_valid) = validity(&script, allows_stale_reads);
        prop_assert!(passes || !is_valid);
    }

    #[test]
    fn late_copies_pass_if_allowed(mut script in correct_script(3), bits: u8) {
        hide_offsets(&mut script, bits);
        prop_assert!(!is_violated(&Log::new().allow_duplicates(), &script));
    }
}
