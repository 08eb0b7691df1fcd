//! Checks a history in Jepsen's format, as JSON lines.

use std::error::Error;
use std::fs::File;
use std::io::BufReader;
use std::process::ExitCode;

use samestep_oracle::jepsen::{self, Format, Scalar};
use samestep_oracle::{Bank, Isolation, Leases, Log, Queue, Registers, Sessions, Set, Transactions};

const USAGE: &str = "usage: check MODEL FILE
MODEL is set, log, register, registers, queue, sessions, leases, bank=TOTAL, or the isolation of transactions on lists:
read-committed, snapshot, strong-snapshot, serializable or strict-serializable";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = match &arguments[..] {
        [model, path] => check_model(model, path),
        _ => Err(USAGE.into()),
    };
    result.inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn check_model(model: &str, path: &str) -> Result<(), Box<dyn Error>> {
    let lists = |isolation| check(&Transactions::<Scalar, Scalar>::new(isolation), path);
    match model {
        "set" => check(&Set::<Scalar>::new(), path),
        "log" => check(&Log::<Scalar>::new(), path),
        "register" => check(&Registers::<(), Scalar>::new(), path),
        "registers" => check(&Registers::<Scalar, Scalar>::new(), path),
        "queue" => check(&Queue::<Scalar>::new(), path),
        "sessions" => check(&Sessions::<Scalar, Scalar>::new(), path),
        "leases" => check(&Leases::<Scalar>::new(), path),
        "read-committed" => lists(Isolation::ReadCommitted),
        "snapshot" => lists(Isolation::Snapshot),
        "strong-snapshot" => lists(Isolation::StrongSnapshot),
        "serializable" => lists(Isolation::Serializable),
        "strict-serializable" => lists(Isolation::StrictSerializable),
        _ => {
            let total = model.strip_prefix("bank=").and_then(|total| total.parse().ok()).ok_or(USAGE)?;
            check(&Bank::<Scalar>::new(total), path)
        }
    }
}

fn check(checker: &impl Format, path: &str) -> Result<(), Box<dyn Error>> {
    let file = File::open(path).map_err(|error| format!("cannot open {path:?}: {error}"))?;
    let recording = jepsen::read(checker, BufReader::new(file))?;
    checker.check(&recording)?;
    println!("{} calls pass", recording.calls().len());
    Ok(())
}
