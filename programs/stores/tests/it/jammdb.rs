//! The elements of a set are the keys of a bucket in jammdb.

use std::fs::File;

use jammdb::DB;
use programs_common::create_atomically;
use programs_support::check_store_finds_on_ext4;
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible};

#[derive(Clone)]
struct Jammdb(DB);

impl Client<Set> for Jammdb {
    fn open(path: &str) -> Fallible<Self> {
        create_atomically(path, |draft| Ok(DB::open(draft.join("db")).map(drop)?))?;
        let file = format!("{path}/db");
        // The previous process may have ended between a commit and its fsync.
        File::open(&file)?.sync_all()?;
        Ok(Self(DB::open(file)?))
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let transaction = self.0.tx(true)?;
        let bucket = transaction.get_or_create_bucket("elements")?;
        match operation {
            SetOperation::Add(element) => drop(bucket.put(element.to_be_bytes(), [0])?),
            SetOperation::Remove(element) if bucket.get(element.to_be_bytes()).is_none() => {}
            SetOperation::Remove(element) => drop(bucket.delete(element.to_be_bytes())?),
            SetOperation::Read => {
                let elements = bucket.kv_pairs().map(|pair| Ok(u64::from_be_bytes(pair.key().try_into()?)));
                return Ok(Answer::Done(SetOutcome::Elements(elements.collect::<Fallible<_>>()?)));
            }
        }
        transaction.commit()?;
        Ok(Answer::Done(SetOutcome::Changed))
    }
}

/// A commit has no sync between its data pages and its meta page.
#[test]
fn a_power_cut_during_a_commit_loses_earlier_commits() {
    check_store_finds_on_ext4::<_, Jammdb>("are lost", Set::new());
}
