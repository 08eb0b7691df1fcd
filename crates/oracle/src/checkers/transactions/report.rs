//! The text of violations.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::Isolation;
use super::graph::{Edge, Kind};
use super::interned::{Action, Interned};
use crate::checkers::error::{Anomaly, CheckError, Violation};
use crate::checkers::evidence::verdict;
use crate::history::Times;
use crate::recording::Answer;

/// A longer transaction shows only the steps that take part in the anomaly.
const STEPS_SHOWN_MAX: usize = 8;
/// A longer list shows only its first two and its last four elements.
const ELEMENTS_SHOWN_MAX: usize = 8;

/// The first example of each anomaly.
pub(super) struct Report<'a> {
    history: &'a Interned<'a>,
    isolation: Isolation,
    violations: BTreeMap<Anomaly, Violation>,
}

impl<'a> Report<'a> {
    pub(super) fn new(history: &'a Interned<'a>, isolation: Isolation) -> Self {
        Self { history, isolation, violations: BTreeMap::new() }
    }

    /// Adds the anomaly that `steps` show, unless it has an example already.
    pub(super) fn add(&mut self, anomaly: Anomaly, steps: &[usize], reason: fmt::Arguments<'_>) {
        if !self.violations.contains_key(&anomaly) {
            let transactions = steps.iter().map(|&step| self.history.steps[step].transaction).collect();
            self.insert(anomaly, &transactions, &steps.iter().copied().collect(), vec![reason.to_string()]);
        }
    }

    pub(super) fn add_cycle(&mut self, anomaly: Anomaly, cycle: &[Edge]) {
        let first = (0..cycle.len()).min_by_key(|&index| cycle[index].from).expect("a cycle has edges");
        let mut lines = Vec::new();
        for edge in cycle[first..].iter().chain(&cycle[..first]) {
            let id = self.history.transactions[edge.from].id;
            if lines.is_empty() {
                lines.push(format!("+-> {id}"));
            } else {
                lines.extend(["|    v".to_owned(), format!("|   {id}")]);
            }
            lines.push(format!("|    | {}", self.reason(edge)));
        }
        lines.push("+----+".to_owned());
        let transactions = cycle.iter().map(|edge| edge.from).collect();
        let steps =
            cycle.iter().filter(|edge| edge.kind != Kind::RealTime).flat_map(|edge| edge.steps).collect();
        self.insert(anomaly, &transactions, &steps, lines);
    }

    pub(super) fn into_result(self) -> Result<(), CheckError> {
        verdict(self.violations.into_values().map(Some))
    }

    fn insert(
        &mut self,
        anomaly: Anomaly,
        transactions: &BTreeSet<usize>,
        steps: &BTreeSet<usize>,
        reason: Vec<String>,
    ) {
        let (kind, meaning) = headline(anomaly);
        let mut lines = vec![match anomaly {
            Anomaly::Lost => format!("{kind}: {meaning}"),
            _ => format!("{kind}: {meaning}, which {} forbids", self.isolation),
        }];
        lines.extend(transactions.iter().map(|&transaction| self.transaction(transaction, steps)));
        lines.extend(reason);
        let calls =
            transactions.iter().map(|&transaction| self.history.transactions[transaction].id).collect();
        self.violations
            .insert(anomaly, Violation { anomaly, kind: Some(kind), calls, explanation: lines.join("\n  ") });
    }

    fn reason(&self, edge: &Edge) -> String {
        let history = self.history;
        let (from, to) = (history.transactions[edge.from].id, history.transactions[edge.to].id);
        let [first, second] = edge.steps;
        let value = |append| history.value(history.element(append));
        let is_unread = |append| history.elements[history.element(append)].last_seen.is_none();
        match edge.kind {
            Kind::WriteWrite => {
                let (key, earlier, later) = (history.key(first), value(first), value(second));
                let remark = match (is_unread(first), is_unread(second)) {
                    (true, _) => " (no read shows the order, but the reverse gives the same anomaly)",
                    (false, true) => " (which no read has)",
                    (false, false) => "",
                };
                format!("ww: {from} appended {earlier} to key {key} before {to} appended {later}{remark}")
            }
            Kind::WriteRead => {
                format!(
                    "wr: {from} appended {} to key {} before {to} read it",
                    value(first),
                    history.key(first)
                )
            }
            Kind::ReadWrite => {
                format!("rw: {from} read key {} before {to} appended {}", history.key(first), value(second))
            }
            Kind::RealTime => format!("real time: {from} was confirmed before {to} began"),
            Kind::Onward => unreachable!("a named cycle has no junctions"),
        }
    }

    /// `#3 client 1: append(0, 7), read(1) = [2, 5]`, with its times if there is a clock.
    fn transaction(&self, transaction: usize, involved: &BTreeSet<usize>) -> String {
        let transaction = &self.history.transactions[transaction];
        let is_shown = |step| transaction.steps.len() <= STEPS_SHOWN_MAX || involved.contains(&step);
        let text = |step| if is_shown(step) { self.step(step) } else { "..".to_owned() };
        let mut steps: Vec<_> = transaction.steps.clone().map(text).collect();
        steps.dedup_by(|left, right| left == ".." && right == "..");
        let answer = match transaction.answer {
            Answer::Done(()) => "",
            Answer::Refused => " -> refused",
            Answer::Unknown => " -> unknown",
        };
        let times = Times(transaction.invoked.time, transaction.confirmed.and_then(|event| event.time));
        format!("{} client {}: {}{answer}{times}", transaction.id, transaction.client, steps.join(", "))
    }

    fn step(&self, step: usize) -> String {
        let history = self.history;
        let key = history.key(step);
        let join = |elements: &[usize]| {
            elements.iter().map(|&element| history.value(element).to_string()).collect::<Vec<_>>().join(", ")
        };
        match history.steps[step].action {
            Action::Append { element } => format!("append({key}, {})", history.value(element)),
            Action::UnansweredRead => format!("read({key})"),
            Action::Read { .. } => match history.list(step) {
                list if list.len() <= ELEMENTS_SHOWN_MAX => format!("read({key}) = [{}]", join(list)),
                list => {
                    let (head, tail) = (join(&list[..2]), join(&list[list.len() - 4..]));
                    format!("read({key}) = [{head}, .. {} more .., {tail}]", list.len() - 6)
                }
            },
        }
    }
}

/// The name of an anomaly and its meaning. Failures are grouped by this line, so it has no ids or values.
fn headline(anomaly: Anomaly) -> (&'static str, &'static str) {
    match anomaly {
        Anomaly::Lost => ("lost append", "the last read of a key lacks a confirmed append"),
        Anomaly::Invented => ("invented value", "a list has a value that was never appended to it"),
        Anomaly::Duplicated => ("duplicated value", "a list has one append twice"),
        Anomaly::Reordered => ("reordered appends", "a list has the appends of one transaction out of order"),
        Anomaly::Divergent => ("divergent reads", "two reads of a key disagree on the order of its appends"),
        Anomaly::Internal => ("internal inconsistency", "a read contradicts another step of its transaction"),
        Anomaly::G0 => ("G0 (write cycle)", "transactions append in contradictory orders"),
        Anomaly::G1a => ("G1a (aborted read)", "a transaction reads an append of a refused one"),
        Anomaly::G1b => {
            ("G1b (intermediate read)", "a transaction reads only some of another's appends to a key")
        }
        Anomaly::G1c => {
            ("G1c (circular information flow)", "transactions each depend on the other's appends")
        }
        Anomaly::GSingle => {
            ("G-single (read skew or lost update)", "a transaction misses an append of one it depends on")
        }
        Anomaly::GNonadjacent => {
            ("G-nonadjacent (such as a long fork)", "transactions see appends in contradictory orders")
        }
        Anomaly::G2 => ("G2 (write skew)", "transactions miss each other's appends and fit no serial order"),
        Anomaly::G0Realtime => ("G0-realtime", "an append is ordered before one that was already confirmed"),
        Anomaly::G1cRealtime => {
            ("G1c-realtime", "a transaction depends on one that began after its confirmation")
        }
        Anomaly::GSingleRealtime => {
            ("G-single-realtime (stale read)", "a transaction misses an earlier append")
        }
        Anomaly::GNonadjacentRealtime => {
            ("G-nonadjacent-realtime", "transactions see appends in orders that contradict real time")
        }
        Anomaly::G2Realtime => {
            ("G2-realtime", "transactions miss appends and fit no serial order that respects real time")
        }
        _ => unreachable!("{anomaly:?} is not an anomaly of transactions"),
    }
}
