//! The checker of banks.

use proptest::prelude::*;
use samestep_oracle::Anomaly::{Duplicated, Invented, Lost, NegativeBalance, WrongTotal};
use samestep_oracle::{Anomaly, Answer, Bank, BankOperation, BankOutcome};

use crate::script::{self, anomalies, any_call, config, is_linearizable, is_violated, message};

type Call = script::Call<BankOperation, BankOutcome>;

const BANK: Bank = Bank::new(2);

/// Numbers the accounts from 0.
fn accounts(balances: &[i64]) -> Vec<(u64, i64)> {
    (0..).zip(balances.iter().copied()).collect()
}

fn create(balances: &[i64]) -> Call {
    Call::done(BankOperation::Create(accounts(balances)), BankOutcome::Changed)
}

fn transfer(from: u64, amount: i64) -> Call {
    Call::done(BankOperation::Transfer { from, to: 1 - from, amount }, BankOutcome::Changed)
}

fn read(balances: &[i64]) -> Call {
    Call::done(BankOperation::Read, BankOutcome::Balances(accounts(balances)))
}

#[test]
fn named_cases_have_their_anomalies() {
    let twice = Call::done(BankOperation::Read, BankOutcome::Balances(vec![(0, 1), (0, 1)]));
    let cases: &[(&str, &[Call], &[Anomaly])] = &[
        ("existing accounts", &[transfer(0, 1), read(&[0, 2])], &[]),
        ("half of a transfer", &[transfer(0, 1).unknown(), read(&[0, 1])], &[WrongTotal]),
        ("a sum that wraps to the total", &[read(&[i64::MAX, i64::MAX, 4])], &[WrongTotal]),
        ("overdrawn", &[transfer(0, 2), read(&[-1, 3])], &[NegativeBalance]),
        (
            "empty during the creation",
            &[create(&[1, 1]).overlapping(1), read(&[]), transfer(0, 1), read(&[0, 2])],
            &[],
        ),
        ("empty after the creation", &[create(&[1, 1]), read(&[])], &[Lost, WrongTotal]),
        ("empty after a read", &[create(&[1, 1]).unknown(), read(&[1, 1]), read(&[])], &[Lost, WrongTotal]),
        ("empty without a creation", &[read(&[])], &[WrongTotal]),
        ("half of the creation", &[create(&[2, 0]).unknown(), read(&[2])], &[Lost]),
        ("unknown account", &[create(&[1, 1]), read(&[1, 1, 0])], &[Invented]),
        ("account twice", &[twice], &[Duplicated]),
    ];
    for (name, script, expected) in cases {
        assert_eq!(anomalies(&BANK, script), *expected, "{name}");
    }
    assert_eq!(anomalies(&BANK.allow_negative_balances(), &[transfer(0, 2), read(&[-1, 3])]), []);
}

#[test]
fn messages_name_the_cause_and_the_calls() {
    let many = [vec![transfer(0, 1); 9], vec![read(&[3])]].concat();
    let no_effect: Vec<Call> = (0..21).flat_map(|_| [transfer(0, 1), read(&[1, 1])]).collect();
    assert_eq!(anomalies(&BANK, &no_effect[2..]), []);
    assert_eq!(anomalies(&BANK, &[&no_effect[..], &[read(&[0, 2])]].concat()), []);
    let cases: &[(&[Call], &str)] = &[
        (
            &no_effect,
            "the check is incomplete: all reads have the same balances despite confirmed transfers; check that a \
             transfer commits",
        ),
        (
            &[transfer(1, 1), read(&[2, 0]), transfer(0, 1), read(&[1, 0]), transfer(0, 1), read(&[0, 1])],
            "reads have a wrong total: 2 of 3\n\
             read #3 has a total of 1 instead of 2:\n  \
             #1 client 1: Read -> Balances([(0, 2), (1, 0)])\n  \
             #2 client 2: Transfer { from: 0, to: 1, amount: 1 } -> Changed\n  \
             #3 client 3: Read -> Balances([(0, 1), (1, 0)])",
        ),
        (
            &many,
            "reads have a wrong total: 1 of 1\n\
             read #9 has a total of 3 instead of 2, after 9 transfers that are not shown:\n  \
             #9 client 9: Read -> Balances([(0, 3)])",
        ),
        (
            &[create(&[1, 1]), transfer(0, 1).refused(), read(&[1, 1])],
            "the check is incomplete: no transfer is confirmed; make one succeed after the faults, or find out why the system confirms none",
        ),
        (
            &[create(&[1, 1]).unknown(), transfer(0, 1), read(&[])],
            "the check is incomplete: no confirmed read began after a confirmed transfer; end the test with a read",
        ),
        (
            &[create(&[1])],
            "call #0 cannot be checked: its balances add up to 1, but the total of the bank is 2",
        ),
        (
            &[create(&[3, -1])],
            "call #0 cannot be checked: it creates account 1 below zero; see Bank::allow_negative_balances",
        ),
        (
            &[create(&[2]), create(&[1, 1])],
            "call #1 cannot be checked: an earlier call creates other accounts; create the same accounts each time",
        ),
        (&[transfer(0, 0)], "call #0 cannot be checked: the amount is 0; transfer at least 1"),
        (
            &[Call::done(BankOperation::Read, BankOutcome::Changed)],
            "call #0 cannot be checked: Changed is not an outcome of Read",
        ),
    ];
    for (script, expected) in cases {
        assert_eq!(message(&BANK, script), *expected);
    }
}

/// A creation that is not refused, and up to five other calls.
pub(crate) fn any_script() -> impl Strategy<Value = Vec<Call>> {
    let call = prop_oneof![
        1 => Just(create(&[1, 1])),
        2 => (0..2_u64).prop_map(|from| transfer(from, 1)),
        2 => Just(read(&[])),
        3 => (0..3_i64).prop_map(|balance| read(&[balance, 2 - balance])),
        1 => prop::collection::vec(-1..4_i64, 1..4).prop_map(|balances| read(&balances)),
    ];
    let first =
        any_call(Just(create(&[1, 1]))).prop_map(|call| if call.is_done() { call } else { call.unknown() });
    (first, prop::collection::vec(any_call(call), 1..6))
        .prop_map(|(first, rest)| [vec![first], rest].concat())
}

/// A bank whose reads may return any valid balances, once the accounts exist.
fn step(exists: bool, call: &Call) -> Option<bool> {
    match (&call.operation, &call.answer) {
        (BankOperation::Create(_), _) => Some(true),
        (_, Answer::Done(BankOutcome::Balances(balances))) => {
            let is_valid = (0..3).any(|balance| *balances == accounts(&[balance, 2 - balance]));
            (if exists { is_valid } else { balances.is_empty() }).then_some(exists)
        }
        _ => Some(exists),
    }
}

proptest! {
    #![proptest_config(config(2000))]

    #[test]
    fn passes_exactly_if_reads_are_empty_before_the_creation_and_valid_after_it(script in any_script()) {
        let is_valid = is_linearizable(&script, &[], |exists, call| Vec::from_iter(step(*exists, call)));
        prop_assert_eq!(is_violated(&BANK, &script), !is_valid);
    }
}
