//! The anomalies that need no graph, and the version order of each key.

use super::Isolation;
use super::interned::{Action, Interned};
use super::report::Report;
use crate::checkers::error::Anomaly;
use crate::recording::Answer;

/// The reads that are evidence of dependencies.
pub(super) struct Versions<'a> {
    /// The longest list of each key. All its elements have a committed append. `None` if reads of the key diverge.
    pub(super) orders: Vec<Option<&'a [usize]>>,
    /// The well-formed reads that precede all appends of their transaction to the key. The other well-formed reads
    /// return their transaction's own version, whose dependencies are those of its appends.
    pub(super) external_reads: Vec<usize>,
}

/// Reports the anomalies of single reads and of pairs of reads.
pub(super) fn check<'a>(
    history: &'a Interned<'_>,
    isolation: Isolation,
    report: &mut Report<'_>,
) -> Versions<'a> {
    // For each element, the last read that has it, and its index in that read's list.
    let mut sightings = vec![None; history.elements.len()];
    // The last well-formed read of each key, and the length of its list without its transaction's appends.
    let mut previous: Vec<Option<(usize, usize)>> = vec![None; history.keys.len()];
    let mut reads = Vec::new();
    for read in history.reads() {
        if !check_elements(history, read, &mut sightings, report) {
            continue;
        }
        let Some(length) = check_own_appends(history, read, report) else { continue };
        if !check_atomicity(history, read, length, &sightings, report) {
            continue;
        }
        let step = &history.steps[read];
        if let Some((earlier, earlier_length)) = previous[step.key].replace((read, length))
            && isolation != Isolation::ReadCommitted
            && history.steps[earlier].transaction == step.transaction
            && history.list(earlier)[..earlier_length] != history.list(read)[..length]
        {
            let (reader, key) = (history.id(read), history.key(read));
            let reason = format_args!("other transactions changed key {key} between two reads of {reader}");
            report.add(Anomaly::Internal, &[earlier, read], reason);
        }
        reads.push(read);
    }
    let orders = version_orders(history, &reads, report);
    reads.retain(|&read| matches!(history.steps[read].action, Action::Read { own: None, .. }));
    Versions { orders, external_reads: reads }
}

/// Returns whether each element of `read` is there once, and has an append that was not refused.
fn check_elements(
    history: &Interned<'_>,
    read: usize,
    sightings: &mut [Option<(usize, usize)>],
    report: &mut Report<'_>,
) -> bool {
    let (reader, key) = (history.id(read), history.key(read));
    let mut passes = true;
    for (index, &element) in history.list(read).iter().enumerate() {
        let value = history.value(element);
        let is_repeated = sightings[element].replace((read, index)).is_some_and(|(step, _)| step == read);
        match history.elements[element].append {
            None => {
                let reason =
                    format_args!("{reader} read {value}, which no transaction appended to key {key}");
                report.add(Anomaly::Invented, &[read], reason);
            }
            Some(append) if history.transaction_of(append).answer == Answer::Refused => {
                let writer = history.id(append);
                let reason = format_args!("{reader} read {value} in key {key}, but {writer} was refused");
                report.add(Anomaly::G1a, &[append, read], reason);
            }
            Some(append) if is_repeated => {
                let reason = format_args!("{reader} read {value} more than once in key {key}");
                report.add(Anomaly::Duplicated, &[append, read], reason);
            }
            Some(_) => continue,
        }
        passes = false;
    }
    passes
}

/// Checks that `read` ends with the earlier appends of its transaction, and has none of the later ones. Returns the
/// number of elements from other transactions.
fn check_own_appends(history: &Interned<'_>, read: usize, report: &mut Report<'_>) -> Option<usize> {
    let (reader, key) = (history.id(read), history.key(read));
    let step = &history.steps[read];
    let Action::Read { mut own, .. } = step.action else { panic!("step {read} has no list") };
    let mut list = history.list(read);
    let is_early = |&&element: &&usize| {
        history.writer(element) == Some(step.transaction) && history.elements[element].append > Some(read)
    };
    if let Some(&element) = list.iter().find(is_early) {
        let value = history.value(element);
        let reason = format_args!("{reader} read {value} in key {key} before it appended that value");
        report.add(Anomaly::Internal, &[history.append(element), read], reason);
        return None;
    }
    while let Some(element) = own {
        let Some(rest) = list.strip_suffix(&[element]) else {
            let reason =
                format_args!("the read of key {key} does not end with the earlier appends of {reader}");
            report.add(Anomaly::Internal, &[history.append(element), read], reason);
            return None;
        };
        list = rest;
        own = history.elements[element].previous;
    }
    Some(list.len())
}

/// Returns whether the first `length` elements of `read` have each writer's appends in order, and end with a
/// writer's last append. Appends of two writers that interleave are left to the search for G0.
fn check_atomicity(
    history: &Interned<'_>,
    read: usize,
    length: usize,
    sightings: &[Option<(usize, usize)>],
    report: &mut Report<'_>,
) -> bool {
    let list = &history.list(read)[..length];
    let (reader, key) = (history.id(read), history.key(read));
    let mut gap = list.last().and_then(|&last| Some((last, history.elements[last].next?)));
    for (index, &element) in list.iter().enumerate() {
        let Some(previous) = history.elements[element].previous else { continue };
        match sightings[previous] {
            Some((step, earlier)) if step == read && earlier < index => {}
            Some((step, _)) if step == read => {
                let steps = [history.append(previous), history.append(element), read];
                let (first, second) = (history.value(previous), history.value(element));
                let reason = format_args!("{reader} read {second} before {first} in key {key}");
                report.add(Anomaly::Reordered, &steps, reason);
                return false;
            }
            _ => gap = Some((element, previous)),
        }
    }
    let Some((present, missing)) = gap else { return true };
    let steps = [history.append(present), history.append(missing), read];
    let (present, missing) = (history.value(present), history.value(missing));
    report.add(Anomaly::G1b, &steps, format_args!("{reader} read {present} in key {key}, but not {missing}"));
    false
}

fn version_orders<'a>(
    history: &'a Interned<'_>,
    reads: &[usize],
    report: &mut Report<'_>,
) -> Vec<Option<&'a [usize]>> {
    let mut orders: Vec<Option<&[usize]>> = vec![Some(&[]); history.keys.len()];
    let mut longest_reads = vec![0; history.keys.len()];
    for &read in reads {
        let (key, list) = (history.steps[read].key, history.list(read));
        let Some(order) = orders[key] else { continue };
        if let Some(index) = order.iter().zip(list).position(|(left, right)| left != right) {
            let other = longest_reads[key];
            let reason = format_args!(
                "at index {index} of key {}, {} read {} and {} read {}",
                history.key(read),
                history.id(other),
                history.value(order[index]),
                history.id(read),
                history.value(list[index]),
            );
            report.add(Anomaly::Divergent, &[other, read], reason);
            orders[key] = None;
        } else if list.len() > order.len() {
            orders[key] = Some(list);
            longest_reads[key] = read;
        }
    }
    orders
}

/// Reports a confirmed append that the last read of its key lacks.
pub(super) fn check_durability(history: &Interned<'_>, report: &mut Report<'_>) {
    let mut last_reads = vec![None; history.keys.len()];
    for read in history.reads() {
        last_reads[history.steps[read].key] = Some(read);
    }
    for append in history.committed_appends() {
        let Some(read) = last_reads[history.steps[append].key] else { continue };
        let (element, reader) = (history.element(append), history.transaction_of(read));
        // If a concurrent read has the element, then the last read is merely stale.
        let is_gone = history.elements[element].last_seen.is_none_or(|seen| seen < reader.invoked.position);
        if is_gone && history.transaction_of(append).precedes(reader) {
            let reason = format_args!(
                "{} began after {} was confirmed, and its read of key {} lacks {}",
                reader.id,
                history.id(append),
                history.key(read),
                history.value(element),
            );
            report.add(Anomaly::Lost, &[append, read], reason);
        }
    }
}
