//! Long histories of stores that run concurrent transactions.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use samestep_oracle::Anomaly::{G2, GSingle};
use samestep_oracle::Isolation::{ReadCommitted, Serializable, Snapshot, StrictSerializable, StrongSnapshot};
use samestep_oracle::ListOperation::{Append, Read};
use samestep_oracle::{Answer, Isolation};
use samestep_test_support::size;

use super::{Transaction, anomalies, parse};

/// Number of commits during a transaction.
const OVERLAP: usize = 4;

/// Runs random transactions on a store with the given isolation. Transaction `n` commits at time `n`.
fn run(isolation: Isolation) -> Vec<Transaction> {
    let plans = vec(vec((0..4_u32, any::<bool>()), 1..5), size(2_000, 100_000));
    let plans = plans.new_tree(&mut TestRunner::deterministic()).unwrap().current();
    // The elements of each key, with the times of their commits.
    let mut store = BTreeMap::<char, Vec<(usize, u32)>>::new();
    let mut history = Vec::new();
    let mut values = 0..;
    for (now, plan) in plans.into_iter().enumerate() {
        let began = now.saturating_sub(OVERLAP);
        let mut steps = Vec::new();
        let mut lists = Vec::new();
        let mut conflicts = false;
        for (step, (key, appends)) in plan.into_iter().enumerate() {
            let key = char::from_u32(0x1_0000 + key + u32::try_from(now / 20).unwrap()).unwrap();
            let list = store.entry(key).or_default();
            if appends {
                conflicts |= list.iter().any(|(time, _)| (began..now).contains(time));
                let value = values.next().unwrap();
                list.push((now, value));
                steps.push(Append(key, value));
                continue;
            }
            let snapshot = match isolation {
                _ if list.last().is_some_and(|&(time, _)| time == now) => now,
                ReadCommitted => now.min(began + step),
                Snapshot => began,
                _ => now,
            };
            let visible = list.iter().filter(|&&(time, _)| time < snapshot || time == now);
            lists.push(visible.map(|&(_, value)| value).collect());
            steps.push(Read(key));
        }
        let mut answer = Answer::Done(lists);
        if conflicts && isolation == Snapshot {
            answer = Answer::Refused;
            for &(Append(key, _) | Read(key)) in &steps {
                store.get_mut(&key).unwrap().retain(|&(time, _)| time != now);
            }
        }
        let answer = if now % 20 == 7 { Answer::Unknown } else { answer };
        history.push(Transaction { steps, answer, began, ended: now });
    }
    history
}

#[test]
fn serial_store_is_strictly_serializable() {
    assert_eq!(anomalies(&run(StrictSerializable), StrictSerializable), []);
}

#[test]
fn snapshot_store_shows_only_write_skew() {
    let history = run(Snapshot);
    assert_eq!(anomalies(&history, StrongSnapshot), []);
    assert_eq!(anomalies(&history, Serializable), [G2]);
}

#[test]
fn read_committed_store_shows_read_skew() {
    let history = run(ReadCommitted);
    assert_eq!(anomalies(&history, ReadCommitted), []);
    assert!(anomalies(&history, Snapshot).contains(&GSingle));
}

#[test]
fn one_read_skew_is_found_among_many_write_skews() {
    let mut history = run(Snapshot);
    let end = history.len();
    let read_skew = parse("x+1 y+1 | x= y=1").into_iter();
    history.extend(read_skew.map(|transaction| Transaction { began: end, ended: end, ..transaction }));
    assert_eq!(anomalies(&history, Serializable), [GSingle, G2]);
}

#[test]
fn long_cycle_needs_no_deep_stack() {
    let key = |index: u32| char::from_u32(0x1_0000 + index % 20_000).unwrap();
    let transaction = |index| Transaction {
        steps: vec![Read(key(index)), Append(key(index + 1), 1)],
        answer: Answer::Done(vec![Vec::new()]),
        began: 0,
        ended: 0,
    };
    assert_eq!(anomalies(&(0..20_000).map(transaction).collect::<Vec<_>>(), Serializable), [G2]);
}
