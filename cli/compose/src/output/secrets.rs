//! Replaces the long values of a project's variables with their names. Programs print such values in their errors, and
//! users commit and upload the messages.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use samestep_sim::command::Mask;

/// `names` has the name of each value.
pub(crate) fn mask(names: &BTreeMap<String, String>) -> Mask {
    let mut secrets = Vec::new();
    // A message has single lines, and can quote them.
    for (line, name) in names.iter().flat_map(|(value, name)| value.lines().map(move |line| (line, name))) {
        let quoted = serde_json::Value::from(line).to_string();
        let forms =
            [line, &quoted[1..quoted.len() - 1]].into_iter().filter(|_| line.chars().count() >= CHARS_MIN);
        secrets.extend(forms.map(|form| (form.to_owned(), format!("${{{name}}}"))));
    }
    secrets.dedup();
    // A URL can contain the value of another variable.
    secrets.sort_by_key(|(value, _)| Reverse(value.len()));
    Mask(Some(Arc::new(move |text| {
        let whole = secrets.iter().fold(text.to_owned(), |text, (value, name)| text.replace(value, name));
        secrets
            .iter()
            .fold(whole, |text, (value, name)| replace_ends(&replace_starts(&text, value, name), value, name))
    })))
}

/// Replaces the beginning of `value` where a test runner or a report has cut off the rest.
fn replace_starts(mut text: &str, value: &str, name: &str) -> String {
    let start: String = value.chars().take(CHARS_MIN).collect();
    let mut result = String::new();
    while let Some(at) = text.find(&start) {
        let end = at + common_bytes(text[at..].chars(), value.chars());
        // The value may have a dot where the mark begins.
        let rest = &text[end - usize::from(text[..end].ends_with('.'))..];
        let is_cut = end == text.len()
            || ["\n", "..", " ..", "…", " (`"]
                .iter()
                .any(|mark| rest.starts_with(mark) || text[end..].starts_with(mark));
        result.extend([&text[..at], if is_cut { name } else { &text[at..end] }]);
        text = &text[end..];
    }
    result + text
}

/// Replaces the end of `value` where its beginning was cut off.
fn replace_ends(text: &str, value: &str, name: &str) -> String {
    let end = &value[value.char_indices().nth_back(CHARS_MIN - 1).map_or(0, |(at, _)| at)..];
    let mut result = String::new();
    for part in text.split_inclusive(end) {
        let before = &part[..part.len() - common_bytes(part.chars().rev(), value.chars().rev())];
        let is_cut = part.ends_with(end) && ["..", ".. ", "…"].iter().any(|mark| before.ends_with(mark));
        result.extend(if is_cut { [before, name] } else { [part, ""] });
    }
    result
}

fn common_bytes(one: impl Iterator<Item = char>, other: impl Iterator<Item = char>) -> usize {
    one.zip(other).take_while(|(one, other)| one == other).map(|(letter, _)| letter.len_utf8()).sum()
}

/// Shorter values, such as `postgres`, are also ordinary words of a message.
const CHARS_MIN: usize = 12;

#[cfg(test)]
mod tests {
    #[test]
    fn a_long_value_is_replaced_also_if_it_is_cut_or_quoted() {
        let values = [
            ("pg://app:tulip-harbour@db/shop", "URL"),
            ("tulip-harbour", "KEY"),
            ("élevenchars", "SHORT"),
            ("one\ntwelve\"chärs", "PEM"),
        ];
        let mask = super::mask(&values.map(|(value, name)| (value.to_owned(), name.to_owned())).into());
        for (text, expected) in [
            (
                "no pg://app:tulip-harbour@db/shop, tulip-harbour, élevenchars",
                "no ${URL}, ${KEY}, élevenchars",
            ),
            ("no pg://app:tulip-h", "no ${URL}"),
            ("'pg://app:tulip...harbour@db/shop'", "'${URL}...${URL}'"),
            ("pg://app:tulle@db is another one", "pg://app:tulle@db is another one"),
            (r#"{"key":"twelve\"chärs"}"#, r#"{"key":"${PEM}"}"#),
        ] {
            assert_eq!(mask.apply(text), expected);
        }
    }
}
