//! PostgreSQL, from a disk on which `initdb` has run. The set is a table.

use std::sync::LazyLock;

use samestep_guest::Program;
use samestep_sim::{DiskImage, SimContext, Test};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{AsyncClient, Fallible, Workload};

use super::connection::Connection;
use super::{add_servers, executable, file};
use crate::run::{CHAOS_TIME, Settings};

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

pub(crate) fn define(test: &mut Test, settings: Settings) {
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
    add_servers(test, "postgres", 1, program).disk(&IMAGE);
    Workload::new(Set::new()).on_servers_async::<Client>(test, "postgres");
    settings.add_faults(test, CHAOS_TIME);
}

/// A client of protocol 3.0.
struct Client(Connection);

impl AsyncClient<Set> for Client {
    async fn open(node: &SimContext, server: &str) -> Fallible<Self> {
        let mut client = Self(Connection::open(node, server, 5432).await?);
        client.0.write(with_length("\0\x03\0\0user\0postgres\0\0")?).await?;
        client.read_rows().await?;
        client.query("CREATE TABLE IF NOT EXISTS numbers (value bigint PRIMARY KEY)").await?;
        Ok(client)
    }

    async fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let query = match operation {
            SetOperation::Add(element) => format!("INSERT INTO numbers VALUES ({element})"),
            SetOperation::Remove(element) => format!("DELETE FROM numbers WHERE value = {element}"),
            SetOperation::Read => {
                return Ok(Answer::Done(SetOutcome::Elements(
                    self.query("SELECT value FROM numbers").await?,
                )));
            }
        };
        self.query(&query).await.map(|_| Answer::Done(SetOutcome::Changed))
    }
}

impl Client {
    async fn query(&mut self, query: &str) -> Fallible<Vec<u64>> {
        self.0.write([b"Q".into(), with_length(&format!("{query}\0"))?].concat()).await?;
        self.read_rows().await
    }

    /// Reads rows of one column until ReadyForQuery, which confirms the commit.
    async fn read_rows(&mut self) -> Fallible<Vec<u64>> {
        let mut rows = Vec::new();
        loop {
            let head = self.0.read_exact(5).await?;
            let length = u32::from_be_bytes(head[1..].try_into()?) as usize;
            let body = self.0.read_exact(length - 4).await?;
            match head[0] {
                // The number of columns and the value's length come first.
                b'D' => rows.push(str::from_utf8(&body[6..])?.parse()?),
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
