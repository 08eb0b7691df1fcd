//! The checker of transactions.

mod brute_force;
mod cases;
mod explanations;
mod stores;

use samestep_oracle::ListOperation::{Append, Read};
use samestep_oracle::{
    Anomaly, Answer, CheckError, Checker, Isolation, ListOperation, Recording, Transactions,
};

const LEVELS: [Isolation; 5] = [
    Isolation::ReadCommitted,
    Isolation::Snapshot,
    Isolation::StrongSnapshot,
    Isolation::Serializable,
    Isolation::StrictSerializable,
];

#[derive(Clone, Debug)]
struct Transaction {
    steps: Vec<ListOperation<char, u32>>,
    answer: Answer<Vec<Vec<u32>>>,
    began: usize,
    /// At least `began`. Transactions that share an instant are concurrent.
    ended: usize,
}

/// Checks transactions that are sorted by `began`.
fn check(history: &[Transaction], isolation: Isolation) -> Result<(), CheckError> {
    check_with(history, Transactions::new(isolation))
}

fn check_with(history: &[Transaction], checker: Transactions<char, u32>) -> Result<(), CheckError> {
    let mut events = Vec::new();
    for (index, transaction) in history.iter().enumerate() {
        events.extend([(transaction.began, false, index), (transaction.ended, true, index)]);
    }
    events.sort_unstable();
    let mut recording = Recording::new();
    let mut calls = Vec::new();
    for (_, is_answer, index) in events {
        if is_answer {
            recording.answer(calls[index], history[index].answer.clone());
        } else {
            assert_eq!(index, calls.len());
            calls.push(recording.invoke(index as u64, history[index].steps.clone()));
        }
    }
    checker.check(&recording)
}

fn anomalies(history: &[Transaction], isolation: Isolation) -> Vec<Anomaly> {
    match check(history, isolation) {
        Ok(()) => Vec::new(),
        Err(error @ CheckError::Violated(_)) => error.anomalies(),
        Err(error) => panic!("{error}"),
    }
}

/// Parses a history such as `x+1 | x= y+2 ; x=1`.
///
/// `;` separates groups that run in sequence, and `|` the concurrent transactions of a group. `x+1` appends 1 to `x`,
/// and `x=12` reads `[1, 2]`. The words `refused` and `unknown` set the answer, and `slow` delays it to the end.
fn parse(text: &str) -> Vec<Transaction> {
    let mut history = Vec::new();
    for (time, group) in text.split(';').enumerate() {
        for words in group.split('|') {
            let mut transaction =
                Transaction { steps: Vec::new(), answer: Answer::Done(Vec::new()), began: time, ended: time };
            for word in words.split_whitespace() {
                let key = word.chars().next().unwrap();
                let values = word.chars().filter_map(|digit| digit.to_digit(10));
                match (word, &mut transaction.answer) {
                    ("refused", answer) => *answer = Answer::Refused,
                    ("unknown", answer) => *answer = Answer::Unknown,
                    ("slow", _) => transaction.ended = usize::MAX,
                    (_, Answer::Done(lists)) if word.contains('=') => {
                        transaction.steps.push(Read(key));
                        lists.push(values.collect());
                    }
                    _ => transaction.steps.extend(values.map(|value| Append(key, value))),
                }
            }
            history.push(transaction);
        }
    }
    history
}
