//! Checks the accounts and the balances of each read.

use std::collections::BTreeSet;
use std::fmt;

use super::{Bank, BankOperation, BankOutcome};
use crate::checkers::error::{Anomaly, CheckError, Violation};
use crate::checkers::evidence::{Finding, Span, require_change, verdict, violation, wrong_outcome};
use crate::recording::{Answer, Brief, RecordedCall, Recording};

/// Maximum number of transfers that an explanation lists.
const LISTED_TRANSFERS_MAX: usize = 8;
/// Maximum number of reads whose balances can be equal by chance, with confirmed transfers between each two.
const EQUAL_READS_MAX: usize = 20;

type Calls<A> = Recording<BankOperation<A>, BankOutcome<A>>;

/// A confirmed read.
struct Read<'a, A> {
    span: Span,
    balances: &'a [(A, i64)],
}

/// The accounts that the recording creates.
struct Creation<'a, A> {
    accounts: BTreeSet<&'a A>,
    /// The first call to end that shows the accounts to exist: a creation, or a read.
    created: Span,
}

pub(super) fn check<A: Ord + fmt::Debug>(bank: &Bank<A>, recording: &Calls<A>) -> Result<(), CheckError> {
    let mut creation = None;
    let mut transfers = Vec::new();
    let mut reads = Vec::new();
    for call in recording.calls() {
        match (&call.operation, &call.answer) {
            (BankOperation::Read, Answer::Done(BankOutcome::Balances(balances))) => {
                reads.push(Read { span: Span::of(call), balances });
            }
            (BankOperation::Read, Answer::Done(outcome))
            | (_, Answer::Done(outcome @ BankOutcome::Balances(_))) => {
                return Err(wrong_outcome(call, outcome));
            }
            (BankOperation::Create(balances), _) => creation = Some(create(bank, creation, call, balances)?),
            (BankOperation::Transfer { amount: amount @ ..=0, .. }, _) => {
                let reason = format!("the amount is {amount}; transfer at least 1");
                return Err(CheckError::Malformed { call: call.id, reason });
            }
            (BankOperation::Read, _) | (BankOperation::Transfer { .. }, Answer::Refused) => {}
            (BankOperation::Transfer { .. }, _) => transfers.push(Span::of(call)),
        }
    }
    if let Some(creation) = &mut creation {
        let observations = reads.iter().filter(|read| !read.balances.is_empty()).map(|read| read.span);
        creation.created = observations.fold(creation.created, Span::earlier);
        reads.retain(|read| !read.balances.is_empty() || creation.created.precedes(read.span));
    }

    let [lost, invented, duplicated] = check_accounts(recording, creation.as_ref(), &reads);
    let balances = Balances { recording, reads: &reads, transfers: &transfers };
    let wrong_total = balances.check(Anomaly::WrongTotal, "reads have a wrong total", |balances| {
        let sum = sum(balances);
        (sum != i128::from(bank.total)).then(|| format!("a total of {sum} instead of {}", bank.total))
    });
    let negative = balances.check(Anomaly::NegativeBalance, "reads have a negative balance", |balances| {
        let (account, balance) = overdrawn(bank, balances)?;
        Some(format!("a balance of {balance} in account {}", Brief(account)))
    });
    verdict([lost, wrong_total, invented, duplicated, negative])?;
    require_change(recording, "transfer", transfers.iter().copied())?;
    require_effect(&transfers, &reads)
}

/// Fails if no read follows a confirmed transfer, or if many do and all show the same balances.
fn require_effect<A: Ord>(transfers: &[Span], reads: &[Read<'_, A>]) -> Result<(), CheckError> {
    let mut ends: Vec<u64> = transfers.iter().map(|transfer| transfer.end).collect();
    ends.sort_unstable();
    let confirmed_before = |read: &Read<'_, A>| ends.partition_point(|end| *end < read.span.begin);
    let stages: BTreeSet<usize> = reads.iter().map(confirmed_before).filter(|count| *count > 0).collect();
    let contents = |index: usize| reads[index].balances.iter().collect::<BTreeSet<_>>();
    let reason = if stages.is_empty() {
        "no confirmed read began after a confirmed transfer; end the test with a read"
    } else if stages.len() > EQUAL_READS_MAX && (1..reads.len()).all(|at| contents(at) == contents(at - 1)) {
        "all reads have the same balances despite confirmed transfers; check that a transfer commits"
    } else {
        return Ok(());
    };
    Err(CheckError::Incomplete { reason: reason.to_owned() })
}

/// Combines a call that creates `balances` with the `earlier` ones.
fn create<'a, A: Ord + fmt::Debug>(
    bank: &Bank<A>,
    earlier: Option<Creation<'a, A>>,
    call: &RecordedCall<BankOperation<A>, BankOutcome<A>>,
    balances: &'a [(A, i64)],
) -> Result<Creation<'a, A>, CheckError> {
    let accounts: BTreeSet<&A> = balances.iter().map(|(account, _)| account).collect();
    let reason = if accounts.len() < balances.len() {
        "it creates an account twice; list each account once".to_owned()
    } else if sum(balances) != i128::from(bank.total) {
        format!("its balances add up to {}, but the total of the bank is {}", sum(balances), bank.total)
    } else if let Some((account, _)) = overdrawn(bank, balances) {
        format!("it creates account {} below zero; see Bank::allow_negative_balances", Brief(account))
    } else if earlier.as_ref().is_some_and(|earlier| earlier.accounts != accounts) {
        "an earlier call creates other accounts; create the same accounts each time".to_owned()
    } else {
        let span = Span::of(call);
        return Ok(Creation {
            accounts,
            created: earlier.map_or(span, |earlier| earlier.created.earlier(span)),
        });
    };
    Err(CheckError::Malformed { call: call.id, reason })
}

/// The length of a slice is below 2^63, so the sum cannot overflow.
fn sum<A>(balances: &[(A, i64)]) -> i128 {
    balances.iter().map(|(_, balance)| i128::from(*balance)).sum()
}

fn overdrawn<'a, A>(bank: &Bank<A>, balances: &'a [(A, i64)]) -> Option<&'a (A, i64)> {
    balances.iter().find(|(_, balance)| *balance < 0 && !bank.allows_negative_balances)
}

/// Returns the violations by lost, invented and duplicated accounts.
fn check_accounts<'a, A: Ord + fmt::Debug>(
    recording: &Calls<A>,
    creation: Option<&Creation<'a, A>>,
    reads: &[Read<'a, A>],
) -> [Option<Violation>; 3] {
    let mut lost = Finding::new(Anomaly::Lost, "accounts are lost");
    let mut invented = Finding::new(Anomaly::Invented, "accounts were read but not created");
    let mut duplicated = Finding::new(Anomaly::Duplicated, "accounts are duplicated");
    // A lost account leaves this set, so that many short reads do not each visit all accounts.
    let mut pending = creation.map_or_default(|creation| creation.accounts.clone());
    for read in reads {
        let id = read.span.id;
        let mut accounts = BTreeSet::new();
        for (account, _) in read.balances {
            if !accounts.insert(account) {
                duplicated.add(account, [id], format_args!("is more than once in read {id}"));
            }
        }
        let Some(creation) = creation else { continue };
        let calls = [creation.created.id, id];
        for account in accounts.difference(&creation.accounts) {
            invented.add(*account, calls, format_args!("is in read {id}, but no call created it"));
        }
        pending.retain(|account| {
            let is_present = accounts.contains(account);
            if !is_present {
                lost.add(*account, calls, format_args!("is missing in read {id}"));
            }
            is_present
        });
    }
    let total = creation.map(|creation| creation.accounts.len());
    [lost.explain(recording, total), invented.explain(recording, None), duplicated.explain(recording, None)]
}

/// The calls that explain a wrong balance.
struct Balances<'a, A> {
    recording: &'a Calls<A>,
    reads: &'a [Read<'a, A>],
    /// The transfers that were not refused.
    transfers: &'a [Span],
}

impl<A: fmt::Debug> Balances<'_, A> {
    /// Explains the first read for which `fault` returns a description.
    fn check(
        &self,
        anomaly: Anomaly,
        phrase: &'static str,
        fault: impl Fn(&[(A, i64)]) -> Option<String>,
    ) -> Option<Violation> {
        let mut faults = self.reads.iter().filter_map(|read| Some((read.span, fault(read.balances)?)));
        let (bad, description) = faults.next()?;
        let count = 1 + faults.count();
        let good = self.reads.iter().map(|read| read.span).rfind(|read| read.precedes(bad));
        let is_between =
            |transfer: &&Span| !bad.precedes(**transfer) && good.is_none_or(|good| !transfer.precedes(good));
        let between: Vec<Span> = self.transfers.iter().filter(is_between).copied().collect();

        let mut calls: Vec<_> = good.into_iter().chain([bad]).map(|span| span.id).collect();
        let omitted = if between.len() <= LISTED_TRANSFERS_MAX {
            calls.extend(between.iter().map(|span| span.id));
            String::new()
        } else {
            format!(", after {} transfers that are not shown", between.len())
        };
        let summary = format!("{count} of {}\nread {} has {description}{omitted}", self.reads.len(), bad.id);
        Some(violation(self.recording, anomaly, phrase, &summary, calls))
    }
}
