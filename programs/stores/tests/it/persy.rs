//! The elements of a set are the records of a segment in persy.

use std::fs::File;

use persy::{Config, Persy};
use programs_common::create_atomically;
use programs_support::check_store_finds_on_ext4;
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible};

#[derive(Clone)]
struct Records(Persy);

impl Client<Set> for Records {
    fn open(path: &str) -> Fallible<Self> {
        create_atomically(path, |draft| {
            Persy::create(draft.join("db"))?;
            let mut transaction = Persy::open(draft.join("db"), Config::new())?.begin()?;
            transaction.create_segment(SEGMENT)?;
            Ok(transaction.prepare()?.commit()?)
        })?;
        let file = format!("{path}/db");
        // The previous process may have ended between a commit and its fsync.
        File::open(&file)?.sync_all()?;
        Ok(Self(Persy::open(file, Config::new())?))
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        match operation {
            SetOperation::Add(element) => {
                let mut transaction = self.0.begin()?;
                transaction.insert(SEGMENT, &element.to_be_bytes())?;
                transaction.prepare()?.commit()?;
                Ok(Answer::Done(SetOutcome::Changed))
            }
            SetOperation::Remove(_) => Ok(Answer::Refused),
            SetOperation::Read => {
                let elements =
                    self.0.scan(SEGMENT)?.map(|(_, record)| Ok(u64::from_be_bytes(record[..].try_into()?)));
                Ok(Answer::Done(SetOutcome::Elements(elements.collect::<Fallible<_>>()?)))
            }
        }
    }
}

/// A commit has no sync between its segment page and the journal entry that marks it as applied.
#[test]
fn a_power_cut_after_a_commit_loses_it() {
    check_store_finds_on_ext4::<_, Records>("are lost", Set::new());
}

const SEGMENT: &str = "elements";
