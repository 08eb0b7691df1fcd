//! PostgreSQL, from a disk on which `initdb` has run.

use std::path::Path;
use std::sync::OnceLock;

use samestep_guest::Program;
use samestep_sim::{DiskImage, SimContext};
use samestep_test_support::{Missing, require};

use crate::client::exchange;
use crate::counter;
use crate::scenario::{Runner, Scenario, after_script, assert_reproducible};

fn postgres(synchronous_commit: &'static str) -> Result<Scenario, Missing> {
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
                .args(["--shared_buffers=2MB", "--max_connections=20"])
                .arg(format!("--synchronous_commit={synchronous_commit}"))
                .copy("files/pg_hba.conf", "pg_hba.conf")
        };
        runner.servers(test, "postgres", 1, program).disk(image);
        counter::add_clients(test, increment);
    });
    Ok(scenario.expect_lines(1, "redo done"))
}

fn initdb(postgres: &Path) -> DiskImage {
    let path = postgres.with_file_name("initdb");
    DiskImage::prepare(move |node| {
        let arguments =
            ["-D", "data", "-U", "postgres", "--auth=trust", "--no-locale", "--no-sync", "--wal-segsize=1"];
        Runner::default().run(Program::executable(&path).args(arguments).env("TZ", "UTC"), node)
    })
}

/// Sends the messages StartupMessage and Query of protocol 3.0 at once.
async fn increment(node: &SimContext) -> Option<u64> {
    let query = b"CREATE TABLE IF NOT EXISTS counter (id int PRIMARY KEY, count int); \
        INSERT INTO counter VALUES (0, 1) ON CONFLICT (id) DO UPDATE SET count = counter.count + 1 RETURNING count\0";
    let with_length = |body: &[u8]| [&u32::try_from(body.len() + 4).unwrap().to_be_bytes(), body].concat();
    let request = [with_length(b"\0\x03\0\0user\0postgres\0\0"), b"Q".into(), with_length(query)].concat();
    exchange(node, "postgres:5432", request, committed_value).await
}

/// The value of a row with one column. The row is sent before the commit, so only a later ReadyForQuery confirms it.
fn committed_value(mut response: &[u8]) -> Option<u64> {
    let mut value = None;
    loop {
        let (&[kind, ref length @ ..], rest) = response.split_first_chunk::<5>()?;
        let (body, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize - 4)?;
        match kind {
            // The number of columns and the value's length come first.
            b'D' => value = str::from_utf8(&body[6..]).ok()?.parse().ok(),
            b'E' => break None,
            b'Z' if value.is_some() => break value,
            _ => {}
        }
        response = rest;
    }
}

#[test]
fn synchronous_commit_on_keeps_confirmed_writes() {
    require!(postgres("on")).assert_passes();
}

#[test]
fn synchronous_commit_off_loses_confirmed_writes() {
    require!(postgres("off")).assert_finds(counter::LOSS);
}

#[test]
fn a_seed_is_reproducible() {
    assert_reproducible(|| postgres("on"));
}
