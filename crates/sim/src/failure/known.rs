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
        for (_, first) in self.hits.iter_mut().filter(|(text, _)| message.contains(*text)) {
            first.get_or_insert_with(|| failure.clone());
            is_known = true;
        }
        is_known
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = &Failure> {
        self.hits.values().flatten()
    }
}

/// A text that makes the cause of `failure` known: the longest part of the program's `words` that has no values.
pub(crate) fn entry_for(failure: &Failure, words: Option<&str>) -> String {
    let message = failure.to_string();
    let headline = message.lines().next().unwrap_or_default();
    let words = match failure {
        Failure::Error { .. } => words.unwrap_or_default(),
        _ if message.starts_with(failure.kind()) => return failure.kind().to_owned(),
        _ => "",
    };
    let is_value = |word: &&str| word.contains(|it: char| it.is_numeric() || "\"'\\[]".contains(it));
    let words: Vec<&str> = words.split(' ').collect();
    let parts = words.split(is_value).map(|part| part.join(" ").trim().to_owned());
    let longest = parts.filter(|part| message.contains(part)).max_by_key(String::len);
    longest.filter(|part| part.len() >= ENTRY_BYTES_MIN).unwrap_or_else(|| headline.to_owned())
}

/// A shorter text would match other causes too.
const ENTRY_BYTES_MIN: usize = 7;

#[cfg(test)]
mod tests {
    use super::{Failure, Known, entry_for};

    #[test]
    fn an_entry_has_no_values_and_excuses_its_failure() {
        let error = |message: &str| Failure::Error { message: message.to_owned() };
        let cases = [
            (error("a exited with code 1: order 31 is lost"), Some("order 31 is lost"), "is lost"),
            (error(r#"a exited: {"msg":"no \"x\" in the log"}"#), Some(r#"no "x" in the log"#), "in the log"),
            (error("a exited with code 7"), None, "a exited with code 7"),
            (Failure::Check { name: "sums agree".into(), message: "7".into() }, None, "sums agree"),
        ];
        for (failure, words, entry) in cases {
            assert_eq!(entry_for(&failure, words), entry);
            let mut known = Known::new(&[entry.to_owned()]);
            assert!(!known.excuse(&error("a exited with code 1: other")));
            assert!(known.excuse(&failure));
            assert!(known.failures().eq([&failure]));
        }
    }
}
