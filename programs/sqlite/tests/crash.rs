//! Registers in SQLite, with its rollback journal.

use std::fs::File;
use std::sync::{Arc, Mutex};

use programs_common::sync_directory;
use programs_support::{check_store, check_store_finds};
use rusqlite::{Connection, OptionalExtension};
use samestep_workloads::oracle::{Answer, RegisterOperation, RegisterOutcome, Registers};
use samestep_workloads::{Client, Fallible};

/// A commit deletes the rollback journal. Only `synchronous = EXTRA` syncs the directory after that.
#[derive(Clone)]
struct Sqlite<const IS_EXTRA: bool>(Arc<Mutex<Connection>>);

impl<const IS_EXTRA: bool> Client<Registers> for Sqlite<IS_EXTRA> {
    fn open(path: &str) -> Fallible<Self> {
        // SQLite deletes the journal of an empty database, although the rollback that emptied it may be unsynced.
        File::options().create(true).append(true).open(path)?.sync_all()?;
        let connection = Connection::open(path)?;
        connection.pragma_update(None, "synchronous", if IS_EXTRA { "EXTRA" } else { "FULL" })?;
        connection
            .execute_batch("CREATE TABLE IF NOT EXISTS register (key INTEGER PRIMARY KEY, value INTEGER)")?;
        // The previous process may have ended between a commit and its directory fsync.
        sync_directory(".")?;
        Ok(Self(Arc::new(Mutex::new(connection))))
    }

    fn call(
        &mut self,
        (key, operation): (u64, RegisterOperation<u64>),
    ) -> Fallible<Answer<RegisterOutcome<u64>>> {
        let connection = self.0.lock().map_err(|_| "another thread has panicked")?;
        let (key, signed) = (key.cast_signed(), |value: Option<u64>| value.map(u64::cast_signed));
        let changed = match operation {
            RegisterOperation::Read => {
                let value = connection
                    .query_row("SELECT value FROM register WHERE key = ?1", [key], |row| row.get(0));
                return Ok(Answer::Done(RegisterOutcome::Value(value.optional()?.map(i64::cast_unsigned))));
            }
            RegisterOperation::Write(new) => {
                connection.execute("REPLACE INTO register VALUES (?1, ?2)", (key, signed(new)))?
            }
            RegisterOperation::CompareAndSet { expected, new } => connection.execute(
                "UPDATE register SET value = ?3 WHERE key = ?1 AND value = ?2",
                (key, signed(expected), signed(new)),
            )?,
        };
        Ok(Answer::Done(if changed == 0 { RegisterOutcome::Mismatch } else { RegisterOutcome::Done }))
    }
}

#[test]
fn registers_are_linearizable_across_crashes() {
    check_store::<_, Sqlite<true>>(Registers::new());
}

/// With the default setting, a power cut can restore the deleted journal. SQLite then rolls back the last commit.
#[test]
fn a_missing_directory_fsync_rolls_back_a_commit() {
    check_store_finds::<_, Sqlite<false>>("linearizable", Registers::new());
}
