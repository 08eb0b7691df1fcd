//! PostgreSQL, from a disk on which `initdb` has run. The set is a table.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use samestep_guest::Program;
use samestep_sim::{DiskImage, SimContext, Test};

use super::connection::Connection;
use super::set::{SetClient, add_workload};
use super::{add_servers, executable, file};
use crate::Fallible;
use crate::run::Run;

const RELEASE: &str = "postgres-18";

/// A crash during a start can leave an empty lock file, with which PostgreSQL refuses to start.
const ENTRY_POINT: &str = r#"rm -f data/postmaster.pid; exec "$0" "$@""#;

/// The disk after `initdb`.
static IMAGE: LazyLock<DiskImage> = LazyLock::new(|| {
    DiskImage::prepare(|node| async move {
        let program = Program::executable(executable(RELEASE, "initdb")).env("TZ", "UTC");
        let program =
            program.args(["-D", "data", "-U", "postgres", "--no-locale", "--no-sync", "--wal-segsize=1"]);
        Ok(program.run(node.providers()).await?)
    })
});

pub(crate) fn define(test: &mut Test, run: Run) {
    let path = executable(RELEASE, "postgres");
    let program = move |_: &SimContext| {
        Program::executable("/bin/sh")
            .args(["-c", ENTRY_POINT])
            .arg(&path)
            .args(["-D", "data", "-h", "0.0.0.0", "--hba_file=/pg_hba.conf", "--unix_socket_directories="])
            .args(["--shared_buffers=2MB", "--max_connections=20"])
            .share(path.ancestors().nth(2).expect("the executable is in PREFIX/bin"))
            .copy(file("pg_hba.conf"), "pg_hba.conf")
    };
    add_servers(test, &run, Client::SERVERS, 1, program).disk(&IMAGE);
    add_workload::<Client>(test, run);
}

/// A client of protocol 3.0.
struct Client(Connection);

impl SetClient for Client {
    const SERVERS: &str = "postgres";

    async fn connect(node: &SimContext, server: &str) -> Fallible<Self> {
        let mut client = Self(Connection::open(node, server, 5432).await?);
        client.0.write(with_length("\0\x03\0\0user\0postgres\0\0")?).await?;
        client.read_rows().await?;
        Ok(client)
    }

    async fn create(&mut self) -> Fallible {
        self.query("CREATE TABLE IF NOT EXISTS numbers (value bigint PRIMARY KEY)").await.map(drop)
    }

    async fn add(&mut self, value: u64) -> Fallible {
        self.query(&format!("INSERT INTO numbers VALUES ({value})")).await.map(drop)
    }

    async fn read(&mut self) -> Fallible<BTreeSet<u64>> {
        self.query("SELECT value FROM numbers").await
    }
}

impl Client {
    async fn query(&mut self, query: &str) -> Fallible<BTreeSet<u64>> {
        self.0.write([b"Q".into(), with_length(&format!("{query}\0"))?].concat()).await?;
        self.read_rows().await
    }

    /// Reads rows of one column until ReadyForQuery, which confirms the commit.
    async fn read_rows(&mut self) -> Fallible<BTreeSet<u64>> {
        let mut rows = BTreeSet::new();
        loop {
            let head = self.0.read_exact(5).await?;
            let length = u32::from_be_bytes(head[1..].try_into()?) as usize;
            let body = self.0.read_exact(length - 4).await?;
            match head[0] {
                // The number of columns and the value's length come first.
                b'D' => rows.extend([str::from_utf8(&body[6..])?.parse::<u64>()?]),
                b'E' => return Err(String::from_utf8_lossy(&body).replace('\0', " ").into()),
                b'Z' => return Ok(rows),
                _ => {}
            }
        }
    }
}

fn with_length(body: &str) -> Fallible<Vec<u8>> {
    Ok([&u32::try_from(body.len() + 4)?.to_be_bytes(), body.as_bytes()].concat())
}
