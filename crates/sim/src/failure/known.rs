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

/// A text that makes a cause known, from its `failures` and the program's `words` in the first of them. It is the
/// longest part of those words that has no values. Quoted names and paths count as values only if they vary.
pub(crate) fn entry_for(failures: &[&Failure], words: Option<&str>) -> String {
    let messages: Vec<String> = failures.iter().map(ToString::to_string).collect();
    let words = match failures[0] {
        Failure::Error { .. } => words.unwrap_or_default(),
        other if messages[0].starts_with(other.kind()) => return other.kind().to_owned(),
        _ => "",
    };
    let words: Vec<&str> = words.split(' ').collect();
    let longest_part = |is_value: fn(&&str) -> bool| {
        let parts = words.split(is_value).map(|part| part.join(" ").trim().to_owned());
        let longest = parts.filter(|part| messages[0].contains(part)).max_by_key(String::len);
        longest.filter(|part| part.len() >= ENTRY_BYTES_MIN)
    };
    longest_part(|word| word.contains(char::is_numeric) && !word.contains('/'))
        .filter(|part| messages.iter().all(|message| message.contains(part)))
        .or_else(|| longest_part(|word| word.contains(|it: char| it.is_numeric() || "\"'\\[]".contains(it))))
        .unwrap_or_else(|| messages[0].lines().next().unwrap_or_default().to_owned())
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
            assert_eq!(entry_for(&[&failure], words), entry);
            let mut known = Known::new(&[entry.to_owned()]);
            assert!(!known.excuse(&error("a exited with code 1: other")));
            assert!(known.excuse(&failure));
            assert!(known.failures().eq([&failure]));
        }
    }

    #[test]
    fn an_entry_keeps_a_quoted_name_unless_it_varies() {
        let words = r#"[7] lock file "/run/5432.lock" is empty"#;
        let [one, other] =
            [words, r#"[8] lock file "pid" is empty"#].map(|it| Failure::Error { message: it.into() });
        assert_eq!(entry_for(&[&one, &one], Some(words)), r#"lock file "/run/5432.lock" is empty"#);
        assert_eq!(entry_for(&[&one, &other], Some(words)), "lock file");
    }
}
