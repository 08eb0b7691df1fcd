//! The verdicts on small random histories, against a search through all executions of a store.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner};
use samestep_oracle::Isolation::{ReadCommitted, Snapshot, StrictSerializable, StrongSnapshot};
use samestep_oracle::ListOperation::{Append, Read};
use samestep_oracle::{Anomaly, Answer, CheckError, Isolation, Transactions};
use samestep_test_support::size;

use super::{LEVELS, Transaction, check, check_with};

const KEYS: [char; 3] = ['x', 'y', 'z'];

type Lists = BTreeMap<char, Vec<u32>>;

impl Transaction {
    fn appends(&self) -> impl Iterator<Item = (char, u32)> {
        self.steps
            .iter()
            .filter_map(|step| if let Append(key, value) = *step { Some((key, value)) } else { None })
    }

    fn reads(&self) -> impl Iterator<Item = (char, &Vec<u32>)> {
        let keys = self.steps.iter().filter_map(|step| if let Read(key) = *step { Some(key) } else { None });
        keys.zip(if let Answer::Done(lists) = &self.answer { &lists[..] } else { &[] })
    }

    fn is_confirmed(&self) -> bool {
        matches!(self.answer, Answer::Done(_))
    }

    fn precedes(&self, other: &Self) -> bool {
        self.is_confirmed() && self.ended < other.began
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Waiting,
    Running,
    Committed,
}

/// The state of a store. A transaction reads when it starts, and its appends appear when it commits.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Store {
    phases: Vec<Phase>,
    /// The committed versions of each key, the newest last.
    versions: BTreeMap<char, Vec<Vec<u32>>>,
}

impl Store {
    fn can_start(&self, history: &[Transaction], transaction: &Transaction, isolation: Isolation) -> bool {
        let is_snapshot = matches!(isolation, Snapshot | StrongSnapshot);
        let is_real_time = matches!(isolation, StrongSnapshot | StrictSerializable);
        let conflicts = |other: &Transaction| {
            other.appends().any(|(key, _)| transaction.appends().any(|(own, _)| own == key))
        };
        let waits = history.iter().zip(&self.phases).any(|(other, &phase)| {
            (phase == Phase::Running && (!is_snapshot || conflicts(other)))
                || (phase != Phase::Committed && is_real_time && other.precedes(transaction))
        });
        !waits && transaction.answer != Answer::Refused && self.gives_reads(transaction, isolation)
    }

    fn gives_reads(&self, transaction: &Transaction, isolation: Isolation) -> bool {
        let mut own = Lists::new();
        let mut reads = transaction.reads();
        transaction.steps.iter().all(|step| match *step {
            Append(key, value) => {
                own.entry(key).or_insert_with(|| self.newest(key).clone()).push(value);
                true
            }
            Read(key) => reads.next().is_none_or(|(_, list)| match own.get(&key) {
                Some(own) => list == own,
                None if isolation == ReadCommitted => self.versions[&key].contains(list),
                None => list == self.newest(key),
            }),
        })
    }

    /// Lists only grow, so a list that differs from a read at some index never gives that read.
    fn agrees_with_reads(&self, history: &[Transaction]) -> bool {
        let mut reads = history.iter().flat_map(Transaction::reads);
        reads.all(|(key, list)| list.iter().zip(self.newest(key)).all(|(read, stored)| read == stored))
    }

    fn newest(&self, key: char) -> &Vec<u32> {
        self.versions[&key].last().unwrap()
    }

    fn commit(&mut self, transaction: &Transaction) {
        for key in KEYS {
            let mut list = self.newest(key).clone();
            list.extend(transaction.appends().filter(|&(own, _)| own == key).map(|(_, value)| value));
            if list != *self.newest(key) {
                self.versions.get_mut(&key).unwrap().push(list);
            }
        }
    }
}

/// Whether some execution commits all confirmed transactions, and any of those with an unknown outcome.
fn has_execution(history: &[Transaction], isolation: Isolation) -> bool {
    let versions = KEYS.map(|key| (key, vec![Vec::new()])).into();
    let mut stack = vec![Store { phases: vec![Phase::Waiting; history.len()], versions }];
    let mut visited = BTreeSet::new();
    while let Some(store) = stack.pop() {
        if history
            .iter()
            .zip(&store.phases)
            .all(|(call, &phase)| !call.is_confirmed() || phase == Phase::Committed)
        {
            return true;
        }
        for (index, transaction) in history.iter().enumerate() {
            let phase = match store.phases[index] {
                Phase::Waiting if store.can_start(history, transaction, isolation) => Phase::Running,
                Phase::Running => Phase::Committed,
                _ => continue,
            };
            let mut next = store.clone();
            next.phases[index] = phase;
            if phase == Phase::Committed {
                next.commit(transaction);
            }
            if next.agrees_with_reads(history) && visited.insert(next.clone()) {
                stack.push(next);
            }
        }
    }
    false
}

fn is_read(history: &[Transaction], (key, value): (char, u32)) -> bool {
    history.iter().flat_map(Transaction::reads).any(|(read, list)| read == key && list.contains(&value))
}

/// Whether the last read of a key began after an append was confirmed, and after each read that has it had ended.
fn has_lost_append(history: &[Transaction]) -> bool {
    let last_reader = |key| history.iter().rfind(|reader| reader.reads().any(|read| read.0 == key));
    history.iter().any(|writer| {
        writer.appends().any(|append| {
            let mut witnesses = history.iter().filter(|reader| is_read(std::slice::from_ref(reader), append));
            last_reader(append.0)
                .is_some_and(|last| writer.precedes(last) && witnesses.all(|reader| reader.precedes(last)))
        })
    })
}

/// Whether two committed transactions append to one key in an order that no read shows.
fn has_unknown_order(history: &[Transaction]) -> bool {
    let is_committed =
        |call: &&Transaction| call.is_confirmed() || call.appends().any(|append| is_read(history, append));
    KEYS.into_iter().any(|key| {
        let is_unread =
            |call: &&Transaction| call.appends().any(|append| append.0 == key && !is_read(history, append));
        history.iter().filter(is_committed).filter(is_unread).count() > 1
    })
}

/// A transaction on a faulty store. Plans commit in their order.
#[derive(Clone, Debug)]
struct Plan {
    /// The key, whether the step appends, and a number of commits that a read misses beyond `lag`.
    steps: Vec<(usize, bool, isize)>,
    /// Number of earlier commits that the reads miss. If it is negative, they see later ones.
    lag: isize,
    answer: Answer<()>,
    takes_effect: bool,
    /// The delay of the invocation, and the duration.
    times: (usize, usize),
}

fn plan() -> impl Strategy<Value = Plan> {
    let step = (0..KEYS.len(), any::<bool>(), prop_oneof![5 => Just(0), 1 => -2..3_isize]);
    let fate = prop_oneof![
        40 => Just((Answer::Done(()), true)),
        5 => Just((Answer::Unknown, true)),
        3 => Just((Answer::Unknown, false)),
        3 => Just((Answer::Refused, false)),
        1 => Just((Answer::Refused, true)),
        1 => Just((Answer::Done(()), false)),
    ];
    (vec(step, 1..5), 0..3_isize, fate, (0..4_usize, 0..6_usize)).prop_map(
        |(steps, lag, (answer, takes_effect), times)| Plan { steps, lag, answer, takes_effect, times },
    )
}

fn execute(plans: &[Plan], has_final_read: bool) -> Vec<Transaction> {
    let value = |index: usize, step: usize| u32::try_from(10 * index + step).unwrap();
    let appended = |index: usize, steps: usize, key: usize| {
        let steps = plans[index].steps.iter().take(steps).enumerate();
        steps.filter(move |(_, step)| step.0 == key && step.1).map(move |(step, _)| value(index, step))
    };
    let list = |commits: usize, key: usize| -> Vec<u32> {
        let committed = (0..commits.min(plans.len())).filter(|&index| plans[index].takes_effect);
        committed.flat_map(|index| appended(index, usize::MAX, key)).collect()
    };
    let mut history = Vec::new();
    for (index, plan) in plans.iter().enumerate() {
        let mut steps = Vec::new();
        let mut lists = Vec::new();
        for (step, &(key, appends, lag)) in plan.steps.iter().enumerate() {
            steps.push(if appends { Append(KEYS[key], value(index, step)) } else { Read(KEYS[key]) });
            if !appends {
                let own: Vec<_> = appended(index, step, key).collect();
                let lag = if own.is_empty() { plan.lag + lag } else { lag };
                lists.push([list(index.saturating_add_signed(-lag), key), own].concat());
            }
        }
        let answer = match plan.answer {
            Answer::Done(()) => Answer::Done(lists),
            Answer::Refused => Answer::Refused,
            Answer::Unknown => Answer::Unknown,
        };
        let began = index + plan.times.0;
        history.push(Transaction { steps, answer, began, ended: began + plan.times.1 });
    }
    if has_final_read {
        let answer = Answer::Done((0..KEYS.len()).map(|key| list(plans.len(), key)).collect());
        history.push(Transaction { steps: KEYS.map(Read).into(), answer, began: 99, ended: 99 });
    }
    history.sort_by_key(|transaction| transaction.began);
    history
}

/// Swaps, removes, repeats or invents an element in the last list of at least two elements.
fn corrupt(history: &mut [Transaction], fault: u8, index: usize) {
    let lists = history.iter_mut().flat_map(|transaction| match &mut transaction.answer {
        Answer::Done(lists) => &mut lists[..],
        _ => &mut [],
    });
    let Some(list) = lists.rev().find(|list| list.len() >= 2) else { return };
    let index = index % (list.len() - 1);
    match fault {
        0..4 => list.swap(index, index + 1),
        4 => drop(list.remove(index)),
        5 => list.push(list[index]),
        6 => list.push(999),
        _ => {}
    }
}

#[test]
fn verdicts_match_brute_force() {
    let cases = size(2_000, 30_000);
    let config = ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let histories =
        (vec(plan(), 3..7), any::<bool>(), 0..40_u8, 0..8_usize).prop_map(|(plans, ends, fault, index)| {
            let mut history = execute(&plans, ends);
            corrupt(&mut history, fault, index);
            history
        });
    let passes = RefCell::new([0; LEVELS.len()]);
    let seen = RefCell::new(BTreeSet::new());
    let result = TestRunner::new(config).run(&histories, |history| {
        let found = LEVELS
            .map(|level| check(&history, level).err().as_ref().map_or(Vec::new(), CheckError::anomalies));
        for (index, level) in LEVELS.into_iter().enumerate() {
            let is_isolated = has_execution(&history, level);
            let is_exact = !matches!(level, Snapshot | StrongSnapshot) || !has_unknown_order(&history);
            if is_isolated || is_exact {
                prop_assert_eq!(found[index].is_empty(), is_isolated, "{}: {:?}", level, found[index]);
            }
            passes.borrow_mut()[index] += u32::from(is_isolated);
        }
        if found[0].is_empty() {
            let error = check_with(&history, Transactions::new(ReadCommitted).require_durability()).err();
            let is_lost = error.is_some_and(|error| error.anomalies() == [Anomaly::Lost]);
            prop_assert_eq!(is_lost, has_lost_append(&history));
        }
        // The names at one level predict the verdict at another.
        let [_, snapshot, _, serializable, _] = &found;
        prop_assert_eq!(snapshot.is_empty(), serializable.iter().all(|&anomaly| anomaly == Anomaly::G2));
        seen.borrow_mut().extend(found.concat());
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error}"));
    assert!(passes.borrow().iter().all(|passes| (cases / 5..cases * 9 / 10).contains(passes)), "{passes:?}");
    assert!(seen.borrow().len() >= 16, "too few kinds of anomalies: {seen:?}");
}
