//! Eight accounts that may be overdrawn.

use samestep_bench_harness::Rng;
use samestep_oracle::{Bank, BankOperation, BankOutcome};

use super::{Row, System, record, time_check};

const ACCOUNTS: usize = 8;

pub fn rows() -> Vec<Row> {
    let measure = |calls| {
        let recording = record(&mut Store { balances: [0; ACCOUNTS] }, 10, calls);
        time_check(&Bank::new(0).allow_negative_balances(), &recording, true)
    };
    vec![Row { name: "bank: valid".to_owned(), measure: Box::new(measure) }]
}

struct Store {
    balances: [i64; ACCOUNTS],
}

impl System for Store {
    type Operation = BankOperation;
    type Outcome = BankOutcome;

    fn operation(&mut self, _: usize, rng: &mut Rng) -> BankOperation {
        match rng.below(2) {
            0 => BankOperation::Read,
            _ => BankOperation::Transfer {
                from: rng.below(ACCOUNTS as u64),
                to: rng.below(ACCOUNTS as u64),
                amount: 1,
            },
        }
    }

    fn apply(&mut self, operation: &BankOperation, _: bool) -> BankOutcome {
        let BankOperation::Transfer { from, to, amount } = *operation else {
            return BankOutcome::Balances((0..).zip(self.balances).collect());
        };
        self.balances[from as usize] -= amount;
        self.balances[to as usize] += amount;
        BankOutcome::Changed
    }
}
