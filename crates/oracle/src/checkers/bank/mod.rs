//! Accounts with a constant total.

mod check;

use std::fmt;
use std::marker::PhantomData;

use crate::checkers::Checker;
use crate::checkers::error::CheckError;
use crate::recording::Recording;

/// Checks that transfers between accounts keep the total constant.
///
/// | [`Anomaly`](crate::Anomaly), most severe first | Meaning |
/// |---|---|
/// | `Lost` | A read lacks an account of [`BankOperation::Create`]. |
/// | `WrongTotal` | The balances of a read do not add up to the total. |
/// | `Invented` | A read returns an account that [`BankOperation::Create`] does not list. |
/// | `Duplicated` | A read returns an account twice. |
/// | `NegativeBalance` | A read returns a negative balance. |
///
/// A read may be empty if it began before the creation was confirmed or read. Without a creation in the
/// recording, the accounts exist from the start. The result is [`CheckError::Incomplete`] if no confirmed
/// read begins after a confirmed transfer, or if more than 20 reads, with transfers between them, all return
/// the same balances.
///
/// Each read is checked in isolation. So a stale read passes, and so does the loss of a whole transfer. Use
/// [`Transactions`](crate::Transactions) to find those.
///
/// ```
/// use samestep_oracle::{Anomaly, Answer, Bank, BankOperation, BankOutcome, Checker, Recording};
///
/// let mut recording = Recording::new();
/// let transfer = recording.invoke(0, BankOperation::Transfer { from: "a", to: "b", amount: 10 });
/// let read = recording.invoke(1, BankOperation::Read);
/// recording.answer(read, Answer::Done(BankOutcome::Balances(vec![("a", 40), ("b", 50)])));
/// recording.answer(transfer, Answer::Done(BankOutcome::Changed));
///
/// assert_eq!(Bank::new(100).check(&recording).unwrap_err().anomalies(), [Anomaly::WrongTotal]);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Bank<A = u64> {
    total: i64,
    allows_negative_balances: bool,
    account: PhantomData<fn() -> A>,
}

/// An operation on a [`Bank`]. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum BankOperation<A = u64> {
    /// Creates the accounts with these balances in one transaction, unless they exist.
    Create(Vec<(A, i64)>),
    /// Moves an amount in one transaction. The call is refused if the balance of `from` is too low.
    Transfer {
        /// The account that pays.
        from: A,
        /// The account that receives.
        to: A,
        /// A positive amount.
        amount: i64,
    },
    /// Reads all balances in one transaction.
    Read,
}

/// The outcome of a [`BankOperation`]. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum BankOutcome<A = u64> {
    /// The outcome of a creation or a transfer.
    Changed,
    /// The outcome of a read: each account with its balance.
    Balances(Vec<(A, i64)>),
}

impl<A> Bank<A> {
    /// Creates the checker of a bank whose balances add up to `total`.
    pub const fn new(total: i64) -> Self {
        Self { total, allows_negative_balances: false, account: PhantomData }
    }

    /// Accepts balances below zero.
    pub const fn allow_negative_balances(mut self) -> Self {
        self.allows_negative_balances = true;
        self
    }

    /// The sum of all balances.
    pub const fn total(&self) -> i64 {
        self.total
    }
}

impl<A: Clone + Ord + fmt::Debug> Checker for Bank<A> {
    type Operation = BankOperation<A>;
    type Outcome = BankOutcome<A>;

    fn check(&self, recording: &Recording<Self::Operation, Self::Outcome>) -> Result<(), CheckError> {
        check::check(self, recording)
    }
}
