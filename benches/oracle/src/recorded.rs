//! Measures the general search on the test data of Porcupine, a linearizability checker in Go.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use samestep_bench_harness::{stats, table, usage};
use samestep_oracle::{History, Register, RegisterOperation, RegisterOutcome, Specification, Verdict};

use crate::Result;

pub fn run(directory: &Path, rounds: usize) -> Result<()> {
    table::header(["Histories", "Valid", "Invalid", "CPU ms"]);
    let logs = files(&directory.join("jepsen"))?;
    let logs = logs.iter().map(|path| parse_etcd(&fs::read_to_string(path)?)).collect::<Result<Vec<_>>>()?;
    print_row("etcd", rounds, || logs.iter().map(|log| is_valid(std::slice::from_ref(log))).collect())?;
    for path in files(&directory.join("kv"))? {
        let keys = parse_kv(&fs::read_to_string(&path)?)?;
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        print_row(&name, rounds, || Ok(vec![is_valid(&keys)?]))?;
    }
    Ok(())
}

fn print_row(name: &str, rounds: usize, check: impl Fn() -> Result<Vec<bool>>) -> Result<()> {
    let mut verdicts = Vec::new();
    let mut millis = Vec::new();
    for _ in 0..rounds {
        let start = usage::process_cpu_time();
        verdicts = check()?;
        millis.push((usage::process_cpu_time() - start).as_secs_f64() * 1e3);
    }
    let valid = verdicts.iter().filter(|&&is_valid| is_valid).count();
    let millis = table::fixed(stats::median(millis), 1);
    table::row([name.to_owned(), valid.to_string(), (verdicts.len() - valid).to_string(), millis]);
    Ok(())
}

/// Checks the keys in turns with growing limits, and stops at the first violation. Porcupine checks them in parallel,
/// and stops there too.
fn is_valid<S: Specification>(keys: &[History<S>]) -> Result<bool> {
    let mut undecided: Vec<_> = keys.iter().collect();
    for steps_max in [10_000, 1_000_000, 10_000_000] {
        for key in std::mem::take(&mut undecided) {
            match key.check_within(steps_max) {
                Verdict::Linearizable => {}
                Verdict::Violation(_) => return Ok(false),
                Verdict::Undecided { .. } => undecided.push(key),
            }
        }
    }
    if undecided.is_empty() { Ok(true) } else { Err("a history is undecided".into()) }
}

fn files(directory: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// Parses lines like `INFO jepsen.util - 3 :invoke :cas [1 4]`.
fn parse_etcd(text: &str) -> Result<History<Register<u8>>> {
    let history = History::new(Register::new());
    let mut open = BTreeMap::new();
    for line in text.lines() {
        let words: Vec<_> = line.split([' ', '\t', '[', ']']).filter(|word| !word.is_empty()).collect();
        let [_, _, _, client, kind, function, values @ ..] = &words[..] else {
            return Err(format!("malformed line: {line}").into());
        };
        let value = |index: usize| values.get(index).and_then(|value| value.parse().ok());
        if *kind == ":invoke" {
            let operation = match *function {
                ":read" => RegisterOperation::Read,
                ":write" => RegisterOperation::Write(value(0)),
                _ => RegisterOperation::CompareAndSet { expected: value(0), new: value(1) },
            };
            open.insert(*client, history.invoke(*client, operation));
            continue;
        }
        let call = open.remove(client).ok_or_else(|| format!("no open call: {line}"))?;
        match (*kind, *function) {
            (":ok", ":read") => call.returned(RegisterOutcome::Value(value(0))),
            (":ok", _) => call.returned(RegisterOutcome::Done),
            (":fail", ":cas") => call.returned(RegisterOutcome::Mismatch),
            _ => drop(call),
        }
    }
    Ok(history)
}

/// A string that is empty at first.
struct Text;

#[derive(Clone, Debug)]
enum TextOperation {
    Get,
    Put(String),
    Append(String),
}

impl Specification for Text {
    type State = String;
    type Operation = TextOperation;
    type Outcome = String;

    fn initial(&self) -> String {
        String::new()
    }

    fn step(&self, state: &String, operation: &TextOperation, outcome: Option<&String>) -> Option<String> {
        match operation {
            TextOperation::Get => outcome.is_none_or(|text| text == state).then(|| state.clone()),
            TextOperation::Put(text) => Some(text.clone()),
            TextOperation::Append(text) => Some([state.as_str(), text].concat()),
        }
    }

    fn is_read(&self, operation: &TextOperation, _: Option<&String>) -> bool {
        matches!(operation, TextOperation::Get)
    }
}

/// Parses lines like `{:process 6, :type :invoke, :f :append, :key "0", :value "x 6 0 y"}` into a history per key.
fn parse_kv(text: &str) -> Result<Vec<History<Text>>> {
    let mut keys = BTreeMap::new();
    let mut open = BTreeMap::new();
    for line in text.lines() {
        let fields = line.trim_matches(['{', '}']).split(", ");
        let fields: Vec<_> =
            fields.filter_map(|field| Some(field.split_once(' ')?.1.trim_matches('"'))).collect();
        let [client, kind, function, key, value] = fields[..] else {
            return Err(format!("malformed line: {line}").into());
        };
        if kind == ":invoke" {
            let operation = match function {
                ":get" => TextOperation::Get,
                ":put" => TextOperation::Put(value.to_owned()),
                _ => TextOperation::Append(value.to_owned()),
            };
            open.insert(
                client,
                keys.entry(key).or_insert_with(|| History::new(Text)).invoke(client, operation),
            );
        } else {
            open.remove(client).ok_or_else(|| format!("no open call: {line}"))?.returned(value.to_owned());
        }
    }
    Ok(keys.into_values().collect())
}
