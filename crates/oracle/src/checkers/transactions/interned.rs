//! A recording in which indexes replace keys and values, so that the checks are not generic.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;

use super::ListOperation;
use crate::checkers::error::CheckError;
use crate::history::CallId;
use crate::recording::{Answer, Brief, Event, RecordedCall, Recording};

/// The transactions of a recording. Each `usize` in them is an index into one of these tables.
#[derive(Default)]
pub(super) struct Interned<'a> {
    /// In the order of their invocations.
    pub(super) transactions: Vec<Transaction>,
    /// In the order of their transactions.
    pub(super) steps: Vec<Step>,
    pub(super) keys: Vec<&'a dyn Debug>,
    pub(super) elements: Vec<Element<'a>>,
    /// The elements of all lists that were read. A list may share a range with a longer one.
    lists: Vec<usize>,
}

pub(super) struct Transaction {
    pub(super) id: CallId,
    pub(super) client: u64,
    pub(super) answer: Answer<()>,
    pub(super) invoked: Event,
    /// The answer, if it is [`Answer::Done`].
    pub(super) confirmed: Option<Event>,
    pub(super) steps: Range<usize>,
}

pub(super) struct Step {
    pub(super) transaction: usize,
    pub(super) key: usize,
    pub(super) action: Action,
}

pub(super) enum Action {
    Append {
        element: usize,
    },
    /// A read of a confirmed transaction. `own` is the element that the transaction last appended to the key.
    Read {
        list: Range<usize>,
        own: Option<usize>,
    },
    UnansweredRead,
}

/// A value in the list of one key.
pub(super) struct Element<'a> {
    value: &'a dyn Debug,
    /// The step that appends it. An invented value has none.
    pub(super) append: Option<usize>,
    /// The element that the same transaction appends to the key before this one.
    pub(super) previous: Option<usize>,
    /// The element that the same transaction appends to the key after this one.
    pub(super) next: Option<usize>,
    /// The position of the last answer that has this element.
    pub(super) last_seen: Option<u64>,
}

/// The state of one key while a recording is interned.
struct Key<'a, V> {
    index: usize,
    elements: BTreeMap<&'a V, usize>,
    last_appended: Option<usize>,
    /// The last list that was stored in [`Interned::lists`], and its start there.
    stored: (&'a [V], usize),
}

impl<'a> Interned<'a> {
    pub(super) fn new<K: Ord + Debug, V: Ord + Debug>(
        recording: &'a Recording<Vec<ListOperation<K, V>>, Vec<Vec<V>>>,
    ) -> Result<Self, CheckError> {
        let mut interned = Self::default();
        let mut keys = BTreeMap::new();
        for call in recording.calls() {
            interned
                .add_call(call, &mut keys)
                .map_err(|reason| CheckError::Malformed { call: call.id, reason })?;
        }
        Ok(interned)
    }

    fn add_call<K: Ord + Debug, V: Ord + Debug>(
        &mut self,
        call: &'a RecordedCall<Vec<ListOperation<K, V>>, Vec<Vec<V>>>,
        keys: &mut BTreeMap<&'a K, Key<'a, V>>,
    ) -> Result<(), String> {
        let reads = call.operation.iter().filter(|step| matches!(step, ListOperation::Read(_))).count();
        let (answer, mut lists) = match &call.answer {
            Answer::Done(lists) if lists.len() != reads => {
                return Err(format!(
                    "its outcome must have one list per read ({reads}), but has {}",
                    lists.len()
                ));
            }
            Answer::Done(lists) => (Answer::Done(()), lists.iter()),
            Answer::Refused => (Answer::Refused, [].iter()),
            Answer::Unknown => (Answer::Unknown, [].iter()),
        };
        let transaction = self.transactions.len();
        self.transactions.push(Transaction {
            id: call.id,
            client: call.client,
            confirmed: call.answered.filter(|_| answer == Answer::Done(())),
            answer,
            invoked: call.invoked,
            steps: self.steps.len()..self.steps.len() + call.operation.len(),
        });
        for step in &call.operation {
            let (ListOperation::Append(name, _) | ListOperation::Read(name)) = step;
            let key = keys.entry(name).or_insert_with(|| {
                self.keys.push(name);
                Key {
                    index: self.keys.len() - 1,
                    elements: BTreeMap::new(),
                    last_appended: None,
                    stored: (&[], 0),
                }
            });
            let own = key.last_appended.filter(|&element| self.writer(element) == Some(transaction));
            let action = match step {
                ListOperation::Append(_, value) => self.add_append(key, value, own)?,
                ListOperation::Read(_) => match lists.next() {
                    Some(list) => Action::Read { list: self.add_list(key, list, call.done_at()), own },
                    None => Action::UnansweredRead,
                },
            };
            self.steps.push(Step { transaction, key: key.index, action });
        }
        Ok(())
    }

    fn add_append<V: Ord + Debug>(
        &mut self,
        key: &mut Key<'a, V>,
        value: &'a V,
        previous: Option<usize>,
    ) -> Result<Action, String> {
        let element = self.intern(key, value);
        if let Some(writer) = self.writer(element) {
            let (value, key, first) =
                (Brief(value), Brief(self.keys[key.index]), self.transactions[writer].id);
            return Err(format!("{first} has appended {value} to key {key} already; append unique values"));
        }
        self.elements[element].append = Some(self.steps.len());
        self.elements[element].previous = previous;
        if let Some(previous) = previous {
            self.elements[previous].next = Some(element);
        }
        key.last_appended = Some(element);
        Ok(Action::Append { element })
    }

    fn add_list<V: Ord + Debug>(
        &mut self,
        key: &mut Key<'a, V>,
        list: &'a [V],
        at: Option<u64>,
    ) -> Range<usize> {
        if !key.stored.0.starts_with(list) {
            key.stored = (list, self.lists.len());
            for value in list {
                let element = self.intern(key, value);
                self.lists.push(element);
            }
        }
        let range = key.stored.1..key.stored.1 + list.len();
        for &element in &self.lists[range.clone()] {
            let last_seen = &mut self.elements[element].last_seen;
            *last_seen = at.max(*last_seen);
        }
        range
    }

    fn intern<V: Ord + Debug>(&mut self, key: &mut Key<'a, V>, value: &'a V) -> usize {
        *key.elements.entry(value).or_insert_with(|| {
            self.elements.push(Element { value, append: None, previous: None, next: None, last_seen: None });
            self.elements.len() - 1
        })
    }

    /// The transaction that appends `element`.
    pub(super) fn writer(&self, element: usize) -> Option<usize> {
        self.elements[element].append.map(|step| self.steps[step].transaction)
    }

    /// The step that appends `element`, which must not be invented.
    pub(super) fn append(&self, element: usize) -> usize {
        self.elements[element].append.expect("reads of invented values are set aside")
    }

    pub(super) fn value(&self, element: usize) -> Brief<'a, dyn Debug + 'a> {
        Brief(self.elements[element].value)
    }

    pub(super) fn key(&self, step: usize) -> Brief<'a, dyn Debug + 'a> {
        Brief(self.keys[self.steps[step].key])
    }

    pub(super) fn id(&self, step: usize) -> CallId {
        self.transaction_of(step).id
    }

    pub(super) fn transaction_of(&self, step: usize) -> &Transaction {
        &self.transactions[self.steps[step].transaction]
    }

    /// The elements that the step `read` returned.
    pub(super) fn list(&self, read: usize) -> &[usize] {
        let Action::Read { list, .. } = &self.steps[read].action else { panic!("step {read} has no list") };
        &self.lists[list.clone()]
    }

    /// The element of the step `append`.
    pub(super) fn element(&self, append: usize) -> usize {
        let Action::Append { element } = self.steps[append].action else { panic!("step {append} is a read") };
        element
    }

    /// The steps that are reads of confirmed transactions.
    pub(super) fn reads(&self) -> impl Iterator<Item = usize> {
        (0..self.steps.len()).filter(|&step| matches!(self.steps[step].action, Action::Read { .. }))
    }

    /// Whether the transaction is confirmed, or its outcome is unknown and a read has one of its appends.
    pub(super) fn is_committed(&self, transaction: &Transaction) -> bool {
        let is_seen = |step: &Step| match step.action {
            Action::Append { element } => self.elements[element].last_seen.is_some(),
            Action::Read { .. } | Action::UnansweredRead => false,
        };
        match transaction.answer {
            Answer::Done(()) => true,
            Answer::Refused => false,
            Answer::Unknown => self.steps[transaction.steps.clone()].iter().any(is_seen),
        }
    }

    /// The steps that are appends of committed transactions.
    pub(super) fn committed_appends(&self) -> impl Iterator<Item = usize> {
        let committed = self.transactions.iter().filter(|transaction| self.is_committed(transaction));
        let steps = committed.flat_map(|transaction| transaction.steps.clone());
        steps.filter(|&step| matches!(self.steps[step].action, Action::Append { .. }))
    }
}

impl Transaction {
    /// Whether this transaction was confirmed before `other` began.
    pub(super) fn precedes(&self, other: &Self) -> bool {
        self.confirmed.is_some_and(|confirmed| confirmed.position < other.invoked.position)
    }
}
