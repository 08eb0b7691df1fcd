//! Transfers between accounts, and reads of all balances.

use samestep_oracle::{Bank, BankOperation, BankOutcome};
use samestep_provider_traits::RandomProvider;
use samestep_sim::{SimRandomProvider, Test};

use super::{Generator, Kind, Model, Reads, Sealed, one_of};

impl Model for Bank {}

impl Sealed for Bank {
    const NAME: &str = "bank";

    fn is_write(operation: &BankOperation, _: &BankOutcome) -> bool {
        matches!(operation, BankOperation::Transfer { .. })
    }

    fn kind(operation: &BankOperation) -> Kind {
        Kind::required(match operation {
            BankOperation::Create(_) => "creation",
            BankOperation::Transfer { .. } => "transfer",
            BankOperation::Read => "read",
        })
    }

    fn keys(operation: &BankOperation) -> Vec<u64> {
        if let BankOperation::Transfer { from, to, .. } = *operation { vec![from, to] } else { Vec::new() }
    }

    fn generator(&self, test: &mut Test) -> Box<dyn Generator<Self>> {
        let total = self.total();
        assert!(total > 0, "the bank's total is {total}, but transfers need a total above 0");
        let reads = Reads::draw(test, [0.5, 0.2, 0.8]);
        Box::new(Accounts { reads, count: one_of(test, [4, 2, 8]), total })
    }
}

struct Accounts {
    reads: Reads,
    count: u8,
    total: i64,
}

impl Accounts {
    fn transfer(&self, random: &SimRandomProvider, amount: i64) -> BankOperation {
        let count = u64::from(self.count);
        let from = random.random_range(0..count);
        let to = (from + random.random_range(1..count)) % count;
        BankOperation::Transfer { from, to, amount }
    }

    /// The first balance of each account. Account 0 also has the remainder.
    fn share(&self) -> i64 {
        self.total / i64::from(self.count)
    }
}

impl Generator<Bank> for Accounts {
    fn first(&self) -> BankOperation {
        let mut balances: Vec<(u64, i64)> =
            (0..self.count.into()).map(|account| (account, self.share())).collect();
        balances[0].1 += self.total % i64::from(self.count);
        BankOperation::Create(balances)
    }

    fn next(&mut self, random: &SimRandomProvider) -> BankOperation {
        if self.reads.is_next(random) {
            return BankOperation::Read;
        }
        // Accounts often run low, where two concurrent transfers can overdraw one.
        self.transfer(random, 1 + random.random_range(0..(self.share() / 2).max(1)))
    }

    fn last_write(&mut self, random: &SimRandomProvider) -> BankOperation {
        self.transfer(random, 1)
    }

    fn final_reads(&self) -> Vec<BankOperation> {
        vec![BankOperation::Read]
    }
}
