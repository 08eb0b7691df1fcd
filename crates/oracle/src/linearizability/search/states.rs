//! Numbers for the states of an object.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;

/// Stores each state once, so that configurations are small and quick to compare.
pub(super) struct States<State> {
    by_id: Vec<Rc<State>>,
    ids: BTreeMap<Rc<State>, usize>,
}

impl<State: Ord> States<State> {
    pub(super) fn new() -> Self {
        Self { by_id: Vec::new(), ids: BTreeMap::new() }
    }

    pub(super) fn intern(&mut self, state: State) -> usize {
        match self.ids.entry(Rc::new(state)) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => {
                self.by_id.push(Rc::clone(new.key()));
                *new.insert(self.by_id.len() - 1)
            }
        }
    }

    pub(super) fn get(&self, id: usize) -> &State {
        &self.by_id[id]
    }
}
