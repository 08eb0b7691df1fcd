//! LMDB is the judge of `structure::check`. The check accepts each file that LMDB has written, and LMDB can write to
//! each file that the check accepts.
#![expect(unsafe_code, reason = "LMDB maps the file")]

mod damage;
mod histories;

use std::path::Path;

use heed::{Env, EnvFlags, EnvOpenOptions, WithoutTls};

/// Opens the environment in `dir`, without syncs.
pub(crate) fn open(dir: &Path, flags: EnvFlags) -> heed::Result<Env<WithoutTls>> {
    let mut options = EnvOpenOptions::new().read_txn_without_tls();
    options.map_size(1 << 27).max_dbs(32);
    // SAFETY: no test depends on the durability of the file.
    unsafe { options.flags(flags | EnvFlags::NO_SYNC) };
    // SAFETY: the directory belongs to one test, which changes the file only while it is closed.
    unsafe { options.open(dir) }
}

/// Runs `body` in a write transaction that may create tables, and commits it.
pub(crate) fn write<'e, T, D: heed::OnCommit>(
    env: &'e Env<T>,
    body: impl FnOnce(&heed::DatabaseOpener<'e, T>, &mut heed::RwTxn<'e>) -> D,
) -> D::Committed {
    let written = env.create_databases_and_commit(env.write_txn().unwrap(), |tables, transaction| {
        heed::Result::Ok(heed::CommitOrAbort::<_, ()>::Commit(body(tables, transaction)))
    });
    written.unwrap().unwrap_commit()
}

/// A directory in memory if there is one, because the writer syncs each of its many transactions.
fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}
