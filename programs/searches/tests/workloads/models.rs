//! Each workload passes a correct system whose answers get lost, and finds the anomaly of a faulty one.

use samestep_provider_traits::RandomProvider;
use samestep_sim::SimContext;
use samestep_workloads::oracle::{
    Answer, Bank, BankOperation, BankOutcome, Isolation, ListOperation, Log, LogOperation, LogOutcome,
    RegisterOperation, RegisterOutcome, Registers, Set, SetOperation, SetOutcome, Transactions,
};
use samestep_workloads::{AsyncClient, Fallible, Model, Workload};

use crate::memory::{Lists, Memory, define};
use crate::{assert_finds, assert_passes};

/// The sequential behaviour of a model.
trait Apply: Model {
    fn apply(lists: &mut Lists, operation: &Self::Operation) -> Answer<Self::Outcome>;
}

/// If `IS_ATOMIC` is false, a call works on a copy, and later replaces the lists that it has changed.
struct Database<const IS_ATOMIC: bool>(Memory);

impl<M: Apply, const IS_ATOMIC: bool> AsyncClient<M> for Database<IS_ATOMIC> {
    async fn open(node: &SimContext, name: &str) -> Fallible<Self> {
        Memory::open(node, name).map(Self)
    }

    async fn call(&mut self, operation: M::Operation) -> Fallible<Answer<M::Outcome>> {
        self.0.travel().await;
        let before = self.0.lists.borrow().clone();
        let mut after = before.clone();
        let answer = M::apply(&mut after, &operation);
        if !IS_ATOMIC {
            self.0.travel().await;
        }
        self.0
            .lists
            .borrow_mut()
            .extend(after.into_iter().filter(|(key, list)| before.get(key) != Some(list)));
        match self.0.node.random().random_range(0..100) {
            0 => std::future::pending().await,
            1 => Err("the connection was reset".into()),
            2 => Ok(Answer::Unknown),
            _ => Ok(answer),
        }
    }
}

impl Apply for Set {
    fn apply(lists: &mut Lists, operation: &SetOperation) -> Answer<SetOutcome> {
        let elements = lists.entry(0).or_default();
        match operation {
            SetOperation::Add(element) => elements.push(*element),
            SetOperation::Remove(element) => elements.retain(|other| other != element),
            SetOperation::Read => return Answer::Done(SetOutcome::Elements(elements.clone())),
        }
        Answer::Done(SetOutcome::Changed)
    }
}

impl Apply for Log {
    fn apply(lists: &mut Lists, operation: &LogOperation) -> Answer<LogOutcome> {
        let records = lists.entry(0).or_default();
        Answer::Done(match *operation {
            LogOperation::Append(record) => {
                records.push(record);
                LogOutcome::Appended(Some(records.len() as u64))
            }
            LogOperation::Read { from } => LogOutcome::Records(
                (1..).zip(records.clone()).filter(|(offset, _)| *offset >= from).collect(),
            ),
        })
    }
}

impl Apply for Registers {
    fn apply(lists: &mut Lists, (key, operation): &Self::Operation) -> Answer<RegisterOutcome<u64>> {
        let value = lists.get(key).map(|list| list[0]);
        Answer::Done(match *operation {
            RegisterOperation::Read => RegisterOutcome::Value(value),
            RegisterOperation::CompareAndSet { expected, .. } if expected != value => {
                RegisterOutcome::Mismatch
            }
            RegisterOperation::Write(new) | RegisterOperation::CompareAndSet { new, .. } => {
                lists.insert(*key, vec![new.expect("the workload must not remove values")]);
                RegisterOutcome::Done
            }
        })
    }
}

impl Apply for Transactions {
    fn apply(lists: &mut Lists, steps: &Vec<ListOperation>) -> Answer<Vec<Vec<u64>>> {
        let mut reads = Vec::new();
        for step in steps {
            match step {
                ListOperation::Append(key, value) => lists.entry(*key).or_default().push(*value),
                ListOperation::Read(key) => reads.push(lists.get(key).cloned().unwrap_or_default()),
            }
        }
        Answer::Done(reads)
    }
}

impl Apply for Bank {
    fn apply(lists: &mut Lists, operation: &BankOperation) -> Answer<BankOutcome> {
        match *operation {
            BankOperation::Create(ref balances) => {
                for (account, balance) in balances {
                    lists.entry(*account).or_insert_with(|| vec![balance.cast_unsigned()]);
                }
            }
            BankOperation::Transfer { from, to, amount } => {
                let Some(rest) = lists[&from][0].checked_sub(amount.cast_unsigned()) else {
                    return Answer::Refused;
                };
                lists.insert(from, vec![rest]);
                lists.insert(to, vec![lists[&to][0] + amount.cast_unsigned()]);
            }
            BankOperation::Read => {
                let balances = lists.iter().map(|(account, list)| (*account, list[0].cast_signed()));
                return Answer::Done(BankOutcome::Balances(balances.collect()));
            }
        }
        Answer::Done(BankOutcome::Changed)
    }
}

/// Has an error for some operations, or refuses them.
struct Partial<const REFUSES: bool>(Database<true>);

impl<M: Apply, const REFUSES: bool> AsyncClient<M> for Partial<REFUSES> {
    async fn open(node: &SimContext, name: &str) -> Fallible<Self> {
        Memory::open(node, name).map(Database).map(Self)
    }

    async fn call(&mut self, operation: M::Operation) -> Fallible<Answer<M::Outcome>> {
        let text = format!("{operation:?}");
        let is_mixed = text.contains("Read(") && text.contains("Append(");
        match is_mixed || text.contains("Remove") || text.contains("CompareAndSet") {
            true if REFUSES => Ok(Answer::Refused),
            true => Err("syntax error".into()),
            false => AsyncClient::<M>::call(&mut self.0, operation).await,
        }
    }
}

#[test]
fn an_operation_that_always_fails_is_no_pass() {
    fn find<M: Apply + Copy + Sync, const REFUSES: bool>(checker: M, kind: &str) -> String {
        let failure = format!("no {kind} succeeds");
        assert_finds(8, &failure, |test| define::<M, Partial<REFUSES>>(test, Workload::new(checker)))
    }
    let lists = Transactions::new(Isolation::Serializable);
    assert!(find::<_, false>(Set::new(), "remove").ends_with("fails: syntax error"));
    find::<_, false>(Registers::new(), "compare-and-set");
    find::<_, false>(lists, "transaction of reads and appends");
    find::<_, true>(lists, "transaction of reads and appends");
}

#[test]
fn an_optional_operation_may_be_refused() {
    assert_passes(8, |test| define::<Set, Partial<true>>(test, Workload::new(Set::new())));
    assert_passes(8, |test| define::<Registers, Partial<true>>(test, Workload::new(Registers::new())));
}

#[track_caller]
fn assert_needs_atomic_calls<M: Apply>(checker: fn() -> M, anomaly: &str) {
    let report = assert_passes(8, |test| define::<M, Database<true>>(test, Workload::new(checker())));
    assert!(report.contains("confirmed writes"), "{report}");
    assert_finds(8, anomaly, |test| define::<M, Database<false>>(test, Workload::new(checker())));
}

#[test]
fn a_set_loses_concurrent_adds() {
    assert_needs_atomic_calls(Set::new, "confirmed adds are lost");
}

#[test]
fn a_log_loses_concurrent_appends() {
    assert_needs_atomic_calls(Log::new, "records are lost");
}

#[test]
fn two_compare_and_sets_succeed() {
    assert_needs_atomic_calls(Registers::new, "linearizable");
}

#[test]
fn transactions_overwrite_each_other() {
    assert_needs_atomic_calls(|| Transactions::new(Isolation::Serializable), "lost");
}

#[test]
fn concurrent_transfers_change_the_total() {
    assert_needs_atomic_calls(|| Bank::new(101), "total");
}
