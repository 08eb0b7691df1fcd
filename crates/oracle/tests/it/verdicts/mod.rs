//! The checkers agree with the verdicts that the tests of Porcupine and elle-cli expect.

mod edn;
mod models;

use std::fs;
use std::path::Path;

use samestep_oracle::jepsen::{self, Format, Scalar};
use samestep_oracle::{Answer, Bank, BankOutcome, CheckError, Isolation, Registers, Set, Transactions};
use samestep_test_support::{histories, require};
use serde_json::{Value, json};

/// Compares the verdict of `is_valid` for each file of `model`, of which there are `files`.
fn judge(model: &str, files: usize, is_valid: impl Fn(&Path) -> bool) {
    let directory = tempfile::tempdir().unwrap();
    let verdicts = require!(histories::unpack(directory.path()));
    let rows = verdicts.lines().map(|line| line.split('\t').collect::<Vec<_>>());
    let rows: Vec<_> = rows.filter(|row| row[1] == model).collect();
    assert_eq!(rows.len(), files);
    for row in rows {
        println!("{}", row[0]);
        assert_eq!(is_valid(&directory.path().join(row[0])).to_string(), row[2], "{}", row[0]);
    }
}

fn events(path: &Path) -> Vec<Value> {
    let text = fs::read_to_string(path).unwrap();
    match path.extension().unwrap().to_str() {
        Some("json") => serde_json::from_str(&text).unwrap(),
        Some("log") => {
            text.lines().filter_map(|line| line.split_once(" - ")).map(|(_, line)| logged(line)).collect()
        }
        _ => edn::events(&text),
    }
}

/// Converts `3 :fail :cas [1 2]`. In these logs, a `cas` fails only if it finds another value.
fn logged(line: &str) -> Value {
    let fields = &edn::events(&format!("[{line}]"));
    let error = (fields[1] == "fail" && fields[2] == "cas").then_some("mismatch");
    json!({"process": fields[0], "type": fields[1], "f": fields[2], "value": fields[3], "error": error})
}

/// The file itself if it is JSON, and otherwise its events as JSON lines.
fn json(path: &Path) -> Vec<u8> {
    if path.extension().unwrap() == "json" {
        return fs::read(path).unwrap();
    }
    events(path).iter().map(Value::to_string).collect::<Vec<_>>().join("\n").into_bytes()
}

fn check(checker: &impl Format, path: &Path) -> Result<(), CheckError> {
    checker.check(&jepsen::read(checker, json(path).as_slice()).unwrap())
}

fn is_valid(result: Result<(), CheckError>) -> bool {
    match result {
        Ok(()) => true,
        Err(error @ CheckError::Violated(_)) => {
            println!("{error}");
            false
        }
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn cas_register() {
    judge("cas-register", 110, |path| is_valid(check(&Registers::<(), Scalar>::new(), path)));
}

#[test]
fn kv_append() {
    judge("kv-append", 6, |path| models::is_linearizable(models::Text, &events(path)));
}

#[test]
fn mutex() {
    judge("mutex", 2, |path| models::is_linearizable(models::Mutex, &events(path)));
}

#[test]
fn list_append() {
    judge("list-append", 3, |path| {
        // The levels that the tests of elle-cli ask for.
        let isolation = if path.ends_with("list-append-gh-30.edn") {
            Isolation::Serializable
        } else {
            Isolation::StrictSerializable
        };
        is_valid(check(&Transactions::<Scalar, Scalar>::new(isolation), path))
    });
}

/// The histories of `set-full` add pairs such as `[0 7]`, and read integers. So they lose every element.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
#[serde(untagged)]
enum Element {
    Integer(u64),
    Pair(u64, u64),
}

#[test]
fn set() {
    for (model, files) in [("set", 1), ("set-full", 2)] {
        judge(model, files, |path| is_valid(check(&Set::<Element>::new().allow_stale_reads(), path)));
    }
}

#[test]
fn bank() {
    judge("bank", 5, |path| {
        // The files do not state their total, so the first read does.
        let recording = jepsen::read(&Bank::<u64>::new(0), json(path).as_slice()).unwrap();
        let total = recording.calls().iter().find_map(|call| match call.answer() {
            Answer::Done(BankOutcome::Balances(balances)) => {
                Some(balances.iter().map(|(_, balance)| balance).sum())
            }
            _ => None,
        });
        match check(&Bank::<u64>::new(total.unwrap()), path) {
            // Jepsen passes a history of reads alone. `Bank` finds no violation either, but demands a transfer.
            Err(CheckError::Incomplete { .. }) => events(path).iter().all(|event| event["f"] == "read"),
            result => is_valid(result),
        }
    });
}
