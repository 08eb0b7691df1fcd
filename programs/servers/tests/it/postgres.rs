//! PostgreSQL, from a disk on which `initdb` has run. Its isolation levels are the judge of the transaction checker.

use std::collections::BTreeSet;
use std::iter::Cycle;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use std::{array, thread};

use postgres::error::SqlState;
use samestep_guest::Program;
use samestep_sim::{DiskImage, SimContext};
use samestep_test_support::{Missing, require};
use samestep_workloads::oracle::{
    Anomaly, Answer, CheckError, Checker, Isolation, ListOperation, Transactions,
};
use samestep_workloads::{Client, Fallible, Workload};

use crate::scenario::{Runner, Scenario, after_script, assert_reproducible, workload};

/// The anomalies of all runs, by the standard of serializability.
type Anomalies = Arc<Mutex<BTreeSet<Anomaly>>>;

/// A server with `setting`, and the result of `workload`.
fn postgres(
    setting: &'static str,
    workload: impl Fn() -> Workload<Transactions> + Send + Sync + 'static,
    anomalies: Anomalies,
) -> Result<Scenario, Missing> {
    static IMAGE: OnceLock<DiskImage> = OnceLock::new();
    let path = programs_servers::find("postgres")?;
    let image = IMAGE.get_or_init(|| initdb(&path));
    let scenario = Scenario::new(move |test, runner| {
        let path = path.clone();
        let program = move |_: &SimContext| {
            // A crash during the start can leave an empty lock file, with which PostgreSQL refuses to start.
            after_script("rm -f data/postmaster.pid", &path)
                .args([
                    "-D",
                    "data",
                    "-h",
                    "0.0.0.0",
                    "--hba_file=/pg_hba.conf",
                    "--unix_socket_directories=",
                ])
                .args(["--shared_buffers=2MB", "--max_connections=40", "--deadlock_timeout=50ms"])
                .arg(format!("--{setting}"))
                .copy("files/pg_hba.conf", "pg_hba.conf")
        };
        runner.servers(test, "postgres", 1, program).disk(image);
        let workload = workload();
        let (recording, anomalies) = (workload.recording(), Arc::clone(&anomalies));
        workload.on_servers::<Postgres>(test, "postgres");
        test.at_end("the anomalies are collected", move |_| {
            let error = Transactions::new(Isolation::Serializable).check(&recording.borrow()).err();
            anomalies.lock().unwrap().extend(error.iter().flat_map(CheckError::anomalies));
            true
        });
    });
    Ok(scenario.expect_lines(1, "redo done"))
}

fn initdb(postgres: &Path) -> DiskImage {
    let path = postgres.with_file_name("initdb");
    DiskImage::prepare_cached(&path.display().to_string(), move |node| {
        let arguments =
            ["-D", "data", "-U", "postgres", "--auth=trust", "--no-locale", "--no-sync", "--wal-segsize=1"];
        Runner::default().run(Program::executable(&path).args(arguments).env("TZ", "UTC"), node)
    })
}

struct Postgres {
    client: postgres::Client,
    /// Pauses between statements let other transactions begin and commit within one.
    pauses: Cycle<array::IntoIter<u64, 7>>,
}

impl Client<Transactions> for Postgres {
    fn open(host: &str) -> Fallible<Self> {
        let mut client = postgres::Config::new().host(host).user("postgres").connect(postgres::NoTls)?;
        client.batch_execute("CREATE TABLE IF NOT EXISTS list (key bigint PRIMARY KEY, items bigint[])")?;
        Ok(Self { client, pauses: [0, 0, 100, 0, 0, 20, 2].into_iter().cycle() })
    }

    fn call(&mut self, steps: Vec<ListOperation>) -> Fallible<Answer<Vec<Vec<u64>>>> {
        let aborts = [SqlState::T_R_SERIALIZATION_FAILURE, SqlState::T_R_DEADLOCK_DETECTED];
        match self.transact(steps) {
            Ok(reads) => Ok(Answer::Done(reads)),
            Err(error) if error.code().is_some_and(|code| aborts.contains(code)) => Ok(Answer::Refused),
            Err(error) => Err(error.into()),
        }
    }
}

impl Postgres {
    fn transact(&mut self, steps: Vec<ListOperation>) -> Result<Vec<Vec<u64>>, postgres::Error> {
        let mut transaction = self.client.transaction()?;
        let mut reads = Vec::new();
        for step in steps {
            match step {
                ListOperation::Append(key, value) => transaction.batch_execute(&format!(
                    "INSERT INTO list VALUES ({key}, '{{{value}}}') \
                     ON CONFLICT (key) DO UPDATE SET items = list.items || excluded.items"
                ))?,
                ListOperation::Read(key) => {
                    let rows = transaction
                        .query_typed(&format!("SELECT unnest(items) FROM list WHERE key = {key}"), &[])?;
                    reads.push(rows.iter().map(|row| row.get::<_, i64>(0).cast_unsigned()).collect());
                }
            }
            thread::sleep(Duration::from_millis(self.pauses.next().unwrap_or(0)));
        }
        transaction.commit()?;
        Ok(reads)
    }
}

/// Checks that the server keeps `claim`, and returns the anomalies that serializability forbids.
fn anomalies(setting: &'static str, claim: Isolation) -> Result<BTreeSet<Anomaly>, Missing> {
    let anomalies = Anomalies::default();
    let workload = move || Workload::new(Transactions::new(claim)).clients(8);
    postgres(setting, workload, Arc::clone(&anomalies))?.assert_passes();
    let anomalies = anomalies.lock().unwrap().clone();
    println!("{setting}: {anomalies:?}");
    Ok(anomalies)
}

fn few_calls() -> Workload<Transactions> {
    workload(Transactions::new(Isolation::ReadCommitted))
}

/// PostgreSQL 12.3 fails this test.
#[test]
fn serializable_has_no_anomaly() {
    let found = require!(anomalies("default_transaction_isolation=serializable", Isolation::Serializable));
    assert_eq!(found, BTreeSet::new());
}

#[test]
fn repeatable_read_is_snapshot_isolation_with_write_skew() {
    let found = require!(anomalies("default_transaction_isolation=repeatable read", Isolation::Snapshot));
    assert_eq!(found, BTreeSet::from([Anomaly::G2]));
}

#[test]
fn read_committed_has_read_skew() {
    let found = require!(anomalies("default_transaction_isolation=read committed", Isolation::ReadCommitted));
    assert!(found.contains(&Anomaly::GSingle), "{found:?}");
}

#[test]
fn synchronous_commit_off_loses_confirmed_writes() {
    require!(postgres("synchronous_commit=off", few_calls, Arc::default())).assert_finds("lost");
}

#[test]
fn a_seed_is_reproducible() {
    assert_reproducible(|| postgres("synchronous_commit=on", few_calls, Arc::default()));
}
