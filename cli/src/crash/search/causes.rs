//! Groups bad states by their causes. A cause is a file and its mistake, whichever fault reveals it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::blame::Culprit;
use crate::args::Fault;
use crate::crash::baseline::Baseline;
use crate::crash::finding::{Finding, Story};
use crate::crash::mistake::Mistake;
use crate::crash::node::{NoVerdict, Node, Symptom};
use crate::crash::patterns;
use crate::crash::points::Crash;
use crate::crash::rule::ruling::Harm;
use crate::crash::scene::Suspect;

#[derive(Default)]
pub(super) struct Causes {
    /// In the order of their discovery.
    pub(super) list: Vec<Cause>,
    indices: BTreeMap<Key, usize>,
    /// Whether a cause was added or has got a better example since the last save.
    pub(super) has_news: bool,
}

/// The pattern of the file's path, and its mistake. That is `None` for all writes in place, and if no mistake fits.
pub(super) type Key = (String, Option<Mistake>);

pub(super) struct Cause {
    key: Key,
    /// The story of the best example.
    pub(super) story: Story,
    rank: Rank,
    pub(super) files: BTreeSet<String>,
    /// The different messages of the check, by their keys.
    pub(super) messages: BTreeMap<String, String>,
    pub(super) state_counts: BTreeMap<Fault, usize>,
}

/// The best example does not need the POSIX model, and has the worst effect. A failed check is always the worst.
type Rank = (bool, Harm, Tail);
/// Among those, it has the fewest losses, then a remedy, and then the most common fault.
pub(super) type Tail = (usize, bool, Fault);

impl Causes {
    /// Returns the index of the cause. If the crash becomes its example, `node` repeats it first.
    pub(super) fn add(
        &mut self,
        baseline: &Baseline,
        node: &Node,
        (crash, harm): (Crash, Harm),
        culprit: &Culprit,
        symptom: Option<&Symptom>,
    ) -> Result<usize, NoVerdict> {
        let suspect = culprit.suspect.as_ref();
        let key = key_of(baseline, suspect);
        let file = suspect.map(|it| baseline.subject().show(&it.path));
        let has_no_remedy = suspect.is_none_or(|it| it.mistake.is_none());
        let tail = (culprit.losses.unwrap_or(usize::MAX), has_no_remedy, crash.fault());
        let rank = (crash.needs_posix(), harm, tail);
        let repeat = || {
            Finding::new(baseline, &Node { deadline: None, ..node.clone() }, crash, file.as_deref())?.story()
        };
        let mut alike = (0..self.list.len()).filter(|index| self.list[*index].key.1 == key.1);
        let index = if let Some(index) =
            self.indices.get(&key).copied().or_else(|| alike.nth(CAUSES_PER_MISTAKE_MAX - 1))
        {
            index
        } else {
            self.list.push(Cause {
                key: key.clone(),
                story: repeat()?,
                rank,
                files: BTreeSet::new(),
                messages: BTreeMap::new(),
                state_counts: BTreeMap::new(),
            });
            self.has_news = true;
            self.list.len() - 1
        };
        let cause = &mut self.list[index];
        if rank < cause.rank && key == cause.key {
            cause.story = repeat()?;
            cause.rank = rank;
            self.has_news = true;
        }
        cause.files.extend(file);
        if let Some(symptom) = symptom.filter(|_| cause.messages.len() < MESSAGES_MAX) {
            cause.messages.entry(symptom.key.clone()).or_insert_with(|| symptom.message.clone());
        }
        self.indices.insert(key, index);
        Ok(index)
    }

    /// Whether a state with this key and rank would be a new cause, or become the example of one.
    pub(super) fn can_gain(&self, key: &Key, rank: Rank) -> bool {
        self.indices
            .get(key)
            .map(|index| &self.list[*index])
            .is_none_or(|it| it.key == *key && rank < it.rank)
    }

    pub(super) fn has(&self, baseline: &Baseline, suspect: &Suspect) -> bool {
        self.indices.contains_key(&key_of(baseline, Some(suspect)))
    }

    pub(super) fn has_file(&self, baseline: &Baseline, path: &Path) -> bool {
        let least = (patterns::of_path(baseline, path), None);
        self.indices.range(&least..).next().is_some_and(|(key, _)| key.0 == least.0)
    }
}

pub(super) fn key_of(baseline: &Baseline, suspect: Option<&Suspect>) -> Key {
    let key =
        |it: &Suspect| (patterns::of_path(baseline, &it.path), it.mistake.filter(|it| !it.is_in_place()));
    suspect.map_or_default(key)
}

/// Further files with the same mistake are listed under the last cause. A formatter makes one mistake in all its files.
const CAUSES_PER_MISTAKE_MAX: usize = 5;
const MESSAGES_MAX: usize = 32;
