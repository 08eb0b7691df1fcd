//! The elements of a set are the keys of an LMDB database. LMDB maps its lock file for writing.

use std::path::Path;

use heed::byteorder::BigEndian;
use heed::types::{U64, Unit};
use heed::{CommitOrAbort, Database, Env, EnvFlags, EnvOpenOptions};
use programs_common::create_atomically;
use programs_support::{check_store, check_store_finds};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible};

#[derive(Clone)]
struct Heed<const SYNCS: bool> {
    env: Env,
    table: Database<'static, U64<BigEndian>, Unit>,
}

impl<const SYNCS: bool> Client<Set> for Heed<SYNCS> {
    fn open(path: &str) -> Fallible<Self> {
        let flags = if SYNCS { EnvFlags::empty() } else { EnvFlags::NO_SYNC };
        // LMDB does not sync the first pages of a new file.
        create_atomically(path, |draft| open(draft, flags).map(drop))?;
        let env = open(path.as_ref(), flags)?;
        // The previous process may have ended between a commit and its fsync.
        env.force_sync()?;
        let created = env.create_databases_and_commit(env.write_txn()?, |tables, transaction| {
            tables.create_database(transaction, None).map(CommitOrAbort::<_, ()>::Commit)
        });
        let table = created?.unwrap_commit();
        Ok(Self { env, table })
    }

    /// A read-only transaction could see a commit whose meta page is not durable yet.
    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let mut transaction = self.env.write_txn()?;
        match operation {
            SetOperation::Add(element) => self.table.put(&mut transaction, &element, &())?,
            SetOperation::Remove(element) => drop(self.table.delete(&mut transaction, &element)?),
            SetOperation::Read => {
                let elements = self.table.iter(&transaction)?.map(|entry| Ok(entry?.0));
                return Ok(Answer::Done(SetOutcome::Elements(elements.collect::<Fallible<_>>()?)));
            }
        }
        transaction.commit()?;
        Ok(Answer::Done(SetOutcome::Changed))
    }
}

fn open(directory: &Path, flags: EnvFlags) -> Fallible<Env> {
    let mut options = EnvOpenOptions::new();
    // SAFETY: The callers pass no flag that disables locking.
    unsafe { options.flags(flags) };
    // SAFETY: Only LMDB changes the files.
    Ok(unsafe { options.open(directory) }?)
}

#[test]
fn keeps_each_element_across_crashes() {
    check_store::<_, Heed<true>>(Set::new());
}

#[test]
fn loses_a_commit_without_fsync() {
    check_store_finds::<_, Heed<false>>("are lost", Set::new());
}
