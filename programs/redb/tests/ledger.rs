//! A ledger in redb, on disks that lose whatever POSIX allows, and with crashes in its creation.

use std::fs::{self, File};
use std::sync::Arc;

use programs_common::sync_directory;
use programs_support::{check_store, check_store_finds};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use samestep_workloads::oracle::{Answer, Bank, BankOperation, BankOutcome};
use samestep_workloads::{Client, Fallible};

const BALANCES: TableDefinition<u64, i64> = TableDefinition::new("balances");

#[derive(Clone)]
struct Ledger<const SYNCS_DIRECTORY: bool>(Arc<Database>);

impl<const SYNCS_DIRECTORY: bool> Client<Bank> for Ledger<SYNCS_DIRECTORY> {
    fn open(path: &str) -> Fallible<Self> {
        // A crash in `Database::create` can leave a file that never opens.
        if !fs::exists(path)? {
            File::create("draft")?;
            Database::create("draft")?;
            fs::rename("draft", path)?;
        }
        // redb syncs its file, but not the directory entry of a new file.
        if SYNCS_DIRECTORY {
            sync_directory(".")?;
        }
        let ledger = Self(Arc::new(Database::open(path)?));
        ledger.create(&[])?;
        Ok(ledger)
    }

    fn call(&mut self, operation: BankOperation) -> Fallible<Answer<BankOutcome>> {
        match operation {
            BankOperation::Create(balances) => self.create(&balances),
            BankOperation::Transfer { from, to, amount } => self.transfer(from, to, amount),
            BankOperation::Read => {
                let table = self.0.begin_read()?.open_table(BALANCES)?;
                let rows =
                    table.iter()?.map(|row| row.map(|(account, balance)| (account.value(), balance.value())));
                Ok(Answer::Done(BankOutcome::Balances(rows.collect::<Result<_, _>>()?)))
            }
        }
    }
}

impl<const SYNCS_DIRECTORY: bool> Ledger<SYNCS_DIRECTORY> {
    fn create(&self, balances: &[(u64, i64)]) -> Fallible<Answer<BankOutcome>> {
        let transaction = self.0.begin_write()?;
        let mut table = transaction.open_table(BALANCES)?;
        for (account, balance) in balances {
            if table.get(account)?.is_none() {
                table.insert(account, balance)?;
            }
        }
        drop(table);
        transaction.commit()?;
        Ok(Answer::Done(BankOutcome::Changed))
    }

    fn transfer(&self, from: u64, to: u64, amount: i64) -> Fallible<Answer<BankOutcome>> {
        let transaction = self.0.begin_write()?;
        let mut table = transaction.open_table(BALANCES)?;
        for (account, change) in [(from, -amount), (to, amount)] {
            let balance = table.get(account)?.map_or(0, |balance| balance.value()) + change;
            if balance < 0 {
                return Ok(Answer::Refused);
            }
            table.insert(account, balance)?;
        }
        drop(table);
        transaction.commit()?;
        Ok(Answer::Done(BankOutcome::Changed))
    }
}

#[test]
fn transfers_are_atomic_across_crashes() {
    check_store::<_, Ledger<true>>(Bank::new(100));
}

#[test]
fn a_missing_directory_fsync_loses_the_database() {
    check_store_finds::<_, Ledger<false>>("accounts", Bank::new(100));
}
