//! Remembers the refused calls of a run, for the report of an outage.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::rc::Rc;
use std::time::Duration;

use crate::generators::Model;

/// The refusals that no confirmed write has followed.
pub(super) struct Refusals<M: Model> {
    last: Option<Rc<Refusal<M>>>,
    /// The first refusal of each key since its last confirmed write. `None` is the key of a model with one object.
    first: BTreeMap<Option<u64>, Rc<Refusal<M>>>,
}

pub(super) struct Refusal<M: Model> {
    pub(super) time: Duration,
    pub(super) server: Rc<str>,
    pub(super) operation: M::Operation,
    /// The argument of [`refused`](crate::refused).
    pub(super) reason: Option<String>,
}

impl<M: Model> Refusals<M> {
    pub(super) const fn new() -> Self {
        Self { last: None, first: BTreeMap::new() }
    }

    pub(super) fn handle_refusal(&mut self, refusal: Refusal<M>) {
        let refusal = Rc::new(refusal);
        for key in keys::<M>(&refusal.operation) {
            self.first.entry(key).or_insert_with(|| Rc::clone(&refusal));
        }
        self.last = Some(refusal);
    }

    pub(super) fn handle_write(&mut self, operation: &M::Operation) {
        for key in keys::<M>(operation) {
            self.first.remove(&key);
        }
        self.last = None;
    }

    /// Further lines for a failure. The first line has none of this, because it decides the cause.
    pub(super) fn describe(&self) -> String {
        let Some(last) = &self.last else { return String::new() };
        let mut text = format!("\n    the last refused call: {}", last.describe());
        let firsts =
            keys::<M>(&last.operation).into_iter().filter_map(|key| Some((key, self.first.get(&key)?)));
        if let Some((key, first)) = firsts.min_by_key(|(_, first)| first.time) {
            let subject = key.map_or_default(|key| format!(" of key {key}"));
            let _ =
                write!(text, "\n    the first refusal{subject} since its last write: {}", first.describe());
        }
        if last.reason.is_none() {
            text +=
                "\n    to see the reason here, let the adapter return `samestep_workloads::refused(reason)`";
        }
        text
    }
}

impl<M: Model> Refusal<M> {
    fn describe(&self) -> String {
        let Self { time, server, operation, reason } = self;
        let reason = reason.as_ref().map_or_default(|reason| format!(", because {reason:?}"));
        format!("{operation:?} at {server}, at {:.3}s{reason}", time.as_secs_f64())
    }
}

fn keys<M: Model>(operation: &M::Operation) -> Vec<Option<u64>> {
    let keys: Vec<_> = M::keys(operation).into_iter().map(Some).collect();
    if keys.is_empty() { vec![None] } else { keys }
}
