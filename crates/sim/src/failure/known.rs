//! The causes that a Compose file lists under `x-samestep.known`. They are counted, and fail nothing.

use std::collections::BTreeMap;

use crate::failure::Failure;

#[derive(Clone, Debug, Default)]
pub(crate) struct Known {
    /// Each text, with the first failure of the run that contains it.
    pub(crate) hits: BTreeMap<String, Option<Failure>>,
}

impl Known {
    pub(crate) fn new(texts: &[String]) -> Self {
        Self { hits: texts.iter().map(|text| (text.clone(), None)).collect() }
    }

    /// Returns whether `failure` is known, and records it if so.
    pub(crate) fn excuse(&mut self, failure: &Failure) -> bool {
        if self.hits.is_empty() {
            return false;
        }
        let message = failure.to_string();
        let mut is_known = false;
        for (_, first) in self.hits.iter_mut().filter(|(text, _)| matches(&message, text)) {
            first.get_or_insert_with(|| failure.clone());
            is_known = true;
        }
        is_known
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = &Failure> {
        self.hits.values().flatten()
    }
}

/// Whether `message` contains `text`, in which `..` matches any text.
fn matches(message: &str, text: &str) -> bool {
    text.split(GAP).try_fold(message, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

/// The narrowest text that makes `failure` and the `others` of its `cause` known: the headline without its values.
pub(crate) fn entry_for(failure: &Failure, cause: &str, others: &[&Failure]) -> String {
    let message = failure.to_string();
    if !matches!(failure, Failure::Error { .. })
        && let Some(start) = [cause, failure.kind()].into_iter().find(|start| message.starts_with(start))
    {
        return start.to_owned();
    }
    let others: Vec<String> = others.iter().take(EXAMPLES_MAX).map(ToString::to_string).collect();
    let headline = message.lines().next().unwrap_or_default();
    let mut entry = String::new();
    for token in tokens(headline).take(TOKENS_MAX) {
        // Without words, the status is all that identifies an exit.
        let is_status = ["code ", "signal "].iter().any(|word| entry.ends_with(word));
        let is_value =
            (token.contains(char::is_numeric) && !is_status) || DATES.split(' ').any(|it| it == token);
        let longer = format!("{entry}{token}");
        if !is_value && others.iter().all(|other| matches(other, &longer)) {
            entry = longer;
        } else {
            // The punctuation between two values belongs to the gap.
            let start = entry.rfind(GAP).filter(|start| !entry[*start..].contains(char::is_alphanumeric));
            entry.truncate(start.unwrap_or_else(|| entry.trim_end_matches('.').len()));
            entry.push_str(GAP);
        }
    }
    entry.trim_end_matches(['.', ' ']).to_owned()
}

/// Words, and single other characters.
fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let word_bytes = text.find(|it: char| !it.is_alphanumeric()).unwrap_or(text.len());
        let (token, rest) = text.split_at(word_bytes.max(text.chars().next()?.len_utf8()));
        text = rest;
        Some(token)
    })
}

const GAP: &str = "..";
/// A search has one date, so these words do not vary within it.
const DATES: &str = "Mon Tue Wed Thu Fri Sat Sun Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec";
const EXAMPLES_MAX: usize = 16;
const TOKENS_MAX: usize = 300;

#[cfg(test)]
mod tests {
    use super::{Failure, Known, entry_for};
    use crate::failure::cause::cause_of;

    fn error(message: &str) -> Failure {
        Failure::Error { message: message.to_owned() }
    }

    #[test]
    fn an_entry_has_no_values_and_excuses_only_its_cause() {
        let cases = [
            (error("a exited with code 1: order 31 is lost"), "a exited with code 1: order .. is lost"),
            (error("a: time=2027-01-01T00:00:10Z msg=lost"), "a: time=.. msg=lost"),
            (error(r#"a: lock file ".s.5432.lock" is empty"#), r#"a: lock file ".s...lock" is empty"#),
            (error("a: 1:M 02 Jan 2027 # Bad file"), "a: ..:M .. # Bad file"),
            (error("a exited with code 7"), "a exited with code 7"),
            (Failure::Check { name: "sums agree".into(), message: "7".into() }, "sums agree"),
        ];
        for (failure, entry) in cases {
            assert_eq!(entry_for(&failure, &cause_of(&failure), &[]), entry);
            let mut known = Known::new(&[entry.to_owned()]);
            assert!(!known.excuse(&error("a exited with code 1: order 31 is doubled")));
            assert!(known.excuse(&failure));
            assert!(known.failures().eq([&failure]));
        }
    }

    #[test]
    fn a_word_that_varies_within_a_cause_is_a_value() {
        let [one, other] = [r#"key "abc" is lost"#, r#"key "xyz" is lost"#].map(error);
        assert_eq!(entry_for(&one, &cause_of(&one), &[&one]), r#"key "abc" is lost"#);
        assert_eq!(entry_for(&one, &cause_of(&one), &[&one, &other]), r#"key ".." is lost"#);
    }
}
