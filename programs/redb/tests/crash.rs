//! redb keeps each confirmed change across crashes and power cuts.

use std::sync::Arc;

use redb::{Database, ReadableTable, TableDefinition};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible, Workload};

#[derive(Clone)]
struct Redb(Arc<Database>);

impl Client<Set> for Redb {
    fn open(path: &str) -> Fallible<Self> {
        Ok(Self(Arc::new(Database::create(path)?)))
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let transaction = self.0.begin_write()?;
        let mut table = transaction.open_table(TableDefinition::<u64, ()>::new("numbers"))?;
        let outcome = match operation {
            SetOperation::Add(number) => table.insert(number, ()).map(|_| SetOutcome::Changed)?,
            SetOperation::Remove(number) => table.remove(number).map(|_| SetOutcome::Changed)?,
            SetOperation::Read => {
                SetOutcome::Elements(table.iter()?.map(|row| Ok(row?.0.value())).collect::<Fallible<_>>()?)
            }
        };
        drop(table);
        transaction.commit()?;
        Ok(Answer::Done(outcome))
    }
}

#[test]
fn confirmed_changes_survive_crashes() {
    samestep_sim::Check::new().seeds(8).run(|test| {
        Workload::new(Set::new()).embedded::<Redb>(test, "redb");
        test.ext4_disks();
        test.chaos(samestep_sim::Chaos::datacenter().for_secs(10).without_first_start_crashes());
    });
}
